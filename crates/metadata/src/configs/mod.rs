//! All settings: the keys of brokers, topics, groups and client metrics of Kafka 4.3, and Ottla's
//! own.
//!
//! The [`table`] is the only source for DescribeConfigs, `ottla config explain`, validation and
//! documentation. It also says how far Ottla supports each key: see [`Status`].
//!
//! * [`resolve`] finds the value that is in effect, and where it was set.
//! * [`topic`] and [`broker`] are typed structs for the broker.
//! * [`validate`] checks changes, with Kafka's error messages.
//! * [`runtime`] says what Ottla does instead of changes that only Kafka makes at runtime.
//! * [`agreed`] compares the values of a cluster with the files of its controllers.
//! * [`describe`] answers DescribeConfigs requests.
//! * [`removed`] lists keys of older versions of Kafka.
//! * [`page`] writes the page of the documentation.

pub mod agreed;
pub mod broker;
pub mod client_metrics;
pub mod compaction;
pub mod describe;
pub mod key;
pub mod page;
pub mod removed;
pub mod resolve;
pub mod resource;
pub mod runtime;
mod suggest;
mod table;
pub mod throttle;
pub mod tiering;
pub mod topic;
pub mod validate;

pub use key::{ConfigKey, Importance, Kind, Status, Update, Valid, Value};
pub use suggest::{distance, suggest};

/// Broker keys on which the controller and all leaders must agree. With several brokers, only the
/// value of a topic and the value for all brokers count. All are defaults of topics.
pub const AGREED_KEYS: [&str; 3] = [
    MIN_INSYNC_REPLICAS,
    DURABILITY,
    "unclean.leader.election.enable",
];

pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
pub const DURABILITY: &str = "ottla.durability";

/// A topic with at least so many replicas has [`SAFE_MIN_ISR`], if nobody has set the key.
pub const SAFE_REPLICAS: usize = 3;
pub const SAFE_MIN_ISR: i32 = 2;

/// The controller stores that default among the settings of the topic, so that brokers of every version
/// use the same number. This spelling tells it from a value that somebody has set.
pub const STORED_SAFE_MIN_ISR: &str = "02";

/// What a key belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    Broker,
    Topic,
    Group,
    /// Client metrics subscriptions.
    ClientMetrics,
}

/// All keys of a scope, sorted by name.
#[must_use]
pub fn keys(scope: Scope) -> &'static [&'static ConfigKey] {
    table::keys(scope)
}

#[must_use]
pub fn find(scope: Scope, name: &str) -> Option<&'static ConfigKey> {
    let keys = table::keys_by_length(scope);
    keys.binary_search_by(|key| (key.name.len(), key.name).cmp(&(name.len(), name)))
        .ok()
        .map(|i| keys[i])
}
