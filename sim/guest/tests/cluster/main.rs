//! Three nodes are killed and cut off under load, once in turmoil and once in madsim.
//!
//! `SEEDS=7..8 cargo test --all-features` chooses other seeds.

#![allow(
    clippy::disallowed_methods,
    reason = "the seeds come from the environment"
)]

mod ledger;
mod workload;

use madsim::net::NetSim;
use ottla_guest::{Guest, Madsim, MemoryDisk, Turmoil, config, serve};
use workload::{Fault, HOSTS, TIME_MAX};

#[test]
fn in_turmoil() {
    each_seed("0..6", |seed| {
        let mut sim = turmoil::Builder::new()
            .rng_seed(seed)
            .enable_random_order()
            .simulation_duration(TIME_MAX)
            .tick_duration(std::time::Duration::from_millis(5))
            .tcp_capacity(4096)
            .build();
        for (index, host) in HOSTS.into_iter().enumerate() {
            let disk = MemoryDisk::default();
            sim.host(host, move || {
                let disk = disk.clone();
                async move {
                    let env = Guest::new(Turmoil::current(), disk, seed << 8 | index as u64);
                    serve(env, config(&HOSTS, index)).await
                }
            });
        }
        let (inject, faults) = std::sync::mpsc::channel();
        sim.client("client", async move {
            let env = Guest::new(Turmoil::current(), MemoryDisk::default(), seed);
            workload::run(env, |fault| inject.send(fault).unwrap()).await;
            Ok(())
        });
        while !sim.step().unwrap() {
            for fault in faults.try_iter() {
                match fault {
                    Fault::Kill(node) => sim.crash(HOSTS[node]),
                    Fault::Restart(node) => sim.bounce(HOSTS[node]),
                    Fault::Cut(one, other) => sim.partition(HOSTS[one], HOSTS[other]),
                    Fault::Heal(one, other) => sim.repair(HOSTS[one], HOSTS[other]),
                }
            }
        }
    });
}

#[test]
fn in_madsim() {
    each_seed("0..8", |seed| {
        let mut runtime =
            madsim::runtime::Runtime::with_seed_and_config(seed, madsim::Config::default());
        runtime.set_time_limit(TIME_MAX);
        runtime.block_on(async move {
            let (sim, net) = (madsim::runtime::Handle::current(), NetSim::current());
            let nodes = [0, 1, 2].map(|index| {
                let (disk, ip) = (MemoryDisk::default(), [10, 0, 0, index as u8 + 1].into());
                net.add_dns_record(HOSTS[index], ip);
                let start = move || {
                    let env = Guest::new(Madsim, disk.clone(), seed << 8 | index as u64);
                    serve(env, config(&HOSTS, index))
                };
                sim.create_node().ip(ip).init(start).build().id()
            });
            let client = sim.create_node().ip([10, 0, 0, 9].into()).build();
            let inject = move |fault| match fault {
                Fault::Kill(node) => sim.kill(nodes[node]),
                Fault::Restart(node) => sim.restart(nodes[node]),
                Fault::Cut(one, other) => {
                    net.clog_link(nodes[one], nodes[other]);
                    net.clog_link(nodes[other], nodes[one]);
                }
                Fault::Heal(one, other) => {
                    net.unclog_link(nodes[one], nodes[other]);
                    net.unclog_link(nodes[other], nodes[one]);
                }
            };
            let env = Guest::new(Madsim, MemoryDisk::default(), seed);
            client.spawn(workload::run(env, inject)).await.unwrap();
        });
    });
}

/// The `default` seeds take about a minute.
fn each_seed(default: &str, run: fn(u64)) {
    let seeds = std::env::var("SEEDS").unwrap_or_else(|_| default.to_owned());
    let (first, end) = seeds.split_once("..").expect("SEEDS=FIRST..END");
    let seeds = first.parse().unwrap()..end.parse().unwrap();
    let failed: Vec<u64> = seeds
        .filter(|seed| std::panic::catch_unwind(|| run(*seed)).is_err())
        .collect();
    assert!(failed.is_empty(), "these seeds fail: {failed:?}");
}
