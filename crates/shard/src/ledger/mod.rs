//! The budget for the state that clients create: groups, offsets, producers, transactional ids and share state.
//!
//! The ledger counts all such state of a node, and notes which client has added it. It never removes any. A leader asks
//! it before a client's request adds state. Followers and coordinators that load only count.
//!
//! | Module | Contents |
//! |---|---|
//! | `holders` | tells clients apart, in a table of bounded size |
//! | `rules` | decides who gets more state |
//! | `coordinators` | room for the coordinators of other nodes, and turns for large loads |
//! | `report` | what operators see: warnings, metrics and findings |

mod holders;
mod rules;

mod coordinators;
mod report;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use env::{Mutex, watch};
use metadata::Image;

use self::coordinators::Coordinators;
pub(crate) use self::coordinators::Seat;
pub use self::holders::Client;
use self::holders::{Holder, Holders};
use self::report::Reminders;
pub use self::rules::Wanted;

/// A kind of state. The first three are those of the coordinators.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Groups,
    Transactions,
    Shares,
    Producers,
}

impl Kind {
    const ALL: [Kind; 4] = [
        Kind::Groups,
        Kind::Transactions,
        Kind::Shares,
        Kind::Producers,
    ];

    fn name(self) -> &'static str {
        ["groups", "transactions", "shares", "producers"][self as usize]
    }
}

/// Bytes of each kind.
#[derive(Debug, Default)]
struct Usage([AtomicUsize; 4]);

impl Usage {
    fn of(&self, kind: Kind) -> usize {
        self.0[kind as usize].load(Relaxed)
    }

    fn sum(&self) -> usize {
        Kind::ALL.into_iter().map(|kind| self.of(kind)).sum()
    }

    fn replace(&self, kind: Kind, old: usize, new: usize) {
        if old != new {
            self.0[kind as usize].fetch_add(new.wrapping_sub(old), Relaxed);
        }
    }
}

/// One for each node.
pub struct Ledger {
    image: watch::Receiver<Arc<Image>>,
    /// See `Limits::loaded_state_bytes_max` of the broker.
    loaded_bytes_max: usize,
    usage: Usage,
    holders: Holders,
    coordinators: Coordinators,
    refusals: AtomicU64,
    removals: AtomicU64,
    reminders: Mutex<Reminders>,
}

impl Ledger {
    pub fn new(image: watch::Receiver<Arc<Image>>, loaded_bytes_max: usize) -> Arc<Ledger> {
        Arc::new(Ledger {
            image,
            loaded_bytes_max,
            usage: Usage::default(),
            holders: Holders::default(),
            coordinators: Coordinators::default(),
            refusals: AtomicU64::new(0),
            removals: AtomicU64::new(0),
            reminders: Mutex::default(),
        })
    }

    /// The client of one connection.
    pub fn client(&self, principal: &str, address: IpAddr, client_id: &str) -> Client {
        Client::new(self.holders.find(principal, address, client_id))
    }

    /// An empty account for state of this kind.
    pub fn account(self: &Arc<Self>, kind: Kind) -> Account {
        Account {
            ledger: self.clone(),
            kind,
            bytes: 0,
        }
    }

    /// A group or a transactional id is gone.
    pub(crate) fn count_removal(&self) {
        self.removals.fetch_add(1, Relaxed);
    }

    fn budget(&self) -> usize {
        self.image.borrow().broker_config().client_state_bytes
    }
}

/// State that counts for the node until this is dropped.
pub struct Account {
    ledger: Arc<Ledger>,
    kind: Kind,
    bytes: usize,
}

impl Account {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn set(&mut self, bytes: usize) {
        self.ledger.usage.replace(self.kind, self.bytes, bytes);
        self.bytes = bytes;
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// A part of an [`Account`] that also counts for a client, until this is dropped.
pub struct Claim {
    holder: Arc<Holder>,
    kind: Kind,
    bytes: usize,
}

impl Claim {
    pub fn new(client: &Client, kind: Kind, bytes: usize) -> Claim {
        let holder = client.holder().clone();
        holder.usage.replace(kind, 0, bytes);
        Claim {
            holder,
            kind,
            bytes,
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn set(&mut self, bytes: usize) {
        self.holder.usage.replace(self.kind, self.bytes, bytes);
        self.bytes = bytes;
    }

    pub fn is_of(&self, client: &Client) -> bool {
        Arc::ptr_eq(&self.holder, client.holder())
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.set(0);
    }
}

#[cfg(test)]
mod tests;
