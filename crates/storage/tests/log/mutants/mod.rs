//! For each planted bug, one check must fail. Without a planted bug, all checks must pass.

mod compaction;
mod crashes;
mod damage;
mod failures;
mod fixtures;
mod offsets;
mod owners;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use crate::common::{
    checkpoints, collisions, deferred, deleted_producers, follower, journal, journal_damage,
    metadata_log, upkeep,
};

type Check = fn();

const MUTANTS: &[(&str, Check)] = &[
    ("CMP-01", compaction::markers_outlive_their_batches),
    ("CMP-02", compaction::compacted_histories),
    ("CMP-03", compaction::markers_outlive_their_batches),
    ("CMP-04", compaction::compacted_histories),
    ("CMP-05", compaction::tombstones_go_in_the_end),
    ("CMP-06", follower::records_after_a_truncation_are_dirty),
    ("CMP-08", compaction::compacted_histories),
    ("CMP-11", compaction::compacted_histories),
    ("CMP-13", compaction::compacted_histories),
    ("CMP-14", compaction::compacted_histories),
    ("CMP-16", compaction::retention_stops_at_the_high_watermark),
    ("CMP-18", compaction::what_was_deleted_is_not_replaced),
    ("CMP-19", compaction::compacted_histories),
    ("CMP-20", crashes::crashes_while_deleting),
    ("DEF-cancel", deferred::nothing_follows_a_cancelled_write),
    (
        "DEF-order",
        deferred::what_is_reported_as_written_survives_a_kill,
    ),
    ("DEF-read", deferred::readers_get_deferred_batches),
    ("DEF-settle", deferred::crashes_while_writes_are_deferred),
    (
        "DEF-silent",
        deferred::a_log_learns_that_its_segment_cannot_be_written,
    ),
    (
        "DEF-stale",
        deferred::a_batch_of_a_dropped_log_does_not_replace_a_later_one,
    ),
    (
        "DEF-sync",
        deferred::a_sync_of_the_files_includes_deferred_batches,
    ),
    (
        "DEF-turn",
        deferred::a_slow_write_does_not_replace_a_later_one,
    ),
    (
        "DEF-written",
        deferred::what_is_reported_as_written_survives_a_kill,
    ),
    (
        "FET-prepared",
        offsets::a_prepared_read_serves_only_a_plan_that_it_fits,
    ),
    (
        "FET-prepared/b",
        offsets::a_prepared_read_serves_only_a_plan_that_it_fits,
    ),
    ("JRN-claim", journal::crashes_while_the_journal_refuses),
    (
        "JRN-blanks-replace-groups",
        journal::blanks_replace_no_group,
    ),
    (
        "JRN-doubt-is-forgotten",
        journal_damage::damage_to_the_newest_group_leaves_a_doubt,
    ),
    (
        "JRN-doubt-is-torn",
        journal_damage::damage_to_the_newest_group_leaves_a_doubt,
    ),
    ("JRN-failed", journal::a_failed_sync_is_not_forgotten),
    ("JRN-floor", journal::truncated_batches_do_not_come_back),
    (
        "JRN-marker",
        journal_damage::no_log_opens_without_the_whole_journal,
    ),
    (
        "JRN-new-log",
        journal::a_new_log_does_not_get_the_batches_of_a_deleted_one,
    ),
    (
        "JRN-tail",
        journal_damage::a_destroyed_group_costs_only_its_records,
    ),
    (
        "JRN-parts/b",
        journal::the_journal_grows_if_many_logs_are_slow_to_settle,
    ),
    (
        "JRN-parts/c",
        journal::a_journal_grows_only_at_the_end_of_a_lap,
    ),
    ("JRN-no-blanks", journal::crashes_while_the_journal_grows),
    (
        "JRN-no-parity",
        journal_damage::each_block_of_the_journal_can_be_damaged,
    ),
    ("JRN-reuse", journal::crashes_while_the_ring_turns),
    (
        "JRN-settle",
        journal::a_log_settles_before_its_state_changes,
    ),
    ("JRN-settle/b", upkeep::crashes_while_records_are_committed),
    ("JRN-skip", journal::entries_are_outdated_without_the_claims),
    ("JRN-slot", journal::one_claim_is_enough_without_the_state),
    ("JRN-slot/b", journal::a_compacted_segment_gets_no_entries),
    (
        "JRN-unmark",
        journal::crashes_while_the_journal_comes_and_goes,
    ),
    ("OWN-150f", follower::a_lost_truncation_is_repeated),
    (
        "OWN-19df9",
        owners::a_log_in_a_failed_directory_gets_no_second_copy,
    ),
    (
        "OWN-1afff",
        offsets::a_batch_that_is_larger_than_a_segment_gets_its_own,
    ),
    ("OWN-34e74", owners::a_log_with_the_state_of_another_stays),
    ("OWN-3d1b2f", compaction::histories_with_a_lost_state),
    ("OWN-48", damage::a_flipped_epoch_is_not_believed),
    ("OWN-48/b", damage::a_flipped_epoch_without_claims_is_damage),
    ("OWN-256", owners::a_deleted_topic_is_not_opened_late),
    (
        "OWN-4a8e4",
        failures::a_failed_write_gets_more_of_the_reserve,
    ),
    ("OWN-4baa7", owners::a_half_created_log_is_deleted),
    ("OWN-6637e", metadata_log::power_losses_are_no_damage),
    ("OWN-854", crashes::a_vote_that_is_being_written_stays),
    ("OWN-acae1", metadata_log::no_topic_serves_its_first_block),
    (
        "OWN-b100176",
        deleted_producers::crashes_while_an_emptied_segment_is_closed,
    ),
    (
        "OWN-b100176/b",
        deleted_producers::crashes_while_a_segment_is_deleted_right_after_its_snapshot,
    ),
    (
        "OWN-b100176/c",
        deleted_producers::a_damaged_segment_leaves_the_producers_of_its_sound_batches,
    ),
    (
        "STO-deleted-producers",
        deleted_producers::a_deep_truncation_keeps_the_producers_of_deleted_segments,
    ),
    (
        "STO-deleted-producers",
        deleted_producers::a_repair_that_rereads_keeps_the_producers_of_deleted_segments,
    ),
    (
        "OWN-deleted-marker",
        damage::a_deleted_transaction_does_not_stay_open,
    ),
    (
        "OWN-digest",
        collisions::a_lost_sector_is_missing_although_its_digest_fits,
    ),
    (
        "OWN-digest/b",
        collisions::a_lost_sector_is_missing_although_its_digest_fits,
    ),
    ("OWN-repaired-snapshot", upkeep::a_repaired_snapshot_stays),
    (
        "OWN-replay",
        damage::a_transaction_whose_marker_is_skipped_is_not_served,
    ),
    (
        "OWN-unsynced-state",
        upkeep::a_kill_and_a_power_loss_during_a_deletion,
    ),
    (
        "OWN-unsynced-state/b",
        upkeep::a_kill_and_a_power_loss_during_a_compaction,
    ),
    ("REP-30/b", follower::crashes_while_truncating),
    ("STO-01", crashes::torn_tails_of_unsynced_writes),
    ("STO-01/b", damage::garbage_in_the_last_acknowledged_batch),
    ("STO-01/c", damage::a_flipped_bit_is_not_served),
    ("STO-01/d", damage::a_damaged_last_sector_is_no_torn_tail),
    ("STO-01/huge", damage::zeros_in_a_huge_sync_are_no_torn_tail),
    (
        "STO-01/huge",
        damage::zeros_are_no_torn_tail_after_a_log_has_settled,
    ),
    ("STO-03", damage::a_flipped_bit_does_not_shorten_the_log),
    ("STO-05", damage::a_damaged_state_is_not_an_empty_log),
    ("STO-06", crashes::the_marker_goes_before_the_first_write),
    ("STO-07", failures::no_marker_after_a_failure),
    ("STO-08", crashes::crashes_of_synced_batches),
    ("STO-10", crashes::epoch_zero_comes_back),
    ("STO-11", failures::snapshots_of_appends_taken_back),
    ("STO-13", failures::appends_to_a_failed_log),
    ("STO-13/b", failures::a_failed_sync_is_not_tried_again),
    ("STO-14", crashes::snapshots_of_the_future),
    ("STO-15", failures::indexes_after_appends_taken_back),
    ("STO-17", offsets::offsets_far_from_the_base),
    ("STO-18", offsets::reads_stop_at_their_limit),
    ("STO-20", offsets::appends_continue_the_log),
    ("STO-22", owners::another_topic_of_the_same_name),
    ("STO-22/b", damage::a_batch_of_another_partition),
    ("STO-22/c", damage::recovery_refuses_a_batch_that_fits),
    (
        "STO-22/d",
        damage::a_block_of_another_partition_is_not_served,
    ),
    ("STO-22/e", offsets::a_batch_read_ahead_of_another_partition),
    ("STO-22/f", owners::a_topic_made_anew_waits_for_the_old_one),
    ("STO-25/b", follower::crashes_while_truncating),
    ("STO-25/c", follower::reads_that_race_a_truncation),
    ("STO-27/b", follower::crashes_while_fetching_gaps),
    ("STO-28", damage::no_offset_is_given_out_twice),
    (
        "STO-29",
        compaction::what_was_merged_with_deleted_records_stays,
    ),
    ("STO-30", follower::a_compaction_that_races_a_truncation),
    ("STO-31", damage::an_unreadable_place_is_not_the_end),
    (
        "STO-31/b",
        damage::an_unreadable_snapshot_keeps_no_log_closed,
    ),
    ("STO-32", owners::another_nodes_disk),
    ("STO-33", crashes::crashes_while_rolling),
    ("STO-33/b", follower::crashes_while_truncating),
    ("STO-35", crashes::crashes_of_unsynced_batches),
    ("STO-36", crashes::crashes_while_deleting),
    ("STO-40", failures::refused_batches_do_not_come_back),
    ("STO-43", compaction::crashes_while_segments_are_replaced),
    ("STO-45", crashes::a_clean_stop_is_believed),
    ("STO-48", crashes::crashes_of_synced_batches),
    ("STO-checkpoint", checkpoints::crashes_around_checkpoints),
    (
        "STO-checkpoint/b",
        checkpoints::damage_in_the_block_of_a_checkpoint,
    ),
    (
        "STO-indexes/c",
        compaction::crashes_while_segments_are_replaced,
    ),
    (
        "STO-indexes/d",
        damage::a_read_that_rebuilds_an_index_keeps_the_aborts,
    ),
    (
        "STO-indexes/e",
        damage::a_recovery_that_rebuilds_an_index_keeps_the_aborts,
    ),
    (
        "STO-late-rename",
        owners::a_slow_deletion_does_not_hit_a_new_topic_of_that_name,
    ),
    ("STO-upkeep", upkeep::no_segment_is_closed_meanwhile),
    (
        "STO-upkeep/b",
        upkeep::the_start_is_never_after_the_durable_end,
    ),
    ("STO-upkeep/c", upkeep::a_job_repeats_what_has_failed),
];

/// `cargo test` tries every fourth. With `OTTLA_TESTS=all` it tries all.
#[test]
#[allow(clippy::disallowed_methods, reason = "reads the extent of the run")]
fn every_planted_bug_is_found() {
    let tries_all = std::env::var("OTTLA_TESTS").is_ok_and(|extent| extent == "all");
    let fails = |check: &Check| catch_unwind(AssertUnwindSafe(check)).is_err();
    let (mut control, mut missed) = (Vec::new(), Vec::new());
    // Many bugs share a check, and it takes longest when it passes.
    let mut controlled = BTreeSet::new();
    for (name, check) in MUTANTS.iter().step_by(if tries_all { 1 } else { 4 }) {
        if controlled.insert(*check as usize) && fails(check) {
            control.push(*name);
        }
        types::mutants::activate_in_thread(Some(name));
        if !fails(check) {
            missed.push(*name);
        }
        types::mutants::activate_in_thread(None);
    }
    assert!(
        control.is_empty(),
        "found where nothing was planted: {control:?}"
    );
    assert!(missed.is_empty(), "not found: {missed:?}");
}
