//! Leaders that send heartbeats, but that their followers cannot reach
//! (docs/internals/replication.md).
//!
//! Such a leader would take its followers out of the ISR, and then refuse all producers. So it leaves
//! the ISR itself. That is safe at any time, as fencing is.

use std::collections::BTreeMap;

use metadata::{BrokerRegistration, Image, PartitionRegistration};
use types::{BrokerId, Mono, mutant, sometimes};

use crate::draft::Draft;

/// For so long, a rebalance gives no partitions back to a process that was unreachable. Nobody tries to
/// reach it until it leads, and each attempt can stop its partitions again.
const AVOID_MS: i64 = 30 * 60_000;

/// What the heartbeats have said about leaders.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reachability {
    /// By follower and leader.
    complaints: BTreeMap<(BrokerId, Process), Complaint>,
    avoided_until: BTreeMap<Process, Mono>,
}

/// The id and the epoch of a broker.
type Process = (BrokerId, i64);

/// Each heartbeat of a follower in this time has named the leader as silent.
#[derive(Clone, Debug)]
struct Complaint {
    first_at: Mono,
    last_at: Mono,
}

impl Reachability {
    pub fn is_avoided(&self, broker: &BrokerRegistration, now: Mono) -> bool {
        (self.avoided_until.get(&(broker.id, broker.epoch))).is_some_and(|until| now < *until)
    }

    pub fn note(&mut self, image: &Image, follower: BrokerId, silent: &[i32], now: Mono) {
        self.complaints.retain(|(id, _), _| image.is_active(*id));
        let before =
            BTreeMap::from_iter(self.complaints.extract_if(.., |(id, _), _| *id == follower));
        // If the follower has the same trouble, an election would only lose records with `acks=1`.
        let is_reachable = silent.is_empty() || !self.is_deserted(image, follower, silent);
        let silent = silent.iter().filter_map(|id| image.broker(BrokerId(*id)));
        for leader in silent.filter(|it| it.is_active()) {
            let key = (follower, (leader.id, leader.epoch));
            let first_at = before
                .get(&key)
                .filter(|_| is_reachable)
                .map_or(now, |it| it.first_at);
            self.complaints.insert(
                key,
                Complaint {
                    first_at,
                    last_at: now,
                },
            );
        }
    }

    fn misses(&self, follower: BrokerId, leader: BrokerId) -> bool {
        let epochs = (follower, (leader, i64::MIN))..=(follower, (leader, i64::MAX));
        self.complaints.range(epochs).next().is_some()
    }

    /// Whether all followers in some ISR miss this leader. A lone one does not count if the leader misses it, too.
    fn is_deserted(&self, image: &Image, leader: BrokerId, silent: &[i32]) -> bool {
        let all = image.topics().flat_map(|it| it.partitions.values());
        all.filter(|it| it.leader == leader).any(|it| {
            followers(it).all(|id| self.misses(id, leader))
                && (it.isr.len() > 2 || followers(it).any(|id| !silent.contains(&id.0)))
        })
    }

    /// Replaces this leader wherever its followers have complained for a session.
    pub fn check(&mut self, leader: &BrokerRegistration, draft: &mut Draft, now: Mono) {
        let process = (leader.id, leader.epoch);
        let session_ms = draft.image().broker_config().broker_session_timeout_ms;
        let witnesses: Vec<i32> = (self.complaints.iter())
            .filter(|(_, it)| it.last_at >= it.first_at.after_ms(session_ms))
            .filter_map(|((id, accused), _)| (*accused == process).then_some(id.0))
            .collect();
        // One follower does not show which side has the fault, unless that is known.
        let witnesses_min = if self.is_avoided(leader, now) { 1 } else { 2 };
        if witnesses.len() < witnesses_min || mutant!("REP-unreachable") {
            return;
        }
        let active = draft.image().brokers().filter(|it| it.is_active());
        let active: Vec<BrokerId> = active.map(|it| it.id).collect();
        let is_due = |it: &PartitionRegistration| {
            // If the ISR has too few followers, the other running replicas must confirm what they say.
            let asks_all = it.isr.len() <= witnesses_min && !mutant!("REP-unreachable/c");
            let is_asked = |id: &BrokerId| it.isr.contains(id) || asks_all && active.contains(id);
            let asked =
                || (it.replicas.iter().copied()).filter(|id| *id != leader.id && is_asked(id));
            it.leader == leader.id
                && it.isr.len() > 1
                && asked().count() >= witnesses_min
                && asked().all(|id| witnesses.contains(&id.0))
                && !asked().any(|one| asked().any(|other| self.misses(one, other)))
        };
        let all = draft.image().topics().flat_map(|it| it.partitions.values());
        let partitions = all.filter(|it| is_due(it)).count();
        if partitions > 0 {
            sometimes!(Uncommon: "a leader is replaced, because its followers do not reach it");
            tracing::warn!(
                event = "leader_unreachable",
                broker = leader.id.0,
                followers = ?witnesses,
                partitions,
                "followers do not reach a broker, so they take over its partitions: check its firewall, advertised listener and certificate"
            );
            draft.change_all(is_due, |change| change.leader_is_unreachable());
            self.avoided_until.retain(|_, until| now < *until);
            self.avoided_until.insert(process, now.after_ms(AVOID_MS));
        }
    }
}

fn followers(partition: &PartitionRegistration) -> impl Iterator<Item = BrokerId> {
    partition
        .isr
        .iter()
        .copied()
        .filter(|id| *id != partition.leader)
}
