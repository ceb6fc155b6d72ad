//! Metrics of the budget for the state that clients create.

use metadata::findings::client_state::ClientState;
use text::prometheus::{Labels, Text};

pub(super) fn write(text: &mut Text, state: &ClientState) {
    let help = "Memory that groups, transactional ids, share state and producers take.";
    let mut kinds = text.gauge("ottla_client_state_bytes", help);
    for (kind, bytes) in &state.kinds {
        kinds.add(&Labels::of("kind", kind), bytes);
    }
    text.gauge(
        "ottla_client_state_used_bytes",
        "What counts for the budget. It includes room for the coordinators that the node can take over.",
    )
    .set(state.used_bytes);
    text.gauge(
        "ottla_client_state_budget_bytes",
        "The budget for the state of clients. From three quarters on, the largest holders get no new state.",
    )
    .set(state.budget_bytes);
    text.counter(
        "ottla_client_state_refusals_total",
        "Requests and batches that were refused for the budget.",
    )
    .set(state.refusals);
    text.gauge(
        "ottla_client_state_stalled_coordinators",
        "Coordinators that do not load, because their state does not fit into memory.",
    )
    .set(state.stalled_coordinators);
}

pub(super) fn write_holders(text: &mut Text, state: &ClientState) {
    let mut holders = text.gauge(
        "ottla_client_state_holder_bytes",
        "What the five largest holders have. A label is `*` for many.",
    );
    for holder in &state.holders {
        let [principal, address, client_id] =
            [&holder.principal, &holder.address, &holder.client_id]
                .map(|it| it.as_deref().unwrap_or("*"));
        let labels = Labels::of("principal", principal).and("address", address);
        holders.add(&labels.and("client_id", client_id), holder.bytes);
    }
}
