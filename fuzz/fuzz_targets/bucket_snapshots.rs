//! A snapshot of the metadata, or of the offsets of groups. The target appends the checksum. What decodes
//! must survive encoding, and a restore from it must not panic.
#![no_main]

use bytes::Bytes;
use tier::format::offsets;
use tier::format::snapshot::{decode, encode};
use types::{BrokerId, Uuid};

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let sealed = Bytes::from([data, &records::crc32c(data).to_be_bytes()].concat());
    if let Some(groups) = offsets::decode(sealed.clone()) {
        assert_eq!(offsets::encode(&groups), sealed);
    }
    let Some(image) = decode(sealed) else {
        return;
    };
    let encoded = encode(&image);
    let again = decode(encoded.clone()).expect("a snapshot of a valid image decodes");
    assert_eq!(encode(&again), encoded);
    let _ = tier::restore::image(&image, Uuid([1; 16]).into(), BrokerId(1), Uuid([2; 16]));
});
