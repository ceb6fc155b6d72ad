//! Batches whose header has a wrong maximum timestamp. The broker must correct it.
//!
//! Each has the size and the true maximum of an honest batch, so a schedule does not depend on
//! which one is sent.

use bytes::{Bytes, BytesMut};
use env::entropy::ChaCha8Rng;
use records::BatchBuilder;
use records::layout::set_max_timestamp;
use types::TimestampMs;
use world::seed::Draw;

/// A larger timestamp delta needs a second byte.
const DELTA_MS_MAX: u64 = 63;

/// A batch of `values` as old versions of Sarama send it.
pub(super) fn without_maximum(empty: &BatchBuilder, values: &[Bytes], now: TimestampMs) -> Bytes {
    with_maximum(build(empty, values, now, now), TimestampMs::NONE)
}

/// A batch of `values` whose maximum is right, too high or too low.
pub(super) fn draw(
    dice: &mut ChaCha8Rng,
    empty: &BatchBuilder,
    values: &[Bytes],
    now: TimestampMs,
) -> Bytes {
    let honest = build(empty, values, now, now);
    let error_ms = dice.between(1, DELTA_MS_MAX) as i64;
    match dice.below(4) {
        0 => honest,
        1 => with_maximum(honest, TimestampMs(now.0.saturating_add(error_ms * 1_000))),
        // Like kafkajs, which leaves out the records that get the present time.
        _ if values.len() > 1 && now.0 > error_ms => {
            let first = TimestampMs(now.0 - error_ms);
            let spread = build(empty, values, first, now);
            match spread.len() == honest.len() {
                true => with_maximum(spread, first),
                false => honest,
            }
        }
        _ => honest,
    }
}

/// The first record has the time `first`, and the others have `rest`.
fn build(empty: &BatchBuilder, values: &[Bytes], first: TimestampMs, rest: TimestampMs) -> Bytes {
    let mut batch = empty.clone();
    for value in values {
        let time = if batch.is_empty() { first } else { rest };
        batch.append(time, None, Some(value), &[]);
    }
    batch.build()
}

fn with_maximum(batch: Bytes, maximum: TimestampMs) -> Bytes {
    let mut bytes = BytesMut::from(batch);
    set_max_timestamp(&mut bytes, maximum);
    bytes.freeze()
}
