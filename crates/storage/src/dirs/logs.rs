//! All logs of a node. While the node runs, nothing else creates, opens, renames or
//! deletes them.
//!
//! A log is in the directory `topic-partition`. So if a topic is deleted and created again, the new
//! log has the same directory as the old one, and different tasks can use them. Only one log can
//! use a directory at a time. The new one waits until the old one and its jobs have ended. If it
//! then finds files of a deleted topic, it renames them. The tasks can also come in the wrong order,
//! so a log is not opened if a newer topic owns its name ([`Logs::set_owner`]).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, PoisonError, RwLock};

use env::{Disk, Wall};
use partition::ProducerRow;
use tokio::sync::{Mutex, Semaphore};
use types::{NextOffset, Offset, TopicPartition, Uuid, knob};

use crate::config::LogConfig;
use crate::dirs::committed::CommittedEnds;
use crate::dirs::dir::{mark_deleted, remove_all, remove_dir};
use crate::dirs::kept::Kept;
use crate::dirs::known::KnownLogs;
use crate::dirs::log_dir::{has_log_of, is_anothers, set_aside, strays};
use crate::dirs::placement::{DataDir, Placement};
use crate::error::StorageError;
use crate::format::identity::LogIdentity;
use crate::format::listing::read_metadata;
use crate::format::names;
use crate::log::Log;
use crate::recovery::open::Recovered;
use crate::upkeep::clock_jumps::ClockJumps;
use crate::write::directory::Directory;
use crate::write::file_budget::FileBudget;
use crate::write::journal::{Journal, Sample, User};
use crate::write::leases::Leases;
use crate::write::space::Grant;

/// How many logs can be opened at the same time, because this needs memory.
const OPENS_MAX: usize = 64;
const OPENS_MIN: usize = 4;
/// About what the recovery of a log needs: its entries in the journal, or two pieces of its segment.
const OPEN_BYTES: usize = 2 << 20;
/// How many open logs are deleted at the same time. Any log that needs a new file waits behind them.
const REMOVALS_MAX: usize = 2;

/// The logs of a node. Clones share them.
#[derive(Clone)]
pub struct Logs<D> {
    pub(crate) disk: D,
    placement: Arc<Placement>,
    known: Arc<KnownLogs>,
    pub(crate) leases: Leases,
    opens: Arc<Semaphore>,
    removals: Arc<Semaphore>,
    pub(crate) budget: Arc<FileBudget>,
    /// One for each log directory.
    pub(crate) journals: Arc<[Arc<Journal>]>,
    /// A name is held while its directory is opened, created, or checked and renamed. A lease would
    /// not do for a deletion, because a new topic with that name keeps its lease.
    changes: Leases,
    /// Logs that are not open are deleted one at a time.
    deletions: Arc<Mutex<()>>,
    clock_jumps: Arc<ClockJumps>,
    /// The topic that has each directory name now.
    owners: Arc<RwLock<BTreeMap<String, Uuid>>>,
    pub committed: Arc<CommittedEnds>,
    pub kept: Arc<Kept>,
}

impl<D: Disk> Logs<D> {
    /// The logs in `path`. They use at most about `open_files_max` open files.
    #[must_use]
    pub fn new(disk: D, path: PathBuf, open_files_max: usize) -> Logs<D> {
        Logs::in_dirs(
            disk,
            vec![DataDir::new(path, Some(Uuid::ZERO))],
            open_files_max,
        )
    }

    /// The same for several directories.
    #[must_use]
    pub fn in_dirs(disk: D, dirs: Vec<DataDir>, open_files_max: usize) -> Logs<D> {
        let journal = |dir: &DataDir| Journal::new(&dir.path, User::Node(dir.journal_dir.clone()));
        Logs {
            disk,
            journals: dirs.iter().map(journal).collect(),
            placement: Arc::new(Placement::new(dirs)),
            known: Arc::default(),
            leases: Leases::default(),
            opens: Arc::new(Semaphore::new(knob!("logs opened at once": OPENS_MAX))),
            removals: Arc::new(Semaphore::new(
                knob!("logs deleted at once": REMOVALS_MAX, 1..=1),
            )),
            budget: FileBudget::new(open_files_max),
            changes: Leases::default(),
            deletions: Arc::default(),
            clock_jumps: Arc::default(),
            owners: Arc::default(),
            committed: Arc::default(),
            kept: Arc::default(),
        }
    }

    /// Lets a start after a crash keep only `bytes` of the journals in memory, and take about as much for the logs
    /// that it opens at a time.
    #[must_use]
    pub fn recovering_within(mut self, bytes: usize) -> Logs<D> {
        for journal in self.journals.iter() {
            journal.limit_old_batches(bytes / self.journals.len());
        }
        let opens = (bytes / OPEN_BYTES).max(OPENS_MIN);
        self.opens = Arc::new(Semaphore::new(opens.min(self.opens.available_permits())));
        self
    }

    /// The first directory, which has the metadata log.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.placement.dirs()[0].path
    }

    #[must_use]
    pub fn placement(&self) -> &Placement {
        &self.placement
    }

    #[must_use]
    pub fn known(&self) -> &KnownLogs {
        &self.known
    }

    pub(crate) fn journal_of(&self, dir: &Path) -> &Arc<Journal> {
        let journal = self.journals.iter().find(|it| it.dir() == dir);
        journal.expect("each log directory has a journal")
    }

    /// What the journal of one of these log directories has done.
    #[must_use]
    pub fn journal_sample(&self, dir: &DataDir) -> Sample {
        self.journal_of(&dir.path).sample()
    }

    /// While `is_paused`, the log directory with the index `dir` has no journal, which saves its space.
    pub fn pause_journal(&self, dir: usize, is_paused: bool) {
        self.journals[dir].set_disk_full(is_paused);
    }

    #[must_use]
    pub fn clock_jumps(&self) -> &ClockJumps {
        &self.clock_jumps
    }

    /// From now on, no other topic with this name can open the log. Call this and
    /// [`Logs::clear_owner`] in the order of the metadata, before the log is opened.
    pub fn set_owner(&self, topic: &str, id: TopicPartition) {
        let mut owners = self.owners.write().unwrap_or_else(PoisonError::into_inner);
        owners.insert(names::log_dir(topic, id.partition), id.topic_id);
    }

    /// The node does not have this replica any more.
    pub fn clear_owner(&self, topic: &str, id: TopicPartition) {
        let mut owners = self.owners.write().unwrap_or_else(PoisonError::into_inner);
        let name = names::log_dir(topic, id.partition);
        if owners.get(&name) == Some(&id.topic_id) {
            owners.remove(&name);
        }
    }

    pub(crate) fn check_owner(&self, identity: &LogIdentity) -> Result<(), StorageError> {
        let owners = self.owners.read().unwrap_or_else(PoisonError::into_inner);
        let name = identity.dir_name();
        match owners.get(&name) {
            Some(owner) if *owner != identity.topic_id => Err(StorageError::Superseded { name }),
            _ => Ok(()),
        }
    }

    /// How many unused files to close, so that the limit is kept.
    #[must_use]
    pub fn files_to_close(&self) -> usize {
        self.budget.surplus(self.disk.open_files())
    }

    /// Opens or creates the log of a partition. Waits until an earlier topic with the same name has
    /// released the directory.
    ///
    /// # Errors
    /// As for [`Log::open`] and [`Log::create`].
    pub async fn open(
        &self,
        identity: LogIdentity,
        config: LogConfig,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let dir = self.lease(identity).await?;
        let _permit = self.opens.acquire().await;
        // Thousands of logs can wait for the permit, and this future is large.
        Box::pin(self.open_or_create(dir, config, now)).await
    }

    async fn open_or_create(
        &self,
        dir: Arc<Directory<D>>,
        config: LogConfig,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let _change = self.changes.take(dir.identity().dir_name()).await;
        let _turn = dir.turn().await;
        dir.check_room().await?;
        if dir.exists().await? {
            match Log::open_in(dir.clone(), config.clone(), now).await {
                // No other topic has ever had this directory, and it has the vote of this node.
                Err(StorageError::Identity { found, .. }) if dir.identity().is_metadata() => {
                    let reason = format!(
                        "its files name the topic id {found}: restore the directory from a copy"
                    );
                    return Err(StorageError::damaged(dir.path(), reason));
                }
                Err(StorageError::Identity { found, .. }) => {
                    self.set_aside_old_topic(&dir, found).await?
                }
                Err(error) => return Err(error),
                Ok(opened) => {
                    Box::pin(self.note_found(dir.identity())).await;
                    return Ok(opened);
                }
            }
        }
        Box::pin(self.create(dir.clone(), config, now)).await
    }

    async fn create(
        &self,
        dir: Arc<Directory<D>>,
        config: LogConfig,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let parent = dir.path().parent().expect("a log is in a log directory");
        self.check_mounted(parent).await?;
        let log = Box::pin(Log::create_in(dir.clone(), config, now)).await?;
        self.check_mounted(parent).await?;
        self.note_found(dir.identity()).await;
        let found = Recovered::of_new_log(log.contents());
        Ok((log, found))
    }

    /// Replaces a log that cannot be opened with an empty one at offset 0, which the replica then
    /// fills from its leader. The old directory is renamed.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn replace(
        &self,
        identity: LogIdentity,
        config: LogConfig,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let dir = self.lease(identity).await?;
        let _change = self.changes.take(dir.identity().dir_name()).await;
        let _turn = dir.turn().await;
        if let Some(journal) = dir.journal() {
            // If the journal cannot be read, the log itself may be sound.
            journal.load(&self.disk).await?;
        }
        if dir.exists().await? {
            let (path, topic_id) = (dir.path(), Some(dir.identity().topic_id));
            let to = match self.set_aside(path, topic_id).await {
                Ok(to) => to,
                // The log may be too damaged to take its records from the journal.
                Err(_) => set_aside(&self.disk, path, topic_id).await?,
            };
            tracing::warn!(event = "leftover_log",
                from = %dir.path().display(), to = %to.display(),
                "the log cannot be opened and was renamed: delete it when the replica is in sync again");
        }
        Box::pin(self.create(dir.clone(), config, now)).await
    }

    /// Runs [`Log::truncate`] within the memory limit for opening logs.
    ///
    /// # Errors
    /// The disk fails. Open the log again.
    pub async fn truncate(
        &self,
        log: Log<D>,
        to: NextOffset,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let _permit = self.opens.acquire().await;
        Box::pin(log.truncate(to, now)).await
    }

    /// Runs [`Log::restart_at`] within the memory limit for opening logs.
    ///
    /// # Errors
    /// The disk fails. Open the log again.
    pub async fn restart_at(
        &self,
        log: Log<D>,
        start: Offset,
        producers: Vec<ProducerRow>,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let _permit = self.opens.acquire().await;
        Box::pin(log.restart_at(start, producers, now)).await
    }

    /// Waits until no other log uses the directory.
    async fn lease(&self, identity: LogIdentity) -> Result<Arc<Directory<D>>, StorageError> {
        self.check_owner(&identity)?;
        let lease = self.leases.take(identity.dir_name()).await;
        self.check_owner(&identity)?;
        let parent = self.placement.path_for(identity.topic_partition())?;
        let path = parent.join(identity.dir_name());
        let dir = Directory::new(self.disk.clone(), path, identity);
        let home = self.placement.dirs().iter().find(|it| it.path == parent);
        let grant = home.map_or_else(Grant::default, |it| Grant::new(it.space.clone()));
        let journal = dir.journal().map(|_| self.journal_of(parent).clone());
        Ok(Arc::new(dir.owned(
            lease,
            self.budget.clone(),
            grant,
            journal,
        )))
    }

    /// Opens a log, but does not create it.
    ///
    /// # Errors
    /// [`StorageError::Missing`] unless the directory has a log of this topic, and those of [`Logs::open`].
    pub async fn open_existing(
        &self,
        identity: LogIdentity,
        config: LogConfig,
        now: Wall,
    ) -> Result<(Log<D>, Recovered), StorageError> {
        let leased = self.lease(identity.clone()).await?;
        let dir = leased.path().to_path_buf();
        let turn = leased.turn().await;
        let mut has_log = has_log_of(&self.disk, &dir, identity.topic_id).await;
        if let (Ok(false), Some(parent)) = (&has_log, dir.parent()) {
            has_log = self.check_mounted(parent).await.map(|()| false);
        }
        drop(turn);
        drop(leased);
        match has_log {
            Ok(false) => {
                self.known.note_missing(identity.topic_partition());
                Err(StorageError::Missing { dir })
            }
            // Recovery can repair a damaged topic id.
            Ok(true) | Err(StorageError::Damaged { .. }) => self.open(identity, config, now).await,
            Err(error) => Err(error),
        }
    }

    /// Renames the directory of a deleted topic that is in the place of a new one.
    async fn set_aside_old_topic(
        &self,
        dir: &Directory<D>,
        found: Uuid,
    ) -> Result<(), StorageError> {
        // A misdirected write can give a log the `log-state` of another.
        let named = read_metadata(&self.disk, dir.path()).await?;
        let is_ours = named == Some(dir.identity().topic_id);
        if is_ours || !is_anothers(&self.disk, dir.path(), found).await? {
            return Err(StorageError::Identity {
                dir: dir.path().to_path_buf(),
                found,
                expected: dir.identity().topic_id,
            });
        }
        let to = set_aside(&self.disk, dir.path(), Some(found)).await?;
        tracing::warn!(event = "leftover_log",
            from = %dir.path().display(), to = %to.display(), topic_id = %found,
            "a topic of this name that was deleted has left its log: set aside");
        Ok(())
    }

    /// Deletes a log. Its directory is renamed first, so that nothing looks like a log after a
    /// crash.
    ///
    /// # Errors
    /// The disk fails. A new log for the same directory renames the rest.
    pub async fn delete(&self, log: Log<D>) -> Result<(), StorageError> {
        // Running jobs of the log keep the directory until they end.
        let dir = log.into_directory();
        let (identity, path) = (dir.identity(), dir.path());
        self.placement.remove(identity.topic_partition());
        self.forget_known(identity).await;
        let permit = self.removals.acquire().await;
        let renamed =
            mark_deleted(&self.disk, path, &identity.dir_name(), identity.topic_id).await?;
        dir.leave_journal();
        // New logs can wait for these names, so all logs in the queue are renamed first.
        drop((dir, permit));
        let _permit = self.removals.acquire().await;
        remove_all(&self.disk, &renamed).await
    }

    /// Deletes the log of a deleted topic if it is not open. It may have been renamed.
    ///
    /// # Errors
    /// The disk fails.
    pub async fn delete_closed(&self, identity: &LogIdentity) -> Result<(), StorageError> {
        let (name, id) = (identity.dir_name(), identity.topic_id);
        let _deletion = self.deletions.lock().await;
        let _change = self.changes.take(name.clone()).await;
        self.placement.remove(identity.topic_partition());
        self.forget_known(identity).await;
        for dir in self.placement.dirs() {
            if !dir.is_online() {
                continue;
            }
            let path = dir.path.join(&name);
            match read_metadata(&self.disk, &path).await {
                Ok(Some(found)) if found == id => {
                    remove_dir(&self.disk, &path, &name, id).await?;
                    (self.journal_of(&dir.path)).forget(identity.topic_partition(), &name);
                }
                Ok(None) => self.delete_unfinished(&path, identity).await?,
                _ => {}
            }
            // A new topic with the same name may have renamed it.
            let (strays, _) = strays(&self.disk, &dir.path, &name, Some(id)).await;
            // The first one goes last, so that a later attempt finds the rest.
            for stray in strays.iter().rev() {
                remove_dir(&self.disk, stray, &name, id).await?;
            }
        }
        Ok(())
    }

    /// Deletes a directory without a topic id, which a crash during the creation of a log leaves. It
    /// stays if a new topic is creating its log there, or if it has records of an unknown topic.
    async fn delete_unfinished(
        &self,
        path: &Path,
        identity: &LogIdentity,
    ) -> Result<(), StorageError> {
        let (name, id) = (identity.dir_name(), identity.topic_id);
        if let Some(_lease) = self.leases.try_take(name.clone())
            && matches!(is_anothers(&self.disk, path, id).await, Ok(true))
            && matches!(read_metadata(&self.disk, path).await, Ok(None))
        {
            remove_dir(&self.disk, path, &name, id).await?;
        }
        Ok(())
    }
}
