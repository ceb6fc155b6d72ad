//! The keys of groups.

use super::prelude::*;

keys! {
    "consumer.assignment.interval.ms" Int "1000" [AtLeast(0)] Medium ClusterWide
        "How long new members wait after an assignment, to share the next one in the group." Implemented;
    "consumer.heartbeat.interval.ms" Int "5000" [AtLeast(1)] Medium ClusterWide
        "How often the group's members send heartbeats." Implemented;
    "consumer.session.timeout.ms" Int "45000" [AtLeast(1)] Medium ClusterWide
        "After how long without a heartbeat a member is removed." Implemented;
    hidden "errors.deadletterqueue.copy.record.enable" Boolean "false" [Any] Medium ClusterWide
        "Whether a dead letter contains the key, the value and the headers of the record, and not only its place." Implemented;
    hidden "errors.deadletterqueue.topic.name" String "" [Any] Medium ClusterWide
        "The topic that gets the records which the share group has rejected or was delivered too often." Implemented;
    hidden "ottla.sealed.by" List "" [Any] Low ClusterWide
        "While this list has an entry, the group takes no members. A link of another cluster adds one when the group moves there." Implemented;
    hidden "ottla.share.backoff.max.ms" Int "60000" [AtLeast(0)] Medium ClusterWide
        "The longest wait between two deliveries of a record." Implemented;
    hidden "ottla.share.backoff.ms" Int "0" [AtLeast(0)] Medium ClusterWide
        "How long a record waits before its second delivery. The wait doubles with each further delivery." Implemented;
    hidden "ottla.share.not.before.header" String "" [Any] Medium ClusterWide
        "The name of a header with the earliest time at which its record is delivered, in decimal milliseconds since 1970." Implemented;
    hidden "ottla.share.order" String "none" [OneOf(&["none", "key"])] Medium ClusterWide
        "With key, the share group gets a record only when it has finished the earlier records with the same key." Implemented;
    "share.assignment.interval.ms" Int "1000" [AtLeast(0)] Medium ClusterWide
        "How long new members wait after an assignment, to share the next one in the share group." Implemented;
    "share.auto.offset.reset" String "latest" [OffsetReset] Medium ClusterWide
        "Where a share group starts in a partition that it has not read yet." Implemented;
    "share.delivery.count.limit" Int "5" [AtLeast(2)] Medium ClusterWide
        "How often a record is delivered before it is given up." Implemented;
    "share.heartbeat.interval.ms" Int "5000" [AtLeast(1)] Medium ClusterWide
        "How often the share group's members send heartbeats." Implemented;
    "share.isolation.level" String "read_uncommitted" [OneOf(&["read_committed", "read_uncommitted"])] Medium ClusterWide
        "Whether a share group sees records of open and aborted transactions." Implemented;
    "share.partition.max.record.locks" Int "2000" [AtLeast(100)] Medium ClusterWide
        "How many records of a partition may be acquired at once." Implemented;
    "share.record.lock.duration.ms" Int "30000" [AtLeast(1000)] Medium ClusterWide
        "How long a consumer may hold an acquired record." Implemented;
    "share.renew.acknowledge.enable" Boolean "true" [Any] Medium ClusterWide
        "Whether a consumer may prolong its hold on a record." Implemented;
    "share.session.timeout.ms" Int "45000" [AtLeast(1)] Medium ClusterWide
        "After how long without a heartbeat a member of the share group is removed." Implemented;
    "streams.assignment.interval.ms" Int "1000" [AtLeast(0)] Medium ClusterWide
        "How long new members wait after an assignment, to share the next one in the streams group." Implemented;
    "streams.heartbeat.interval.ms" Int "5000" [AtLeast(1)] Medium ClusterWide
        "How often the streams group's members send heartbeats." Implemented;
    "streams.initial.rebalance.delay.ms" Int "3000" [AtLeast(0)] Medium ClusterWide
        "How long a new streams group waits for more members." Implemented;
    "streams.num.standby.replicas" Int "0" [AtLeast(0)] Medium ClusterWide
        "How many standby tasks each task has." Implemented;
    "streams.session.timeout.ms" Int "45000" [AtLeast(1)] Medium ClusterWide
        "After how long without a heartbeat a member of the streams group is removed." Implemented;
}
