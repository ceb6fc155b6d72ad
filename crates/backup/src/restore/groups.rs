//! Restores the offsets and settings of a consumer group or a share group.

use std::collections::BTreeMap;

use admin::exit::{Exit, Failure};
use admin::output::{command, printable, some, tell};
use client::admin::ResourceKind;
use client::{Admin, CommittedOffset, TopicPartition};
use env_tokio::TokioEnv;
use protocol::Str;
use types::Offset;

use super::OffsetMaps;
use super::earlier::Earlier;
use super::rest::{missing, set};
use super::topics::Planned;
use crate::create::OF_GROUP;
use crate::groups::positions;
use crate::manifest::Group;

/// Returns how many offsets were set, and a failure if the group would repeat or skip records.
pub(super) async fn restore(
    admin: &mut Admin<TokioEnv>,
    (id, group): (&Str, &Group),
    topics: &[Planned<'_>],
    maps: &OffsetMaps,
    earlier: &Earlier,
    has_all_topics: bool,
) -> client::Result<(usize, Option<Failure>)> {
    let (mut offsets, mut planned) = (BTreeMap::new(), BTreeMap::new());
    for saved in &group.offsets {
        for topic in topics.iter().filter(|it| it.source == saved.topic) {
            let at = TopicPartition::new(topic.name.clone(), saved.partition);
            let Some(map) = maps.get(&at) else { continue };
            let committed = CommittedOffset {
                offset: Offset(map.translate(saved.offset)),
                leader_epoch: None,
                metadata: Str::from(&saved.metadata),
            };
            planned.insert(at.clone(), (topic, map, committed.offset));
            offsets.insert(at, committed);
        }
    }
    if offsets.is_empty() && !group.matters_without_offsets(has_all_topics) {
        return Ok((0, None));
    }
    let (place, older) = ((ResourceKind::Group, OF_GROUP), earlier.group_configs(id));
    let configs = missing(admin, place, id, &group.configs, &older).await?;
    set(admin, ResourceKind::Group, id, configs).await?;
    if offsets.is_empty() {
        return Ok((0, None));
    }
    super::letters::tell_of_old_letters(group, topics);
    let mut misplaced = Vec::new();
    let is_restored = |name: &str| topics.iter().any(|it| it.name == name);
    for it in positions(admin, id, group.is_share, is_restored).await? {
        let (at, present) = (
            TopicPartition::new(it.topic, it.partition),
            Offset(it.offset),
        );
        let Some(&(topic, map, wanted)) = planned.get(&at) else {
            continue;
        };
        let mut older = earlier.offsets(id, topic.source, at.partition);
        if present != wanted && older.any(|it| map.translate(it) == present.0) {
            continue;
        }
        offsets.remove(&at);
        // Its applications may have gone on since a complete restore, or have never left.
        let has_gone_on = topic.is_original || (topic.is_intact && present > wanted);
        if present != wanted && has_gone_on {
            tell!(
                "group {} keeps its offset {present} in {at}; the backup says {wanted}",
                printable(id)
            );
        } else if present != wanted {
            misplaced.push(format!("{at} ({present}; the backup says {wanted})"));
        }
    }
    if !offsets.is_empty() {
        let results = if group.is_share {
            let starts = offsets.iter().map(|(at, it)| (at.clone(), it.offset));
            admin.alter_share_offsets(id, &starts.collect()).await?
        } else {
            admin.alter_group_offsets(id, &offsets).await?
        };
        results.into_values().try_for_each(|it| it)?;
    }
    let failure = (!misplaced.is_empty()).then(|| {
        let (delete, id) = (command!("ottla group delete {}", id), printable(id));
        let what = format!(
            "group {id} keeps offsets that it has got in this cluster, so it would repeat or skip records: {}",
            some(&misplaced)
        );
        let next = format!("for the offsets of the backup, run {delete}, and restore again");
        Failure::new(Exit::Partial, what).next(next)
    });
    Ok((offsets.len(), failure))
}
