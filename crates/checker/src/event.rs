//! One line of a history.
//!
//! A *key* names a partition. A *value* is a number that the application sends to a key only once.

use serde::{Deserialize, Serialize};
use types::ErrorCode;

/// The start or the end of an operation. An operation with several sends is a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Event {
    /// The client. It does one operation at a time.
    pub process: String,
    /// Whether the operation starts, or how it has ended.
    pub r#type: Type,
    /// The name of a Kafka error code or of Java's exception, or any other text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// What the operation does. If an end has no steps, those of the start count.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Step>,
    /// Anything that helps people, such as a time. No check reads it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub note: Option<serde_json::Value>,
}

/// What an event says about its operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Type {
    /// It starts.
    Invoke,
    /// It has taken effect.
    Ok,
    /// It will never take effect.
    Fail,
    /// It may take effect, now or later.
    Info,
    /// It has ended with [`Event::error`], and [`Type::of_error`] decides what that means.
    Error,
}

/// Jepsen's list. NOT_LEADER_OR_FOLLOWER is not on it, because a leader also answers so after it
/// has appended (KAFKA-13574).
/// Each code stands with the name of Java's exception.
const DEFINITE_ERRORS: [(ErrorCode, &str); 13] = [
    (ErrorCode::BROKER_NOT_AVAILABLE, "BrokerNotAvailable"),
    (
        ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
        "ClusterAuthorization",
    ),
    (ErrorCode::GROUP_AUTHORIZATION_FAILED, "GroupAuthorization"),
    (ErrorCode::INVALID_PRODUCER_EPOCH, "InvalidProducerEpoch"),
    (
        ErrorCode::INVALID_REPLICATION_FACTOR,
        "InvalidReplicationFactor",
    ),
    (ErrorCode::INVALID_TOPIC_EXCEPTION, "InvalidTopic"),
    (ErrorCode::INVALID_TXN_STATE, "InvalidTxnState"),
    (ErrorCode::NOT_CONTROLLER, "NotController"),
    (
        ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER,
        "OutOfOrderSequence",
    ),
    (ErrorCode::PRODUCER_FENCED, "ProducerFenced"),
    (ErrorCode::TOPIC_AUTHORIZATION_FAILED, "TopicAuthorization"),
    (
        ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
        "TransactionalIdAuthorization",
    ),
    (
        ErrorCode::UNKNOWN_TOPIC_OR_PARTITION,
        "UnknownTopicOrPartition",
    ),
];

impl Type {
    /// `Fail` if the error with this name means that the request had no effect, else `Info`.
    #[must_use]
    pub fn of_error(name: &str) -> Type {
        let class = name
            .trim_start_matches("org.apache.kafka.common.errors.")
            .trim_end_matches("Exception");
        if DEFINITE_ERRORS
            .iter()
            .any(|(code, java)| code.name() == name || *java == class)
        {
            Type::Fail
        } else {
            Type::Info
        }
    }
}

/// A part of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "f", rename_all = "kebab-case", deny_unknown_fields)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Step {
    /// Sends a value. `offset` is that of the acknowledgement. `source` is the key and the value of
    /// which this is the copy.
    Send {
        key: String,
        value: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        offset: Option<i64>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        source: Option<(String, u64)>,
    },
    /// Reads offsets and values with `read_committed`. `to_end` says that there were no more.
    Poll {
        key: String,
        records: Vec<(i64, u64)>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        to_end: bool,
    },
    /// The consumer reads these keys from now on. It keeps its positions in them.
    Assign { keys: Vec<String> },
    /// The same, but a group chooses which of them it reads.
    Subscribe { keys: Vec<String> },
    /// The consumer moves its positions in these keys.
    Seek { keys: Vec<String> },
    /// The client is replaced by a new one.
    Crash,
    /// The group has given the consumer these keys.
    Assigned { keys: Vec<String> },
    /// The consumer has given up these keys, or has lost them.
    Revoked { keys: Vec<String> },
    /// Commits an offset.
    Commit {
        group: String,
        key: String,
        offset: i64,
    },
    /// Reads the stable committed offset.
    Committed {
        group: String,
        key: String,
        offset: Option<i64>,
    },
    /// Asks where a key starts or ends.
    ListOffset {
        key: String,
        bound: Bound,
        offset: i64,
    },
    /// Reads from the raw log which marker has ended the transaction of these values.
    Marker {
        key: String,
        values: Vec<u64>,
        commit: bool,
    },
}

/// An offset that ListOffsets returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Bound {
    /// The log start offset.
    LogStart,
    /// The last stable offset.
    LastStable,
    /// The high watermark.
    HighWatermark,
}

#[cfg(test)]
mod tests {
    use super::Type;

    #[test]
    fn errors_can_have_the_names_of_java() {
        for (name, result) in [
            ("ProducerFencedException", Type::Fail),
            (
                "org.apache.kafka.common.errors.TopicAuthorizationException",
                Type::Fail,
            ),
            ("NotLeaderOrFollowerException", Type::Info),
        ] {
            assert_eq!(Type::of_error(name), result, "{name}");
        }
    }
}
