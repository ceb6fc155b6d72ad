//! How far a copy is, and who writes to its source.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use broker::links::CopyState;
use env::{Mutex, watch};
use metadata::links::{Linked, Phase, SourceEpoch};
use protocol::ottla_describe_links_response::{OpenTransaction, PartitionReport};
use records::BatchHeader;
use types::{LeaderEpoch, Mono, NextOffset, ProducerId, Sequence, TopicPartition};

use super::commits::Commits;
use crate::site::{Site, ms_between};

/// A problem is shown when it has lasted so long. A change of the leader takes less.
const PASSING_MS: i64 = 1_500;
/// How long a forwarded batch is expected, and a direct producer is remembered.
const MEMORY_MS: i64 = 60_000;
/// A copy that is further behind takes no batches of producers, and cannot tell who writes to its source.
pub(super) const CURRENT_MS: i64 = 5_000;

/// The most open transactions in a report.
pub(crate) const OPEN_MAX: usize = 20;

/// The committed part of the log.
pub(super) struct Committed {
    pub state: CopyState,
    pub epoch: Option<SourceEpoch>,
}

type Latest = Option<Arc<Committed>>;
/// What tells a forwarded batch from that of a direct producer, well enough for a warning.
type Signature = (ProducerId, Sequence, i32);

pub(super) struct Status {
    site: Site,
    committed: (watch::Sender<Latest>, watch::Receiver<Latest>),
    inner: Mutex<Inner>,
    commits: Mutex<Commits>,
}

#[derive(Default)]
struct Inner {
    /// The high watermarks that the copy has not reached, each with its time: the oldest, and the newest.
    goals: Vec<(NextOffset, Mono)>,
    source_end: Option<NextOffset>,
    current_at: Option<Mono>,
    problem: Option<(String, Mono)>,
    expected: BTreeMap<Signature, (usize, Mono)>,
    quiet_since: Mono,
    direct_at: Option<Mono>,
    /// Why the source has refused the last forwarded batch.
    refusal: Option<(String, Mono)>,
}

impl Status {
    pub fn new(site: Site) -> Status {
        let inner = Inner {
            quiet_since: site.now(),
            ..Inner::default()
        };
        Status {
            site,
            committed: watch::channel(None),
            inner: Mutex::new(inner),
            commits: Mutex::default(),
        }
    }

    pub fn commits(&self) -> MutexGuard<'_, Commits> {
        self.commits.lock()
    }

    pub fn committed(&self) -> Latest {
        self.committed.1.borrow().clone()
    }

    /// Waits until the log is committed up to `end`.
    pub async fn reach(&self, end: NextOffset) -> Arc<Committed> {
        let mut latest = self.committed.1.clone();
        loop {
            let found = latest.borrow_and_update().clone();
            if let Some(committed) = found.filter(|it| it.state.log_end >= end) {
                return committed;
            }
            latest.changed().await.expect("this status has the sender");
        }
    }

    pub fn commit(&self, committed: Committed) {
        let end = committed.state.log_end;
        self.committed.0.send_replace(Some(Arc::new(committed)));
        self.inner.lock().reach(end);
    }

    /// The source had this high watermark at that time, and agrees with the copy.
    pub fn heard(&self, high_watermark: NextOffset, at: Mono) {
        let (end, mut inner) = (
            self.committed().map(|it| it.state.log_end),
            self.inner.lock(),
        );
        inner.source_end = Some(high_watermark);
        inner.goals.truncate(1);
        inner.goals.push((high_watermark, at));
        if let Some(end) = end {
            inner.reach(end);
        }
    }

    /// The copy has fetched, and has appended what it got.
    pub fn clear_problem(&self) {
        self.inner.lock().problem = None;
    }

    /// Returns whether the copy had a problem already.
    pub fn set_problem(&self, why: String) -> bool {
        let mut inner = self.inner.lock();
        let since = inner.problem.as_ref().map(|(_, since)| *since);
        inner.problem = Some((why, since.unwrap_or(self.site.now())));
        since.is_some()
    }

    pub fn set_refusal(&self, why: Option<String>) {
        self.inner.lock().refusal = why.map(|it| (it, self.site.now()));
    }

    pub fn source_end(&self) -> Option<NextOffset> {
        self.inner.lock().source_end
    }

    /// How long ago the source had no more than the copy has. `None` if this leader has not caught up yet.
    pub fn behind_ms(&self) -> Option<i64> {
        self.inner
            .lock()
            .current_at
            .map(|it| self.site.ms_since(it))
    }

    pub fn is_current(&self) -> bool {
        self.behind_ms().is_some_and(|it| it <= CURRENT_MS)
    }

    /// This batch is being forwarded.
    pub fn expect(&self, header: &BatchHeader) {
        let mut inner = self.inner.lock();
        let (count, at) = inner.expected.entry(signature(header)).or_default();
        (*count, *at) = (*count + 1, self.site.now());
    }

    /// These batches have come from the source.
    pub fn arrived<'a>(&self, headers: impl Iterator<Item = &'a BatchHeader>) {
        let (is_current, now, mut inner) = (self.is_current(), self.site.now(), self.inner.lock());
        for header in headers.filter(|it| !it.attributes.is_control()) {
            let signature = signature(header);
            match inner.expected.get_mut(&signature) {
                Some((1, _)) => drop(inner.expected.remove(&signature)),
                Some((count, _)) => *count -= 1,
                None if is_current => (inner.quiet_since, inner.direct_at) = (now, Some(now)),
                None => inner.quiet_since = now,
            }
        }
    }

    pub fn report(
        &self,
        id: TopicPartition,
        leader_epoch: LeaderEpoch,
        linked: &Linked,
        settled: Option<NextOffset>,
    ) -> PartitionReport {
        let (progress, now) = (&linked.progress, self.site.now());
        let stored_ms = progress.current_at.filter(|_| !progress.may_skip);
        let behind_ms = self
            .behind_ms()
            .or(stored_ms.map(|it| (self.site.wall().0 - it.0).max(0)));
        // The markers and the gap of a failover are no progress of the copy.
        let committed = self
            .committed()
            .filter(|_| linked.topic.phase != Phase::FailingOver);
        let offset = |of: fn(&CopyState) -> i64| committed.as_ref().map_or(-1, |it| of(&it.state));
        let open = committed
            .iter()
            .flat_map(|it| it.state.producers.open_transactions());
        let open = open.take(OPEN_MAX).map(|(first, id)| OpenTransaction {
            producer_id: id.0,
            offset: first.0,
        });
        let (unsettled, last_commit) = settled.map_or((None, None), |it| {
            let mut commits = self.commits();
            (commits.first_after(it), commits.last())
        });
        let mut inner = self.inner.lock();
        let is_recent = |at: Mono| now < at.after_ms(MEMORY_MS);
        inner.expected.retain(|_, (_, at)| is_recent(*at));
        let problem = inner
            .problem
            .as_ref()
            .filter(|(_, since)| ms_between(*since, now) >= PASSING_MS && !linked.topic.is_gone);
        let refusal = inner.refusal.as_ref().filter(|(_, at)| is_recent(*at));
        let [problem, refusal] =
            [problem, refusal].map(|it| it.map(|(why, _)| why.into()).unwrap_or_default());
        PartitionReport {
            topic_id: id.topic_id,
            partition: id.partition.0,
            leader_epoch: leader_epoch.0,
            log_start: offset(|it| it.log_start.0),
            end: offset(|it| it.log_end.0),
            stable_end: offset(|it| it.stable_end().0),
            source_end: inner.source_end.map_or(-1, |it| it.0),
            behind_ms: if linked.topic.is_gone {
                0
            } else {
                behind_ms.unwrap_or(-1)
            },
            quiet_ms: ms_between(inner.quiet_since, now),
            has_direct_producers: inner.direct_at.is_some_and(is_recent),
            problem,
            refusal,
            last_commit: last_commit.unwrap_or(-1),
            unsettled_ms: unsettled.map_or(-1, |(_, at)| ms_between(at, now)),
            open: open.collect(),
        }
    }
}

impl Inner {
    fn reach(&mut self, end: NextOffset) {
        for (_, at) in self.goals.extract_if(.., |(goal, _)| *goal <= end) {
            self.current_at = self.current_at.max(Some(at));
        }
    }
}

fn signature(header: &BatchHeader) -> Signature {
    (
        header.producer_id,
        header.base_sequence,
        header.records_count,
    )
}
