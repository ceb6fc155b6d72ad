//! Logs on stderr, as text or JSON.

mod queue;

use std::io::{IsTerminal, Write};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FormatFields, Writer};

use self::queue::Queue;
use crate::exit::Failure;
use crate::output::{printable, tell};
use crate::settings::Settings;

pub(crate) const LEVEL_KEY: &str = "ottla.log.level";
const HOW: &str = "write a level (`info`), or levels of modules (`warn,ottla_broker=debug`)";

type ReplaceFilter = Box<dyn Fn(EnvFilter) -> Result<()> + Send + Sync>;
/// Empty if `--log` was given.
static REPLACE_FILTER: OnceLock<ReplaceFilter> = OnceLock::new();
/// Only a node has one. Other commands wait for their reader.
static QUEUE: OnceLock<Arc<Queue>> = OnceLock::new();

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

/// Starts logging. `option` is a level (`info`), or a list with levels of modules (`info,ottla_broker=debug`).
///
/// # Errors
/// The option is invalid.
pub(crate) fn start(option: Option<&str>, default: &str, format: LogFormat) -> Result<()> {
    let text = option.unwrap_or(default);
    let filter = EnvFilter::try_new(text)
        .map_err(|error| Failure::usage(format!("--log {text}: {error}")).next(HOW))?;
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(stderr)
        // It would report a closed stderr on stderr, and panic.
        .log_internal_errors(false)
        .with_ansi(std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none());
    // The two builders have different types.
    macro_rules! install {
        ($builder:expr) => {{
            let builder = $builder.with_filter_reloading();
            let handle = builder.reload_handle();
            builder.init();
            Box::new(move |filter| Ok(handle.reload(filter)?))
        }};
    }
    let replace: ReplaceFilter = match format {
        LogFormat::Text => install!(builder.fmt_fields(Printable)),
        LogFormat::Json => install!(builder.json().flatten_event(true)),
    };
    if option.is_none() {
        REPLACE_FILTER.get_or_init(|| replace);
    }
    Ok(())
}

pub(crate) fn stderr() -> Box<dyn Write> {
    match QUEUE.get() {
        Some(queue) => Box::new(&**queue),
        None => Box::new(std::io::stderr()),
    }
}

/// From now on, nothing waits for the reader of stderr.
pub(crate) fn use_a_queue() -> Result<()> {
    let queue = Queue::start(std::io::stderr(), |lines| {
        tracing::error!(
            event = "stderr_overflow",
            lines,
            "lines of this log are missing here, because it was read too slowly: check what reads the node's stderr"
        );
    })?;
    let queue = QUEUE.get_or_init(|| queue);
    let usual = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| match queue.is_empty() {
        true => usual(panic),
        false => tell!("{panic}"),
    }));
    Ok(())
}

/// Gives the reader five seconds for the lines that still wait.
pub(crate) fn finish() {
    if let Some(queue) = QUEUE.get() {
        queue.drain(Duration::from_secs(5));
    }
}

/// Logs from now on as the settings of a node say, unless `--log` was given.
pub(crate) fn follow(settings: &Settings) -> Result<()> {
    let filter = filter_of(settings)?;
    REPLACE_FILTER
        .get()
        .map_or(Ok(()), |replace| replace(filter))
}

pub(crate) fn filter_of(settings: &Settings) -> Result<EnvFilter> {
    let text = settings.get(LEVEL_KEY).unwrap_or("info").trim();
    // The library takes a misspelt level for a module, and logs nothing else.
    let has_level = |part: &str| {
        part.contains('=') || (!part.is_empty() && part.parse::<LevelFilter>().is_ok())
    };
    let filter = EnvFilter::try_new(text).ok();
    let filter = filter.filter(|_| text.split(',').all(has_level));
    Ok(filter.ok_or_else(|| Failure::usage(format!("{LEVEL_KEY}={text} is invalid")).next(HOW))?)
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
