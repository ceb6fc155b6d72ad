//! A member of the share group. It speaks the protocol by hand; `session` has its requests to leaders.

use std::collections::{BTreeMap, BTreeSet};

use client::{CoordinatorKind, Error, Repeat, Result};
use protocol::{ShareGroupHeartbeatRequest, Str};
use types::{Mono, Uuid};
use world::seed::Draw;

use super::session::{Held, Session};
use super::{Actor, GROUP, RETRY_MS, TASKS, tasks};
use crate::oracles::queue::Verdict;

const HEARTBEAT_MS: i64 = 1_000;

/// Each generation of the queue has new members.
struct Member {
    id: Str,
    generation: u32,
    epoch: i32,
    next_heartbeat: Mono,
    topic_id: Uuid,
    assigned: BTreeSet<i32>,
    sessions: BTreeMap<i32, Session>,
}

pub(super) async fn run(mut actor: Actor<'_>) {
    let (client, mut member) = (actor.client, None::<Member>);
    while client.history.lock().queue.ends.is_none() {
        let Some(generation) = actor.generation() else {
            client.sleep_ms(RETRY_MS / 3).await;
            continue;
        };
        member.take_if(|it| it.generation != generation);
        let member = member.get_or_insert_with(|| Member::new(&actor, generation));
        if let Err(error) = member.turn(&mut actor).await {
            actor.back_off(&error).await;
        }
    }
}

impl Member {
    fn new(actor: &Actor<'_>, generation: u32) -> Member {
        let (name, process) = (&actor.client.name, actor.client.env.earlier_processes());
        let id = format!("{name}.{process}.{generation}");
        actor.note(|queue, _| queue.members.insert(id.clone()));
        Member {
            id: id.into(),
            generation,
            epoch: 0,
            next_heartbeat: Mono(0),
            topic_id: Uuid::ZERO,
            assigned: BTreeSet::new(),
            sessions: BTreeMap::new(),
        }
    }

    async fn turn(&mut self, actor: &mut Actor<'_>) -> Result<()> {
        if self.assigned.is_empty() || self.next_heartbeat <= actor.admin.cluster().now() {
            self.heartbeat(actor).await?;
        }
        let mut partitions = self.assigned.clone();
        if partitions.is_empty() {
            actor.client.sleep_ms(RETRY_MS).await;
            return Ok(());
        }
        if actor.spec.greedy {
            actor.note(|queue, _| partitions.extend(&queue.assigned));
        }
        let mut partitions = Vec::from_iter(partitions);
        let first = partitions[actor.dice.index(partitions.len())];
        let cluster = actor.admin.cluster();
        let (node, _) = cluster.leader(&tasks(first), cluster.deadline()).await?;
        let is_there =
            |it: &i32| (cluster.metadata().leader(&tasks(*it))).is_ok_and(|it| it.0 == node);
        partitions.retain(is_there);
        if actor.dice.chance(100_000) {
            partitions = vec![first];
        }
        let new = || Session::new(self.id.clone(), self.generation, node, self.topic_id);
        let mut session = self.sessions.remove(&node).unwrap_or_else(new);
        let result = work(actor, &mut session, &partitions).await;
        if result.is_err() {
            (actor.admin.cluster().metadata_mut()).forget_leader(&tasks(first));
        } else if session.is_open() {
            self.sessions.insert(node, session);
        }
        result
    }

    async fn heartbeat(&mut self, actor: &mut Actor<'_>) -> Result<()> {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP,
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rack_id: None,
            // Real clients say it only when they join.
            subscribed_topic_names: (self.epoch == 0 || actor.dice.chance(300_000))
                .then(|| vec![TASKS.into()]),
        };
        let (cluster, group) = (actor.admin.cluster(), GROUP);
        self.next_heartbeat = cluster.now().after_ms(HEARTBEAT_MS);
        // After any error it joins again, so that it misses no assignment.
        self.epoch = 0;
        let answer = cluster.call_coordinator(
            CoordinatorKind::Group,
            &group,
            Repeat::Never,
            cluster.deadline(),
            |_| request.clone(),
            |it| Error::check(it.error_code, None),
        );
        let answer = answer.await?;
        self.epoch = answer.member_epoch;
        if let Some(assignment) = answer.assignment {
            self.assigned.clear();
            for topic in assignment.topic_partitions {
                self.topic_id = topic.topic_id;
                self.assigned.extend(topic.partitions);
            }
        }
        if actor.generation() == Some(self.generation) {
            actor.note(|queue, _| queue.assigned.extend(&self.assigned));
        }
        Ok(())
    }
}

/// Fetches and acknowledges until it holds nothing.
async fn work(actor: &mut Actor<'_>, session: &mut Session, partitions: &[i32]) -> Result<()> {
    let (client, lock_ms) = (actor.client, actor.spec.lock_ms);
    let mut held = session.fetch(actor, partitions, &[]).await?;
    while !held.is_empty() {
        let mut may_fetch = actor.dice.coin();
        match plays_a_trick(actor).then(|| actor.dice.below(7)) {
            Some(0) => {
                client.history.exercised("lock-overrun");
                client.sleep_ms(lock_ms + actor.dice.below(400)).await;
                if actor.dice.coin() {
                    return Ok(());
                }
            }
            // The work takes longer than one lock, and each half is well within one.
            Some(1) => {
                client.sleep_ms(lock_ms / 2).await;
                session.renew(actor, &mut held).await?;
                client.sleep_ms(lock_ms * 6 / 10).await;
                may_fetch = false;
            }
            Some(2) => return session.close(actor).await,
            Some(3) => return release_late(actor, session, &held).await,
            _ if actor.spec.work_ms_max > 0 && !client.history.is_draining() => {
                let ms = actor.dice.below(actor.spec.work_ms_max);
                client.sleep_ms(ms).await;
            }
            _ => client.pause(&mut actor.dice, 50).await,
        }
        let said: Vec<_> = held
            .iter()
            .map(|it| (&it.delivery, verdict(actor, it)))
            .collect();
        if !may_fetch {
            return session.acknowledge(actor, &said).await.map(drop);
        }
        held = session.fetch(actor, partitions, &said).await?;
    }
    Ok(())
}

/// Lets its locks end, and releases a record at the moment when another worker has got it.
async fn release_late(actor: &mut Actor<'_>, session: &mut Session, held: &[Held]) -> Result<()> {
    actor.client.sleep_ms(actor.spec.lock_ms * 9 / 10).await;
    for _ in 0..100 {
        let is_taken = |it: &&Held| actor.note(|queue, _| queue.is_delivered_again(&it.delivery));
        if let Some(taken) = held.iter().find(is_taken) {
            actor.client.history.exercised("released-late");
            let said = [(&taken.delivery, Verdict::Release)];
            return session.acknowledge(actor, &said).await.map(drop);
        }
        actor.client.sleep_ms(5).await;
    }
    Ok(())
}

/// A few tricks come after the last fault, when no new leader makes up for what they have caused.
fn plays_a_trick(actor: &mut Actor<'_>) -> bool {
    if !actor.client.history.is_draining() {
        return is_mischievous(actor);
    }
    let plays = actor.calm_tricks > 0 && actor.dice.chance(actor.spec.mischief_ppm);
    actor.calm_tricks -= u32::from(plays);
    plays
}

fn is_mischievous(actor: &mut Actor<'_>) -> bool {
    !actor.client.history.is_draining() && actor.dice.chance(actor.spec.mischief_ppm)
}

fn verdict(actor: &mut Actor<'_>, held: &Held) -> Verdict {
    match (held.due, is_mischievous(actor), actor.dice.below(3)) {
        (Verdict::Accept, true, 0) => Verdict::Reject,
        (Verdict::Accept, true, _) => Verdict::Release,
        (due, ..) => due,
    }
}
