//! Files written by `etcdctl snapshot save`: their status, and new members restored from them.
//!
//! A file consists of a snapshot as a member stores it on disk, zeros up to a full block, and the SHA-256 of everything
//! before (written by `grpc/snapshot.rs`). Nothing is used unless the digest matches.

use std::{
    fmt::Write as _,
    fs::File,
    io::{self, BufReader, ErrorKind, Read as _, Seek as _},
    path::{Path, PathBuf},
};

use bytes::Bytes;
use consensus::{
    api::logpb::SnapshotHead,
    store::{Limits, RestoreError, Store, StoreRestorer},
};
use sha2::{Digest as _, Sha256};

use crate::{
    bootstrap::{self, BootstrapError},
    config::RestoreConfig,
};

const MAGIC: [u8; 8] = *b"raftsnap";
/// Bytes before the first chunk.
const HEADER_BYTES: usize = 40;
/// Bytes of a chunk's length and checksum.
const CHUNK_HEADER_BYTES: usize = 8;
/// Bytes of the digest at the end. Without the digest, the file is a multiple of the block size.
const DIGEST_BYTES: u64 = 32;
const BLOCK_BYTES: u64 = 512;

/// An error from reading or restoring a snapshot file.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// An I/O error.
    #[error("cannot read {}: {source}", .path.display())]
    Unreadable {
        /// The path.
        path: PathBuf,
        /// The reason.
        source: io::Error,
    },
    /// The file does not start like a coordinator snapshot.
    #[error("{} is not a coordinator snapshot; restore snapshots of etcd with etcdutl", .0.display())]
    Foreign(PathBuf),
    /// The checksum or the structure is wrong.
    #[error("{} is corrupt or truncated: {reason}", .path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// The reason.
        reason: &'static str,
    },
    /// The contents don't form a valid store.
    #[error("{} can't be restored: {source}", .path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// The reason.
        source: RestoreError,
    },
    /// The data directory is not empty.
    #[error("the data directory {} is not empty; set --data-dir to an empty or new directory", .0.display())]
    Occupied(PathBuf),
    /// The new revision would overflow.
    #[error("--bump-revision {by} exceeds the maximum revision (snapshot revision: {revision})")]
    Bump {
        /// The snapshot's revision.
        revision: i64,
        /// The amount to add.
        by: u64,
    },
    /// The new data directory can't be created.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
}

/// Returns the status of a snapshot file as text.
///
/// # Errors
/// Returns an error if the file can't be read or is invalid. See [`BackupError`].
pub fn status(path: &Path) -> Result<String, BackupError> {
    let (mut cluster, mut members) = (0, String::new());
    let (store, head) = load(path, |head| {
        cluster = head.cluster_id;
        let names: Vec<_> = head.members.iter().map(|member| format!("{}={:x}", member.name, member.id)).collect();
        members = names.join(", ");
    })?;
    let bytes =
        std::fs::metadata(path).map_err(|source| BackupError::Unreadable { path: path.to_owned(), source })?.len();
    let hash = store.hash_kv(0).map(|result| result.hash).unwrap_or_default();
    let mut text = String::new();
    let mut line = |name: &str, value: &dyn std::fmt::Display| {
        let _written_to_memory = writeln!(text, "{name:<18} {value}");
    };
    line("revision", &head.revision);
    // -1 before the first compaction.
    line("compacted up to", &head.compact_revision.max(0));
    line("key versions", &head.records);
    line("leases", &store.leases().len());
    line("hash", &format_args!("{hash} (matches `etcdctl endpoint hashkv` at this revision)"));
    line("bytes", &bytes);
    line("cluster", &format_args!("{cluster:x}"));
    line("members", &members);
    Ok(text)
}

/// Creates the data directory of a member of a new cluster from a snapshot, and returns a message about it.
///
/// Keeps keys, leases and revisions. Drops the old members, their proposal history, and alarms, which refer to members.
///
/// # Errors
/// Returns an error if the file is invalid or the directory can't be created. See [`BackupError`]. An unfinished
/// directory can't be started and can be deleted.
pub fn restore(config: &RestoreConfig) -> Result<String, BackupError> {
    let data = &config.data_dir;
    match std::fs::read_dir(data).map(|mut entries| entries.next().is_none()) {
        Ok(true) => {}
        Ok(false) => return Err(BackupError::Occupied(data.clone())),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(source) => return Err(BackupError::Unreadable { path: data.clone(), source }),
    }
    let mut bumped = Ok(0);
    let (store, head) = load(&config.file, |head| {
        head.members.clear();
        head.removed_members.clear();
        head.origins.clear();
        head.alarms.clear();
        bumped = i64::try_from(config.bump_revision)
            .ok()
            .and_then(|by| head.revision.checked_add(by))
            .ok_or(BackupError::Bump { revision: head.revision, by: config.bump_revision });
        if let Ok(revision) = bumped {
            head.revision = revision;
        }
        if config.mark_compacted {
            head.compact_revision = head.revision;
        }
    })?;
    bumped?;
    let (cluster_id, member_id) = bootstrap::new_cluster_from_store(&config.name, data, &config.bootstrap, store)?;
    Ok(format!(
        "restored revision {} with {} key versions: {} is member {member_id:x} of the new cluster {cluster_id:x}. \
         Restore the same file for every member in --initial-cluster before starting any of them.\n",
        head.revision,
        head.records,
        data.display()
    ))
}

/// Loads a whole file. `change` can modify the snapshot's head first.
fn load(path: &Path, change: impl FnOnce(&mut SnapshotHead)) -> Result<(Store, SnapshotHead), BackupError> {
    let invalid = |source| BackupError::Content { path: path.to_owned(), source };
    // The restored member has a quota of its own.
    let limits = Limits { quota_bytes: u64::MAX, ..Limits::default() };
    let mut chunks = open(path)?;
    let mut first = StoreRestorer::new(limits);
    if let Some(chunk) = chunks.next()? {
        first.push(chunk).map_err(invalid)?;
    }
    let mut head = first.head().cloned().ok_or_else(|| invalid(RestoreError::Empty))?;
    change(&mut head);
    let mut restore = StoreRestorer::with_head(limits, head);
    while let Some(chunk) = chunks.next()? {
        restore.push(chunk).map_err(invalid)?;
    }
    restore.finish().map_err(invalid)
}

/// Verified chunks of a snapshot file.
struct SnapshotChunks {
    file: BufReader<File>,
    path: PathBuf,
    /// Unread bytes before the digest.
    remaining: u64,
}

/// Opens a file and verifies its SHA-256.
fn open(path: &Path) -> Result<SnapshotChunks, BackupError> {
    let unreadable = |source| BackupError::Unreadable { path: path.to_owned(), source };
    let mut file = BufReader::new(File::open(path).map_err(unreadable)?);
    let length = file.get_ref().metadata().map_err(unreadable)?.len();
    let mut head = Vec::with_capacity(HEADER_BYTES);
    file.by_ref().take(HEADER_BYTES as u64).read_to_end(&mut head).map_err(unreadable)?;
    if !head.starts_with(&MAGIC) {
        return Err(BackupError::Foreign(path.to_owned()));
    }
    let corrupt = |reason| BackupError::Damaged { path: path.to_owned(), reason };
    if length % BLOCK_BYTES != DIGEST_BYTES {
        return Err(corrupt("unexpected length"));
    }
    file.rewind().map_err(unreadable)?;
    let content = length - DIGEST_BYTES;
    let mut digest = Sha256::new();
    let mut stored = Vec::new();
    let (mut unread, mut buffer) = (file.by_ref().take(content), [0; 8 * 1024]);
    while let length @ 1.. = unread.read(&mut buffer).map_err(unreadable)? {
        digest.update(&buffer[..length]);
    }
    file.read_to_end(&mut stored).map_err(unreadable)?;
    if digest.finalize()[..] != stored[..] {
        return Err(corrupt("SHA-256 mismatch"));
    }
    file.seek(io::SeekFrom::Start(HEADER_BYTES as u64)).map_err(unreadable)?;
    let remaining = content.saturating_sub(HEADER_BYTES as u64);
    Ok(SnapshotChunks { file, path: path.to_owned(), remaining })
}

impl SnapshotChunks {
    /// Returns the next chunk, followed by its checksum, or `None` after the last.
    fn next(&mut self) -> Result<Option<Bytes>, BackupError> {
        let mut head = [0; CHUNK_HEADER_BYTES];
        self.fill(&mut head)?;
        let [a, b, c, d, ..] = head;
        let length = u32::from_le_bytes([a, b, c, d]);
        if length == 0 {
            return Ok(None);
        }
        if u64::from(length) > self.remaining {
            return Err(self.truncated());
        }
        let mut chunk = vec![0; length as usize];
        self.fill(&mut chunk)?;
        Ok(Some(chunk.into()))
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), BackupError> {
        self.remaining = self.remaining.checked_sub(bytes.len() as u64).ok_or_else(|| self.truncated())?;
        self.file.read_exact(bytes).map_err(|source| BackupError::Unreadable { path: self.path.clone(), source })
    }

    fn truncated(&self) -> BackupError {
        BackupError::Damaged { path: self.path.clone(), reason: "a chunk extends beyond the end of the file" }
    }
}
