//! Runs the runtime of `ottla-streams` beside simulated brokers.
//!
//! `OTTLA_SEEDS=0..5000 cargo test --profile sim -p ottla-streams-sim --test it seeds` runs any range
//! of seeds, on all cores.
#![allow(clippy::unwrap_used, reason = "helpers of tests")]
#![allow(
    clippy::disallowed_methods,
    reason = "the seeds are a variable, and run on threads"
)]

mod bad_input;
mod generated;
#[allow(dead_code, reason = "the tests do not call `main` and the query")]
mod guide;
mod instance;
mod keeps_running;
mod keys;
mod operations;
#[cfg(planted)]
mod planted;
mod rule;
mod shop;
mod state;
mod stories;
mod time;

use std::sync::atomic::{AtomicU64, Ordering};

#[test]
fn seeds_keep_the_invariants() {
    run_seeds("0..3", shop::run);
}

#[test]
fn seeds_of_generated_topologies_keep_the_invariants() {
    run_seeds("0..2", rule::under_faults);
}

#[test]
fn seeds_agree_in_four_ways() {
    run_seeds("0..1", rule::four_ways);
}

fn run_seeds(few: &str, workload: fn(&mut ottla_streams_sim::Rig)) {
    let runs_all = std::env::var("OTTLA_TESTS").is_ok_and(|extent| extent == "all");
    let default = if runs_all { "0..50" } else { few };
    let range = std::env::var("OTTLA_SEEDS").unwrap_or_else(|_| default.to_owned());
    let bounds = range.split_once("..");
    let bounds = bounds.and_then(|(from, to)| Some((from.parse().ok()?, to.parse().ok()?)));
    let (from, to): (u64, u64) = bounds.expect("OTTLA_SEEDS is a range, such as 0..5000");
    if to == from + 1 {
        return ottla_streams_sim::check([from], workload);
    }
    let next = AtomicU64::new(from);
    let work = || {
        let seeds = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let seeds = seeds.take_while(|seed| *seed < to);
        let failures = seeds.filter_map(|seed| ottla_streams_sim::find([seed], workload));
        failures
            .take(5)
            .map(|it| it.to_string())
            .collect::<String>()
    };
    let failures: String = std::thread::scope(|scope| {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        threads.into_iter().map(|it| it.join().unwrap()).collect()
    });
    assert!(
        failures.is_empty(),
        "{failures}With a range of one seed, the test shrinks its failure and writes a page."
    );
}

#[test]
fn the_guide_shows_the_tested_code() {
    let page = include_str!("../../../../docs/using/streams.md");
    let blocks = page.split("```rust\n").skip(1);
    let blocks: Vec<_> = blocks.map(|it| it.split("```").next().unwrap()).collect();
    let (_comment, code) = include_str!("guide.rs").split_once("\n\n").unwrap();
    assert_eq!(blocks.join("\n"), code);
}
