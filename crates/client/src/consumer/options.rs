//! Options of a consumer.

use std::time::Duration;

use types::{LeaderEpoch, Offset};

use crate::offsets::{Isolation, OffsetSpec};

/// Where to start reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Start {
    /// An offset. With the epoch of the record before it, the broker can detect that the log was
    /// truncated.
    Offset(Offset, Option<LeaderEpoch>),
    /// A position that must be looked up. If all records are older than a timestamp, it is the end.
    Place(OffsetSpec),
}

/// What to do if the log does not contain a position.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reset {
    /// Start from the first record.
    Earliest,
    /// Start from the end.
    #[default]
    Latest,
    /// Return an error.
    Fail,
}

impl Reset {
    /// The new position, if there is one.
    #[must_use]
    pub fn place(self) -> Option<OffsetSpec> {
        match self {
            Reset::Earliest => Some(OffsetSpec::Earliest),
            Reset::Latest => Some(OffsetSpec::Latest),
            Reset::Fail => None,
        }
    }
}

/// Options of a consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerOptions {
    /// Whether to read records of open and aborted transactions. Default: read them.
    pub isolation: Isolation,
    /// What to do if the log does not contain a position. Default: start from the end.
    pub reset: Reset,
    /// Whether a property has set `reset`. A stream application has another default.
    pub has_chosen_reset: bool,
    /// How long a broker waits until it has `fetch_bytes_min`. Default: 500 ms.
    pub fetch_wait: Duration,
    /// A broker answers at once if it has this many bytes. Default: 1.
    pub fetch_bytes_min: i32,
    /// The largest size of a response. A single batch can exceed it. Default: 50 MiB.
    pub fetch_bytes_max: i32,
    /// The largest size per partition in a response. A single batch can exceed it. Default: 1 MiB.
    pub partition_bytes_max: i32,
    /// The consumer fetches ahead while it holds fewer bytes than this, not counting paused partitions. The partitions
    /// get equal shares. One response of each broker can exceed it. With 0, it fetches only when it has returned all
    /// records. Default: 32 MiB.
    pub fetch_ahead_bytes: usize,
    /// The largest number of records that a poll returns. Default: 500.
    pub poll_records_max: usize,
    /// The largest size of a batch after decompression. Default: 128 MiB.
    pub decompressed_bytes_max: usize,
    /// Whether to use fetch sessions (KIP-227). Default: true.
    pub sessions: bool,
    /// Whether to verify checksums. Default: true.
    pub check_crc: bool,
    /// The location of the consumer. A replica in the same location can serve it. Default: none.
    pub rack: String,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        ConsumerOptions {
            isolation: Isolation::ReadUncommitted,
            reset: Reset::Latest,
            has_chosen_reset: false,
            fetch_wait: Duration::from_millis(500),
            fetch_bytes_min: 1,
            fetch_bytes_max: 50 * 1024 * 1024,
            partition_bytes_max: 1024 * 1024,
            fetch_ahead_bytes: 32 * 1024 * 1024,
            poll_records_max: 500,
            decompressed_bytes_max: 128 * 1024 * 1024,
            sessions: true,
            check_crc: true,
            rack: String::new(),
        }
    }
}
