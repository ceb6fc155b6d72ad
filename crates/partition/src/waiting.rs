//! Requests that wait for an answer.

use std::collections::{BTreeMap, BTreeSet};

use types::{ErrorCode, NextOffset, Offset};

use crate::effect::{Appended, Effect};
use crate::pack::packed;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Until {
    /// Until this replica has written the batch.
    Written,
    /// Until the batch is committed.
    Committed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Wait {
    Produce(Until, Appended),
    Delete(Offset),
}

packed! { enum Wait { 0 Produce(until, appended), 1 Delete(before), } }

impl Wait {
    fn refused(self, token: u64, error: ErrorCode) -> Effect {
        match self {
            Wait::Produce(..) => Effect::Appended {
                token,
                result: Err(error),
            },
            Wait::Delete(_) => Effect::Deleted {
                token,
                result: Err(error),
            },
        }
    }
}

/// Waiting requests, sorted by the offset for which they wait.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Waiting {
    waits: BTreeMap<u64, Wait>,
    written: BTreeSet<(NextOffset, u64)>,
    committed: BTreeSet<(NextOffset, u64)>,
    deletes: BTreeSet<(Offset, u64)>,
}

packed! { struct Waiting { waits, written, committed, deletes } }

impl Waiting {
    pub(crate) fn produce(&mut self, token: u64, until: Until, appended: Appended) {
        self.insert(token, Wait::Produce(until, appended));
        self.list(until).insert((appended.next_offset, token));
    }

    pub(crate) fn delete(&mut self, token: u64, before: Offset) {
        self.insert(token, Wait::Delete(before));
        self.deletes.insert((before, token));
    }

    pub(crate) fn awaits_write(&self) -> bool {
        !self.written.is_empty()
    }

    fn insert(&mut self, token: u64, wait: Wait) {
        let before = self.waits.insert(token, wait);
        assert!(before.is_none(), "token {token} already waits");
    }

    fn list(&mut self, until: Until) -> &mut BTreeSet<(NextOffset, u64)> {
        match until {
            Until::Written => &mut self.written,
            Until::Committed => &mut self.committed,
        }
    }

    /// The next produce request that can be answered when everything below `upto` is written or
    /// committed.
    pub(crate) fn next_due(&mut self, until: Until, upto: NextOffset) -> Option<(u64, Appended)> {
        let list = self.list(until);
        let (end, token) = *list.first()?;
        if end > upto {
            return None;
        }
        list.pop_first();
        match self.waits.remove(&token) {
            Some(Wait::Produce(_, appended)) => Some((token, appended)),
            other => panic!("token {token} waits as {other:?} and is listed as a produce"),
        }
    }

    /// The next delete request that can be answered with this log start offset.
    pub(crate) fn next_deleted(&mut self, log_start: Offset) -> Option<u64> {
        let (before, token) = *self.deletes.first()?;
        if before > log_start {
            return None;
        }
        self.deletes.pop_first();
        self.waits.remove(&token);
        Some(token)
    }

    pub(crate) fn refuse(&mut self, token: u64, error: ErrorCode, out: &mut Vec<Effect>) {
        let Some(wait) = self.waits.remove(&token) else {
            return;
        };
        match wait {
            Wait::Produce(until, appended) => {
                self.list(until).remove(&(appended.next_offset, token));
            }
            Wait::Delete(before) => {
                self.deletes.remove(&(before, token));
            }
        }
        out.push(wait.refused(token, error));
    }

    pub(crate) fn refuse_all(&mut self, error: ErrorCode, out: &mut Vec<Effect>) {
        let waits = std::mem::take(self).waits.into_iter();
        out.extend(waits.map(|(token, wait)| wait.refused(token, error)));
    }

    /// Refuses requests that wait for a commit.
    pub(crate) fn refuse_uncommitted(&mut self, error: ErrorCode, out: &mut Vec<Effect>) {
        for (_, token) in std::mem::take(&mut self.committed) {
            let wait = self.waits.remove(&token);
            out.extend(wait.map(|wait| wait.refused(token, error)));
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.waits.len()
    }

    /// Panics if a request waits for an offset that was already reached.
    pub(crate) fn check(&self, written_end: NextOffset, high_watermark: NextOffset) {
        if let Some((end, token)) = self.written.first() {
            assert!(
                *end > written_end,
                "token {token} waits for a written batch"
            );
        }
        if let Some((end, token)) = self.committed.first() {
            assert!(
                *end > high_watermark,
                "token {token} waits for a committed batch"
            );
        }
    }

    /// Panics if the lists are inconsistent.
    pub(crate) fn check_all(&self) {
        assert_eq!(
            self.waits.len(),
            self.written.len() + self.committed.len() + self.deletes.len()
        );
    }
}
