//! Opens the metadata log, its newest snapshot and the vote, and checks that they fit together.
//!
//! If they are damaged and other voters exist, the node sets them aside and copies the log again as a
//! new replica (see `identity`). The only voter refuses to start until `repair` has run.
//!
//! A quorum of one or two elects nobody without this voter. So here a lost vote cannot lead to two
//! leaders, and the voter keeps its log and its seat.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use env::{Clock, Disk, Env, OpenMode, Seen};
use metadata::Image;
use metadata::names::METADATA_TOPIC;
use partition::{Cut, EpochCache};
use raft::{ElectionState, Endpoint, ReplicaKey, SnapshotId, VoterSet};
use storage::error::{ReadError, StorageError};
use storage::log::Log;
use storage::recovery::Recovered;
use storage::{LogConfig, LogIdentity, Logs};
use types::{
    BrokerId, ClusterId, LeaderEpoch, NextOffset, Offset, PartitionIndex, Uuid, sometimes,
};

use super::checkpoint::Snapshot;
use super::identity::Identity;
use super::replay::{READ_BYTES, READ_FAILURES_MAX, read};
use super::snapshot::Snapshots;
use super::state_file::StateFile;
use super::store::run_cut;
use super::{METADATA_PARTITION, committed, voters};
use crate::QuorumSettings;

/// Segments are deleted as a whole, when snapshots contain their records.
pub(crate) const SEGMENT_BYTES: u32 = 32 << 20;

/// A voter can win an epoch although its disk then refuses the first record. In a quorum of one or two, nothing else
/// keeps it from winning that epoch again. So if it loses its vote, it skips so many epochs.
const UNRECORDED_EPOCHS_MAX: i32 = 1_000;

/// What a node finds when it starts.
pub struct Found<E: Env> {
    pub identity: Identity,
    /// What the recovery of the log found.
    pub repairs: Repairs,
    pub(crate) opened: Opened<E>,
    pub(crate) election: ElectionState,
    /// Why the vote is unknown, although this replica has had one.
    lost_vote: Option<StorageError>,
    /// The content of `quorum-committed`.
    pub(crate) committed: NextOffset,
    pub(crate) snapshots: Snapshots,
    /// The image of the newest snapshot.
    pub(crate) image: Image,
}

/// What a crash or a bad disk has done to the metadata log.
#[derive(Clone, Copy)]
pub struct Repairs {
    pub was_clean: bool,
    /// Bytes of incomplete batches that were cut off.
    pub torn_bytes: u64,
    pub damaged_ranges: u64,
}

/// A log that continues `snapshot`.
pub(crate) struct Opened<E: Env> {
    pub log: Log<E::Disk>,
    pub epochs: EpochCache,
    pub snapshot: Snapshot,
    pub voters: Vec<(Offset, VoterSet)>,
}

impl<E: Env> Found<E> {
    /// `key` has the id of the log directory. `fresh` is a random id.
    pub async fn open(
        env: &E,
        config: &QuorumSettings,
        logs: &Logs<E::Disk>,
        empty: &Image,
        key: ReplicaKey,
        fresh: Uuid,
    ) -> Result<Found<E>, StorageError> {
        let (disk, path) = (env.disk(), directory(logs.path()));
        let mut identity = Identity::load(disk, logs.path(), key, fresh).await?;
        let has_others = !identity.voters.is_empty() || !config.founds_alone;
        if is_missing(disk, &path).await?
            && (identity.is_stored || has_partitions(disk, logs.path()).await?)
        {
            if !has_others {
                let reason = "is missing, although this node has run before: start with --join if the \
                              cluster has other voters; else restore it from a copy, or run `ottla log repair`";
                return Err(StorageError::damaged(&path, reason));
            }
            sometimes!(Rare: "a node has lost its metadata log");
            renew(&mut identity, disk, logs.path(), fresh).await?;
        }
        let found = Found::read(env, logs, empty, identity.clone()).await;
        let found = found.and_then(|mut found| {
            let needs_vote = has_others && !found.is_indispensable();
            found
                .lost_vote
                .take_if(|_| needs_vote)
                .map_or(Ok(found), Err)
        });
        let mut found = match found {
            Err(error @ StorageError::Damaged { .. }) if has_others => {
                sometimes!(Uncommon: "a damaged metadata log is set aside");
                renew(&mut identity, disk, logs.path(), fresh).await?;
                let to = storage::dirs::log_dir::set_aside(disk, &path, Some(fresh)).await?;
                env.observe(Seen::Truncated {
                    partition: METADATA_PARTITION,
                    to: NextOffset(0),
                });
                tracing::error!(event = "metadata_damaged", %error, to = %to.display(),
                    "the metadata log is damaged: it is set aside, and copied again from the other voters");
                Found::read(env, logs, empty, identity).await?
            }
            Err(StorageError::Damaged { path, reason }) => {
                let reason = format!(
                    "{reason}: restore the directory from a copy, or go on with what is intact: \
                     `ottla log repair {}`",
                    logs.path().display()
                );
                return Err(StorageError::Damaged { path, reason });
            }
            found => found?,
        };
        found.mend(env, logs.path()).await?;
        let (voters, me) = (found.opened.latest_voters(), found.identity.key);
        let is_orphan = !voters.is_empty() && voters.iter().all(|it| it.id == me.id && it != me);
        if is_orphan && !has_others {
            let reason = "the only voter is this node with another directory.id: restore meta.properties, \
                          or run `ottla cluster quorum recover`";
            return Err(StorageError::damaged(&path, reason));
        }
        Ok(found)
    }

    pub(crate) async fn read(
        env: &E,
        logs: &Logs<E::Disk>,
        empty: &Image,
        identity: Identity,
    ) -> Result<Found<E>, StorageError> {
        let vote = StateFile::new(env.disk().clone(), logs.path()).load().await;
        let (election, mut lost_vote) = match vote {
            Ok(election) => (election.unwrap_or(ElectionState::NONE), None),
            Err(error @ StorageError::Damaged { .. }) => (ElectionState::NONE, Some(error)),
            Err(error) => return Err(error),
        };
        let committed = match committed::load(env.disk(), logs.path()).await {
            Err(error @ StorageError::Damaged { .. }) => {
                tracing::error!(event = "metadata_damaged", %error,
                    "the node learns again from its leader what is committed");
                None
            }
            loaded => loaded?,
        };
        // A replica stores an epoch before it gets a record of it.
        let epoch_max = (election != ElectionState::NONE).then_some(election.leader_epoch);
        let (log, recovered) = open_files(env, logs, empty.cluster_id(), epoch_max).await?;
        let (snapshots, image) = Snapshots::find(env, &log, empty.clone()).await?;
        let snapshot = snapshots.newest.clone();
        // The only voter makes snapshots of its own durable log. `recover` uses a later epoch.
        let is_own = snapshot.voters.iter().all(|voter| voter == identity.key)
            && election.voted == Some(identity.key)
            && election.leader_epoch >= snapshot.id.epoch;
        if is_own && snapshot.id.end > recovered.log_end {
            sometimes!(Rare: "the only voter's log ends before its snapshot");
            let reason = format!(
                "the log ends at offset {}, before its snapshot",
                recovered.log_end
            );
            return Err(StorageError::damaged(log.dir(), reason));
        }
        if election == ElectionState::NONE && recovered.log_end > NextOffset(0) {
            sometimes!(Rare: "a voter has lost its vote");
            let path = log.dir().join(super::state_file::NAME);
            lost_vote.get_or_insert(StorageError::damaged(&path, "is missing"));
        }
        Ok(Found {
            identity,
            lost_vote,
            committed: committed.unwrap_or_default(),
            repairs: Repairs {
                was_clean: recovered.clean,
                torn_bytes: recovered.torn_bytes,
                damaged_ranges: recovered.faulty.len() as u64,
            },
            opened: Opened::new(env, logs, log, recovered.state.epochs, snapshot).await?,
            election,
            snapshots,
            image,
        })
    }

    /// Whether no leader can be elected without the voter on this node.
    pub(crate) fn is_indispensable(&self) -> bool {
        let (voters, me) = (self.voters(), self.identity.key);
        let has_seat = |it| it == me || self.identity.is_damaged;
        voters.iter().count() <= 2 && voters.on_node(me.id).is_some_and(has_seat)
    }

    /// Writes a damaged identity or vote again.
    pub(crate) async fn mend(&mut self, env: &E, log_dir: &Path) -> Result<(), StorageError> {
        if self.identity.is_damaged {
            let seat = self.voters().on_node(self.identity.key.id);
            if let Some(seat) = seat.filter(|_| self.is_indispensable()) {
                self.identity.key = seat;
            }
            self.identity.store(env.disk()).await?;
        }
        if let Some(error) = self.lost_vote.take() {
            // A log without voters is from a version that had only one.
            let is_unwritten = self.voters().is_empty() && !self.is_empty();
            let skipped = match self.is_indispensable() {
                true => UNRECORDED_EPOCHS_MAX,
                false => 0,
            };
            self.election = ElectionState {
                leader_epoch: LeaderEpoch(self.last_epoch().0.saturating_add(skipped)),
                leader_id: BrokerId::NONE,
                voted: is_unwritten.then_some(self.identity.key),
            };
            let file = StateFile::new(env.disk().clone(), log_dir);
            file.store(self.election).await?;
            tracing::error!(event = "metadata_damaged", %error,
                "the vote of this node is lost: it is written again from the metadata log");
        }
        Ok(())
    }

    fn last_epoch(&self) -> LeaderEpoch {
        let latest = self.opened.epochs.latest();
        latest.map_or(self.opened.snapshot.id.epoch, |it| it.epoch)
    }

    pub fn is_empty(&self) -> bool {
        self.opened.log.log_end_offset() == NextOffset(0)
    }

    /// The fetch that continues this log.
    pub fn first_fetch(&self) -> raft::Request {
        let Opened { log, snapshot, .. } = &self.opened;
        raft::Request::Fetch {
            epoch: self.election.leader_epoch,
            replica: self.identity.key,
            from: log.log_end_offset(),
            last_epoch: self.last_epoch(),
            high_watermark: snapshot.id.end,
        }
    }

    /// The last voters that this replica knows.
    pub fn voters(&self) -> &VoterSet {
        self.opened.latest_voters()
    }

    /// Whether this replica has no records and has never voted.
    pub fn is_new(&self) -> bool {
        self.is_empty() && self.election == ElectionState::NONE
    }

    /// Whether this node will lead without asking anybody.
    pub fn is_only_voter(&self) -> bool {
        let (voters, me) = (self.opened.latest_voters(), self.identity.key);
        // Earlier versions had one voter, and did not write it to the log.
        let is_unwritten = voters.is_empty() && !self.is_empty();
        voters.is_only(me) || (is_unwritten && self.election.voted == Some(me))
    }

    /// The nodes that found the cluster, if the log names no voters.
    pub(crate) fn founders(
        &self,
        config: &QuorumSettings,
        endpoint: Option<&Endpoint>,
    ) -> BTreeMap<BrokerId, Vec<Endpoint>> {
        let me = self.identity.key;
        if self.identity.was_member || !config.may_vote {
            return BTreeMap::new();
        }
        let has_met_nobody =
            self.election == ElectionState::NONE || self.election.voted == Some(me);
        if self.is_only_voter() || (config.founds_alone && has_met_nobody) {
            return BTreeMap::from([(me.id, endpoint.into_iter().cloned().collect())]);
        }
        let founders = config.voters.iter().filter(|_| !config.founds_alone);
        let name = &config.listener;
        founders
            .map(|(id, (host, port))| (*id, vec![voters::endpoint(name, host, *port)]))
            .collect()
    }
}

impl<E: Env> Opened<E> {
    async fn new(
        env: &E,
        logs: &Logs<E::Disk>,
        mut log: Log<E::Disk>,
        mut epochs: EpochCache,
        snapshot: Snapshot,
    ) -> Result<Opened<E>, StorageError> {
        let damaged = |reason: String| StorageError::damaged(&directory(logs.path()), reason);
        let mut next = snapshot.id.end;
        if log.log_start_offset().is_before(next)
            && !contains(&epochs, log.log_end_offset(), snapshot.id)
        {
            // Damage can hide the epoch of the snapshot. The records after it may be committed.
            if let Some(range) = log.faulty().first()
                && next < log.log_end_offset()
            {
                sometimes!(Uncommon: "damage hides the epoch of a metadata snapshot");
                return Err(damaged(format!(
                    "the records from offset {} to {} cannot be read",
                    range.from, range.to
                )));
            }
            sometimes!(Uncommon: "a start finds a snapshot that the log does not reach");
            (log, epochs) = run_cut(
                Cut::Restart {
                    at: next.position(),
                },
                env,
                logs,
                log,
            )
            .await?;
        }

        let (mut voters, mut failures) = (Vec::new(), 0);
        while next < log.log_end_offset() {
            let batches = match read(&log, next.position(), log.log_end_offset(), READ_BYTES).await
            {
                Err(ReadError::Io { .. } | ReadError::Starved) if failures < READ_FAILURES_MAX => {
                    sometimes!(Rare: "a start reads the metadata log again after an error");
                    failures += 1;
                    continue;
                }
                read => read
                    .map_err(|error| error.to_string())
                    .and_then(voters::outline)
                    .map_err(damaged)?,
            };
            let last = batches.last().filter(|last| last.next > next);
            next = last
                .ok_or_else(|| damaged(format!("nothing can be read at offset {next}")))?
                .next;
            voters.extend(
                batches
                    .into_iter()
                    .filter_map(|it| Some((it.base, it.voters?))),
            );
        }
        Ok(Opened {
            log,
            epochs,
            snapshot,
            voters,
        })
    }

    pub fn latest_voters(&self) -> &VoterSet {
        self.voters
            .last()
            .map_or(&self.snapshot.voters, |(_, voters)| voters)
    }
}

pub(crate) async fn reopen<E: Env>(
    env: &E,
    logs: &Logs<E::Disk>,
    cluster_id: ClusterId,
    snapshot: Snapshot,
) -> Result<Opened<E>, StorageError> {
    let (log, recovered) = open_files(env, logs, cluster_id, None).await?;
    Opened::new(env, logs, log, recovered.state.epochs, snapshot).await
}

/// Whether a log has the last record of a snapshot, and so all before it (Raft §5.3).
pub(crate) fn contains(epochs: &EpochCache, log_end: NextOffset, snapshot: SnapshotId) -> bool {
    let found = epochs.end_offset_for(snapshot.epoch, log_end);
    found.is_some_and(|found| found.epoch == snapshot.epoch && found.end >= snapshot.end)
}

pub(crate) fn directory(log_dir: &Path) -> PathBuf {
    log_dir.join(format!("{METADATA_TOPIC}-0"))
}

/// Makes a replica that has lost its log a new one.
async fn renew(
    identity: &mut Identity,
    disk: &impl Disk,
    log_dir: &Path,
    fresh: Uuid,
) -> Result<(), StorageError> {
    identity.was_member |= has_partitions(disk, log_dir).await?;
    identity.renew(disk, fresh).await
}

pub async fn has_partitions(disk: &impl Disk, log_dir: &Path) -> Result<bool, StorageError> {
    let found = storage::dirs::log_dir::partitions(disk, log_dir).await?;
    Ok(found.iter().any(|dir| dir.topic != METADATA_TOPIC))
}

/// Whether the directory has the files of a metadata log.
pub async fn has_metadata_log(disk: &impl Disk, log_dir: &Path) -> Result<bool, StorageError> {
    Ok(!is_missing(disk, &directory(log_dir)).await?)
}

/// Reads a whole file, if it exists. One that the disk keeps refusing counts as damaged.
pub(crate) async fn read_small(
    disk: &impl Disk,
    path: &Path,
) -> Result<Option<Bytes>, StorageError> {
    use std::io::ErrorKind::{NotADirectory, PermissionDenied};
    let mut failures = 0;
    loop {
        let error = match storage::format::files::read_whole(disk, path).await {
            Ok(bytes) => return Ok(bytes),
            Err(error) => error,
        };
        let reason = format!("cannot be read ({error})");
        let is_refused = matches!(error.kind(), PermissionDenied | NotADirectory);
        let error = StorageError::io(path)(error);
        if is_refused || error.is_starved() {
            return Err(error);
        }
        failures += 1;
        if failures == READ_FAILURES_MAX {
            let path = path.into();
            return Err(StorageError::Damaged { path, reason });
        }
    }
}

pub(crate) async fn is_missing(disk: &impl Disk, path: &Path) -> Result<bool, StorageError> {
    match disk.list(path).await {
        Ok(entries) => Ok(entries.is_empty()),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(true),
        Err(error) => Err(StorageError::io(path)(error)),
    }
}

pub(crate) async fn open_files<E: Env>(
    env: &E,
    logs: &Logs<E::Disk>,
    cluster_id: ClusterId,
    leader_epoch_max: Option<LeaderEpoch>,
) -> Result<(Log<E::Disk>, Recovered), StorageError> {
    let identity = LogIdentity {
        cluster_id: Some(cluster_id.digest()),
        topic_id: Uuid::METADATA_TOPIC,
        topic: METADATA_TOPIC.to_string(),
        partition: PartitionIndex(0),
    };
    let config = LogConfig {
        segment_bytes: SEGMENT_BYTES,
        mode: OpenMode::Buffered,
        retention_ms: -1,
        leader_epoch_max,
        ..LogConfig::default()
    };
    let (log, found) = logs.open(identity, config, env.clock().wall()).await?;
    report_opened(env, &found);
    Ok((log, found))
}

pub(crate) fn report_opened(env: &impl Env, found: &Recovered) {
    env.observe(Seen::LogOpened {
        partition: METADATA_PARTITION,
        log_start: found.log_start,
        log_end: found.log_end,
        clean: found.clean,
    });
}
