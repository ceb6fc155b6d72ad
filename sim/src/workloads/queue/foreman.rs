//! Operates the queue: watches its start offsets, deletes and releases records, adds a partition, and
//! resets the group. After a crash it finishes what it has begun.

use client::group::share_admin::ReleaseFilter;
use client::{CoordinatorKind, Error, Repeat, Result};
use protocol::ShareGroupHeartbeatRequest;
use types::{ErrorCode, Offset};
use world::seed::Draw;

use super::{Actor, GROUP, GROWN, Reset, SETTLED, TASKS, tasks};
use crate::history::partition_of;

/// Counts once a further partition was asked for.
const GROWING: &str = "queue-growing";
const LEAVE_EPOCH: i32 = -1;
/// A partition with this start offset follows `share.auto.offset.reset`.
const NO_START: i64 = -1;

pub(super) async fn run(mut actor: Actor<'_>) {
    let client = actor.client;
    loop {
        let result = if let (None, Some(how)) = (actor.generation(), actor.spec.reset) {
            reset(&mut actor, how).await
        } else if actor.has_happened(GROWING) && !actor.has_happened(GROWN) {
            grow(&mut actor).await
        } else if client.history.is_draining() {
            return client.history.exercised(SETTLED);
        } else {
            turn(&mut actor).await
        };
        if let Err(error) = result {
            actor.back_off(&error).await;
        }
    }
}

async fn turn(actor: &mut Actor<'_>) -> Result<()> {
    let spec = actor.spec;
    actor.client.pause(&mut actor.dice, 400).await;
    // What the group has passed is judged, even if it is deleted next.
    actor.look_at_starts().await?;
    let has_started = actor.note(|queue, _| !queue.starts().is_empty());
    let partition = actor.dice.index(actor.partitions() as usize) as i32;
    let end = actor.note(|queue, _| queue.end(partition));
    match (actor.dice.below(5), spec.reset) {
        (0 | 1, _) if spec.grows && has_started && !actor.has_happened(GROWING) => {
            actor.note(|queue, _| queue.adding(spec.partitions));
            actor.client.history.exercised(GROWING);
            Ok(())
        }
        (0, Some(how)) if has_started && actor.generation() == Some(0) => reset(actor, how).await,
        (1 | 2, _) if spec.deletes => {
            let before = end - actor.dice.below(4) as i64;
            delete(actor, partition, before).await
        }
        (3 | 4, _) if spec.releases && end > 0 => release(actor, partition, end).await,
        _ => Ok(()),
    }
}

async fn delete(actor: &mut Actor<'_>, partition: i32, before: i64) -> Result<()> {
    let history = &actor.client.history;
    let id = history.lock().catalog.image.topic(TASKS).map(|it| it.id);
    let Some(id) = id.filter(|_| before > 0) else {
        return Ok(());
    };
    history.deleting_records(partition_of(id, partition), before);
    actor.note(|queue, _| queue.deleting((partition, before)));
    let asked = [(tasks(partition), Some(Offset(before)))].into();
    for result in actor.admin.delete_records(asked).await.into_values() {
        result?;
        history.exercised("tasks-deleted");
    }
    Ok(())
}

async fn release(actor: &mut Actor<'_>, partition: i32, end: i64) -> Result<()> {
    let first = (end - actor.dice.magnitude(1, 12) as i64).max(0);
    let filter = ReleaseFilter {
        member: None,
        offsets: Some(first..=end - 1),
    };
    let number = actor.note(|queue, _| queue.taking((partition, first)..(partition, end)));
    let (group, partitions) = (GROUP, [tasks(partition)]);
    let results = (actor.admin).release_share_records(&group, &partitions, &filter);
    for result in results.await?.into_values() {
        if !result?.records.is_empty() {
            actor.client.history.exercised("tasks-taken");
        }
    }
    let now = actor.now();
    actor.note(|queue, _| queue.took(number, now));
    Ok(())
}

async fn grow(actor: &mut Actor<'_>) -> Result<()> {
    let (topic, count) = (TASKS.into(), actor.spec.partitions + 1);
    match actor
        .admin
        .create_partitions(&topic, count, &[], false)
        .await
    {
        // An earlier attempt has succeeded.
        Err(error) if error.code() == Some(ErrorCode::INVALID_PARTITIONS) => {}
        result => result?,
    }
    actor.client.history.exercised(GROWN);
    Ok(())
}

/// Tries once. An attempt without an answer can arrive later. It does no harm, because it asks for the
/// same, and is refused as soon as the workers have joined again.
async fn reset(actor: &mut Actor<'_>, how: Reset) -> Result<()> {
    let partitions = 0..actor.partitions();
    let drawn = partitions.clone().filter(|_| how == Reset::Seek).map(|it| {
        let end = actor.note(|queue, _| queue.end(it));
        (it, actor.dice.below(end as u64 + 1) as i64)
    });
    let drawn = drawn.collect();
    let sought = actor.note(|queue, _| queue.resetting(drawn));
    remove_members(actor).await?;
    let (group, admin) = (GROUP, &mut actor.admin);
    let deleted = match how {
        Reset::Seek => Vec::new(),
        Reset::DeleteOffsets => {
            let results = admin.delete_share_offsets(&group, &[TASKS.into()]).await;
            results.map_or_else(|error| vec![Err(error)], |it| it.into_values().collect())
        }
        Reset::DeleteGroup => {
            let results = admin.delete_groups(std::slice::from_ref(&group)).await;
            results.into_iter().map(|(_, result)| result).collect()
        }
    };
    // "Not found" proves nothing, since a replaced coordinator may say it. A seek has the same effect.
    let must_seek = match deleted.into_iter().next() {
        Some(Ok(())) => false,
        Some(Err(error)) if !is_unknown(&error) => return Err(error),
        _ => true,
    };
    if must_seek {
        let start = |it| Offset(sought.get(&it).copied().unwrap_or(NO_START));
        let offsets = partitions.map(|it| (tasks(it), start(it))).collect();
        let results = admin.alter_share_offsets(&group, &offsets).await?;
        results.into_values().collect::<Result<()>>()?;
    }
    actor.note(|queue, _| queue.was_reset());
    actor.client.history.exercised("queue-reset");
    Ok(())
}

/// Workers that are dead or busy do not leave by themselves. They keep their sessions and their locks.
async fn remove_members(actor: &mut Actor<'_>) -> Result<()> {
    for member in actor.note(|queue, _| queue.members.clone()) {
        let request = |_| ShareGroupHeartbeatRequest {
            group_id: GROUP,
            member_id: member.as_str().into(),
            member_epoch: LEAVE_EPOCH,
            // As Java does.
            subscribed_topic_names: Some(Vec::new()),
            ..Default::default()
        };
        let (cluster, group) = (actor.admin.cluster(), GROUP);
        let left = cluster.call_coordinator(
            CoordinatorKind::Group,
            &group,
            Repeat::Never,
            cluster.deadline(),
            request,
            |it| Error::check(it.error_code, None),
        );
        match left.await {
            Err(error) if !is_unknown(&error) => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

fn is_unknown(error: &Error) -> bool {
    let codes = [
        ErrorCode::GROUP_ID_NOT_FOUND,
        ErrorCode::UNKNOWN_MEMBER_ID,
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
    ];
    error.code().is_some_and(|it| codes.contains(&it))
}
