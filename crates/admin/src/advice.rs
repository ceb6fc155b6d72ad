//! Causes and remedies of the error codes that people meet most.

use types::ErrorCode;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Advice {
    pub code: ErrorCode,
    /// The usual causes.
    pub why: &'static str,
    /// What to do.
    pub next: &'static str,
}

pub fn of(code: ErrorCode) -> Option<&'static Advice> {
    ADVICE.iter().find(|advice| advice.code == code)
}

macro_rules! advice {
    ($($code:ident: $why:literal, $next:literal;)+) => {
        &[$(Advice { code: ErrorCode::$code, why: $why, next: $next }),+]
    };
}

const ADVICE: &[Advice] = advice! {
    OFFSET_OUT_OF_RANGE:
        "The consumer's offset is before the log start offset, because retention or a request deleted the records, or \
         after the end, because the topic was deleted and created again.",
        "`ottla topic offsets TOPIC` shows the valid range. Set new offsets with `ottla group seek`, or let \
         `auto.offset.reset` choose them.";
    CORRUPT_MESSAGE:
        "A batch does not match its checksum: it was damaged on the network or on disk.",
        "If this comes from a producer, check its machine. If it comes from a log, run `ottla log verify DIR` on the \
         broker.";
    UNKNOWN_TOPIC_OR_PARTITION:
        "The topic or partition does not exist, was created a moment ago, or this client may not see it.",
        "`ottla topic list` shows the topics, `ottla topic create NAME` creates one.";
    LEADER_NOT_AVAILABLE:
        "The partition has no leader now: it was just created, or all brokers with an in-sync replica are down.",
        "Try again. `ottla topic describe TOPIC` shows leaders and replicas.";
    NOT_LEADER_OR_FOLLOWER:
        "The partition has a new leader, and the client does not know it yet.",
        "Clients update their metadata and try again. If the error persists, look at the broker's log.";
    REQUEST_TIMED_OUT:
        "The broker did not finish in time: it is overloaded, or replicas are slow. The request may have been carried \
         out.",
        "Check whether it was carried out before you repeat it. `--timeout 60s` allows more time. A Java client also \
         throws TimeoutException if it reaches no broker: `ottla doctor connect` checks that.";
    MESSAGE_TOO_LARGE:
        "A batch is larger than the topic's `max.message.bytes`.",
        "Raise the limit with `ottla config set --topic TOPIC max.message.bytes=10485760`, or send smaller records, or \
         compress them.";
    OFFSET_METADATA_TOO_LARGE:
        "The metadata committed with an offset is longer than `offset.metadata.max.bytes`.",
        "Commit less metadata.";
    COORDINATOR_LOAD_IN_PROGRESS:
        "The group's coordinator is still loading its state, after a start or a move.",
        "Try again in a moment.";
    COORDINATOR_NOT_AVAILABLE:
        "The group has no coordinator yet. When the first group of a cluster is created, this takes a moment.",
        "Try again in a moment.";
    NOT_COORDINATOR:
        "The group has a new coordinator, and the client does not know it yet.",
        "Clients look up the coordinator and try again.";
    INVALID_TOPIC_EXCEPTION:
        "The name of a topic has 1 to 249 characters: letters, digits, `.`, `_` and `-`. `.` and `..` are not allowed. \
         The error also means that a client tried to write to an internal topic.",
        "Write a name with only letters, digits, `.`, `_` and `-`. `ottla topic list` shows the topics.";
    RECORD_LIST_TOO_LARGE:
        "A batch is larger than a segment.",
        "Send smaller batches, or raise the topic's `segment.bytes`.";
    NOT_ENOUGH_REPLICAS:
        "The partition has fewer in-sync replicas than `min.insync.replicas`. Nothing was written.",
        "Start the missing brokers (`ottla topic describe TOPIC` shows them), or lower `min.insync.replicas`.";
    NOT_ENOUGH_REPLICAS_AFTER_APPEND:
        "Replicas went out of sync while the batch was written. The leader has it, but it may still be lost.",
        "Start the missing brokers. An idempotent producer may send the batch again.";
    INVALID_REQUIRED_ACKS:
        "`acks` must be 0, 1 or -1 (all).",
        "Correct the producer's `acks`.";
    ILLEGAL_GENERATION:
        "The group has rebalanced since this member joined.",
        "The member joins again. If this happens often, it polls too rarely: see `max.poll.interval.ms`.";
    INCONSISTENT_GROUP_PROTOCOL:
        "The members of the group have no assignor in common, or use different protocols.",
        "Give all members at least one common `partition.assignment.strategy`. If `ottla group list` shows a share or \
         streams group of that name, choose another `group.id`.";
    INVALID_GROUP_ID:
        "The group id is missing or invalid.",
        "Set `group.id`.";
    UNKNOWN_MEMBER_ID:
        "The group does not have this member: its session timed out, or it has left. If you set offsets, the error means \
         that the group has members.",
        "Members join again. To set offsets, stop the group's consumers first.";
    INVALID_SESSION_TIMEOUT:
        "The member's session timeout is outside the range that the broker allows.",
        "Choose a value from `group.min.session.timeout.ms` to `group.max.session.timeout.ms`.";
    REBALANCE_IN_PROGRESS:
        "The group is redistributing its partitions.",
        "Members join again.";
    TOPIC_AUTHORIZATION_FAILED:
        "The user has no permission for this operation on the topic.",
        "Ask an administrator for the right on the topic (`ottla acl create`): Read to consume, Write to produce, Create to \
         create it, Delete to delete it or its records, Alter to add partitions, AlterConfigs to change settings. The broker's log names what it refused.";
    GROUP_AUTHORIZATION_FAILED:
        "The user has no permission for this operation on the group.",
        "Ask an administrator for the right on the group (`ottla acl create`): Describe to see it, Read to consume or to \
         set its offsets, Delete to delete it.";
    CLUSTER_AUTHORIZATION_FAILED:
        "The user has no permission for this operation on the cluster.",
        "Ask an administrator for the right (`ottla acl create`). A producer needs only Write on its topic. For other \
         requests, the broker's log names the right.";
    INVALID_TIMESTAMP:
        "A record's timestamp is too far from the broker's clock: see `message.timestamp.before.max.ms` and \
         `message.timestamp.after.max.ms`.",
        "Correct the producer's clock, or change the topic's limits.";
    UNSUPPORTED_VERSION:
        "The client and the broker have no common version of this request.",
        "Update the older one. `ottla cluster info` shows the broker's features.";
    TOPIC_ALREADY_EXISTS:
        "A topic with this name exists.",
        "Use the existing topic, or choose another name. `--if-not-exists` makes the command succeed.";
    INVALID_PARTITIONS:
        "A topic needs at least one partition, and an existing topic can only get more.",
        "`ottla topic describe TOPIC` shows how many partitions there are.";
    INVALID_REPLICATION_FACTOR:
        "The replication factor is higher than the number of brokers.",
        "`ottla cluster info` shows the brokers. Choose a replication factor up to their number.";
    INVALID_CONFIG:
        "A setting is unknown, or its value is invalid.",
        "`ottla config explain KEY` shows which values are valid.";
    NOT_CONTROLLER:
        "The request reached a node that is not the controller.",
        "Try again.";
    POLICY_VIOLATION:
        "The request exceeds a limit of this cluster, or a link forbids it. The message says which.",
        "Do what the message says. `ottla config get --broker ID` shows the limits, and `ottla link list` the links.";
    OUT_OF_ORDER_SEQUENCE_NUMBER:
        "A batch of an idempotent producer is missing before this one.",
        "Restart the producer. If it works correctly, look for lost records on the broker.";
    DUPLICATE_SEQUENCE_NUMBER:
        "The batch is already in the log, but the broker no longer knows its offset.",
        "Nothing: the records were written once.";
    INVALID_PRODUCER_EPOCH:
        "Another producer with the same transactional id has started.",
        "Stop one of the two, or give it another transactional id.";
    KAFKA_STORAGE_ERROR:
        "The broker's disk failed: a write or a sync returned an error. Or the disk is full, or too slow (log_overloaded in the log).",
        "Look at the broker's log and its disk. `ottla log verify DIR` shows which logs are damaged.";
    SECURITY_DISABLED:
        "The broker has no authorizer, so everybody who gets in may do everything.",
        "Set authorizer.class.name and super.users on all nodes: see docs/operating/security.md.";
    SASL_AUTHENTICATION_FAILED:
        "The user does not exist, or the password is wrong. The broker does not say which.",
        "Correct the user name and password.";
    UNKNOWN_PRODUCER_ID:
        "The broker no longer knows the producer, because all its records were deleted.",
        "The producer continues with a new id.";
    NON_EMPTY_GROUP:
        "The group has members.",
        "Stop its consumers and try again. `ottla group describe GROUP` shows them.";
    GROUP_ID_NOT_FOUND:
        "The group does not exist: it never committed an offset, or its offsets have expired. A share consumer also gets \
         this error if a group of another type has the name.",
        "`ottla group list` shows the groups.";
    TOPIC_DELETION_DISABLED:
        "The brokers do not allow topics to be deleted.",
        "Set `delete.topic.enable=true` on the brokers.";
    FENCED_LEADER_EPOCH:
        "The partition has a new leader, and the client does not know it yet.",
        "Clients update their metadata and try again.";
    MEMBER_ID_REQUIRED:
        "The broker has assigned a member id. The member must join again with it.",
        "Clients do this by themselves.";
    GROUP_MAX_SIZE_REACHED:
        "The group already has `group.max.size` members. Or the node has no memory for more groups and members of this client (ottla.client.state.bytes).",
        "Run fewer consumers, or raise the limit. `ottla cluster health` says whether a node is at its budget.";
    INVALID_COMMIT_OFFSET_SIZE:
        "The offsets do not fit into one batch (message.max.bytes). Or the node has no memory for more offsets of this client (ottla.client.state.bytes).",
        "Commit fewer offsets at a time, and reuse group ids. `ottla cluster health` says whether a node is at its budget.";
    FENCED_INSTANCE_ID:
        "Another consumer with the same `group.instance.id` has replaced this one.",
        "Give each consumer its own `group.instance.id`.";
    GROUP_SUBSCRIBED_TO_TOPIC:
        "Members of the group are subscribed to the topic.",
        "Stop these consumers before you delete the offsets.";
    INVALID_RECORD:
        "A batch is invalid, or a record for a compacted topic has no key.",
        "Correct the record that the message names. `ottla topic describe TOPIC` shows whether the topic is compacted.";
    UNKNOWN_TOPIC_ID:
        "The topic was deleted, and perhaps created again with another id; or this broker does not know it yet.",
        "Clients update their metadata and try again.";
    THROTTLING_QUOTA_EXCEEDED:
        "Topics or partitions are created or deleted faster than the quota allows. Or the node has no memory for more producers and transactional ids of this client (ottla.client.state.bytes).",
        "Try again later, and reuse producers. `ottla cluster health` says whether a node is at its budget.";
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_is_known_and_listed_once() {
        for (i, advice) in ADVICE.iter().enumerate() {
            assert_ne!(advice.code.name(), "UNKNOWN_CODE");
            assert!(
                ADVICE[..i].iter().all(|other| other.code != advice.code),
                "{}",
                advice.code
            );
            assert!(
                advice.why.ends_with('.') && advice.next.ends_with('.'),
                "{}",
                advice.code
            );
        }
    }
}
