//! Waits at the end of a partition, and notes its last stable offset at each new high watermark. A fetch
//! at a random time seldom meets a high watermark that stands just before a marker.

use client::TopicPartition as Place;

use super::wire::Wire;
use super::{Actor, INPUT};

const WAIT_MS: i32 = 500;

pub(super) async fn run(actor: &Actor<'_>) {
    let (mut wire, at, mut end) = (Wire::new(actor), Place::new(INPUT, 0), 0);
    while !actor.is_draining() {
        match wire.bounds_after(&at, end, WAIT_MS).await {
            Ok(bounds) => {
                actor.note_bounds(&at, bounds);
                end = bounds.high_watermark;
            }
            Err(error) => {
                end = 0;
                actor.back_off(&error).await;
            }
        }
    }
}
