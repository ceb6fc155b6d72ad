//! The bounds for the specification of replication.

use kit::Scenario;

use super::Specification;

/// Without the guard in the line `removed`. They are searched in this order for its counterexample, so the small ones come first.
#[rustfmt::skip]
pub(crate) fn all(removed: Option<u32>) -> Vec<Scenario> {
    let model = |isr, min_isr, records, decisions, unsynced| Specification { isr, min_isr, records, decisions, unsynced, removed };
    vec![
        Scenario::told("spec-isr-small", model(2, 1, 1, 1, 1)).small(),
        Scenario::told("spec-isr-alone", model(1, 1, 1, 1, 0)),
        Scenario::told("spec-isr-elr", model(2, 2, 1, 1, 0)),
        Scenario::told("spec-isr-unsynced", model(2, 1, 2, 0, 1)),
        Scenario::told("spec-isr-logs", model(2, 1, 2, 1, 0)),
        Scenario::told("spec-isr-elections", model(2, 1, 1, 2, 0)),
        Scenario::told("spec-isr-all-in-sync", model(3, 2, 1, 2, 0)),
        Scenario::told("spec-isr-three", model(2, 2, 3, 1, 0)),
    ]
}
