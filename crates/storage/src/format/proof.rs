//! What proves that a batch belongs to this log, at this place.
//!
//! A batch cannot prove this itself. Its CRC is also correct after the disk has put it into another
//! log, and its offsets can fit there by chance. So there is one rule:
//!
//! **A batch is served only if the [`chain`] over a run of headers that includes its own leads to
//! a value that was stored outside the segment.** All other bytes are damage.
//!
//! | Who | Run | Stored value |
//! |---|---|---|
//! | reads, truncation, the replay of producers | an interval of the index | its tag |
//! | recovery of the active segment | a *stretch* between two waypoints | in the claims and `log-state` |
//! | compaction, moves, rebuilding an index | a segment | its row in `log-state` |
//!
//! The header has the CRC of the records. So damaged records cost one batch, and a damaged header
//! costs its run. `scan` says what happens to batches for which no value was stored.

use records::BatchHeader;

use crate::format::index::chain;
use crate::format::state::Mark;

/// The highest number of waypoints of a segment. Each claim has all of them.
pub const WAYPOINTS_MAX: usize = 128;

/// The value of the chain between two batches of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Waypoint {
    pub position: u32,
    pub chain: u32,
}

impl From<Mark> for Waypoint {
    fn from(mark: Mark) -> Waypoint {
        Waypoint {
            position: mark.position,
            chain: mark.chain,
        }
    }
}

/// Waypoints that are spread evenly over a growing segment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Waypoints {
    points: Vec<Waypoint>,
    /// Each part of `1 << shift` bytes keeps its first waypoint.
    shift: u32,
}

impl Waypoints {
    pub(crate) fn note(&mut self, point: Waypoint) {
        let last = self.points.last().map_or(0, |last| last.position);
        if point.position >> self.shift > last >> self.shift {
            self.points.push(point);
        }
        while self.points.len() > WAYPOINTS_MAX {
            self.shift += 1;
            self.points.dedup_by_key(|it| it.position >> self.shift);
        }
    }

    pub(crate) fn before(&self, position: u32) -> Vec<Waypoint> {
        let count = self.points.partition_point(|it| it.position < position);
        self.points[..count].to_vec()
    }
}

impl FromIterator<Waypoint> for Waypoints {
    fn from_iter<I: IntoIterator<Item = Waypoint>>(points: I) -> Waypoints {
        let mut all = Waypoints::default();
        for point in points {
            all.note(point);
        }
        all
    }
}

/// How many bytes at the start of an interval its tag proves. These are all or none, unless
/// recovery ended the interval before damage.
pub(crate) fn proven_len(interval: &[u8], seed: u32, tag: u32) -> usize {
    let (mut value, mut end, mut proven) = (seed, 0, 0);
    while let Ok(header) = BatchHeader::parse(&interval[end..])
        && header.total_size() <= interval.len() - end
    {
        value = chain(value, &header);
        end += header.total_size();
        if value == tag {
            proven = end;
        }
    }
    proven
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waypoints_stay_few_and_evenly_spread() {
        for writes in [100, 129, 1_000, 100_000] {
            let (write, size) = (10_000, writes * 10_000);
            let ends = (1..=writes).map(|number| Waypoint {
                position: number * write,
                chain: number,
            });
            let points = ends.collect::<Waypoints>().before(size);
            assert!(points.len() <= WAYPOINTS_MAX);
            let mut start = 0;
            for end in points.iter().map(|it| it.position).chain([size]) {
                assert!(end - start <= size / 64 + write, "{start}..{end} of {size}");
                start = end;
            }
        }
    }
}
