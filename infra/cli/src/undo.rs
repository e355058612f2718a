//! Undoes the changes of experiments, however their command ends.
//!
//! Before each change, a file in the data folder records how to undo it. The command locks that file until it has done
//! so. A file without a lock belongs to a command that has died, and the next command undoes the change.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use contracts::Sku;
use coordination::{Name, settings::Control};
use serde::{Deserialize, Serialize};

use crate::{
    CommandError,
    commands::{load::flash_sale, seed},
    control::{self, ControlError, ControlRequest},
    data_folder, output,
    shop_options::{CoordinatorOptions, ShopOptions},
};

/// An action that undoes a change.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Undo {
    /// Repairs an injected fault.
    Fault { description: String, repair: ControlRequest },
    /// Restores a live setting; `None` is its default.
    Setting { coordinators: CoordinatorOptions, name: Name, value: Option<String>, author: String },
    /// Repairs stock that was sold without locks.
    Stock { coordinators: CoordinatorOptions, shop: ShopOptions, skus: Vec<Sku> },
}

impl Undo {
    /// Returns the name of the record. Names sort in the order of the variants, each of which needs the earlier ones.
    fn subject(&self) -> String {
        match self {
            Self::Fault { description, .. } => format!("fault {description}"),
            Self::Setting { name, .. } => format!("setting {name}"),
            Self::Stock { .. } => "stock".to_owned(),
        }
    }

    /// Writes the record, before the change is made.
    pub(crate) fn record(self, data_dir: &Path) -> Result<UndoRecord, CommandError> {
        let folder = data_folder::undo(data_dir);
        let path = folder.join(format!("{}.json", self.subject()));
        let write = || -> io::Result<File> {
            fs::create_dir_all(&folder)?;
            let file = tempfile::NamedTempFile::new_in(&folder)?;
            file.as_file().lock()?;
            fs::write(&file, serde_json::to_vec(&self)?)?;
            file.as_file().sync_all()?;
            let file = file.persist_noclobber(&path)?;
            File::open(&folder)?.sync_all()?;
            Ok(file)
        };
        match write() {
            Ok(file) => Ok(UndoRecord { undo: self, path, _lock: file }),
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                Err(CommandError::OtherExperiment(self.subject()))
            }
            Err(source) => Err(CommandError::File { path, source }),
        }
    }

    async fn apply(&self, data_dir: &Path) -> Result<String, CommandError> {
        match self {
            Self::Fault { description, repair } => {
                control::send_request(data_dir, repair, drop).await?;
                Ok(format!("repaired the fault \"{description}\""))
            }
            Self::Setting { coordinators, name, value, author } => {
                Control::new(&coordinators.cluster(data_dir).await?).set(name, value.as_deref(), author).await?;
                Ok(format!("restored {name} to {}", value.as_deref().unwrap_or("its default")))
            }
            Self::Stock { coordinators, shop, skus } => {
                flash_sale::wait_for_strategy(&coordinators.cluster(data_dir).await?).await?;
                let corrections = seed::seeder(data_dir, shop).await?.recount(skus.clone()).await?;
                let oversold: i64 = corrections.iter().map(|correction| correction.oversold).sum();
                Ok(format!(
                    "recounted the stock sold without locks: levels corrected: {}, oversold units added: {oversold}",
                    corrections.len()
                ))
            }
        }
    }
}

/// The locked record of a change that is not undone yet.
#[must_use = "call undo"]
pub(crate) struct UndoRecord {
    undo: Undo,
    path: PathBuf,
    _lock: File,
}

impl UndoRecord {
    /// Undoes the change and returns a description. If that fails, the record stays for the next command.
    pub(crate) async fn undo(self, data_dir: &Path) -> Result<String, CommandError> {
        let result = self.undo.apply(data_dir).await;
        // The supervisor refuses to repair parts that the shop no longer has.
        if matches!(result, Ok(_) | Err(CommandError::Control(ControlError::Refused(_)))) {
            fs::remove_file(&self.path)?;
        }
        result
    }

    /// Returns the record in a file, unless its command is still running.
    fn abandoned(path: PathBuf) -> Option<Self> {
        let file = File::open(&path).ok().filter(|file| file.try_lock().is_ok())?;
        // Read by its path, because the owner may have removed it since.
        let undo = serde_json::from_slice(&fs::read(&path).ok()?).ok()?;
        Some(Self { undo, path, _lock: file })
    }
}

/// Undoes the changes of commands that have died, and says so.
pub(crate) async fn recover(data_dir: &Path) {
    let entries = fs::read_dir(data_folder::undo(data_dir)).into_iter().flatten().flatten();
    let mut paths: Vec<_> =
        entries.map(|entry| entry.path()).filter(|path| path.extension() == Some("json".as_ref())).collect();
    paths.sort();
    for record in paths.into_iter().filter_map(UndoRecord::abandoned) {
        let path = record.path.clone();
        match record.undo(data_dir).await {
            Ok(done) => output::note(format_args!("an earlier experiment did not finish; {done}")),
            Err(CommandError::Control(ControlError::NotRunning(_) | ControlError::NotListening { .. })) => {}
            Err(error) => {
                return output::error(format_args!(
                    "can't undo the experiment recorded in {}: {error}",
                    path.display()
                ));
            }
        }
    }
}
