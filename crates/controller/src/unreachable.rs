//! Brokers that send heartbeats, but cannot reach each other (docs/internals/replication.md).
//!
//! A leader that its followers cannot reach would take them out of the ISR, and then refuse all
//! producers. A coordinator that cannot talk to some leader would hold up transactions or share groups
//! there. So such a leader leaves the ISR itself. That is safe at any time, as fencing is.

use std::collections::BTreeMap;

use metadata::names::{SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};
use metadata::{BrokerRegistration, Image, PartitionRegistration, TopicImage};
use types::{BrokerId, Mono, sometimes};

use crate::draft::Draft;
use crate::partition::Rules;

/// The coordinators on these topics exchange requests with the leaders of all other partitions.
const COORDINATOR_TOPICS: [&str; 2] = [TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC];

/// For so long, a rebalance gives no partitions back to a process that was unreachable. It may answer
/// pings but no fetches, and each attempt can stop its partitions again.
const AVOID_MS: i64 = 30 * 60_000;

/// What the heartbeats have said about other brokers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reachability {
    /// By sender and silent broker.
    complaints: BTreeMap<(BrokerId, Process), Complaint>,
    /// The last complaint of one broker about another. It counts for a session, because links heal one by one.
    broken_links: BTreeMap<(BrokerId, BrokerId), Mono>,
    avoided_until: BTreeMap<Process, Mono>,
}

/// The id and the epoch of a broker.
type Process = (BrokerId, i64);

/// Each heartbeat of a broker in this time has named the other one as silent.
#[derive(Clone, Debug)]
struct Complaint {
    first_at: Mono,
    last_at: Mono,
}

impl Reachability {
    /// Whether a rebalance may give this partition to its preferred replica.
    pub fn may_prefer(
        &self,
        image: &Image,
        topic: &TopicImage,
        partition: &PartitionRegistration,
        now: Mono,
    ) -> bool {
        let preferred = partition.replicas[0];
        let is_missed = (partition.replicas.iter()).any(|id| self.is_broken(*id, preferred));
        let coordinates = COORDINATOR_TOPICS.contains(&&*topic.name);
        !is_missed
            && !self.is_avoided(image, preferred, now)
            && (!coordinates || self.is_connected(preferred))
    }

    pub fn note(&mut self, image: &Image, follower: BrokerId, silent: &[i32], now: Mono) {
        let session_ms = image.broker_config().broker_session_timeout_ms;
        self.complaints.retain(|(id, _), _| image.is_active(*id));
        self.broken_links.retain(|(from, to), at| {
            now < at.after_ms(session_ms) && image.is_active(*from) && image.is_active(*to)
        });
        let before =
            BTreeMap::from_iter(self.complaints.extract_if(.., |(id, _), _| *id == follower));
        // If the follower has the same trouble, an election would only lose records with `acks=1`.
        let is_reachable = silent.is_empty() || !self.is_deserted(image, follower, silent);
        let silent = silent.iter().filter_map(|id| image.broker(BrokerId(*id)));
        for leader in silent.filter(|it| it.is_active()) {
            let key = (follower, (leader.id, leader.epoch));
            self.broken_links.insert((follower, leader.id), now);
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

    /// Takes partitions from this broker if its links have been broken for a session.
    pub fn check(&mut self, broker: &BrokerRegistration, draft: &mut Draft, now: Mono) {
        self.replace_leader(broker, draft, now);
        self.move_coordinators(broker.id, draft);
    }

    fn replace_leader(&mut self, leader: &BrokerRegistration, draft: &mut Draft, now: Mono) {
        let process = (leader.id, leader.epoch);
        let witnesses: Vec<i32> = (self.lasting_complaints(draft.image()))
            .filter_map(|(id, accused)| (accused == process).then_some(id.0))
            .collect();
        if witnesses.is_empty() {
            return;
        }
        let (image, mut partitions) = (draft.image().clone(), 0);
        for topic in image.topics() {
            let is_due = |it: &PartitionRegistration| {
                it.leader == leader.id && self.needs_leader(&image, topic, it, &witnesses, now)
            };
            partitions += topic.partitions.values().filter(|it| is_due(it)).count();
            draft.change_topic(topic, is_due, |change| change.leader_is_unreachable());
        }
        if partitions > 0 {
            sometimes!(Uncommon: "a leader is replaced, because its followers do not reach it");
            tracing::warn!(
                event = "leader_unreachable",
                broker = leader.id.0,
                followers = ?witnesses,
                partitions,
                "followers do not reach a broker, so they take over its partitions: check its firewall, advertised listener and certificate"
            );
            self.avoided_until.retain(|_, until| now < *until);
            self.avoided_until.insert(process, now.after_ms(AVOID_MS));
        }
    }

    /// Whether a partition would work better with another leader. `witnesses` have missed this one for a session.
    fn needs_leader(
        &self,
        image: &Image,
        topic: &TopicImage,
        partition: &PartitionRegistration,
        witnesses: &[i32],
        now: Mono,
    ) -> bool {
        let (leader, isr) = (partition.leader, &partition.isr);
        // One follower does not show which side has the fault, unless that is known.
        let is_known = isr.len() > 1 && self.is_avoided(image, leader, now);
        // If the ISR has too few followers, the other running replicas must confirm what they say.
        let asks_all = isr.len() <= 2 && !is_known;
        let is_asked = |id: &BrokerId| isr.contains(id) || asks_all && image.is_active(*id);
        let mut asked = partition.replicas.clone();
        asked.retain(|id| *id != leader && is_asked(id));
        let is_confirmed = match asked[..] {
            [] => false,
            // The two replicas can swap their roles if the leader reaches the follower. That is
            // worth an election only if the leader cannot commit alone.
            [only] if !is_known => {
                Rules::of(&topic.config).min_isr(partition.replication_factor()) == 2
                    && !self.is_broken(leader, only)
                    && !self.is_avoided(image, only, now)
            }
            _ => true,
        };
        let is_complete = |id: &BrokerId| isr.contains(id) || partition.elr.contains(id);
        let misses_another = |one: &BrokerId| asked.iter().any(|it| self.is_broken(*one, *it));
        is_confirmed
            && asked.iter().all(|id| witnesses.contains(&id.0))
            && asked.iter().any(is_complete)
            && !asked.iter().any(misses_another)
    }

    /// A new coordinator has a new epoch, so markers that are stuck in the broken link do no harm later.
    fn move_coordinators(&self, from: BrokerId, draft: &mut Draft) {
        let peer_of = |(sender, (accused, _)): (BrokerId, Process)| {
            (sender == from)
                .then_some(accused)
                .or((accused == from).then_some(sender))
        };
        let Some(peer) = self.lasting_complaints(draft.image()).find_map(peer_of) else {
            return;
        };
        let (image, mut partitions) = (draft.image().clone(), 0);
        let is_better = |id: &BrokerId| self.is_connected(*id) && !image.is_drained(*id);
        for topic in COORDINATOR_TOPICS.iter().filter_map(|it| image.topic(it)) {
            for (index, led) in topic.partitions.iter().filter(|(_, it)| it.leader == from) {
                if let Some(successor) = followers(led).find(is_better) {
                    let changed = draft.change(topic.id, *index, |change| {
                        change.hand_over_to(successor);
                        Ok(())
                    });
                    partitions += usize::from(changed.is_ok());
                }
            }
        }
        if partitions > 0 {
            tracing::warn!(
                event = "coordinator_unreachable",
                broker = from.0,
                peer = peer.0,
                partitions,
                "a link between two brokers is down, so coordinators move to brokers that reach all others: check the firewalls of both"
            );
        }
    }

    /// The sender and the silent broker of each complaint that has lasted for a session.
    fn lasting_complaints(&self, image: &Image) -> impl Iterator<Item = (BrokerId, Process)> {
        let session_ms = image.broker_config().broker_session_timeout_ms;
        (self.complaints.iter())
            .filter(move |(_, it)| it.last_at >= it.first_at.after_ms(session_ms))
            .map(|(key, _)| *key)
            .filter(|(sender, (accused, _))| self.is_broken(*sender, *accused))
    }

    pub fn is_avoided(&self, image: &Image, id: BrokerId, now: Mono) -> bool {
        let until = (image.broker(id)).and_then(|it| self.avoided_until.get(&(id, it.epoch)));
        until.is_some_and(|until| now < *until)
    }

    fn is_broken(&self, from: BrokerId, to: BrokerId) -> bool {
        self.broken_links.contains_key(&(from, to))
    }

    /// Whether this broker reaches all others, and all reach it.
    fn is_connected(&self, id: BrokerId) -> bool {
        !(self.broken_links.keys()).any(|(from, to)| *from == id || *to == id)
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
}

fn followers(partition: &PartitionRegistration) -> impl Iterator<Item = BrokerId> {
    partition
        .isr
        .iter()
        .copied()
        .filter(|id| *id != partition.leader)
}
