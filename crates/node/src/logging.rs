//! Logs on stderr, as text or JSON.

mod levels;

use std::io::IsTerminal;
use std::sync::{Arc, OnceLock};

use admin::exit::Failure;
use admin::stderr::{PrintableFields, json_stderr, stderr};
use anyhow::Result;
use broker::program::{LogLevels, inherited_levels};
use clap::ValueEnum;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::prelude::*;
use tracing_subscriber::{Registry, fmt, reload};

use self::levels::Levels;
use crate::settings::Settings;

pub(crate) const LEVEL_KEY: &str = "ottla.log.level";
const HOW: &str = "write a level (`info`), or levels of modules (`warn,ottla_broker=debug`)";

static LEVELS: OnceLock<Arc<Levels>> = OnceLock::new();

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    #[default]
    Text,
    Json,
}

/// The environment variables that give another process the same log options.
pub fn variables(filter: &Option<String>, format: LogFormat) -> Vec<(&'static str, String)> {
    let filter = filter.iter().map(|filter| ("OTTLA_LOG", filter.clone()));
    let format = match format {
        LogFormat::Text => "text",
        LogFormat::Json => "json",
    };
    filter
        .chain([("OTTLA_LOG_FORMAT", format.to_owned())])
        .collect()
}

/// Refuses an option that [`start`] would refuse.
pub fn check(option: Option<&str>) -> Result<()> {
    (option.filter(|it| !it.is_empty())).map_or(Ok(()), |text| parse("--log ", text).map(drop))
}

/// Starts logging. `option` is a level (`info`), or a list with levels of modules (`info,ottla_broker=debug`).
///
/// # Errors
/// The option is invalid.
pub fn start(option: Option<&str>, default: &str, format: LogFormat) -> Result<()> {
    // Templates of deployments often leave a variable empty.
    let option = option.filter(|it| !it.is_empty());
    let text = option.unwrap_or(default);
    let (filter, handle) = reload::Layer::new(parse("--log ", text)?);
    let filtered = Registry::default().with(filter);
    let lines = fmt::layer()
        .with_writer(stderr)
        // It would report a closed stderr on stderr, and panic.
        .log_internal_errors(false)
        .with_ansi(std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none());
    match format {
        LogFormat::Text => filtered.with(lines.fmt_fields(PrintableFields)).init(),
        LogFormat::Json => filtered
            .with(lines.with_writer(json_stderr).json().flatten_event(true))
            .init(),
    }
    LEVELS.get_or_init(|| Arc::new(Levels::new(handle, option.is_some())));
    Ok(())
}

/// Lets a node change the levels at runtime.
pub(crate) fn levels() -> Option<Arc<dyn LogLevels>> {
    Some(LEVELS.get()?.clone())
}

/// Logs from now on as the settings of a node say, unless `--log` was given.
pub(crate) fn follow(settings: &Settings) -> Result<()> {
    let filter = filter_of(settings)?;
    Ok(LEVELS.get().map_or(Ok(()), |it| it.configure(filter))?)
}

pub(crate) fn filter_of(settings: &Settings) -> Result<Targets> {
    parse(
        &format!("{LEVEL_KEY}="),
        settings.get(LEVEL_KEY).unwrap_or("info"),
    )
}

/// `source` stands before `text` in the error.
fn parse(source: &str, text: &str) -> Result<Targets> {
    // The library's parser takes a misspelt level for a module, and logs nothing else.
    let level = |name: &str| {
        name.parse::<LevelFilter>()
            .ok()
            .filter(|_| !name.is_empty())
    };
    let is_module = |name: &str| {
        name.chars()
            .all(|it| it.is_alphanumeric() || "_:".contains(it))
    };
    let add = |filter: Targets, part: &str| match part.split_once('=') {
        Some((module, name)) => {
            is_module(module).then_some(filter.with_target(module, level(name)?))
        }
        None => Some(filter.with_default(level(part)?)),
    };
    let parts = text.trim_end_matches([',', ' ']).split(',');
    let filter = parts.map(str::trim).try_fold(Targets::new(), add);
    let filter =
        filter.ok_or_else(|| Failure::usage(format!("{source}{text} is invalid")).next(HOW))?;
    let inherited = inherited_levels(&filter);
    Ok(filter.with_targets(inherited))
}

#[cfg(test)]
mod tests {
    use tracing::Level;

    use super::*;

    #[test]
    fn a_filter_has_levels_of_modules_and_nothing_else() {
        let filter = parse("", "WARN, ottla_broker=debug,ottla_quorum=off,").unwrap();
        assert!(filter.would_enable("ottla_shard::task", &Level::DEBUG));
        assert!(!filter.would_enable("ottla_quorum::log", &Level::ERROR));
        assert!(filter.would_enable("ottla", &Level::WARN));
        assert!(!filter.would_enable("ottla", &Level::INFO));
        for bad in [
            "",
            "inof",
            "ottla=",
            "ottla=inof",
            "ottla-broker=info",
            "[span]=info",
        ] {
            assert!(parse("", bad).is_err(), "{bad}");
        }
    }
}
