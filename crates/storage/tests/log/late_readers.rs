//! Readers that are behind the end of a log.

use crate::common::late_readers;

#[test]
fn a_log_uses_the_page_cache_in_proportion_to_its_reads() {
    late_readers::a_log_uses_the_page_cache_in_proportion_to_its_reads();
}

#[test]
fn reads_that_jump_change_no_write() {
    late_readers::reads_that_jump_change_no_write();
}

#[test]
fn a_burst_soon_bypasses_the_page_cache_again() {
    late_readers::a_burst_soon_bypasses_the_page_cache_again();
}

#[test]
fn a_segment_keeps_its_history_while_it_is_read() {
    late_readers::a_segment_keeps_its_history_while_it_is_read();
}

#[test]
fn readers_in_step_share_the_page_cache() {
    late_readers::readers_in_step_share_the_page_cache();
}

#[test]
fn a_batch_that_is_larger_than_the_cache_stays_for_a_while() {
    late_readers::a_batch_that_is_larger_than_the_cache_stays_for_a_while();
}

#[test]
fn a_log_uses_the_page_cache_while_its_consumers_pause() {
    late_readers::a_log_uses_the_page_cache_while_its_consumers_pause();
}
