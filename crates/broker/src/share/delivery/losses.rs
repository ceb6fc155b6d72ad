//! Logs the records that a share partition gives up. The first are logged at once, and later ones as sums.

use std::collections::BTreeMap;

use env::Env;
use share::{Cause, Loss};
use types::Mono;

use super::Task;

/// A share partition logs at most one line for each cause in this time.
const PAUSE_MS: i64 = 10_000;

#[derive(Default)]
pub(super) struct LossLog {
    unlogged: BTreeMap<Cause, Sum>,
    not_before: Mono,
}

struct Sum {
    records: i64,
    first: i64,
    last: i64,
}

impl LossLog {
    pub fn add(&mut self, Loss { offsets, cause }: Loss) {
        let (first, last) = (offsets.start, offsets.end - 1);
        let sum = self.unlogged.entry(cause).or_insert(Sum {
            records: 0,
            first,
            last,
        });
        sum.records = sum.records.saturating_add(offsets.end - first);
        (sum.first, sum.last) = (sum.first.min(first), sum.last.max(last));
    }

    /// When the next lines are due.
    pub fn deadline(&self) -> Option<Mono> {
        (!self.unlogged.is_empty()).then_some(self.not_before)
    }
}

impl<E: Env> Task<E> {
    pub(super) fn log_losses(&mut self) {
        self.losses.not_before = self.now().mono.after_ms(PAUSE_MS);
        let (image, at) = (self.services.cluster.image(), self.key.partition);
        let (group, partition) = (&*self.key.group_id, at.partition.0);
        let topic = image.topic_by_id(at.topic_id).map(|it| &*it.name);
        for (
            cause,
            Sum {
                records,
                first,
                last,
            },
        ) in std::mem::take(&mut self.losses.unlogged)
        {
            let dead_letters = self.settings.has_dead_letters && cause != Cause::Compacted;
            match cause {
                Cause::Deleted | Cause::Compacted => tracing::warn!(
                    event = "share_records_deleted",
                    group,
                    topic,
                    partition,
                    records,
                    first,
                    last,
                    cause = cause.name(),
                    dead_letters,
                    "records leave the log before the share group has finished them"
                ),
                _ => tracing::warn!(
                    event = "share_records_given_up",
                    group,
                    topic,
                    partition,
                    records,
                    first,
                    last,
                    cause = cause.name(),
                    dead_letters,
                    "the share group gives up records that no worker has accepted"
                ),
            }
        }
    }
}
