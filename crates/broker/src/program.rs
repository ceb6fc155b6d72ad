//! What a node gets from the program that runs it.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use records::RecordViews;
use tracing::level_filters::LevelFilter;

/// The default is for a node inside another program, such as a test.
#[derive(Clone, Default)]
pub struct Process {
    /// Operators can edit the settings between two starts. Such a controller reports its values of
    /// [`metadata::configs::AGREED_KEYS`], and applies those on which all voters agree.
    pub has_file: bool,
    /// A file outside the log directories. A node whose settings name no other node notes there that its
    /// cluster has some. It then founds no new cluster on an empty disk.
    pub peers_mark: Option<std::path::PathBuf>,
    pub log_levels: Option<Arc<dyn LogLevels>>,
    /// Without it, topics with `ottla.schema.validation` accept no records on this node. With it, the cluster guards `_schemas`.
    pub schemas: Option<Arc<dyn SchemaValidator>>,
    /// Without it, the node cannot read a key store or a trust store again.
    pub reload_store: Option<ReloadStore>,
    /// Without it, the node cannot be in a cluster that has links.
    pub links: Option<Arc<dyn crate::links::LinkRunner>>,
}

/// Reads the key store or trust store at a path again, or says why it is unusable. It can block.
pub type ReloadStore = fn(&str) -> Result<(), String>;

/// Checks values against their schemas, for topics with `ottla.schema.validation`.
pub trait SchemaValidator: Send + Sync {
    /// Checks the records of a batch with the schemas that it knows. It must be quick unless it
    /// `checks_payload`, which runs on a thread that runs no tasks.
    ///
    /// # Errors
    /// A record is invalid.
    fn check(
        &self,
        topic: &str,
        checks_payload: bool,
        records: RecordViews<'_>,
    ) -> Result<(), InvalidRecords>;

    /// Learns every schema that was registered before the call. Returns whether that succeeded.
    fn catch_up(&self) -> BoxFuture<'_, bool>;

    /// Whether a producer other than the registry may write records with these keys to `_schemas`. `None` if the
    /// registry cannot tell at the moment.
    fn admits_foreign(&self, _keys: Vec<Vec<u8>>) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async { Some(false) })
    }
}

/// The records of a batch that a [`SchemaValidator`] refuses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvalidRecords {
    /// The index of each, and the reason.
    pub records: Vec<(i32, String)>,
    /// Whether the verdict can change after [`SchemaValidator::catch_up`].
    pub is_schema_unknown: bool,
}

/// The logger from which all others inherit their level.
pub const ROOT_LOGGER: &str = "root";

/// The crates that inherit the level of a logger although their names do not begin with it.
#[must_use]
pub fn parts_of(logger: &str) -> &'static [&'static str] {
    match logger {
        "ottla_broker" => &["ottla_quorum", "ottla_shard", "ottla_tier"],
        _ => &[],
    }
}

/// The levels that the parts of these loggers inherit.
pub fn inherited_levels<'a>(
    named: impl IntoIterator<Item = (&'a str, LevelFilter)>,
) -> Vec<(&'static str, LevelFilter)> {
    let named = BTreeMap::from_iter(named);
    let parts = (named.iter()).flat_map(|(it, level)| parts_of(it).iter().map(|it| (*it, *level)));
    parts.filter(|(it, _)| !named.contains_key(it)).collect()
}

/// The loggers of the process, for the resource type `BROKER_LOGGER` of the config APIs.
pub trait LogLevels: Send + Sync {
    /// Each logger with the level that is in effect.
    fn list(&self) -> BTreeMap<String, LevelFilter>;

    /// With `None`, the logger inherits its level again.
    fn set(&self, logger: &str, level: Option<LevelFilter>);
}
