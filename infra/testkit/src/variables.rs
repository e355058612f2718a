//! The configuration of a service under test.

use std::{collections::HashMap, process::Command};

use messaging::TopicNames;
use service::env::EnvReader;

/// The environment variables of a service instance.
#[derive(Debug, Clone)]
pub struct ServiceVariables(HashMap<String, String>);

impl ServiceVariables {
    /// Returns the variables for a free port, the shared Kafka, and topics that no other test uses.
    pub async fn isolated() -> Self {
        Self(HashMap::new()).with(&[
            ("PLUMBLINE_LISTEN", "127.0.0.1:0"),
            ("PLUMBLINE_KAFKA_BOOTSTRAP", crate::servers().await.kafka_bootstrap()),
            ("PLUMBLINE_TOPIC_PREFIX", &crate::unique_prefix()),
        ])
    }

    /// Returns a copy with these variables added or replaced.
    #[must_use]
    pub fn with(&self, variables: &[(&str, &str)]) -> Self {
        let mut all = self.0.clone();
        all.extend(variables.iter().map(|&(name, value)| (name.to_owned(), value.to_owned())));
        Self(all)
    }

    /// Returns the value of a variable that is set.
    pub fn get(&self, name: &str) -> &str {
        &self.0[name]
    }

    /// Returns the address of Kafka.
    pub fn kafka_bootstrap(&self) -> &str {
        self.get("PLUMBLINE_KAFKA_BOOTSTRAP")
    }

    /// Returns the names of the topics.
    pub fn topics(&self) -> TopicNames {
        TopicNames::with_prefix(self.get("PLUMBLINE_TOPIC_PREFIX"))
    }

    /// Reads a configuration, for an instance in this process.
    pub fn config<C>(&self, read: impl FnOnce(&mut EnvReader) -> Option<C>) -> C {
        let mut env = EnvReader::from_map(self.0.clone());
        let config = read(&mut env);
        env.finish(config).unwrap_or_else(|errors| panic!("invalid configuration: {errors}"))
    }

    /// Returns the command for an instance in a separate process.
    pub fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.envs(&self.0);
        command
    }
}
