//! The changes of leaders, ISRs and nodes that this node has seen since its start.
//!
//! The time of a change is when this node applied it. Changes that it applies together count as one.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use broker_tokio::Monitor;
use env::{Either, race};
use metadata::{Delta, Image, PartitionRegistration};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::sleep;
use types::{BrokerId, TopicPartition, Uuid};

const CHANGES_MAX: usize = 10_000;
const CONTROLLER_PERIOD: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Changes(Mutex<Seen>);

#[derive(Default)]
pub(super) struct Seen {
    /// Nothing is missing from then on.
    pub since_ms: i64,
    /// With their times. The oldest comes first.
    pub changes: VecDeque<(i64, Change)>,
    /// The times of topics that were created after the start.
    pub created: BTreeMap<Uuid, i64>,
}

pub(super) enum Change {
    Partition {
        id: TopicPartition,
        before: Arc<PartitionRegistration>,
        after: Arc<PartitionRegistration>,
    },
    Node {
        id: BrokerId,
        before: &'static str,
        after: &'static str,
    },
    Controller {
        before: Option<BrokerId>,
        after: Option<BrokerId>,
        /// `None` until the node has applied a record of a new epoch.
        epoch: Option<i32>,
    },
}

impl Changes {
    pub async fn read(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().await
    }

    pub async fn record(self: Arc<Changes>, monitor: Arc<dyn Monitor>) {
        let mut images = monitor.images();
        let mut last: Option<(Arc<Image>, Option<BrokerId>)> = None;
        loop {
            let image = images.borrow_and_update().clone();
            let now_ms = jiff::Timestamp::now().as_millisecond();
            let controller = monitor.controller();
            match last
                .take()
                .filter(|(before, _)| has_begun(before, &*monitor))
            {
                None => self.read().await.since_ms = now_ms,
                Some((before, old)) => {
                    let mut seen = self.read().await;
                    let epoch =
                        Some(image.position().1.0).filter(|it| *it != before.position().1.0);
                    if controller != old || epoch.is_some() {
                        seen.note_controller(now_ms, old, controller, epoch);
                    }
                    if !Arc::ptr_eq(&before, &image) {
                        seen.compare(now_ms, &before, &image);
                    }
                }
            }
            last = Some((image, controller));
            // No image tells that the controller is lost.
            if let Either::First(Err(_)) = race(images.changed(), sleep(CONTROLLER_PERIOD)).await {
                return;
            }
        }
    }
}

/// Before that, the node catches up with what has happened at unknown times.
fn has_begun(image: &Image, monitor: &dyn Monitor) -> bool {
    monitor.has_started() && image.broker(image.node_id()).is_some()
}

pub(super) fn node_state(image: &Image, id: BrokerId) -> &'static str {
    match image.broker(id) {
        None => "absent",
        Some(it) if it.fenced => "fenced",
        Some(it) if it.in_controlled_shutdown => "stopping",
        Some(_) if image.is_drained(id) => "drained",
        Some(_) => "active",
    }
}

impl Seen {
    /// The node hears of an election before it applies the first record of the new epoch. Both are one change.
    fn note_controller(
        &mut self,
        now_ms: i64,
        before: Option<BrokerId>,
        after: Option<BrokerId>,
        epoch: Option<i32>,
    ) {
        let mut changes = self.changes.iter_mut().rev();
        let last = changes.find(|it| matches!(it.1, Change::Controller { .. }));
        match last {
            Some((
                _,
                Change::Controller {
                    epoch: unknown @ None,
                    ..
                },
            )) if before == after => {
                *unknown = epoch;
            }
            _ => self.add(
                now_ms,
                Change::Controller {
                    before,
                    after,
                    epoch,
                },
            ),
        }
    }

    fn compare(&mut self, now_ms: i64, old: &Image, new: &Image) {
        let gone = old.brokers().filter(|it| new.broker(it.id).is_none());
        for id in new.brokers().chain(gone).map(|it| it.id) {
            let (before, after) = (node_state(old, id), node_state(new, id));
            if before != after {
                self.add(now_ms, Change::Node { id, before, after });
            }
        }
        let delta = Delta::between(old, new);
        for topic in &delta.deleted {
            self.created.remove(&topic.id);
        }
        self.created
            .extend(delta.created.iter().map(|it| (it.id, now_ms)));
        for (old, new) in &delta.changed {
            for it in old.partitions.differences(&new.partitions) {
                if let Some((before, after)) = it.before.zip(it.after)
                    && (before.leader, &before.isr, &before.replicas)
                        != (after.leader, &after.isr, &after.replicas)
                {
                    let (id, before, after) = (new.id_of(*it.key), before.clone(), after.clone());
                    self.add(now_ms, Change::Partition { id, before, after });
                }
            }
        }
    }

    fn add(&mut self, now_ms: i64, change: Change) {
        if self.changes.len() >= CHANGES_MAX
            && let Some((forgotten_ms, _)) = self.changes.pop_front()
        {
            self.since_ms = forgotten_ms;
        }
        self.changes.push_back((now_ms, change));
    }
}
