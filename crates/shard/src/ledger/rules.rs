//! Decides whether a client gets more state.
//!
//! | Budget in use | Who gets more |
//! |---|---|
//! | up to 3/4 | everybody |
//! | up to 7/8 | small holders; and groups and producers that exist, unless such a group is large itself |
//! | up to all | small holders; and the running work of known members and producers |
//! | more | small holders, as long as they have less than 1/8 together |
//!
//! A holder is *small* if it stays within a share of the budget. That share falls as the budget fills, so the largest
//! holders are refused first. A restart forgets who holds what, and a client that takes a new share after each
//! restart gets less each time.

use std::sync::atomic::Ordering::Relaxed;

use metadata::findings::client_state::reserve_from;
use state_machine::Need;
use types::Mono;

use super::holders::{ANONYMOUS, Holder};
use super::{Client, Kind, Ledger};

/// The share of a small holder is 1/16 of the budget at first, and is halved so often until the budget is full.
const HALVINGS: usize = 6;
/// The client ids of one machine count as so many holders at most, and the machines of one principal.
const SHARES_OF_MACHINE: usize = 4;
const SHARES_OF_PRINCIPAL: usize = 16;

/// What a client wants to add to a group, a transactional id or a producer.
#[derive(Clone, Copy, Debug)]
pub struct Wanted {
    pub kind: Kind,
    pub need: Need,
    pub bytes: usize,
    /// What that has already.
    pub existing_bytes: usize,
    /// The part of it that another client holds. It passes to the client that adds more.
    pub taken_bytes: usize,
}

impl Wanted {
    /// State that is no part of anything larger.
    pub fn of(kind: Kind, need: Need, bytes: usize) -> Wanted {
        Wanted {
            kind,
            need,
            bytes,
            existing_bytes: 0,
            taken_bytes: 0,
        }
    }
}

impl Ledger {
    /// Whether half of the budget is in use. Until then, coordinators do not work out what a request would add.
    pub(crate) fn is_near(&self) -> bool {
        self.planned(&self.usage) >= self.budget() / 2
    }

    /// Counts and logs a refusal.
    pub fn admits(&self, now: Mono, client: &Client, wanted: Wanted) -> bool {
        let holder = client.holder();
        let is_admitted = self.has_room(holder, wanted);
        if !is_admitted {
            self.refusals.fetch_add(1, Relaxed);
            holder.refusals.fetch_add(1, Relaxed);
            self.report_refusal(now, holder, wanted.kind);
        }
        is_admitted
    }

    fn has_room(&self, holder: &Holder, wanted: Wanted) -> bool {
        let (budget, weigh) = (self.budget(), |bytes| self.weigh(wanted.kind, bytes));
        let used = self.planned(&self.usage) + weigh(wanted.bytes);
        let first_share = budget / 16;
        let open_until = match wanted.need {
            Need::Work => budget,
            Need::Growth if weigh(wanted.existing_bytes + wanted.bytes) <= first_share => {
                budget / 8 * 7
            }
            Need::Growth | Need::New => reserve_from(budget),
        };
        if used <= open_until {
            return true;
        }
        let steps = (used - reserve_from(budget)) / (budget / 4 / HALVINGS).max(1);
        let share = match wanted.need {
            Need::Work => first_share,
            Need::Growth | Need::New => first_share >> steps.min(HALVINGS),
        };
        if self.planned(&holder.usage) + weigh(wanted.bytes + wanted.taken_bytes) > share {
            return false;
        }
        // Each holder counts with one share at most, so that a large one does not shut out its neighbours.
        let (mut of_machine, mut of_principal, mut of_node) = (0, 0, 0);
        for (name, other) in self.holders.lock().iter() {
            let bytes = self.planned(&other.usage).min(share);
            of_machine += usize::from(name.is_on_machine_of(&holder.name)) * bytes;
            of_principal += usize::from(name.principal == holder.name.principal) * bytes;
            of_node += bytes;
        }
        let is_anonymous = holder.name.principal.as_deref() == Some(ANONYMOUS);
        of_machine < SHARES_OF_MACHINE * share
            && (is_anonymous || of_principal < SHARES_OF_PRINCIPAL * share)
            && (used <= budget || of_node < (budget / 8).max(SHARES_OF_MACHINE * share))
    }
}
