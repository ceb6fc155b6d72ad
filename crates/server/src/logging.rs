//! Logs on stderr, as text or JSON.

use std::io::IsTerminal;

use anyhow::Result;
use clap::ValueEnum;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

use crate::exit::Failure;
use crate::output::printable;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    #[default]
    Text,
    Json,
}

/// The environment variables that give another process the same log options.
pub(crate) fn variables(filter: &Option<String>, format: LogFormat) -> Vec<(&'static str, String)> {
    let filter = filter.iter().map(|filter| ("OTTLA_LOG", filter.clone()));
    let format = match format {
        LogFormat::Text => "text",
        LogFormat::Json => "json",
    };
    filter
        .chain([("OTTLA_LOG_FORMAT", format.to_owned())])
        .collect()
}

/// Starts logging. `filter` is a level (`info`), or a list with levels of modules (`info,ottla_broker=debug`).
///
/// # Errors
/// The filter is invalid.
pub(crate) fn start(filter: &str, format: LogFormat) -> Result<()> {
    let filter = EnvFilter::try_new(filter).map_err(|error| {
        Failure::usage(format!("--log {filter}: {error}"))
            .next("write a level (`info`), or levels of modules (`warn,ottla_broker=debug`)")
    })?;
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(std::io::stderr)
        // It would report a closed stderr on stderr, and panic.
        .log_internal_errors(false)
        .with_ansi(std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none());
    match format {
        LogFormat::Text => builder.fmt_fields(Printable).init(),
        LogFormat::Json => builder.json().flatten_event(true).init(),
    }
    Ok(())
}

/// Keeps an event on one line, whatever the ids in it contain.
struct Printable;

impl<'a> FormatFields<'a> for Printable {
    fn format_fields<R: RecordFields>(&self, mut out: Writer<'a>, fields: R) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        out.write_str(&printable(&text))
    }
}
