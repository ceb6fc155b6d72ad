//! A slow client is served while the node has room, as in Kafka.

use broker::Limits;
use protocol::{FetchRequest, ProduceRequest, Str};

use crate::answers::produce;
use crate::site::{Site, Wire, await_a_record, crowded, frame, limits, narrow, pause};

const TOPIC: Str = Str::from_static("orders");
const BYTES: usize = 600_000;

/// Whether a client is served that pauses in the head of a request, in its body, and before it reads an answer.
fn served_after(limits: Limits, pause_ms: i64) -> [bool; 3] {
    Site::with(narrow(), limits, &[]).client(move |env| async move {
        let request = produce(&TOPIC, BYTES);
        let pause_at = async |place: usize| {
            let (mut wire, bytes) = (Wire::connect(&env).await, frame(&request, 12));
            wire.send(&bytes[..place]).await;
            wire.pause(pause_ms).await;
            wire.send(&bytes[place..]).await;
            wire.answer::<ProduceRequest>(12, 5_000).await.is_some()
        };
        Wire::connect(&env).await.create(&TOPIC, 1).await;
        pause(&env, 1_000).await;
        let (head, body) = (pause_at(6).await, pause_at(BYTES).await);
        let mut wire = Wire::connect(&env).await;
        wire.call(&request, 12).await;
        wire.send(&frame(&await_a_record(&TOPIC, 0), 12)).await;
        wire.pause(pause_ms).await;
        [
            head,
            body,
            wire.answer::<FetchRequest>(12, 5_000).await.is_some(),
        ]
    })
}

#[test]
pub fn a_client_may_pause_for_ten_minutes() {
    let never_idle = Limits {
        connection_idle_ms_max: 86_400_000,
        ..limits()
    };
    assert_eq!(served_after(limits(), 590_000), [true; 3]);
    assert_eq!(served_after(never_idle, 610_000), [false; 3]);
}

#[test]
pub fn it_may_not_keep_a_slot_or_memory_that_is_scarce() {
    let small = Limits {
        queued_request_bytes_max: 3 * BYTES,
        ..limits()
    };
    let one_per_address = Limits {
        connections_per_ip_max: 1,
        ..limits()
    };
    assert_eq!(served_after(one_per_address, 130_000), [false; 3]);
    assert_eq!(served_after(crowded(), 130_000), [false; 3]);
    assert_eq!(served_after(small, 130_000), [true, false, false]);
}
