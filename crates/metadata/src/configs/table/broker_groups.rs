//! Broker keys: consumer groups and their offsets.

use super::prelude::*;

keys! {
    "ottla.client.state.bytes" Long "1073741824" [AtLeast(1048576)] Medium ClusterWide
        "Memory for the groups, offsets, producers, transactional ids and share state that clients create. From three quarters of it on, the clients that hold the most get no new state, and the rest is a reserve for the others. The default is a quarter of the memory." Implemented;
    hidden "ottla.client.state.trim.before" Long "0" [AtLeast(0)] Low ClusterWide
        "Groups without members, transactional ids and producers that were last used before this time are deleted. It is in milliseconds since 1970, and `ottla cluster trim` sets it. A producer stays for at least 10 minutes." Implemented;
    "group.initial.rebalance.delay.ms" Int "3000" [Any] Medium ReadOnly
        "How long a new group waits for more members before its first rebalance, at most. Unless this key is set, the wait ends when no member has come for 120 ms." Implemented;
    "group.min.session.timeout.ms" Int "6000" [Any] Medium ReadOnly
        "The shortest session timeout that a member may ask for." Implemented;
    "group.max.session.timeout.ms" Int "1800000" [Any] Medium ReadOnly
        "The longest session timeout that a member may ask for." Implemented;
    "group.max.size" Int "2147483647" [AtLeast(1)] Medium ReadOnly
        "How many members a group may have." Implemented;
    "offset.metadata.max.bytes" Int "4096" [Any] High ReadOnly
        "The largest metadata that a client may commit with an offset." Implemented;
    "offsets.commit.timeout.ms" Int "5000" [AtLeast(1)] High ReadOnly
        "How long a commit may take before the client is told that its outcome is unknown." Implemented;
    "offsets.load.buffer.size" Int "5242880" [AtLeast(1)] High ReadOnly
        "How much is read at once when offsets are loaded." NoEffect(LOADBUF);
    "offsets.retention.check.interval.ms" Long "600000" [AtLeast(1)] High ReadOnly
        "How often the broker looks for expired offsets." Implemented;
    "offsets.retention.minutes" Int "10080" [AtLeast(1)] High ReadOnly
        "How long the offsets of a group without members are kept." Implemented;
    "offsets.topic.compression.codec" Int "0" [Any] High ReadOnly
        "How the offsets topic is compressed." NoEffect("Ottla does not compress these records.");
    "offsets.topic.num.partitions" Int "50" [AtLeast(1)] High ReadOnly
        "The number of partitions of the topic for committed offsets. Do not change it after the topic was created." Implemented;
    "offsets.topic.replication.factor" Short "3" [AtLeast(1)] High ReadOnly
        "Replicas of the offsets topic. If it is not set, a cluster with fewer than three voters uses at most the number of brokers." Implemented;
    "offsets.topic.segment.bytes" Int "104857600" [AtLeast(1)] High ReadOnly
        "The largest size of a segment of the offsets topic." Implemented;
    "group.coordinator.threads" Int "4" [AtLeast(1)] High ReadOnly
        "Threads of the group coordinator." NoEffect(THREADS);
    "group.coordinator.background.threads" Int "2" [AtLeast(1)] High ReadOnly
        "Threads of the group coordinator for background work." NoEffect(THREADS);
    "group.coordinator.append.linger.ms" Int "-1" [AtLeast(-1)] Medium ReadOnly
        "How long the group coordinator gathers records before it writes them." NoEffect("Ottla writes the records that have arrived during an fsync together, and does not wait longer.");
    "group.coordinator.cached.buffer.max.bytes" Int "1048588" [AtLeast(524288)] Medium ClusterWide
        "How large a buffer the group coordinator keeps for its next batch." NoEffect(LOADBUF);
    "group.coordinator.rebalance.protocols" List "classic,consumer,streams" [ListOf(&["consumer", "classic", "share", "streams"])] Medium ReadOnly
        "Which kinds of groups are served." NoEffect("Ottla serves the kinds of groups that it has; this list does not narrow them.");
    "group.consumer.assignors" List "uniform,range" [ListOf(&["uniform", "range", "org.apache.kafka.coordinator.group.assignor.UniformAssignor", "org.apache.kafka.coordinator.group.assignor.RangeAssignor"])] Medium ReadOnly
        "The broker's assignors for consumer groups, the first being the default." Implemented;
    "group.consumer.assignment.interval.ms" Int "1000" [AtLeast(0)] Medium ClusterWide
        "How long new members wait after an assignment, to share the next one in a group." Implemented;
    "group.consumer.max.assignment.interval.ms" Int "15000" [AtLeast(0)] Medium ReadOnly
        "The largest value that a group may set for group.consumer.assignment.interval.ms." Implemented;
    "group.consumer.min.assignment.interval.ms" Int "0" [AtLeast(0)] Medium ReadOnly
        "The smallest value that a group may set for group.consumer.assignment.interval.ms." Implemented;
    "group.consumer.heartbeat.interval.ms" Int "5000" [AtLeast(1)] Medium ReadOnly
        "How often members send heartbeats." Implemented;
    "group.consumer.max.heartbeat.interval.ms" Int "15000" [AtLeast(1)] Medium ReadOnly
        "The largest value that a group may set for group.consumer.heartbeat.interval.ms." Implemented;
    "group.consumer.min.heartbeat.interval.ms" Int "5000" [AtLeast(1)] Medium ReadOnly
        "The smallest value that a group may set for group.consumer.heartbeat.interval.ms." Implemented;
    "group.consumer.session.timeout.ms" Int "45000" [AtLeast(1)] Medium ReadOnly
        "After how long without a heartbeat a member is removed." Implemented;
    "group.consumer.max.session.timeout.ms" Int "60000" [AtLeast(1)] Medium ReadOnly
        "The largest value that a group may set for group.consumer.session.timeout.ms." Implemented;
    "group.consumer.min.session.timeout.ms" Int "45000" [AtLeast(1)] Medium ReadOnly
        "The smallest value that a group may set for group.consumer.session.timeout.ms." Implemented;
    "group.consumer.max.size" Int "2147483647" [AtLeast(1)] Medium ReadOnly
        "How many members a group of the newer protocol may have." Implemented;
    "group.consumer.migration.policy" String "bidirectional" [OneOfIgnoringCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"])] Medium ReadOnly
        "Which way groups may change between the two protocols." Implemented;
    hidden "group.consumer.regex.refresh.interval.ms" Int "600000" [AtLeast(10000)] Medium ReadOnly
        "How often subscriptions by pattern are matched again." NoEffect("Ottla matches them again whenever the metadata have changed.");
    "group.streams.assignment.interval.ms" Int "1000" [AtLeast(0)] Medium ClusterWide
        "How long new members wait after an assignment, to share the next one in a streams group." Implemented;
    "group.streams.max.assignment.interval.ms" Int "15000" [AtLeast(0)] Medium ReadOnly
        "The largest value that a group may set for group.streams.assignment.interval.ms." Implemented;
    "group.streams.min.assignment.interval.ms" Int "0" [AtLeast(0)] Medium ReadOnly
        "The smallest value that a group may set for group.streams.assignment.interval.ms." Implemented;
    "group.streams.heartbeat.interval.ms" Int "5000" [AtLeast(1)] Medium ReadOnly
        "How often members of a streams group send heartbeats." Implemented;
    "group.streams.max.heartbeat.interval.ms" Int "15000" [AtLeast(1)] Medium ReadOnly
        "The largest value that a group may set for group.streams.heartbeat.interval.ms." Implemented;
    "group.streams.min.heartbeat.interval.ms" Int "5000" [AtLeast(1)] Medium ReadOnly
        "The smallest value that a group may set for group.streams.heartbeat.interval.ms." Implemented;
    "group.streams.initial.rebalance.delay.ms" Int "3000" [AtLeast(0)] Medium ReadOnly
        "How long a new streams group waits for more members." Implemented;
    "group.streams.session.timeout.ms" Int "45000" [AtLeast(1)] Medium ReadOnly
        "After how long without a heartbeat a member of a streams group is removed." Implemented;
    "group.streams.max.session.timeout.ms" Int "60000" [AtLeast(1)] Medium ReadOnly
        "The largest value that a group may set for group.streams.session.timeout.ms." Implemented;
    "group.streams.min.session.timeout.ms" Int "45000" [AtLeast(1)] Medium ReadOnly
        "The smallest value that a group may set for group.streams.session.timeout.ms." Implemented;
    "group.streams.max.size" Int "2147483647" [AtLeast(1)] Medium ReadOnly
        "How many members a streams group may have." Implemented;
    "group.streams.num.standby.replicas" Int "0" [AtLeast(0)] Medium ReadOnly
        "How many standby tasks each task of a streams group has." Implemented;
    "group.streams.max.standby.replicas" Int "2" [AtLeast(0)] Medium ReadOnly
        "How many standby tasks a streams group may ask for." Implemented;
}
