//! The log directories of a node (`log.dirs`, KIP-858), and which log is in which.
//!
//! A log stays where it is found. A new one goes to the directory with the fewest logs, as in Kafka,
//! but not to a full one. If two directories have a copy, the metadata decides.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use env::{Disk, Mutex};
use tokio::sync::Notify;
use types::{TopicPartition, Uuid};

use crate::dirs::dir::LogDir;
use crate::dirs::log_dir::is_anothers;
use crate::dirs::logs::Logs;
use crate::error::StorageError;
use crate::format::identity::LogIdentity;
use crate::format::listing::read_metadata;
use crate::write::journal::OwnDisk;
use crate::write::pulse::Pulse;
use crate::write::space::{Pressure, Space};

/// One entry of `log.dirs`.
#[derive(Debug)]
pub struct DataDir {
    pub path: PathBuf,
    /// `None` if the directory could not be opened.
    pub id: Option<Uuid>,
    /// The directory of its journal, if that is on another disk. No other log directory uses it.
    pub journal_dir: Option<OwnDisk>,
    /// Notify this when a write fails because the disk is full.
    pub ran_out: Arc<Notify>,
    pub pulse: Arc<Pulse>,
    pub space: Arc<Space>,
    /// The next [generation](super::generations) to store.
    pub(crate) generation: AtomicU64,
    hangs: AtomicBool,
    has_failed: AtomicBool,
    is_absent: AtomicBool,
}

impl DataDir {
    #[must_use]
    pub fn new(path: PathBuf, id: Option<Uuid>) -> DataDir {
        DataDir {
            path,
            id,
            journal_dir: None,
            ran_out: Arc::default(),
            pulse: Arc::default(),
            space: Arc::default(),
            generation: AtomicU64::new(0),
            hangs: AtomicBool::new(false),
            has_failed: AtomicBool::new(id.is_none()),
            is_absent: AtomicBool::new(false),
        }
    }

    #[must_use]
    pub fn is_online(&self) -> bool {
        !self.has_failed.load(Ordering::Relaxed)
    }

    /// No log in this directory is opened until the node restarts.
    pub fn set_offline(&self) {
        self.has_failed.store(true, Ordering::Relaxed);
    }

    /// Whether it is offline because its path leads to nothing, or to another directory. Unlike after an error of the
    /// disk, the node then copies its replicas into the other directories.
    #[must_use]
    pub fn is_absent(&self) -> bool {
        self.is_absent.load(Ordering::Relaxed)
    }

    pub fn set_absent(&self) {
        self.is_absent.store(true, Ordering::Relaxed);
        self.set_offline();
    }

    /// Whether it has too little room for the records of clients.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.space.pressure() != Pressure::None
    }

    /// Whether its [`Pulse`] has stood still for too long.
    #[must_use]
    pub fn hangs(&self) -> bool {
        self.hangs.load(Ordering::Relaxed)
    }

    pub fn set_hangs(&self, hangs: bool) {
        self.hangs.store(hangs, Ordering::Relaxed);
    }

    pub(crate) fn offline_error(&self) -> StorageError {
        StorageError::io(&self.path)(io::Error::other("this log directory is offline"))
    }
}

/// Where the metadata expects a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignment {
    /// The replica is new, or its directory was not reported yet. As far as the controller knows,
    /// the node has `working_dirs` directories.
    Unknown {
        working_dirs: usize,
    },
    Directory(Uuid),
    /// In a directory that has failed, or that the node does not have any more.
    Lost,
}

pub struct Placement {
    dirs: Vec<DataDir>,
    homes: Mutex<Homes>,
}

struct Homes {
    of_log: BTreeMap<TopicPartition, Home>,
    /// The number of logs in each directory.
    counts: Vec<usize>,
}

#[derive(Clone, Copy)]
struct Home {
    dir: usize,
    /// The log was moved here, but the next start could still choose the old copy.
    is_moving: bool,
}

impl Homes {
    fn set(&mut self, partition: TopicPartition, dir: usize, is_moving: bool) {
        self.remove(partition);
        self.of_log.insert(partition, Home { dir, is_moving });
        self.counts[dir] += 1;
    }

    fn remove(&mut self, partition: TopicPartition) {
        if let Some(home) = self.of_log.remove(&partition) {
            self.counts[home.dir] -= 1;
        }
    }
}

impl Placement {
    pub(crate) fn new(dirs: Vec<DataDir>) -> Placement {
        assert!(!dirs.is_empty(), "a node has a log directory");
        let homes = Mutex::new(Homes {
            of_log: BTreeMap::new(),
            counts: vec![0; dirs.len()],
        });
        Placement { dirs, homes }
    }

    /// In the order of `log.dirs`. Other functions name a directory by its index here.
    #[must_use]
    pub fn dirs(&self) -> &[DataDir] {
        &self.dirs
    }

    pub fn online(&self) -> impl Iterator<Item = &DataDir> {
        self.dirs.iter().filter(|dir| dir.is_online())
    }

    #[must_use]
    pub fn dir_of(&self, partition: TopicPartition) -> Option<usize> {
        Some(self.homes.lock().of_log.get(&partition)?.dir)
    }

    /// The directory of a log, or the first if the log was not placed.
    #[must_use]
    pub fn home_of(&self, partition: TopicPartition) -> &DataDir {
        match &self.dirs[..] {
            [only] => only,
            dirs => &dirs[self.dir_of(partition).unwrap_or(0)],
        }
    }

    /// Whether the directory of a log is full. Takes no lock while all directories have room.
    #[must_use]
    pub fn is_full(&self, partition: TopicPartition) -> bool {
        self.online().any(DataDir::is_full) && self.home_of(partition).is_full()
    }

    /// Whether the directory of a log hangs, and is not the first. Takes no lock while none of those hangs.
    #[must_use]
    pub fn hangs_in_further_dir(&self, partition: TopicPartition) -> bool {
        self.dirs[1..].iter().any(DataDir::hangs)
            && self
                .dir_of(partition)
                .is_some_and(|it| it > 0 && self.dirs[it].hangs())
    }

    /// All placed logs with their directories.
    #[must_use]
    pub fn logs(&self) -> Vec<(TopicPartition, usize)> {
        let homes = self.homes.lock();
        homes
            .of_log
            .iter()
            .map(|(partition, home)| (*partition, home.dir))
            .collect()
    }

    /// The directory in which to open a log. One that was not placed, like the metadata log, is in
    /// the first.
    pub(crate) fn path_for(&self, partition: TopicPartition) -> Result<&Path, StorageError> {
        let home = self.homes.lock().of_log.get(&partition).copied();
        let dir = &self.dirs[home.map_or(0, |home| home.dir)];
        if !dir.is_online() {
            return Err(dir.offline_error());
        }
        if home.is_some_and(|home| home.is_moving) {
            let error = io::Error::other("a move of the log was interrupted: restart the node");
            return Err(StorageError::io(&dir.path)(error));
        }
        Ok(&dir.path)
    }

    pub(crate) fn set(&self, partition: TopicPartition, dir: usize, is_moving: bool) {
        self.homes.lock().set(partition, dir, is_moving);
    }

    pub(crate) fn remove(&self, partition: TopicPartition) {
        self.homes.lock().remove(partition);
    }

    /// Lets [`Logs::place`] choose another directory for a closed log, if its own is absent.
    pub fn leave_absent_dir(&self, partition: TopicPartition) {
        if self
            .dir_of(partition)
            .is_some_and(|it| it > 0 && self.dirs[it].is_absent())
        {
            self.remove(partition);
        }
    }

    /// Refuses a log that may be in a directory that has failed. New copies of its logs could fill the
    /// other disks, and when it returns, nothing would tell which copy counts.
    fn check_not_lost(&self, assignment: Assignment) -> Result<(), StorageError> {
        let is_lost = match assignment {
            // The controller will say so when it hears of the failure.
            Assignment::Unknown { working_dirs } => self.online().count() < working_dirs,
            Assignment::Directory(_) => false,
            Assignment::Lost => true,
        };
        match (self.dirs.iter()).find(|dir| !dir.is_online() && !dir.is_absent()) {
            Some(offline) if is_lost => Err(offline.offline_error()),
            _ => Ok(()),
        }
    }

    fn add_to_emptiest(&self, partition: TopicPartition) {
        let mut homes = self.homes.lock();
        let online = (0..self.dirs.len()).filter(|dir| self.dirs[*dir].is_online());
        let emptiest = online.min_by_key(|dir| (self.dirs[*dir].is_full(), homes.counts[*dir]));
        homes.set(partition, emptiest.unwrap_or(0), false);
    }
}

impl<D: Disk> Logs<D> {
    /// Finds or chooses the directory in which [`Logs::open`] will open a log.
    ///
    /// # Errors
    /// The log may be in a directory that is offline, it is unknown which of two copies counts, or
    /// the disk fails.
    pub async fn place(
        &self,
        identity: &LogIdentity,
        assignment: Assignment,
    ) -> Result<(), StorageError> {
        let (placement, partition) = (self.placement(), identity.topic_partition());
        let dirs = placement.dirs();
        if dirs.len() == 1 {
            placement.set(partition, 0, false);
        }
        if placement.dir_of(partition).is_some() {
            return Ok(());
        }
        placement.check_not_lost(assignment)?;
        // A newer topic with this name would keep the lease for ever.
        self.check_owner(identity)?;
        let _lease = self.leases.take(identity.dir_name()).await;
        let _turn = self.budget.turn().await;
        let mut copies = Vec::new();
        for (index, dir) in dirs.iter().enumerate() {
            if dir.is_online() && self.has_copy(dir, identity).await? {
                copies.push(index);
            }
        }
        // A directory can have failed during the search.
        placement.check_not_lost(assignment)?;
        let is_assigned = |dir: &DataDir| dir.id.map(Assignment::Directory) == Some(assignment);
        let path = |dir: usize| dirs[dir].path.join(identity.dir_name());
        let home = match (dirs.iter().position(is_assigned), &copies[..]) {
            (None, []) => {
                placement.add_to_emptiest(partition);
                return Ok(());
            }
            (Some(assigned), []) => assigned,
            (Some(assigned), _) if copies.contains(&assigned) || !dirs[assigned].is_online() => {
                assigned
            }
            (_, [only]) => *only,
            (_, [first, second, ..]) => {
                let other = path(*second);
                let reason = format!(
                    "{} is a copy of the same log: remove one, and restart the node",
                    other.display()
                );
                return Err(StorageError::damaged(&path(*first), reason));
            }
        };
        for other in copies.into_iter().filter(|dir| *dir != home) {
            let to = self
                .set_aside(&path(other), Some(identity.topic_id))
                .await?;
            tracing::warn!(event = "leftover_log",
                used = %path(home).display(), renamed = %to.display(),
                "a log has a second copy, which is not used: after an unclean election it can have records that the \
                 other lacks, so look at it with `ottla log dump` before you delete it");
        }
        placement.set(partition, home, false);
        Ok(())
    }

    /// Checks that the path of a log directory still leads to it, and marks it as absent otherwise. What creates
    /// directories there calls this before and after, because it would also succeed below a mount point.
    ///
    /// # Errors
    /// The directory is absent, or its disk fails.
    pub async fn check_mounted(&self, path: &Path) -> Result<(), StorageError> {
        let mut dirs = self.placement().dirs().iter();
        // Only the logs of a node need to have a formatted directory.
        if let Some(dir) = dirs.find(|it| it.path == path)
            && let Some(id) = dir.id.filter(|_| self.known().is_kept())
            && LogDir::is_absent(&self.disk, path, id).await?
        {
            dir.set_absent();
            return Err(dir.offline_error());
        }
        Ok(())
    }

    /// A directory with the log's name counts, unless it certainly belongs to another topic.
    async fn has_copy(&self, dir: &DataDir, identity: &LogIdentity) -> Result<bool, StorageError> {
        let path = dir.path.join(identity.dir_name());
        match self.disk.list(&path).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            listed => listed.map_err(StorageError::io(&path))?,
        };
        Ok(match read_metadata(&self.disk, &path).await {
            Ok(Some(id)) if id != identity.topic_id => {
                !is_anothers(&self.disk, &path, id).await.unwrap_or(false)
            }
            _ => true,
        })
    }
}
