//! How much a large log reads from its disk, and keeps in memory.

use crate::common::costs;

#[test]
fn recovery_reads_no_index_of_a_closed_segment() {
    costs::recovery_reads_no_index_of_a_closed_segment();
}

#[test]
fn a_large_segment_has_few_entries() {
    costs::a_large_segment_has_few_entries();
}

#[test]
fn a_truncation_opens_no_earlier_segment() {
    costs::a_truncation_opens_no_earlier_segment();
}

#[test]
fn a_search_by_time_reads_little() {
    costs::a_search_by_time_reads_little();
}

#[test]
fn compaction_reads_a_dirty_segment_twice() {
    costs::compaction_reads_a_dirty_segment_twice();
}

#[test]
fn a_batch_above_the_limit_is_looked_at_once() {
    costs::a_batch_above_the_limit_is_looked_at_once();
}

#[test]
fn little_is_read_in_vain_for_a_slow_consumer() {
    costs::little_is_read_in_vain_for_a_slow_consumer();
}

#[test]
fn a_move_syncs_in_small_steps() {
    costs::a_move_syncs_in_small_steps();
}

#[test]
fn a_move_copies_few_files_while_the_log_is_closed() {
    costs::a_move_copies_few_files_while_the_log_is_closed();
}

#[test]
fn a_huge_batch_above_the_limit_needs_no_memory() {
    costs::a_huge_batch_above_the_limit_needs_no_memory();
}
