//! Counts refused connections and requests by reason, and logs them.
//!
//! Kafka's protocol cannot tell a client why its connection is closed, so the log is the only place to learn it. Each
//! refusal gets a line, up to [`LINES_MAX`] for each reason and minute: clients must not be able to fill the disk with log
//! lines. A summary each minute has the full counts.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use env::{Clock, Env};

/// How often the summary is logged.
const REPORT_MS: i64 = 60_000;
/// Lines for each reason between two summaries.
const LINES_MAX: u64 = 20;
/// The same for the audit log, and for one sender in it. So one sender cannot hide the others.
const AUDIT_LINES_MAX: u64 = 5_000;
const SENDER_LINES_MAX: u64 = 200;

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
    /// The client did not read its answers.
    SlowReader = "slow_reader",
    /// No request for `connections.max.idle.ms`.
    Idle = "idle",
    /// The node was not admitted to its cluster yet.
    Starting = "starting",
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
    /// The client lacked a right.
    Unauthorized = "unauthorized",
    /// An allowed change was not logged, because there were too many.
    AuditLine = "audit_line",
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
    /// Since the last summary: all, and those of each sender.
    audit_lines: Mutex<(u64, BTreeMap<String, u64>)>,
}

impl Counter {
    fn audit_lines(&self) -> MutexGuard<'_, (u64, BTreeMap<String, u64>)> {
        self.audit_lines
            .lock()
            .expect("no holder of this lock panics")
    }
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

    /// The same for a line of the audit log about a principal or an address.
    #[must_use]
    pub fn count_of(&self, reason: Reason, sender: &str) -> bool {
        let _ = self.count(reason);
        self.has_room(reason, sender)
    }

    /// Whether an allowed change should be logged. If not, it is counted.
    #[must_use]
    pub fn may_log_change(&self, sender: &str) -> bool {
        let has_room = self.has_room(Reason::AuditLine, sender);
        if !has_room {
            let _ = self.count(Reason::AuditLine);
        }
        has_room
    }

    fn has_room(&self, reason: Reason, sender: &str) -> bool {
        let (all, by_sender) = &mut *self.counters[reason as usize].audit_lines();
        if *all >= AUDIT_LINES_MAX || by_sender.get(sender) >= Some(&SENDER_LINES_MAX) {
            return false;
        }
        *all += 1;
        *by_sender.entry(sender.to_owned()).or_default() += 1;
        true
    }

    /// Counts by label. Reasons that never occurred are left out.
    pub fn totals(&self) -> Vec<(&'static str, u64)> {
        Reason::ALL
            .iter()
            .zip(&self.counters)
            .map(|(reason, counter)| (reason.label(), counter.total.load(Ordering::Relaxed)))
            .filter(|(_, total)| *total > 0)
            .collect()
    }

    /// The summary since the last one, or `None` if nothing was refused.
    fn report(&self) -> Option<String> {
        let mut text = String::new();
        for (reason, counter) in Reason::ALL.iter().zip(&self.counters) {
            let total = counter.total.load(Ordering::Relaxed);
            *counter.audit_lines() = Default::default();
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
pub(crate) async fn report<E: Env>(env: E, rejections: Arc<Rejections>) {
    let clock = env.clock().clone();
    loop {
        clock.sleep_until(clock.mono().after_ms(REPORT_MS)).await;
        if let Some(counts) = rejections.report() {
            tracing::info!(counts, "refused in the last minute");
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
