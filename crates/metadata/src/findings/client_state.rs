//! The value of [`super::CLIENT_STATE`]. `shard::ledger` computes it.

use std::cmp::Reverse;
use std::fmt;

use serde::{Deserialize, Serialize};

/// The state that clients have created on one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ClientState {
    pub budget_bytes: usize,
    /// What counts for the budget. That includes room for the coordinators of other nodes.
    pub used_bytes: usize,
    /// The memory that each kind of state takes now.
    pub kinds: Vec<(String, usize)>,
    /// The part of `used_bytes` whose clients are unknown, because the node has loaded or replicated it.
    pub inherited_bytes: usize,
    /// The largest first.
    pub holders: Vec<StateHolder>,
    /// Since the start of the node.
    pub refusals: u64,
    /// The groups and transactional ids that have gone since then.
    pub removals: u64,
    /// Whether a coordinator has the turn for a large load.
    pub is_loading: bool,
    /// The coordinators that do not load, because their state does not fit into memory.
    pub stalled_coordinators: usize,
}

/// A client, or several that the node does not tell apart. `None` stands for all others.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StateHolder {
    pub principal: Option<String>,
    pub address: Option<String>,
    pub client_id: Option<String>,
    pub bytes: usize,
    pub refusals: u64,
}

impl ClientState {
    /// Whether operators are warned.
    #[must_use]
    pub fn is_high(&self) -> bool {
        self.used_bytes >= warning_from(self.budget_bytes)
    }

    /// Whether the largest holders are refused.
    #[must_use]
    pub fn is_in_reserve(&self) -> bool {
        // A holder is refused as soon as its next request would reach the reserve.
        self.used_bytes >= reserve_from(self.budget_bytes) - self.budget_bytes / 100
    }

    /// The largest holders, in one line.
    #[must_use]
    pub fn largest(&self) -> String {
        let holders = self.holders.iter();
        let mut parts = Vec::from_iter(holders.map(|it| (it.bytes, it.to_string())));
        if self.inherited_bytes > 0 {
            let who = "clients from before a restart, or of other nodes";
            parts.push((self.inherited_bytes, who.to_owned()));
        }
        parts.sort_by_key(|(bytes, _)| Reverse(*bytes));
        let parts = parts
            .iter()
            .map(|(bytes, who)| format!("{who}: {} KiB", bytes.div_ceil(1024)));
        Vec::from_iter(parts).join("; ")
    }
}

/// Clients choose these texts, so they are escaped.
impl fmt::Display for StateHolder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(principal) = self.principal.as_deref().map(text::escape::printable) else {
            return f.write_str("all other clients");
        };
        match (
            &self.address,
            self.client_id.as_deref().map(text::escape::printable),
        ) {
            (None, _) => write!(f, "{principal} at many addresses"),
            (Some(address), None) => write!(f, "{principal} at {address} with many client ids"),
            (Some(address), Some(id)) => {
                write!(f, "{principal} at {address} with client id '{id}'")
            }
        }
    }
}

/// From this use of the budget on, operators are warned.
#[must_use]
pub fn warning_from(budget: usize) -> usize {
    budget / 5 * 3
}

/// Where the reserve begins.
#[must_use]
pub fn reserve_from(budget: usize) -> usize {
    budget / 4 * 3
}
