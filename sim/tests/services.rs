//! Runs the examples of the client with a simulated broker. The module `rig` tests the rig itself.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]

#[path = "../../crates/client/examples/invoicer/at_least_once.rs"]
mod at_least_once;
#[path = "../../crates/client/examples/invoicer/exactly_once.rs"]
mod exactly_once;
#[path = "../../crates/client/examples/smoke/stories.rs"]
mod stories;

use std::future::pending;
use std::time::Duration;

use at_least_once::invoice;
use ottla_client::{Client, Config, GroupProtocol, TransactionProtocol};
use ottla_sim::rig::{Rig, Sent};
use ottla_sim::{SimEnv, check};

#[test]
fn transactions_and_groups_step_by_step() {
    check(0..2, |w| {
        w.broker().start();
        let config = Config::new("broker:9092").unwrap();
        w.run(|env| async move { stories::run(&env, config, "story").await });
    });
}

fn run_at_least_once(w: &mut Rig) -> Sent {
    let broker = w.broker().topic("orders", 3).topic("invoices", 1).start();
    let service = w.service("invoicer", |env| {
        at_least_once::run(Client::new(&env, "broker:9092").unwrap(), pending::<()>())
    });
    let faults = w.faults().only_short();
    faults.power_loss(broker).kill(service).bad_network();
    let sent = w.produce("orders", 500);
    w.heal_and_drain();
    sent
}

#[test]
fn no_order_is_lost() {
    check(0..2, |w| {
        run_at_least_once(w).assert_each_in(&w.read_all("invoices"), invoice)
    });
}

/// The faults are hard enough to tell the two services apart.
#[test]
fn without_transactions_some_invoices_are_written_twice() {
    let has_duplicates = std::cell::Cell::new(false);
    check((0..200).take_while(|_| !has_duplicates.get()), |w| {
        has_duplicates.set(run_at_least_once(w).0.len() < w.read_all("invoices").len());
    });
    assert!(has_duplicates.get());
}

#[test]
fn with_transactions_each_invoice_is_written_once() {
    check(0..4, |w| {
        let broker = w.broker().topic("orders", 3).topic("invoices", 2).start();
        let seed = w.seed();
        for id in ["a", "b"] {
            let service = w.service(id, move |env| {
                exactly_once::run(impatient(&env, seed), id, pending::<()>())
            });
            w.faults().kill(service).bad_network();
        }
        w.faults().power_loss(broker).only_short();
        let sent = w.produce("orders", 500);
        w.heal_and_drain();
        sent.assert_each_once_in(&w.read_all("invoices"), invoice);
    });
}

/// A client whose timeouts are shorter than the faults. The seed chooses its protocols.
fn impatient(env: &SimEnv, seed: u64) -> Client<SimEnv> {
    let mut config = Config::new("broker:9092").unwrap();
    config.client.request_timeout = Duration::from_millis(300);
    config.client.timeout = Duration::from_secs(1);
    config.producer.delivery_timeout = Duration::from_secs(1);
    config.transaction.timeout = Duration::from_secs(3);
    config.group.session_timeout = Duration::from_secs(6);
    if seed & 1 != 0 {
        config.transaction.protocol = TransactionProtocol::V1;
    }
    if seed & 2 != 0 {
        config.group.protocol = GroupProtocol::Classic;
    }
    Client::with_config(env, config)
}
