//! Which objects a head needs, and whether they are sound. These reads use no cache, because each index
//! is read once.

use std::collections::BTreeSet;

use metadata::bucket::Head;
use types::{Offset, TopicPartition};

use crate::format::{Block, Extent, Footer, Manifest, Page};
use crate::key::ObjectKey;
use crate::{Bucket, Part, TierError};

/// What a head names.
#[derive(Clone, Debug, Default)]
pub struct Inventory {
    pub keys: BTreeSet<ObjectKey>,
    /// The chunks with records from the head's start on, in order.
    pub chunks: Vec<Extent>,
}

impl Inventory {
    /// # Errors
    /// The store fails, or the manifest or a page is missing, damaged, or contradicts the head.
    pub async fn of(
        bucket: &Bucket,
        partition: TopicPartition,
        head: &Head,
    ) -> Result<Inventory, TierError> {
        let mut all = Inventory::default();
        let Some(part) = head.manifest.map(|it| Part::manifest(partition, it)) else {
            return Ok(all);
        };
        all.keys.insert(part.key);
        // Without records it names no other object, so its loss is no error.
        if !head.has_records() {
            return Ok(all);
        }
        let manifest = bucket.read(part, Manifest::decode).await?;
        for page in Extent::from_offset(&manifest.pages, head.start) {
            let part = Part::page(partition, page);
            all.keys.insert(part.key);
            all.add(
                partition,
                &bucket.read(part, Page::decode).await?.chunks,
                head.start,
            );
        }
        all.add(partition, &manifest.chunks, head.start);
        let is_whole = match (all.chunks.first(), all.chunks.last()) {
            (Some(first), Some(last)) => first.from <= head.start && last.end == head.end,
            _ => false,
        };
        match is_whole && all.chunks.is_sorted_by(|a, b| a.end.position() == b.from) {
            true => Ok(all),
            false => Err(part.inconsistent()),
        }
    }

    fn add(&mut self, partition: TopicPartition, chunks: &[Extent], start: Offset) {
        let chunks = Extent::from_offset(chunks, start);
        (self.keys).extend(chunks.iter().map(|it| Part::footer(partition, it).key));
        self.chunks.extend(chunks);
    }
}

/// Reads the footer of a chunk, and with `is_deep` all its batches.
///
/// # Errors
/// The store fails, or the chunk is missing or damaged.
pub async fn verify_chunk(
    bucket: &Bucket,
    partition: TopicPartition,
    chunk: &Extent,
    is_deep: bool,
) -> Result<(), TierError> {
    let part = Part::footer(partition, chunk);
    let footer = bucket.read(part, Footer::decode).await?;
    if footer.blocks.last().is_none_or(|it| it.end != chunk.end) {
        return Err(part.inconsistent());
    }
    for block in footer.blocks.iter().filter(|_| is_deep) {
        (bucket.read(Part::block(partition, chunk, block), Block::decode)).await?;
    }
    Ok(())
}
