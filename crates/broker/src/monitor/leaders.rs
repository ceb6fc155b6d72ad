//! Asks the leaders of partitions what a consumer would ask them. A leader is a shard of this node, or
//! another broker.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use env::Env;
use flow::wait::within;
use futures_util::future::join_all;
use metadata::Image;
use peers::Peers;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::{FetchRequest, ListOffsetsRequest, Records, Request, Str, fetch_request};
use records::BatchHeader;
use shard::{
    Budget, Fetch, FetchPartition, Isolation, OffsetFound, OffsetQuery, OffsetSpec, Read,
    ReadPattern, Requester, ShardMessage, Unsynced,
};
use types::{BrokerId, ErrorCode, NextOffset, Offset, TopicPartition};

use super::timeline::Found;
use super::{ANSWER_MS, ask_shard};
use crate::context::Context;

pub(crate) struct Leaders<E: Env> {
    context: Arc<Context<E>>,
    peers: Peers<E>,
}

/// An end of a log. The values are those of ListOffsets.
#[derive(Clone, Copy)]
pub(crate) enum Edge {
    Start = -2,
    End = -1,
}

type Offsets = Vec<(TopicPartition, i64)>;

impl<E: Env> Leaders<E> {
    pub fn new(context: &Arc<Context<E>>) -> Leaders<E> {
        let dialer = &context.config.security.to_brokers;
        Leaders {
            context: context.clone(),
            peers: Peers::new(context.env.clone(), dialer, ANSWER_MS),
        }
    }

    pub fn clock(&self) -> &E::Clock {
        self.context.env.clock()
    }

    /// The high watermarks of the partitions whose leaders answer. Each leader gets one request.
    pub async fn ends(
        &self,
        image: &Image,
        partitions: Vec<TopicPartition>,
    ) -> BTreeMap<TopicPartition, NextOffset> {
        let ends = self.edges(image, partitions, Edge::End).await.into_iter();
        ends.map(|(id, end)| (id, NextOffset(end))).collect()
    }

    pub async fn edges(
        &self,
        image: &Image,
        partitions: Vec<TopicPartition>,
        edge: Edge,
    ) -> BTreeMap<TopicPartition, i64> {
        let mut by_leader: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for id in partitions {
            by_leader.entry(leader_of(image, id)).or_default().push(id);
        }
        let asked = by_leader
            .into_iter()
            .map(|(leader, ids)| self.offsets(image, leader, ids, edge));
        join_all(asked)
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect()
    }

    /// Looks at the first batch from `offset` on.
    pub(super) async fn read(
        &self,
        image: &Image,
        id: TopicPartition,
        offset: Offset,
    ) -> Option<Found> {
        let leader = leader_of(image, id);
        let (error, records) = match leader == image.node_id() {
            true => self.fetch_here(id, offset).await?,
            false => self.fetch_there(image, leader, id, offset).await?,
        };
        if error == ErrorCode::OFFSET_OUT_OF_RANGE {
            let (_, start) = self
                .offsets(image, leader, vec![id], Edge::Start)
                .await?
                .pop()?;
            return (offset.0 < start).then_some(Found::NothingBefore(Offset(start)));
        }
        let header = BatchHeader::parse(&records?.into_bytes()).ok()?;
        Some(
            match header.attributes.is_control() || header.records_count == 0 {
                true => Found::NothingBefore(header.next_offset().position()),
                false => Found::Record(header.max_timestamp),
            },
        )
    }

    async fn offsets(
        &self,
        image: &Image,
        leader: BrokerId,
        ids: Vec<TopicPartition>,
        edge: Edge,
    ) -> Option<Offsets> {
        match leader == image.node_id() {
            true => self.offsets_here(&ids, edge).await,
            false => self.offsets_there(image, leader, &ids, edge).await,
        }
    }

    async fn offsets_here(&self, ids: &[TopicPartition], edge: Edge) -> Option<Offsets> {
        let query = |index: usize| OffsetQuery {
            index,
            partition: ids[index],
            spec: match edge {
                Edge::Start => OffsetSpec::Earliest,
                Edge::End => OffsetSpec::Latest,
            },
            isolation: Isolation::Uncommitted,
            current_leader_epoch: None,
            has_waited: false,
            accepts_stale: true,
        };
        let mut offsets = Vec::with_capacity(ids.len());
        for (shard, queries) in self
            .context
            .shards
            .by_shard((0..ids.len()).map(query), |it| it.partition)
        {
            let message = |reply| ShardMessage::ListOffsets(queries, reply);
            for answer in ask_shard(&self.context, shard, message).await? {
                if let OffsetFound::Known { offset, .. } = answer.found {
                    offsets.push((ids[answer.index], offset));
                }
            }
        }
        Some(offsets)
    }

    async fn offsets_there(
        &self,
        image: &Image,
        leader: BrokerId,
        ids: &[TopicPartition],
        edge: Edge,
    ) -> Option<Offsets> {
        let mut request = ListOffsetsRequest {
            replica_id: -1,
            ottla_accepts_stale: true,
            ..Default::default()
        };
        for ids in ids.chunk_by(|a, b| a.topic_id == b.topic_id) {
            let partitions = ids.iter().map(|id| ListOffsetsPartition {
                partition_index: id.partition.0,
                timestamp: edge as i64,
                ..Default::default()
            });
            request.topics.push(ListOffsetsTopic {
                name: image.topic_by_id(ids[0].topic_id)?.name.clone(),
                partitions: partitions.collect(),
            });
        }
        let mut offsets = Vec::with_capacity(ids.len());
        for answer in self.call(image, leader, &request).await?.topics {
            let topic = image.topic(&answer.name)?;
            let found = answer
                .partitions
                .iter()
                .filter(|it| it.error_code == 0 && it.offset >= 0);
            offsets.extend(found.map(|it| (topic.id_of(it.partition_index), it.offset)));
        }
        Some(offsets)
    }

    async fn fetch_here(
        &self,
        id: TopicPartition,
        offset: Offset,
    ) -> Option<(ErrorCode, Option<Records>)> {
        let message = |reply| {
            ShardMessage::Fetch(Fetch {
                requester: Requester::Consumer {
                    isolation: Isolation::Uncommitted,
                    rack: Str::new(),
                },
                counts_as_copied: false,
                unsynced: Unsynced::Wait,
                budget: Budget::of(1),
                partitions: vec![FetchPartition {
                    index: 0,
                    number: None,
                    partition: id,
                    offset,
                    bytes_max: 1,
                    current_leader_epoch: None,
                    last_fetched_epoch: None,
                    log_start: Offset(-1),
                    told_log_start: Offset(-1),
                    held_end: offset.end_before(),
                    high_watermark: NextOffset(i64::MAX),
                }],
                waiter: Weak::new(),
                reply,
            })
        };
        let answer = ask_shard(&self.context, self.context.shards.shard_of(&id), message)
            .await?
            .pop()?;
        let Some(plan) = answer.plan else {
            return Some((answer.error, None));
        };
        let read = self.context.reader.read(*plan, ReadPattern::Once);
        let Read::Batches(read) = within(&self.context.env, ANSWER_MS, read).await? else {
            return None;
        };
        Some((answer.error, Some(Records::from_chunks(read.chunks))))
    }

    async fn fetch_there(
        &self,
        image: &Image,
        leader: BrokerId,
        id: TopicPartition,
        offset: Offset,
    ) -> Option<(ErrorCode, Option<Records>)> {
        let topics = vec![fetch_request::FetchTopic {
            topic_id: id.topic_id,
            partitions: vec![fetch_request::FetchPartition {
                partition: id.partition.0,
                fetch_offset: offset.0,
                partition_max_bytes: 1,
                ..Default::default()
            }],
            ..Default::default()
        }];
        let request = FetchRequest {
            topics,
            ..Default::default()
        };
        let mut response = self.call(image, leader, &request).await?;
        let answer = response.responses.pop()?.partitions.pop()?;
        Some((ErrorCode(answer.error_code), answer.records))
    }

    pub async fn call<R: Request>(
        &self,
        image: &Image,
        broker: BrokerId,
        request: &R,
    ) -> Option<R::Response> {
        let endpoint = image
            .broker(broker)?
            .endpoint(self.context.config.inter_broker_listener())?;
        let address = (endpoint.host.to_string(), endpoint.port);
        self.peers.call(&address, request, 0).await.ok()
    }
}

fn leader_of(image: &Image, id: TopicPartition) -> BrokerId {
    let partition = image.registration(id);
    partition.map_or(BrokerId::NONE, |it| it.leader)
}
