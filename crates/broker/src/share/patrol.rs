//! Looks after the share partitions of a broker, also those that no member fetches from.
//!
//! Each round lists their stored states, and visits those that have work:
//!
//! * The log starts after the group's start offset, so records are lost.
//! * Retention waits for dead letters (see [`shard::Holds`]).
//! * This leader has not written the state yet. The log may be truncated, or dead letters may be unwritten.
//!
//! A visit gets no answer. The next round sees the result in the stored state, so a crash loses nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::{Clock, Env, race};
use flow::wait::pause;
use metadata::Image;
use metadata::names::SHARE_STATE_TOPIC;
use peers::Peers;
use shard::{Isolation, OffsetSpec, ShardMessage};
use share::coordinator::Listed;
use types::{Offset, TopicPartition};

use super::delivery::{Message, Visit};
use super::log::Log;
use super::services::ShareServices;
use super::settings::GroupSettings;
use super::{led_here, listing};

/// The pause between two rounds, unless retention waits.
const ROUND_MS: i64 = 5_000;
/// The shortest pause.
const BUSY_ROUND_MS: i64 = 200;
/// Each further millisecond of the pause pays for so many listed share partitions.
const LISTED_PER_MS: usize = 50;
/// How many tasks one round starts. Most of them end after one write.
const STARTS_MAX: usize = 1_000;

/// Runs until the task is aborted.
pub(crate) async fn run<E: Env>(services: Arc<ShareServices<E>>) {
    let (env, mut images) = (&services.env, services.cluster.image.clone());
    let has_state = |image: &Arc<Image>| image.topic(SHARE_STATE_TOPIC).is_some();
    let dialer = &services.cluster.config.security.to_brokers;
    let peers = Peers::new(env.clone(), dialer, listing::ANSWER_MS);
    let (mut is_busy, mut turn) = (false, 0);
    while images.wait_for(has_state).await.is_ok() {
        if !is_busy {
            race(services.shards.holds.asked(), pause(env, ROUND_MS)).await;
        }
        // It is older than the listing. So a group that the listing lacks has begun after retention has asked.
        let waiting = services.shards.holds.waiting(env.clock().mono());
        let image = services.cluster.image();
        let mut listing = listing::ask_all(&services.coordinators, &peers, &image).await;
        // Tasks that always fail must not use up the starts of each round.
        let count = listing.all.len();
        listing.all.rotate_left(turn % count.max(1));
        let postponed = visit_all(&services, &image, &listing.all, &waiting).await;
        turn = turn % count.max(1) + postponed.unwrap_or(0);
        if listing.is_complete {
            clear(&services, &image, &listing.all, waiting.clone());
        }
        for id in waiting.keys() {
            // If the shard has stopped, nothing waits.
            let _ = (services.shards.queue_of(id).send(ShardMessage::Retain(*id))).await;
        }
        report_overdue(&image, &services.shards.holds.take_overdue());
        is_busy = !waiting.is_empty() || postponed.is_some();
        pause(env, BUSY_ROUND_MS + (count / LISTED_PER_MS) as i64).await;
    }
}

/// Returns the place of the first share partition that is left for the next round.
async fn visit_all<E: Env>(
    services: &Arc<ShareServices<E>>,
    image: &Image,
    all: &[Listed],
    waiting: &BTreeMap<TopicPartition, Offset>,
) -> Option<usize> {
    let (mut log_starts, mut starts) = (BTreeMap::new(), 0);
    for (place, it) in all.iter().enumerate() {
        let partition = it.key.partition;
        let Ok((_, leader_epoch)) = led_here(image, &partition) else {
            continue;
        };
        let log_start = match log_starts.get(&partition).copied() {
            Some(known) => known,
            None => {
                let log = Log {
                    services,
                    partition,
                    isolation: Isolation::Uncommitted,
                    leader_epoch: None,
                };
                let found = log.offset_of(OffsetSpec::Earliest).await.ok().flatten();
                *log_starts.entry(partition).or_insert(found)
            }
        };
        // The log is not open yet.
        let Some(log_start) = log_start else { continue };
        let wanted = waiting.get(&partition).copied();
        let visit = Visit {
            state_epoch: it.state_epoch,
            log_start,
            expires_before: wanted
                .filter(|end| it.start_offset < *end && has_dead_letters(image, it)),
        };
        if it.start_offset < log_start
            || visit.expires_before.is_some()
            || it.written_epoch != leader_epoch
        {
            let message = Message::Visit(visit);
            starts += usize::from(services.shares.lock().visit(services, &it.key, message));
            if starts == STARTS_MAX {
                return Some(place + 1);
            }
        }
    }
    None
}

/// Lets retention delete what all groups with dead letters have finished.
fn clear<E: Env>(
    services: &ShareServices<E>,
    image: &Image,
    all: &[Listed],
    mut ends: BTreeMap<TopicPartition, Offset>,
) {
    for it in all {
        if let Some(end) = ends.get_mut(&it.key.partition)
            && has_dead_letters(image, it)
        {
            *end = it.start_offset.min(*end);
        }
    }
    let now = services.env.clock().mono();
    for (id, end) in ends {
        services.shards.holds.clear(id, end, now);
    }
}

fn has_dead_letters(image: &Image, listed: &Listed) -> bool {
    let group_id = &listed.key.group_id;
    (GroupSettings { image, group_id }.dead_letter_topic()).is_some()
}

fn report_overdue(image: &Image, overdue: &[TopicPartition]) {
    if let Some(first) = overdue.first() {
        tracing::warn!(
            event = "dead_letters_overdue",
            topic = image.topic_by_id(first.topic_id).map(|it| &*it.name),
            partition = first.partition.0,
            partitions = overdue.len(),
            "retention no longer waits for the dead letters of share groups; those that are missing will have no copy"
        );
    }
}
