//! The limits of a server, and whether its port has TLS.

use std::sync::Arc;
use std::time::Duration;

use channel::TlsAcceptor;

use crate::{Counters, Hosts};

#[derive(Clone, Debug, Default)]
pub struct Options {
    pub limits: Limits,
    pub tls: Tls,
    pub hosts: Hosts,
    /// The caller keeps a clone, so that a route of the same server can report the counts.
    pub counters: Arc<Counters>,
}

/// The server closes a connection that exceeds one of the timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// A further connection displaces an open one. Each takes a file descriptor.
    pub connections_max: usize,
    /// The request line and the headers. A larger head gets status 431.
    pub head_bytes_max: usize,
    /// A request gets status 413 if its handler reads a larger body.
    pub body_bytes_max: u64,
    /// The time for the TLS handshake, and for the head of each request.
    pub head_timeout: Duration,
    /// The time from the end of a request's head to the last byte of its response.
    pub request_timeout: Duration,
    /// The time between a response and the next request.
    pub idle_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            connections_max: 24,
            head_bytes_max: 16 * 1024,
            // This is room for a record of 1 MiB in base64.
            body_bytes_max: 2 * 1024 * 1024,
            head_timeout: Duration::from_secs(5),
            request_timeout: Duration::from_secs(60),
            // Load balancers keep an idle connection for 60 seconds, and should be the side that closes it.
            idle_timeout: Duration::from_secs(75),
        }
    }
}

/// The server asks the acceptor for each connection, so a reloaded certificate applies at once.
#[derive(Clone, Debug, Default)]
pub enum Tls {
    #[default]
    Off,
    /// The port speaks both HTTP and HTTPS. [`Peer::is_encrypted`](crate::Peer::is_encrypted) tells them apart.
    Optional(Arc<dyn TlsAcceptor>),
    /// A request without TLS gets status 400, and never reaches the router.
    Required(Arc<dyn TlsAcceptor>),
}
