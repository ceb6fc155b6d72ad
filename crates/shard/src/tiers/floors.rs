//! Raises the floors of the partitions that a node leads. `metadata::floors` has the rules.
//!
//! In each round, the node promises to append no pointer whose stamp was already outdated in the previous
//! round. So the promise rarely meets an upload that is under way. Then it notes the end of each log. A floor
//! rises in the first round in which the bucket has the records up to that end.

use std::collections::BTreeMap;

use env::{Clock, Env};
use flow::wait::pause;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use metadata::Image;
use metadata::bucket::HeadChange;
use metadata::floors::Rise;
use types::{Mono, TopicPartition, sometimes};

use super::heads::Heads;
use super::schedule::survey;
use super::upload::Uploader;
use crate::Backlog;
use crate::diskless::buffer::Buffer;

/// How many rounds there are between two sweeps.
const ROUNDS: i64 = 2;
/// How often the task looks whether that interval has changed.
const CHECK_MS: i64 = 1_000;
/// Uploads and deletions need the controller, too.
const REQUESTS_MAX: usize = 4;

/// Runs until the task is aborted.
pub(crate) async fn run<E: Env>(uploader: &Uploader<'_, E>, heads: &Heads<'_, E>, buffer: &Buffer) {
    let (env, replication) = (uploader.env, &uploader.shards.replication);
    let (mut rises, mut version, mut lowest) = (BTreeMap::new(), 0, None);
    loop {
        let began = env.clock().mono();
        let round_ms = || {
            replication
                .image()
                .broker_config()
                .objects
                .sweep_interval_ms
                / ROUNDS
                + 1
        };
        while env.clock().mono() < began.after_ms(round_ms()) {
            pause(env, round_ms().min(CHECK_MS)).await;
        }
        let image = replication.image();
        let Some(spaces) = image.spaces() else {
            continue;
        };
        let stamp = std::mem::replace(&mut version, spaces.last_version);
        buffer.promise(stamp);
        let holder = floor_holder(&image, env.clock().mono(), &mut lowest);
        buffer.note_floor_holder(holder);
        drop(image);
        if holder.is_none() {
            continue;
        }
        let (earlier, mut changes) = (std::mem::take(&mut rises), Vec::new());
        for backlog in survey(uploader).await {
            let id = backlog.partition;
            if let Some(rise) = next_rise(&backlog, earlier.get(&id), stamp) {
                rises.insert(id, rise);
                changes.extend(change_for(&backlog, rise).map(|it| (id, rise.epoch, it)));
            }
        }
        let ask = |(id, epoch, change)| -> BoxFuture<'_, ()> {
            sometimes!(Common: "a leader asks for a higher floor");
            // The next round shows whether the floor has risen.
            Box::pin(async move { heads.change(id, epoch, change).await.unwrap_or_default() })
        };
        let asking: BoxFuture<'_, ()> =
            Box::pin(stream::iter(changes).for_each_concurrent(REQUESTS_MAX, ask));
        asking.await;
    }
}

/// The rise that a partition waits for. It keeps an `earlier` one, or a busy log would never reach its end.
fn next_rise(backlog: &Backlog, earlier: Option<&Rise>, stamp: i64) -> Option<Rise> {
    let floor = backlog.head.open_floor()?;
    let (epoch, log_end) = (backlog.leader_epoch, backlog.log_end);
    let is_merged = log_end.position() <= backlog.head.settled_end();
    let earlier = earlier.filter(|it| it.epoch == epoch && it.stamp > floor.stamp && !is_merged);
    let rise = Rise {
        stamp: earlier.map_or(stamp, |it| it.stamp),
        epoch,
        log_end: earlier.map_or(log_end, |it| it.log_end.min(log_end)),
    };
    (rise.stamp > floor.stamp).then_some(rise)
}

/// `None` while the rise waits for an upload.
fn change_for(backlog: &Backlog, rise: Rise) -> Option<HeadChange> {
    let (head, end) = (&backlog.head, rise.log_end.position());
    if end <= head.settled_end() {
        return Some(HeadChange::Floor(rise));
    }
    // No upload will tell the head of records that were deleted before the topic was tiered.
    let start = (head.next_upload(backlog.local_start)).filter(|it| end <= *it)?;
    Some(HeadChange::delete_before(start))
}

/// The partition with the lowest floor, if that can rise, and for how long it has been the lowest.
fn floor_holder(
    image: &Image,
    now: Mono,
    lowest: &mut Option<(i64, Mono)>,
) -> Option<(TopicPartition, u64)> {
    let floors = (image.heads()).filter_map(|(id, head)| Some((head.open_floor()?.stamp, id)));
    let can_rise = |stamp| image.spaces().is_some_and(|it| stamp < it.last_version);
    let holder = floors.min().filter(|(stamp, _)| can_rise(*stamp));
    lowest.take_if(|(known, _)| holder.is_none_or(|(stamp, _)| stamp != *known));
    let (stamp, id) = holder?;
    let (_, since) = *lowest.get_or_insert((stamp, now));
    Some((id, now.since(since).as_millis() as u64))
}
