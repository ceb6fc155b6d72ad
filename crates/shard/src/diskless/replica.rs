//! What pointers mean for a replica.

use env::Env;
use partition::Cut;
use records::BatchHeader;
use records::pointer::{POINTER_SIZE, Pointer};
use types::{LeaderEpoch, NextOffset, Offset, sometimes};

use crate::Produce;
use crate::state::PartitionState;

/// Beyond this number, neighbouring runs are joined.
const RUNS_MAX: usize = 128;

/// The pointers that this process has appended to a log, and that are not merged yet. It outlives a
/// truncation of the log.
#[derive(Debug, Default)]
pub(crate) struct Pointed {
    runs: Vec<Run>,
    /// An earlier process has appended the batches before it.
    unknown_end: NextOffset,
    /// A read has found a pointer among those.
    pub has_earlier: bool,
}

/// What a part of a log holds.
#[derive(Clone, Copy)]
pub(crate) enum Content {
    Batches,
    /// Pointers, and perhaps batches.
    Pointers,
    /// An earlier process has appended it, so only a read can tell.
    Unknown,
}

#[derive(Clone, Copy, Debug)]
struct Run {
    from: Offset,
    end: NextOffset,
    /// By how much the batches are larger than their pointers.
    bytes: u64,
    /// A truncation has cut it, so `bytes` is an estimate.
    is_cut: bool,
}

impl Pointed {
    /// `earlier` is `None` if this process opens the log for the first time.
    pub fn opened(earlier: Option<Pointed>, log_end: NextOffset) -> Pointed {
        let Some(mut pointed) = earlier else {
            return Pointed {
                runs: Vec::new(),
                unknown_end: log_end,
                has_earlier: false,
            };
        };
        pointed.unknown_end = pointed.unknown_end.min(log_end);
        pointed.runs.retain(|it| it.from.is_before(log_end));
        if let Some(last) = pointed.runs.last_mut() {
            last.bytes -= last.bytes_from(log_end.position());
            last.is_cut |= log_end < last.end;
            last.end = last.end.min(log_end);
        }
        pointed
    }

    fn add(&mut self, run: Run, merged_end: Offset) {
        if self.runs.len() == RUNS_MAX {
            self.runs.retain(|it| merged_end.is_before(it.end));
        }
        if self.runs.len() == RUNS_MAX {
            let (pairs, _) = self.runs.as_chunks();
            let joined = pairs.iter().map(|[first, second]| Run {
                from: first.from,
                end: second.end,
                bytes: first.bytes + second.bytes,
                is_cut: first.is_cut || second.is_cut,
            });
            self.runs = joined.collect();
        }
        self.runs.push(run);
    }

    pub fn is_from_earlier_process(&self, offset: Offset) -> bool {
        offset.is_before(self.unknown_end)
    }

    /// About how much larger the records from `from` on are than their log.
    pub fn bytes_from(&self, from: Offset) -> u64 {
        self.runs.iter().map(|it| it.bytes_from(from)).sum()
    }

    /// The records from `from` on are larger than their log by at least this.
    pub fn bytes_min_from(&self, from: Offset) -> u64 {
        let whole = self.runs.iter().filter(|it| it.from >= from && !it.is_cut);
        whole.map(|it| it.bytes).sum()
    }

    /// The log has taken a pointer, of a producer or of the leader.
    pub fn note<E: Env>(
        &mut self,
        state: &PartitionState<E>,
        (base_offset, leader_epoch): (Offset, LeaderEpoch),
        batch: &[u8],
    ) {
        let end = state.driver.log.log_end_offset();
        let pointer = Pointer::decode(batch);
        let size = pointer.map_or(0, |it| it.header.total_size());
        let run = Run {
            from: base_offset,
            end,
            bytes: size.saturating_sub(POINTER_SIZE) as u64,
            is_cut: false,
        };
        let merged_end = state.head().map_or(Offset(0), |it| it.merged_end());
        self.add(run, merged_end);
        if let (true, Some(observer), Some(mut pointer)) =
            (E::SIM, &state.node.config.observer, pointer)
        {
            (pointer.header.base_offset, pointer.header.leader_epoch) = (base_offset, leader_epoch);
            observer.pointer_appended(&state.replica, &pointer);
        }
    }

    /// Whether a read from `from` on can meet a pointer.
    ///
    /// The metadata do not decide that. A follower can copy a pointer before it learns that the topic is
    /// diskless, and a recovery of the quorum can lose the setting.
    pub fn content_from(&self, from: Offset) -> Content {
        if self.runs.last().is_some_and(|it| from.is_before(it.end)) {
            Content::Pointers
        } else if !from.is_before(self.unknown_end) {
            Content::Batches
        } else if self.has_earlier {
            Content::Pointers
        } else {
            Content::Unknown
        }
    }

    /// Whether the log can have pointers from `from` on whose records are not counted here.
    pub fn has_uncounted_pointers<E: Env>(&self, state: &PartitionState<E>, from: Offset) -> bool {
        let has_floor = state.head().is_some_and(|it| it.open_floor().is_some());
        from.is_before(self.unknown_end) && (has_floor || self.has_earlier)
    }
}

impl Run {
    fn bytes_from(&self, from: Offset) -> u64 {
        let records = (self.end.0 - from.max(self.from).0).max(0);
        (i128::from(self.bytes) * i128::from(records) / i128::from(self.end.0 - self.from.0)) as u64
    }
}

/// Replaces an uploaded batch by its pointer. It stays a batch if its object is too old for the floor, or
/// if the topic is no longer diskless.
pub(crate) fn point_to_bucket<E: Env>(state: &PartitionState<E>, produce: &mut Produce) {
    let (Some(location), Some(tiers)) = (produce.stored.take(), &state.node.config.tiers) else {
        return;
    };
    let promised = tiers.buffer.promised();
    if !state
        .head()
        .is_some_and(|it| it.takes_pointer(location.stamp, promised))
    {
        sometimes!(Uncommon: "an uploaded batch goes to the disks after all");
        return;
    }
    let (batch, location) = (&mut produce.batch, *location);
    let header = batch.header;
    batch.bytes = Pointer { header, location }.encode();
    batch.header = BatchHeader::parse(&batch.bytes).expect("it was built just now");
    // A disk that hangs must not fill the buffer.
    produce.credit = None;
}

/// The cut of the batches that an elected replica has from before the last rise of the floor, and that the
/// bucket lacks. They were never committed, and their objects may be gone.
pub(crate) fn cut_of_outdated_tail<E: Env>(state: &PartitionState<E>) -> Option<Cut> {
    let head = state.head().filter(|it| it.floor.is_some())?;
    let from = head.settled_end().max(state.replica.log_start());
    // Damage can hide the start of an epoch.
    let is_outdated = from.is_before(state.replica.log_end())
        && !state.replica.is_offline()
        && state.driver.log.faulty().is_empty()
        && (state.replica.epochs().epoch_at(from)).is_some_and(|it| head.outdates(it));
    sometimes!(Rare: "a new leader cuts off a tail below the floor" if is_outdated);
    let to = from.end_before();
    is_outdated.then_some(Cut::Truncate { to })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 10,000 batches of ten records.
    fn many_pointers(bytes_of: impl Fn(i64) -> u64) -> Pointed {
        let mut pointed = Pointed::opened(None, NextOffset(0));
        for batch in 0..10_000 {
            let run = Run {
                from: Offset(10 * batch),
                end: NextOffset(10 * batch + 10),
                bytes: bytes_of(batch),
                is_cut: false,
            };
            pointed.add(run, Offset(0));
        }
        pointed
    }

    #[test]
    fn few_runs_count_the_records_of_many_pointers() {
        let pointed = many_pointers(|_| 1_000);
        assert!(pointed.runs.len() <= RUNS_MAX);
        assert_eq!(pointed.bytes_from(Offset(40_000)), 6_000_000);
        let cut = Pointed::opened(Some(pointed), NextOffset(50_000));
        assert_eq!(cut.bytes_from(Offset(40_000)), 1_000_000);
    }

    #[test]
    fn the_minimum_counts_no_large_batch_that_is_merged_or_cut_off() {
        let pointed = many_pointers(|batch| u64::from(batch == 5_001) << 20);
        assert_eq!(pointed.bytes_min_from(Offset(0)), 1 << 20);
        assert_eq!(pointed.bytes_min_from(Offset(50_020)), 0);
        let cut = Pointed::opened(Some(pointed), NextOffset(50_010));
        assert_eq!(cut.bytes_min_from(Offset(0)), 0);
    }
}
