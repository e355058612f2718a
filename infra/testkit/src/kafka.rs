//! Reads and writes Kafka topics beside the services.

use std::{
    process::Stdio,
    sync::{Arc, Mutex},
};

use contracts::event::Topic;
use messaging::{Message, TopicNames, topic_reader};
use tokio::{
    io::AsyncWriteExt,
    process::{Child, Command},
};

/// The messages of a topic, recorded as they arrive.
pub struct TopicRecorder {
    messages: Arc<Mutex<Vec<Message>>>,
    reader: topic_reader::Handle,
}

impl TopicRecorder {
    /// Records a topic from its beginning.
    pub fn start(bootstrap: &str, topics: &TopicNames, topic: Topic) -> Self {
        let messages = Arc::new(Mutex::new(Vec::new()));
        let recorded = messages.clone();
        let record = move |message| recorded.lock().expect("nothing panics while it holds the lock").push(message);
        let start = topic_reader::StartOffset::Earliest;
        let config = topic_reader::Config { bootstrap: bootstrap.to_owned(), topics: topics.clone(), topic, start };
        Self { messages, reader: topic_reader::start(config, record).expect("a valid configuration") }
    }

    /// Returns the messages so far, in order within each partition.
    pub fn messages(&self) -> Vec<Message> {
        self.messages.lock().expect("nothing panics while it holds the lock").clone()
    }

    /// Returns the messages with this key so far, in order.
    pub fn with_key(&self, key: impl ToString) -> Vec<Message> {
        let (messages, key) = (self.messages.lock().expect("nothing panics while it holds the lock"), key.to_string());
        messages.iter().filter(|message| message.key == key).cloned().collect()
    }

    /// Stops and returns the messages, at least all that the topic had at the start.
    pub async fn finish(self) -> Vec<Message> {
        self.reader.caught_up().await;
        let messages = self.messages();
        self.reader.shutdown().await;
        messages
    }
}

/// Kafka's console producer, for messages that the services never produce themselves. Killed when dropped.
#[derive(Debug)]
pub struct ConsoleProducer(Child);

impl ConsoleProducer {
    /// Starts a producer for a topic.
    pub async fn start(bootstrap: &str, topic: &str) -> Self {
        let kafka = local::install::install_kafka().await.expect("Kafka is installed");
        let process = Command::new("java")
            .args(["-Xmx64m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-cp"])
            .arg(kafka.lib().join("*"))
            .args(["org.apache.kafka.tools.ConsoleProducer", "--bootstrap-server", bootstrap, "--topic", topic])
            .args(["--command-property", "linger.ms=0"])
            .args(["--reader-property", "parse.headers=true", "--reader-property", "parse.key=true"])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn();
        Self(process.expect("java is on the PATH"))
    }

    /// Sends a message. No argument may contain a tab or a line break, and no header a comma or a colon.
    pub async fn send(&mut self, headers: &[(&str, &str)], key: &str, value: &str) {
        let headers: Vec<String> = headers.iter().map(|(name, value)| format!("{name}:{value}")).collect();
        let input = self.0.stdin.as_mut().expect("standard input is piped");
        let line = format!("{}\t{key}\t{value}\n", headers.join(","));
        input.write_all(line.as_bytes()).await.expect("the console producer is running");
    }

    /// Waits until the broker has acknowledged all messages.
    pub async fn finish(mut self) {
        drop(self.0.stdin.take());
        let exited = self.0.wait_with_output().await.expect("the output is readable");
        let output = String::from_utf8_lossy(&exited.stderr);
        // The exit code is 0 even if the broker rejects a message.
        assert!(exited.status.success() && !output.contains("ERROR"), "Kafka's console producer failed: {output}");
    }
}
