//! Live settings that are changed temporarily.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use coordination::{Name, settings::Control};

use crate::{
    CommandError,
    interrupt::until_interrupted,
    output,
    shop_options::{CoordinatorOptions, CoordinatorsError},
    undo::{Undo, UndoRecord},
};

/// The cache policy.
const CACHE_POLICY: Name = Name::literal("cache.policy");
/// An artificial delay of each cache load.
const CACHE_LOAD_DELAY: Name = Name::literal("cache.load_delay_ms");
/// Author of the changes by [`CacheSettings`] in the settings' history.
const CACHE_AUTHOR: &str = "load";
/// Time until all instances use a new policy. After `off`, they neither read nor write the cache for 5 s.
const CACHE_POLICY_DELAY: Duration = Duration::from_secs(6);

/// Live settings changed for the duration of a command and restored afterwards.
pub(crate) struct TemporarySettings {
    /// `None` if the shop has no coordinators.
    control: Option<Control>,
    author: &'static str,
    coordinators: CoordinatorOptions,
    data_dir: PathBuf,
    changed: BTreeMap<Name, UndoRecord>,
}

impl TemporarySettings {
    /// Connects to the coordinators of a shop. Changes are recorded with this author.
    ///
    /// # Errors
    /// Returns an error if the supervisor doesn't respond.
    pub(crate) async fn new(
        coordinators: &CoordinatorOptions,
        data_dir: &Path,
        author: &'static str,
    ) -> Result<Self, CommandError> {
        let control = match coordinators.cluster(data_dir).await {
            Ok(cluster) => Some(Control::new(&cluster)),
            Err(CommandError::NoCoordinators(CoordinatorsError::None)) => None,
            Err(error) => return Err(error),
        };
        Ok(Self {
            control,
            author,
            coordinators: coordinators.clone(),
            data_dir: data_dir.to_owned(),
            changed: BTreeMap::new(),
        })
    }

    /// Changes a setting. Returns `false` if the shop has no such setting.
    ///
    /// # Errors
    /// Returns an error if the coordinators are unavailable or the value is invalid.
    pub(crate) async fn set(&mut self, name: &Name, value: &str) -> Result<bool, CommandError> {
        let Some(control) = &self.control else { return Ok(false) };
        if !control.definitions().await?.iter().any(|definition| definition.name == *name) {
            return Ok(false);
        }
        if !self.changed.contains_key(name) {
            let undo = Undo::Setting {
                coordinators: self.coordinators.clone(),
                name: name.clone(),
                value: control.value(name).await?,
                author: self.author.to_owned(),
            };
            self.changed.insert(name.clone(), undo.record(&self.data_dir)?);
        }
        control.set(name, Some(value), self.author).await?;
        Ok(true)
    }

    /// Restores all changed settings.
    ///
    /// # Errors
    /// Returns an error if the coordinators are unavailable.
    pub(crate) async fn restore(self) -> Result<(), CommandError> {
        for record in self.changed.into_values() {
            output::note(record.undo(&self.data_dir).await?);
        }
        Ok(())
    }
}

/// The shop lacks a cache setting.
#[derive(Debug, thiserror::Error)]
#[error("{what} requires the setting {setting}, which is not available: the shop has no coordinators or no cache")]
pub(crate) struct CacheSettingMissing {
    what: &'static str,
    setting: &'static str,
}

/// Cache settings for the duration of a load test.
pub(crate) struct CacheSettings(TemporarySettings);

impl CacheSettings {
    pub(crate) async fn new(coordinators: &CoordinatorOptions, data_dir: &Path) -> Result<Self, CommandError> {
        Ok(Self(TemporarySettings::new(coordinators, data_dir, CACHE_AUTHOR).await?))
    }

    /// Changes the policy and waits until every instance uses it. Existing cache entries become invalid.
    pub(crate) async fn set_policy(&mut self, policy: &str) -> Result<(), CommandError> {
        if !self.0.set(&CACHE_POLICY, policy).await? {
            return Err(CacheSettingMissing { what: "changing the cache policy", setting: "cache.policy" }.into());
        }
        until_interrupted(tokio::time::sleep(CACHE_POLICY_DELAY)).await
    }

    /// Delays each cache load by this time.
    pub(crate) async fn set_load_delay(&mut self, delay: Duration) -> Result<(), CommandError> {
        if !self.0.set(&CACHE_LOAD_DELAY, &delay.as_millis().to_string()).await? {
            return Err(CacheSettingMissing { what: "delaying cache loads", setting: "cache.load_delay_ms" }.into());
        }
        Ok(())
    }

    /// Restores the settings.
    pub(crate) async fn restore(self) -> Result<(), CommandError> {
        self.0.restore().await
    }
}
