//! The tests in this directory must find the planted bugs of the broker and of the coordinators'
//! runtime.
//!
//! `cargo test` tries every fourth bug of the tables. With `OTTLA_TESTS=all` it tries all.

use types::ErrorCode;

use crate::connections::waits_after_resets;
use crate::coordinator::{told_of_a_commit_under_way, told_of_the_last_commit};
use crate::nodes::{Nodes, founder};
use crate::{
    bad_input, damaged_replicas, founding, full_disk, queues, quorum, replication, snapshots,
};

/// Runs a test with an active bug.
fn with<T>(mutant: &str, told: impl FnOnce() -> T) -> T {
    types::mutants::activate_in_thread(Some(mutant));
    let told = told();
    types::mutants::activate_in_thread(None);
    told
}

/// Bugs that Ottla or Kafka once had, and the tests that fail with them.
#[rustfmt::skip]
const OWN: &[(&str, fn())] = &[
    ("CON-old-voter-votes", crate::old_voters::an_old_voter_elects_nobody_past_a_fuller_one),
    ("JRN-doubt-is-trusted", crate::journals::a_replica_in_doubt_waits_for_the_others),
    ("OWN-1a254", founding::damage_allows_a_founding_only_before_the_first_one),
    ("OWN-1a4cb", founding::the_last_voter_starts_although_a_node_names_an_old_leader),
    ("OWN-1b9fb", quorum::a_late_heartbeat_of_its_predecessor_only_delays_a_node),
    ("OWN-1f3f6d", damaged_replicas::a_damaged_leader_admits_no_follower_that_it_cannot_compare),
    ("OWN-2009c2", crate::revocations::a_login_that_began_before_the_users_were_loaded_is_not_called_wrong),
    ("OWN-24e", quorum::a_removed_voter_leads_if_only_it_has_its_removal),
    ("OWN-276", founding::a_crash_at_any_time_of_the_founding_only_delays_it),
    ("OWN-30", damaged_replicas::the_last_eligible_replica_without_its_log_does_not_lead),
    ("OWN-4bacd", replication::a_replica_that_starts_anew_recognises_retries_of_deleted_batches),
    ("OWN-8e35d6", crate::followers::a_follower_goes_on_while_its_log_start_moves),
    ("OWN-absent-starts-empty", crate::absent_dirs::an_only_replica_waits_for_its_directory),
    ("OWN-absent-starts-empty", crate::absent_dirs::an_unmounted_disk_takes_no_records),
    ("OWN-founded-again", founding::a_broker_does_not_follow_a_second_founding),
    ("OWN-empty-follower", replication::an_empty_follower_does_not_delete_what_came_after_an_unclean_election),
    ("OWN-940ace", crate::answers::a_read_marks_no_damage_in_what_is_not_durable),
    ("OWN-first-batch", crate::answers::a_batch_above_the_limit_of_its_fetch_counts_as_memory),
    ("OWN-hung-disk", crate::hung_disks::a_broker_with_a_hung_disk_sends_its_clients_to_new_leaders),
    ("OWN-hung-disk/b", crate::hung_disks::a_broker_with_a_hung_disk_sends_its_clients_to_new_leaders),
    ("OWN-hung-disk/c", crate::hung_disks::only_the_replicas_on_a_further_disk_make_way),
    ("OWN-hung-disk/d", crate::hung_disks::a_disk_does_not_hang_while_any_log_makes_progress),
    ("OWN-hung-disk/e", crate::hung_disks::a_broker_with_a_hung_disk_sends_its_clients_to_new_leaders),
    ("REP-ahead/f", crate::followers::a_follower_fetches_on_while_two_answers_wait_for_its_disk),
    ("REP-join/b", crate::followers::a_replica_joins_after_the_backlog_unless_it_is_needed),
    ("TLS-crowd", crate::handshakes::a_crowd_that_is_too_large_wastes_no_signature),
    ("TLS-endless", crate::handshakes::only_the_handshake_has_a_limit_of_bytes),
    ("OWN-moving-start", crate::followers::a_follower_goes_on_while_its_log_start_moves),
    ("OWN-moving-start/b", crate::followers::a_follower_goes_on_while_its_log_start_moves),
    ("OWN-throttle", replication::a_throttle_counts_all_of_a_batch_that_exceeds_its_rate),
    ("OWN-unread", crate::answers::large_answers_that_nobody_takes_leave_room_for_consumers),
    ("OWN-passed-over", crate::answers::the_first_partition_with_records_gets_a_batch_on_any_shard),
    ("OWN-first-bytes", crate::memory::a_request_that_exceeds_the_limit_with_its_first_bytes_must_hurry_too),
    ("OWN-full-leader", replication::a_leader_with_a_full_disk_makes_way),
    ("OWN-reserve-for-all", crate::way_out::commits_leave_room_for_each_kind_of_deletion),
    ("OWN-trusts-clock-jump", crate::clock_jumps::records_and_offsets_expire_as_if_the_clock_had_not_jumped),
    ("OWN-growing", replication::a_partition_takes_records_while_it_gets_its_second_replica),
    ("OTT-c", replication::records_that_a_full_disk_takes_back_do_not_stay_on_a_follower),
    ("OWN-overload", crate::overload::a_burst_of_75_megabytes_is_stored_in_order),
    ("OWN-overload/b", crate::overload::producers_without_a_timeout_wait_too),
    ("OWN-later-batch", crate::answers::a_batch_that_is_read_and_dropped_counts_as_memory),
    ("OWN-growth", crate::rewriting::batches_that_grow_wait_for_memory),
    ("OWN-growth/b", crate::rewriting::a_request_that_grows_too_much_is_served_in_part),
    ("OWN-spare-capacity", crate::rewriting::a_batch_that_is_compressed_again_frees_its_plain_records),
    ("OWN-searches", crate::answers::few_searches_by_time_run_at_once),
    ("OWN-openings", crate::opening::a_log_that_waits_to_be_opened_needs_little_memory),
    ("CMP-repair", crate::damaged_replicas::a_repair_brings_no_deleted_key_back),
    ("REP-cut-off", crate::cut_links::a_leader_that_is_cut_off_serves_only_its_committed_records),
    ("REP-cut-off/b", crate::cut_links::a_consumer_with_a_session_is_sent_to_another_broker),
    ("REP-cut-off/c", crate::cut_links::a_follower_that_is_cut_off_sends_its_rack_to_the_leader),
    ("REP-cut-off/d", crate::queues::a_leader_that_is_cut_off_sends_a_busy_worker_away),
    ("REP-cut-off/e", crate::cut_links::a_connection_for_metadata_gets_leaders_and_then_ends),
    ("REP-cut-off/f", crate::cut_links::a_follower_that_may_name_an_old_leader_ends_a_connection_for_metadata),
    ("CMP-load/b", crate::coordinator::a_load_misses_no_tombstone),
    ("SHR-summaries", crate::monitors::abandoned_share_groups_need_few_connections_and_hide_no_other),
    ("CTL-deposed", crate::quorum::a_controller_that_may_be_replaced_confirms_no_unchanged_settings),
    ("REP-unreachable", crate::cut_links::followers_replace_a_leader_that_they_cannot_reach),
    ("REP-unreachable/b", crate::cut_links::a_leader_stays_while_a_long_answer_is_on_its_way),
    ("OWN-starting/churn", crate::restarts::new_topics_do_not_keep_a_starting_broker_out),
    ("SEC-muted", crate::quotas::muted_producers_hold_no_memory_that_others_need),
    ("SEC-muted/b", crate::quotas::a_muted_fetch_ends_when_its_client_leaves),
    ("SEC-muted/c", crate::quotas::a_new_consumer_is_told_of_a_long_wait),
    ("OWN-listings", crate::neighbours::a_line_for_metadata_leaves_the_memory_to_producers),
    ("OWN-frames", crate::overload::batches_that_wait_for_a_follower_hold_no_memory),
    ("OWN-frames/b", crate::overload::a_hung_disk_does_not_keep_the_memory_of_batches_with_acks_1),
    ("OWN-hung-disk/all", crate::hung_disks::a_stall_of_all_disks_moves_the_leaders_of_one_broker_at_most),
    ("OWN-hung-disk/g", crate::hung_disks::the_only_replica_on_a_hung_disk_refuses_what_would_wait_for_it),
    ("OWN-hung-disk/h", crate::hung_disks::the_only_replica_on_a_hung_disk_refuses_what_would_wait_for_it),
    ("WIR-patience", crate::patience::a_client_may_pause_for_ten_minutes),
    ("WIR-patience/b", crate::patience::it_may_not_keep_a_slot_or_memory_that_is_scarce),
    ("OWN-producers", crate::many_producers::new_replicas_remember_only_the_producers_that_have_not_expired),
    ("OWN-producers/d", crate::many_producers::new_replicas_remember_only_the_producers_that_have_not_expired),
    ("OWN-paused", crate::pauses::a_paused_controller_fences_only_the_broker_that_is_silent),
    ("MOV-hung/b", crate::log_dirs::a_leader_makes_way_if_its_move_hangs),
    ("OWN-hung-disk/dirs", crate::hung_disks::a_stall_of_all_directories_moves_the_leaders_of_one_broker_at_most),
    ("OWN-hung-disk/deaf", crate::hung_disks::a_stall_of_all_directories_moves_the_leaders_of_one_broker_at_most),
    ("MOV-hung", crate::log_dirs::a_leader_makes_way_if_its_move_hangs),
    ("MOV-offline", crate::log_dirs::a_log_stays_if_its_new_directory_fails_during_the_move),
    ("MOV-stale", crate::log_dirs::a_move_copies_no_old_block_from_the_page_cache),
    ("MOV-resigns", crate::log_dirs::a_leader_stays_when_its_log_moves),
    ("MOV-shorter", crate::log_dirs::a_leader_resigns_if_its_log_is_shorter_after_a_move),
    ("GRP-deposed", crate::failover::stable_offsets_wait_until_the_followers_have_confirmed_the_coordinator),
    ("OWN-searches/b", crate::answers::searches_find_records_that_were_just_acknowledged),
    ("CTL-05", quorum::a_lost_heartbeat_is_repeated_within_the_session),
    ("GRP-namesake", crate::failover::a_topic_that_was_replaced_meanwhile_has_no_offsets),
    ("WIR-reserve", crate::attacks::silent_connections_do_not_stop_the_listener),
    ("FET-orphan", crate::long_polls::a_fetch_stops_waiting_when_its_client_closes_the_connection),
    ("FET-unstable/b", crate::stream_processors::only_the_end_of_a_transaction_wakes_its_readers),
    ("OWN-unread/b", crate::answers::many_answers_that_nobody_takes_leave_room_for_producers),
    ("OWN-unread/c", crate::answers::a_share_fetch_waits_for_memory_like_other_fetches),
    ("OWN-one-queue", crate::answers::machines_that_take_no_answers_do_not_starve_the_consumers_of_others),
    ("WIR-append-time", crate::neighbours::a_batch_that_is_overtaken_gets_the_later_append_time),
    ("WIR-early-end", crate::acknowledged::the_end_includes_what_the_answer_before_has_acknowledged),
    ("FET-unsynced", crate::acknowledged::a_fetch_sees_what_all_shards_have_acknowledged),
    ("FET-rest", crate::sessions::an_acknowledged_record_is_in_the_next_fetch_of_a_session),
    ("REP-36", bad_input::a_produce_without_an_answer_that_fails_ends_the_connection),
    ("SHR-patience", queues::new_records_do_not_wait_long_for_a_share_coordinator),
    ("SHR-slow", queues::new_records_do_not_wait_long_for_the_disk_of_another_partition),
    ("CMP-restless", crate::compaction::old_timestamps_do_not_close_a_segment_at_each_check),
    ("SHR-epoch", queues::a_leader_that_has_missed_another_leader_reads_the_state_again),
    ("STO-42", damaged_replicas::a_damaged_leader_resigns_and_repairs_its_log),
    ("WIR-03", crate::quotas::a_consumer_gets_batches_that_are_larger_than_its_quota),
    ("WIR-04", replication::a_throttled_reassignment_does_not_slow_consumers),
    ("WIR-05", crate::quotas::a_consumer_gets_batches_that_are_larger_than_its_quota),
    // The share partition's own check fails.
    ("SHR-jobs", queues::a_dead_letter_from_before_a_reset_does_not_count_after_it),
    // The coordinator's own check fails.
    ("OTT-l", replication::a_coordinator_rests_while_its_isr_is_too_small),
];

#[rustfmt::skip]
const SECURITY: &[(&str, fn())] = &[
    ("SEC-a", crate::revocations::a_rule_that_denies_wins_also_after_a_snapshot),
    ("SEC-b", crate::revocations::only_the_newest_password_counts),
    ("SEC-d", crate::logins::a_session_ends_unless_the_client_logs_in_again),
    ("SEC-e", crate::revocations::a_rule_that_denies_wins_also_after_a_snapshot),
    ("SEC-f", crate::revocations::only_the_newest_password_counts),
    ("SEC-g", crate::quotas::a_producer_waits_as_told_even_on_a_new_connection),
    ("SEC-h", crate::quotas::a_producer_waits_as_told_even_on_a_new_connection),
    ("SEC-i", crate::revocations::a_controller_that_starts_knows_no_old_password),
];

#[test]
#[allow(clippy::disallowed_methods, reason = "reads the extent of the run")]
fn each_planted_bug_shows() {
    let tries_all = std::env::var("OTTLA_TESTS").is_ok_and(|extent| extent == "all");
    let unnoticed = OWN
        .iter()
        .chain(SECURITY)
        .step_by(if tries_all { 1 } else { 4 })
        .filter(|(mutant, test)| with(mutant, || std::panic::catch_unwind(test).is_ok()));
    assert_eq!(
        unnoticed.map(|(mutant, _)| *mutant).collect::<Vec<_>>(),
        [""; 0]
    );
}

#[test]
fn a_late_report_of_a_hung_directory_shows() {
    let test = crate::hung_disks::a_directory_that_works_again_before_the_controller_returns_keeps_its_leaders;
    assert!(with("OWN-hung-disk/report", || std::panic::catch_unwind(
        test
    )
    .is_err()));
}

#[test]
fn planted_bugs_give_the_wrong_results_that_they_describe() {
    let lost = with("GRP-08", told_of_the_last_commit);
    assert_eq!(lost, [Ok(-1), Ok(-1)]);
    let early = with("GRP-21", told_of_a_commit_under_way);
    assert_eq!(early, [Some(Ok(2)), Some(Ok(2))]);
    let waited_ms = with("WIR-11", waits_after_resets);
    assert!(waited_ms > 60_000, "{waited_ms} ms");
    let unknown = with("STO-05/b", snapshots::topics_after_damage);
    assert_ne!(unknown, snapshots::TOPICS);
    let listed = with("OTT-j", replication::answer_to_list_groups);
    assert_ne!(listed, ErrorCode::NONE);
    let removed = with("OTT-a", replication::answer_of_a_removed_leader);
    assert_ne!(removed, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    let admits = damaged_replicas::a_damaged_leader_admits_no_follower_that_it_cannot_compare;
    assert!(with("OTT-hidden-epoch", || std::panic::catch_unwind(admits)).is_err());
    let [_, second, ..] = with("OTT-overtake", replication::answers_to_first_batches);
    assert_eq!(second, ErrorCode::NONE);
    assert!(with("OTT-h", || quorum::sets_data_aside_after_damage(
        "quorum-state",
        0
    )));
    let started = with("OTT-o", || {
        quorum::start_with_an_emptied_disk(&mut Nodes::new(1, 3, founder), 2)
    });
    assert!(started.is_err());
    assert_eq!(
        with("SEC-c", crate::rights::answer_after_losing_the_right),
        ErrorCode::NONE
    );
    let ended = with("STO-40/b", full_disk::told_when_there_is_room_again);
    assert_ne!(ended, ErrorCode::NONE);
}
