//! Finds the nodes that are near their budget for groups, producers and transactional ids.

use metadata::findings::client_state::ClientState;

use super::{BROKEN, DEGRADED, Facts, Finding, Kind, RISK};
use crate::output::counted;
use crate::progress::bytes;

pub const BUDGET: &str = "ottla.client.state.bytes";

pub fn usage(state: &ClientState) -> String {
    let [used, budget] = [state.used_bytes, state.budget_bytes].map(|it| bytes(it as u64));
    format!("{used} of its {budget} for groups, producers and transactional ids")
}

pub(super) fn findings(facts: &Facts) -> impl Iterator<Item = Finding> {
    facts.reports.of_nodes.iter().filter_map(|(node, report)| {
        let state = report.client_state.as_ref().filter(|it| it.is_high())?;
        let (severity, effect) = match state.stalled_coordinators {
            0 if state.is_in_reserve() => (DEGRADED, ", so the largest holders get no more".into()),
            0 => (RISK, String::new()),
            stalled => {
                let stalled = counted(stalled, "coordinator");
                (BROKEN, format!(", and has no memory to load {stalled}"))
            }
        };
        let what = format!("node {node} uses {}{effect} ({})", usage(state), state.largest());
        let next = format!(
            "make those clients reuse their ids, and run `ottla cluster trim --idle 1h`; or raise {BUDGET}"
        );
        Some(Finding::new(Kind::ClientState, severity, what, next))
    })
}
