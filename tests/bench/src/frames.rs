//! Requests that are encoded once and sent many times. They use the last versions without tagged
//! fields, because the important fields of the responses are then at fixed positions.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Result, bail};
use bytes::{Buf as _, Bytes};
use protocol::fetch_request::{FetchPartition, FetchTopic};
use protocol::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::{FetchRequest, ProduceRequest, Records, Str, encode_request};
use records::{BatchBuilder, Codec};
use types::TimestampMs;

use crate::rows::Shape;

const PRODUCE_VERSION: i16 = 8;
const FETCH_VERSION: i16 = 11;

#[derive(Clone, Debug)]
pub(crate) struct Produce {
    pub(crate) request: Bytes,
    /// The size of all record values.
    pub(crate) value_bytes: usize,
    /// The position of the error code in the response.
    error_at: usize,
}

impl Produce {
    pub(crate) fn new(topic: &str, partition: i32, shape: Shape, acks: i16) -> Result<Produce> {
        let batch = batch(shape)?;
        let records = usize::try_from(batch.count())?;
        let request = produce(topic, partition, batch, acks);
        let chunks = encode_request(7, Some("ottla-bench"), &request, PRODUCE_VERSION)?;
        Ok(Produce {
            request: Bytes::from(chunks.concat()),
            value_bytes: records * shape.record_bytes,
            error_at: 4 + 4 + 4 + 2 + topic.len() + 4 + 4,
        })
    }

    /// The size of the response at the start of `bytes`. `None` if it is incomplete.
    pub(crate) fn answer(&self, bytes: &[u8]) -> Result<Option<usize>> {
        let Some(size) = bytes.first_chunk::<4>() else {
            return Ok(None);
        };
        let size = 4 + usize::try_from(i32::from_be_bytes(*size))?;
        if bytes.len() < size {
            return Ok(None);
        }
        if size < self.error_at + 2 {
            bail!("{size} bytes are not a Produce response");
        }
        let error = i16::from_be_bytes([bytes[self.error_at], bytes[self.error_at + 1]]);
        if error != 0 {
            bail!("a produce request was refused: {}", types::ErrorCode(error));
        }
        Ok(Some(size))
    }
}

pub(crate) fn batch(shape: Shape) -> Result<BatchBuilder> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_millis();
    let now = TimestampMs(i64::try_from(now)?);
    let value = text(shape.record_bytes);
    let mut batch = BatchBuilder::new(Codec::None);
    loop {
        batch.append(now, None, Some(&value), &[]);
        if batch.size_with(now, None, Some(&value), &[]) > shape.batch_bytes {
            return Ok(batch);
        }
    }
}

pub(crate) fn produce(
    topic: &str,
    partition: i32,
    batch: BatchBuilder,
    acks: i16,
) -> ProduceRequest {
    ProduceRequest {
        transactional_id: None,
        acks,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: Str::from(topic),
            partition_data: vec![PartitionProduceData {
                index: partition,
                records: Some(Records::from(batch.build())),
            }],
            ..Default::default()
        }],
    }
}

/// Random printable bytes.
fn text(len: usize) -> Vec<u8> {
    let mut state = 0x2545_F491_4F6C_DD1Du64;
    let next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        b' ' + (state % 95) as u8
    };
    std::iter::repeat_with(next).take(len).collect()
}

/// A Fetch request for up to `bytes` of each partition. `offsets` has the offset of each partition.
pub(crate) fn fetch(topic: &str, offsets: &[i64], bytes: i32) -> Result<Bytes> {
    let partitions = (0..)
        .zip(offsets)
        .map(|(partition, offset)| FetchPartition {
            partition,
            current_leader_epoch: -1,
            fetch_offset: *offset,
            last_fetched_epoch: -1,
            log_start_offset: -1,
            partition_max_bytes: bytes,
            ..Default::default()
        });
    let request = FetchRequest {
        replica_id: -1,
        max_wait_ms: 500,
        min_bytes: 1,
        // As consumers have it by default.
        max_bytes: 50 << 20,
        session_epoch: -1,
        topics: vec![FetchTopic {
            topic: Str::from(topic),
            partitions: partitions.collect(),
            ..Default::default()
        }],
        ..Default::default()
    };
    let chunks = encode_request(7, Some("ottla-bench"), &request, FETCH_VERSION)?;
    Ok(Bytes::from(chunks.concat()))
}

/// Reads a response to [`fetch`] without its size. Advances `offsets`, and returns the number of records.
pub(crate) fn fetched(mut answer: &[u8], offsets: &mut [i64]) -> Result<usize> {
    let answer = &mut answer;
    let (_correlation_id, _throttle_ms) = (answer.try_get_i32()?, answer.try_get_i32()?);
    let (error, _session) = (answer.try_get_i16()?, answer.try_get_i32()?);
    refused(error)?;
    let mut count = 0;
    for _topic in 0..answer.try_get_i32()? {
        let name = usize::try_from(answer.try_get_i16()?)?;
        skip(answer, name)?;
        for _partition in 0..answer.try_get_i32()? {
            let index = usize::try_from(answer.try_get_i32()?)?;
            refused(answer.try_get_i16()?)?;
            // High watermark, last stable offset, log start.
            skip(answer, 24)?;
            let aborted = usize::try_from(answer.try_get_i32()?.max(0))?;
            // The aborted transactions and the preferred replica.
            skip(answer, aborted * 16 + 4)?;
            let len = usize::try_from(answer.try_get_i32()?.max(0))?;
            let records = skip(answer, len)?;
            let Some(offset) = offsets.get_mut(index) else {
                bail!("partition {index} was not asked for");
            };
            let next = after(records).unwrap_or(*offset);
            count += usize::try_from(next - *offset)?;
            *offset = next;
        }
    }
    Ok(count)
}

fn refused(error: i16) -> Result<()> {
    match error {
        0 => Ok(()),
        _ => bail!("a fetch was refused: {}", types::ErrorCode(error)),
    }
}

fn skip<'a>(answer: &mut &'a [u8], len: usize) -> Result<&'a [u8]> {
    let Some((skipped, rest)) = answer.split_at_checked(len) else {
        bail!("a fetch was cut short");
    };
    *answer = rest;
    Ok(skipped)
}

/// The offset after the last complete batch.
fn after(mut records: &[u8]) -> Option<i64> {
    let mut next = None;
    while let Some((head, _)) = records.split_first_chunk::<61>() {
        let batch_len = 12 + i32::from_be_bytes([head[8], head[9], head[10], head[11]]) as usize;
        let Some(rest) = records.get(batch_len..) else {
            break;
        };
        let base = i64::from_be_bytes(*head.first_chunk().expect("61 bytes"));
        let delta = i32::from_be_bytes([head[23], head[24], head[25], head[26]]);
        next = Some(base + i64::from(delta) + 1);
        records = rest;
    }
    next
}
