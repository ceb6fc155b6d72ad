//! Tests of the formats and the cache. The simulator checks uploads, compaction and sweeps in a cluster.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod formats;
mod reads;
mod sweeps;
mod tails;

use bytes::Bytes;
use metadata::bucket::ObjectId;
use ottla_tier::format::{Chunk, ChunkBuilder};
use records::{BatchBuilder, Codec};
use types::{LeaderEpoch, Offset, TimestampMs, Wall};

/// A batch of one record, whose time is its offset.
fn batch(offset: i64, value_bytes: usize) -> Bytes {
    let mut batch = BatchBuilder::new(Codec::None)
        .base_offset(Offset(offset))
        .leader_epoch(LeaderEpoch(0));
    batch.append(TimestampMs(offset), None, Some(&vec![7; value_bytes]), &[]);
    batch.build()
}

/// A chunk with a batch for each size.
fn chunk(from: i64, sizes: &[usize], block_bytes: usize) -> Chunk {
    let mut builder = ChunkBuilder::new(Offset(from), 0, block_bytes);
    for (offset, size) in (from..).zip(sizes) {
        builder.add(&[batch(offset, *size)], &[]).unwrap();
    }
    let id = ObjectId {
        nonce: from.cast_unsigned(),
        ..ObjectId::default()
    };
    builder.finish(id, Wall(i64::MAX)).unwrap()
}
