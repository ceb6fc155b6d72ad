//! Makes a stopped node the only voter, after a majority of the voters is lost for good.
//!
//! The lost voters may have committed more than the survivor has. So everything that must never be
//! used twice jumps ahead: the epoch of the quorum, offsets (and with them broker epochs), leader and
//! partition epochs, and producer ids. The result is one new snapshot, so a crash leaves all or
//! nothing. Other survivors replace their logs with it when they connect.
//!
//! Any node can have the newest metadata, also one that is only a broker. So the recovery compares all
//! nodes that the operator does not declare lost.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use env::{Entropy, Env, entropy};
use metadata::{ConfigResource, Image, ResourceType};
use protocol::{AbortTransactionRecord, MetadataRecord, ProducerIdsRecord};
use raft::{ElectionState, VoterSet};
use storage::Logs;
use storage::dirs::dir::LogDir;
use storage::error::StorageError;
use types::{BrokerId, ClusterId, LeaderEpoch, NextOffset, TimestampMs, Uuid};

use super::open::{Found, directory, is_missing};
use super::owner::{self, Owner};
use super::replay::{READ_BYTES, apply, check_features, read};
use super::state_file::StateFile;
use super::{Identity, QuorumError, ahead, checkpoint, marks, missed, voters};

const EPOCHS_SKIPPED: i32 = 100_000;
const IDS_SKIPPED: i64 = 1_000_000_000;
/// The key of the longest log that the last recovery has seen.
const SOURCE_END: &str = "source.end";
pub(crate) const OPEN_FILES_MAX: usize = 64;

/// What an operator knows of the other nodes.
#[derive(Clone, Debug, Default)]
pub struct RecoveryRequest {
    /// The first log directories of the other survivors, or copies with their `meta.properties` and
    /// their metadata log.
    pub survivors: Vec<PathBuf>,
    /// The nodes whose metadata are gone.
    pub lost: Vec<BrokerId>,
    /// Metadata from the bucket that are newer than those of all survivors.
    pub newer: Option<Image>,
    /// Without it, the metadata are only read.
    pub execute: bool,
}

/// What the best survivor knows. Later changes of topics, settings, leaders and ISRs are lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumRecovery {
    pub node: BrokerId,
    /// The epoch of its last record. The best survivor has the highest, and then the longest log.
    pub last_epoch: LeaderEpoch,
    pub log_end: NextOffset,
    /// The time of its last record, unless that is only in a snapshot.
    pub last_change: Option<TimestampMs>,
    /// The voters before the recovery.
    pub voters: Vec<BrokerId>,
    pub brokers: Vec<BrokerId>,
    pub topics: usize,
    pub cluster_id: ClusterId,
    /// Whether it knows of a tiered topic.
    pub has_bucket: bool,
    /// The nodes that are neither among the survivors nor lost. With any, the recovery is refused.
    pub uncompared: Vec<BrokerId>,
}

impl QuorumRecovery {
    /// # Errors
    /// A node that may have newer metadata was not compared.
    pub fn check_complete(&self) -> Result<(), QuorumError> {
        let ids = Vec::from_iter(self.uncompared.iter().map(BrokerId::to_string));
        ids.is_empty()
            .ok_or_else(|| QuorumError::Uncompared(ids.join(",")))
    }
}

/// The metadata of a stopped node, with its whole log applied.
struct Survivor {
    node: BrokerId,
    image: Image,
    voters: VoterSet,
    /// The highest epoch that it has seen.
    epoch: LeaderEpoch,
    last_change: Option<TimestampMs>,
    standing: Standing,
}

/// If the histories of two survivors differ, the higher standing wins.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Standing {
    FoundedByMistake,
    Member,
    /// It has committed records that the others have lost.
    Ahead,
}

/// Reads the metadata of a stopped node and of the other survivors. If the request says so, makes the
/// node the only voter, with the newest of them. Its own may be damaged or gone.
///
/// # Errors
/// A node is running or was not compared, there are no metadata, or they cannot be read or written.
pub async fn recover_quorum<E: Env>(
    env: &E,
    log_dir: &Path,
    node_id: BrokerId,
    request: RecoveryRequest,
) -> Result<QuorumRecovery, QuorumError> {
    let disk = env.disk();
    let owner = Owner::read(disk, log_dir).await?;
    let mut cluster_id = owner.map(|it| it.cluster_id);
    let mut all = Vec::new();
    for dir in &request.survivors {
        let survivor = Survivor::read(env, dir, None, cluster_id).await?;
        let survivor = survivor.ok_or_else(|| no_metadata(dir))?;
        cluster_id = Some(survivor.image.cluster_id());
        all.push(survivor);
    }
    let mut is_damaged = false;
    match Survivor::read(env, log_dir, Some(node_id), cluster_id).await {
        Ok(own) => all.extend(own),
        Err(QuorumError::Storage(StorageError::Damaged { .. })) if !all.is_empty() => {
            is_damaged = true;
        }
        Err(error) => return Err(error),
    }
    let best = all.iter().max_by_key(|it| {
        let (end, epoch) = it.image.position();
        (it.standing, epoch, end)
    });
    let best = best.ok_or_else(|| no_metadata(log_dir))?;
    let mut uncompared = BTreeSet::from_iter(best.voters.iter().map(|it| it.id));
    uncompared.extend(best.image.brokers().map(|it| it.id));
    uncompared.retain(|id| {
        *id != node_id && !request.lost.contains(id) && all.iter().all(|it| it.node != *id)
    });
    let (log_end, last_epoch) = best.image.position();
    let recovery = QuorumRecovery {
        node: best.node,
        last_epoch,
        log_end,
        last_change: best.last_change,
        voters: best.voters.iter().map(|voter| voter.id).collect(),
        brokers: best.image.brokers().map(|broker| broker.id).collect(),
        topics: best.image.topics().count(),
        cluster_id: best.image.cluster_id(),
        has_bucket: best.image.spaces().is_some(),
        uncompared: uncompared.into_iter().collect(),
    };
    if !request.execute {
        return Ok(recovery);
    }
    recovery.check_complete()?;
    let image = request.newer.as_ref().unwrap_or(&best.image);
    check_features(image, metadata::features::WITH_BUCKET)?;
    let (end, epoch) = image.position();
    let source = Source {
        image,
        end: (all.iter().map(|it| it.image.position().0)).fold(end, NextOffset::max),
        epoch: all.iter().map(|it| it.epoch).fold(epoch, LeaderEpoch::max),
        last_change: best.last_change,
    };
    let fresh = fresh_id(env);
    let directory_id = match owner {
        Some(owner) => owner.directory_id,
        None => {
            let formatted = LogDir::open(disk, log_dir.into(), node_id, cluster_id, [fresh; 2]);
            formatted.await?.directory_id()
        }
    };
    if is_damaged {
        storage::dirs::log_dir::set_aside(disk, &directory(log_dir), Some(fresh)).await?;
    }
    let key = voters::key(node_id.0, directory_id);
    let mut identity = Identity::load(disk, log_dir, key, fresh).await?;
    if identity.is_stored || owner.is_none() {
        identity.was_member = true;
        // The lost voters cannot give this node a copy if its log is damaged.
        identity.voters.clear();
        identity.store(disk).await?;
    }
    let me = identity.key;
    if is_missing(disk, &directory(log_dir)).await? {
        let logs = Logs::new(disk.clone(), log_dir.into(), OPEN_FILES_MAX);
        Found::read(env, &logs, &Image::new(recovery.cluster_id), identity).await?;
    }
    let voters = VoterSet::with_endpoints([(me, best.voters.endpoints(me).to_vec())]);
    store_recovered(env, log_dir, source, voters).await?;
    marks::remove(disk, &ahead::mark_path(log_dir)).await?;
    marks::remove(disk, &log_dir.join(missed::MARK)).await?;
    Ok(recovery)
}

impl Survivor {
    /// `None` if the directory has no metadata. It must belong to `node_id` and `cluster_id`, if given.
    async fn read<E: Env>(
        env: &E,
        log_dir: &Path,
        node_id: Option<BrokerId>,
        cluster_id: Option<ClusterId>,
    ) -> Result<Option<Survivor>, QuorumError> {
        let (disk, fresh) = (env.disk(), fresh_id(env));
        owner::restore(disk, log_dir).await?;
        let Some(owner) = Owner::read(disk, log_dir).await? else {
            return Ok(None);
        };
        let node = node_id.unwrap_or(owner.node_id);
        LogDir::open(disk, log_dir.into(), node, cluster_id, [fresh; 2]).await?;
        // Opening would create an empty log, which a later start would take for the real one.
        if is_missing(disk, &directory(log_dir)).await? {
            return Ok(None);
        }
        let key = voters::key(node.0, owner.directory_id);
        let identity = Identity::load(disk, log_dir, key, fresh).await?;
        let logs = Logs::new(disk.clone(), log_dir.into(), OPEN_FILES_MAX);
        let mut found = Found::read(env, &logs, &Image::new(owner.cluster_id), identity).await?;
        let last_change = replay_all(&mut found).await?;
        check_features(&found.image, metadata::features::WITH_BUCKET)?;
        let standing = if marks::exists(disk, &ahead::mark_path(log_dir)).await {
            Standing::Ahead
        } else if marks::exists(disk, &log_dir.join(missed::MARK)).await {
            Standing::FoundedByMistake
        } else {
            Standing::Member
        };
        let (end, last_epoch) = found.image.position();
        Ok((end > NextOffset(0)).then(|| Survivor {
            node,
            voters: found.voters().clone(),
            epoch: last_epoch.max(found.election.leader_epoch),
            image: found.image,
            last_change,
            standing,
        }))
    }
}

fn no_metadata(dir: &Path) -> StorageError {
    StorageError::ForeignDisk {
        dir: dir.into(),
        reason: "holds no metadata: use the log directory of another node".into(),
    }
}

/// The metadata that a recovery goes on with.
pub(crate) struct Source<'a> {
    pub image: &'a Image,
    /// The highest offset and epoch that a survivor has used.
    pub end: NextOffset,
    pub epoch: LeaderEpoch,
    pub last_change: Option<TimestampMs>,
}

/// Writes the snapshot that skips ahead. The next start replaces the log with it.
pub(crate) async fn store_recovered<E: Env>(
    env: &E,
    log_dir: &Path,
    source: Source<'_>,
    voters: VoterSet,
) -> Result<(), QuorumError> {
    let image = skip_ahead(source.image, source.end, fresh_id(env));
    let mut image = image.map_err(|error| QuorumError::Failed(error.to_string()))?;
    let epoch = (source.epoch.0.checked_add(EPOCHS_SKIPPED))
        .ok_or_else(|| QuorumError::Failed("there are no epochs left".into()))?;
    image.advance(NextOffset(source.end.0 + IDS_SKIPPED), LeaderEpoch(epoch));
    let last = source.last_change.unwrap_or(TimestampMs::NONE);
    Ok(store_first_snapshot(env, log_dir, image, voters, last).await?)
}

/// Also writes a vote of its epoch, so that the start does not take the vote for lost.
async fn store_first_snapshot<E: Env>(
    env: &E,
    log_dir: &Path,
    image: Image,
    voters: VoterSet,
    last: TimestampMs,
) -> Result<(), StorageError> {
    let vote = ElectionState {
        leader_epoch: image.position().1,
        ..ElectionState::NONE
    };
    checkpoint::write(env, &directory(log_dir), image, voters, last).await?;
    StateFile::new(env.disk().clone(), log_dir)
        .store(vote)
        .await
}

pub(crate) fn fresh_id(env: &impl Env) -> Uuid {
    entropy::fresh_id(&mut env.entropy().stream("recover", 0))
}

/// Formats an empty directory for the only voter of a new cluster, whose metadata begin as `image`.
///
/// # Errors
/// The directory is in use, or cannot be written. Empty it before the next try.
pub async fn found_quorum<E: Env>(
    env: &E,
    log_dir: &Path,
    node_id: BrokerId,
    mut image: Image,
) -> Result<(), QuorumError> {
    let (disk, mut random) = (env.disk(), env.entropy().stream("found", 0));
    let [fresh, ids @ ..] = [(); 3].map(|()| entropy::fresh_id(&mut random));
    let dir = LogDir::open(disk, log_dir.into(), node_id, Some(image.cluster_id()), ids).await?;
    let key = voters::key(node_id.0, dir.directory_id());
    let identity = Identity::load(disk, log_dir, key, fresh).await?;
    let logs = Logs::new(disk.clone(), log_dir.into(), OPEN_FILES_MAX);
    let found = Found::read(env, &logs, &Image::new(image.cluster_id()), identity).await?;
    image.advance(NextOffset(1), LeaderEpoch(1));
    // The voter tells its address when it starts.
    let voters = VoterSet::new([found.identity.key]);
    Ok(store_first_snapshot(env, log_dir, image, voters, TimestampMs::NONE).await?)
}

/// Whether the quorum may have been recovered between two images.
pub(crate) fn is_recovery(old: &Image, new: &Image) -> bool {
    is_recovery_between(old.position().0, new.position().0)
}

fn is_recovery_between(old: NextOffset, new: NextOffset) -> bool {
    // The survivors' logs can be shorter than `old`.
    new.0 - old.0 > IDS_SKIPPED / 2
}

/// Whether `image` comes from a recovery whose survivors lacked some of the records below `committed`.
pub(crate) fn has_left_out(image: &Image, committed: NextOffset) -> bool {
    let (end, _) = image.position();
    let noted = image.configs(&note()).get(SOURCE_END);
    // Without the note, the records since the recovery count as the survivors'.
    let source_end = (noted.and_then(|it| it.parse().ok())).unwrap_or(end.0 - IDS_SKIPPED);
    is_recovery_between(committed, end) && source_end < committed.0
}

/// Where the metadata note the last recovery. No broker has this name.
fn note() -> ConfigResource {
    ConfigResource::new(ResourceType::Broker, "recovery")
}

/// Applies the whole log, because all of it may be committed. Returns the time of the last record.
async fn replay_all<E: Env>(found: &mut Found<E>) -> Result<Option<TimestampMs>, QuorumError> {
    let (end, mut time) = (found.opened.log.log_end_offset(), None);
    while found.image.position().0 < end {
        let batches = read(
            &found.opened.log,
            found.image.position().0.position(),
            end,
            READ_BYTES,
        )
        .await;
        time = Some(apply(&mut found.image, batches, |_, _| {})?.max_timestamp);
    }
    Ok(time)
}

/// New objects of tiered topics go to `space`.
fn skip_ahead(
    old: &Image,
    source_end: NextOffset,
    space: Uuid,
) -> Result<Image, metadata::ImageError> {
    let mut old = old.clone();
    if old.has_open_transaction() {
        old.apply(&AbortTransactionRecord::default().into())?;
    }
    let mut new = Image::new(old.cluster_id());
    for mut record in old
        .records()
        .filter_map(|it| Image::branch_record(it, space))
    {
        match &mut record {
            MetadataRecord::RegisterBrokerRecord(broker) => broker.fenced = true,
            MetadataRecord::PartitionRecord(partition) => {
                partition.leader_epoch = partition.leader_epoch.saturating_add(EPOCHS_SKIPPED);
                partition.partition_epoch =
                    partition.partition_epoch.saturating_add(EPOCHS_SKIPPED);
                // All brokers are down. Whichever in-sync replica returns first with its disk can lead.
                partition.leader = BrokerId::NONE.0;
                partition
                    .eligible_leader_replicas
                    .get_or_insert_default()
                    .append(&mut partition.isr);
            }
            _ => {}
        }
        new.apply(&record)?;
    }
    let ids = ProducerIdsRecord {
        broker_id: -1,
        broker_epoch: -1,
        next_producer_id: old.next_producer_id() + IDS_SKIPPED,
    };
    new.apply(&ids.into())?;
    let end = source_end.0.to_string();
    new.apply(&note().record(SOURCE_END.into(), Some(end.into())))?;
    Ok(new)
}
