//! Parsing of etcd's flags, like Go's `flag` package, and of `ETCD_` environment variables.

use std::{collections::HashMap, fmt};

use super::flags::{self, Flag, Kind};
use crate::urls::Url;

/// The given values by flag. All others have their defaults.
#[derive(Debug, Default)]
pub(super) struct FlagValues {
    given: HashMap<&'static str, String>,
    /// `ETCD_` variables that don't match a flag.
    pub(super) unknown_variables: Vec<String>,
}

/// The selected command.
#[derive(Debug)]
pub(super) enum Invocation {
    Serve(FlagValues),
    Help,
    Version,
}

/// An error in the command line.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FlagError {
    /// The flag is unknown.
    #[error("flag provided but not defined: -{0}")]
    Unknown(String),
    /// The last flag needs a value.
    #[error("flag needs an argument: -{0}")]
    NoValue(String),
    /// An argument is neither a flag nor a flag's value.
    #[error("'{0}' is not a valid flag")]
    NotAFlag(String),
    /// The command after `snapshot` is missing or unknown.
    #[error("usage: 'snapshot status FILE' or 'snapshot restore FILE'; save snapshots with etcdctl snapshot save FILE")]
    NoSuchCommand,
    /// The snapshot's file is missing.
    #[error("missing snapshot file; expected it before the flags")]
    NoFile,
    /// The value of a boolean flag is neither true nor false.
    #[error("invalid boolean value {value:?} for -{flag}: expected true or false")]
    NotBoolean {
        /// The flag.
        flag: &'static str,
        /// The value.
        value: String,
    },
}

impl FlagValues {
    /// Parses a command line and environment variables. `find` looks up the supported flags.
    pub(super) fn read(
        find: fn(&str) -> Option<&'static Flag>,
        arguments: impl IntoIterator<Item = String>,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Invocation, FlagError> {
        let mut values = Self::default();
        let mut arguments = arguments.into_iter();
        while let Some(argument) = arguments.next() {
            let Some(name) = argument.strip_prefix("--").or_else(|| argument.strip_prefix('-')) else {
                return Err(FlagError::NotAFlag(argument));
            };
            let (name, value) = name.split_once('=').map_or((name, None), |(name, value)| (name, Some(value)));
            match name {
                "help" | "h" => return Ok(Invocation::Help),
                "version" => return Ok(Invocation::Version),
                _ => {}
            }
            let flag = find(name).ok_or_else(|| FlagError::Unknown(name.to_owned()))?;
            let value = match (value, flag.kind) {
                (Some(value), _) => value.to_owned(),
                (None, Kind::Boolean) => "true".to_owned(),
                (None, Kind::Value) => arguments.next().ok_or_else(|| FlagError::NoValue(name.to_owned()))?,
            };
            values.set(flag, value)?;
        }
        values.add_variables(variables)?;
        Ok(Invocation::Serve(values))
    }

    /// Adds the values of environment variables. Flags take precedence.
    fn add_variables(&mut self, variables: impl IntoIterator<Item = (String, String)>) -> Result<(), FlagError> {
        for (variable, value) in variables {
            let Some(name) = variable.strip_prefix("ETCD_") else { continue };
            match flags::find(&name.to_lowercase().replace('_', "-")) {
                Some(flag) if !self.given.contains_key(flag.name) && !value.is_empty() => self.set(flag, value)?,
                Some(_) => {}
                None => self.unknown_variables.push(variable),
            }
        }
        Ok(())
    }

    fn set(&mut self, flag: &'static Flag, value: String) -> Result<(), FlagError> {
        let value = match flag.kind {
            Kind::Boolean => boolean(&value).ok_or(FlagError::NotBoolean { flag: flag.name, value })?.to_string(),
            Kind::Value => value,
        };
        self.given.insert(flag.name, value);
        Ok(())
    }

    /// Returns the flag's value or default.
    pub(super) fn get(&self, name: &'static str) -> &str {
        let default = || flags::find(name).map_or("", |flag| flag.default);
        self.given.get(name).map_or_else(default, String::as_str)
    }

    pub(super) fn is_set(&self, name: &'static str) -> bool {
        self.get(name) == "true"
    }

    pub(super) fn is_given(&self, name: &'static str) -> bool {
        self.given.contains_key(name)
    }

    /// Returns the given flags that are not supported, each with an alternative.
    pub(super) fn unsupported(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let given = flags::UNSUPPORTED.iter().filter(|flag| self.get(flag.name) != flag.default);
        given.map(|flag| (flag.name, flag.help))
    }

    /// Returns the given flags that have no effect.
    pub(super) fn without_effect(&self) -> impl Iterator<Item = &'static str> {
        self.given.keys().copied().filter(|name| flags::find(name).is_some_and(|flag| !flag.has_effect))
    }
}

/// Parses a boolean like Go.
fn boolean(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "TRUE" | "True" => Some(true),
        "0" | "f" | "F" | "false" | "FALSE" | "False" => Some(false),
        _ => None,
    }
}

/// An invalid flag.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidFlag {
    /// The flag.
    pub flag: &'static str,
    /// The problem and its solution.
    pub error: String,
}

/// All invalid flags, reported together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InvalidFlags(pub Vec<InvalidFlag>);

impl std::error::Error for InvalidFlags {}

impl fmt::Display for InvalidFlags {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (number, InvalidFlag { flag, error }) in self.0.iter().enumerate() {
            write!(formatter, "{}--{flag} {error}", if number == 0 { "" } else { "\n" })?;
        }
        Ok(())
    }
}

impl InvalidFlags {
    pub(super) fn add(&mut self, flag: &'static str, error: impl Into<String>) {
        self.0.push(InvalidFlag { flag, error: error.into() });
    }

    pub(super) fn or<T>(self, value: T) -> Result<T, Self> {
        if self.0.is_empty() { Ok(value) } else { Err(self) }
    }

    pub(super) fn urls(&mut self, values: &FlagValues, flag: &'static str) -> Vec<Url> {
        Url::list(values.get(flag)).unwrap_or_else(|error| {
            self.add(flag, format!("is invalid: {error}"));
            Vec::new()
        })
    }

    pub(super) fn number(&mut self, values: &FlagValues, flag: &'static str, min: u64) -> u64 {
        match values.get(flag).parse() {
            Ok(number) if number >= min => number,
            _ => {
                self.add(
                    flag,
                    format!("has invalid value {:?}; expected a whole number of at least {min}", values.get(flag)),
                );
                min
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(arguments: &[&str], variables: &[(&str, &str)]) -> Result<FlagValues, FlagError> {
        let arguments = arguments.iter().map(|argument| (*argument).to_owned());
        let variables = variables.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        match FlagValues::read(flags::find, arguments, variables)? {
            Invocation::Serve(values) => Ok(values),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn accepts_all_notations_and_uses_the_last_value() {
        let values =
            read(&["--name", "a", "-data-dir=d", "--name=b", "--pre-vote", "--client-cert-auth=0"], &[]).unwrap();
        assert_eq!((values.get("name"), values.get("data-dir")), ("b", "d"));
        assert!(values.is_set("pre-vote") && !values.is_set("client-cert-auth"));
        assert_eq!(values.get("heartbeat-interval"), "100");
    }

    #[test]
    fn flags_take_precedence_over_variables() {
        let variables = [("ETCD_NAME", "v"), ("ETCD_DATA_DIR", "w"), ("ETCD_NONE", "x"), ("HOME", "/")];
        let values = read(&["--name=a"], &variables).unwrap();
        assert_eq!((values.get("name"), values.get("data-dir")), ("a", "w"));
        assert_eq!(values.unknown_variables, ["ETCD_NONE"]);
    }

    #[test]
    fn errors_name_the_argument() {
        assert_eq!(read(&["--nmae=a"], &[]).unwrap_err(), FlagError::Unknown("nmae".to_owned()));
        assert_eq!(read(&["--name"], &[]).unwrap_err(), FlagError::NoValue("name".to_owned()));
        assert_eq!(read(&["start"], &[]).unwrap_err(), FlagError::NotAFlag("start".to_owned()));
        let error = read(&["--pre-vote=perhaps"], &[]).unwrap_err();
        assert!(error.to_string().contains("-pre-vote"), "{error}");
    }
}
