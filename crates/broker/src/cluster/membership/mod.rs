//! How a node becomes a member of its cluster, stays one, and leaves.
//!
//! * `join`: a node with an empty directory learns the id of the cluster
//! * `peers_mark`: the first node of a grown cluster founds no second one
//! * `copies`: a node checks that its directory is no copy of a running one
//! * `returning`: a broker with replicas checks that the quorum is still its own
//! * `broker`: registration, heartbeats and controlled shutdown
//! * `clean_stop`: remembers that all logs were closed
//! * `voter`: a controller registers, and becomes a voter
//! * `file`: says which values of the file do not hold in the cluster
//! * `evidence`: the active controller notices at once that the process of a broker has ended
//! * `neighbours`: which other brokers answer, and whether they have gone on without this one
//! * `departures`: clients still see a broker for a moment after it was fenced

pub(crate) mod copies;
pub(crate) mod join;
pub(crate) mod peers_mark;
pub(crate) mod returning;

pub(crate) mod broker;
pub(crate) mod clean_stop;

pub(crate) mod file;
pub(crate) mod voter;

pub(crate) mod departures;
pub(crate) mod evidence;
pub(crate) mod neighbours;
