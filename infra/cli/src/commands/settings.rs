//! `./plumbline settings`.

use std::{collections::BTreeMap, path::Path};

use coordination::{
    CallError, Name,
    key_watch::{KeyChange, KeyWatch, WatchUpdate},
    members,
    settings::{Control, InvalidValue, SetError, SettingChange, SettingDefinition, ValueType},
};
use futures::future;
use nix::unistd::{Uid, User};
use serde::Serialize;
use time::format_description::well_known::Rfc3339;

use crate::{
    CommandError,
    output::{self, Cell, Style, Table},
    shop_options::CoordinatorOptions,
};

/// Shown for a default in the history.
const DEFAULT: &str = "default";

/// Key prefix of stored values, after the shop's prefix.
const VALUES: &str = "settings/";

/// Show and change live settings
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  ./plumbline settings list
  ./plumbline settings get NAME
  ./plumbline settings set NAME VALUE    applies to all instances immediately
  ./plumbline settings unset NAME        restore the default
  ./plumbline settings history NAME      list all changes
  ./plumbline settings watch             print changes until Ctrl-C")]
pub(crate) enum SettingsCommand {
    List(ListCommand),
    Get(GetCommand),
    Set(SetCommand),
    Unset(UnsetCommand),
    History(HistoryCommand),
    Watch(WatchCommand),
}

impl SettingsCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        let (result, common) = match self {
            Self::List(list) => (list.run(data_dir).await, &list.common),
            Self::Get(get) => (get.run(data_dir).await, &get.common),
            Self::Set(set) => (set.run(data_dir).await, &set.common),
            Self::Unset(unset) => (unset.run(data_dir).await, &unset.common),
            Self::History(history) => (history.run(data_dir).await, &history.common),
            Self::Watch(watch) => (watch.run(data_dir).await, &watch.common),
        };
        if let Err(CommandError::Coordination(error) | CommandError::Setting(SetError::Call(error))) = &result
            && matches!(error, CallError::Unavailable { .. })
        {
            common.check_quorum(data_dir).await?;
        }
        result
    }
}

/// Options of all `settings` commands.
#[derive(Debug, clap::Args)]
struct CommonOptions {
    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    coordinators: CoordinatorOptions,
}

impl CommonOptions {
    /// Returns an error unless a majority of the coordinators answers.
    async fn check_quorum(&self, data_dir: &Path) -> Result<(), CommandError> {
        let all = members::members(&self.coordinators.cluster(data_dir).await?).await;
        let up = all.iter().filter(|member| member.report.is_ok()).count();
        if 2 * up > all.len() { Ok(()) } else { Err(CommandError::NoQuorum { up, count: all.len() }) }
    }

    async fn control(&self, data_dir: &Path) -> Result<Control, CommandError> {
        Ok(Control::new(&self.coordinators.cluster(data_dir).await?))
    }
}

/// Returns all definitions, sorted by name.
async fn definitions(control: &Control) -> Result<Vec<SettingDefinition>, CallError> {
    let mut all = control.definitions().await?;
    all.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(all)
}

/// Returns the definition of a setting, or an error that lists the known settings.
pub(crate) async fn definition(control: &Control, name: &Name) -> Result<SettingDefinition, CommandError> {
    let mut all = definitions(control).await?;
    match all.iter().position(|definition| definition.name == *name) {
        Some(index) => Ok(all.swap_remove(index)),
        None => {
            let known = all.into_iter().map(|definition| definition.name.to_string()).collect();
            Err(SetError::Undefined { name: name.clone(), known }.into())
        }
    }
}

/// List all settings with their value, default and allowed values
#[derive(Debug, clap::Args)]
pub(crate) struct ListCommand {
    #[command(flatten)]
    common: CommonOptions,
}

/// Show one setting
#[derive(Debug, clap::Args)]
pub(crate) struct GetCommand {
    /// Setting name
    #[arg(value_name = "NAME", add = crate::completion::settings())]
    name: Name,

    #[command(flatten)]
    common: CommonOptions,
}

/// Show the changes of a setting, oldest first
#[derive(Debug, clap::Args)]
pub(crate) struct HistoryCommand {
    /// Setting name
    #[arg(value_name = "NAME", add = crate::completion::settings())]
    name: Name,

    #[command(flatten)]
    common: CommonOptions,
}

/// A setting's definition and current value.
#[derive(Debug, Serialize)]
struct SettingValue {
    #[serde(flatten)]
    definition: SettingDefinition,
    value: String,
    is_set: bool,
    /// Reason why services ignore the stored value: it was stored by another tool, or the definition has changed since.
    refusal: Option<String>,
}

impl SettingValue {
    fn new(definition: SettingDefinition, stored: Option<String>) -> Self {
        let refusal = stored.as_deref().and_then(|value| definition.kind.check(value).err());
        let refusal = refusal.as_ref().map(InvalidValue::to_string);
        let is_set = stored.is_some();
        let value = stored.unwrap_or_else(|| definition.default.clone());
        Self { definition, value, is_set, refusal }
    }

    async fn read(control: &Control, definition: SettingDefinition) -> Result<Self, CommandError> {
        let stored = control.value(&definition.name).await?;
        Ok(Self::new(definition, stored))
    }

    /// Returns the allowed values with their unit.
    fn allowed(&self) -> String {
        let SettingDefinition { kind, unit, .. } = &self.definition;
        match kind {
            ValueType::Integer { min, max } => format!("{min}–{max} {unit}").trim_end().to_owned(),
            ValueType::Milliseconds { min, max } => format!("{min}–{max} ms"),
            _ if unit.is_empty() => kind.allowed(),
            _ => format!("{} ({unit})", kind.allowed()),
        }
    }

    fn style(&self) -> Style {
        match (&self.refusal, self.is_set) {
            (Some(_), _) => Style::Error,
            (None, true) => Style::Success,
            (None, false) => Style::Plain,
        }
    }
}

impl ListCommand {
    async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        let control = self.common.control(data_dir).await?;
        let all = definitions(&control).await?;
        let all =
            future::try_join_all(all.into_iter().map(|definition| SettingValue::read(&control, definition))).await?;
        if self.common.json {
            output::line(serde_json::to_string_pretty(&all)?)?;
        } else if all.is_empty() {
            output::line("no settings published yet")?;
        } else {
            output::line(table(&all).render(output::colour()))?;
        }
        Ok(())
    }
}

fn table(all: &[SettingValue]) -> Table {
    let mut table = Table::new(["NAME", "VALUE", "DEFAULT", "ALLOWED", ""].map(Cell::text));
    for setting in all {
        table.row([
            Cell::text(&setting.definition.name),
            Cell::text(&setting.value).styled(setting.style()),
            Cell::text(&setting.definition.default),
            Cell::text(setting.allowed()),
            Cell::text(&setting.definition.help).styled(Style::Dim),
        ]);
    }
    table
}

impl GetCommand {
    async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        let control = self.common.control(data_dir).await?;
        let setting = SettingValue::read(&control, definition(&control, &self.name).await?).await?;
        if self.common.json {
            output::line(serde_json::to_string_pretty(&setting)?)?;
            return Ok(());
        }
        let value = setting.style().paint(&setting.value, output::colour());
        output::line(format_args!("{} = {value}", setting.definition.name))?;
        output::line(format_args!("  default  {}", setting.definition.default))?;
        output::line(format_args!("  allowed  {}", setting.allowed()))?;
        output::line(format_args!("  {}", setting.definition.help))?;
        if let Some(refusal) = &setting.refusal {
            output::line(format_args!("  invalid value, services keep the previous one: {refusal}"))?;
        }
        Ok(())
    }
}

impl HistoryCommand {
    async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        let control = self.common.control(data_dir).await?;
        let changes = control.history(&self.name).await?;
        if changes.is_empty() {
            // An unknown name is an error, an unchanged setting is not.
            definition(&control, &self.name).await?;
        }
        if self.common.json {
            output::line(serde_json::to_string_pretty(&changes)?)?;
        } else if changes.is_empty() {
            output::line(format_args!("{} has never been changed", self.name))?;
        } else {
            output::line(history(&changes).render(output::colour()))?;
        }
        Ok(())
    }
}

fn history(changes: &[SettingChange]) -> Table {
    let mut table = Table::new(["TIME", "AUTHOR", "FROM", "TO"].map(Cell::text));
    for change in changes {
        let at = change.at.format(&Rfc3339).unwrap_or_else(|_| change.at.to_string());
        let value = |value: &Option<String>| Cell::text(value.as_deref().unwrap_or(DEFAULT));
        table.row([Cell::text(at), Cell::text(&change.who), value(&change.from), value(&change.to)]);
    }
    table
}

/// Change a setting in all running instances
#[derive(Debug, clap::Args)]
pub(crate) struct SetCommand {
    /// Setting name
    #[arg(value_name = "NAME", add = crate::completion::settings())]
    name: Name,

    /// New value; `settings list` shows the allowed values
    #[arg(value_name = "VALUE", allow_hyphen_values = true)]
    value: String,

    #[command(flatten)]
    author: AuthorOptions,

    #[command(flatten)]
    common: CommonOptions,
}

/// Restore the default of a setting
#[derive(Debug, clap::Args)]
pub(crate) struct UnsetCommand {
    /// Setting name
    #[arg(value_name = "NAME", add = crate::completion::settings())]
    name: Name,

    #[command(flatten)]
    author: AuthorOptions,

    #[command(flatten)]
    common: CommonOptions,
}

/// The author of a change.
#[derive(Debug, clap::Args)]
struct AuthorOptions {
    /// Author recorded in the history [default: current user]
    #[arg(long = "as", value_name = "WHO")]
    who: Option<String>,
}

impl AuthorOptions {
    fn name(&self) -> String {
        let user = || {
            let uid = Uid::current();
            User::from_uid(uid).ok().flatten().map_or_else(|| format!("user {uid}"), |user| user.name)
        };
        self.who.clone().unwrap_or_else(user)
    }
}

impl SetCommand {
    async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        change(data_dir, &self.common, &self.name, Some(&self.value), &self.author).await
    }
}

impl UnsetCommand {
    async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        change(data_dir, &self.common, &self.name, None, &self.author).await
    }
}

async fn change(
    data_dir: &Path,
    common: &CommonOptions,
    name: &Name,
    value: Option<&str>,
    author: &AuthorOptions,
) -> Result<(), CommandError> {
    let control = common.control(data_dir).await?;
    let change = control.set(name, value, &author.name()).await?;
    if common.json {
        output::line(serde_json::to_string_pretty(&change)?)?;
        return Ok(());
    }
    let default = definition(&control, name).await?.default;
    let SettingChange { from, to, .. } = &change;
    let text = |value: &Option<String>| value.clone().unwrap_or_else(|| format!("{default} (default)"));
    output::line(format_args!("{name}: {} → {}", text(from), text(to)))?;
    Ok(())
}

/// Print the settings and all changes until Ctrl-C
#[derive(Debug, clap::Args)]
pub(crate) struct WatchCommand {
    /// Setting name [default: all]
    #[arg(value_name = "NAME", add = crate::completion::settings())]
    name: Option<Name>,

    #[command(flatten)]
    common: CommonOptions,
}

/// The last printed value of each setting. `None` is the default.
type PrintedValues = BTreeMap<String, Option<String>>;

impl WatchCommand {
    async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        let cluster = self.common.coordinators.cluster(data_dir).await?;
        let control = Control::new(&cluster);
        let defined = match &self.name {
            Some(name) => vec![definition(&control, name).await?],
            None => definitions(&control).await?,
        };
        let defaults: BTreeMap<_, _> =
            defined.into_iter().map(|definition| (definition.name.to_string(), definition.default)).collect();
        let (mut watch, mut printed) = (KeyWatch::new(&cluster, VALUES), PrintedValues::new());
        loop {
            for (name, value) in changed_values(watch.next().await, &defaults) {
                if self.name.as_ref().is_none_or(|wanted| wanted.as_str() == name)
                    && printed.insert(name.clone(), value.clone()).as_ref() != Some(&value)
                {
                    self.show(&name, value.as_deref(), defaults.get(&name).map(String::as_str))?;
                }
            }
        }
    }

    fn show(&self, name: &str, value: Option<&str>, default: Option<&str>) -> Result<(), CommandError> {
        if self.common.json {
            let object = serde_json::json!({ "name": name, "value": value.or(default), "is_set": value.is_some() });
            output::line(object)?;
            return Ok(());
        }
        match value {
            Some(value) => output::line(format_args!("{name} = {value}"))?,
            None => output::line(format_args!("{name} = {} (default)", default.unwrap_or("unknown")))?,
        }
        Ok(())
    }
}

/// Returns the settings in an update with their values. A complete list also contains the settings with a default
/// value.
fn changed_values(update: WatchUpdate, defaults: &BTreeMap<String, String>) -> Vec<(String, Option<String>)> {
    let text = |value: Vec<u8>| Some(String::from_utf8_lossy(&value).into_owned());
    match update {
        WatchUpdate::List(entries) => {
            let mut all: PrintedValues = defaults.keys().map(|name| (name.clone(), None)).collect();
            all.extend(entries.into_iter().map(|entry| (entry.key, text(entry.value))));
            all.into_iter().collect()
        }
        WatchUpdate::Changes(changes) => {
            let values = changes.into_iter().map(|change| match change {
                KeyChange::Put(entry) => (entry.key, text(entry.value)),
                KeyChange::Delete { key, .. } => (key, None),
            });
            values.collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use coordination::key_watch::WatchedEntry;

    use super::*;

    #[test]
    fn invalid_stored_value_is_shown_with_the_reason() {
        let name = Name::literal("order.relay.batch");
        let kind = ValueType::Integer { min: 1, max: 9 };
        let definition =
            SettingDefinition { name, kind, default: "5".into(), unit: "orders".into(), help: String::new() };
        let setting = SettingValue::new(definition.clone(), Some("many".to_owned()));
        assert_eq!((setting.value.as_str(), setting.is_set), ("many", true));
        assert!(setting.refusal.is_some_and(|refusal| refusal.contains("1 to 9")));
        let unset = SettingValue::new(definition, None);
        assert_eq!((unset.value.as_str(), unset.is_set, unset.refusal.as_ref()), ("5", false, None));
        assert_eq!(unset.allowed(), "1–9 orders");
    }

    fn entry(key: &str, value: &str) -> WatchedEntry {
        WatchedEntry { key: key.to_owned(), value: value.as_bytes().to_vec(), create_revision: 1, mod_revision: 1 }
    }

    #[test]
    fn complete_list_includes_defaults() {
        let defaults = BTreeMap::from([("a".to_owned(), "1".to_owned()), ("b".to_owned(), "2".to_owned())]);
        let all = changed_values(WatchUpdate::List(vec![entry("b", "7")]), &defaults);
        assert_eq!(all, [("a".to_owned(), None), ("b".to_owned(), Some("7".to_owned()))]);
        let deleted = KeyChange::Delete { key: "b".to_owned(), revision: 3 };
        let changed = changed_values(WatchUpdate::Changes(vec![KeyChange::Put(entry("a", "4")), deleted]), &defaults);
        assert_eq!(changed, [("a".to_owned(), Some("4".to_owned())), ("b".to_owned(), None)]);
    }
}
