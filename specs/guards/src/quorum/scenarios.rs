//! The bounds for the specification of the quorum.

use kit::Scenario;

use super::Specification;

/// Without the guard in the line `removed`. They are searched in this order for its counterexample, so the small ones come first.
#[rustfmt::skip]
pub(crate) fn all(removed: Option<u32>) -> Vec<Scenario> {
    let model = |nodes, voters, epochs, records, voter_changes, unsynced| Specification { nodes, voters, epochs, records, voter_changes, unsynced, removed };
    vec![
        Scenario::told("spec-quorum-small", model(3, 3, 2, 1, 0, 1)).small(),
        Scenario::told("spec-quorum-logs", model(3, 3, 2, 2, 0, 0)),
        Scenario::told("spec-quorum-shrinks", model(3, 3, 1, 1, 2, 0)),
        Scenario::told("spec-quorum-epochs", model(3, 3, 3, 2, 0, 0)),
        Scenario::told("spec-quorum-long", model(3, 3, 2, 3, 0, 0)),
        Scenario::told("spec-quorum-voters", model(4, 4, 2, 1, 2, 0)),
    ]
}
