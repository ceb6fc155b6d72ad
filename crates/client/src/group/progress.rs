//! Which returned records the application has finished, and so which offsets can be committed.
//!
//! Invariant: the offset to commit for a partition is that of its first unfinished record. If it has none, it is the
//! position.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Mutex;
use futures_util::future::{FutureExt, Shared};
use types::{LeaderEpoch, Offset};

use super::commits::{Committer, Offsets, forgive_rebalance};
use crate::consumer::Position;
use crate::errands::{Errand, Errands};
use crate::{CommittedOffset, ConsumerRecord, Result, TopicPartition};

/// Marks records as finished, and commits. [`Subscription::track_progress`](super::Subscription::track_progress) makes
/// one. It does not borrow the member, so it works while a stream is in use, and its clones work in other tasks.
///
/// Records can finish in any order. No automatic commit and no commit of positions passes an unfinished record.
///
/// ```no_run
/// use futures_util::TryStreamExt;
/// use ottla_client::{Client, ConsumerRecord, Env, Result};
/// # async fn ship(order: &ConsumerRecord) {}
///
/// async fn ship_orders(client: Client<impl Env>) -> Result<()> {
///     let mut orders = client.group("shipping").subscribe(["orders"])?;
///     let progress = &orders.track_progress();
///     let ship = |order| async move {
///         ship(&order).await;
///         // The member commits every five seconds. `progress.commit()` does it at once.
///         progress.finish(&order);
///         Ok(())
///     };
///     orders.stream().try_for_each_concurrent(100, ship).await
/// }
/// ```
#[derive(Clone)]
pub struct Progress {
    ledger: Arc<Mutex<Ledger>>,
    errands: Errands,
}

struct Ledger {
    committer: Committer,
    partitions: BTreeMap<TopicPartition, Track>,
    /// A commit that has not read the offsets yet. Further calls share it.
    queued: Option<Shared<Errand<()>>>,
}

impl Progress {
    /// Marks a record as finished. It ignores a record whose partition the member has given up.
    pub fn finish(&self, record: &ConsumerRecord) {
        if let Some(track) = self.ledger.lock().partitions.get_mut(&record.at) {
            track.finish(record.offset);
        }
    }

    /// Commits each partition up to its first unfinished record. If the call is cancelled, the commit goes on.
    ///
    /// A rebalance that prevents the commit is not an error: the next owner reads the records again.
    ///
    /// # Errors
    /// The coordinator does not answer, or refuses for another reason.
    pub async fn commit(&self) -> Result<()> {
        forgive_rebalance(self.queue_commit().await)
    }

    /// How many returned records of the member's partitions are not finished.
    #[must_use]
    pub fn unfinished(&self) -> u64 {
        let ledger = self.ledger.lock();
        let runs = ledger.partitions.values().flat_map(|it| &it.unfinished);
        runs.map(|(first, run)| run.end.0.abs_diff(first.0)).sum()
    }

    fn queue_commit(&self) -> Shared<Errand<()>> {
        let shared = self.ledger.clone();
        let start = || {
            let errand = self.errands.start(move |cluster| {
                let mut ledger = shared.lock();
                // The errand is wanted as long as it holds its own result.
                let own = ledger.queued.take();
                let (committer, offsets) = (ledger.committer.clone(), ledger.offsets());
                Box::pin(async move {
                    let _own = own;
                    committer.commit(cluster, &offsets).await
                })
            });
            errand.shared()
        };
        self.ledger.lock().queued.get_or_insert_with(start).clone()
    }

    pub(super) fn new(committer: Committer, errands: Errands) -> Progress {
        let ledger = Ledger {
            committer,
            partitions: BTreeMap::new(),
            queued: None,
        };
        Progress {
            ledger: Arc::new(Mutex::new(ledger)),
            errands,
        }
    }

    /// Notes records before the application gets them.
    pub(super) fn returned(&self, records: &[ConsumerRecord]) {
        let mut ledger = self.ledger.lock();
        for records in records.chunk_by(|one, next| one.at == next.at) {
            let first = &records[0];
            let track = ledger.partitions.entry(first.at.clone());
            let track = track.or_insert_with(|| Track::new((first.offset, None)));
            for record in records {
                track.add(record.offset, record.next_position().1);
            }
        }
    }

    /// Notes who commits, and the member's partitions in their order, each with its position if that is known.
    pub(super) fn follow(
        &self,
        committer: Committer,
        owned: &[(&TopicPartition, Option<Position>)],
    ) {
        let mut ledger = self.ledger.lock();
        let earlier = std::mem::replace(&mut ledger.committer, committer.clone());
        ledger.partitions.retain(|at, _| {
            let Ok(index) = owned.binary_search_by_key(&at, |it| it.0) else {
                return false;
            };
            // A member starts anew in a topic that was created again.
            owned[index].1.is_some() || earlier.topic_id(at) == committer.topic_id(at)
        });
        for (at, position) in owned {
            if let Some(position) = *position {
                let track = ledger.partitions.entry((*at).clone());
                let track = track.or_insert_with(|| Track::new(position));
                track.move_to(position);
            }
        }
    }

    /// Forgets all partitions, because the member is gone.
    pub(super) fn end(&self) {
        self.ledger.lock().partitions.clear();
    }

    /// The first unfinished record of a partition.
    pub(super) fn first_unfinished(&self, at: &TopicPartition) -> Option<Position> {
        self.ledger.lock().partitions.get(at)?.first_unfinished()
    }
}

impl Ledger {
    fn offsets(&self) -> Offsets {
        let offset = |(at, track): (&TopicPartition, &Track)| {
            let (offset, epoch) = track.first_unfinished().unwrap_or(track.position);
            (at.clone(), CommittedOffset::new(offset, epoch))
        };
        self.partitions.iter().map(offset).collect()
    }
}

#[derive(Debug)]
struct Track {
    position: Position,
    /// By their first offsets. They end at or before the position.
    unfinished: BTreeMap<Offset, Run>,
}

/// Neighbouring records of one leader epoch.
#[derive(Clone, Copy, Debug)]
struct Run {
    end: Offset,
    epoch: Option<LeaderEpoch>,
    /// The epoch of the record before the run, which belongs to a commit of its first offset.
    epoch_before: Option<LeaderEpoch>,
}

impl Track {
    fn new(position: Position) -> Track {
        Track {
            position,
            unfinished: BTreeMap::new(),
        }
    }

    fn add(&mut self, offset: Offset, epoch: Option<LeaderEpoch>) {
        if offset < self.position.0 {
            self.move_to((offset, None));
        }
        let (end, epoch_before) = (offset.plus(1), self.position.1);
        match self.unfinished.values_mut().next_back() {
            Some(last) if (last.end, last.epoch) == (offset, epoch) => last.end = end,
            _ => {
                let run = Run {
                    end,
                    epoch,
                    epoch_before,
                };
                self.unfinished.insert(offset, run);
            }
        }
        self.position = (end, epoch);
    }

    fn finish(&mut self, offset: Offset) {
        let before = self.unfinished.range_mut(..=offset).next_back();
        let Some((&first, run)) = before.filter(|(_, run)| offset < run.end) else {
            return;
        };
        let rest = Run {
            epoch_before: run.epoch,
            ..*run
        };
        run.end = offset;
        if first == offset {
            self.unfinished.remove(&first);
        }
        if offset.plus(1) < rest.end {
            self.unfinished.insert(offset.plus(1), rest);
        }
    }

    /// Records from the new position on are returned again, so they are forgotten.
    fn move_to(&mut self, position: Position) {
        if position.0 < self.position.0 {
            self.unfinished.split_off(&position.0);
            if let Some(last) = self.unfinished.values_mut().next_back() {
                last.end = last.end.min(position.0);
            }
        }
        self.position = position;
    }

    fn first_unfinished(&self) -> Option<Position> {
        let (first, run) = self.unfinished.first_key_value()?;
        Some((*first, run.epoch_before))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_runs_are_the_set_of_unfinished_offsets(steps in prop::collection::vec((0..6, 0..30i64), 0..80)) {
            let (mut track, mut unfinished) = (Track::new((Offset(0), None)), BTreeSet::new());
            for (action, number) in steps {
                match action {
                    0..3 => {
                        // Compaction leaves gaps, and leaders change.
                        let offset = track.position.0.plus(number / 25);
                        track.add(offset, Some(LeaderEpoch(offset.0 as i32 / 7)));
                        unfinished.insert(offset);
                    }
                    3..5 => {
                        track.finish(Offset(number));
                        unfinished.remove(&Offset(number));
                    }
                    _ => {
                        track.move_to((Offset(number), None));
                        unfinished.split_off(&Offset(number));
                    }
                }
                let runs = track.unfinished.iter().flat_map(|(first, run)| first.0..run.end.0);
                prop_assert_eq!(&BTreeSet::from_iter(runs.map(Offset)), &unfinished);
                prop_assert_eq!(track.first_unfinished().map(|it| it.0), unfinished.first().copied());
            }
        }
    }

    #[test]
    fn a_commit_has_the_epoch_of_the_record_before_it() {
        let epoch = |number| Some(LeaderEpoch(number));
        let mut track = Track::new((Offset(0), epoch(1)));
        for (offset, number) in [(0, 2), (1, 2), (2, 3)] {
            track.add(Offset(offset), epoch(number));
        }
        for (offset, before) in [(0, 1), (1, 2), (2, 2)] {
            let expected = Some((Offset(offset), epoch(before)));
            assert_eq!(track.first_unfinished(), expected);
            track.finish(Offset(offset));
        }
    }
}
