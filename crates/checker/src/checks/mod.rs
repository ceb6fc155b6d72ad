//! The checks. They do not depend on each other, so one cause can show as several anomalies.

mod copies;
mod cycles;
mod members;
mod offsets;
mod order;
mod transactions;
mod values;

use crate::anomaly::Found;
use crate::logs::Logs;

pub(crate) const ALL: [fn(&Logs<'_>, &mut Found); 12] = [
    values::one_value_for_each_offset,
    values::nothing_is_lost,
    values::only_committed_values_are_read,
    order::polls_are_in_order,
    order::sends_are_in_order,
    transactions::all_or_nothing,
    cycles::no_cycles,
    copies::exactly_once,
    offsets::commits_are_kept,
    offsets::bounds_only_grow,
    members::one_owner_at_a_time,
    members::commits_follow_reads,
];
