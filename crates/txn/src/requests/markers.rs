//! The order to write markers, and the host's report of it.

use protocol::Str;
use state_machine::{Ask, Producer, ReplyTo};
use types::{ErrorCode, backoff_ms, sometimes};

use crate::coordinator::{TransactionCoordinator, With};
use crate::draft::Draft;
use crate::soft::Timer;
use crate::transaction::Partitions;

/// The pause between attempts doubles up to this. A new leader of the partition does not end it.
const PAUSE_MS_MAX: i64 = 128;
/// The log tells of markers that have failed so often, which takes about ten seconds.
const FAILURES_TO_REPORT: u32 = 84;

/// The host tries once to write these markers, and sends exactly one [`MarkersWritten`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Markers {
    pub transactional_id: Str,
    pub load: u64,
    pub producer: Producer,
    pub committed: bool,
    /// Whether the records of the transaction have a lower epoch than its markers.
    pub is_bumped: bool,
    /// The timestamp of all these markers. A link tells by it which markers belong to one transaction.
    pub decided_at: types::TimestampMs,
    pub partitions: Partitions,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct MarkersWritten {
    pub transactional_id: Str,
    /// From the order.
    pub load: u64,
    /// A deleted partition has no error. One that is not listed gets its marker again.
    pub results: Vec<((Str, i32), ErrorCode)>,
}

impl Ask<TransactionCoordinator> for MarkersWritten {
    type Answer = Result<(), ErrorCode>;

    fn decide(self, with: With<'_>, to: ReplyTo<Self>) {
        with.out.answer(to, Ok(()));
        // The report to an earlier coordinator can be about an earlier transaction.
        if self.load != with.core.load {
            sometimes!(Uncommon: "markers are reported to a coordinator that loaded again");
            return;
        }
        let mut draft = Draft::new(with, &self.transactional_id);
        let Some(ending) = draft.with.soft.ending.get_mut(&draft.id) else {
            return;
        };
        for (partition, error) in &self.results {
            // A partition that has a later epoch will never take the marker.
            if matches!(*error, ErrorCode::NONE | ErrorCode::INVALID_PRODUCER_EPOCH) {
                ending.missing.remove(partition);
            }
        }
        if ending.missing.is_empty() {
            return draft.complete();
        }
        sometimes!(Common: "some markers are missing and are sent again");
        ending.failures = ending.failures.saturating_add(1);
        if ending.failures == FAILURES_TO_REPORT {
            tracing::warn!(event = "transaction_waiting",
                transactional_id = &*draft.id, results = ?self.results,
                "a transaction cannot end yet: each of its partitions needs a leader and enough replicas in sync");
        }
        let pause_ms = backoff_ms(1, ending.failures, PAUSE_MS_MAX);
        draft.set_timer(Timer::Markers, pause_ms);
    }
}
