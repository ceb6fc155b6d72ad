//! What a node gets from the program that runs it.

use std::collections::BTreeMap;
use std::sync::Arc;

use tracing::level_filters::LevelFilter;

/// The default is for a node inside another program, such as a test.
#[derive(Clone, Default)]
pub struct Process {
    /// Operators can edit the settings between two starts. Such a controller reports its values of
    /// [`metadata::configs::AGREED_KEYS`], and applies those on which all voters agree.
    pub has_file: bool,
    pub log_levels: Option<Arc<dyn LogLevels>>,
}

/// The logger from which all others inherit their level.
pub const ROOT_LOGGER: &str = "root";

/// The loggers of the process, for the resource type `BROKER_LOGGER` of the config APIs.
pub trait LogLevels: Send + Sync {
    /// Each logger with the level that is in effect.
    fn list(&self) -> BTreeMap<String, LevelFilter>;

    /// With `None`, the logger inherits its level again.
    fn set(&self, logger: &str, level: Option<LevelFilter>);
}
