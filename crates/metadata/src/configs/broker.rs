//! The settings of a broker with their final values.

use super::compaction::CleanerConfig;
use super::resolve::Layers;
use super::runtime::ConnectionLimits;
use super::tiering::ObjectsConfig;

/// The only value of `replica.selector.class` that Ottla knows.
pub const RACK_AWARE_SELECTOR: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";

/// Times are in milliseconds, sizes in bytes. See [`Layers`] for the order in which values take
/// precedence.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BrokerConfig {
    pub auto_create_topics_enable: bool,
    pub auto_create_max_partitions_per_broker: i32,
    pub delete_topic_enable: bool,
    pub delegation_token_expiry_time_ms: i64,
    pub delegation_token_max_lifetime_ms: i64,
    /// A client that was idle may use at once what its quota allows in this time.
    pub quota_burst_seconds: i64,
    pub controller_quota_burst_seconds: i64,
    pub num_partitions: i32,
    pub default_replication_factor: i32,
    pub message_max_bytes: i32,
    pub max_decompressed_message_bytes: i32,
    pub fetch_max_bytes: i32,
    pub telemetry_max_bytes: i32,
    pub socket_request_max_bytes: i32,
    /// `None` if the broker chooses the limit.
    pub queued_max_request_bytes: Option<u64>,
    pub connections_max_idle_ms: i64,
    pub max_connections: i32,
    pub max_connections_per_ip: i32,
    pub connection_limits: ConnectionLimits,
    pub max_incremental_fetch_session_cache_slots: i32,
    pub request_timeout_ms: i32,
    pub log_cleaner: CleanerConfig,
    pub objects: ObjectsConfig,
    pub log_retention_check_interval_ms: i64,
    pub disk_reserve_bytes: i64,
    pub disk_journal_bytes: i64,
    pub disk_journal_max_bytes: i64,
    pub disk_journal_copies: i32,
    pub log_cache_bytes: i64,
    /// `ottla.disk.threads`
    pub disk_threads: i32,
    pub flight_recorder_bytes: i64,
    /// `ottla.client.state.bytes`
    pub client_state_bytes: usize,
    /// `ottla.client.state.trim.before`
    pub client_state_trim_before: Option<types::TimestampMs>,
    pub producer_id_expiration_ms: i32,
    pub transactional_id_expiration_ms: i64,
    pub transaction_remove_expired_transaction_cleanup_interval_ms: i64,
    pub transaction_partition_verification_enable: bool,
    pub transaction_state_log_min_isr: i32,
    pub transaction_state_log_num_partitions: i32,
    pub transaction_state_log_replication_factor: i32,
    pub transaction_state_log_segment_bytes: i32,
    pub add_partitions_to_txn_retry_backoff_max_ms: i64,
    pub transaction_max_timeout_ms: i32,
    pub group_initial_rebalance_delay_ms: i32,
    pub group_min_session_timeout_ms: i32,
    pub group_max_session_timeout_ms: i32,
    pub group_max_size: i32,
    pub offset_metadata_max_bytes: i32,
    pub offsets_commit_timeout_ms: i32,
    pub offsets_retention_ms: i64,
    pub offsets_retention_check_interval_ms: i64,
    pub offsets_topic_num_partitions: i32,
    pub offsets_topic_replication_factor: i32,
    pub offsets_topic_segment_bytes: i32,
    pub metadata_log_max_record_bytes_between_snapshots: i64,
    pub metadata_log_max_snapshot_interval_ms: i64,
    pub replica_selector_is_rack_aware: bool,
    pub replica_fetch_max_bytes: i32,
    pub replica_fetch_response_max_bytes: i32,
    pub replica_lag_time_max_ms: i64,
    pub replica_fetch_wait_max_ms: i64,
    pub replica_join_delay_max_ms: i64,
    pub replica_fetch_backoff_ms: i64,
    pub replica_socket_timeout_ms: i64,
    pub leader_replication_throttled_rate: i64,
    pub follower_replication_throttled_rate: i64,
    pub replica_alter_log_dirs_io_max_bytes_per_second: i64,
    pub broker_heartbeat_interval_ms: i64,
    pub broker_session_timeout_ms: i64,
    pub controller_quorum_election_timeout_ms: i64,
    pub controller_quorum_fetch_timeout_ms: i64,
    pub controller_quorum_request_timeout_ms: i64,
    pub controller_quorum_retry_backoff_ms: i64,
    pub controller_quorum_fetch_max_bytes: i32,
    pub controller_quorum_fetch_snapshot_max_bytes: i32,
    pub controlled_shutdown_enable: bool,
    pub auto_leader_rebalance_enable: bool,
    pub leader_imbalance_check_interval_ms: i64,
}

impl BrokerConfig {
    #[must_use]
    pub fn resolve(layers: &Layers<'_>) -> BrokerConfig {
        let int = |name| layers.int(name);
        let long = |name| layers.integer(name);
        BrokerConfig {
            auto_create_topics_enable: layers.boolean("auto.create.topics.enable"),
            auto_create_max_partitions_per_broker: layers
                .int("ottla.auto.create.max.partitions.per.broker"),
            delete_topic_enable: layers.boolean("delete.topic.enable"),
            delegation_token_expiry_time_ms: long("delegation.token.expiry.time.ms"),
            delegation_token_max_lifetime_ms: long("delegation.token.max.lifetime.ms"),
            quota_burst_seconds: (long("quota.window.num") - 1) * long("quota.window.size.seconds"),
            controller_quota_burst_seconds: long("controller.quota.window.num")
                * long("controller.quota.window.size.seconds"),
            num_partitions: int("num.partitions"),
            default_replication_factor: int("default.replication.factor"),
            message_max_bytes: int("message.max.bytes"),
            max_decompressed_message_bytes: int("max.decompressed.message.bytes"),
            fetch_max_bytes: int("fetch.max.bytes"),
            telemetry_max_bytes: int("telemetry.max.bytes"),
            socket_request_max_bytes: int("socket.request.max.bytes"),
            queued_max_request_bytes: u64::try_from(long("queued.max.request.bytes")).ok(),
            // As in Kafka, a negative time means no limit.
            connections_max_idle_ms: match long("connections.max.idle.ms") {
                ..0 => i64::MAX,
                ms => ms,
            },
            max_connections: int("max.connections"),
            max_connections_per_ip: int("max.connections.per.ip"),
            connection_limits: ConnectionLimits::resolve(layers),
            max_incremental_fetch_session_cache_slots: int(
                "max.incremental.fetch.session.cache.slots",
            ),
            request_timeout_ms: int("request.timeout.ms"),
            log_cleaner: CleanerConfig::resolve(layers),
            objects: ObjectsConfig::resolve(layers),
            log_retention_check_interval_ms: long("log.retention.check.interval.ms"),
            disk_journal_bytes: long("ottla.disk.journal.bytes"),
            disk_journal_max_bytes: long("ottla.disk.journal.max.bytes"),
            disk_journal_copies: int("ottla.disk.journal.copies"),
            disk_reserve_bytes: long("ottla.disk.reserve.bytes"),
            log_cache_bytes: long("ottla.log.cache.bytes"),
            disk_threads: int("ottla.disk.threads"),
            flight_recorder_bytes: long("ottla.flight.recorder.bytes"),
            client_state_bytes: usize::try_from(long("ottla.client.state.bytes"))
                .unwrap_or(usize::MAX),
            client_state_trim_before: Some(long("ottla.client.state.trim.before"))
                .filter(|it| *it > 0)
                .map(types::TimestampMs),
            producer_id_expiration_ms: int("producer.id.expiration.ms"),
            transactional_id_expiration_ms: long("transactional.id.expiration.ms"),
            transaction_remove_expired_transaction_cleanup_interval_ms: long(
                "transaction.remove.expired.transaction.cleanup.interval.ms",
            ),
            transaction_partition_verification_enable: layers
                .boolean("transaction.partition.verification.enable"),
            transaction_state_log_min_isr: int("transaction.state.log.min.isr"),
            transaction_state_log_num_partitions: int("transaction.state.log.num.partitions"),
            transaction_state_log_replication_factor: int(
                "transaction.state.log.replication.factor",
            ),
            transaction_state_log_segment_bytes: int("transaction.state.log.segment.bytes"),
            add_partitions_to_txn_retry_backoff_max_ms: long(
                "add.partitions.to.txn.retry.backoff.max.ms",
            ),
            transaction_max_timeout_ms: int("transaction.max.timeout.ms"),
            group_initial_rebalance_delay_ms: int("group.initial.rebalance.delay.ms"),
            group_min_session_timeout_ms: int("group.min.session.timeout.ms"),
            group_max_session_timeout_ms: int("group.max.session.timeout.ms"),
            group_max_size: int("group.max.size"),
            offset_metadata_max_bytes: int("offset.metadata.max.bytes"),
            offsets_commit_timeout_ms: int("offsets.commit.timeout.ms"),
            offsets_retention_ms: long("offsets.retention.minutes") * 60_000,
            offsets_retention_check_interval_ms: long("offsets.retention.check.interval.ms"),
            offsets_topic_num_partitions: int("offsets.topic.num.partitions"),
            offsets_topic_replication_factor: int("offsets.topic.replication.factor"),
            offsets_topic_segment_bytes: int("offsets.topic.segment.bytes"),
            metadata_log_max_record_bytes_between_snapshots: long(
                "metadata.log.max.record.bytes.between.snapshots",
            ),
            metadata_log_max_snapshot_interval_ms: long("metadata.log.max.snapshot.interval.ms"),
            replica_selector_is_rack_aware: layers
                .text("replica.selector.class")
                .is_some_and(|class| class == RACK_AWARE_SELECTOR),
            replica_fetch_max_bytes: int("replica.fetch.max.bytes"),
            replica_fetch_response_max_bytes: int("replica.fetch.response.max.bytes"),
            replica_lag_time_max_ms: long("replica.lag.time.max.ms"),
            replica_fetch_wait_max_ms: long("replica.fetch.wait.max.ms"),
            replica_join_delay_max_ms: long("ottla.replica.join.delay.max.ms"),
            replica_fetch_backoff_ms: long("replica.fetch.backoff.ms"),
            replica_socket_timeout_ms: long("replica.socket.timeout.ms"),
            leader_replication_throttled_rate: long("leader.replication.throttled.rate"),
            follower_replication_throttled_rate: long("follower.replication.throttled.rate"),
            replica_alter_log_dirs_io_max_bytes_per_second: long(
                "replica.alter.log.dirs.io.max.bytes.per.second",
            ),
            broker_heartbeat_interval_ms: long("broker.heartbeat.interval.ms"),
            broker_session_timeout_ms: long("broker.session.timeout.ms"),
            controller_quorum_election_timeout_ms: long("controller.quorum.election.timeout.ms"),
            controller_quorum_fetch_timeout_ms: long("controller.quorum.fetch.timeout.ms"),
            controller_quorum_request_timeout_ms: long("controller.quorum.request.timeout.ms"),
            controller_quorum_retry_backoff_ms: long("controller.quorum.retry.backoff.ms"),
            controller_quorum_fetch_max_bytes: int("controller.quorum.fetch.max.bytes"),
            controller_quorum_fetch_snapshot_max_bytes: int(
                "controller.quorum.fetch.snapshot.max.bytes",
            ),
            controlled_shutdown_enable: layers.boolean("controlled.shutdown.enable"),
            auto_leader_rebalance_enable: layers.boolean("auto.leader.rebalance.enable"),
            leader_imbalance_check_interval_ms: long("leader.imbalance.check.interval.seconds")
                .saturating_mul(1000),
        }
    }
}
