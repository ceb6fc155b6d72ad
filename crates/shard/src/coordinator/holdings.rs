//! Keeps the state of one coordinator in the ledger: how large each group or transactional id is, and whose it is.
//!
//! What a key has gained since the load counts for the client that has added to it last. The log does not say who
//! has created the rest.

use std::collections::BTreeMap;
use std::sync::Arc;

use state_machine::{Footprint, entry_bytes, text_bytes};
use types::{ErrorCode, Mono};

use crate::ledger::{Account, Claim, Client, Kind, Ledger, Seat, Wanted};

pub(super) struct Holdings {
    ledger: Arc<Ledger>,
    kind: Kind,
    pub seat: Seat,
    account: Account,
    /// `None` until the core is loaded.
    keys: Option<BTreeMap<Box<str>, Held>>,
}

#[derive(Default)]
struct Held {
    bytes: usize,
    claim: Option<Claim>,
}

impl Holdings {
    pub fn new(ledger: &Arc<Ledger>, kind: Kind) -> Holdings {
        Holdings {
            ledger: ledger.clone(),
            kind,
            seat: Seat::new(ledger, kind),
            account: ledger.account(kind),
            keys: None,
        }
    }

    pub fn bytes(&self) -> usize {
        self.account.bytes()
    }

    /// There is no active core. One that loads has so many bytes.
    pub fn reset(&mut self, loaded_bytes: usize) {
        self.keys = None;
        self.account.set(loaded_bytes);
    }

    /// # Errors
    /// The request would add state for which its client has no room.
    pub fn admit<M: Footprint>(
        &self,
        now: Mono,
        (core, soft): (&M, &M::Soft),
        request: &M::Request,
        client: &Client,
    ) -> Result<(), ErrorCode> {
        let demand = self.ledger.is_near().then(|| core.demand(soft, request));
        let Some(demand) = demand.flatten() else {
            return Ok(());
        };
        let held = self.keys.as_ref().and_then(|it| it.get(demand.key));
        let claim = held.and_then(|it| it.claim.as_ref());
        let wanted = Wanted {
            existing_bytes: held.map_or(0, |it| it.bytes),
            taken_bytes: claim.filter(|it| !it.is_of(client)).map_or(0, Claim::bytes),
            ..Wanted::of(self.kind, demand.need, demand.bytes)
        };
        let is_admitted = self.ledger.admits(now, client, wanted);
        is_admitted.then_some(()).ok_or(demand.refusal)
    }

    /// Measures what a decision has changed. `client` has asked for it.
    pub fn decided<M: Footprint>(
        &mut self,
        state: (&M, &M::Soft),
        records: &[M::Record],
        client: Option<&Client>,
    ) {
        if self.keys.is_none() {
            self.keys = Some(BTreeMap::new());
            self.account.set(0);
            self.measure(state, state.0.keys(), None);
        }
        self.measure(state, M::resized(state.1, records), client);
    }

    pub fn measure<'a, M: Footprint>(
        &mut self,
        (core, soft): (&M, &M::Soft),
        keys: impl Iterator<Item = &'a str>,
        client: Option<&Client>,
    ) {
        let mut last = None;
        for key in keys.filter(|key| last.replace(*key) != Some(*key)) {
            self.resize(key, core.bytes_of(soft, key), client);
        }
    }

    fn resize(&mut self, key: &str, bytes: usize, client: Option<&Client>) {
        let Some(keys) = &mut self.keys else {
            return;
        };
        if bytes == 0 {
            if let Some(removed) = keys.remove(key) {
                self.account.set(self.account.bytes() - removed.bytes);
                self.ledger.count_removal();
            }
            return;
        }
        let held = match keys.get_mut(key) {
            Some(held) => held,
            None => keys.entry(key.into()).or_default(),
        };
        let new = bytes + entry_bytes::<(Box<str>, Held)>() + text_bytes(key.len());
        let old = std::mem::replace(&mut held.bytes, new);
        self.account.set(self.account.bytes() + new - old);
        let claimed = (held.claim.as_ref().map_or(0, Claim::bytes) + new).saturating_sub(old);
        match (client.filter(|_| new > old), &mut held.claim) {
            (Some(client), claim) => *claim = Some(Claim::new(client, self.kind, claimed)),
            (None, Some(claim)) => claim.set(claimed),
            (None, None) => {}
        }
    }
}
