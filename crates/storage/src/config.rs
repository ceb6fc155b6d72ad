//! The settings of a log.

use env::OpenMode;
use types::LeaderEpoch;

/// The settings of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogConfig {
    /// `segment.bytes`: a segment is closed before it gets larger than this.
    pub segment_bytes: u32,
    /// `segment.ms`: a segment is closed when its first record is older than this.
    pub segment_ms: i64,
    /// `index.interval.bytes`: the offset index has an entry for each so many bytes.
    pub index_interval_bytes: u32,
    /// `segment.index.bytes`: a segment is closed before its offset index gets larger than this.
    pub index_max_bytes: u32,
    /// `retention.ms`: segments are deleted when their newest record is older. -1: never.
    pub retention_ms: i64,
    /// `retention.bytes`: the oldest segments are deleted while the log is larger. -1: never.
    pub retention_bytes: i64,
    /// Whether another tier has the records that retention deletes. Then a timestamp far in the future does
    /// not keep its segment.
    pub is_tiered: bool,
    /// Buffered or direct I/O. Direct I/O is used only if the file system supports it.
    pub mode: OpenMode,
    /// With `Direct`: a log uses buffered I/O until its writes have this size on average (see
    /// `write_sizes`). It is also the unit of the limits in `late_readers`.
    pub direct_bytes_min: usize,
    /// A sync of more sectors takes two round trips. The simulator lowers it, because its syncs are small.
    pub claim_digests_max: usize,
    /// Whether to allocate disk space for a segment in advance.
    pub preallocate: bool,
    /// The memory for recently written chunks, from which readers are served.
    pub tail_cache_bytes: usize,
    /// Appends are refused while more bytes than this wait for their write.
    pub pending_bytes_max: usize,
    /// The partition's leader epoch when the log is opened, if known. Recovery takes a newer epoch in
    /// a batch that was never synced for damage.
    pub leader_epoch_max: Option<LeaderEpoch>,
    /// Whether the log opens although both its end and its claims are unreadable. Offsets can be used twice
    /// then, so only a repair sets this.
    pub accepts_unreadable_end: bool,
}

impl Default for LogConfig {
    fn default() -> LogConfig {
        LogConfig {
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3600 * 1000,
            index_interval_bytes: 4096,
            index_max_bytes: 10 << 20,
            retention_ms: 7 * 24 * 3600 * 1000,
            retention_bytes: -1,
            is_tiered: false,
            mode: OpenMode::Direct,
            direct_bytes_min: 32 << 10,
            claim_digests_max: crate::format::claims::DIGESTS_MAX,
            preallocate: true,
            tail_cache_bytes: 4 << 20,
            pending_bytes_max: 64 << 20,
            leader_epoch_max: None,
            accepts_unreadable_end: false,
        }
    }
}
