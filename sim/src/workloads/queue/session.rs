//! The share session of a worker with one node. It tells the oracle of each request and answer.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use client::{Connection, Error, Lane, Result};
use protocol::{
    ShareAcknowledgeRequest, ShareFetchRequest, Str, share_acknowledge_request as ack,
    share_fetch_request as fetch, share_fetch_response::PartitionData,
};
use records::Batches;
use types::{BrokerId, ErrorCode, Uuid};
use world::SimEnv;
use world::seed::Draw;

use super::{Actor, GROUP, POISON, content, tasks};
use crate::history::partition_of;
use crate::oracles::queue::{Answer, Delivery, Time, Verdict};

const VERSION: i16 = 2;
const WAIT_MS: i32 = 300;
const FINAL_EPOCH: i32 = -1;

/// It must not be used after an error.
pub(super) struct Session {
    member_id: Str,
    generation: u32,
    node: i32,
    topic_id: Uuid,
    /// The epoch of the next request.
    epoch: i32,
    /// The process of the node that has the session.
    process: u32,
    partitions: Vec<i32>,
}

/// An offset that the worker has acquired.
pub(super) struct Held {
    pub delivery: Delivery,
    /// What a good worker says about it.
    pub due: Verdict,
}

/// Sorted by partition and offset.
type Said<'a> = [(&'a Delivery, Verdict)];

impl Session {
    pub fn new(member_id: Str, generation: u32, node: i32, topic_id: Uuid) -> Session {
        Session {
            member_id,
            generation,
            node,
            topic_id,
            epoch: 0,
            process: 0,
            partitions: Vec::new(),
        }
    }

    pub fn is_open(&self) -> bool {
        self.epoch > 0
    }

    /// After a reset has begun, the answer may be of either generation. Then it counts as lost.
    pub async fn fetch(
        &mut self,
        actor: &mut Actor<'_>,
        partitions: &[i32],
        said: &Said<'_>,
    ) -> Result<Vec<Held>> {
        let connection = self.connect(actor).await?;
        let request = self.fetch_request(actor, partitions, said);
        let pending = connection.send(&request, VERSION)?;
        let asked = self.sent(actor, said);
        let terms = partitions.iter().map(|it| (*it, self.term_of(actor, *it)));
        let terms: BTreeMap<_, _> = terms.collect();
        let number = actor.note(|queue, _| {
            if request.share_session_epoch == 0 {
                self.process = queue.process_of(self.node);
            }
            queue.fetching((self.node, self.process), partitions.to_vec(), asked)
        });
        let answer = pending.answer(actor.admin.cluster().deadline()).await?;
        if actor.generation() != Some(self.generation) {
            return Ok(Vec::new());
        }
        actor.note(|queue, _| queue.fetched(number));
        let mut parts: Vec<_> = answer
            .responses
            .iter()
            .flat_map(|it| &it.partitions)
            .collect();
        parts.sort_by_key(|it| it.partition_index);
        let codes = parts
            .iter()
            .map(|it| (it.partition_index, it.acknowledge_error_code));
        self.answered(actor, said, answer.error_code, &codes.collect())?;
        let (mut held, mut refusal) = (Vec::new(), Ok(()));
        for data in parts {
            let partition = data.partition_index;
            let term = self
                .term_of(actor, partition)
                .filter(|it| terms.get(&partition) == Some(&Some(*it)));
            held.extend(self.received(actor, data, asked, term));
            if data.error_code != 0 {
                (actor.admin.cluster().metadata_mut()).forget_leader(&tasks(partition));
                refusal = Error::check(data.error_code, data.error_message.as_deref());
            }
        }
        let all: Vec<_> = held.iter().map(|it| &it.delivery).collect();
        actor.note(|queue, judge| queue.responded(&all, judge));
        match (held.first(), held.last()) {
            (Some(first), Some(last)) if first.delivery.place.0 != last.delivery.place.0 => {
                actor
                    .client
                    .history
                    .exercised("tasks-of-several-partitions");
            }
            (None, _) => refusal?,
            _ => {}
        }
        Ok(held)
    }

    /// Returns the partitions in which it has succeeded.
    pub async fn acknowledge(
        &mut self,
        actor: &mut Actor<'_>,
        said: &Said<'_>,
    ) -> Result<Vec<i32>> {
        let connection = self.connect(actor).await?;
        let merges = actor.dice.coin();
        let partitions = by_partition(said).map(|(partition_index, said)| {
            let batches = ranges(said, merges).map(|(offsets, types)| ack::AcknowledgementBatch {
                first_offset: *offsets.start(),
                last_offset: *offsets.end(),
                acknowledge_types: types,
            });
            ack::AcknowledgePartition {
                partition_index,
                acknowledgement_batches: batches.collect(),
            }
        });
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.epoch,
            is_renew_ack: said.iter().any(|(_, it)| *it == Verdict::Renew),
            topics: Vec::from_iter((!said.is_empty()).then(|| ack::AcknowledgeTopic {
                topic_id: self.topic_id,
                partitions: partitions.collect(),
            })),
            ..Default::default()
        };
        let pending = connection.send(&request, VERSION)?;
        self.sent(actor, said);
        let answer = pending.answer(actor.admin.cluster().deadline()).await?;
        let parts = answer.responses.iter().flat_map(|it| &it.partitions);
        let codes: BTreeMap<_, _> = parts
            .map(|it| (it.partition_index, it.error_code))
            .collect();
        self.answered(actor, said, answer.error_code, &codes)?;
        Ok(codes
            .into_iter()
            .filter(|it| it.1 == 0)
            .map(|it| it.0)
            .collect())
    }

    pub async fn renew(&mut self, actor: &mut Actor<'_>, held: &mut [Held]) -> Result<()> {
        let said: Vec<_> = held
            .iter()
            .map(|it| (&it.delivery, Verdict::Renew))
            .collect();
        let asked = actor.now();
        let renewed = self.acknowledge(actor, &said).await?;
        let now = actor.now();
        for Held { delivery, .. } in held {
            // A late renewal succeeds, too, if the group has passed the record.
            let is_in_time = actor.note(|queue, _| queue.lock_lasts(delivery, now));
            if is_in_time && renewed.contains(&delivery.place.0) {
                actor.client.history.exercised("lock-renewed");
                delivery.locked = asked;
            }
        }
        Ok(())
    }

    pub async fn close(&mut self, actor: &mut Actor<'_>) -> Result<()> {
        self.epoch = FINAL_EPOCH;
        if actor.dice.coin() {
            return self.acknowledge(actor, &[]).await.map(drop);
        }
        // Java also closes with a fetch that asks for nothing.
        let request = ShareFetchRequest {
            group_id: Some(GROUP),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: FINAL_EPOCH,
            max_bytes: 0,
            ..Default::default()
        };
        let pending = self.connect(actor).await?.send(&request, VERSION)?;
        let answer = pending.answer(actor.admin.cluster().deadline()).await?;
        Error::check(answer.error_code, None)
    }

    fn fetch_request(
        &mut self,
        actor: &mut Actor<'_>,
        partitions: &[i32],
        said: &Said<'_>,
    ) -> ShareFetchRequest {
        let mut forgotten = std::mem::replace(&mut self.partitions, partitions.to_vec());
        // Real clients name a partition of the session only to acknowledge something.
        let is_terse = self.is_open() && actor.dice.coin();
        let mut named = partitions.to_vec();
        named.retain(|index| {
            !(is_terse && forgotten.contains(index)) || said.iter().any(|it| it.0.place.0 == *index)
        });
        forgotten.retain(|it| !partitions.contains(it));
        let forgotten = (!forgotten.is_empty()).then_some(fetch::ForgottenTopic {
            topic_id: self.topic_id,
            partitions: forgotten,
        });
        let merges = actor.dice.coin();
        let partitions = named.iter().map(|&partition_index| {
            let own = by_partition(said).filter(|(index, _)| *index == partition_index);
            let own = own.flat_map(|(_, said)| ranges(said, merges));
            let batches = own.map(|(offsets, types)| fetch::AcknowledgementBatch {
                first_offset: *offsets.start(),
                last_offset: *offsets.end(),
                acknowledge_types: types,
            });
            fetch::FetchPartition {
                partition_index,
                acknowledgement_batches: batches.collect(),
            }
        });
        let dice = &mut actor.dice;
        ShareFetchRequest {
            group_id: Some(GROUP),
            member_id: Some(self.member_id.clone()),
            share_session_epoch: self.epoch,
            max_wait_ms: WAIT_MS,
            min_bytes: [1, 1, 1, 500][dice.index(4)],
            max_bytes: [1, i32::MAX, i32::MAX][dice.index(3)],
            max_records: dice.magnitude(1, 20) as i32,
            batch_size: 3,
            share_acquire_mode: dice.below(2) as i8,
            is_renew_ack: false,
            topics: Vec::from_iter((!named.is_empty()).then(|| fetch::FetchTopic {
                topic_id: self.topic_id,
                partitions: partitions.collect(),
            })),
            forgotten_topics_data: forgotten.into_iter().collect(),
        }
    }

    fn sent(&mut self, actor: &Actor<'_>, said: &Said<'_>) -> Time {
        let now = actor.now();
        self.epoch += 1;
        for (delivery, verdict) in said {
            actor.note(|queue, _| queue.acknowledging(delivery, *verdict, now));
        }
        now
    }

    /// `code` is that of the whole request, and `codes` are those of its partitions.
    fn answered(
        &self,
        actor: &Actor<'_>,
        said: &Said<'_>,
        code: i16,
        codes: &BTreeMap<i32, i16>,
    ) -> Result<()> {
        let is_judged = actor.generation() == Some(self.generation);
        for (partition, said) in by_partition(said).filter(|_| is_judged) {
            let own = if code == 0 {
                codes.get(&partition)
            } else {
                Some(&code)
            };
            actor.client.history.judge("W2", own.is_some(), || {
                format!("the answer to {said:?} does not name the partition")
            });
            let answer = match own.map(|it| ErrorCode(*it)) {
                Some(ErrorCode::NONE) => Answer::Done,
                Some(ErrorCode::INVALID_RECORD_STATE | ErrorCode::INVALID_REQUEST) => {
                    Answer::NotHeld
                }
                Some(
                    ErrorCode::SHARE_SESSION_NOT_FOUND | ErrorCode::INVALID_SHARE_SESSION_EPOCH,
                ) => Answer::NoSession,
                _ => continue,
            };
            let held: Vec<_> = said.iter().map(|(it, _)| *it).collect();
            let when = (self.term_of(actor, partition), actor.now());
            actor.note(|queue, judge| queue.answered(&held, answer, when, judge));
        }
        Error::check(code, None)
    }

    fn received(
        &self,
        actor: &Actor<'_>,
        data: &PartitionData,
        asked: Time,
        term: Option<u32>,
    ) -> Vec<Held> {
        let batches = Batches::new(data.records.clone().unwrap_or_default().into_bytes());
        let records = batches.flatten().flat_map(|it| it.records(usize::MAX));
        let records: BTreeMap<_, _> = records
            .flatten()
            .flatten()
            .map(|it| (it.offset.0, it))
            .collect();
        let mut held = Vec::new();
        for acquired in &data.acquired_records {
            for offset in acquired.first_offset..=acquired.last_offset {
                let (place, record) = ((data.partition_index, offset), records.get(&offset));
                let delivery = Delivery {
                    place,
                    count: acquired.delivery_count,
                    generation: self.generation,
                    term,
                    asked,
                    locked: asked,
                    received: actor.now(),
                };
                actor.note(|queue, judge| {
                    match record {
                        Some(it) => queue.found(
                            place,
                            content(it.key.as_deref(), it.value.as_deref()),
                            judge,
                        ),
                        None => queue.missed(place, judge),
                    }
                    queue.delivered(&delivery, judge);
                });
                let (due, event) = match record.and_then(|it| it.value.as_ref()) {
                    None => (Verdict::Gap, "gap-delivered"),
                    Some(it) if it.ends_with(POISON.as_bytes()) => {
                        (Verdict::Reject, "task-delivered")
                    }
                    Some(_) => (Verdict::Accept, "task-delivered"),
                };
                actor.client.history.exercised(event);
                held.push(Held { delivery, due });
            }
        }
        held
    }

    /// The term in which the node leads, if the controller has not begun another epoch since.
    fn term_of(&self, actor: &Actor<'_>, partition: i32) -> Option<u32> {
        let inner = actor.client.history.lock();
        let register = inner
            .registers
            .get(&partition_of(self.topic_id, partition))?;
        let (term, epoch, leader) = register.newest_leader()?;
        let decided = inner
            .catalog
            .image
            .topic_by_id(self.topic_id)?
            .partition(partition)?;
        (leader == BrokerId(self.node)
            && (decided.leader, decided.leader_epoch.0) == (leader, epoch))
            .then_some(term)
    }

    async fn connect(&self, actor: &mut Actor<'_>) -> Result<Connection<SimEnv>> {
        let cluster = actor.admin.cluster();
        cluster
            .node(Lane::Main, self.node, cluster.deadline())
            .await
    }
}

fn by_partition<'a, 'b>(said: &'a Said<'b>) -> impl Iterator<Item = (i32, &'a Said<'b>)> {
    let parts = said.chunk_by(|a, b| a.0.place.0 == b.0.place.0);
    parts.map(|it| (it[0].0.place.0, it))
}

/// The batches of one partition, each with one type for all its offsets or with one for each.
fn ranges(said: &Said<'_>, merges: bool) -> impl Iterator<Item = (RangeInclusive<i64>, Vec<i8>)> {
    let runs = said.chunk_by(move |a, b| merges && a.0.place.1 + 1 == b.0.place.1);
    runs.map(|run| {
        let mut types: Vec<i8> = run.iter().map(|(_, verdict)| *verdict as i8).collect();
        if types.iter().all(|it| *it == types[0]) {
            types.truncate(1);
        }
        (run[0].0.place.1..=run[run.len() - 1].0.place.1, types)
    })
}
