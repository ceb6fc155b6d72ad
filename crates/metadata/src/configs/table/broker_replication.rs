//! Broker keys: replicas, leaders and the brokers' life in the cluster.

use super::prelude::*;

keys! {
    "min.insync.replicas" Int "1" [AtLeast(1)] High ClusterWide
        "How many in-sync replicas a partition needs to accept records with acks=all. A partition with fewer replicas needs all of them." Implemented;
    "unclean.leader.election.enable" Boolean "false" [Any] High ClusterWide
        "Whether a replica that may lack committed records can become leader." Implemented;
    hidden "unclean.leader.election.interval.ms" Long "300000" [AtLeast(1)] Medium ReadOnly
        "How often unclean elections are tried." NoEffect("Ottla holds an unclean election as soon as it is allowed and needed.");
    hidden "ottla.drained" Boolean "false" [Any] Medium PerBroker
        "Whether the broker leads only partitions that no other broker can lead." Partly("It counts only if it is set at runtime, as `ottla cluster drain` does.");
    "auto.leader.rebalance.enable" Boolean "true" [Any] High ReadOnly
        "Whether leaderships go back to the preferred replicas by themselves." Implemented;
    "leader.imbalance.check.interval.seconds" Long "300" [AtLeast(1)] High ReadOnly
        "How often the controller looks for leaderships to hand back." Implemented;
    "num.replica.fetchers" Int "1" [AtLeast(1)] High ClusterWide
        "Threads that copy from each other broker." NoEffect("Each shard has its own fetchers for each leader.");
    "num.replica.alter.log.dirs.threads" Int null [Any] High ReadOnly
        "Threads that move replicas between directories." NoEffect("A directory takes part in one move at a time.");
    "ottla.replica.join.delay.max.ms" Long "30000" [Between(0, 86400000)] Medium ReadOnly
        "While a node copies old records, as after a restart, its replicas wait up to this time before they join an ISR. Otherwise producers would wait for its busy disk. A replica joins at once if the ISR has one member, or fewer than min.insync.replicas. 0 switches the delay off." Implemented;
    "replica.fetch.backoff.ms" Int "1000" [AtLeast(0)] Medium ReadOnly
        "How long a follower waits after a failed fetch." Partly("It is the longest pause. The first pauses are shorter.");
    "replica.fetch.max.bytes" Int "1048576" [AtLeast(0)] Medium ReadOnly
        "How much a follower asks for per partition. Three times as much can wait for its disk." Implemented;
    "replica.fetch.min.bytes" Int "1" [Any] High ReadOnly
        "How much a follower waits for." NoEffect("A follower gets records at once, because producers wait for it.");
    "replica.fetch.response.max.bytes" Int "10485760" [AtLeast(0)] Medium ReadOnly
        "The most that a follower asks for in all. It asks for less at first, and if the batches are tiny." Implemented;
    "replica.fetch.wait.max.ms" Int "500" [Any] High ReadOnly
        "How long a follower's fetch may wait." Implemented;
    "replica.high.watermark.checkpoint.interval.ms" Long "5000" [Any] High ReadOnly
        "How often high watermarks are noted on the disk." NoEffect(CHECKPOINT);
    "replica.lag.time.max.ms" Long "30000" [Any] High ReadOnly
        "How long a follower may lag before it leaves the in-sync replicas." Implemented;
    "replica.selector.class" String null [OneOf(&[crate::configs::broker::RACK_AWARE_SELECTOR])] Medium ReadOnly
        "Lets consumers read from a follower in their rack." Implemented;
    "replica.socket.receive.buffer.bytes" Int "65536" [Any] High ReadOnly
        "The receive buffer of a follower's socket." NoEffect("The operating system sizes the buffer.");
    "replica.socket.timeout.ms" Int "30000" [Any] High ReadOnly
        "How long a follower waits for a response." Implemented;
    "replication.quota.window.num" Int "11" [AtLeast(1)] Low ReadOnly
        "How many samples the replication quota is averaged over." NoEffect("The throttle averages over one second.");
    "replication.quota.window.size.seconds" Int "1" [AtLeast(1)] Low ReadOnly
        "The length of a sample of the replication quota." NoEffect("The throttle averages over one second.");
    "alter.log.dirs.replication.quota.window.num" Int "11" [AtLeast(1)] Low ReadOnly
        "How many samples the quota of moves between directories is averaged over." NoEffect("The throttle averages over one second.");
    "alter.log.dirs.replication.quota.window.size.seconds" Int "1" [AtLeast(1)] Low ReadOnly
        "The length of a sample of the quota of moves between directories." NoEffect("The throttle averages over one second.");
    hidden "leader.replication.throttled.rate" Long "9223372036854775807" [AtLeast(0)] Medium ClusterWide
        "Bytes a second that a leader may send for throttled replicas." Implemented;
    hidden "follower.replication.throttled.rate" Long "9223372036854775807" [AtLeast(0)] Medium ClusterWide
        "Bytes a second that a follower may fetch for throttled replicas." Implemented;
    hidden "replica.alter.log.dirs.io.max.bytes.per.second" Long "9223372036854775807" [AtLeast(0)] Medium ClusterWide
        "Bytes a second for moves between directories." Implemented;
    "broker.heartbeat.interval.ms" Int "2000" [Any] Medium ReadOnly
        "How often a broker tells the controller that it lives." Implemented;
    "broker.session.timeout.ms" Int "9000" [Any] Medium ReadOnly
        "After how long without a heartbeat, or with a disk that hangs, a broker is fenced." Implemented;
    "initial.broker.registration.timeout.ms" Int "60000" [Any] Medium ReadOnly
        "How long a starting broker tries to register." NoEffect("A node waits for its quorum without a limit, and logs why.");
    "controller.socket.timeout.ms" Int "30000" [Any] Medium ReadOnly
        "How long a broker waits for the controller's response." NoEffect("Ottla uses controller.quorum.request.timeout.ms and replica.socket.timeout.ms.");
}
