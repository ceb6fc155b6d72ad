//! The reads of a fetch (docs/internals/storage.md).
//!
//! A fetch has one plan for each partition with records. Each time that the shards have answered,
//! [`Reader::resolve_fetch`] looks for those in the bucket. When the fetch has enough, its handler calls three methods:
//!
//! 1. [`Reader::take_turns`] puts some plans off, if the fetch is large.
//! 2. [`Reader::bytes_needed`] says how much memory the handler must take for the others.
//! 3. [`Reader::read_fetch`] runs them, and [`FetchReads::take`] hands out each result.
//!
//! The reader can answer in part: any partition can get [`Read::Deferred`], while its records are read
//! in the background for the next fetch. So a slow source need not hold up the other partitions.

use std::collections::BTreeMap;

use env::{Clock, Disk, Env, Mutex};
use flow::permit::NO_CLIENT;
use flow::wait::rare_pause;
use futures_util::{StreamExt, stream};
use storage::read::ReadPlan;
use types::{knob, sometimes};

use super::turns::{FileRead, Turn, Turns};
use crate::{Batches, FetchAnswer, Read, ReadPattern, Reader};

/// How many files a fetch reads at the same time.
const READS_AT_ONCE: usize = 8;
/// A fetch of more files keeps the disk busy by itself. Reading ahead would take 2 MiB for each.
const FILES_AHEAD_MAX: usize = 16;
/// A turn has the size of so many pieces that are read ahead.
const TURN_PIECES: usize = 8;

/// The reads that the next fetch of a connection will probably ask for.
pub struct NextTurn<D: Disk>(Vec<ReadPlan<D>>);

impl<D: Disk> Default for NextTurn<D> {
    fn default() -> Self {
        NextTurn(Vec::new())
    }
}

/// The results of the reads of one fetch.
pub struct FetchReads<'a, E: Env> {
    reader: &'a Reader<E>,
    /// By the indices of their answers.
    from_files: BTreeMap<usize, Read>,
    bytes: usize,
    bytes_max: usize,
}

impl<E: Env> FetchReads<'_, E> {
    /// The records for `answer`. Call it in the order of the response: the first partition with records
    /// gets them even beyond the budget (KIP-74).
    pub async fn take(&mut self, answer: &mut FetchAnswer<E::Disk>) -> Read {
        let mut read = match answer.plan.take() {
            Some(plan) => self.reader.read(*plan, ReadPattern::Once).await,
            None => (self.from_files.remove(&answer.index)).unwrap_or(Read::Deferred),
        };
        if let Read::Batches(batches) = &mut read {
            // The shards did not know how far a first batch in a file exceeds its limit.
            if self.bytes > 0 && self.bytes + batches.bytes > self.bytes_max {
                *batches = Batches::default();
            }
            if answer.is_limit_strict && batches.bytes > answer.bytes_max {
                *batches = Batches::default();
            }
            self.bytes += batches.bytes;
            if let Some(deposit) = answer.deposit.take() {
                deposit.settle(batches.bytes);
            }
        }
        read
    }
}

impl<E: Env> Reader<E> {
    /// Removes the plans whose turn comes later. At least `bytes_min` stay.
    pub fn take_turns(
        &self,
        turns: &Mutex<Turns>,
        answers: &mut [FetchAnswer<E::Disk>],
        bytes_min: usize,
    ) -> NextTurn<E::Disk> {
        let with_files = answers.iter_mut().filter_map(|answer| {
            let plan = answer.plan.as_ref()?;
            let records = plan.local().filter(|it| it.reads_file())?;
            let read = FileRead {
                partition: plan.partition,
                bytes: records.size_hint(),
                is_first: records.must_read_a_batch(),
            };
            Some((read, answer))
        });
        let (reads, answers): (Vec<_>, Vec<_>) = with_files.unzip();
        if reads.len() < 2 {
            return NextTurn::default();
        }
        let env = &self.env;
        let turn_bytes = match env.buggify("turn has one file") {
            true => 1,
            false => TURN_PIECES * self.config.piece_bytes as usize,
        };
        let mut turns = turns.lock();
        let turns = turns.assign(env.clock().mono(), &reads, turn_bytes, bytes_min);
        let mut next_turn = Vec::new();
        for (answer, turn) in answers.into_iter().zip(turns) {
            if turn != Turn::Now {
                sometimes!(Uncommon: "a read of a file waits for a later fetch");
                let plan = answer.plan.take().filter(|_| turn == Turn::Next);
                next_turn.extend(plan.and_then(|it| it.into_local()));
            }
        }
        NextTurn(next_turn)
    }

    /// The most memory that the reads of `answers` need.
    pub async fn bytes_needed(&self, answers: &[FetchAnswer<E::Disk>]) -> usize {
        let planned: usize = answers.iter().map(FetchAnswer::size_hint).sum();
        planned + excess_max(answers).await
    }

    /// Runs the plans of `answers`, with a budget of `bytes_max` for all their records.
    pub async fn read_fetch(
        &self,
        answers: &mut [FetchAnswer<E::Disk>],
        next_turn: NextTurn<E::Disk>,
        bytes_max: usize,
    ) -> FetchReads<'_, E> {
        FetchReads {
            reader: self,
            from_files: self.read_files(answers, next_turn.0).await,
            bytes: 0,
            bytes_max,
        }
    }

    /// Takes the plans that read files, and runs them. The keys are the indices of their answers.
    /// Then it starts the reads of the next turn.
    async fn read_files(
        &self,
        answers: &mut [FetchAnswer<E::Disk>],
        next_turn: Vec<ReadPlan<E::Disk>>,
    ) -> BTreeMap<usize, Read> {
        let files = plans(answers).filter(|it| it.reads_file()).count();
        if files == 0 {
            return BTreeMap::new();
        }
        sometimes!(Common: "a fetch reads several files" if files > 1);
        let env = &self.env;
        let is_wide =
            files > FILES_AHEAD_MAX || !next_turn.is_empty() || env.buggify("fetch has many files");
        let pattern = match is_wide {
            true => ReadPattern::AmongMany,
            false => ReadPattern::Sequential,
        };
        let (mut reads, at_once) = (Vec::with_capacity(files), files_at_once(answers));
        for answer in answers {
            let Some(plan) = answer.plan.take_if(|it| !it.is_in_memory()) else {
                continue;
            };
            let index = answer.index;
            reads.push(async move {
                rare_pause(env, "read of a file is late", 20).await;
                (index, self.read(*plan, pattern).await)
            });
        }
        let mut reads = stream::iter(reads).buffer_unordered(at_once);
        let (mut results, mut slice) = (BTreeMap::new(), self.time_slice(NO_CLIENT));
        while let Some((index, read)) = reads.next().await {
            results.insert(index, read);
            // A read can be checked on this thread. That takes milliseconds if its batches are tiny.
            if results.len() < files {
                slice.yield_if_due().await;
            }
        }
        for plan in next_turn {
            // A small read from the page cache is done and checked at once.
            slice.yield_if_due().await;
            plan.prepare(&self.read_ahead);
        }
        results
    }
}

fn plans<D: Disk>(answers: &[FetchAnswer<D>]) -> impl Iterator<Item = &ReadPlan<D>> {
    answers
        .iter()
        .flat_map(|it| &it.plan)
        .filter_map(|it| it.local())
}

fn files_at_once<D: Disk>(answers: &[FetchAnswer<D>]) -> usize {
    // The logs need the last descriptors for their writes.
    match plans(answers).any(ReadPlan::lacks_descriptor) {
        true => 1,
        false => knob!("files read at once": READS_AT_ONCE),
    }
}

/// How much more memory the reads can need than their plans say. The first one can keep its excess.
/// The others run a few at a time, and each frees most of its excess.
async fn excess_max<D: Disk>(answers: &[FetchAnswer<D>]) -> usize {
    let (mut kept, mut freed, mut largest) = (0, 0, 0);
    let mut loads = Vec::new();
    for plan in plans(answers).filter(|it| it.reads_file()) {
        loads.push(async move { (plan.must_read_a_batch(), plan.excess_max().await) });
    }
    if loads.is_empty() {
        return 0;
    }
    // The index of an old segment must be read first.
    let mut loads = stream::iter(loads).buffer_unordered(files_at_once(answers));
    while let Some((is_first, excess)) = loads.next().await {
        match is_first {
            true => kept += excess,
            false => (freed, largest) = (freed + excess, largest.max(excess)),
        }
    }
    kept + freed.min(largest * READS_AT_ONCE)
}
