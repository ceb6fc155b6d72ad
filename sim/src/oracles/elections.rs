//! Checks that brokers keep their partitions under faults that no election mends.
//!
//! Random faults can justify any election. So only the scenarios of [`deposed_max`] are judged.

use std::collections::BTreeSet;

use metadata::Image;
use types::BrokerId;

use super::{Judge, about};
use crate::cluster::HANG_FROM_MS;
use crate::faults::{Fault, Planned, Target};
use crate::scenario::{Role, Scenario};

pub(crate) const SESSION_MS: u64 = 4_000;
/// A broker that hangs for longer may be fenced, if another one has nothing to write.
const SHORT_STALL_MS: u64 = SESSION_MS * 8 / 5;
/// A controller notices such a pause of its own, because its timers are clearly late.
pub(crate) const LONG_PAUSE_MS: u64 = SESSION_MS + 200;
/// Such producers go on writing until long after the fault has begun.
pub(crate) const BUSY_RECORDS: u32 = 100;
pub(crate) const BUSY_PAUSE_MS: u64 = 200;
/// A broker needs so long to notice that its disk works again.
pub(crate) const NOTICE_MS: u64 = 1_000;
pub(crate) const BYTES_PER_SECOND_MIN: u64 = 2_000;

/// How many brokers may lose their partitions during the storm, if that is known.
pub(crate) fn deposed_max(scenario: &Scenario) -> Option<usize> {
    let (cluster, world) = (&scenario.cluster, &scenario.world);
    let roles = cluster.nodes.iter().map(|it| it.role);
    let is_calm = roles.eq([Role::Controller, Role::Broker, Role::Broker, Role::Broker])
        && cluster.number("broker.session.timeout.ms") == Some(SESSION_MS as usize)
        && scenario.warm_up_ms >= 10_000
        && scenario.operator.is_none()
        && !(world.network || world.disk_errors || world.disk_slow || world.damage)
        && !(world.clocks || world.scheduling || world.buggify);
    let (first, others) = scenario.faults.split_first()?;
    if !is_calm || first.at_ms < HANG_FROM_MS {
        return None;
    }
    if first.on != Target::Nodes(vec![2, 3, 4]) {
        let is_pause =
            matches!((&first.fault, others), (Fault::Pause(it), []) if it.ms >= LONG_PAUSE_MS);
        return (is_pause && first.on == Target::Nodes(vec![1])).then_some(0);
    }
    let is_busy = cluster.replicas() == 3
        && scenario.topics.iter().all(|it| it.partitions >= 3)
        && scenario
            .producers
            .iter()
            .filter(|it| it.records >= BUSY_RECORDS && it.pause_ms_max >= BUSY_PAUSE_MS)
            .count()
            >= 2;
    match (&first.fault, others) {
        (Fault::SlowLinks(links), []) if links.bytes_per_second >= BYTES_PER_SECOND_MIN => Some(0),
        // The controller cannot know that the others will follow the first. An idle first directory
        // seems sound, and then the replicas in the second one resign.
        (Fault::StallDisk(stall), [])
            if (stall.ms <= SHORT_STALL_MS || is_busy) && !cluster.second_log_dir =>
        {
            Some(1)
        }
        // The controller is away for the whole stall.
        (
            Fault::StallDisk(stall),
            [
                Planned {
                    at_ms,
                    on,
                    fault: Fault::Kill(kill),
                },
            ],
        ) if (*at_ms, on) == (first.at_ms, &Target::Nodes(vec![1]))
            && kill.down_ms >= stall.ms + NOTICE_MS =>
        {
            Some(0)
        }
        _ => None,
    }
}

/// The leaders that had to leave their ISR.
#[derive(Debug, Default)]
pub struct Elections {
    /// Without it, nothing is judged.
    pub deposed_max: Option<usize>,
    deposed: BTreeSet<BrokerId>,
}

impl Elections {
    /// Checks a change of the metadata.
    pub fn decided(&mut self, before: &Image, after: &Image, judge: &mut Judge) {
        let _about = about::quorum();
        let Some(max) = self.deposed_max else {
            return;
        };
        for topic in before.topics() {
            for (index, old) in topic.partitions.iter() {
                let new = after
                    .topic_by_id(topic.id)
                    .and_then(|it| it.partition(*index));
                if old.has_leader() && new.is_some_and(|it| !it.isr.contains(&old.leader)) {
                    self.deposed.insert(old.leader);
                }
            }
        }
        judge.check("V23", self.deposed.len() <= max, || {
            let ids = Vec::from_iter(self.deposed.iter().map(|id| id.0));
            format!("the brokers {ids:?} have lost their partitions, although no other broker was better off")
        });
    }
}
