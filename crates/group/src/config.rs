//! The settings of a group coordinator.

/// The defaults are Kafka's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `group.initial.rebalance.delay.ms`: how long an empty group waits for more members after the
    /// first one has joined, at most.
    pub initial_rebalance_delay_ms: i32,
    /// The wait ends when no member has come for so long. Kafka always waits for the whole delay.
    pub initial_rebalance_quiet_ms: i32,
    pub session_timeout_ms_min: i32,
    pub session_timeout_ms_max: i32,
    pub size_max: usize,
    /// How long a new member can wait for its first generation. It replaces the session timeout,
    /// because a member cannot send heartbeats while its JoinGroup waits. Kafka has the same fixed
    /// value.
    pub new_member_join_timeout_ms: i32,
    pub offset_metadata_bytes_max: usize,
    /// `offsets.commit.timeout.ms`: how long any answer waits until its records are committed.
    pub commit_timeout_ms: i32,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    pub offsets_retention_check_interval_ms: i64,
    /// `max.message.bytes` of the offsets topic. A request that needs a larger batch is refused.
    /// Long deletions are split.
    pub batch_bytes_max: usize,
}

impl GroupConfig {
    /// Raises the size of a batch at once. It does not fall, because running groups may need it.
    pub(crate) fn follow(&mut self, image: &metadata::Image) {
        if let Some(topic) = image.topic(metadata::names::OFFSETS_TOPIC) {
            let bytes = usize::try_from(topic.config.max_message_bytes).unwrap_or(0);
            self.batch_bytes_max = self.batch_bytes_max.max(bytes);
        }
    }
}

impl Default for GroupConfig {
    fn default() -> GroupConfig {
        GroupConfig {
            initial_rebalance_delay_ms: 3_000,
            initial_rebalance_quiet_ms: 120,
            commit_timeout_ms: 5_000,
            session_timeout_ms_min: 6_000,
            session_timeout_ms_max: 30 * 60 * 1_000,
            size_max: i32::MAX as usize,
            new_member_join_timeout_ms: 5 * 60 * 1_000,
            offset_metadata_bytes_max: 4_096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1_000,
            offsets_retention_check_interval_ms: 10 * 60 * 1_000,
            batch_bytes_max: 1_048_588,
        }
    }
}
