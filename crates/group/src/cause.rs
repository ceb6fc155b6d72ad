//! Why a group rebalanced. People ask this first when consumers stall.

use protocol::Str;
use types::{Mono, Now};

/// Texts contain names from requests, but must fit into a string of the protocol.
const TEXT_BYTES_MAX: usize = 1_000;

/// The cause of the last rebalance. A new coordinator does not know it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cause {
    at: Mono,
    pub text: Str,
}

impl Cause {
    pub fn new(now: Now, text: &str) -> Cause {
        Cause {
            at: now.mono,
            text: short(text),
        }
    }

    /// For the answer to a describe request. Kafka has no field for it, so it takes the place of
    /// the error message. The host removes it for clients that do not expect it.
    pub fn describe(&self, now: Now) -> Str {
        let seconds = now.mono.0.saturating_sub(self.at.0) / 1_000_000_000;
        Str::from(format!("{seconds} s ago: {}", self.text))
    }
}

pub(crate) fn short(text: &str) -> Str {
    Str::from(&text[..text.floor_char_boundary(TEXT_BYTES_MAX)])
}

/// Adds the reason that a client gives (KIP-800).
pub(crate) fn with_reason(text: &str, reason: Option<&Str>) -> String {
    match reason.filter(|reason| !reason.is_empty()) {
        Some(reason) => format!("{text} ({reason})"),
        None => text.to_owned(),
    }
}
