//! Compares the table of settings with the keys of Apache Kafka 4.3.1.

use std::collections::BTreeMap;

use ottla_metadata::configs::{self, ConfigKey, Importance, Scope, Status, Update};

const LIST: &str = include_str!("data/kafka-4.3.1-keys.tsv");

struct Row {
    scope: Scope,
    fields: Vec<&'static str>,
}

fn rows() -> Vec<Row> {
    (LIST.lines())
        .filter(|line| !line.starts_with('#'))
        .map(|line| {
            let mut fields: Vec<&str> = line.split('\t').collect();
            let scope = match fields.remove(0) {
                "broker" => Scope::Broker,
                "topic" => Scope::Topic,
                "group" => Scope::Group,
                "client-metrics" => Scope::ClientMetrics,
                other => panic!("no scope: {other}"),
            };
            Row { scope, fields }
        })
        .collect()
}

/// Ottla's own keys, and keys that are missing in Kafka's list.
const NOT_IN_KAFKAS_LIST: &[&str] = &[
    "ottla.console.hosts",
    "ottla.console.mode",
    "ottla.data.marks.dir",
    "ottla.drained",
    "ottla.auto.create.max.partitions.per.broker",
    "ottla.durability",
    "ottla.disk.direct",
    "ottla.disk.reserve.bytes",
    "ottla.client.state.bytes",
    "ottla.client.state.trim.before",
    "ottla.disk.threads",
    "ottla.diskless.buffer.bytes",
    "ottla.diskless.fallback",
    "ottla.diskless.upload.bytes",
    "ottla.diskless.upload.interval.ms",
    "ottla.diskless.upload.timeout.ms",
    "ottla.flight.recorder.bytes",
    "ottla.http.hosts",
    "ottla.http.listener",
    "ottla.disk.journal.bytes",
    "ottla.disk.journal.copies",
    "ottla.disk.journal.dir",
    "ottla.disk.journal.max.bytes",
    "ottla.links.dir",
    "ottla.log.cache.bytes",
    "ottla.log.level",
    "ottla.metrics.token",
    "ottla.objects.adopt",
    "ottla.objects.cache.bytes",
    "ottla.objects.chunk.bytes",
    "ottla.objects.chunk.ms",
    "ottla.objects.credentials",
    "ottla.objects.request.timeout.ms",
    "ottla.objects.snapshot.interval.ms",
    "ottla.objects.snapshot.retention.ms",
    "ottla.objects.sweep.interval.ms",
    "ottla.objects.url",
    "ottla.objects.tier.new.topics",
    "ottla.replica.join.delay.max.ms",
    "ottla.schema.validation",
    "ottla.schemas.listener",
    "ottla.security.strict",
    "ottla.sealed.by",
    "ottla.share.backoff.max.ms",
    "ottla.share.backoff.ms",
    "ottla.share.delay.ms",
    "ottla.share.not.before.header",
    "ottla.share.order",
    "ottla.shutdown.wait.ms",
    "ottla.trust.compressed.batches",
    // Kafka's authorizer reads these.
    "super.users",
    "allow.everyone.if.no.acl.found",
    // From a later Kafka.
    "max.decompressed.message.bytes",
    "diskless.enable",
    "remote.copy.lag.bytes",
    "remote.copy.lag.ms",
    "errors.deadletterqueue.auto.create.topics.enable",
    "errors.deadletterqueue.copy.record.enable",
    "errors.deadletterqueue.group.enable",
    "errors.deadletterqueue.topic.name",
    "errors.deadletterqueue.topic.name.prefix",
    // Kafka knows these only at runtime.
    "leader.replication.throttled.rate",
    "follower.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];

/// Kafka can change these at runtime. Ottla reads them only at the start.
const READ_AT_START: &[&str] = &[
    "config.providers",
    "listener.security.protocol.map",
    "listeners",
    "ssl.cipher.suites",
    "ssl.client.auth",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.key.password",
    "ssl.keystore.password",
    "ssl.truststore.password",
    "ssl.keystore.type",
    "ssl.truststore.type",
    "sasl.enabled.mechanisms",
    "sasl.jaas.config",
    "sasl.mechanism.inter.broker.protocol",
];

fn described(key: &ConfigKey) -> Vec<String> {
    let default = match key.default {
        Some(default) => default.to_owned(),
        None if key.is_required => "!".to_owned(),
        None => "-".to_owned(),
    };
    let importance = match key.importance {
        Importance::High => "HIGH",
        Importance::Medium => "MEDIUM",
        Importance::Low => "LOW",
    };
    vec![
        key.name.to_owned(),
        key.kind.to_string(),
        default,
        key.valid.to_string(),
        importance.to_owned(),
    ]
}

#[test]
fn every_key_of_kafka_is_there_as_it_is_there() {
    let rows = rows();
    assert_eq!(rows.len(), 414);
    for row in rows {
        let name = row.fields[0];
        let key = configs::find(row.scope, name).unwrap_or_else(|| panic!("{name} is missing"));
        let mut kafka: Vec<String> = row.fields[..5].iter().map(|f| (*f).to_owned()).collect();
        match name {
            // Kafka's default is a temporary directory.
            "log.dir" => kafka[2] = "data".to_owned(),
            // Ottla cannot load other classes.
            "replica.selector.class" => {
                kafka[3] = "[org.apache.kafka.common.replica.RackAwareReplicaSelector]".to_owned()
            }
            // Kafka describes these ranges in other words, or not at all.
            "group.consumer.assignors" => kafka[3] = key.valid.to_string(),
            "authorizer.class.name" => kafka[3] = String::new(),
            "controller.quorum.voters" | "controller.quorum.bootstrap.servers" => {
                kafka[3] = String::new();
            }
            _ => {}
        }
        assert_eq!(described(key), kafka, "{name}");
        let [listed, update, sensitive] = row.fields[5..] else {
            panic!("{name}: {:?}", row.fields)
        };
        assert_eq!(key.is_listed, listed == "listed", "{name}");
        if key.is_listed {
            // Keys that Ottla reads only at the start must say so.
            let is_read_at_start = READ_AT_START.contains(&name);
            assert_eq!(
                key.update == Update::ReadOnly,
                update == "ro" || is_read_at_start,
                "{name}"
            );
            assert_eq!(key.is_sensitive(), sensitive == "sensitive", "{name}");
        }
    }
}

#[test]
fn there_is_no_key_that_kafka_lacks_but_our_own() {
    let known: BTreeMap<(Scope, &str), ()> = rows()
        .iter()
        .map(|row| ((row.scope, row.fields[0]), ()))
        .collect();
    for scope in [
        Scope::Broker,
        Scope::Topic,
        Scope::Group,
        Scope::ClientMetrics,
    ] {
        for key in configs::keys(scope) {
            let is_kafkas = known.contains_key(&(scope, key.name));
            assert_ne!(
                is_kafkas,
                NOT_IN_KAFKAS_LIST.contains(&key.name),
                "{}",
                key.name
            );
        }
    }
}

#[test]
fn names_are_sorted_and_found_and_documented() {
    for scope in [
        Scope::Broker,
        Scope::Topic,
        Scope::Group,
        Scope::ClientMetrics,
    ] {
        let keys = configs::keys(scope);
        assert!(keys.windows(2).all(|pair| pair[0].name < pair[1].name));
        for key in keys {
            assert_eq!(configs::find(scope, key.name), Some(*key));
            assert!(
                key.doc.ends_with(['.', ';']) && key.doc.len() > 10,
                "{}: {}",
                key.name,
                key.doc
            );
            if let Status::NoEffect(why) | Status::Refused(why) = key.status {
                assert!(why.ends_with('.'), "{}: {why}", key.name);
            }
        }
    }
    assert_eq!(configs::find(Scope::Topic, "no.such.key"), None);
}

#[test]
fn defaults_are_valid() {
    for scope in [
        Scope::Broker,
        Scope::Topic,
        Scope::Group,
        Scope::ClientMetrics,
    ] {
        for key in configs::keys(scope) {
            if let Some(default) = key.default {
                assert!(
                    key.parse(default).is_ok(),
                    "{}: {:?}",
                    key.name,
                    key.parse(default)
                );
            }
        }
    }
}
