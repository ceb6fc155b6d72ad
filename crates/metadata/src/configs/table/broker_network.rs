//! Broker keys: listeners, connections, sockets, request limits.

use super::prelude::*;

keys! {
    "listeners" List "PLAINTEXT://:9092" [Any] High ReadOnly
        "The addresses on which the broker listens, as LISTENER://host:port, separated by commas. An empty host means all addresses of the machine." Implemented;
    "advertised.listeners" List null [Any] High ReadOnly
        "The addresses that the broker gives to clients. By default each client gets the address that it has connected to." Implemented;
    "listener.security.protocol.map" String "SASL_SSL:SASL_SSL,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT" [Any] Low ReadOnly
        "Which security protocol each listener name stands for." Implemented;
    "inter.broker.listener.name" String null [Any] Medium ReadOnly
        "The listener that brokers use among themselves." Implemented;
    "security.inter.broker.protocol" String "PLAINTEXT" [OneOf(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"])] Medium ReadOnly
        "The security protocol that brokers use among themselves." Implemented;
    "early.start.listeners" List null [Any] High ReadOnly
        "Listeners that open before the broker has finished starting." NoEffect("All listeners open at once, and serve clients when the broker is ready.");
    "controller.listener.names" List required [Any] High ReadOnly
        "The listeners on which the controller is reached." Partly(CONTROLLERS);
    "connections.max.idle.ms" Long "600000" [Any] Medium ReadOnly
        "How long a connection may be idle before the broker closes it." Implemented;
    "max.connections" Int "2147483647" [AtLeast(0)] Medium ClusterWide
        "How many connections the broker accepts in all; at most half of the files that the process may have open, which is also the default." Implemented;
    "max.connections.per.ip" Int "2147483647" [AtLeast(0)] Medium ClusterWide
        "How many connections the broker accepts from one address." Implemented;
    "max.connections.per.ip.overrides" String "" [Any] Medium ClusterWide
        "Exceptions to max.connections.per.ip, as address:number." Implemented;
    "max.connection.creation.rate" Int "2147483647" [AtLeast(0)] Medium ClusterWide
        "How many connections a second the broker accepts." Partly("A listener that other nodes use closes further connections of clients, and does not delay them.");
    "connection.failed.authentication.delay.ms" Int "100" [AtLeast(0)] Low ReadOnly
        "How long the broker waits before it closes a connection whose authentication has failed." Implemented;
    "connections.max.reauth.ms" Long "0" [Any] Medium ReadOnly
        "After how long a SASL connection has to reauthenticate." Implemented;
    "socket.listen.backlog.size" Int "50" [AtLeast(1)] Medium ReadOnly
        "How many connections may wait to be accepted." NoEffect("Ottla always asks for a long queue.");
    "socket.receive.buffer.bytes" Int "102400" [Any] High ReadOnly
        "The receive buffer of each accepted connection, in bytes. With -1, or if it is not set, the operating system sizes it." Implemented;
    "socket.send.buffer.bytes" Int "102400" [Any] High ReadOnly
        "The send buffer of each accepted connection, in bytes. With -1, or if it is not set, a peer on the same machine gets 512 KiB, and the operating system sizes the others." Implemented;
    "max.decompressed.message.bytes" Int "134217728" [AtLeast(1)] Medium ReadOnly
        "The largest size that a compressed batch may have after decompression." Implemented;
    "socket.request.max.bytes" Int "104857600" [AtLeast(1)] High ReadOnly
        "The largest request that a connection may send." Implemented;
    "socket.connection.setup.timeout.ms" Long "10000" [Any] Medium ReadOnly
        "How long to wait for a connection to another node at first." NoEffect("Ottla waits at most five seconds for a connection.");
    "socket.connection.setup.timeout.max.ms" Long "30000" [Any] Medium ReadOnly
        "How long to wait for a connection to another node at most." NoEffect("Ottla waits at most five seconds for a connection.");
    "queued.max.requests" Int "500" [AtLeast(1)] High ReadOnly
        "How many requests may wait for a thread." NoEffect("Ottla limits the size of queued requests, not their number.");
    "queued.max.request.bytes" Long "-1" [Any] Medium ReadOnly
        "How much memory requests and their responses may use at a time, in bytes, over all clients. Each connection may use 32 KiB more. -1 means a quarter of the memory that the process may use." Implemented;
    "request.timeout.ms" Int "30000" [Any] High ReadOnly
        "How long the broker waits for the response of another node." NoEffect("Ottla uses controller.quorum.request.timeout.ms and replica.socket.timeout.ms.");
    "max.request.partition.size.limit" Int "2000" [AtLeast(1)] Medium ReadOnly
        "How many partitions one DescribeTopicPartitions response holds at most." NoEffect("A page holds 2,000 partitions at most.");
    "num.network.threads" Int "3" [AtLeast(1)] High ClusterWide
        "Threads that read and write the network." NoEffect(THREADS);
    "num.io.threads" Int "8" [AtLeast(1)] High ClusterWide
        "Threads that serve requests." NoEffect(THREADS);
    "background.threads" Int "10" [AtLeast(1)] High ClusterWide
        "Threads for background work." NoEffect(THREADS);
    "fetch.max.bytes" Int "57671680" [AtLeast(1024)] Medium ReadOnly
        "The largest response to a fetch." Implemented;
    "max.incremental.fetch.session.cache.slots" Int "1000" [AtLeast(0)] Medium ReadOnly
        "How many incremental fetch sessions the broker keeps for consumers. Followers have as many for each core." Implemented;
    "fetch.purgatory.purge.interval.requests" Int "1000" [Any] Medium ReadOnly
        "How often, in requests, finished waiting fetches are swept away." NoEffect(PURGATORY);
    "producer.purgatory.purge.interval.requests" Int "1000" [Any] Medium ReadOnly
        "How often, in requests, finished waiting produce requests are swept away." NoEffect(PURGATORY);
    "delete.records.purgatory.purge.interval.requests" Int "1" [Any] Medium ReadOnly
        "How often, in requests, finished waiting DeleteRecords requests are swept away." NoEffect(PURGATORY);
    "share.fetch.purgatory.purge.interval.requests" Int "1000" [Any] Medium ReadOnly
        "How often, in requests, finished waiting share fetches are swept away." NoEffect(PURGATORY);
    "telemetry.max.bytes" Int "1048576" [AtLeast(1)] Low ReadOnly
        "The largest metrics push that a client may send, before and after decompression." Implemented;
    "client.quota.callback.class" Class null [Any] Low ReadOnly
        "A Java class that decides quotas." Refused(JVM);
    "quota.window.num" Int "11" [AtLeast(1)] Low ReadOnly
        "How many samples a client quota is averaged over." Implemented;
    "quota.window.size.seconds" Int "1" [AtLeast(1)] Low ReadOnly
        "The length of a client quota's sample." Implemented;
    "controller.quota.window.num" Int "11" [AtLeast(1)] Low ReadOnly
        "How many samples the quota of topic changes is averaged over." Implemented;
    "controller.quota.window.size.seconds" Int "1" [AtLeast(1)] Low ReadOnly
        "The length of a sample of the quota of topic changes." Implemented;
    hidden "unstable.api.versions.enable" Boolean "false" [Any] High ReadOnly
        "Whether API versions that may still change are offered." NoEffect("Ottla offers only versions that will not change.");
}
