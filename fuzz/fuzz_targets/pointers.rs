//! A pointer of a diskless topic, and the block that it names. The target corrects the pointer's checksum. A
//! pointer that decodes must survive encoding, and resolve only to a batch with its own header and size.
//!
//! Input: pointer, block.
#![no_main]

use bytes::Bytes;
use records::pointer::{POINTER_SIZE, Pointer};
use records::{BatchHeader, crc32c};

/// Where a batch has its checksum, which covers all that follows.
const CRC: std::ops::Range<usize> = 17..21;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let _ = Pointer::decode(data);
    let Some((stored, block)) = data.split_at_checked(POINTER_SIZE) else {
        return;
    };
    let mut stored = stored.to_vec();
    let crc = crc32c(&stored[CRC.end..]);
    stored[CRC].copy_from_slice(&crc.to_be_bytes());
    let Some(pointer) = Pointer::decode(&stored) else {
        return;
    };
    assert_eq!(Pointer::decode(&pointer.encode()), Some(pointer));
    if let Some((head, records)) = pointer.resolve(&Bytes::copy_from_slice(block)) {
        assert_eq!(BatchHeader::parse(&head).ok(), Some(pointer.header));
        assert_eq!(head.len() + records.len(), pointer.header.total_size());
    }
});
