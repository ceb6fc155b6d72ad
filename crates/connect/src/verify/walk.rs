//! Reads both sides of a pair once, and collects the rows that differ at that moment. They are only suspects.

use std::collections::{BTreeMap, BTreeSet};

use env::Env;
use futures_util::future::join;

use super::Run;
use super::api::{Key, Range, Row, Rows, Selection};
use super::pace::Pace;
use super::pair::{Identity, Strategy};
use crate::Result;

/// This many suspects are judged together, because that takes a wait for the connectors.
const SUSPECTS_MAX: usize = 50_000;
/// The most keys in one statement.
pub(super) const KEYS_MAX: u64 = 2048;
/// Rows without a key are summed in this many groups, by their hashes.
const BUCKETS: usize = 1 << 18;
/// The most such rows in memory.
const HASHES_MAX: u64 = 1 << 20;

impl<E: Env> Run<'_, E> {
    pub async fn walk(&mut self, at: usize) -> Result<()> {
        self.pace.reset();
        match self.pairs[at].strategy {
            Strategy::Absent => Ok(()),
            Strategy::Ranges => self.compare_ranges(at).await,
            Strategy::Lookups => self.look_up(at, &Range::default()).await,
            Strategy::Hashes => self.count_hashes(at).await,
        }
    }

    async fn compare_ranges(&mut self, at: usize) -> Result<()> {
        let source = self.pairs[at].sources[0].selection.clone();
        let copy = self.pairs[at].copy.selection.clone();
        let mut rest = Some(Range::default());
        while let Some(whole) = rest.filter(|_| self.pairs[at].is_sound()) {
            let (ours, theirs) = (self.ends.original.rows(), self.ends.replica.rows());
            let step = self.pace.step(async |size| {
                let range = first_part(ours, &source, &whole, size).await?;
                let limit = 2 * size;
                let sums = join(
                    ours.checksum(&source, &range, limit),
                    theirs.checksum(&copy, &range, limit),
                );
                let (own, other) = both(sums.await)?;
                let suspects = if own.rows.max(other.rows) == limit {
                    None
                } else if own == other {
                    Some(Vec::new())
                } else {
                    let lists = join(
                        ours.list(&source, &range, size),
                        theirs.list(&copy, &range, size),
                    );
                    let (own, other) = both(lists.await)?;
                    Some(differing(own, other))
                };
                Ok(((range, own.rows, suspects), own.rows))
            });
            let (range, rows, suspects) = step.await?;
            match suspects {
                Some(suspects) => self.note(at, rows, suspects).await,
                // One side has far more rows in the range.
                None => self.look_up(at, &range).await?,
            }
            rest = behind(&whole, range);
        }
        Ok(())
    }

    /// Looks for the source's rows of a range in the copy, and then for the copy's in the source.
    async fn look_up(&mut self, at: usize, whole: &Range) -> Result<()> {
        let sources = Vec::from_iter(self.pairs[at].sources.iter().map(|it| it.selection.clone()));
        let copy = [self.pairs[at].copy.selection.clone()];
        let own = sources.iter().map(|it| (it, &copy[..], false));
        for (listed, searched, is_copy) in own.chain([(&copy[0], &sources[..], true)]) {
            let mut rest = Some(whole.clone());
            while let Some(whole) = rest.filter(|_| self.pairs[at].is_sound()) {
                let (ours, theirs) = match (self.ends.original.rows(), self.ends.replica.rows()) {
                    (ours, theirs) if is_copy => (theirs, ours),
                    both => both,
                };
                let step = self.pace.step(async |size| {
                    let size = size.min(KEYS_MAX);
                    let range = first_part(ours, listed, &whole, size).await?;
                    let mut rows = ours.list(listed, &range, size).await?;
                    let keys = Vec::from_iter(rows.iter().map(|it| it.key.clone()));
                    let mut found = BTreeMap::new();
                    for selection in searched {
                        let rows = theirs.find(selection, &keys).await?;
                        found.extend(rows.into_iter().map(|it| (it.key, it.hash)));
                    }
                    // The first direction has found the rows with other values.
                    rows.retain(|row| {
                        found
                            .get(&row.key)
                            .is_none_or(|it| *it != row.hash && !is_copy)
                    });
                    let count = keys.len() as u64;
                    Ok(((range, count, rows), count))
                });
                let (range, count, rows) = step.await?;
                let suspects = rows.into_iter().map(|it| it.key).collect();
                self.note(at, if is_copy { 0 } else { count }, suspects)
                    .await;
                rest = behind(&whole, range);
            }
        }
        Ok(())
    }

    /// Sums the hashes in buckets, and then counts the hashes in those buckets whose sums differ.
    async fn count_hashes(&mut self, at: usize) -> Result<()> {
        let bucket = |hash: i64| hash.cast_unsigned() as usize % BUCKETS;
        let (mut sums, mut rows) = (vec![0_i64; BUCKETS], [0, 0]);
        self.scan_both(at, |row, sign| {
            let sum = &mut sums[bucket(row.hash)];
            *sum = sum.wrapping_add((row.hash | 1).wrapping_mul(sign));
            rows[usize::from(sign < 0)] += 1;
        })
        .await?;
        self.note(at, rows[0], Vec::new()).await;
        let unequal = Vec::from_iter((0..BUCKETS).filter(|it| sums[*it] != 0));
        let per_bucket = (rows[0] + rows[1]).div_ceil(BUCKETS as u64).max(1);
        for buckets in unequal.chunks((HASHES_MAX / per_bucket).max(1) as usize) {
            let mut balance = BTreeMap::<i64, i64>::new();
            self.scan_both(at, |row, sign| {
                if buckets.binary_search(&bucket(row.hash)).is_ok() {
                    *balance.entry(row.hash).or_default() += sign;
                }
            })
            .await?;
            balance.retain(|_, it| *it != 0);
            let suspects = balance.into_keys().map(Identity::Hash);
            self.pairs[at].suspects.extend(suspects);
            self.note(at, 0, Vec::new()).await;
        }
        Ok(())
    }

    /// `take` gets the source's rows with 1, and the copy's with -1.
    async fn scan_both(&mut self, at: usize, mut take: impl FnMut(Row, i64)) -> Result<()> {
        let (pair, mut tick) = (&self.pairs[at], || (self.show)(&self.progress));
        for source in &pair.sources {
            let (rows, selection) = (self.ends.original.rows(), &source.selection);
            scan(&mut self.pace, rows, selection, &mut tick, |it| take(it, 1)).await?;
        }
        let (rows, selection) = (self.ends.replica.rows(), &pair.copy.selection);
        scan(&mut self.pace, rows, selection, &mut tick, |it| {
            take(it, -1)
        })
        .await
    }

    async fn note(&mut self, at: usize, rows: u64, suspects: Vec<Key>) {
        let pair = &mut self.pairs[at];
        pair.suspects
            .extend(suspects.into_iter().map(Identity::Key));
        pair.outcome.rows += rows;
        self.progress.rows += rows;
        (self.show)(&self.progress);
        if self.pairs.iter().map(|it| it.suspects.len()).sum::<usize>() >= SUSPECTS_MAX {
            self.judge(false).await;
        }
    }
}

/// Reads a whole table. `tick` is called after each part.
pub(super) async fn scan<E: Env>(
    pace: &mut Pace<E>,
    rows: &mut dyn Rows,
    selection: &Selection,
    tick: &mut dyn FnMut(),
    mut take: impl FnMut(Row),
) -> Result<()> {
    let mut rest = Some(Range::default());
    while let Some(whole) = rest {
        let step = pace.step(async |size| {
            let range = first_part(rows, selection, &whole, size).await?;
            let listed = rows.list(selection, &range, size).await?;
            // Empty pages cost time too.
            let count = (listed.len() as u64).max(if range.last.is_some() { size } else { 0 });
            Ok(((range, listed), count))
        });
        let (range, listed) = step.await?;
        listed.into_iter().for_each(&mut take);
        tick();
        rest = behind(&whole, range);
    }
    Ok(())
}

async fn first_part(
    rows: &mut dyn Rows,
    selection: &Selection,
    whole: &Range,
    size: u64,
) -> Result<Range> {
    let last = rows.end_of(selection, whole, size).await?;
    Ok(Range {
        after: whole.after.clone(),
        last: last.or_else(|| whole.last.clone()),
    })
}

/// What remains of `whole` behind its first part.
fn behind(whole: &Range, first: Range) -> Option<Range> {
    (first.last != whole.last).then(|| Range {
        after: first.last,
        last: whole.last.clone(),
    })
}

fn both<T>((one, other): (Result<T>, Result<T>)) -> Result<(T, T)> {
    Ok((one?, other?))
}

fn differing(own: Vec<Row>, other: Vec<Row>) -> Vec<Key> {
    let set = |rows: Vec<Row>| BTreeSet::from_iter(rows.into_iter().map(|it| (it.hash, it.key)));
    let (own, other) = (set(own), set(other));
    (own.symmetric_difference(&other).map(|it| it.1.clone())).collect()
}
