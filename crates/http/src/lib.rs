//! Serves an [`axum::Router`] over HTTP/1.1, with limits on size, time and connections.
//!
//! The crate knows no routes. It gives every router keep-alive, gzip, OPTIONS, targets in absolute form, the security
//! headers, a check of `Host` and, if asked, TLS.
//!
//! | Module | Contents |
//! |---|---|
//! | `options` | the limits, and whether the port has TLS |
//! | `hosts` | the names under which a port without a login responds |
//! | `server` | accepts connections, and decides which one gives way |
//! | `connection` | the life of one connection |
//! | `activity` | what a connection is doing, and until when it may do that |
//! | `exchange` | what happens to each request and response around the router |
//! | `body` | the bodies of requests and responses |
//! | `peer`, `basic`, `responses`, `recent` | helpers for handlers |
//! | `counters` | numbers for metrics |

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate uses the operating system"
)]

mod hosts;
mod options;
mod server;

mod activity;
mod body;
mod connection;
mod exchange;

mod basic;
mod peer;
mod recent;
mod responses;

mod counters;

pub use self::basic::{Basic, InvalidBasic, bearer_token};
pub use self::counters::{Counters, Counts};
pub use self::hosts::{Hosts, host};
pub use self::options::{Limits, Options, Tls};
pub use self::peer::Peer;
pub use self::recent::Recent;
pub use self::responses::{json, text};
pub use self::server::{Server, serve};

/// The name of all tasks of the server. A node goes on if one of them panics.
pub const TASK: &str = "http";
