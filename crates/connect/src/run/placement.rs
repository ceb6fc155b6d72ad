//! Decides which tasks run on this worker.
//!
//! The workers are a consumer group on an empty topic. Each partition is a slot, and each task belongs to
//! one slot. Safety does not depend on placement: if a task runs twice, the brokers fence one of the two.

use std::time::Duration;

use client::admin::NewTopic;
use client::{Assignor, GroupConsumer, Polled};
use env::{Clock, Either, Env, race, watch};

use super::Stop;
use crate::TopicPartition;
use crate::store::TaskId;
use crate::worker::Shared;

const SLOT_COUNT: u64 = 64;
const POLL: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_secs(1);
const LEAVE_LIMIT: Duration = Duration::from_secs(2);

/// One bit for each slot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Slots(u64);

impl Slots {
    const ALL: Slots = Slots(u64::MAX);

    /// The tasks of a connector have consecutive slots, so up to 64 of them never share one. The hash
    /// must never change, because workers of different releases have to agree.
    pub fn has(self, id: &TaskId) -> bool {
        // The last byte of a name changes few bits of its hash. The product spreads them.
        let first = types::fnv1a(&id.connector).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 58;
        (self.0 >> ((first + id.task as u64) % SLOT_COUNT)) & 1 == 1
    }

    fn bits(partitions: &[TopicPartition]) -> u64 {
        let bit = |at: &TopicPartition| 1_u64.checked_shl(at.partition as u32).unwrap_or(0);
        partitions.iter().map(bit).fold(0, |all, bit| all | bit)
    }
}

pub(super) async fn run<E: Env>(shared: &Shared<E>, slots: watch::Sender<Slots>, stop: Stop) {
    loop {
        let mut member = None;
        let ended = race(stop.due(), take_part(shared, &mut member, &slots)).await;
        slots.send_replace(Slots::default());
        if let Some(member) = member {
            // If this fails, the session times out.
            let _ = shared.within(LEAVE_LIMIT, member.close()).await;
        }
        match ended {
            Either::Second(Err(error)) => {
                tracing::warn!(%error, "this worker cannot join its group; trying again")
            }
            _ => return,
        }
        race(stop.due(), shared.sleep(RETRY_PAUSE)).await;
    }
}

/// Ends only with an error.
async fn take_part<E: Env>(
    shared: &Shared<E>,
    member: &mut Option<GroupConsumer<E>>,
    slots: &watch::Sender<Slots>,
) -> client::Result<()> {
    let topic = NewTopic::new(shared.options.topic("placement")).partitions(SLOT_COUNT as i32);
    let topic = shared.options.new_topic(topic);
    shared.ensure_topic(&topic).await?;
    let mut config = shared.client.config().clone();
    config.group.assignors = vec![Assignor::CooperativeSticky];
    config.group.rebalance_timeout = 3 * config.group.session_timeout;
    // The first leader of the group may not see the new topic yet.
    config.client.metadata_max_age = config.group.session_timeout;
    // Brokers delay the first rebalance of an empty group by seconds. Its only worker need not wait.
    let clock = shared.env.clock();
    let mut alone_until = is_group_empty(shared)
        .await
        .then(|| clock.mono().after(config.group.session_timeout));
    let joining = GroupConsumer::new(
        &shared.env,
        config.client,
        config.consumer,
        config.group,
        [topic.name],
    );
    let member = member.insert(joining?);
    let mut assigned = 0;
    loop {
        alone_until = alone_until.filter(|until| clock.mono() < *until);
        let current = alone_until.map_or(Slots(assigned), |_| Slots::ALL);
        if current != *slots.borrow() {
            slots.send_replace(current);
        }
        match member.poll(POLL).await? {
            Polled::Assigned(partitions) => {
                (assigned, alone_until) = (assigned | Slots::bits(&partitions), None);
                for at in &partitions {
                    member.consumer().pause(at, true)?;
                }
            }
            Polled::Revoked(partitions) | Polled::Lost(partitions) => {
                assigned &= !Slots::bits(&partitions)
            }
            Polled::Records(_) => {}
        }
    }
}

async fn is_group_empty<E: Env>(shared: &Shared<E>) -> bool {
    let group = [shared.options.group.as_str().into()];
    match shared.client.admin().describe_groups(&group).await.pop() {
        Some((_, Ok(group))) => group.members.is_empty(),
        Some((_, Err(error))) => error.code() == Some(client::ErrorCode::GROUP_ID_NOT_FOUND),
        None => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbered_connectors_spread_over_two_workers() {
        for half in [u64::from(u32::MAX), 0x5555_5555_5555_5555] {
            let is_mine = |it: &u32| Slots(half).has(&TaskId::new(&format!("orders-{it}"), 0));
            let count = (0..10).filter(is_mine).count();
            assert!((2..=8).contains(&count), "{count} of 10");
        }
    }
}
