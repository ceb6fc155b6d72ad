//! Rebuilds the metadata of a single node from what can still be read.
//!
//! It applies each intact record to the newest intact snapshot. Topics that only damaged records had
//! are taken from their directories. The result is stored as a recovery of the quorum stores it.

use std::collections::BTreeMap;
use std::path::PathBuf;

use controller::Record;
use env::{Disk, Env};
use metadata::names::{METADATA_TOPIC, SCHEMAS_TOPIC, is_internal};
use metadata::{ConfigResource, Image, ResourceType};
use protocol::{
    AbortTransactionRecord, MetadataRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
};
use raft::VoterSet;
use state_machine::for_each_record;
use storage::error::{ReadError, StorageError};
use storage::log::Log;
use storage::{Logs, PartitionDir};
use types::{BrokerId, LeaderEpoch, NextOffset, Uuid};

use super::open::{Found, directory, open_files};
use super::recover::{Source, fresh_id, store_recovered};
use super::replay::{READ_BYTES, read};
use super::state_file::StateFile;
use super::{Identity, QuorumError, checkpoint, committed};

/// Returns what an operator must know.
pub(crate) async fn rebuild<E: Env>(
    env: &E,
    logs: &Logs<E::Disk>,
    data_dirs: &[PathBuf],
    mut identity: Identity,
    empty: Image,
) -> Result<Vec<String>, QuorumError> {
    let me = identity.key;
    let vote = StateFile::new(env.disk().clone(), logs.path()).read().await;
    let epoch = (vote.ok().flatten()).map_or(LeaderEpoch(0), |it| it.leader_epoch);
    let (disk, dir, cluster_id) = (env.disk(), directory(logs.path()), empty.cluster_id());
    let has_followed = !matches!(committed::load(disk, logs.path()).await, Ok(None));
    let mut image = empty.clone();
    for id in checkpoint::list(disk, &dir).await.unwrap_or_default() {
        if let Ok((_, intact)) = checkpoint::load(disk, &dir, id, empty.clone()).await {
            image = intact;
        }
    }
    let (log, recovered) = match open_files(env, logs, cluster_id, None).await {
        Err(StorageError::Damaged { .. }) => {
            storage::dirs::log_dir::set_aside(disk, &dir, Some(fresh_id(env))).await?;
            open_files(env, logs, cluster_id, None).await?
        }
        opened => opened?,
    };
    replay_intact(&log, &mut image).await?;
    if has_followed || image.brokers().any(|it| it.id != me.id) {
        return Err(QuorumError::BetterCopy);
    }
    let mut notes = vec![
        "the metadata are rebuilt without the damaged records: check users, ACLs and settings"
            .into(),
    ];
    for ((name, id), partitions) in topics_on_disk(disk, data_dirs).await? {
        if image.topic_by_id(id).is_none() {
            notes.push(format!(
                "topic {name} is taken from its directories; its settings are lost, and it keeps all \
                 records until you set retention.ms"
            ));
        }
        for record in missing_records(&image, me.id, (&name, id), &partitions) {
            let applied = image.apply(&record);
            applied.map_err(|error| QuorumError::Failed(format!("topic {name}: {error}")))?;
        }
    }
    let (end, last_epoch) = image.position();
    let logged_epoch = recovered.state.epochs.latest().map(|it| it.epoch);
    let source = Source {
        image: &image,
        end: end.max(log.log_end_offset()),
        epoch: epoch.max(last_epoch).max(logged_epoch.unwrap_or_default()),
        last_change: None,
    };
    if identity.is_damaged {
        identity.store(disk).await?;
    }
    store_recovered(env, logs.path(), source, VoterSet::new([me])).await?;
    // This replaces the damaged log.
    drop(log);
    Found::read(env, logs, &empty, identity).await?;
    Ok(notes)
}

/// A record that depends on a lost one does not apply, and is left out.
async fn replay_intact<D: Disk>(log: &Log<D>, image: &mut Image) -> Result<(), QuorumError> {
    let end = log.log_end_offset();
    let mut next = (image.position().0).max(log.log_start_offset().end_before());
    let mut intact_end = end;
    while next < end {
        let batches = match read(log, next.position(), intact_end, READ_BYTES).await {
            Ok(batches) => batches,
            Err(ReadError::Faulty { from, .. }) if next.position() < from => {
                intact_end = from.end_before();
                continue;
            }
            Err(ReadError::Faulty { to, .. }) => {
                abort_open_transaction(image);
                (next, intact_end) = (to.max(NextOffset(next.0 + 1)), end);
                continue;
            }
            Err(error) => return Err(QuorumError::Failed(error.to_string())),
        };
        let last = for_each_record(batches, next.position(), |record: Record| {
            let _ = image.apply(record.metadata());
            Ok(())
        })?;
        next = last.map_or(NextOffset(next.0 + 1), |it| it.next_offset());
        if next >= intact_end {
            intact_end = end;
        }
    }
    abort_open_transaction(image);
    Ok(())
}

/// Its end can be among the lost records.
fn abort_open_transaction(image: &mut Image) {
    if image.has_open_transaction() {
        let _ = image.apply(&AbortTransactionRecord::default().into());
    }
}

/// The partitions of each topic, with the last leader epoch that their logs have noted.
async fn topics_on_disk(
    disk: &impl Disk,
    data_dirs: &[PathBuf],
) -> Result<BTreeMap<(String, Uuid), BTreeMap<i32, i32>>, StorageError> {
    let mut topics = BTreeMap::<_, BTreeMap<_, _>>::new();
    for data_dir in data_dirs {
        for dir in storage::dirs::log_dir::partitions(disk, data_dir).await? {
            if let Some(id) = dir.topic_id.filter(|_| dir.topic != METADATA_TOPIC) {
                let epoch = last_epoch(disk, &dir).await.unwrap_or(0);
                (topics.entry((dir.topic, id)).or_default()).insert(dir.partition.0, epoch);
            }
        }
    }
    Ok(topics)
}

async fn last_epoch(disk: &impl Disk, dir: &PartitionDir) -> Option<i32> {
    let path = dir.path.join(storage::format::names::STATE);
    let bytes = storage::format::files::read_whole(disk, &path)
        .await
        .ok()??;
    let state = storage::format::state::StateFile::decode(&bytes).ok()?;
    Some(state.epochs.last()?.epoch.0)
}

/// The records that give `image` this topic and its partitions.
fn missing_records(
    image: &Image,
    me: BrokerId,
    (name, topic_id): (&str, Uuid),
    epochs: &BTreeMap<i32, i32>,
) -> Vec<MetadataRecord> {
    let (known, mut records) = (image.topic_by_id(topic_id), Vec::new());
    if known.is_none() {
        // The lost records have deleted the earlier topic with this name.
        records.extend((image.topic(name)).map(|it| RemoveTopicRecord { topic_id: it.id }.into()));
        records.push(MetadataRecord::from(TopicRecord {
            name: name.into(),
            topic_id,
        }));
        // The defaults could delete records that the lost settings have kept.
        let settings: &[_] = match is_internal(name) || name == SCHEMAS_TOPIC {
            true => &[("cleanup.policy", "compact")],
            false => &[
                ("cleanup.policy", "delete"),
                ("retention.ms", "-1"),
                ("retention.bytes", "-1"),
            ],
        };
        let topic = ConfigResource::new(ResourceType::Topic, name);
        for (key, value) in settings {
            records.push(topic.record((*key).into(), Some((*value).into())));
        }
    }
    let last = epochs.keys().next_back().copied().unwrap_or(0);
    let unknown = (0..=last).filter(|index| known.is_none_or(|it| it.partition(*index).is_none()));
    records.extend(unknown.map(|partition_id| {
        MetadataRecord::from(PartitionRecord {
            partition_id,
            topic_id,
            replicas: vec![me.0],
            directories: vec![Uuid::ZERO],
            isr: vec![me.0],
            leader: me.0,
            leader_epoch: epochs.get(&partition_id).copied().unwrap_or(0),
            partition_epoch: 0,
            ..Default::default()
        })
    }));
    records
}
