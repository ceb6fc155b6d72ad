//! The bounds of M7, M8 and M9, and the planted bugs that each scenario must find.

use kit::Scenario;
use kit::parts::Bounds;

use super::Event::{self, *};
use super::Membership;
use super::log::OnItsLog;
use super::member::Kind::{self, *};
use super::offsets::Offsets;

#[rustfmt::skip]
const EVERYTHING: Bounds<Event> = &[(8, Start), (4, Leave), (2, Evict), (4, LostAnswer), (3, Timeout), (3, FailOver)];

fn model(members: &'static [Kind], bounds: Bounds<Event>) -> Membership {
    Membership { members, bounds }
}

#[rustfmt::skip]
pub(crate) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new("m7-generations", model(&[Classic; 3], &[(2, Start), (1, FailOver)])).small()
            .kills(&["group-accepts-commit-of-old-generation"]),
        Scenario::new("m7-static", model(&[StaticClassic, Classic, StaticClassic], &[(2, Start), (1, Timeout)]))
            .kills(&["group-replaced-static-member-is-not-fenced", "group-static-member-gets-old-assignment"]),
        Scenario::new("m7-cooperative", model(&[Cooperative; 2], &[(1, Start), (1, Evict)])).small()
            .kills(&["client-assignor-believes-old-generation"]),
        Scenario::new("m7-absent", model(&[StaticCooperative, Cooperative], &[(1, Start), (1, Timeout)])).small()
            .kills(&["group-absent-member-keeps-partitions"]),
        Scenario::new("m8-churn", model(&[Consumer; 3], &[(2, Start), (1, Leave), (1, LostAnswer)]))
            .kills(&["group-returning-partition-looks-free", "group-known-member-cannot-rejoin", "group-keeps-assignment-epoch-when-empty", "group-accepts-commit-of-any-member-epoch"]),
        Scenario::new("m8-zombies", model(&[Consumer; 3], &[(2, Start), (1, Evict), (1, FailOver)])),
        Scenario::new("m8-log", model(&[Consumer; 3], &[(2, Start), (1, Lag), (1, FailOver)])),
        Scenario::new("m8-static", model(&[StaticConsumer, Consumer, StaticConsumer], &[(2, Start), (1, Leave), (1, LostAnswer)])).small()
            .kills(&["group-static-member-leaves-old-id"]),
        Scenario::new("m8-migration", model(&[Classic, Consumer, Classic], &[(2, Start), (1, Leave)])).small(),
        Scenario::new("m8-absent", model(&[StaticCooperative, StaticCooperative, Consumer], &[(2, Start), (1, Timeout)]))
            .kills(&["group-upgrade-forgets-absence", "group-upgrade-accepts-commit-for-moved-partition"]),
        Scenario::new("m8-walks", model(&[Classic, Consumer, StaticClassic, StaticConsumer], EVERYTHING)).by_walks(100),
        Scenario::new("m9-offsets", Offsets { steps: 7 }).small()
            .kills(&["group-aborted-offsets-stay-pending", "group-deletion-keeps-pending-offsets", "group-offset-expires-during-transaction", "group-transaction-replaces-later-commit", "txn-offset-commit-skips-member-check"]),
        Scenario::new("m9-log", OnItsLog { steps: 5 })
            .kills(&["coordinator-keeps-state-in-new-epoch", "coordinator-keeps-state-after-step-down", "coordinator-appends-decision-in-later-epoch", "coordinator-serves-uncommitted-state", "txn-marker-misses-group-coordinator", "coordinator-responses-survive-step-down"]),
    ]
}
