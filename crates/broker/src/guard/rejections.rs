//! Counts refused connections and requests by reason, and logs them.
//!
//! Kafka's protocol cannot tell a client why its connection is closed, so the log is the only place to learn it. Each
//! refusal gets a line, up to [`LINES_MAX`] for each reason and minute: clients must not be able to fill the disk with log
//! lines. A summary each minute has the full counts.

use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::{Clock, Env};

use crate::guard::Guard;

/// How often the summary is logged.
const REPORT_MS: i64 = 60_000;
/// Lines for each reason between two summaries.
const LINES_MAX: u64 = 20;

macro_rules! reasons {
    ($($(#[$doc:meta])* $name:ident = $label:literal,)*) => {
        /// Why a connection or request was refused.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(crate) enum Reason {
            $($(#[$doc])* $name,)*
        }

        impl Reason {
            const ALL: &[Reason] = &[$(Reason::$name,)*];

            /// The name in logs and metrics.
            pub fn label(self) -> &'static str {
                match self {
                    $(Reason::$name => $label,)*
                }
            }
        }
    };
}

reasons! {
    /// A frame whose size is negative, or larger than its API may send.
    FrameSize = "frame_size",
    /// The client speaks TLS or HTTP.
    OtherProtocol = "other_protocol",
    UnknownApi = "unknown_api",
    UnsupportedVersion = "unsupported_version",
    /// A header or a body that cannot be decoded.
    Malformed = "malformed",
    /// The client closed the connection in the middle of a request.
    Incomplete = "incomplete_request",
    /// A request was sent too slowly.
    SlowRequest = "slow_request",
    /// A request exceeded the memory limit for too long.
    RequestMemory = "request_memory",
    /// A request has waited so long for its turn that its client would soon give up.
    Overload = "overload",
    /// The client did not read its answers.
    SlowReader = "slow_reader",
    /// No request for `connections.max.idle.ms`.
    Idle = "idle",
    /// The node was not admitted to its cluster yet.
    Starting = "starting",
    /// The disk with the metadata log hangs.
    DiskHangs = "disk_hangs",
    /// The node is cut off from the others, so the client should get its metadata elsewhere.
    CutOff = "cut_off",
    /// `max.connections`, on a listener that must stay open for other nodes.
    Connections = "connections",
    /// `max.connections.per.ip`.
    ConnectionsPerIp = "connections_per_ip",
    /// `connection_creation_rate` of an address.
    ConnectionRate = "connection_rate",
    /// A TLS handshake failed or took too long.
    Tls = "tls",
    /// A login failed, took too long, or was left out.
    Authentication = "authentication",
    /// The password or the delegation token of a session was taken away.
    Revoked = "revoked",
    /// The client lacked a right.
    Unauthorized = "unauthorized",
    /// A produce request with acks=0 failed. Closing the connection is the only way to tell its client.
    UnansweredProduce = "unanswered_produce",
    /// A request would have created too many topics at once.
    AutoCreate = "auto_create_limit",
    /// A bug of the node, or its shutdown.
    Internal = "internal",
}

/// Why a connection is closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Closing {
    pub reason: Reason,
    pub detail: String,
}

impl Closing {
    pub fn new(reason: Reason, detail: impl Into<String>) -> Closing {
        Closing {
            reason,
            detail: detail.into(),
        }
    }

    /// For a connection that ends through no fault of its client.
    pub fn internal(detail: impl ToString) -> Closing {
        Closing::new(Reason::Internal, detail.to_string())
    }
}

#[derive(Default)]
struct Counter {
    total: AtomicU64,
    /// `total` at the last summary.
    reported: AtomicU64,
}

pub(crate) struct Rejections {
    counters: [Counter; Reason::ALL.len()],
}

impl Rejections {
    pub fn new() -> Rejections {
        Rejections {
            counters: std::array::from_fn(|_| Counter::default()),
        }
    }

    /// Counts a refusal, and returns whether it should be logged.
    #[must_use]
    pub fn count(&self, reason: Reason) -> bool {
        let counter = &self.counters[reason as usize];
        let before = counter.total.fetch_add(1, Ordering::Relaxed);

        before.saturating_sub(counter.reported.load(Ordering::Relaxed)) < LINES_MAX
    }

    /// Counts by label. Reasons that never occurred are left out.
    pub fn totals(&self) -> Vec<(&'static str, u64)> {
        self.all().filter(|(_, total)| *total > 0).collect()
    }

    pub fn all(&self) -> impl Iterator<Item = (&'static str, u64)> {
        Reason::ALL
            .iter()
            .zip(&self.counters)
            .map(|(reason, counter)| (reason.label(), counter.total.load(Ordering::Relaxed)))
    }

    /// The summary since the last one, or `None` if nothing was refused.
    fn report(&self) -> Option<String> {
        let mut text = String::new();
        for (reason, counter) in Reason::ALL.iter().zip(&self.counters) {
            let total = counter.total.load(Ordering::Relaxed);
            let new = total - counter.reported.swap(total, Ordering::Relaxed);
            if new > 0 {
                let comma = if text.is_empty() { "" } else { ", " };
                let _ = write!(text, "{comma}{} {new} (of {total})", reason.label());
            }
        }
        (!text.is_empty()).then_some(text)
    }
}

/// Logs a summary each minute, for ever.
pub(crate) async fn report<E: Env>(env: E, rejections: Arc<Rejections>, guard: Arc<Guard>) {
    let clock = env.clock().clone();
    loop {
        clock.sleep_until(clock.mono().after_ms(REPORT_MS)).await;
        guard.audit.end_minute();
        if let Some(counts) = rejections.report() {
            tracing::info!(
                event = "requests_refused",
                counts,
                "refused in the last minute"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_counted_in_full_and_logged_in_part() {
        let rejections = Rejections::new();
        let logged = (0..1000).filter(|_| rejections.count(Reason::Idle));
        assert_eq!(logged.count() as u64, LINES_MAX);
        assert!(
            rejections.count(Reason::FrameSize),
            "each reason has its own limit"
        );
        assert_eq!(
            rejections.report().as_deref(),
            Some("frame_size 1 (of 1), idle 1000 (of 1000)")
        );
        assert_eq!(rejections.report(), None, "nothing changed");
        assert!(
            rejections.count(Reason::Idle),
            "logged again after a summary"
        );
        assert_eq!(rejections.report().as_deref(), Some("idle 1 (of 1001)"));
        assert_eq!(rejections.totals(), [("frame_size", 1), ("idle", 1001)]);
    }
}
