//! `./plumbline logs`.

use std::{
    fs::{self, File},
    io::{self, ErrorKind, Read, Seek, SeekFrom},
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::time;

use crate::{
    CommandError, data_folder,
    output::{self, Style},
};

/// Interval at which followed logs are read.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Show the logs of the shop's parts
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ./plumbline logs                  the last lines of every part
  ./plumbline logs inventory -f     follow all inventory instances
  ./plumbline logs order#2 -n 200
  ./plumbline logs kafka")]
pub(crate) struct LogsCommand {
    /// A part as listed by `status`, or `supervisor` [default: all]
    #[arg(value_name = "PART", add = crate::completion::parts())]
    part: Option<String>,

    /// Follow the logs until Ctrl-C
    #[arg(short, long)]
    follow: bool,

    /// Number of lines to show per log
    #[arg(short = 'n', long, value_name = "N", default_value_t = 20)]
    lines: usize,
}

impl LogsCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        let mut logs = self.find(&data_folder::logs(data_dir))?;
        let width = if logs.len() > 1 { logs.iter().map(|log| log.name.len()).max().unwrap_or(0) } else { 0 };
        for log in &mut logs {
            let last = log.last_lines(self.lines)?;
            log.show(&last, width)?;
        }
        if !self.follow {
            return Ok(());
        }
        loop {
            time::sleep(POLL_INTERVAL).await;
            for log in &mut logs {
                let lines = log.new_lines()?;
                log.show(&lines, width)?;
            }
        }
    }

    fn find(&self, folder: &Path) -> Result<Vec<Log>, CommandError> {
        let entries = match fs::read_dir(folder) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(CommandError::NoLogs(folder.to_owned())),
            entries => entries?,
        };
        let mut logs: Vec<Log> = entries.flatten().filter_map(|entry| Log::open(entry.path())).collect();
        logs.sort_by(|a, b| a.name.cmp(&b.name));
        let Some(wanted) = &self.part else { return Ok(logs) };
        let names = logs.iter().map(|log| log.name.as_str()).collect::<Vec<_>>().join(", ");
        logs.retain(|log| matches(wanted, &log.name));
        if logs.is_empty() {
            return Err(CommandError::NoSuchLog { requested: wanted.clone(), names });
        }
        Ok(logs)
    }
}

/// Returns whether the requested name selects a log: by its full name, or as an instance of a service.
fn matches(wanted: &str, name: &str) -> bool {
    name == wanted || name.strip_prefix(wanted).is_some_and(|rest| rest.starts_with('#'))
}

struct Log {
    name: String,
    path: PathBuf,
    /// Number of bytes that have been shown.
    shown: u64,
}

impl Log {
    fn open(path: PathBuf) -> Option<Self> {
        let name = path.file_name()?.to_str()?.strip_suffix(".log")?.to_owned();
        Some(Self { name, path, shown: 0 })
    }

    /// Returns the last lines. Later lines count as new.
    fn last_lines(&mut self, lines: usize) -> io::Result<String> {
        self.shown = fs::metadata(&self.path)?.len();
        Ok(local::process::tail(&self.path, lines))
    }

    /// Returns the complete lines that were added since the last call. Starts again if the log was truncated.
    fn new_lines(&mut self) -> io::Result<String> {
        let mut file = File::open(&self.path)?;
        if file.metadata()?.len() < self.shown {
            self.shown = 0;
        }
        file.seek(SeekFrom::Start(self.shown))?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        let whole = bytes.iter().rposition(|&byte| byte == b'\n').map_or(0, |end| end + 1);
        self.shown += whole as u64;
        Ok(String::from_utf8_lossy(&bytes[..whole]).into_owned())
    }

    fn show(&self, text: &str, width: usize) -> io::Result<()> {
        let prefix = match width {
            0 => String::new(),
            width => Style::Dim.paint(&format!("{:<width$} | ", self.name), output::colour()),
        };
        text.lines().try_for_each(|line| output::line(format_args!("{prefix}{line}")))
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn service_name_selects_all_instances() {
        assert!(matches("order", "order#1") && matches("order#1", "order#1") && matches("kafka", "kafka"));
        assert!(!matches("order", "orders") && !matches("order#1", "order#10") && !matches("order#1", "order"));
    }

    #[test]
    fn new_lines_are_shown_when_complete() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("kafka.log");
        let mut file = File::create(&path).unwrap();
        writeln!(file, "one").unwrap();
        let mut log = Log::open(path.clone()).unwrap();
        assert_eq!(log.last_lines(5).unwrap(), "one");
        write!(file, "two\nthr").unwrap();
        assert_eq!(log.new_lines().unwrap(), "two\n");
        writeln!(file, "ee").unwrap();
        assert_eq!(log.new_lines().unwrap(), "three\n");
        File::create(&path).unwrap().write_all(b"anew\n").unwrap();
        assert_eq!(log.new_lines().unwrap(), "anew\n");
    }
}
