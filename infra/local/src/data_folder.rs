//! The data folder of an installation: its location, layout, owners and lock.

use std::{
    env,
    fs::{self, File, OpenOptions, Permissions, TryLockError},
    io::{self, Read, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use nix::unistd::Uid;

use crate::{
    account::{self, Account},
    folder,
    process::{Cleanup, Reaper, User},
    programs::{self, ProgramsError},
    servers::{DataLocation, Server, StartError},
};

/// For the start. PostgreSQL's WAL can grow to 4 GiB between checkpoints.
const PERSISTENT_SPACE: u64 = 1 << 30;
const TEMPORARY_SPACE: u64 = 300 << 20;

/// The locked data folder of an installation, and the reaper of its processes.
///
/// `servers/` belongs to the servers' account, and no other user can access it. `coordinators/`, `logs/` and the key
/// belong to the user who starts the servers. A persistent folder stays locked until the last process has exited; a
/// temporary one is then removed.
#[derive(Debug)]
pub(crate) struct DataFolder {
    path: PathBuf,
    /// The account of the servers, if it is not this process's user.
    pub(crate) user: Option<User>,
    pub(crate) reaper: Arc<Reaper>,
}

impl DataFolder {
    /// Opens or creates the configured data folder.
    pub(crate) fn open(data: &DataLocation, account: Option<&Account>) -> Result<Self, StartError> {
        let temporary = || Self::temporary(account).map_err(|source| StartError::folder(&env::temp_dir(), source));
        let (data_folder, needed) = match data {
            DataLocation::Persistent(folder) => (Self::persistent(folder, account)?, PERSISTENT_SPACE),
            DataLocation::Temporary => (temporary()?, TEMPORARY_SPACE),
        };
        let free =
            folder::free_bytes(&data_folder.path).map_err(|source| StartError::folder(&data_folder.path, source))?;
        if free < needed {
            return Err(StartError::NoSpace { folder: data_folder.path.clone(), free, needed });
        }
        Ok(data_folder)
    }

    fn persistent(folder: &Path, account: Option<&Account>) -> Result<Self, StartError> {
        let failed = |source| StartError::folder(folder, source);
        fs::create_dir_all(folder).map_err(failed)?;
        // Servers have other working directories, so a relative path would lead them to another folder.
        let folder = folder.canonicalize().map_err(failed)?;
        if let Some(account) = account
            && !account::can_access(account.user, &folder).map_err(failed)?
        {
            let (account, instead) = (account.name.clone(), data_dir());
            return Err(StartError::Unreachable { folder, account, instead });
        }
        let reaper = Reaper::start(Cleanup { remove: None, hold: Some(lock(&folder)?) }).map(Arc::new)?;
        let user = account.map(|account| account.user);
        create_layout(&folder, user).map_err(failed)?;
        Ok(Self { path: folder, user, reaper })
    }

    /// Creates a folder that is removed at the end.
    pub(crate) fn temporary(account: Option<&Account>) -> io::Result<Self> {
        let folder = tempfile::Builder::new().prefix("plumbline-").tempdir()?;
        let cleanup = Cleanup { remove: Some(folder.path().to_owned()), hold: None };
        let reaper = Reaper::start(cleanup).map(Arc::new).map_err(io::Error::other)?;
        let folder = folder.keep();
        // Lets the servers' account enter.
        fs::set_permissions(&folder, Permissions::from_mode(0o711))?;
        let user = account.map(|account| account.user);
        create_layout(&folder, user)?;
        Ok(Self { path: folder, user, reaper })
    }

    /// Returns the file with the key of all passwords.
    pub(crate) fn key_file(&self) -> PathBuf {
        self.path.join("servers.key")
    }

    /// Returns the folder of all coordinators. Only the user who starts them can access it.
    pub(crate) fn coordinators(&self) -> PathBuf {
        self.path.join("coordinators")
    }

    /// Returns the folder with the data and configuration of a server, which belongs to the servers' account.
    pub(crate) fn server_dir(&self, server: Server) -> PathBuf {
        self.path.join("servers").join(server.name())
    }

    /// Creates the links that start the services, the coordinator and the trace store, and returns their folder.
    pub(crate) fn link_programs(&self) -> Result<PathBuf, ProgramsError> {
        let folder = self.path.join("programs");
        programs::link(&folder)?;
        Ok(folder)
    }

    /// Returns the folder of the built-in trace store.
    pub(crate) fn traces(&self) -> PathBuf {
        self.path.join("traces")
    }

    /// Returns the folder of the web UI for a Jaeger that has none.
    pub(crate) fn traces_page(&self) -> PathBuf {
        self.path.join("traces-page")
    }

    /// Returns the log file of a server.
    pub(crate) fn log(&self, server: Server) -> PathBuf {
        self.log_file(server.name())
    }

    /// Returns the log file with this name.
    pub(crate) fn log_file(&self, name: &str) -> PathBuf {
        self.path.join("logs").join(format!("{name}.log"))
    }
}

/// Returns the default data folder. For root this is `/var/lib/plumbline`, which the servers' account can access. For
/// other users it is `plumbline` in `XDG_STATE_HOME` or `~/.local/state`.
pub fn data_dir() -> PathBuf {
    if Uid::effective().is_root() { "/var/lib/plumbline".into() } else { xdg("XDG_STATE_HOME", ".local/state") }
}

/// Returns `plumbline` in the folder that a variable contains, or in a folder of the home directory. Relative paths are
/// ignored.
pub(crate) fn xdg(variable: &str, below_home: &str) -> PathBuf {
    let configured = env::var_os(variable).map(PathBuf::from).filter(|folder| folder.is_absolute());
    let home = || env::home_dir().unwrap_or_else(|| Path::new("/").to_owned()).join(below_home);
    configured.unwrap_or_else(home).join("plumbline")
}

fn create_layout(folder: &Path, user: Option<User>) -> io::Result<()> {
    folder::create_dir(&folder.join("servers"), 0o700, user)?;
    for server in Server::ALL {
        folder::create_dir(&folder.join("servers").join(server.name()), 0o700, user)?;
    }
    folder::create_dir(&folder.join("coordinators"), 0o700, None)?;
    folder::create_dir(&folder.join("traces"), 0o700, None)?;
    fs::create_dir_all(folder.join("logs"))
}

/// Locks the folder for this process and writes the process ID to the lock file.
fn lock(folder: &Path) -> Result<File, StartError> {
    let failed = |source| StartError::folder(folder, source);
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    let mut lock = options.open(folder.join("servers.lock")).map_err(failed)?;
    match lock.try_lock() {
        Ok(()) => {
            lock.set_len(0).and_then(|()| writeln!(lock, "{}", std::process::id())).map_err(failed)?;
            Ok(lock)
        }
        Err(TryLockError::WouldBlock) => {
            let mut pid = String::new();
            let _ = lock.read_to_string(&mut pid); // Only for the error message.
            Err(StartError::Running { folder: folder.to_owned(), pid: pid.trim().to_owned() })
        }
        Err(TryLockError::Error(source)) => Err(failed(source)),
    }
}
