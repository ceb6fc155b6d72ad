//! Broker keys: the node itself: identity, roles, topics it makes, where configuration comes from.

use super::prelude::*;

keys! {
    "node.id" Int required [AtLeast(0)] High ReadOnly
        "The node's id, unique in the cluster." Implemented;
    "broker.id" Int "-1" [Any] High ReadOnly
        "An older name of node.id." Implemented;
    "broker.rack" String null [Any] Medium ReadOnly
        "The rack or zone of the broker, told to clients." Implemented;
    "process.roles" List required [ListOf(&["broker", "controller"])] High ReadOnly
        "What the node is: broker, controller or both." Implemented;
    hidden "ottla.http.listener" String null [Any] Medium ReadOnly
        "HOST:PORT for metrics, probes and the console, or `off`. If it is not set, the node takes the first free port from 127.0.0.1:9404 on." Implemented;
    hidden "ottla.http.hosts" List "" [Any] Medium ReadOnly
        "Further names under which the HTTP port and a schema registry without a login can be reached. IP addresses, localhost, the name of the machine and the hosts of the listeners always work." Implemented;
    hidden "ottla.metrics.token" Password null [Any] Medium ReadOnly
        "The bearer token with which Prometheus gets the metrics that name topics, groups and users, if clients need a login or rights to see those names." Implemented;
    hidden "ottla.links.dir" String null [NonEmpty] Medium ReadOnly
        "The directory with a client file NAME.properties for each link: the address of its source, and its TLS and SASL settings. The default is the directory `links` beside the configuration file." Implemented;
    hidden "ottla.schemas.listener" String null [Any] Medium ReadOnly
        "HOST:PORT for the schema registry, or https://HOST:PORT with the key store in ssl.keystore.location. If it is not set, or `off`, the node runs no registry." Implemented;
    hidden "ottla.log.level" String "info" [Any] Low ReadOnly
        "What the node logs: a level, or levels of modules such as info,ottla_broker=debug. The option --log takes precedence. SIGHUP reads it again." Implemented;
    hidden "ottla.shutdown.wait.ms" Long "0" [AtLeast(0)] Low ClusterWide
        "For how long a node goes on serving after SIGTERM while another node is down or catching up. With 0, and after SIGINT, it stops at once." Implemented;
    hidden "ottla.flight.recorder.bytes" Long "0" [AtLeast(0)] Low ReadOnly
        "Memory in which the node keeps the newest steps of its replicas, for `ottla sim replay`. It writes them to a file after a failed assertion, when it stops, and at SIGUSR1. 0 switches this off." Implemented;
    hidden "ottla.console.mode" String "on" [OneOf(&["on", "read-only", "off"])] Medium ReadOnly
        "Whether the HTTP port has the console, and whether its users can change anything." Implemented;
    hidden "ottla.console.hosts" List "" [Any] Medium ReadOnly
        "The names under which browsers on other machines may open the console. They need HTTPS and authentication." Implemented;
    "auto.create.topics.enable" Boolean "true" [Any] High ReadOnly
        "Whether a topic is created when a client asks for it and it does not exist." Implemented;
    "ottla.auto.create.max.partitions.per.broker" Int "10000" [AtLeast(0)] Low ReadOnly
        "No topic is created on first use while the cluster has so many partitions for each of its brokers. CreateTopics still works. Kafka has no such limit." Implemented;
    "delete.topic.enable" Boolean "true" [Any] High ReadOnly
        "Whether topics can be deleted." Implemented;
    "num.partitions" Int "1" [AtLeast(1)] Medium ReadOnly
        "The number of partitions of a new topic, if the request does not name one." Implemented;
    "default.replication.factor" Int "1" [Any] Medium ReadOnly
        "The replication factor of a new topic, if the request does not name one. If it is not set, Ottla takes 3, or the number of brokers in a smaller cluster." Implemented;
    "create.topic.policy.class.name" Class null [Any] Low ReadOnly
        "A Java class that may refuse new topics." Refused(JVM);
    "alter.config.policy.class.name" Class null [Any] Low ReadOnly
        "A Java class that may refuse changes of configuration." Refused(JVM);
    "config.providers" List "" [Any] Low ReadOnly
        "The names of the providers that replace placeholders such as ${env:NAME} or ${file:PATH:KEY} in values." Partly("Ottla has Kafka's FileConfigProvider, DirectoryConfigProvider and EnvVarConfigProvider, for the configuration of a node.");
    "metric.reporters" List "org.apache.kafka.common.metrics.JmxReporter" [Any] Low ClusterWide
        "Java classes that are told of metrics." NoEffect(REPORTERS);
    "metrics.num.samples" Int "2" [AtLeast(1)] Low ReadOnly
        "How many samples a metric is averaged over." NoEffect(METRICS);
    "metrics.recording.level" String "INFO" [Any] Low ReadOnly
        "How detailed metrics are." NoEffect(METRICS);
    "metrics.sample.window.ms" Long "30000" [AtLeast(1)] Low ReadOnly
        "The length of a metric's sample." NoEffect(METRICS);
    "kafka.metrics.reporters" List "" [Any] Low ReadOnly
        "Java classes that are told of the older kind of metrics." NoEffect(REPORTERS);
    "kafka.metrics.polling.interval.secs" Int "10" [AtLeast(1)] Low ReadOnly
        "How often the classes of kafka.metrics.reporters are called." NoEffect(METRICS);
    "controlled.shutdown.enable" Boolean "true" [Any] Medium ReadOnly
        "Whether a stopping broker hands its leaderships over first." Implemented;
    hidden "server.max.startup.time.ms" Long "9223372036854775807" [AtLeast(0)] Medium ReadOnly
        "How long starting may take before it counts as failed." NoEffect("Ottla has no such limit.");
    hidden "unstable.feature.versions.enable" Boolean "false" [Any] High ReadOnly
        "Whether feature levels that may still change can be finalised." NoEffect("Ottla finalises only levels that will not change.");
}
