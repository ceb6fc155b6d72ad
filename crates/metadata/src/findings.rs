//! The keys of the read-only settings in which a broker reports about itself.
//!
//! `broker::findings` computes the values, and has the types of those that are JSON.

/// The listeners that let the network in without a login: those of this node, and the PLAINTEXT ones of
/// nodes that are only controllers, which clients cannot ask. An item is `ID=LISTENER://HOST:PORT`.
pub const OPEN_LISTENERS: &str = "ottla.security.open.listeners";
/// The log directories that refuse records for lack of space.
pub const FULL_LOG_DIRS: &str = "ottla.log.dirs.full";
/// The replicas that the node knows to be damaged, or cannot use. An item is `TOPIC_ID:PARTITION`, because the user may
/// lack the right to see the topic's name.
pub const DAMAGED_REPLICAS: &str = "ottla.replicas.damaged";
/// The log directories that have committed records which the leader of their partition lacks.
pub const KEPT_RECORDS: &str = "ottla.log.dirs.kept.records";
/// What is wrong with the journals. It is a JSON array of pairs: what, and what to do.
pub const JOURNAL_TROUBLES: &str = "ottla.journals.troubles";
/// The version of the program.
pub const VERSION: &str = "ottla.version";
/// The connections of each listener.
pub const CONNECTIONS: &str = "ottla.connections";
/// The clients that a quota has made wait lately.
pub const THROTTLED_CLIENTS: &str = "ottla.clients.throttled";
/// The keys for which a node's file has another value than the cluster.
pub const OVERRULED_SETTINGS: &str = "ottla.settings.overruled";
/// The node's bucket: its requests, its errors and the uploads that wait. Empty without a bucket.
pub const BUCKET: &str = "ottla.objects.status";
/// A finding of a topic: the size of its records in the bucket. Only a tiered topic has it.
pub const REMOTE_BYTES: &str = "ottla.remote.bytes";
