//! Judges the batches of one request.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use env::{Clock, Env};
use metadata::{Image, TopicImage};
use partition::Acks;
use protocol::produce_request::TopicProduceData;
use protocol::{ProduceRequest, Str};
use records::Validated;
use shard::Writer;
use shard::ledger::Client;
use types::{ErrorCode, Mono, TopicPartition, Wall};

use super::checks::{Refusal, Validator, admit};
use super::{links, schemas};
use crate::api::Call;
use crate::guard::{Topic, TransactionalId, Write};

pub(super) struct Intake<'a, E: Env> {
    image: &'a Image,
    acks: Option<Acks>,
    transactional_id: Option<Str>,
    /// Whether the client may use that id.
    allowed: Result<(), ErrorCode>,
    /// Whether the client may write to any topic. Only an unknown topic id makes that matter.
    is_producer: Option<bool>,
    /// The partitions so far. `None` if the request has only one.
    named: Option<BTreeSet<TopicPartition>>,
    now: Wall,
    validator: Validator<'a, E>,
}

/// A topic that a request names.
#[derive(Clone, Copy)]
pub(super) struct Target<'a> {
    pub found: Result<&'a Arc<TopicImage>, ErrorCode>,
    /// Whether the client may write to it, or could if it existed.
    pub is_allowed: bool,
}

pub(super) struct Accepted {
    pub partition: TopicPartition,
    pub batch: Validated,
    pub writer: Option<Box<Writer>>,
    /// Set if the batch has a producer.
    pub client: Option<Client>,
    pub acks: Acks,
    /// Whether it goes to the source of a link.
    pub is_forwarded: bool,
}

impl<'a, E: Env> Intake<'a, E> {
    pub fn new(
        call: &Call<'a, E>,
        image: &'a Image,
        request: &ProduceRequest,
        began: Mono,
    ) -> Self {
        let transactional_id = request.transactional_id.clone().filter(|id| !id.is_empty());
        let is_single = matches!(&request.topic_data[..], [it] if it.partition_data.len() == 1);
        Intake {
            image,
            acks: match request.acks {
                0 => Some(Acks::None),
                1 => Some(Acks::Leader),
                -1 => Some(Acks::All),
                _ => None,
            },
            now: call.context.env.clock().wall(),
            allowed: (transactional_id.as_ref())
                .map_or(Ok(()), |id| call.access.check(Write, TransactionalId, id)),
            transactional_id,
            is_producer: None,
            named: (!is_single).then(BTreeSet::new),
            validator: Validator::new(call.context, call.peer.addr.ip(), began),
        }
    }

    pub fn topic(&mut self, call: &Call<'_, E>, data: &TopicProduceData) -> Target<'a> {
        let found = self.allowed.and_then(|()| match call.to.version {
            13.. => call.access.topic_by_id(Write, self.image, data.topic_id),
            _ => call.access.topic(Write, self.image, &data.name),
        });
        let is_allowed = match found {
            Ok(_) | Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => true,
            // Without a name, no rule could be checked.
            Err(ErrorCode::UNKNOWN_TOPIC_ID) => {
                *(self.is_producer).get_or_insert_with(|| call.access.allows_any(Write, Topic))
            }
            Err(_) => false,
        };
        Target { found, is_allowed }
    }

    /// Takes a batch through all checks, in the order that decides which error its client gets.
    pub async fn judge(
        &mut self,
        call: &mut Call<'_, E>,
        topic: Target<'_>,
        index: i32,
        bytes: &Bytes,
    ) -> Result<Accepted, Refusal> {
        let (partition, mut policy) =
            admit(call, self.image, topic, index, bytes, self.acks, self.now)?;
        self.name_once(partition)?;
        let is_forwarded =
            links::is_forwarded(self.image, topic.found?, index, bytes, &mut policy)?;
        let mut batch = self.validator.validate(call, bytes, &policy).await?;
        if let Ok(topic) = topic.found
            && let Some(depth) = self.image.schema_validation(topic)
        {
            batch =
                Box::pin((self.validator).check_schemas(call.context, topic, depth, batch)).await?;
        }
        if !is_forwarded && self.image.guards(&topic.found?.name) {
            let id = self.transactional_id.as_deref();
            Box::pin(schemas::check_writer(call, id, &batch)).await?;
        }
        Ok(Accepted {
            partition,
            is_forwarded,
            writer: self.writer_of(&batch, call.to.version)?,
            client: (batch.header.producer_id.0 >= 0).then(|| call.client()),
            batch,
            acks: self
                .acks
                .expect("batches are admitted only with valid acks"),
        })
    }

    /// Of two batches for one partition, the first is served and the second refused.
    fn name_once(&mut self, partition: TopicPartition) -> Result<(), ErrorCode> {
        let is_first = self.named.as_mut().is_none_or(|it| it.insert(partition));
        is_first.then_some(()).ok_or(ErrorCode::INVALID_REQUEST)
    }

    fn writer_of(&self, batch: &Validated, version: i16) -> Result<Option<Box<Writer>>, ErrorCode> {
        if !batch.header.attributes.is_transactional() {
            return Ok(None);
        }
        let id = self.transactional_id.clone();
        let id = id.ok_or(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)?;
        Ok(Some(Box::new(Writer::of_produce(
            id,
            &batch.header,
            version,
        ))))
    }
}
