//! What the host must do for a replica.

use std::fmt;

use types::{ErrorCode, LeaderEpoch, NextOffset, Offset, TimestampMs};

use crate::input::Fence;
use crate::isr::IsrChange;
use crate::producer_state::AbortedTransaction;

/// Carry out effects in their order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Effect {
    /// Append the batch of this token at this offset, with this leader epoch. This is always the
    /// first effect of a step. If the append fails, skip the other effects and send
    /// [`Input::AppendFailed`](crate::Input::AppendFailed) next.
    Append {
        token: u64,
        base_offset: Offset,
        leader_epoch: LeaderEpoch,
        /// Return it with [`Input::Written`](crate::Input::Written).
        fence: Fence,
        /// If the batch aborts a transaction: its entry for the transaction index.
        aborted: Option<AbortedTransaction>,
    },
    /// Sync everything below `upto`. Then send [`Input::Synced`](crate::Input::Synced). One sync
    /// can answer several of these effects.
    Sync {
        upto: NextOffset,
        /// Return it with the result.
        fence: Fence,
    },
    /// Set the log start offset and sync it. Then send
    /// [`Input::LogStartMoved`](crate::Input::LogStartMoved).
    MoveLogStart {
        /// The new log start offset.
        to: Offset,
        /// Return it with the result.
        fence: Fence,
    },
    /// More records are committed.
    HighWatermarkMoved {
        high_watermark: NextOffset,
        last_stable_offset: NextOffset,
    },
    /// The log start offset has changed.
    LogStartMoved {
        to: Offset,
        /// True if an admin client asked for it, false for retention and on followers.
        by_request: bool,
    },
    /// Answer an append.
    Appended {
        token: u64,
        /// The position of the batch, or an error.
        result: Result<Appended, ErrorCode>,
    },
    /// Answer a request to delete records.
    Deleted {
        token: u64,
        /// The new log start offset, or an error.
        result: Result<Offset, ErrorCode>,
    },
    /// Send this to the controller. Unless the controller accepts it, send
    /// [`Input::IsrChangeFailed`](crate::Input::IsrChangeFailed) after a pause.
    ChangeIsr(IsrChange),
    /// Cut the log. This replica has ended: create a new one from what is left.
    Cut(Cut),
    /// The replica has failed. The host can reopen the log and create a new replica.
    WentOffline { reason: OfflineReason },
}

/// How a follower makes its log agree with the leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Cut {
    /// Drop the batches that end after `to`.
    Truncate { to: NextOffset },
    /// Drop everything. The empty log starts at `at`, with the producers that the leader has sent.
    Restart { at: Offset },
}

impl Cut {
    /// The log ends here at the latest.
    #[must_use]
    pub fn end(self) -> NextOffset {
        match self {
            Cut::Truncate { to } => to,
            Cut::Restart { at } => at.end_before(),
        }
    }
}

/// The position of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Appended {
    pub base_offset: Offset,
    /// The offset after the last record.
    pub next_offset: NextOffset,
    /// The append time, or none if the topic uses `CreateTime`. For a duplicate, it is always the
    /// timestamp of the original, as in Kafka.
    pub log_append_time: TimestampMs,
    /// Whether the batch was already in the log.
    pub duplicate: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum OfflineReason {
    Io(String),
    /// The host reported a failed append at a wrong time, so the content of the log is unknown.
    AppendOutOfTurn,
    /// The host reported that records beyond the end of the log are written or durable.
    ClaimPastEnd {
        claimed: NextOffset,
        log_end: NextOffset,
    },
    /// The host deleted records that were not committed.
    LogStartPastHighWatermark {
        log_start: Offset,
        high_watermark: NextOffset,
    },
}

impl fmt::Display for OfflineReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            OfflineReason::Io(reason) => write!(f, "the disk failed: {reason}"),
            OfflineReason::AppendOutOfTurn => {
                f.write_str("the failure of an append was reported at a wrong time")
            }
            OfflineReason::ClaimPastEnd { claimed, log_end } => {
                write!(
                    f,
                    "offset {claimed} was reported as written, but the log ends at {log_end}"
                )
            }
            OfflineReason::LogStartPastHighWatermark {
                log_start,
                high_watermark,
            } => write!(
                f,
                "the log now starts at {log_start}, past the high watermark {high_watermark}"
            ),
        }
    }
}
