//! The log levels of this process, which operators change at runtime.

use std::collections::BTreeMap;

use broker::program::{LogLevels, ROOT_LOGGER, parts_of};
use env::Mutex;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::{Registry, reload};

/// The loggers that are always listed. Those that the configuration names are added.
///
/// Operators name loggers in their settings. So the crates of the program give each log line a
/// `target:` below `ottla`, which does not follow the path of its module.
const LOGGERS: &[&str] = &[
    "audit",
    "ottla::commands",
    "ottla::http",
    "ottla_broker",
    "ottla_broker::api",
    "ottla_broker::cluster",
    "ottla_broker::net",
    "ottla_broker::share",
    "ottla_client",
    "ottla_controller",
    "ottla_group",
    "ottla_partition",
    "ottla_pki",
    "ottla_quorum",
    "ottla_shard",
    "ottla_shard::replicate",
    "ottla_state_machine",
    "ottla_storage",
    "ottla_tier",
    "ottla_txn",
];

pub(super) struct Levels {
    filter: reload::Handle<Targets, Registry>,
    /// What the option or the settings say.
    configured: Mutex<Targets>,
    /// `--log` was given, so the settings do not count.
    is_from_option: bool,
}

impl Levels {
    pub fn new(filter: reload::Handle<Targets, Registry>, is_from_option: bool) -> Levels {
        Levels {
            configured: Mutex::new(filter.clone_current().unwrap_or_default()),
            filter,
            is_from_option,
        }
    }

    /// Levels that were set at runtime last until the settings have other levels.
    pub fn configure(&self, wanted: Targets) -> Result<(), reload::Error> {
        let mut configured = self.configured.lock();
        if self.is_from_option || *configured == wanted {
            return Ok(());
        }
        configured.clone_from(&wanted);
        self.filter.reload(wanted)
    }
}

impl LogLevels for Levels {
    fn list(&self) -> BTreeMap<String, LevelFilter> {
        let configured = self.configured.lock();
        let current = self.filter.clone_current().unwrap_or_default();
        let root = current.default_level().unwrap_or(LevelFilter::OFF);
        let level_of = |name: &str| {
            let parents = current.iter().filter(|(it, _)| name.starts_with(it));
            let nearest = parents.max_by_key(|(it, _)| it.len());
            nearest.map_or(root, |(_, level)| level)
        };
        let names = (LOGGERS.iter().copied()).chain(configured.iter().map(|(name, _)| name));
        let loggers = names.map(|name| (name.to_owned(), level_of(name)));
        loggers.chain([(ROOT_LOGGER.to_owned(), root)]).collect()
    }

    fn set(&self, logger: &str, level: Option<LevelFilter>) {
        let change = |filter: &mut Targets| {
            let (root, level) = match logger {
                ROOT_LOGGER => (level, None),
                _ => (filter.default_level(), level),
            };
            let names = [&[logger], parts_of(logger)].concat();
            let own = names.iter().filter_map(|name| Some((*name, level?)));
            let others = filter.iter().filter(|(name, _)| !names.contains(name));
            *filter = Targets::new()
                .with_targets(others.chain(own))
                .with_default(root.unwrap_or(LevelFilter::OFF));
        };
        // This fails only when the process has no log anymore.
        let _ = self.filter.modify(change);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::logging::parse;

    #[test]
    fn a_logger_inherits_its_level_unless_it_has_one() {
        let filter = |text| parse("", text).unwrap();
        let (_layer, handle) = reload::Layer::new(filter("warn,ottla_storage::write=trace"));
        let levels = Levels::new(handle, false);
        let seen = || {
            let loggers = levels.list();
            let names = ["root", "ottla_broker::api", "ottla_storage::write"];
            names.map(|it| loggers.get(it).map_or("-".into(), ToString::to_string))
        };
        assert_eq!(seen(), ["warn", "warn", "trace"]);
        levels.set("ottla_broker", Some(LevelFilter::DEBUG));
        assert_eq!(levels.list()["ottla_shard"], LevelFilter::DEBUG);
        levels.set("root", Some(LevelFilter::ERROR));
        levels.set("ottla_storage::write", None);
        assert_eq!(seen(), ["error", "debug", "error"]);
        let unchanged = filter("warn,ottla_storage::write=trace");
        levels.configure(unchanged).unwrap();
        assert_eq!(seen(), ["error", "debug", "error"]);
        levels.configure(filter("info")).unwrap();
        assert_eq!(seen(), ["info", "info", "-"]);
    }
}
