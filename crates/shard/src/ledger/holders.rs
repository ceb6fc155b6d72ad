//! Tells clients apart by principal, machine and client id.
//!
//! Clients choose their ids, and some can choose their addresses. So the table has limits, and those who find no place
//! share one holder with their neighbours. A client that takes a new id each time soon becomes one large holder.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::sync::{Arc, MutexGuard};

use env::Mutex;
use flow::permit::machine_of;
use types::ProducerId;

use super::Usage;

/// Of one principal on one machine.
const CLIENT_IDS_MAX: usize = 64;
/// With so many holders, new ones are told apart only by principal and machine; then only by principal; then not at all.
pub(super) const HOLDERS_MAX: [usize; 3] = [2_048, 3_072, 4_096];
/// Longer principals and client ids are cut off.
const NAME_BYTES_MAX: usize = 200;
/// All clients without a login have this principal.
pub(super) const ANONYMOUS: &str = "User:ANONYMOUS";

/// `None` stands for all that have no holder of their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Name {
    pub principal: Option<Box<str>>,
    pub machine: Option<IpAddr>,
    pub client_id: Option<Box<str>>,
}

#[derive(Debug, Default)]
pub(super) struct Holder {
    pub name: Name,
    pub usage: Usage,
    pub refusals: AtomicU64,
}

pub(super) type Table = BTreeMap<Name, Arc<Holder>>;

#[derive(Default)]
pub(super) struct Holders(Mutex<Table>);

impl Holders {
    pub fn find(&self, principal: &str, address: IpAddr, client_id: &str) -> Arc<Holder> {
        let short = |text: &str| Some(text[..text.floor_char_boundary(NAME_BYTES_MAX)].into());
        let of_principal = Name {
            principal: short(principal),
            ..Name::default()
        };
        let of_machine = Name {
            machine: Some(machine_of(address)),
            ..of_principal.clone()
        };
        let own = Name {
            client_id: short(client_id),
            ..of_machine.clone()
        };
        let mut table = self.lock();
        if let Some(known) = table.get(&own) {
            return known.clone();
        }
        let is_crowded = |table: &Table| {
            let neighbours = table.range(&of_machine..).map(|(name, _)| name);
            let neighbours = neighbours.take_while(|it| it.is_on_machine_of(&of_machine));
            table.len() >= HOLDERS_MAX[0] || neighbours.count() >= CLIENT_IDS_MAX
        };
        if is_crowded(&table) {
            // Each connection and each claim has a reference.
            table.retain(|_, holder| Arc::strong_count(holder) > 1);
        }
        let name = if !is_crowded(&table) {
            own
        } else if table.len() < HOLDERS_MAX[1] || table.contains_key(&of_machine) {
            of_machine
        } else if table.len() < HOLDERS_MAX[2] || table.contains_key(&of_principal) {
            of_principal
        } else {
            Name::default()
        };
        let new = |name: &Name| {
            Arc::new(Holder {
                name: name.clone(),
                ..Holder::default()
            })
        };
        table.entry(name).or_insert_with_key(new).clone()
    }

    pub fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock()
    }
}

impl Name {
    pub fn is_on_machine_of(&self, other: &Name) -> bool {
        self.machine == other.machine && self.principal == other.principal
    }
}

/// The sender of the requests on one connection.
#[derive(Clone, Debug)]
pub struct Client(Arc<Connection>);

#[derive(Debug)]
struct Connection {
    holder: Arc<Holder>,
    /// The last producer of this connection that a partition has known.
    producer_id: AtomicI64,
}

impl Client {
    pub(super) fn new(holder: Arc<Holder>) -> Client {
        Client(Arc::new(Connection {
            holder,
            producer_id: AtomicI64::new(ProducerId::NONE.0),
        }))
    }

    pub(super) fn holder(&self) -> &Arc<Holder> {
        &self.0.holder
    }

    pub(crate) fn has_produced_as(&self, id: ProducerId) -> bool {
        self.0.producer_id.load(Relaxed) == id.0
    }

    pub(crate) fn produces_as(&self, id: ProducerId) {
        // Shards on other cores read this for each batch.
        if !self.has_produced_as(id) {
            self.0.producer_id.store(id.0, Relaxed);
        }
    }
}
