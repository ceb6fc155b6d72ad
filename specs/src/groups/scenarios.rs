//! The bounds of M7, M8 and M9, and the planted bugs that each scenario must find.

use super::Event::{self, *};
use super::Membership;
use super::log::OnItsLog;
use super::member::Kind::{self, *};
use super::offsets::Offsets;
use crate::Scenario;
use crate::parts::Bounds;

#[rustfmt::skip]
const EVERYTHING: Bounds<Event> = &[(8, Start), (4, Leave), (2, Evict), (4, LostAnswer), (3, Timeout), (3, FailOver)];

fn model(members: &'static [Kind], bounds: Bounds<Event>) -> Membership {
    Membership { members, bounds }
}

#[rustfmt::skip]
pub(crate) fn all() -> Vec<Scenario> {
    vec![
        Scenario::new("m7-generations", model(&[Classic; 3], &[(2, Start), (1, FailOver)]))
            .kills(&["GRP-31"]),
        Scenario::new("m7-static", model(&[StaticClassic, Classic, StaticClassic], &[(2, Start), (1, Timeout)]))
            .kills(&["GRP-09", "GRP-10"]),
        Scenario::new("m7-cooperative", model(&[Cooperative; 2], &[(1, Start), (1, Evict)]))
            .kills(&["GRP-24"]),
        Scenario::new("m7-absent", model(&[StaticCooperative, Cooperative], &[(1, Start), (1, Timeout)]))
            .kills(&["GRP-absent-owner"]),
        Scenario::new("m8-churn", model(&[Consumer; 3], &[(2, Start), (1, Leave), (1, LostAnswer)]))
            .kills(&["GRP-01", "GRP-13", "GRP-14", "GRP-31/b"]),
        Scenario::new("m8-zombies", model(&[Consumer; 3], &[(2, Start), (1, Evict), (1, FailOver)])),
        Scenario::new("m8-log", model(&[Consumer; 3], &[(2, Start), (1, Lag), (1, FailOver)])),
        Scenario::new("m8-static", model(&[StaticConsumer, Consumer, StaticConsumer], &[(2, Start), (1, Leave), (1, LostAnswer)]))
            .kills(&["GRP-09/b"]),
        Scenario::new("m8-migration", model(&[Classic, Consumer, Classic], &[(2, Start), (1, Leave)])),
        Scenario::new("m8-absent", model(&[StaticCooperative, StaticCooperative, Consumer], &[(2, Start), (1, Timeout)]))
            .kills(&["GRP-absent-upgrade", "GRP-revoked-upgrade"]),
        Scenario::new("m8-walks", model(&[Classic, Consumer, StaticClassic, StaticConsumer], EVERYTHING)).by_walks(100),
        Scenario::new("m9-offsets", Offsets { steps: 7 })
            .kills(&["GRP-07", "GRP-15", "GRP-16", "GRP-17", "TXN-41"]),
        Scenario::new("m9-log", OnItsLog { steps: 5 })
            .kills(&["GRP-04", "GRP-18", "GRP-19", "GRP-21", "TXN-27", "OTT-e"]),
    ]
}
