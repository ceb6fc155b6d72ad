//! Checks that operations reach the replicas: DeleteRecords, and new settings of a topic.

use std::collections::BTreeMap;

use env::Seen;
use metadata::{ConfigResource, ResourceType};
use partition::{Effect, Input, Replica};
use types::{BrokerId, TopicPartition};

use super::{Inner, METADATA};
use crate::oracles::about;
use crate::oracles::log::show;

/// What the replicas have done.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// The highest log start that each has reported.
    starts: BTreeMap<(BrokerId, TopicPartition), i64>,
    /// The `min.insync.replicas` of each open one.
    min_isrs: BTreeMap<(BrokerId, TopicPartition), i32>,
}

impl Effects {
    pub fn seen(&mut self, id: BrokerId, at: TopicPartition, seen: &Seen) {
        if let Seen::LogStart { log_start, .. } | Seen::LogOpened { log_start, .. } = *seen {
            let start = self.starts.entry((id, at)).or_default();
            *start = log_start.0.max(*start);
        }
    }

    pub fn opened(&mut self, replica: &Replica) {
        let config = replica.config();
        (self.min_isrs).insert((config.me, config.partition), config.min_insync_replicas);
    }

    pub fn stopped(&mut self, id: BrokerId) {
        self.min_isrs.retain(|(node, _), _| *node != id);
    }
}

impl Inner {
    /// `isr` is that of a leader.
    pub(super) fn check_effects(
        &mut self,
        (replica, input, effects): (&Replica, &Input, &[Effect]),
        isr: &[BrokerId],
    ) {
        let (me, at) = (replica.config().me, replica.partition());
        let mut has_ended = matches!(input, Input::Stop);
        for effect in effects {
            has_ended |= matches!(effect, Effect::Cut(_) | Effect::WentOffline { .. });
            if let Effect::Deleted {
                result: Ok(start), ..
            } = effect
            {
                let _about = about::record(at, start.0);
                let has = |id| self.effects.starts.get(&(id, at)).copied().unwrap_or(0);
                let late = isr.iter().find(|id| **id != me && has(**id) < start.0);
                self.judge.check("X14", late.is_none(), || {
                    format!("{} confirms the deletion before offset {start}, and {late:?} in its ISR still has records there", show(at))
                });
            }
        }
        if has_ended {
            self.effects.min_isrs.remove(&(me, at));
        } else if let Input::ConfigChanged {
            min_insync_replicas,
            ..
        } = input
        {
            (self.effects.min_isrs.entry((me, at))).and_modify(|it| *it = *min_insync_replicas);
        }
    }

    /// The open replicas that do not use their topic's own `min.insync.replicas`.
    pub(crate) fn outdated_settings(&mut self) -> Vec<String> {
        // Then the catalog can be behind.
        if self.damage_of(METADATA).any || self.ledger.has_lost(&METADATA) {
            return Vec::new();
        }
        let image = &self.catalog.image;
        let outdated = self.effects.min_isrs.iter().filter_map(|((id, at), used)| {
            let topic = image.topic_by_id(at.topic_id)?;
            let own = image.configs(&ConfigResource::new(
                ResourceType::Topic,
                topic.name.clone(),
            ));
            let due: i32 = own
                .get(metadata::configs::MIN_INSYNC_REPLICAS)?
                .parse()
                .ok()?;
            let is_assigned = topic.partition(at.partition.0)?.replicas.contains(id);
            (is_assigned && due != *used).then(|| {
                format!(
                    "node {} to use min.insync.replicas={due} for {}",
                    id.0,
                    show(*at)
                )
            })
        });
        outdated.collect()
    }
}
