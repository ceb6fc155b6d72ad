//! The tests in this directory must find the planted bugs of the broker and of the coordinators'
//! runtime.

use switches::{fails_with, with};
use types::ErrorCode;

use crate::connections::waits_after_resets;
use crate::coordinator::{told_of_a_commit_under_way, told_of_the_last_commit};
use crate::nodes::{Nodes, founder};
use crate::{
    bad_input, damaged_replicas, founding, full_disk, queues, quorum, replication, snapshots,
};

/// Bugs that Ottla or Kafka once had, and the tests that fail with them.
#[rustfmt::skip]
const OWN: &[(&str, fn())] = &[
    ("quorum-old-voter-votes-uncompared", crate::old_voters::an_old_voter_elects_nobody_past_a_fuller_one),
    ("journal-uncertain-replica-stays-eligible", crate::journals::a_replica_with_an_uncertain_end_waits_for_the_others),
    ("quorum-damaged-founder-never-retries", founding::damage_allows_a_founding_only_before_the_first_one),
    ("quorum-only-voter-believes-old-leader", founding::the_last_voter_starts_although_a_node_names_an_old_leader),
    ("controller-late-heartbeat-stops-successor", quorum::a_late_heartbeat_of_its_predecessor_only_delays_a_node),
    ("replication-damaged-leader-admits-uncompared-follower", damaged_replicas::a_damaged_leader_admits_no_follower_that_it_cannot_compare),
    ("security-early-login-is-called-wrong", crate::revocations::a_login_that_began_before_the_users_were_loaded_is_not_called_wrong),
    ("quorum-restarted-voter-retires-early", quorum::a_removed_voter_leads_if_only_it_has_its_removal),
    ("quorum-notes-founding-before-commit", founding::a_crash_at_any_time_of_the_founding_only_delays_it),
    ("replication-last-eligible-misses-lost-directory", damaged_replicas::the_last_eligible_replica_without_its_log_does_not_lead),
    ("producer-restarted-follower-knows-none", replication::a_replica_that_starts_anew_recognises_retries_of_deleted_batches),
    ("fetch-producers-count-as-records", crate::followers::a_follower_goes_on_while_its_log_start_moves),
    ("storage-absent-directory-starts-empty", crate::absent_dirs::an_only_replica_waits_for_its_directory),
    ("storage-absent-directory-starts-empty", crate::absent_dirs::an_unmounted_disk_takes_no_records),
    ("quorum-broker-follows-second-founding", founding::a_broker_does_not_follow_a_second_founding),
    ("replication-empty-follower-keeps-old-start", replication::an_empty_follower_does_not_delete_what_came_after_an_unclean_election),
    ("storage-failed-sync-marks-damage", crate::answers::a_read_marks_no_damage_in_what_is_not_durable),
    ("memory-large-first-batch-is-not-counted", crate::answers::a_batch_above_the_limit_of_its_fetch_counts_as_memory),
    ("disk-hang-keeps-partitions", crate::hung_disks::a_broker_with_a_hung_disk_sends_its_clients_to_new_leaders),
    ("disk-hang-keeps-requests-waiting", crate::hung_disks::a_broker_with_a_hung_disk_sends_its_clients_to_new_leaders),
    ("disk-hang-keeps-replicas-in-isr", crate::hung_disks::only_the_replicas_on_a_further_disk_make_way),
    ("disk-hang-keeps-controller-active", crate::hung_disks::a_broker_with_a_hung_disk_sends_its_clients_to_new_leaders),
    ("replication-fetches-ahead-without-limit", crate::followers::a_follower_fetches_on_while_two_answers_wait_for_its_disk),
    ("replication-backlog-delays-needed-replica", crate::followers::a_replica_joins_after_the_backlog_unless_it_is_needed),
    ("security-begun-handshakes-wait-behind-new", crate::handshakes::a_crowd_that_is_too_large_wastes_no_signature),
    ("security-handshake-has-no-byte-limit", crate::handshakes::only_the_handshake_has_a_limit_of_bytes),
    ("fetch-loops-while-start-moves", crate::followers::a_follower_goes_on_while_its_log_start_moves),
    ("replication-throttle-undercounts-large-batch", replication::a_throttle_counts_all_of_a_batch_that_exceeds_its_rate),
    ("memory-large-unread-responses-take-all", crate::answers::large_answers_that_nobody_takes_leave_room_for_consumers),
    ("fetch-starves-large-batch", crate::answers::the_first_partition_with_records_gets_a_batch_on_any_shard),
    ("memory-request-over-limit-may-arrive-slowly", crate::memory::a_request_that_exceeds_the_limit_with_its_first_bytes_must_hurry_too),
    ("disk-full-leader-stays", replication::a_leader_with_a_full_disk_makes_way),
    ("storage-commits-use-up-reserve", crate::way_out::commits_leave_room_for_each_kind_of_deletion),
    ("retention-trusts-clock-jump", crate::clock_jumps::records_and_offsets_expire_as_if_the_clock_had_not_jumped),
    ("replication-min-isr-counts-added-replicas", replication::a_partition_takes_records_while_it_gets_its_second_replica),
    ("replication-rolls-back-in-same-epoch", replication::records_that_a_full_disk_takes_back_do_not_stay_on_a_follower),
    ("memory-fast-producers-get-errors", crate::overload::a_burst_of_75_megabytes_is_stored_in_order),
    ("memory-short-timeout-does-not-wait", crate::overload::producers_without_a_timeout_wait_too),
    ("memory-dropped-batch-is-not-counted", crate::answers::a_batch_that_is_read_and_dropped_counts_as_memory),
    ("memory-grown-batch-counts-old-size", crate::rewriting::batches_that_grow_wait_for_memory),
    ("memory-request-grows-without-limit", crate::rewriting::a_request_that_grows_too_much_is_served_in_part),
    ("memory-recompressed-batch-keeps-capacity", crate::rewriting::a_batch_that_is_compressed_again_frees_its_plain_records),
    ("memory-all-searches-run-at-once", crate::answers::few_searches_by_time_run_at_once),
    ("memory-all-logs-open-at-once", crate::opening::a_log_that_waits_to_be_opened_needs_little_memory),
    ("compaction-repair-loses-tombstone", crate::damaged_replicas::a_repair_brings_no_deleted_key_back),
    ("replication-cut-off-leader-keeps-clients", crate::cut_links::a_leader_that_is_cut_off_serves_only_its_committed_records),
    ("replication-cut-off-leader-names-itself", crate::cut_links::a_consumer_with_a_session_is_sent_to_another_broker),
    ("replication-cut-off-leader-keeps-metadata-connection", crate::cut_links::a_connection_for_metadata_gets_leaders_and_then_ends),
    ("replication-cut-off-follower-names-old-leader", crate::cut_links::a_follower_that_may_name_an_old_leader_ends_a_connection_for_metadata),
    ("compaction-drops-tombstone-during-load", crate::coordinator::a_load_misses_no_tombstone),
    ("controller-confirms-change-while-deposed", crate::quorum::a_controller_that_may_be_replaced_confirms_no_unchanged_settings),
    ("replication-unreachable-leader-stays", crate::cut_links::followers_replace_a_leader_that_they_cannot_reach),
    ("replication-long-response-replaces-leader", crate::cut_links::a_leader_stays_while_a_long_answer_is_on_its_way),
    ("disk-common-hang-fences-all-brokers", crate::hung_disks::a_stall_of_all_disks_moves_the_leaders_of_one_broker_at_most),
    ("disk-hang-blocks-whole-fetch", crate::hung_disks::the_only_replica_on_a_hung_disk_refuses_what_would_wait_for_it),
    ("disk-hang-collects-batches", crate::hung_disks::the_only_replica_on_a_hung_disk_refuses_what_would_wait_for_it),
    ("wire-closes-slow-clients-with-room", crate::patience::a_client_may_pause_for_ten_minutes),
    ("wire-keeps-slow-clients-without-room", crate::patience::it_may_not_keep_a_slot_or_memory_that_is_scarce),
    ("producer-new-replica-forgets-live-ones", crate::many_producers::new_replicas_remember_only_the_producers_that_have_not_expired),
    ("coordinator-pause-ends-sessions", crate::pauses::a_paused_controller_fences_only_the_broker_that_is_silent),
    ("disk-common-hang-resigns-replicas", crate::hung_disks::a_stall_of_all_directories_moves_the_leaders_of_one_broker_at_most),
    ("disk-hang-forgets-controller", crate::hung_disks::a_stall_of_all_directories_moves_the_leaders_of_one_broker_at_most),
    ("move-hangs-and-leader-stays", crate::log_dirs::a_leader_makes_way_if_its_move_hangs),
    ("move-into-failed-directory", crate::log_dirs::a_log_stays_if_its_new_directory_fails_during_the_move),
    ("move-copies-stale-cache", crate::log_dirs::a_move_copies_no_old_block_from_the_page_cache),
    ("move-makes-leader-resign", crate::log_dirs::a_leader_stays_when_its_log_moves),
    ("move-keeps-shorter-log-in-sync", crate::log_dirs::a_leader_resigns_if_its_log_is_shorter_after_a_move),
    ("group-deposed-coordinator-serves-stable-offsets", crate::failover::stable_offsets_wait_until_the_followers_have_confirmed_the_coordinator),
    ("fetch-search-misses-acknowledged-record", crate::answers::searches_find_records_that_were_just_acknowledged),
    ("controller-heartbeat-outlasts-session", quorum::a_lost_heartbeat_is_repeated_within_the_session),
    ("group-new-topic-shows-old-offsets", crate::failover::a_topic_that_was_replaced_meanwhile_has_no_offsets),
    ("wire-strangers-stop-listener", crate::attacks::silent_connections_do_not_stop_the_listener),
    ("fetch-misses-new-stable-offset", crate::stream_processors::only_the_end_of_a_transaction_wakes_its_readers),
    ("memory-unread-responses-starve-producers", crate::answers::many_answers_that_nobody_takes_leave_room_for_producers),
    ("memory-share-fetch-ignores-limit", crate::answers::a_share_fetch_waits_for_memory_like_other_fetches),
    ("memory-machines-share-one-queue", crate::answers::machines_that_take_no_answers_do_not_starve_the_consumers_of_others),
    ("wire-overtaken-batch-keeps-append-time", crate::neighbours::a_batch_that_is_overtaken_gets_the_later_append_time),
    ("wire-end-offset-misses-acknowledged-record", crate::acknowledged::the_end_includes_what_the_answer_before_has_acknowledged),
    ("fetch-does-not-wait-for-sync", crate::acknowledged::a_fetch_sees_what_all_shards_have_acknowledged),
    ("fetch-session-omits-acknowledged-record", crate::sessions::an_acknowledged_record_is_in_the_next_fetch_of_a_session),
    ("wire-hides-refusal-without-acks", bad_input::a_produce_without_an_answer_that_fails_ends_the_connection),
    ("share-fetch-waits-for-acknowledgements", queues::new_records_do_not_wait_long_for_a_share_coordinator),
    ("share-fetch-waits-for-slow-partition", queues::new_records_do_not_wait_long_for_the_disk_of_another_partition),
    ("share-state-survives-other-leader", queues::a_leader_that_has_missed_another_leader_reads_the_state_again),
    ("replication-leader-never-repairs-damage", damaged_replicas::a_damaged_leader_resigns_and_repairs_its_log),
    ("wire-small-quota-blocks-consumer", crate::quotas::a_consumer_gets_batches_that_are_larger_than_its_quota),
    ("wire-replication-quota-slows-consumers", replication::a_throttled_reassignment_does_not_slow_consumers),
    ("wire-throttles-fetch-twice", crate::quotas::a_consumer_gets_batches_that_are_larger_than_its_quota),
    // The share partition's own check fails.
    ("share-jobs-outlive-state", queues::a_dead_letter_from_before_a_reset_does_not_count_after_it),
    // The coordinator's own check fails.
    ("coordinator-reloads-below-min-isr", replication::a_coordinator_rests_while_its_isr_is_too_small),
];

#[rustfmt::skip]
const SECURITY: &[(&str, fn())] = &[
    ("security-allow-hides-deny", crate::revocations::a_rule_that_denies_wins_also_after_a_snapshot),
    ("security-scram-accepts-any-proof", crate::revocations::only_the_newest_password_counts),
    ("security-session-never-expires", crate::logins::a_session_ends_unless_the_client_logs_in_again),
    ("security-snapshot-lacks-deny-rules", crate::revocations::a_rule_that_denies_wins_also_after_a_snapshot),
    ("security-old-password-stays", crate::revocations::only_the_newest_password_counts),
    ("security-throttled-connection-is-not-muted", crate::quotas::a_producer_waits_as_told_even_on_a_new_connection),
    ("security-reconnect-escapes-throttle", crate::quotas::a_producer_waits_as_told_even_on_a_new_connection),
    ("security-controller-admits-snapshot-users", crate::revocations::a_controller_that_starts_knows_no_old_password),
];

#[test]
fn each_planted_bug_shows() {
    let unnoticed = (OWN.iter().chain(SECURITY)).filter(|(bug, test)| !fails_with(bug, test));
    assert_eq!(Vec::from_iter(unnoticed.map(|(bug, _)| *bug)), [""; 0]);
}

#[test]
fn a_late_report_of_a_hung_directory_shows() {
    let test = crate::hung_disks::a_directory_that_works_again_before_the_controller_returns_keeps_its_leaders;
    assert!(fails_with("disk-hang-is-reported-late", test));
}

#[test]
fn planted_bugs_give_the_wrong_results_that_they_describe() {
    let lost = with(
        "coordinator-serves-after-failed-load",
        told_of_the_last_commit,
    );
    assert_eq!(lost, [Ok(-1), Ok(-1)]);
    let early = with(
        "coordinator-serves-uncommitted-state",
        told_of_a_commit_under_way,
    );
    assert_eq!(early, [Some(Ok(2)), Some(Ok(2))]);
    let waited_ms = with("wire-listener-pauses-after-reset", waits_after_resets);
    assert!(waited_ms > 60_000, "{waited_ms} ms");
    let unknown = with(
        "quorum-unreadable-snapshot-counts-as-empty",
        snapshots::topics_after_damage,
    );
    assert_ne!(unknown, snapshots::TOPICS);
    let listed = with(
        "group-listing-asks-other-coordinators",
        replication::answer_to_list_groups,
    );
    assert_ne!(listed, ErrorCode::NONE);
    let removed = with(
        "replication-removed-replica-is-not-told",
        replication::answer_of_a_removed_leader,
    );
    assert_ne!(removed, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    let admits = damaged_replicas::a_damaged_leader_admits_no_follower_that_it_cannot_compare;
    assert!(fails_with("replication-damage-hides-epoch", admits));
    let [_, second, ..] = with(
        "producer-second-batch-overtakes-refused-first",
        replication::answers_to_first_batches,
    );
    assert_eq!(second, ErrorCode::NONE);
    assert!(with("storage-old-metadata-sets-logs-aside", || {
        quorum::sets_data_aside_after_damage("quorum-state", 0)
    }));
    let started = with("controller-node-gives-up-during-old-session", || {
        quorum::start_with_an_emptied_disk(&mut Nodes::new(1, 3, founder), 2)
    });
    assert!(started.is_err());
    assert_eq!(
        with(
            "security-waiting-fetch-keeps-revoked-right",
            crate::rights::answer_after_losing_the_right
        ),
        ErrorCode::NONE
    );
    let ended = with(
        "disk-full-stops-controller",
        full_disk::told_when_there_is_room_again,
    );
    assert_ne!(ended, ErrorCode::NONE);
}
