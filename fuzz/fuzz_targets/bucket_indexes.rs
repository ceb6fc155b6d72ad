//! The footers and blocks of chunks, manifests and their pages. What decodes must survive encoding, and a read
//! of a block must give whole batches.
#![no_main]

use bytes::Bytes;
use tier::format::{Block, Footer, Manifest, Page};
use types::Offset;

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    let bytes = Bytes::copy_from_slice(data);
    if let Some(footer) = Footer::decode(bytes.clone()) {
        assert_eq!(footer.encode(), data);
    }
    if let Some(page) = Page::decode(bytes.clone()) {
        assert_eq!(page.encode(), data);
    }
    if let Some(manifest) = Manifest::decode(bytes.clone()) {
        assert_eq!(Manifest::decode(manifest.encode()), Some(manifest));
    }
    if let Some(block) = Block::decode(bytes) {
        let (batches, ..) = block.select(Offset(1)..Offset(i64::MAX), data.len() / 2, true);
        assert!(Block::decode(batches).is_some());
    }
});
