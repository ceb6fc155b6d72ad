//! Applies `retention.ms` and `retention.bytes` to the chunks of a partition. Only whole chunks go, the oldest
//! first. Records that are not uploaded yet count for the size, but stay.

use metadata::bucket::{Head, HeadChange};
use types::{TopicPartition, Wall};

use crate::format::{Extent, Page};
use crate::{Cache, Part, TierError};

pub struct Retention {
    /// `None` means no limit.
    pub ms: Option<i64>,
    pub bytes: Option<u64>,
    /// The size of the records after the last chunk.
    pub untiered_bytes: u64,
    pub now: Wall,
}

impl Retention {
    /// Whether an extent can go, if the chunks from it on have `bytes`.
    fn drops(&self, extent: &Extent, bytes: u64) -> bool {
        let rest = bytes.saturating_sub(extent.bytes) + self.untiered_bytes;
        self.bytes.is_some_and(|limit| rest >= limit)
            || (self.ms).is_some_and(|ms| self.now.0.saturating_sub(extent.newest.0) > ms)
    }
}

impl Cache {
    /// The change that retention needs, or that corrects the size in the head. While the store fails, this
    /// takes for ever.
    ///
    /// # Errors
    /// The manifest or its first page is missing or damaged.
    pub async fn retain(
        &self,
        partition: TopicPartition,
        head: &Head,
        retention: &Retention,
    ) -> Result<Option<HeadChange>, TierError> {
        let manifest = self
            .wait(|it| self.manifest_of(partition, head, it))
            .await?;
        let sum = |extents: &[Extent]| extents.iter().map(|it| it.bytes).sum::<u64>();
        let mut pages = Extent::from_offset(&manifest.pages, head.start).iter();
        let mut start = head.start;
        let bytes = loop {
            let page = match pages.next().map(|it| Part::page(partition, it)) {
                Some(part) => Some(self.wait(|it| self.index::<Page>(part, it)).await?),
                None => None,
            };
            let (chunks, later) = match &page {
                Some(page) => (&page.chunks, sum(pages.as_slice()) + sum(&manifest.chunks)),
                None => (&manifest.chunks, 0),
            };
            let mut chunks = Extent::from_offset(chunks, start);
            let mut bytes = sum(chunks) + later;
            while let [oldest, rest @ ..] = chunks
                && retention.drops(oldest, bytes)
            {
                (start, bytes, chunks) = (oldest.end.position(), bytes - oldest.bytes, rest);
            }
            if !chunks.is_empty() || page.is_none() {
                break bytes;
            }
        };
        Ok(
            ((start, bytes) != (head.start, head.bytes)).then_some(HeadChange::Trim {
                start,
                version: head.version,
                bytes,
            }),
        )
    }
}
