//! Leaders that send heartbeats, but that their followers cannot reach
//! (docs/decisions/0097-leaders-that-nobody-reaches.md).
//!
//! Such a leader would take its followers out of the ISR, and then refuse all producers. So it leaves
//! the ISR itself. That is safe at any time, as fencing is.

use std::collections::BTreeMap;

use metadata::{BrokerRegistration, PartitionRegistration};
use types::{BrokerId, Mono, mutant, sometimes};

use crate::Controller;
use crate::draft::Draft;

/// For so long, a rebalance gives no partitions back to a process that was unreachable. Only a leader
/// learns whether followers reach it, and each attempt can stop its partitions again.
const AVOID_MS: i64 = 30 * 60_000;

/// What the heartbeats of each broker have said about its followers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reachability(BTreeMap<BrokerId, Process>);

#[derive(Clone, Debug, Default)]
struct Process {
    epoch: i64,
    /// Since when each heartbeat has named this follower as silent, while it could take over.
    silent_since: BTreeMap<BrokerId, Mono>,
    avoided_until: Mono,
}

impl Reachability {
    pub fn is_avoided(&self, broker: &BrokerRegistration, now: Mono) -> bool {
        (self.0.get(&broker.id))
            .is_some_and(|it| it.epoch == broker.epoch && now < it.avoided_until)
    }

    /// Whether `id`, as a leader, misses any follower but `other`.
    fn misses_more_than(&self, id: BrokerId, other: BrokerId) -> bool {
        (self.0.get(&id)).is_some_and(|it| it.silent_since.keys().any(|it| *it != other))
    }

    fn of(&mut self, broker: &BrokerRegistration) -> &mut Process {
        let process = self.0.entry(broker.id).or_default();
        if process.epoch != broker.epoch {
            *process = Process {
                epoch: broker.epoch,
                ..Process::default()
            };
        }
        process
    }
}

impl Controller {
    /// Replaces this leader wherever its followers have been `silent` for a session. Dead ones are fenced by then.
    pub(crate) fn check_reachability(
        &self,
        leader: &BrokerRegistration,
        silent: &[i32],
        draft: &mut Draft,
        known: &mut Reachability,
        now: Mono,
    ) {
        let before = std::mem::take(&mut known.of(leader).silent_since);
        let silent_since = |id| match before.get(&id) {
            // If the follower has the same trouble, an election would only lose records with `acks=1`.
            Some(since) if !known.misses_more_than(id, leader.id) => (id, *since),
            _ => (id, now),
        };
        let active = (silent.iter().map(|id| BrokerId(*id))).filter(|id| self.image.is_active(*id));
        let mut witnesses = BTreeMap::from_iter(active.map(silent_since));
        known.of(leader).silent_since.clone_from(&witnesses);
        let session_ms = self.image.broker_config().broker_session_timeout_ms;
        witnesses.retain(|_, since| now >= since.after_ms(session_ms));
        // One follower does not show which side has the fault, unless that is known.
        let witnesses_min = if known.is_avoided(leader, now) { 1 } else { 2 };
        if witnesses.len() < witnesses_min || mutant!("REP-unreachable") {
            return;
        }
        let is_due = |it: &PartitionRegistration| {
            it.leader == leader.id
                && it.isr.len() > witnesses_min
                && it.is_deserted(|id| witnesses.contains_key(&id))
        };
        let all = draft.image().topics().flat_map(|it| it.partitions.values());
        let partitions = all.filter(|it| is_due(it)).count();
        if partitions > 0 {
            sometimes!(Uncommon: "a leader is replaced, because its followers do not reach it");
            tracing::warn!(
                event = "leader_unreachable",
                broker = leader.id.0,
                followers = ?silent,
                partitions,
                "followers do not reach a broker, so they take over its partitions: check its firewall, advertised listener and certificate"
            );
            draft.change_all(is_due, |change| change.leader_is_unreachable());
            known.of(leader).avoided_until = now.after_ms(AVOID_MS);
        }
    }
}
