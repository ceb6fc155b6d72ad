//! The log of the program, and the loggers by which the REST API changes it.

use std::io::IsTerminal;

use connect::{LogLevel, Loggers};
use tracing::Level;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;
use tracing_subscriber::reload;

/// The loggers have the names that Java's have, so that known requests work. Each stands for some crates.
const LOGGERS: [(&str, &str); 5] = [
    ("org.apache.kafka.clients", "ottla_client"),
    ("org.apache.kafka.connect", "ottla_connect"),
    ("io.debezium.connector.postgresql", "ottla_postgres"),
    ("io.debezium.connector.jdbc", "ottla_postgres::sink"),
    ("io.confluent.connect.s3", "ottla_connect_objects"),
];

pub(crate) fn start(level: Level) -> Loggers {
    let (filter, handle) = reload::Layer::new(targets(level.into()));
    let lines = (tracing_subscriber::fmt::layer().with_target(false))
        .with_ansi(std::io::stderr().is_terminal())
        .fmt_fields(admin::stderr::PrintableFields)
        .with_writer(admin::stderr::stderr);
    // A program that embeds the worker may have set its own subscriber. Then the loggers have no effect.
    let _ = (tracing_subscriber::registry().with(filter).with(lines)).try_init();
    let level = match level {
        Level::ERROR => LogLevel::Error,
        Level::WARN => LogLevel::Warn,
        Level::INFO => LogLevel::Info,
        Level::DEBUG => LogLevel::Debug,
        Level::TRACE => LogLevel::Trace,
    };
    Loggers::new(&LOGGERS.map(|it| it.0), level, move |levels| {
        let of = |name: &str| {
            let found = levels.iter().find(|it| it.0 == name);
            found.map_or(LevelFilter::INFO, |it| filter_of(it.1))
        };
        let own = LOGGERS.map(|(name, target)| (target, of(name)));
        let _ = handle.reload(targets(of("root")).with_targets(own));
    })
}

/// Libraries log only warnings, because their details can contain secrets.
fn targets(root: LevelFilter) -> Targets {
    (Targets::new().with_target("ottla", root)).with_default(root.min(LevelFilter::WARN))
}

fn filter_of(level: LogLevel) -> LevelFilter {
    match level {
        LogLevel::Off => LevelFilter::OFF,
        LogLevel::Fatal | LogLevel::Error => LevelFilter::ERROR,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Trace | LogLevel::All => LevelFilter::TRACE,
    }
}
