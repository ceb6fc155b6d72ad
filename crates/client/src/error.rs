//! Errors of the client, and what they say about the request.

use std::io;

use protocol::{ApiKey, DecodeError, EncodeError};
use types::ErrorCode;

/// Why a request failed. [`Error::outcome`] tells whether the broker may have executed it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The connection could not be made, or broke.
    #[error("{what}: {message}")]
    Io {
        /// What the client was doing, and with which broker.
        what: String,
        /// The kind of error from the operating system.
        kind: io::ErrorKind,
        /// The message from the operating system.
        message: String,
        /// Whether the request may have been sent.
        sent: bool,
    },
    /// The broker or the client closed the connection.
    #[error("the connection to {peer} was closed{}", sent_note(*.sent))]
    Closed {
        /// The address of the broker.
        peer: String,
        /// Whether the request may have been sent.
        sent: bool,
    },
    /// The broker does not accept the client's credentials, or the client not the broker's.
    #[error("cannot log in to {peer}: {why}")]
    Denied {
        /// The address of the broker.
        peer: String,
        /// What TLS or SASL has said.
        why: String,
    },
    /// The time ran out.
    #[error("{what} took longer than allowed{}", sent_note(*.sent))]
    Timeout {
        /// What the client waited for.
        what: String,
        /// Whether the request may have been sent.
        sent: bool,
    },
    /// The broker does not support the API, or not in a version that the request needs.
    #[error(
        "the broker at {peer} does not support {api} in a version that this request needs ({detail})"
    )]
    Unsupported {
        /// The address of the broker.
        peer: String,
        /// The API.
        api: ApiKey,
        /// The versions of both sides.
        detail: String,
    },
    /// The broker returned an error.
    #[error("{code}: {message}")]
    Server {
        /// Kafka's error code.
        code: ErrorCode,
        /// The broker's message, or the default message of the code.
        message: String,
    },
    /// The response of the broker is invalid.
    #[error("invalid response from {peer}: {detail}")]
    Protocol {
        /// The address of the broker.
        peer: String,
        /// What was wrong.
        detail: String,
    },
    /// The caller passed an invalid value.
    #[error("{0}")]
    Invalid(String),
}

fn sent_note(sent: bool) -> &'static str {
    if sent {
        "; the broker may have executed the request"
    } else {
        ""
    }
}

/// What is known about a failed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Outcome {
    /// It had no effect.
    NotDone,
    /// The broker may have executed it, or may still do so.
    Unknown,
}

/// `Result` with this crate's [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

impl Error {
    pub(crate) fn closed(peer: &str, sent: bool) -> Error {
        let peer = peer.to_owned();
        Error::Closed { peer, sent }
    }

    /// An error with the default message of its code.
    #[must_use]
    pub fn server(code: ErrorCode) -> Error {
        Error::Server {
            code,
            message: code.message().to_owned(),
        }
    }

    /// An error with the broker's message, if there is one.
    #[must_use]
    pub fn server_with(code: ErrorCode, message: Option<&str>) -> Error {
        match message {
            Some(message) if !message.is_empty() => Error::Server {
                code,
                message: message.to_owned(),
            },
            _ => Error::server(code),
        }
    }

    /// Converts an error code into a result.
    ///
    /// # Errors
    /// [`Error::Server`] for every code except 0.
    pub fn check(code: i16, message: Option<&str>) -> Result<()> {
        match ErrorCode(code) {
            ErrorCode::NONE => Ok(()),
            code => Err(Error::server_with(code, message)),
        }
    }

    pub(crate) fn io(what: impl Into<String>, error: &io::Error, sent: bool) -> Error {
        Error::Io {
            what: what.into(),
            kind: error.kind(),
            message: error.to_string(),
            sent,
        }
    }

    pub(crate) fn timeout(what: impl Into<String>, sent: bool) -> Error {
        Error::Timeout {
            what: what.into(),
            sent,
        }
    }

    pub(crate) fn protocol(peer: &str, detail: impl Into<String>) -> Error {
        Error::Protocol {
            peer: peer.to_owned(),
            detail: detail.into(),
        }
    }

    pub(crate) fn decode(peer: &str, error: DecodeError) -> Error {
        Error::protocol(peer, error.to_string())
    }

    /// Which error to report after the last try: this one or the one before it. A timeout says less
    /// than an error of the broker, unless only the timeout shows that the request may have been
    /// executed.
    pub(crate) fn after(self, before: Option<Error>) -> Error {
        match before {
            Some(before)
                if matches!(self, Error::Timeout { .. })
                    && (self.outcome() == Outcome::NotDone
                        || before.outcome() == Outcome::Unknown) =>
            {
                before
            }
            _ => self,
        }
    }

    /// Marks the request as not sent. For requests that only ask for something, on behalf of
    /// another request.
    pub(crate) fn only_asked(mut self) -> Error {
        if let Error::Io { sent, .. } | Error::Closed { sent, .. } | Error::Timeout { sent, .. } =
            &mut self
        {
            *sent = false;
        }
        self
    }

    /// The error code, if the broker returned one.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Error::Server { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Whether the request may have been executed. Most error codes mean that it was not. The
    /// exceptions are codes that a broker returns after it began.
    #[must_use]
    pub fn outcome(&self) -> Outcome {
        let unknown = match self {
            Error::Io { sent, .. } | Error::Closed { sent, .. } | Error::Timeout { sent, .. } => {
                *sent
            }
            Error::Server { code, .. } => {
                matches!(
                    *code,
                    ErrorCode::REQUEST_TIMED_OUT
                        | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND
                        | ErrorCode::NETWORK_EXCEPTION
                        | ErrorCode::UNKNOWN_SERVER_ERROR
                        | ErrorCode::KAFKA_STORAGE_ERROR
                )
            }
            Error::Protocol { .. } => true,
            Error::Denied { .. } | Error::Unsupported { .. } | Error::Invalid(_) => false,
        };
        if unknown {
            Outcome::Unknown
        } else {
            Outcome::NotDone
        }
    }

    /// Whether another connection could work.
    #[must_use]
    pub fn is_connection(&self) -> bool {
        matches!(
            self,
            Error::Io { .. } | Error::Closed { .. } | Error::Timeout { .. }
        )
    }

    /// Whether a commit failed because the group has changed. Continue to poll. Whoever owns the
    /// partitions next reads from the offsets that were committed before.
    #[must_use]
    pub fn is_rebalance(&self) -> bool {
        matches!(
            self.code(),
            Some(
                ErrorCode::REBALANCE_IN_PROGRESS
                    | ErrorCode::ILLEGAL_GENERATION
                    | ErrorCode::UNKNOWN_MEMBER_ID
                    | ErrorCode::STALE_MEMBER_EPOCH
                    | ErrorCode::FENCED_MEMBER_EPOCH
            )
        )
    }

    /// Whether the same request can succeed later.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Error::Server { code, .. } => code.is_retriable(),
            other => other.is_connection(),
        }
    }

    /// Whether the metadata of the client can be out of date.
    #[must_use]
    pub fn wants_metadata(&self) -> bool {
        match self {
            Error::Server { code, .. } => matches!(
                *code,
                ErrorCode::NOT_LEADER_OR_FOLLOWER
                    | ErrorCode::LEADER_NOT_AVAILABLE
                    | ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                    | ErrorCode::UNKNOWN_TOPIC_ID
                    | ErrorCode::INCONSISTENT_TOPIC_ID
                    | ErrorCode::FENCED_LEADER_EPOCH
                    | ErrorCode::UNKNOWN_LEADER_EPOCH
                    | ErrorCode::REPLICA_NOT_AVAILABLE
                    | ErrorCode::OFFSET_NOT_AVAILABLE
                    | ErrorCode::KAFKA_STORAGE_ERROR
                    | ErrorCode::NOT_CONTROLLER
                    // A leader that is cut off does not learn that it was replaced.
                    | ErrorCode::REQUEST_TIMED_OUT
                    | ErrorCode::NOT_ENOUGH_REPLICAS
                    | ErrorCode::NOT_ENOUGH_REPLICAS_AFTER_APPEND
            ),
            other => other.is_connection(),
        }
    }
}

impl From<EncodeError> for Error {
    fn from(error: EncodeError) -> Error {
        Error::Invalid(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_out_hides_no_answer_and_no_doubt() {
        let late = |sent| Error::timeout("Produce", sent);
        let moved = Error::server(ErrorCode::NOT_LEADER_OR_FOLLOWER);
        let broken = Error::server(ErrorCode::KAFKA_STORAGE_ERROR);
        assert_eq!(late(false).after(Some(moved.clone())), moved);
        assert_eq!(late(true).after(Some(moved.clone())), late(true));
        assert_eq!(late(true).after(Some(broken.clone())), broken);
        assert_eq!(moved.clone().after(Some(broken)), moved);
        assert_eq!(late(false).after(None), late(false));
        assert_eq!(late(true).only_asked(), late(false));
    }

    #[test]
    fn outcome_follows_what_left_the_process() {
        let closed = |sent| Error::closed("b:1", sent);
        assert_eq!(closed(true).outcome(), Outcome::Unknown);
        assert_eq!(closed(false).outcome(), Outcome::NotDone);
        assert!(closed(false).is_retriable() && closed(false).wants_metadata());
        let refused = Error::server(ErrorCode::TOPIC_ALREADY_EXISTS);
        assert_eq!(refused.outcome(), Outcome::NotDone);
        assert!(!refused.is_retriable());
        for code in [
            ErrorCode::REQUEST_TIMED_OUT,
            // The records were appended before the disk failed.
            ErrorCode::KAFKA_STORAGE_ERROR,
        ] {
            assert_eq!(Error::server(code).outcome(), Outcome::Unknown);
        }
        assert_eq!(
            closed(true).to_string(),
            "the connection to b:1 was closed; the broker may have executed the request"
        );
    }
}
