//! Broker keys: share groups and the coordinator of their state.

use super::prelude::*;

keys! {
    hidden "errors.deadletterqueue.auto.create.topics.enable" Boolean "false" [Any] Medium ClusterWide
        "Whether the dead-letter topic of a share group is created when it is needed." Implemented;
    hidden "errors.deadletterqueue.topic.name.prefix" String "dlq." [Any] Medium ClusterWide
        "What the name of each dead-letter topic must begin with." Implemented;
    "group.share.assignment.interval.ms" Int "1000" [AtLeast(0)] Medium ClusterWide
        "How long new members of a share group wait after an assignment, to share the next one." Implemented;
    "group.share.max.assignment.interval.ms" Int "15000" [AtLeast(0)] Medium ReadOnly
        "The largest value that a group may set for group.share.assignment.interval.ms." Implemented;
    "group.share.min.assignment.interval.ms" Int "0" [AtLeast(0)] Medium ReadOnly
        "The smallest value that a group may set for group.share.assignment.interval.ms." Implemented;
    "group.share.assignors" List "simple" [Any] Medium ReadOnly
        "The broker's assignor for share groups." Refused("Ottla has only the assignor simple.");
    "group.share.delivery.count.limit" Int "5" [Between(2, 10)] Medium ReadOnly
        "How often a record is delivered before it is given up." Implemented;
    "group.share.max.delivery.count.limit" Int "10" [Between(5, 25)] Medium ReadOnly
        "The largest value that a group may set for group.share.delivery.count.limit." Implemented;
    "group.share.min.delivery.count.limit" Int "2" [Between(2, 5)] Medium ReadOnly
        "The smallest value that a group may set for group.share.delivery.count.limit." Implemented;
    "group.share.heartbeat.interval.ms" Int "5000" [AtLeast(1)] Medium ReadOnly
        "How often members of a share group send heartbeats." Implemented;
    "group.share.max.heartbeat.interval.ms" Int "15000" [AtLeast(1)] Medium ReadOnly
        "The largest value that a group may set for group.share.heartbeat.interval.ms." Implemented;
    "group.share.min.heartbeat.interval.ms" Int "5000" [AtLeast(1)] Medium ReadOnly
        "The smallest value that a group may set for group.share.heartbeat.interval.ms." Implemented;
    hidden "group.share.initialize.retry.interval.ms" Int "30000" [AtLeast(1)] Low ReadOnly
        "How long to wait before the state of a share partition is initialised again." NoEffect("Ottla tries again with the next heartbeat of the group.");
    "group.share.partition.max.record.locks" Int "2000" [Between(100, 10000)] Medium ReadOnly
        "How many records of a partition may be acquired at once." Implemented;
    "group.share.max.partition.max.record.locks" Int "4000" [Between(2000, 10000)] Medium ReadOnly
        "The largest value that a group may set for group.share.partition.max.record.locks." Implemented;
    "group.share.min.partition.max.record.locks" Int "100" [Between(100, 2000)] Medium ReadOnly
        "The smallest value that a group may set for group.share.partition.max.record.locks." Implemented;
    "group.share.record.lock.duration.ms" Int "30000" [Between(1000, 3600000)] Medium ReadOnly
        "How long a consumer may hold an acquired record." Implemented;
    "group.share.max.record.lock.duration.ms" Int "60000" [Between(30000, 3600000)] Medium ReadOnly
        "The largest value that a group may set for group.share.record.lock.duration.ms." Implemented;
    "group.share.min.record.lock.duration.ms" Int "15000" [Between(1000, 30000)] Medium ReadOnly
        "The smallest value that a group may set for group.share.record.lock.duration.ms." Implemented;
    "group.share.session.timeout.ms" Int "45000" [AtLeast(1)] Medium ReadOnly
        "After how long without a heartbeat a member of a share group is removed." Implemented;
    "group.share.max.session.timeout.ms" Int "60000" [AtLeast(1)] Medium ReadOnly
        "The largest value that a group may set for group.share.session.timeout.ms." Implemented;
    "group.share.min.session.timeout.ms" Int "45000" [AtLeast(1)] Medium ReadOnly
        "The smallest value that a group may set for group.share.session.timeout.ms." Implemented;
    "group.share.max.share.sessions" Int "2000" [AtLeast(1)] Medium ReadOnly
        "How many share sessions the broker keeps." Implemented;
    "group.share.max.size" Int "200" [Between(1, 1000)] Medium ReadOnly
        "How many members a share group may have." Implemented;
    hidden "group.share.persister.class.name" String "org.apache.kafka.server.share.persister.DefaultStatePersister" [Any] Medium ReadOnly
        "The Java class that keeps the state of share groups." Refused(JVM);
    "share.coordinator.append.linger.ms" Int "-1" [AtLeast(-1)] Medium ReadOnly
        "How long the share coordinator gathers records before it writes them." NoEffect("Ottla writes together whatever arrives during an fsync.");
    "share.coordinator.cached.buffer.max.bytes" Int "1048588" [AtLeast(524288)] Medium ClusterWide
        "How large a buffer the share coordinator keeps for its next batch." NoEffect(LOADBUF);
    hidden "share.coordinator.cold.partition.snapshot.interval.ms" Int "300000" [AtLeast(1)] Low ReadOnly
        "How often idle share partitions are written out." NoEffect("Ottla writes them out whenever it removes old share state.");
    "share.coordinator.load.buffer.size" Int "5242880" [AtLeast(1)] High ReadOnly
        "How much is read at once when share state is loaded." NoEffect(LOADBUF);
    "share.coordinator.snapshot.update.records.per.snapshot" Int "500" [Between(0, 500)] Medium ReadOnly
        "How many updates of share state lie between two full ones." Implemented;
    "share.coordinator.state.topic.compression.codec" Int "0" [Any] High ReadOnly
        "How the share state topic is compressed." NoEffect("Ottla does not compress the records of coordinators.");
    "share.coordinator.state.topic.min.isr" Short "2" [AtLeast(1)] High ReadOnly
        "min.insync.replicas of the share state topic." Implemented;
    "share.coordinator.state.topic.num.partitions" Int "50" [AtLeast(1)] High ReadOnly
        "Partitions of the share state topic." Implemented;
    hidden "share.coordinator.state.topic.prune.interval.ms" Int "300000" [AtLeast(1)] Low ReadOnly
        "How often old share state is removed." Implemented;
    "share.coordinator.state.topic.replication.factor" Short "3" [AtLeast(1)] High ReadOnly
        "Replicas of the share state topic." Implemented;
    "share.coordinator.state.topic.segment.bytes" Int "104857600" [AtLeast(1)] High ReadOnly
        "The largest size of a segment of the share state topic." Implemented;
    "share.coordinator.threads" Int "1" [AtLeast(1)] Medium ReadOnly
        "Threads of the share coordinator." NoEffect(THREADS);
    "share.coordinator.write.timeout.ms" Int "5000" [AtLeast(1)] High ReadOnly
        "How long a write of share state may take." Implemented;
}
