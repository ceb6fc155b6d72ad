//! `ottla-links-sim FIRST..END` runs a range of seeds.

#![allow(clippy::disallowed_macros, reason = "this program prints its results")]

use std::process::ExitCode;

fn main() -> ExitCode {
    let argument = std::env::args().nth(1).unwrap_or_default();
    let range = argument
        .split_once("..")
        .and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    let Some(seeds) = range.filter(|it: &std::ops::Range<u64>| !it.is_empty()) else {
        eprintln!("usage: ottla-links-sim FIRST..END, such as 0..100");
        return ExitCode::from(2);
    };
    let violations = seeds
        .clone()
        .filter_map(|seed| ottla_links_sim::check(seed).err());
    let failed = violations.inspect(|it| println!("{it}")).count();
    println!("{} seeds, {failed} failed", seeds.end - seeds.start);
    ExitCode::from(u8::from(failed > 0))
}
