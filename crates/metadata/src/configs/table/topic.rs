//! The keys of topics.

use super::prelude::*;

keys! {
    "cleanup.policy" List "delete" [ListOf(&["compact", "delete"])] Medium ClusterWide
        "What happens to old segments: delete, compact, or both." Implemented;
    "compression.gzip.level" Int "-1" [BetweenOr(1, 9, -1)] Medium ClusterWide
        "The level at which the broker compresses with gzip." Implemented;
    "compression.lz4.level" Int "9" [Between(1, 17)] Medium ClusterWide
        "The level at which the broker compresses with lz4." Implemented;
    "compression.type" String "producer" [OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])] Medium ClusterWide
        "How the broker stores batches: as the producer sent them, or in this compression." Implemented;
    "compression.zstd.level" Int "3" [Between(-131072, 22)] Medium ClusterWide
        "The level at which the broker compresses with zstd." Implemented;
    "delete.retention.ms" Long "86400000" [AtLeast(0)] Medium ClusterWide
        "How long a compacted log keeps its tombstones." Implemented;
    hidden "diskless.enable" Boolean "false" [Any] Medium ClusterWide
        "Whether records go to the bucket instead of the disks." Partly("Each node needs ottla.objects.url. The topic is tiered, and stays so if this is turned off. The disks keep only pointers to records that are not merged yet, whatever local.retention.ms and local.retention.bytes say.");
    hidden "errors.deadletterqueue.group.enable" Boolean "false" [Any] Medium ClusterWide
        "Whether share groups may write dead letters to this topic." Implemented;
    "file.delete.delay.ms" Long "60000" [AtLeast(0)] Medium ClusterWide
        "How long the files of a removed segment stay on the disk." NoEffect("Ottla deletes these files at once.");
    "flush.messages" Long "9223372036854775807" [AtLeast(1)] Medium ClusterWide
        "After how many records the log is flushed with an fsync. With ottla.durability=synced this has no effect, because every record is flushed before it is acknowledged with acks=all. 1 is the same as ottla.durability=synced." Implemented;
    "flush.ms" Long "9223372036854775807" [AtLeast(0)] Medium ClusterWide
        "After how many milliseconds records are flushed with an fsync, with ottla.durability=replicated. Acknowledgements do not wait for it." Implemented;
    "follower.replication.throttled.replicas" List "" [ThrottledReplicas] Medium ClusterWide
        "Which replicas fetch no faster than follower.replication.throttled.rate, as partition:broker." Implemented;
    "index.interval.bytes" Int "4096" [AtLeast(0)] Medium ClusterWide
        "How many bytes of records lie between two entries of the offset index. After 256 such steps, a segment takes 8 times as many, up to 32 KiB." Implemented;
    hidden "internal.segment.bytes" Int null [Any] Medium ClusterWide
        "A segment size below the lower bound, for Kafka's own tests." Refused(TEST);
    "leader.replication.throttled.replicas" List "" [ThrottledReplicas] Medium ClusterWide
        "Which replicas are sent no faster than leader.replication.throttled.rate, as partition:broker." Implemented;
    "local.retention.bytes" Long "-2" [AtLeast(-2)] Medium ClusterWide
        "How much of a tiered log stays on the local disk; -2 follows retention.bytes." Implemented;
    "local.retention.ms" Long "-2" [AtLeast(-2)] Medium ClusterWide
        "How long a tiered log stays on the local disk; -2 follows retention.ms." Implemented;
    "max.compaction.lag.ms" Long "9223372036854775807" [AtLeast(1)] Medium ClusterWide
        "How long a record may stay uncompacted at most." Implemented;
    "max.message.bytes" Int "1048588" [AtLeast(0)] Medium ClusterWide
        "The largest batch of records that the topic accepts." Implemented;
    "message.timestamp.after.max.ms" Long "3600000" [AtLeast(0)] Medium ClusterWide
        "How far a record's timestamp may lie in the future." Implemented;
    "message.timestamp.before.max.ms" Long "9223372036854775807" [AtLeast(0)] Medium ClusterWide
        "How far a record's timestamp may lie in the past." Implemented;
    "message.timestamp.type" String "CreateTime" [OneOf(&["CreateTime", "LogAppendTime"])] Medium ClusterWide
        "Whether a record's timestamp is the producer's (CreateTime) or the broker's (LogAppendTime)." Implemented;
    "min.cleanable.dirty.ratio" Double "0.5" [Fraction("0", "1")] Medium ClusterWide
        "Which share of the log must be uncompacted before it is worth compacting." Implemented;
    "min.compaction.lag.ms" Long "0" [AtLeast(0)] Medium ClusterWide
        "How long a record stays uncompacted at least." Implemented;
    "min.insync.replicas" Int "1" [AtLeast(1)] Medium ClusterWide
        "How many in-sync replicas a partition needs to accept records with acks=all. A partition with fewer replicas needs all of them." Implemented;
    "ottla.durability" String "synced" [OneOf(&["synced", "replicated"])] High ClusterWide
        "When a record is acknowledged with acks=all: synced, after all in-sync replicas have made it durable with an fsync; replicated, after all in-sync replicas have written it to the operating system." Implemented;
    hidden "ottla.schema.validation" String "none" [OneOf(&["none", "id", "payload"])] Medium ClusterWide
        "What the broker checks of each value: id, that it names a schema of the subject TOPIC-value; payload, also that it has that schema. Tombstones pass. Each broker needs ottla.schemas.listener." Implemented;
    hidden "ottla.sealed.by" List "" [Any] Low ClusterWide
        "While this list has an entry, the topic takes no records from producers. A link of another cluster adds one when it takes the topic over." Implemented;
    hidden "ottla.share.delay.ms" Long "0" [AtLeast(0)] Medium ClusterWide
        "How long after its timestamp a record is delivered to share groups." Implemented;
    hidden "ottla.trust.compressed.batches" Boolean "false" [Any] Low ClusterWide
        "Whether the broker saves CPU time by trusting the header of a compressed batch instead of checking its records. This can lose data: if a producer sends a maximum timestamp that is too low, as kafkajs and kafka-go can, retention deletes the records too early and a search by time misses them. A malformed batch stops consumers." Implemented;
    "preallocate" Boolean "false" [Any] Medium ClusterWide
        "Whether a new segment's file is given its full size at once." Implemented;
    hidden "remote.copy.lag.bytes" Long "-1" [AtLeast(-1)] Medium ClusterWide
        "How many newer bytes must follow a segment before it is copied away." Refused(COPY_LAG);
    hidden "remote.copy.lag.ms" Long "0" [AtLeast(-1)] Medium ClusterWide
        "How old a segment must be before it is copied away." Refused(COPY_LAG);
    "remote.log.copy.disable" Boolean "false" [Any] Medium ClusterWide
        "Whether no further segments of a tiered log are copied away." Implemented;
    "remote.log.delete.on.disable" Boolean "false" [Any] Medium ClusterWide
        "Whether turning tiered storage off deletes what lies elsewhere." Implemented;
    "remote.storage.enable" Boolean "false" [Any] Medium ClusterWide
        "Whether the topic's old segments go to tiered storage." Partly("Each node needs ottla.objects.url. Unlike in Kafka, the topic can be compacted.");
    "retention.bytes" Long "-1" [Any] Medium ClusterWide
        "How large a partition may grow before its oldest segments are deleted; -1 means no limit." Implemented;
    "retention.ms" Long "604800000" [AtLeast(-1)] Medium ClusterWide
        "How long records are kept; -1 means for ever." Implemented;
    "segment.bytes" Int "1073741824" [AtLeast(1048576)] Medium ClusterWide
        "The size at which the log starts a new segment." Implemented;
    "segment.index.bytes" Int "10485760" [AtLeast(4)] Medium ClusterWide
        "The size of the offset index at which the log starts a new segment." Implemented;
    "segment.jitter.ms" Long "0" [AtLeast(0)] Medium ClusterWide
        "The largest time by which a log shortens segment.ms, so that not all logs start new segments together. Ottla uses at least a thousandth of segment.ms." Implemented;
    "segment.ms" Long "604800000" [AtLeast(1)] Medium ClusterWide
        "The age at which the log starts a new segment." Implemented;
    "unclean.leader.election.enable" Boolean "false" [Any] Medium ClusterWide
        "Whether a replica that may lack committed records can become leader." Implemented;
}
