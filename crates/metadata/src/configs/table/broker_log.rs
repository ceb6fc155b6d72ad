//! Broker keys: where records are kept, how long, in which segments, and how they get to the disk.

use super::prelude::*;

keys! {
    "log.dir" List "data" [Any] High ReadOnly
        "The directory of the logs, if log.dirs is not set." Implemented;
    "log.dirs" List null [Any] High ReadOnly
        "The directories of the logs, separated by commas." Implemented;
    "ottla.disk.reserve.bytes" Long "67108864" [AtLeast(0)] Medium ReadOnly
        "Disk space that Ottla reserves in the file disk-reserve. When the disk is full, it refuses new records. Half of this space is then for offset commits and metadata, and half for deletions and restarts." Implemented;
    "ottla.disk.journal.bytes" Long "134217728" [Between(0, 1073741824)] Medium ReadOnly
        "The size of the journal in each log directory, with which one fsync makes the small writes of many partitions durable. A busy journal also uses up to a quarter of this in memory. 0 switches it off." Implemented;
    "ottla.disk.journal.max.bytes" Long "1073741824" [Between(0, 17179869184)] Medium ReadOnly
        "While hundreds of partitions get records, a journal grows in steps of ottla.disk.journal.bytes up to this size, because the disk then needs fewer operations. A start after a crash reads the journal, and can need its size in memory. So by default, all journals together get at most a quarter of the memory." Implemented;
    "ottla.data.marks.dir" String null [Any] Low ReadOnly
        "A directory outside the data volume, in which the node notes that it has run. If the data directory is then missing or empty, the node does not start until you mount it or run `ottla format`. The Debian package and the image set this." Implemented;
    "ottla.disk.journal.dir" String null [Any] Medium ReadOnly
        "A directory on a disk of its own, for the journals of all log directories. The data disks then write each byte about once. By default, each journal lies in its log directory. Change it only after a clean stop." Implemented;
    "ottla.disk.journal.copies" Int "1" [Between(1, 2)] Low ReadOnly
        "How often the journal writes each entry. One copy has parity, which repairs a bad block. A second copy also protects against a disk that drops or misdirects a whole write, and doubles the bytes that the journal writes." Implemented;
    "ottla.log.cache.bytes" Long "134217728" [AtLeast(0)] Medium ReadOnly
        "Memory for the newest batches of all logs, from which followers and consumers read without the disk. One log uses at most 4 MiB of it. The default is 32 MiB for each core, up to a tenth of the memory, but at least 128 MiB. With less than 1 GiB of memory, it is an eighth of the memory." Implemented;
    "ottla.disk.threads" Int "16" [Between(1, 1024)] Medium ReadOnly
        "How many direct writes each file system has under way. Calls of fsync have twice as many threads, and those of the journal and the metadata have their own. Reads have as many, up to a limit of two for each core. That limit is at least four. Raise it for a disk that is slow for one operation, but does many at once. The default is two for each core, but 16 to 64." Implemented;
    "ottla.disk.direct" Boolean "true" [Any] Medium ReadOnly
        "Whether large writes may use direct I/O, without the page cache. This is faster if the disk supports it." Implemented;
    "log.dir.failure.timeout.ms" Long "30000" [AtLeast(1)] Low ReadOnly
        "How long a broker stays up when it cannot tell the controller that a directory failed." NoEffect("The broker stays up and keeps trying.");
    "cordoned.log.dirs" List "" [Any] Medium PerBroker
        "Directories that get no new partitions." Refused("Each directory in log.dirs takes new replicas. To retire one, move its replicas with kafka-reassign-partitions, and remove it from log.dirs.");
    "log.segment.bytes" Int "1073741824" [AtLeast(1048576)] High ClusterWide
        "The size at which a log starts a new segment." Implemented;
    "log.roll.ms" Long null [Any] High ClusterWide
        "The age at which a log starts a new segment. If this is not set, log.roll.hours applies." Implemented;
    "log.roll.hours" Int "168" [AtLeast(1)] High ReadOnly
        "The age in hours at which a log starts a new segment." Implemented;
    "log.roll.jitter.ms" Long null [Any] High ClusterWide
        "The largest time by which log.roll.ms is shortened, so that not all logs start new segments together. If this is not set, log.roll.jitter.hours applies." Implemented;
    "log.roll.jitter.hours" Int "0" [AtLeast(0)] High ReadOnly
        "The largest number of hours by which log.roll.ms is shortened." Implemented;
    "log.retention.ms" Long null [Any] High ClusterWide
        "How long records are kept; -1 means for ever. If this is not set, log.retention.minutes applies." Implemented;
    "log.retention.minutes" Int null [Any] High ReadOnly
        "How many minutes records are kept. If this is not set, log.retention.hours applies." Implemented;
    "log.retention.hours" Int "168" [Any] High ReadOnly
        "How many hours records are kept." Implemented;
    "log.retention.bytes" Long "-1" [Any] High ClusterWide
        "How large a partition may grow before its oldest segments are deleted; -1 means no limit." Implemented;
    "log.retention.check.interval.ms" Long "300000" [AtLeast(1)] Medium ReadOnly
        "How often the broker looks for segments to delete." Implemented;
    "log.cleanup.policy" List "delete" [ListOf(&["compact", "delete"])] Medium ClusterWide
        "What happens to old segments by default: delete, compact, or both." Implemented;
    "log.segment.delete.delay.ms" Long "60000" [AtLeast(0)] High ClusterWide
        "How long the files of a removed segment stay on the disk." NoEffect("Ottla deletes these files at once.");
    "log.index.size.max.bytes" Int "10485760" [AtLeast(4)] Medium ClusterWide
        "The size of an offset index at which a log starts a new segment." Implemented;
    "log.index.interval.bytes" Int "4096" [AtLeast(0)] Medium ClusterWide
        "How many bytes of records lie between two entries of the offset index. After 256 such steps, a segment takes 8 times as many, up to 32 KiB." Implemented;
    "log.preallocate" Boolean "false" [Any] Medium ClusterWide
        "Whether a new segment's file is given its full size at once." Implemented;
    "log.message.timestamp.type" String "CreateTime" [OneOf(&["CreateTime", "LogAppendTime"])] Medium ClusterWide
        "Whether a record's timestamp is the producer's (CreateTime) or the broker's (LogAppendTime)." Implemented;
    "log.message.timestamp.before.max.ms" Long "9223372036854775807" [AtLeast(0)] Medium ClusterWide
        "How far a record's timestamp may lie in the past." Implemented;
    "log.message.timestamp.after.max.ms" Long "3600000" [AtLeast(0)] Medium ClusterWide
        "How far a record's timestamp may lie in the future." Implemented;
    "log.flush.interval.messages" Long "9223372036854775807" [AtLeast(1)] High ClusterWide
        "The default of topics for flush.messages." Implemented;
    "log.flush.interval.ms" Long null [Any] High ClusterWide
        "The default of topics for flush.ms. If this is not set, log.flush.scheduler.interval.ms applies." Implemented;
    "log.flush.scheduler.interval.ms" Long "9223372036854775807" [Any] High ReadOnly
        "The value of log.flush.interval.ms if that is not set." Implemented;
    "log.flush.offset.checkpoint.interval.ms" Int "60000" [AtLeast(0)] High ReadOnly
        "How often the broker writes down how far logs are flushed." NoEffect(CHECKPOINT);
    "log.flush.start.offset.checkpoint.interval.ms" Int "60000" [AtLeast(0)] High ReadOnly
        "How often the broker writes down where logs start." NoEffect(CHECKPOINT);
    hidden "log.initial.task.delay.ms" Long "30000" [AtLeast(0)] Low ReadOnly
        "How long after the start the background work on logs begins." NoEffect("Ottla's background work on logs begins when it is due.");
    "num.recovery.threads.per.data.dir" Int "2" [AtLeast(1)] High ClusterWide
        "Threads that check logs after a crash." NoEffect(THREADS);
    "ottla.durability" String "synced" [OneOf(&["synced", "replicated"])] High ClusterWide
        "When a record is acknowledged with acks=all, as the default of topics: synced, after all in-sync replicas have made it durable with an fsync; replicated, after all in-sync replicas have written it to the operating system." Implemented;
    "message.max.bytes" Int "1048588" [AtLeast(0)] High ClusterWide
        "The largest batch of records that the broker accepts, as the default of topics." Implemented;
    "compression.type" String "producer" [OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"])] High ClusterWide
        "How the broker stores batches: as the producer sent them, or in this compression." Implemented;
    "compression.gzip.level" Int "-1" [BetweenOr(1, 9, -1)] Medium ClusterWide
        "The level at which the broker compresses with gzip." Implemented;
    "compression.lz4.level" Int "9" [Between(1, 17)] Medium ClusterWide
        "The level at which the broker compresses with lz4." Implemented;
    "compression.zstd.level" Int "3" [Between(-131072, 22)] Medium ClusterWide
        "The level at which the broker compresses with zstd." Implemented;
    "log.cleaner.enable" Boolean "true" [Any] Medium ReadOnly
        "Whether logs are compacted at all." Implemented;
    "log.cleaner.threads" Int "1" [AtLeast(0)] Medium ClusterWide
        "Threads that compact." Implemented;
    "log.cleaner.backoff.ms" Long "15000" [AtLeast(0)] Medium ClusterWide
        "How long the compactor sleeps when there is nothing to do." Implemented;
    "log.cleaner.dedupe.buffer.size" Long "134217728" [Any] Medium ClusterWide
        "Memory of the compactor for keys. With less than 1 GiB of memory, the default is an eighth of the memory." Implemented;
    "log.cleaner.delete.retention.ms" Long "86400000" [AtLeast(0)] Medium ClusterWide
        "How long a compacted log keeps its tombstones." Implemented;
    "log.cleaner.io.buffer.size" Int "524288" [AtLeast(0)] Medium ClusterWide
        "Memory of the compactor for reading and writing." Implemented;
    "log.cleaner.io.buffer.load.factor" Double "0.9" [Any] Medium ClusterWide
        "How full the compactor's memory for keys may become." Implemented;
    "log.cleaner.io.max.bytes.per.second" Double "1.7976931348623157E308" [Any] Medium ClusterWide
        "How fast the compactor may read and write." Implemented;
    "log.cleaner.max.compaction.lag.ms" Long "9223372036854775807" [AtLeast(1)] Medium ClusterWide
        "How long a record may stay uncompacted at most." Implemented;
    "log.cleaner.min.cleanable.ratio" Double "0.5" [Fraction("0", "1")] Medium ClusterWide
        "Which share of a log must be uncompacted before it is worth compacting." Implemented;
    "log.cleaner.min.compaction.lag.ms" Long "0" [AtLeast(0)] Medium ClusterWide
        "How long a record stays uncompacted at least." Implemented;
}
