//! `./plumbline reset`.

use std::{
    fs,
    io::{self, IsTerminal as _},
    path::Path,
};

use crate::{CommandError, commands::up, control::ControlError, data_folder::DataFolderLock, output};

/// Marks a data folder. It is removed last, so that an interrupted reset can be repeated.
const MARKER: &str = "servers.key";
/// The data of a shop. Other files in the folder may be the user's.
const DATA: [&str; 11] = [
    "servers",
    "coordinators",
    "traces",
    "traces-page",
    "runs",
    "undo",
    "logs",
    "programs",
    "operator-token",
    "session-key",
    MARKER,
];

/// Stop the shop and remove all its data
#[derive(Debug, clap::Args)]
pub(crate) struct ResetCommand {
    /// Don't ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl ResetCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        if !data_dir.join(MARKER).try_exists()? {
            return Ok(output::line(format_args!("no shop data in {}", data_dir.display()))?);
        }
        if !self.yes && !confirm(data_dir)? {
            return Err(CommandError::ResetNotConfirmed);
        }
        if DataFolderLock::owner(data_dir)?.is_some() {
            up::down(data_dir).await?;
        }
        let starting =
            |pid: Option<u32>| ControlError::NotListening { folder: data_dir.to_owned(), pid: pid.unwrap_or(0) };
        let _lock = DataFolderLock::acquire(data_dir)?.map_err(starting)?;
        for path in DATA.map(|name| data_dir.join(name)).into_iter().filter(|path| path.exists()) {
            let removed = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            removed.map_err(|source| CommandError::File { path, source })?;
        }
        Ok(output::line(format_args!("removed the shop data in {}", data_dir.display()))?)
    }
}

fn confirm(data_dir: &Path) -> io::Result<bool> {
    if !io::stdin().is_terminal() {
        return Ok(false);
    }
    eprint!("Remove all orders, products, settings, traces and logs in {}? [y/N] ", data_dir.display());
    let mut answer = String::new();
    io::stdin().read_line(&mut answer)?;
    Ok(matches!(&*answer.trim().to_lowercase(), "y" | "yes"))
}
