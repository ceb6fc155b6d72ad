//! Searches by time in the bucket. Pages, chunks and blocks each state their largest timestamp, so a search
//! usually downloads one of each. A header can overstate its time, and its latest record can be deleted,
//! so a search goes on until no extent can have a better record.

use std::cmp::Reverse;
use std::ops::Range;
use std::sync::Arc;

use metadata::bucket::Head;
use records::Batches;
use storage::read::time_lookup::{Wanted, latest};
use storage::{TimestampOffset, Yield};
use types::{Offset, TimestampMs, TopicPartition};

use crate::format::{Extent, Footer, Page};
use crate::{Cache, Part, TierError};

#[derive(Clone, Copy, Debug)]
pub enum TimeGoal {
    /// The first record with this time or a later one.
    Since(TimestampMs),
    /// The first record with the largest time.
    Latest,
}

pub struct TieredSearch {
    pub cache: Arc<Cache>,
    pub partition: TopicPartition,
    pub head: Head,
    /// The records that the disks lack.
    pub offsets: Range<Offset>,
    pub goal: TimeGoal,
    pub decompressed_bytes_max: usize,
}

enum Place {
    Manifest,
    Page(Extent),
    Chunk(Extent),
    Block(Part),
}

/// A place, and the best record that it could have.
struct Candidate {
    place: Place,
    offsets: Range<Offset>,
    max_timestamp: TimestampMs,
}

impl TieredSearch {
    /// Returns the better one of `local` and of what the bucket has. While the store fails, that takes for ever.
    ///
    /// # Errors
    /// An object that can have the record is missing or damaged.
    pub async fn run(
        &self,
        local: Option<TimestampOffset>,
        slice: &mut impl Yield,
    ) -> Result<Option<TimestampOffset>, TierError> {
        let mut best = local;
        let mut candidates = vec![Candidate {
            place: Place::Manifest,
            offsets: self.head.start..self.head.end.position(),
            max_timestamp: self.head.max_timestamp,
        }];
        while let Some(candidate) = candidates.pop() {
            if !self.can_beat(&candidate, best) {
                continue;
            }
            let Place::Block(part) = candidate.place else {
                let mut inner = self.inside(&candidate.place).await?;
                // The most promising one comes last, because it is taken first.
                match self.goal {
                    TimeGoal::Since(_) => inner.reverse(),
                    TimeGoal::Latest => {
                        inner.sort_by_key(|it| (it.max_timestamp, Reverse(it.offsets.start)))
                    }
                }
                candidates.extend(inner);
                continue;
            };
            best = self.search_block(part, best, slice).await?;
        }
        Ok(best)
    }

    fn can_beat(&self, it: &Candidate, best: Option<TimestampOffset>) -> bool {
        let is_earlier = best.is_none_or(|best| it.offsets.start < best.offset);
        let overlaps = it.offsets.start < self.offsets.end && self.offsets.start < it.offsets.end;
        overlaps
            && match (self.goal, best) {
                (TimeGoal::Since(time), _) => it.max_timestamp >= time && is_earlier,
                (TimeGoal::Latest, None) => it.max_timestamp.0 >= 0,
                (TimeGoal::Latest, Some(best)) => {
                    (it.max_timestamp, is_earlier) > (best.timestamp, false)
                }
            }
    }

    /// The parts of a manifest, a page or a chunk, in the order of their offsets.
    async fn inside(&self, place: &Place) -> Result<Vec<Candidate>, TierError> {
        let (cache, partition) = (&self.cache, self.partition);
        let all = |extents: &[Extent], place: fn(Extent) -> Place| {
            Vec::from_iter(extents.iter().map(|it| Candidate {
                place: place(*it),
                offsets: it.from..it.end.position(),
                max_timestamp: it.max_timestamp,
            }))
        };
        Ok(match place {
            Place::Manifest => {
                let manifest = cache
                    .wait(|it| cache.manifest_of(partition, &self.head, it))
                    .await?;
                let mut inner = all(&manifest.pages, Place::Page);
                inner.extend(all(&manifest.chunks, Place::Chunk));
                inner
            }
            Place::Page(page) => {
                let part = Part::page(partition, page);
                all(
                    &cache.wait(|it| cache.index::<Page>(part, it)).await?.chunks,
                    Place::Chunk,
                )
            }
            Place::Chunk(chunk) => {
                let (part, mut from) = (Part::footer(partition, chunk), chunk.from);
                let footer = cache.wait(|it| cache.index::<Footer>(part, it)).await?;
                Vec::from_iter(footer.blocks.iter().map(|block| Candidate {
                    place: Place::Block(Part::block(partition, chunk, block)),
                    offsets: std::mem::replace(&mut from, block.end.position())
                        ..block.end.position(),
                    max_timestamp: block.max_timestamp,
                }))
            }
            Place::Block(_) => Vec::new(),
        })
    }

    async fn search_block(
        &self,
        part: Part,
        mut best: Option<TimestampOffset>,
        slice: &mut impl Yield,
    ) -> Result<Option<TimestampOffset>, TierError> {
        let (block, _) = self.cache.wait(|it| self.cache.block(part, it)).await?;
        self.cache.done_with(part);
        let mut batches = Vec::from_iter(Batches::new(block.bytes().clone()).map_while(Result::ok));
        let Range { start, end } = self.offsets;
        let wanted = match self.goal {
            TimeGoal::Since(time) => Wanted::First(time, start),
            TimeGoal::Latest => {
                // Times mostly rise, so in the order of offsets each batch would be decompressed.
                batches.sort_by_key(|it| Reverse(it.header().max_timestamp));
                Wanted::Latest(start, end.end_before())
            }
        };
        for batch in batches {
            let header = batch.header();
            let candidate = Candidate {
                place: Place::Block(part),
                offsets: header.base_offset..header.next_offset().position(),
                max_timestamp: header.max_timestamp,
            };
            if !self.can_beat(&candidate, best) {
                continue;
            }
            let found = wanted.find(batch, self.decompressed_bytes_max, slice).await;
            let found = found.map_err(|_| TierError::Broken {
                key: part.key.to_string(),
                why: "has a batch that cannot be decompressed",
            })?;
            best = match self.goal {
                TimeGoal::Since(_) => found.into_iter().chain(best).min_by_key(|it| it.offset),
                TimeGoal::Latest => latest([best, found]),
            };
        }
        Ok(best)
    }
}
