//! Tests of the ledger.

use std::net::Ipv4Addr;

use state_machine::Need;
use types::{BrokerId, Mono, Uuid};

use super::holders::{ANONYMOUS, HOLDERS_MAX};
use super::*;

const BUDGET: usize = 64 << 20;
const PIECE: usize = 8 << 10;

/// A ledger, and the groups that it has admitted.
struct Node {
    ledger: Arc<Ledger>,
    account: Account,
    claims: Vec<Claim>,
}

impl Node {
    fn new() -> Node {
        let settings = [("ottla.client.state.bytes".to_owned(), BUDGET.to_string())];
        let image = Image::new(Uuid::ZERO).on_node(BrokerId(1), settings.into());
        let ledger = Ledger::new(watch::channel(Arc::new(image)).1, 2 * BUDGET);
        Node {
            account: ledger.account(Kind::Groups),
            ledger,
            claims: Vec::new(),
        }
    }

    fn client(&self, principal: Option<&str>, machine: u32, client_id: &str) -> Client {
        let principal = principal.unwrap_or(ANONYMOUS);
        (self.ledger).client(principal, Ipv4Addr::from(machine).into(), client_id)
    }

    fn add(&mut self, client: &Client, need: Need) -> bool {
        let wanted = Wanted::of(Kind::Groups, need, PIECE);
        let is_admitted = self.ledger.admits(Mono(0), client, wanted);
        if is_admitted {
            self.account.set(self.account.bytes() + PIECE);
            self.claims.push(Claim::new(client, Kind::Groups, PIECE));
        }
        is_admitted
    }

    /// Tries to fill the budget twice over. Returns the percentage that is in use then.
    fn flood(&mut self, client: impl Fn(&Node, u32) -> Client) -> usize {
        for n in 0..2 * BUDGET / PIECE {
            self.add(&client(self, n as u32), Need::New);
        }
        self.account.bytes() * 100 / BUDGET
    }

    fn admits_new(&mut self, principal: Option<&str>, machine: u32, client_id: &str) -> bool {
        self.add(&self.client(principal, machine, client_id), Need::New)
    }
}

#[test]
fn the_largest_holder_is_refused_and_its_neighbours_go_on() {
    let mut node = Node::new();
    assert_eq!(node.flood(|node, _| node.client(None, 1, "faulty")), 75);
    assert!(node.admits_new(None, 1, "sound"));
    let faulty = node.client(None, 1, "faulty");
    assert!(!node.add(&faulty, Need::New));
    assert!(node.add(&faulty, Need::Growth) && node.add(&faulty, Need::Work));
    let report = node.ledger.report();
    assert!(report.is_high() && report.is_in_reserve());
    assert_eq!(
        report.largest(),
        "User:ANONYMOUS at 0.0.0.1 with client id 'faulty': 49168 KiB; \
         User:ANONYMOUS at 0.0.0.1 with client id 'sound': 8 KiB"
    );
}

#[test]
fn a_client_with_random_ids_becomes_one_holder() {
    let mut node = Node::new();
    assert!(node.admits_new(None, 1, "earlier"));
    assert_eq!(
        node.flood(|node, n| node.client(None, 1, &n.to_string())),
        75
    );
    assert!(node.admits_new(None, 1, "earlier") && node.admits_new(None, 2, "later"));
    let largest = node.ledger.report().holders[0].to_string();
    assert_eq!(largest, "User:ANONYMOUS at 0.0.0.1 with many client ids");
}

#[test]
fn a_few_dozen_ids_do_not_multiply_the_share_of_a_machine() {
    let mut node = Node::new();
    let used = node.flood(|node, n| node.client(None, 1, &(n % 50).to_string()));
    assert_eq!(used, 75);
    assert!(node.admits_new(None, 2, "sound"));
}

#[test]
fn a_principal_with_random_addresses_leaves_the_reserve_and_a_small_table() {
    let mut node = Node::new();
    assert!(node.flood(|node, n| node.client(Some("User:eve"), n, "id")) < 85);
    assert!(node.ledger.holders.lock().len() <= HOLDERS_MAX[2] + 1);
    assert!(node.admits_new(Some("User:bob"), 1, "id"));
}

#[test]
fn restarts_do_not_use_up_the_reserve() {
    let mut node = Node::new();
    for _ in 0..20 {
        node.flood(|node, _| node.client(None, 1, "faulty"));
        assert!(node.admits_new(None, 1, "sound"));
        node.claims.clear();
    }
    assert!(node.account.bytes() < BUDGET);
}

#[test]
fn older_data_over_the_budget_leave_room_for_small_holders() {
    let mut node = Node::new();
    node.account.set(3 * BUDGET / 2);
    assert_eq!(node.flood(|node, _| node.client(None, 1, "faulty")), 150);
    assert!(node.admits_new(None, 1, "sound"));
}

#[test]
fn a_node_leaves_room_for_the_coordinators_that_it_follows() {
    let mut node = Node::new();
    let mut seats = [(); 6].map(|()| Seat::new(&node.ledger, Kind::Groups));
    seats[..2].iter_mut().for_each(|it| it.lead(3));
    assert_eq!(node.flood(|node, _| node.client(None, 1, "faulty")), 25);
    // It takes over all of them.
    seats.iter_mut().for_each(|it| it.lead(3));
    node.account.set(3 * node.account.bytes());
    assert_eq!(node.ledger.report().used_bytes, BUDGET / 4 * 3);
    assert!(node.admits_new(None, 1, "sound"));
}

#[test]
fn large_loads_take_turns_and_stop_before_the_memory_is_full() {
    let mut node = Node::new();
    let [mut first, mut second] = [(); 2].map(|()| Seat::new(&node.ledger, Kind::Groups));
    let loaded = BUDGET / 4;
    assert!(first.may_load(loaded) && second.may_load(loaded));
    node.account.set(BUDGET);
    assert!(first.may_load(loaded) && !second.may_load(loaded));
    node.account.set(2 * BUDGET);
    assert!(first.may_load(loaded));
    first.end_load();
    assert!(!second.may_load(loaded));
    assert_eq!(node.ledger.report().stalled_coordinators, 1);
    node.account.set(2 * BUDGET - 1);
    assert!(second.may_load(loaded));
    assert_eq!(node.ledger.report().stalled_coordinators, 0);
}
