//! The data folder: its files, and the lock that allows one supervisor.

use std::{
    fs::{File, OpenOptions},
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use nix::{
    errno::Errno,
    fcntl::{FcntlArg, fcntl},
    libc,
};

const LOCK_FILE: &str = "supervisor.lock";

/// Returns the folder of all logs.
pub(crate) fn logs(data_dir: &Path) -> PathBuf {
    data_dir.join("logs")
}

/// Returns the log file of a supervisor in the background.
pub(crate) fn supervisor_log(data_dir: &Path) -> PathBuf {
    logs(data_dir).join("supervisor.log")
}

/// Returns the folder of the acknowledgement logs of load runs, which the audit reads.
pub(crate) fn runs(data_dir: &Path) -> PathBuf {
    data_dir.join("runs")
}

/// Returns the folder of the acknowledgement logs of runs against external shops.
pub(crate) fn external_runs(data_dir: &Path) -> PathBuf {
    runs(data_dir).join("elsewhere")
}

/// Returns the folder of the records with which experiments are undone.
pub(crate) fn undo(data_dir: &Path) -> PathBuf {
    data_dir.join("undo")
}

/// A lock that allows one supervisor per data folder. The kernel releases it when the process ends.
///
/// This is a record lock (fcntl(2)). Unlike with flock(2), child processes don't inherit it, and other processes can
/// query its owner.
#[derive(Debug)]
pub(crate) struct DataFolderLock {
    /// Closing any descriptor of this file would release the lock.
    _file: File,
}

impl DataFolderLock {
    /// Locks a data folder, or returns the ID of the process that owns the lock.
    pub(crate) fn acquire(folder: &Path) -> io::Result<Result<Self, Option<u32>>> {
        let file =
            OpenOptions::new().create(true).truncate(false).write(true).mode(0o600).open(folder.join(LOCK_FILE))?;
        match fcntl(&file, FcntlArg::F_SETLK(&whole_file())) {
            Ok(_) => Ok(Ok(Self { _file: file })),
            Err(Errno::EACCES | Errno::EAGAIN) => Self::owner(folder).map(Err),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns the ID of the process that owns a data folder's lock, or `None` if the folder is not locked or missing.
    pub(crate) fn owner(folder: &Path) -> io::Result<Option<u32>> {
        let file = match OpenOptions::new().write(true).open(folder.join(LOCK_FILE)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            file => file?,
        };
        let mut lock = whole_file();
        fcntl(&file, FcntlArg::F_GETLK(&mut lock))?;
        let is_locked = libc::c_int::from(lock.l_type) != libc::F_UNLCK;
        Ok(is_locked.then(|| u32::try_from(lock.l_pid).unwrap_or(0)))
    }
}

fn whole_file() -> libc::flock {
    libc::flock { l_type: libc::F_WRLCK as i16, l_whence: libc::SEEK_SET as i16, l_start: 0, l_len: 0, l_pid: 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unlocked_folder_has_no_owner() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(DataFolderLock::owner(&folder.path().join("missing")).unwrap(), None);
        assert_eq!(DataFolderLock::owner(folder.path()).unwrap(), None);
        drop(DataFolderLock::acquire(folder.path()).unwrap().unwrap());
        assert_eq!(DataFolderLock::owner(folder.path()).unwrap(), None);
    }
}
