//! The part of this node in its cluster.
//!
//! | Module | Contents |
//! |---|---|
//! | `view` | the metadata, and what else this node knows about the others |
//! | `publish`, `strays` | hand new metadata to the shards; set aside logs that no topic owns |
//! | `forward` | requests to the active controller |
//! | `membership` | joining, registration, heartbeats, and evidence of dead brokers |
//! | `confirmation` | a leader makes sure that it has no successor |
//! | `log_dirs` | which directory holds each replica; failed and hanging disks |
//! | `auto_create` | creates internal topics |

mod view;

pub(crate) mod publish;
mod strays;

pub(crate) mod auto_create;
pub(crate) mod confirmation;
pub(crate) mod forward;
pub(crate) mod log_dirs;
pub(crate) mod membership;

pub(crate) use view::ClusterView;
