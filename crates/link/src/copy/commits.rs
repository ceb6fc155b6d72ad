//! The markers in a copy that commit a transaction. The steward makes the recovery point from them.

use std::collections::{BTreeMap, VecDeque};

use protocol::OttlaInspectLinkResponse;
use protocol::ottla_inspect_link_request::InspectedRange;
use protocol::ottla_inspect_link_response::{FoundCommit, RangeResult};
use records::{Batch, Batches, ControlRecord, TransactionResult};
use types::{ErrorCode, Mono, NextOffset, Offset, ProducerId, TopicPartition};

use crate::site::Site;

const READ_BYTES: usize = 1 << 20;
/// A leader remembers so many commits. It reads earlier ones from its log.
const REMEMBERED_MAX: usize = 20_000;
/// The most commits of one range in a response.
const FOUND_MAX: usize = 20_000;
/// How long a broker reads for one request.
const READ_MS: i64 = 2_000;

/// Whether the batch commits a transaction, aborts one, or is no marker.
pub(crate) fn outcome(batch: &Batch) -> Option<TransactionResult> {
    let control = batch
        .header()
        .attributes
        .is_control()
        .then(|| ControlRecord::of_batch(batch));
    match control? {
        Ok(ControlRecord::EndTransaction(marker)) => Some(marker.result),
        _ => None,
    }
}

/// Follows the transactions in consecutive batches.
#[derive(Default)]
struct Scanner {
    /// The first and the last offset of each open transaction, or -1.
    open: BTreeMap<ProducerId, (i64, i64)>,
    /// Whether `open` has all open transactions.
    is_whole: bool,
}

impl Scanner {
    fn take(&mut self, batch: &Batch) -> Option<FoundCommit> {
        let header = batch.header();
        let new = (
            if self.is_whole {
                header.base_offset.0
            } else {
                -1
            },
            -1,
        );
        let Some(result) = outcome(batch) else {
            if header.attributes.is_transactional() && !header.attributes.is_control() {
                self.open.entry(header.producer_id).or_insert(new).1 = header.last_offset().0;
            }
            return None;
        };
        let (first_record, last_record) = self.open.remove(&header.producer_id).unwrap_or(new);
        (result == TransactionResult::Commit).then_some(FoundCommit {
            producer_id: header.producer_id.0,
            producer_epoch: header.producer_epoch.0,
            timestamp_ms: header.max_timestamp.0,
            offset: header.base_offset.0,
            first_record,
            last_record,
        })
    }
}

/// The commits that a leader has appended, each with its time.
#[derive(Default)]
pub(super) struct Commits {
    scanner: Scanner,
    /// It has all commits in this range.
    from: i64,
    to: i64,
    recent: VecDeque<(FoundCommit, Mono)>,
    /// No commit before `from` has a later offset, or is older than this.
    earlier: Option<(i64, Mono)>,
}

impl Commits {
    /// The log ends at `end`, with these transactions open.
    pub fn resume(
        &mut self,
        end: NextOffset,
        open: impl Iterator<Item = (Offset, ProducerId)>,
        had_commits: bool,
        now: Mono,
    ) {
        if self.to != end.0 || !self.scanner.is_whole {
            let open = open.map(|(first, id)| (id, (first.0, -1))).collect();
            *self = Commits {
                scanner: Scanner {
                    open,
                    is_whole: true,
                },
                from: end.0,
                to: end.0,
                recent: VecDeque::new(),
                earlier: had_commits.then_some((end.0 - 1, now)),
            };
        }
    }

    pub fn add(&mut self, batches: &[Batch], now: Mono) {
        for batch in batches {
            self.recent
                .extend(self.scanner.take(batch).map(|it| (it, now)));
            self.to = batch.header().next_offset().0;
        }
        while self.recent.len() > REMEMBERED_MAX {
            self.forget_first();
        }
    }

    fn forget_first(&mut self) {
        if let Some((commit, at)) = self.recent.pop_front() {
            self.from = commit.offset + 1;
            self.earlier = Some((commit.offset, self.earlier.map_or(at, |it| it.1)));
        }
    }

    /// Forgets the commits before the recovery point. Returns a bound for the offset of the first after it, and its time.
    pub fn first_after(&mut self, settled: NextOffset) -> Option<(i64, Mono)> {
        while self
            .recent
            .front()
            .is_some_and(|(it, _)| it.offset < settled.0)
        {
            self.forget_first();
        }
        self.earlier = self.earlier.filter(|(last, _)| *last >= settled.0);
        let first = self.recent.front().map(|(it, at)| (it.offset, *at));
        self.earlier.map(|(_, at)| (settled.0, at)).or(first)
    }

    /// No later marker commits. `None` if the recovery point has passed all commits.
    pub fn last(&self) -> Option<i64> {
        self.recent
            .back()
            .map(|(it, _)| it.offset)
            .or(self.earlier.map(|it| it.0))
    }

    pub fn recall(&self, range: &InspectedRange) -> Option<RangeResult> {
        let has_all = self.from <= range.from && range.to <= self.to;
        let commits = self
            .recent
            .iter()
            .map(|(it, _)| it)
            .filter(|it| (range.from..range.to).contains(&it.offset));
        has_all.then(|| RangeResult {
            next: range.to,
            records: 0,
            commits: commits.cloned().collect(),
        })
    }
}

/// Hands the batches in `from..to` to `take` until that returns false. Returns the offset after the last.
async fn scan(
    site: &Site,
    id: TopicPartition,
    mut from: i64,
    to: i64,
    mut take: impl FnMut(&Batch) -> bool,
) -> Result<i64, ErrorCode> {
    while from < to {
        let (before, bytes) = (from, site.host.read(id, Offset(from), READ_BYTES).await?);
        for batch in Batches::new(bytes)
            .map_while(Result::ok)
            .filter(|it| it.header().next_offset().0 > before)
        {
            if batch.header().base_offset.0 >= to {
                return Ok(to);
            }
            from = batch.header().next_offset().0;
            if !take(&batch) {
                return Ok(from.min(to));
            }
        }
        if from == before {
            // The log can start at its end.
            return Ok(to);
        }
    }
    Ok(to)
}

pub(super) async fn first(
    site: &Site,
    id: TopicPartition,
    from: NextOffset,
    to: NextOffset,
) -> Result<Option<Offset>, ErrorCode> {
    let mut found = None;
    let take = |batch: &Batch| {
        found = (outcome(batch) == Some(TransactionResult::Commit))
            .then_some(batch.header().base_offset);
        found.is_none()
    };
    scan(site, id, from.0, to.0, take).await?;
    Ok(found)
}

/// The offset after the last record that a reader of committed records gets, but not less than `from`.
pub(super) async fn end_of_records(
    site: &Site,
    id: TopicPartition,
    from: NextOffset,
    to: NextOffset,
) -> Result<NextOffset, ErrorCode> {
    let (mut scanner, mut end) = (Scanner::default(), from.0);
    let take = |batch: &Batch| {
        let header = batch.header();
        if header.records_count > 0 && !header.attributes.is_transactional() {
            end = end.max(header.next_offset().0);
        }
        end = end.max(scanner.take(batch).map_or(0, |it| it.last_record + 1));
        true
    };
    scan(site, id, from.0, to.0, take).await?;
    Ok(NextOffset(end))
}

/// `known` has the results that the leaders remember.
pub(crate) async fn answer(
    site: &Site,
    ranges: &[InspectedRange],
    known: Vec<Option<RangeResult>>,
) -> OttlaInspectLinkResponse {
    let (began, mut response) = (site.now(), OttlaInspectLinkResponse::default());
    for (range, known) in ranges.iter().zip(known) {
        if let Some(known) = known {
            response.ranges.push(known);
            continue;
        }
        let id = TopicPartition::new(range.topic_id, range.partition);
        let (mut scanner, mut commits) = (Scanner::default(), Vec::new());
        let take = |batch: &Batch| {
            commits.extend(scanner.take(batch));
            commits.len() < FOUND_MAX && site.ms_since(began) < READ_MS
        };
        let next = scan(site, id, range.from, range.to, take)
            .await
            .unwrap_or(-1);
        response.ranges.push(RangeResult {
            next,
            records: 0,
            commits,
        });
    }
    response
}
