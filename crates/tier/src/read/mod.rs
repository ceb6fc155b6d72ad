//! Reads from the bucket. All of them go through one [`Cache`](crate::Cache) for each node.
//!
//! | Module | Contents |
//! |---|---|
//! | `cache`, `pool` | what is in memory, and the downloads |
//! | `records` | reads by offset, which never wait, and their read-ahead |
//! | `search` | searches by time |
//! | `retention` | which chunks are too old or too many |

pub(crate) mod cache;
mod pool;

pub(crate) mod records;
pub(crate) mod retention;
pub(crate) mod search;
