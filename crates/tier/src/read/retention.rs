//! Applies `retention.ms` and `retention.bytes` to the chunks of a partition. Only whole chunks go, the oldest
//! first. Records that are not uploaded yet count for the size, and their leader's log applies the limits to them.

use metadata::bucket::{Head, HeadChange};
use types::{Offset, TopicPartition, Wall};

use crate::format::{Extent, Manifest, Page};
use crate::{Cache, Part, TierError};

pub struct Retention {
    /// `None` means no limit.
    pub ms: Option<i64>,
    pub bytes: Option<u64>,
    /// About the size of the records after the last chunk.
    pub untiered_bytes: u64,
    /// They have at least this size. Retention deletes nothing on an estimate.
    pub untiered_bytes_min: u64,
    pub now: Wall,
    pub local: LocalRetention,
}

/// What the disks promise to keep, and what they have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LocalRetention {
    pub ms: Option<i64>,
    pub bytes: Option<u64>,
    /// Each replica has the records from here on.
    pub start: Offset,
}

impl Retention {
    /// Whether an extent can go, if the chunks from it on have `bytes`.
    fn drops(&self, extent: &Extent, bytes: u64) -> bool {
        self.exceeds(
            (self.ms, self.bytes),
            extent,
            bytes + self.untiered_bytes_min,
        )
    }

    /// `bytes` is the size of the records from the extent on, in both tiers.
    fn exceeds(&self, limits: (Option<i64>, Option<u64>), extent: &Extent, bytes: u64) -> bool {
        let rest = bytes.saturating_sub(extent.bytes);
        limits.1.is_some_and(|limit| rest >= limit)
            || (limits.0).is_some_and(|ms| self.now.0.saturating_sub(extent.newest.0) > ms)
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
        let at_stake = self
            .at_stake(partition, &manifest, start, retention)
            .await?;
        let is_news = (start, bytes, at_stake) != (head.start, head.bytes, head.at_stake);
        Ok(is_news.then_some(HeadChange::Trim {
            start,
            version: head.version,
            bytes,
            at_stake,
        }))
    }

    /// See [`Head::at_stake`]. It counts whole chunks, because segments end elsewhere.
    async fn at_stake(
        &self,
        partition: TopicPartition,
        manifest: &Manifest,
        start: Offset,
        retention: &Retention,
    ) -> Result<i64, TierError> {
        let local = retention.local;
        let mut extents = manifest.pages.clone();
        // Only one page can have chunks on both sides of the start of the disks.
        let at = extents.partition_point(|it| it.end.position() <= local.start);
        if let Some(page) = extents
            .get(at)
            .filter(|it| it.from.max(start) < local.start)
        {
            let chunks = self.chunks_of(partition, &[*page]).await?;
            extents.splice(at..=at, chunks);
        }
        extents.extend(&manifest.chunks);
        let (mut bytes, mut at_stake) = (retention.untiered_bytes, 0);
        for extent in Extent::from_offset(&extents, start).iter().rev() {
            bytes += extent.bytes;
            if extent.end.position() <= local.start
                && !retention.exceeds((local.ms, local.bytes), extent, bytes)
            {
                at_stake += extent.end.0 - extent.from.max(start).0;
            }
        }
        Ok(at_stake)
    }
}
