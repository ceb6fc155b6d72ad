//! A member of the share group. It speaks the protocol by hand, with one partition in each request.

use std::collections::BTreeMap;

use client::{CoordinatorKind, Error, Lane, Repeat, Result};
use protocol::{
    Request, ShareAcknowledgeRequest, ShareFetchRequest, ShareGroupHeartbeatRequest, Str,
    share_acknowledge_request as ack, share_fetch_request as fetch, share_fetch_response,
};
use records::Batches;
use types::{BrokerId, ErrorCode, Mono, Uuid};
use world::seed::Draw;

use super::{Actor, GROUP, PREPARED, RETRY_MS, TASKS, tasks};
use crate::history::partition_of;
use crate::oracles::queue::{Delivery, Verdict};

const HEARTBEAT_MS: i64 = 1_000;
const WAIT_MS: i32 = 300;
const FINAL_EPOCH: i32 = -1;

struct Worker<'a> {
    actor: Actor<'a>,
    id: Str,
    member_epoch: i32,
    next_heartbeat: Mono,
    assigned: Vec<(Uuid, i32)>,
    /// For each node: the epoch of the next request, and the partition of the session.
    sessions: BTreeMap<i32, (i32, (Uuid, i32))>,
}

/// The records of one response.
struct Held {
    node: i32,
    at: (Uuid, i32),
    /// The locks have begun after this time.
    asked: Mono,
    deliveries: Vec<Delivery>,
}

pub(super) async fn run(actor: Actor<'_>) {
    let client = actor.client;
    while client.history.count_of(PREPARED) == 0 {
        client.sleep_ms(RETRY_MS).await;
    }
    let mut worker = Worker {
        actor,
        id: format!("{}.{}", client.name, client.env.earlier_processes()).into(),
        member_epoch: 0,
        next_heartbeat: Mono(0),
        assigned: Vec::new(),
        sessions: BTreeMap::new(),
    };
    while client.history.lock().queue.ends.is_none() {
        if let Err(error) = worker.turn().await {
            worker.actor.back_off(&error).await;
        }
    }
}

impl Worker<'_> {
    async fn turn(&mut self) -> Result<()> {
        if self.assigned.is_empty() || self.next_heartbeat <= self.actor.cluster.now() {
            self.heartbeat().await?;
        }
        if self.assigned.is_empty() {
            self.actor.client.sleep_ms(RETRY_MS).await;
            return Ok(());
        }
        let at = self.assigned[self.actor.dice.index(self.assigned.len())];
        let deadline = self.actor.cluster.deadline();
        let (node, _) = self.actor.cluster.leader(&tasks(at.1), deadline).await?;
        let result = self.work_at(node, at).await;
        if result.is_err() {
            self.sessions.remove(&node);
            (self.actor.cluster.metadata_mut()).forget_leader(&tasks(at.1));
        }
        result
    }

    async fn heartbeat(&mut self) -> Result<()> {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP,
            member_id: self.id.clone(),
            member_epoch: self.member_epoch,
            rack_id: None,
            subscribed_topic_names: Some(vec![TASKS.into()]),
        };
        let (cluster, group) = (&mut self.actor.cluster, GROUP);
        self.next_heartbeat = cluster.now().after_ms(HEARTBEAT_MS);
        // After any error it joins again, so that it misses no assignment.
        self.member_epoch = 0;
        let answer = cluster.call_coordinator(
            CoordinatorKind::Group,
            &group,
            Repeat::Never,
            cluster.deadline(),
            |_| request.clone(),
            |it| Error::check(it.error_code, None),
        );
        let answer = answer.await?;
        self.member_epoch = answer.member_epoch;
        if let Some(assignment) = answer.assignment {
            let topics = assignment.topic_partitions.iter();
            let all = topics.flat_map(|it| it.partitions.iter().map(|index| (it.topic_id, *index)));
            self.assigned = all.collect();
        }
        Ok(())
    }

    async fn work_at(&mut self, node: i32, at: (Uuid, i32)) -> Result<()> {
        let mut held = self.fetch(node, at, None).await?;
        while !held.deliveries.is_empty() {
            let (client, spec) = (self.actor.client, self.actor.spec);
            let is_mischievous = self.is_mischievous();
            match self.actor.dice.below(6) {
                0 if is_mischievous => {
                    client.history.exercised("lock-overrun");
                    client.sleep_ms(spec.lock_ms + 200).await;
                }
                1 if is_mischievous => {
                    let renewals = vec![Verdict::Renew; held.deliveries.len()];
                    self.acknowledge(&held, &renewals, false).await?;
                }
                2 if is_mischievous => return self.acknowledge(&held, &[], true).await,
                _ => client.pause(&mut self.actor.dice, 50).await,
            }
            let verdicts: Vec<_> = held.deliveries.iter().map(|_| self.verdict()).collect();
            if self.actor.dice.coin() {
                return self.acknowledge(&held, &verdicts, false).await;
            }
            held = self.fetch(node, at, Some((&held, &verdicts))).await?;
        }
        Ok(())
    }

    fn is_mischievous(&mut self) -> bool {
        !self.actor.client.history.is_draining()
            && self.actor.dice.chance(self.actor.spec.mischief_ppm)
    }

    fn verdict(&mut self) -> Verdict {
        match (self.is_mischievous(), self.actor.dice.below(3)) {
            (false, _) => Verdict::Accept,
            (true, 0) => Verdict::Reject,
            (true, _) => Verdict::Release,
        }
    }

    async fn fetch(
        &mut self,
        node: i32,
        at: (Uuid, i32),
        earlier: Option<(&Held, &[Verdict])>,
    ) -> Result<Held> {
        let said = earlier.map_or(Vec::new(), |(held, verdicts)| self.say(held, verdicts));
        let batches = said
            .into_iter()
            .map(|(offset, verdict)| fetch::AcknowledgementBatch {
                first_offset: offset,
                last_offset: offset,
                acknowledge_types: vec![verdict],
            });
        let (epoch, before) = self.sessions.get(&node).copied().unwrap_or((0, at));
        self.sessions.insert(node, (epoch + 1, at));
        let forgotten = (before != at).then(|| fetch::ForgottenTopic {
            topic_id: before.0,
            partitions: vec![before.1],
        });
        let dice = &mut self.actor.dice;
        let request = ShareFetchRequest {
            group_id: Some(GROUP),
            member_id: Some(self.id.clone()),
            share_session_epoch: epoch,
            max_wait_ms: WAIT_MS,
            min_bytes: [1, 1, 1, 500][dice.index(4)],
            max_bytes: [1, i32::MAX][dice.index(2)],
            max_records: dice.magnitude(1, 10) as i32,
            batch_size: 3,
            share_acquire_mode: dice.below(2) as i8,
            is_renew_ack: false,
            topics: vec![fetch::FetchTopic {
                topic_id: at.0,
                partitions: vec![fetch::FetchPartition {
                    partition_index: at.1,
                    acknowledgement_batches: batches.collect(),
                }],
            }],
            forgotten_topics_data: forgotten.into_iter().collect(),
        };
        let (asked, term_before) = (self.actor.cluster.now(), self.term_of(node, at));
        let asked_at = self.actor.note(|queue, _| {
            queue.unanswered += 1;
            queue.tick()
        });
        let answer = self.call(node, &request).await?;
        self.actor.note(|queue, _| queue.unanswered -= 1);
        Error::check(answer.error_code, None)?;
        let data = answer
            .responses
            .into_iter()
            .flat_map(|it| it.partitions)
            .next();
        let data = data.unwrap_or_default();
        let term = term_before.filter(|it| Some(*it) == self.term_of(node, at));
        let deliveries = self.received(&data, asked_at, term);
        if let Some((held, verdicts)) = earlier {
            self.answered(held, verdicts, ErrorCode(data.acknowledge_error_code));
        }
        Error::check(data.error_code, data.error_message.as_deref())?;
        Ok(Held {
            node,
            at,
            asked,
            deliveries,
        })
    }

    fn received(
        &self,
        data: &share_fetch_response::PartitionData,
        asked_at: u64,
        term: Option<u32>,
    ) -> Vec<Delivery> {
        let batches = Batches::new(data.records.clone().unwrap_or_default().into_bytes());
        let records = batches
            .flatten()
            .flat_map(|it| it.records(usize::MAX))
            .flatten();
        let mut records = records.flatten();
        let mut deliveries = Vec::new();
        for acquired in &data.acquired_records {
            for offset in acquired.first_offset..=acquired.last_offset {
                let record = records.find(|it| it.offset.0 >= offset);
                let record = record.filter(|it| it.offset.0 == offset);
                let is_sent = record.is_some();
                let key = record.and_then(|it| it.key).map(|it| it.to_vec());
                let delivery = Delivery {
                    place: (data.partition_index, offset),
                    key: key.filter(|_| self.actor.spec.by_key),
                    count: acquired.delivery_count,
                    asked_at,
                    term,
                };
                self.actor.note(|queue, judge| {
                    judge.check("SH6", is_sent, || format!("{delivery:?} lacks its record"));
                    queue.delivered(&delivery, self.actor.spec.delivery_limit, judge);
                });
                self.actor.client.history.exercised("task-delivered");
                deliveries.push(delivery);
            }
        }
        deliveries
    }

    async fn acknowledge(&mut self, held: &Held, verdicts: &[Verdict], closes: bool) -> Result<()> {
        let said = self.say(held, verdicts).into_iter();
        let batches = said.map(|(offset, verdict)| ack::AcknowledgementBatch {
            first_offset: offset,
            last_offset: offset,
            acknowledge_types: vec![verdict],
        });
        let (epoch, at) = self
            .sessions
            .remove(&held.node)
            .expect("the fetch has opened it");
        if !closes {
            self.sessions.insert(held.node, (epoch + 1, at));
        }
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP),
            member_id: Some(self.id.clone()),
            share_session_epoch: if closes { FINAL_EPOCH } else { epoch },
            is_renew_ack: verdicts.contains(&Verdict::Renew),
            topics: vec![ack::AcknowledgeTopic {
                topic_id: at.0,
                partitions: vec![ack::AcknowledgePartition {
                    partition_index: at.1,
                    acknowledgement_batches: batches.collect(),
                }],
            }],
            ..Default::default()
        };
        let answer = self.call(held.node, &request).await?;
        Error::check(answer.error_code, None)?;
        let error = ErrorCode(answer.responses[0].partitions[0].error_code);
        self.answered(held, verdicts, error);
        Ok(())
    }

    /// The offsets with their acknowledge types.
    fn say(&self, held: &Held, verdicts: &[Verdict]) -> Vec<(i64, i8)> {
        let each = held.deliveries.iter().zip(verdicts).map(|(it, verdict)| {
            (self.actor).note(|queue, _| queue.acknowledging(it.place, *verdict));
            (it.place.1, *verdict as i8)
        });
        each.collect()
    }

    fn answered(&self, held: &Held, verdicts: &[Verdict], error: ErrorCode) {
        let held_ms = self.actor.cluster.now().since(held.asked).as_millis() as u64;
        let term = self.term_of(held.node, held.at);
        // Clocks run at different speeds.
        let has_locks = held_ms < self.actor.spec.lock_ms * 3 / 4
            && term.is_some()
            && held.deliveries.iter().all(|it| it.term == term);
        self.actor.note(|queue, judge| {
            let is_refused = error == ErrorCode::INVALID_RECORD_STATE
                && !held
                    .deliveries
                    .iter()
                    .any(|it| queue.may_be_deleted(it.place));
            judge.check("SH2", !(is_refused && has_locks), || {
                format!(
                    "{} has lost {:?} after {held_ms} ms",
                    self.id, held.deliveries
                )
            });
            for (delivery, verdict) in held.deliveries.iter().zip(verdicts) {
                if error.is_none() {
                    queue.acknowledged(delivery, *verdict);
                }
            }
        });
    }

    /// The term in which `node` leads, if no other replica has become leader since.
    fn term_of(&self, node: i32, (topic_id, partition): (Uuid, i32)) -> Option<u32> {
        let inner = self.actor.client.history.lock();
        let register = inner.registers.get(&partition_of(topic_id, partition))?;
        let (term, leader) = register.newest_leader()?;
        (leader == BrokerId(node)).then_some(term)
    }

    async fn call<R: Request>(&mut self, node: i32, request: &R) -> Result<R::Response> {
        let deadline = self.actor.cluster.deadline();
        let connection = self.actor.cluster.node(Lane::Main, node, deadline).await?;
        connection.send(request, 2)?.answer(deadline).await
    }
}
