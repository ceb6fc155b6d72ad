//! Micro-benchmarks of the broker and the simulator.
//!
//! Each benchmark prepares its work, runs it in [`Meter::measure`], and asserts the result. The
//! command prints CPU time. `cargo xtask bench` runs it under callgrind, and prints instructions.
//!
//! They are part of the simulator because it has a compiled broker, and because a simulated broker
//! does the same work each time.

mod codec;
mod node;
mod simulator;

use std::fmt::Write as _;
use std::time::Duration;

use clap::Args;
use clap::builder::PossibleValuesParser;
use serde::Serialize;

/// The name of each benchmark, and the unit of its work.
const BENCHMARKS: &[(&str, &str, fn(&mut Meter))] = &[
    ("decode-produce", "request", codec::decode_produce),
    ("encode-fetch", "response", codec::encode_fetch),
    ("validate", "batch", codec::validate),
    ("append", "request", node::append),
    ("fetch", "request", node::fetch),
    ("group-commit", "request", node::group_commit),
    ("wake-up", "fetch", node::wake_up),
    ("executor", "poll", simulator::executor),
    ("quiet-cluster", "second", simulator::quiet_cluster),
    ("busy-cluster", "second", simulator::busy_cluster),
    ("seeds", "event", simulator::seeds),
];

/// The options of `bench`.
#[derive(Debug, Args)]
pub(crate) struct Bench {
    /// The benchmarks to run. Without a name, all run.
    #[arg(value_name = "NAME", value_parser = PossibleValuesParser::new(BENCHMARKS.iter().map(|it| it.0)))]
    names: Vec<String>,
    /// How often to run each. The fastest round counts.
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..))]
    rounds: u64,
}

/// One round of a benchmark.
#[derive(Debug, Default, Serialize)]
struct Meter {
    name: &'static str,
    unit: &'static str,
    /// How many units of work were done.
    units: u64,
    cpu_s: f64,
    /// Only for whole clusters.
    simulated_s: Option<f64>,
}

impl Meter {
    /// `work` returns how many units it has done. A benchmark calls this once.
    fn measure(&mut self, mut work: impl FnMut() -> u64) {
        let begun = cpu_time();
        self.units = counted(&mut work);
        self.cpu_s = (cpu_time() - begun).as_secs_f64();
    }
}

/// Callgrind counts the instructions of each call. `crates/xtask/src/bench.rs` has this name.
#[inline(never)]
fn counted(work: &mut dyn FnMut() -> u64) -> u64 {
    // A jump to `work` would leave no call to count.
    std::hint::black_box(work())
}

#[allow(unsafe_code, reason = "the standard library has no clock for CPU time")]
fn cpu_time() -> Duration {
    let mut time = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the pointer is valid.
    let result = unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    assert_eq!(result, 0, "a thread has a clock");
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Runs the benchmarks. Returns a table, or JSON.
pub(crate) fn run(args: &Bench, as_json: bool) -> String {
    let mut results = Vec::new();
    for &(name, unit, benchmark) in BENCHMARKS {
        if !args.names.is_empty() && args.names.iter().all(|it| it != name) {
            continue;
        }
        let rounds = (0..args.rounds).map(|_| {
            let mut meter = Meter {
                name,
                unit,
                ..Meter::default()
            };
            benchmark(&mut meter);
            meter
        });
        results.extend(rounds.min_by(|a, b| a.cpu_s.total_cmp(&b.cpu_s)));
    }
    if as_json {
        return serde_json::to_string_pretty(&results).expect("lists and scalars") + "\n";
    }
    let mut text = String::new();
    for it in results {
        let micros = it.cpu_s * 1e6 / it.units as f64;
        // Writing to a String cannot fail.
        let _ = write!(text, "{:<15} {micros:>9.2} µs per {}", it.name, it.unit);
        if let Some(simulated_s) = it.simulated_s {
            let _ = write!(text, ", {:.0} times real time", simulated_s / it.cpu_s);
        }
        text.push('\n');
    }
    text
}
