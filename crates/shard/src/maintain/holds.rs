//! Lets retention wait until share groups have written dead letters for the records that it takes.
//!
//! Retention says how far it wants to delete, and deletes only what is *cleared*. Another task of the node finds the
//! groups, and clears what they have finished. Nothing is stored, because a new leader asks again.
//!
//! The wait is limited, so that a dead-letter topic that is down cannot fill the disk. On a full disk, retention does
//! not ask.

use std::collections::BTreeMap;

use env::Mutex;
use metadata::names::SHARE_STATE_TOPIC;
use metadata::{Image, ResourceType};
use tokio::sync::Notify;
use types::{LeaderEpoch, Mono, NextOffset, Offset, TopicPartition};

/// Retention goes on if nothing was cleared for so long. By default, a lock ends in half of this time.
const STALL_MS: i64 = 60_000;
/// It also goes on after this time, because producers can be faster than dead letters.
const WAIT_MS_MAX: i64 = 600_000;
/// A hold ends if retention has not asked for so long.
const LAPSE_MS: i64 = 10_000;

/// The partitions of a node whose retention waits.
#[derive(Default)]
pub struct Holds {
    state: Mutex<State>,
    asked: Notify,
}

#[derive(Default)]
struct State {
    holds: BTreeMap<TopicPartition, Hold>,
    overdue: Vec<TopicPartition>,
    /// The end of the metadata at the last look, and whether a group had a dead-letter topic.
    are_needed: Option<(NextOffset, bool)>,
}

struct Hold {
    epoch: LeaderEpoch,
    wanted: Offset,
    cleared: Offset,
    began: Mono,
    last_progress: Mono,
    last_asked: Mono,
}

impl Holds {
    /// Whether any share group can have dead letters.
    pub(crate) fn are_needed(&self, image: &Image) -> bool {
        if image.topic(SHARE_STATE_TOPIC).is_none() {
            return false;
        }
        let (known, end) = (&mut self.state.lock().are_needed, image.position().0);
        known.take_if(|it| it.0 != end);
        let look = || {
            image.config_resources().any(|it| {
                it.resource_type == ResourceType::Group
                    && (image.configs(it)).contains_key("errors.deadletterqueue.topic.name")
            })
        };
        known.get_or_insert_with(|| (end, look())).1
    }

    /// How far retention may delete now, if it wants to delete the records before `wanted`. If that is less, it
    /// must ask again soon.
    pub(crate) fn limit(
        &self,
        (id, epoch): (TopicPartition, LeaderEpoch),
        wanted: Offset,
        now: Mono,
    ) -> Offset {
        let State { holds, overdue, .. } = &mut *self.state.lock();
        let new = || Hold {
            epoch,
            wanted: Offset(0),
            cleared: Offset(0),
            began: now,
            last_progress: now,
            last_asked: now,
        };
        let hold = holds.entry(id).or_insert_with(new);
        if hold.epoch != epoch {
            *hold = new();
        }
        hold.last_asked = now;
        if wanted <= hold.cleared {
            return wanted;
        }
        if hold.wanted <= hold.cleared {
            (hold.wanted, hold.began, hold.last_progress) = (wanted, now, now);
            self.asked.notify_one();
        }
        // A busy log wants more each time. It would never see the end of its hold.
        hold.wanted = hold.wanted.min(wanted);
        let patience_end =
            (hold.last_progress.after_ms(STALL_MS)).min(hold.began.after_ms(WAIT_MS_MAX));
        if now >= patience_end {
            (hold.wanted, hold.cleared) = (wanted, wanted);
            overdue.push(id);
        }
        hold.cleared
    }

    /// Retention has nothing to delete any more.
    pub(crate) fn end(&self, id: TopicPartition) {
        self.state.lock().holds.remove(&id);
    }

    /// Returns when a hold begins.
    pub async fn asked(&self) {
        self.asked.notified().await;
    }

    /// The partitions that wait, with the offsets before which they want to delete.
    pub fn waiting(&self, now: Mono) -> BTreeMap<TopicPartition, Offset> {
        let holds = &mut self.state.lock().holds;
        holds.retain(|_, it| now < it.last_asked.after_ms(LAPSE_MS));
        let waiting = holds.iter().filter(|(_, it)| it.cleared < it.wanted);
        waiting.map(|(id, it)| (*id, it.wanted)).collect()
    }

    /// All groups with dead letters have finished the records before `end`.
    pub fn clear(&self, id: TopicPartition, end: Offset, now: Mono) {
        let holds = &mut self.state.lock().holds;
        if let Some(hold) = holds.get_mut(&id).filter(|it| it.cleared < end) {
            (hold.cleared, hold.last_progress) = (end, now);
        }
    }

    /// The partitions whose retention has stopped waiting since the last call.
    pub fn take_overdue(&self) -> Vec<TopicPartition> {
        std::mem::take(&mut self.state.lock().overdue)
    }
}

#[cfg(test)]
mod tests {
    use types::Uuid;

    use super::*;

    #[test]
    fn slow_progress_does_not_hold_retention_for_ever() {
        let id = TopicPartition::new(Uuid::ZERO, 0);
        let (holds, wanted) = (Holds::default(), Offset(1_000_000));
        let waits = |second: &i64| {
            let now = Mono(0).after_ms(1_000 * second);
            holds.clear(id, Offset(*second), now);
            holds.limit((id, LeaderEpoch(0)), wanted, now) < wanted
        };
        assert_eq!((0..1_000).take_while(waits).count(), 600);
        assert_eq!(holds.take_overdue(), [id]);
    }
}
