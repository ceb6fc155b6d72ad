//! Pointers: round trips, damage, and that no client can produce one.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use bytes::Bytes;
use ottla_records::layout::{
    CRC_AT, compute_crc, set_base_offset, set_leader_epoch, set_log_append_time,
};
use ottla_records::pointer::{Location, POINTER_SIZE, Pointer};
use ottla_records::validate::Inspect;
use ottla_records::{Batch, BatchBuilder, BatchHeader, Codec, ProducePolicy, validate};
use proptest::collection::vec;
use proptest::prelude::*;
use types::{LeaderEpoch, Offset, TimestampMs, Uuid, Wall};

const NOW: Wall = Wall(1_800_000_000_000);

prop_compose! {
    /// A block that ends with a batch, and the pointer to that.
    fn stored()(
        codec in 0u8..5,
        values in vec(vec(any::<u8>(), 0..40), 1..4),
        before in vec(any::<u8>(), 0..100),
        (space, stamp, nonce, block_position, block_crc) in any::<([u8; 16], i64, u64, u32, u32)>(),
    ) -> (Vec<u8>, Pointer) {
        let mut builder = BatchBuilder::new(Codec::from_id(codec).unwrap());
        for value in &values {
            builder.append(NOW.into(), None, Some(value), &[]);
        }
        let batch = builder.build();
        let location = Location {
            space: Uuid(space),
            stamp,
            nonce,
            block_position,
            block_bytes: (before.len() + batch.len()) as u32,
            block_crc,
            position: before.len() as u32,
        };
        let header = BatchHeader::parse(&batch).unwrap();
        ([&before[..], &batch[..]].concat(), Pointer { header, location })
    }
}

fn resolved(pointer: &Pointer, block: Vec<u8>) -> Option<Vec<u8>> {
    let (head, records) = pointer.resolve(&Bytes::from(block))?;
    Some([&head[..], &records[..]].concat())
}

proptest! {
    #[test]
    fn a_pointer_gives_the_bytes_that_a_log_would_have(
        (mut block, mut pointer) in stored(),
        (offset, epoch, appended_later) in (0..1i64 << 60, 0..i32::MAX, any::<bool>()),
    ) {
        let position = pointer.location.position as usize;
        let mut batch = block[position..].to_vec();
        if appended_later {
            set_log_append_time(&mut block[position..], NOW.into());
            set_log_append_time(&mut batch, TimestampMs(NOW.0 + 300));
            pointer.header = BatchHeader::parse(&batch).unwrap();
        }
        let mut logged = pointer.encode().to_vec();
        for bytes in [&mut logged, &mut batch] {
            set_base_offset(bytes, Offset(offset));
            set_leader_epoch(bytes, LeaderEpoch(epoch));
        }
        let read = Pointer::decode(&logged).unwrap();
        prop_assert_eq!(read.location, pointer.location);
        prop_assert_eq!(resolved(&read, block), Some(batch));
    }

    #[test]
    fn a_cut_or_damaged_pointer_is_refused((_, pointer) in stored(), bit in 0..8) {
        let bytes = pointer.encode();
        prop_assert_eq!(Pointer::decode(&bytes), Some(pointer));
        for at in 0..POINTER_SIZE {
            prop_assert_eq!(Pointer::decode(&bytes[..at]), None);
        }
        for at in CRC_AT..POINTER_SIZE {
            let mut damaged = bytes.to_vec();
            damaged[at] ^= 1u8 << bit;
            prop_assert_eq!(Pointer::decode(&damaged), None);
        }
    }

    #[test]
    fn any_content_with_a_right_checksum_is_refused_or_understood(
        (block, pointer) in stored(),
        changes in vec((0..POINTER_SIZE, any::<u8>()), 1..6),
    ) {
        let mut bytes = pointer.encode().to_vec();
        changes.into_iter().for_each(|(at, byte)| bytes[at] = byte);
        let crc = compute_crc(&bytes);
        bytes[CRC_AT..CRC_AT + 4].copy_from_slice(&crc.to_be_bytes());
        if let Some(read) = Pointer::decode(&bytes) {
            prop_assert_eq!(&read.encode()[..], &bytes[..]);
            if let Some(batch) = resolved(&read, block) {
                prop_assert_eq!(Batch::parse(&batch.into()).unwrap().verify_crc(), Ok(()));
            }
        }
    }

    #[test]
    fn no_client_can_produce_a_pointer((_, pointer) in stored()) {
        for inspect in [Inspect::Always, Inspect::WhenNeeded] {
            let policy = ProducePolicy { inspect, ..ProducePolicy::new(NOW) };
            prop_assert!(validate(pointer.encode(), &policy).is_err());
        }
    }
}
