//! The registry's invariants, with three brokers and three registries that all have faults.
//!
//! | | Invariant | Checked in |
//! |---|---|---|
//! | SR1 | An id never means two schemas, also after deletion and compaction. | `ids` |
//! | SR2 | An acknowledged registration stays, and every node then finds it. | `ids` |
//! | SR3 | Changes are linearizable, so racing writers store no incompatible versions. | `races` |
//! | SR4 | No stored reference dangles. | `references` |
//! | SR5 | Validation never finally refuses a record whose schema was acknowledged before. | `records` |
//!
//! `planted` shows that these checks find bugs.

mod ids;
mod races;
mod records;
mod references;

mod planted;

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use client::admin::NewTopic;
use env::entropy::ChaCha8Rng;
use env::{Clock, Entropy, Env};
use futures_util::future::join_all;
use sim::rig::{BrokerBuilder, Rig};
use sim::seed::Draw;

use crate::site::{Site, Validator};

const BOOTSTRAP: &str = "broker:9092,broker-2:9092,broker-3:9092";
/// All clients act at about the same time, once in each round, so that their requests race.
const ROUND_MS: i64 = 700;
const CLIENTS_PER_REGISTRY: u64 = 2;
const FAULTS_LAST: Duration = Duration::from_secs(20);
const LOADS: [Load; 5] = [
    Load::Keep,
    Load::Discard,
    Load::Race,
    Load::Refer,
    Load::Produce,
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Load {
    Keep,
    Discard,
    Race,
    Refer,
    Produce,
}

/// What the clients of all registries have seen. It outlives their crashes.
#[derive(Default)]
struct Seen {
    ids: Mutex<ids::Ledger>,
    races: Mutex<races::History>,
    produced: AtomicU64,
    counter: AtomicU64,
    is_over: AtomicBool,
}

impl Seen {
    /// A number that no earlier call has returned. The world has one thread, so it is also a clock.
    fn tick(&self) -> u64 {
        self.counter.fetch_add(1, Ordering::Relaxed)
    }
}

fn brokers<'a>(rig: &'a mut Rig, bootstrap: &'static str) -> BrokerBuilder<'a> {
    let validated = NewTopic::new(records::TOPIC).partitions(3);
    (rig.broker().setting("log.cleaner.backoff.ms", "1000"))
        .topic_with(validated.config("ottla.schema.validation", "payload"))
        .schema_validator(move |env| Validator::new(env, bootstrap))
}

fn run(rig: &mut Rig) -> Arc<Seen> {
    brokers(rig, BOOTSTRAP).start_nodes(3);
    let seen = Arc::new(Seen::default());
    for name in ["registry-1", "registry-2", "registry-3"] {
        let seen = seen.clone();
        rig.service(name, move |env| {
            let seen = seen.clone();
            async move {
                let site = Site::start(&env, BOOTSTRAP);
                let dice = |id| env.entropy().stream("client of a registry", id);
                let clients = (0..CLIENTS_PER_REGISTRY).map(|id| work(&site, &seen, dice(id)));
                join_all(clients).await;
                std::future::pending::<()>().await;
            }
        });
    }
    let faults = rig.faults().only_short();
    faults.all().every(Duration::from_secs(3));
    rig.run_for(FAULTS_LAST);
    seen.is_over.store(true, Ordering::Relaxed);
    races::check(&seen);
    seen
}

fn heal_and_check(rig: &mut Rig, seen: &Arc<Seen>) {
    rig.heal_and_drain();
    races::check(seen);
    rig.run(|env| {
        let seen = seen.clone();
        async move {
            ids::check_at_the_end(&env, BOOTSTRAP, &seen).await;
            assert!(references::check(&Site::start(&env, BOOTSTRAP)).await);
        }
    });
}

async fn work(site: &Site, seen: &Seen, mut dice: ChaCha8Rng) {
    let producer = site.client.producer().unwrap();
    while !seen.is_over.load(Ordering::Relaxed) {
        match LOADS[dice.index(LOADS.len())] {
            Load::Keep if dice.coin() => ids::keep(site, seen).await,
            Load::Keep => ids::find_the_last(site, seen).await,
            Load::Discard => _ = ids::discard(site, seen).await,
            Load::Race => races::step(site, seen, &mut dice).await,
            Load::Refer => references::step(site, seen, &mut dice).await,
            Load::Produce => records::step(site, seen, &producer, &mut dice).await,
        }
        let now_ms = client::TimestampMs::from(site.client.env().clock().wall()).0;
        site.sleep_ms(ROUND_MS - now_ms % ROUND_MS + dice.below(20) as i64)
            .await;
    }
}

#[test]
fn the_invariants_hold_under_faults() {
    #[allow(clippy::disallowed_methods, reason = "it only chooses the seeds")]
    let is_long = std::env::var("OTTLA_TESTS").is_ok_and(|it| it == "all");
    let totals = Mutex::new([0; 3]);
    sim::check(0..if is_long { 10 } else { 1 }, |rig| {
        let seen = run(rig);
        heal_and_check(rig, &seen);
        let mut totals = totals.lock().unwrap();
        totals[0] += seen.ids.lock().unwrap().kept.len() as u64;
        totals[1] += seen.races.lock().unwrap().answered();
        totals[2] += seen.produced.load(Ordering::Relaxed);
    });
    let totals = totals.into_inner().unwrap();
    assert!(
        totals.iter().all(|it| *it > 0),
        "some work never succeeded: {totals:?}"
    );
}
