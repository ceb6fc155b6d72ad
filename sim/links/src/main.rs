//! `ottla-links-sim FIRST..END` runs a range of seeds. A second argument, such as `info`, shows the logs of the nodes.

#![allow(clippy::disallowed_macros, reason = "this program prints its results")]

use std::process::ExitCode;

use tracing_subscriber::filter::Targets;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::prelude::*;

fn main() -> ExitCode {
    let argument = std::env::args().nth(1).unwrap_or_default();
    let range = argument
        .split_once("..")
        .and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    let Some(seeds) = range.filter(|it: &std::ops::Range<u64>| !it.is_empty()) else {
        eprintln!("usage: ottla-links-sim FIRST..END, such as 0..100");
        return ExitCode::from(2);
    };
    if let Some(filter) = std::env::args().nth(2) {
        let Ok(filter) = filter.parse::<Targets>() else {
            eprintln!("the second argument is a log level, such as info or ottla_link=debug");
            return ExitCode::from(2);
        };
        let inherited = broker::program::inherited_levels(&filter);
        let filter = filter.with_targets(inherited);
        let timer: fn(&mut Writer<'_>) -> std::fmt::Result = |out| {
            let (seconds, node) = (
                world::trace::moment().0 as f64 / 1e9,
                world::trace::polled_node(),
            );
            write!(out, "{seconds:8.3} #{node}")
        };
        let log = tracing_subscriber::fmt::layer().with_timer(timer);
        tracing_subscriber::registry().with(filter).with(log).init();
    }
    let violations = seeds
        .clone()
        .filter_map(|seed| ottla_links_sim::check(seed).err());
    let failed = violations.inspect(|it| println!("{it}")).count();
    println!("{} seeds, {failed} failed", seeds.end - seeds.start);
    ExitCode::from(u8::from(failed > 0))
}
