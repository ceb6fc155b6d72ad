//! The checks of a batch that need no state of its partition.

use std::net::IpAddr;

use bytes::Bytes;
use env::{Either, Env, race};
use flow::slice::TimeSlice;
use flow::wait::until;
use metadata::{Image, SchemaValidation, TopicImage};
use partition::Acks;
use records::validate::{
    Inspect, ProducePolicy, RejectReason, Rejection, is_compressed, quick_bytes_max,
};
use records::{BatchHeader, Validated};
use shard::{ShardMessage, policy};
use types::{ErrorCode, Mono, PartitionIndex, TopicPartition, Uuid};

use super::intake::Target;
use crate::admission::credits::PATIENCE_MS;
use crate::admission::decompressors::Decompressors;
use crate::api::Call;
use crate::context::Context;
use crate::guard::with_partition;

/// As in Kafka, a client with this id may write to the topics that the cluster itself maintains.
pub(super) const ADMIN_CLIENT: &str = "__admin_client";
/// An answer names so many invalid records at most.
const RECORD_ERRORS_MAX: usize = 1_000;

pub(super) struct Refusal {
    pub code: ErrorCode,
    pub message: Option<String>,
    pub record_errors: Vec<(i32, String)>,
}

impl Refusal {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Refusal {
        Refusal {
            message: Some(message.into()),
            ..code.into()
        }
    }
}

impl From<ErrorCode> for Refusal {
    fn from(code: ErrorCode) -> Self {
        Refusal {
            code,
            message: None,
            record_errors: Vec::new(),
        }
    }
}

/// Notes that a batch has arrived, and checks that its client can append to the partition now.
/// Returns the rules for the batch.
pub(super) fn admit<E: Env>(
    call: &Call<'_, E>,
    image: &Image,
    Target {
        found: topic,
        is_allowed,
    }: Target<'_>,
    index: i32,
    bytes: &[u8],
    acks: Option<Acks>,
    now: types::Wall,
) -> Result<(TopicPartition, ProducePolicy), Refusal> {
    if is_allowed && let Ok(header) = BatchHeader::parse(bytes) {
        let (context, topic) = (call.context, topic.map_or(Uuid::ZERO, |topic| topic.id));
        (context.shards.first_batches).arrived(
            context.env.clock(),
            image.broker_config().producer_id_expiration_ms.into(),
            topic,
            PartitionIndex(index),
            &header,
        );
    }
    let topic = with_partition(topic, index)?;
    let partition = TopicPartition::new(topic.id, index);
    if acks.is_none() {
        return Err(ErrorCode::INVALID_REQUIRED_ACKS.into());
    }
    if topic.is_internal() && call.client_id.as_deref() != Some(ADMIN_CLIENT) {
        return Err(Refusal::new(
            ErrorCode::INVALID_TOPIC_EXCEPTION,
            format!("Cannot append to internal topic {}", topic.name),
        ));
    }
    let limit = call.context.config.limits.decompressed_bytes_max;
    if call.context.shards.logs.placement().is_full(partition) {
        // If the queue is full, the producer's next try tells the shard.
        let shard = call.context.shards.queue_of(&partition);
        let _ = shard.try_send(ShardMessage::RefusedForRoom(partition));
        return Err(Refusal::new(
            ErrorCode::KAFKA_STORAGE_ERROR,
            "The disk is nearly full",
        ));
    }
    let mut policy = policy::produce(&topic.config, call.to.version, now, limit);
    if is_compressed(bytes) && image.trusts_compressed_batches(topic) {
        policy.inspect = Inspect::WhenNeeded;
    }
    Ok((partition, policy))
}

/// Validates the batches of one request. A batch of some kilobytes can have a hundred megabytes of
/// records, so the size of the request limits neither the memory nor the time that this takes.
pub(super) struct Validator<'a, E: Env> {
    slice: TimeSlice<'a, E>,
    /// The end of waits for memory.
    deadline: Mono,
    /// By how much the batches have grown in the `compression.type` of their topics.
    growth: usize,
    record_errors: usize,
}

impl<'a, E: Env> Validator<'a, E> {
    pub fn new(context: &'a Context<E>, client: IpAddr, began: Mono) -> Self {
        Validator {
            slice: context.admission.time_slice(client),
            deadline: began.after_ms(PATIENCE_MS),
            growth: 0,
            record_errors: 0,
        }
    }

    /// Adds the growth of the batch to the memory of the request, and waits for that memory.
    pub async fn validate(
        &mut self,
        call: &mut Call<'_, E>,
        bytes: &Bytes,
        policy: &ProducePolicy,
    ) -> Result<Validated, Refusal> {
        let try_again = |why: &str| {
            let message = format!("{why}. Send this batch again, in a smaller request.");
            Err(Refusal::new(ErrorCode::KAFKA_STORAGE_ERROR, message))
        };
        if self.slice.used.as_millis() as i64 >= PATIENCE_MS {
            return try_again("The earlier batches of the request took too long");
        }
        // One request at a time may exceed the node's memory, so it needs a limit of its own.
        let limits = &call.context.config.limits;
        if self.growth > limits.decompressed_bytes_max {
            return try_again("The request grows too much in the compression.type of its topics");
        }
        let held = call.held.bytes();
        let result = loop {
            let (env, policy) = (&call.context.env, *policy);
            let is_forced = env.buggify("batch is checked on another thread");
            let pool = &call.context.admission.decompressors;
            let checked = match validate_quickly(pool, bytes, &policy).filter(|_| !is_forced) {
                Some(checked) => checked,
                None => {
                    let (pool, batch) = (pool.clone(), bytes.clone());
                    let check = move |limit| validate_within(&pool, &batch, &policy, limit);
                    let limit = policy.max_decompressed_bytes;
                    Box::pin(self.slice.run_codec(limit, check, has_codec_failed)).await
                }
            };
            let batch = match checked {
                Ok(batch) => batch,
                Err(rejection) => break Err(self.refusal(rejection)),
            };
            let growth = batch.bytes.len().saturating_sub(bytes.len());
            if growth == 0 || call.held.try_grow(held + growth) {
                self.growth += growth;
                break Ok(batch);
            }
            // Thousands of requests can wait here, so the batch is made again afterwards.
            drop(batch);
            let too_late = until(&call.context.env, Some(self.deadline));
            if let Either::Second(()) =
                Box::pin(race(call.held.grow(held + growth), too_late)).await
            {
                break try_again("The memory for requests (queued.max.request.bytes) is used up");
            }
        };
        self.slice.yield_if_due().await;
        result
    }

    /// Applies `ottla.schema.validation` to a batch that has passed [`Validator::validate`].
    pub async fn check_schemas(
        &mut self,
        context: &Context<E>,
        topic: &TopicImage,
        depth: SchemaValidation,
        batch: Validated,
    ) -> Result<Validated, Refusal> {
        let checked = super::schemas::check(context, &mut self.slice, &topic.name, depth, &batch);
        let mut checked = checked.await;
        if let Err(Refusal { record_errors, .. }) = &mut checked {
            record_errors.truncate(RECORD_ERRORS_MAX - self.record_errors);
            self.record_errors += record_errors.len();
        }
        self.slice.yield_if_due().await;
        checked.map(|()| batch)
    }

    fn refusal(&mut self, rejection: Rejection) -> Refusal {
        let errors = rejection.record_errors.iter();
        let errors = errors.take(RECORD_ERRORS_MAX - self.record_errors);
        self.record_errors += errors.len();
        Refusal {
            record_errors: errors
                .map(|it| (it.batch_index, it.message.clone()))
                .collect(),
            ..Refusal::new(rejection.error, rejection.message)
        }
    }
}

type Checked = Result<Validated, Rejection>;

/// `None` if a codec may need long for the batch.
fn validate_quickly(
    pool: &Decompressors,
    bytes: &Bytes,
    policy: &ProducePolicy,
) -> Option<Checked> {
    let limit = quick_bytes_max(bytes, policy)?;
    Some(validate_within(pool, bytes, policy, limit)).filter(|it| !has_codec_failed(it))
}

fn validate_within(
    pool: &Decompressors,
    bytes: &Bytes,
    policy: &ProducePolicy,
    decompressed_max: usize,
) -> Checked {
    let policy = ProducePolicy {
        max_decompressed_bytes: policy.max_decompressed_bytes.min(decompressed_max),
        ..*policy
    };
    pool.validate(bytes.clone(), &policy)
}

fn has_codec_failed(checked: &Checked) -> bool {
    matches!(checked, Err(it) if it.reason == RejectReason::Compression)
}
