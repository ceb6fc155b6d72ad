//! What operators see of the ledger.

use std::cmp::Reverse;
use std::sync::atomic::Ordering::Relaxed;

use flow::reminder::Reminder;
use metadata::findings::client_state::{ClientState, StateHolder, warning_from};
use types::Mono;

use super::holders::Holder;
use super::{Kind, Ledger};

/// So many holders are named.
const NAMED_MAX: usize = 5;

#[derive(Default)]
pub(super) struct Reminders {
    high: Reminder<300_000>,
    over: Reminder,
    stalled: Reminder,
    refused: Reminder,
}

impl Ledger {
    pub fn report(&self) -> ClientState {
        let mut holders = Vec::from_iter(
            self.holders
                .lock()
                .values()
                .map(|it| (self.planned(&it.usage), it.clone())),
        );
        holders.retain(|(bytes, _)| *bytes > 0);
        holders.sort_by_key(|(bytes, _)| Reverse(*bytes));
        let used_bytes = self.planned(&self.usage);
        let held: usize = holders.iter().map(|(bytes, _)| bytes).sum();
        let named = holders.iter().take(NAMED_MAX);
        ClientState {
            budget_bytes: self.budget(),
            used_bytes,
            kinds: (Kind::ALL.map(|kind| (kind.name().to_owned(), self.usage.of(kind)))).into(),
            inherited_bytes: used_bytes.saturating_sub(held),
            holders: named.map(|(_, it)| self.describe(it)).collect(),
            refusals: self.refusals.load(Relaxed),
            removals: self.removals.load(Relaxed),
            is_loading: self.coordinators.is_turn_taken.load(Relaxed),
            stalled_coordinators: self.coordinators.stalled.load(Relaxed),
        }
    }

    /// Warns if much of the budget is in use. Call it when state has grown, and from time to time.
    pub(crate) fn watch(&self, now: Mono) {
        let (budget, used_bytes) = (self.budget(), self.planned(&self.usage));
        if used_bytes < warning_from(budget) {
            return;
        }
        let (bytes, stalled) = (self.usage.sum(), self.coordinators.stalled.load(Relaxed));
        if stalled > 0 && self.reminders.lock().stalled.rings(now) {
            tracing::error!(
                event = "client_state_too_large",
                bytes,
                budget,
                "the stored groups and transactional ids do not fit into memory, so some coordinators do not load: \
                run `ottla cluster trim --idle 1h` to delete what no client has used for an hour, or give the node more memory"
            );
        } else if bytes > budget && self.reminders.lock().over.rings(now) {
            tracing::warn!(event = "client_state_over_budget", bytes, budget,
                largest = %self.report().largest(),
                "groups, offsets, producers and transactional ids take more than ottla.client.state.bytes: \
                run `ottla cluster trim --idle 1h` to delete what no client has used for an hour, or raise that setting");
        } else if bytes <= budget && self.reminders.lock().high.rings(now) {
            tracing::warn!(event = "client_state_high", used_bytes, budget,
                largest = %self.report().largest(),
                "groups, offsets, producers and transactional ids are near ottla.client.state.bytes, and at three \
                quarters of it the largest holders get no more: look for a client that takes new ids again and again");
        }
    }

    pub(super) fn report_refusal(&self, now: Mono, holder: &Holder, kind: Kind) {
        if self.reminders.lock().refused.rings(now) {
            let report = self.report();
            tracing::warn!(event = "client_state_refused",
                client = %self.describe(holder), kind = kind.name(),
                used_bytes = report.used_bytes, budget = report.budget_bytes, largest = %report.largest(),
                "a client gets no new state, because only the reserve of ottla.client.state.bytes is left: make it \
                reuse its ids, then run `ottla cluster trim --idle 1h`; or raise that setting");
        }
    }

    fn describe(&self, holder: &Holder) -> StateHolder {
        StateHolder {
            principal: holder.name.principal.as_deref().map(str::to_owned),
            address: holder.name.machine.map(|it| it.to_string()),
            client_id: holder.name.client_id.as_deref().map(str::to_owned),
            bytes: self.planned(&holder.usage),
            refusals: holder.refusals.load(Relaxed),
        }
    }
}
