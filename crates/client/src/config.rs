//! All options of a [`crate::Client`], and their names in Kafka's Java client.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use crate::{
    Acks, Assignor, ClientOptions, Codec, ConsumerOptions, Error, GroupOptions, GroupProtocol,
    Isolation, Partitioner, ProducerOptions, Reset, Result, Str, TransactionOptions,
};

/// With the consumer protocol, the coordinator decides these.
const CLASSIC_ONLY: [&str; 3] = [
    "session.timeout.ms",
    "heartbeat.interval.ms",
    "partition.assignment.strategy",
];

/// All options of a [`crate::Client`].
#[derive(Clone, Debug)]
pub struct Config {
    /// For all connections.
    pub client: ClientOptions,
    /// For producers, with or without transactions.
    pub producer: ProducerOptions,
    /// For transactional producers. [`crate::Client::transactional_producer`] sets the id.
    pub transaction: TransactionOptions,
    /// For consumers, with or without a group.
    pub consumer: ConsumerOptions,
    /// For members of groups. [`crate::Client::group`] sets the id.
    pub group: GroupOptions,
}

impl Config {
    /// The defaults, with the brokers in `bootstrap` (`host:port,host:port`).
    ///
    /// # Errors
    /// `bootstrap` is not valid.
    pub fn new(bootstrap: &str) -> Result<Config> {
        Ok(Config {
            client: ClientOptions::new(bootstrap)?,
            producer: ProducerOptions::default(),
            transaction: TransactionOptions::new(""),
            consumer: ConsumerOptions::default(),
            group: GroupOptions::new(""),
        })
    }

    /// Reads settings by the names of the Java client. [`crate::guide::from_java`] lists them.
    ///
    /// ```
    /// # use ottla_client::{Codec, Config};
    /// let config = Config::from_properties([
    ///     ("bootstrap.servers", "a:9092,b:9092"),
    ///     ("compression.type", "zstd"),
    /// ])?;
    /// assert_eq!(config.producer.codec, Codec::Zstd);
    /// # Ok::<(), ottla_client::Error>(())
    /// ```
    ///
    /// # Errors
    /// A value is invalid, settings contradict each other, or this client does not have a setting.
    pub fn from_properties(
        properties: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> Result<Config> {
        let mut properties: BTreeMap<String, String> = properties
            .into_iter()
            .map(|(name, value)| (name.into(), value.into()))
            .collect();
        let missing = || Error::Invalid("bootstrap.servers is missing".to_owned());
        let mut config = Config::new(&properties.remove("bootstrap.servers").ok_or_else(missing)?)?;
        // In the order of the names: `acks` and `auto.commit.interval.ms` come before the `enable.`
        // settings that override them.
        for (name, value) in &properties {
            // The message leaves out the value, which can be a secret.
            config
                .set(name, value.trim())
                .map_err(|why| Error::Invalid(format!("{name}: {why}")))?;
        }
        for name in CLASSIC_ONLY
            .into_iter()
            .filter(|name| properties.contains_key(*name))
        {
            config.need_protocol(name, GroupProtocol::Classic)?;
        }
        if config.group.server_assignor.is_some() {
            config.need_protocol("group.remote.assignor", GroupProtocol::Consumer)?;
        }
        Ok(config)
    }

    fn need_protocol(&mut self, name: &str, needed: GroupProtocol) -> Result<()> {
        if ![GroupProtocol::Newest, needed].contains(&self.group.protocol) {
            let text = format!("{name}: only for group.protocol={needed:?}");
            return Err(Error::Invalid(text.to_lowercase()));
        }
        self.group.protocol = needed;
        Ok(())
    }

    fn set(&mut self, name: &str, value: &str) -> Parsed<()> {
        let Config {
            client,
            producer,
            transaction,
            consumer,
            group,
        } = self;
        match name {
            "client.id" => client.client_id = value.to_owned(),
            "default.api.timeout.ms" => client.timeout = millis(value)?,
            "request.timeout.ms" => client.request_timeout = millis(value)?,
            "socket.connection.setup.timeout.ms" => client.connect_timeout = millis(value)?,
            "retry.backoff.ms" => client.backoff = millis(value)?,
            "retry.backoff.max.ms" => client.backoff_max = millis(value)?,
            "metadata.max.age.ms" => client.metadata_max_age = millis(value)?,

            "acks" => {
                producer.acks = choice(value, ACKS)?;
                producer.idempotent = producer.acks == Acks::All;
            }
            "enable.idempotence" => producer.idempotent = choice(value, FLAGS)?,
            "compression.type" => producer.codec = choice(value, CODECS)?,
            "partitioner" => producer.partitioner = choice(value, PARTITIONERS)?,
            "linger.ms" => producer.linger = millis(value)?,
            "batch.size" => producer.batch_bytes = number::<usize>(value)?.max(1),
            "max.request.size" => producer.request_bytes_max = number(value)?,
            "buffer.memory" => producer.buffer_bytes = number(value)?,
            "max.in.flight.requests.per.connection" => producer.in_flight_max = number(value)?,
            "delivery.timeout.ms" => producer.delivery_timeout = millis(value)?,
            "transactional.id" => transaction.transactional_id = Str::from(value),
            "transaction.timeout.ms" => transaction.timeout = millis(value)?,

            "isolation.level" => consumer.isolation = choice(value, ISOLATIONS)?,
            "auto.offset.reset" => {
                (consumer.reset, consumer.has_chosen_reset) = (choice(value, RESETS)?, true)
            }
            "fetch.max.wait.ms" => consumer.fetch_wait = millis(value)?,
            "fetch.min.bytes" => consumer.fetch_bytes_min = number(value)?,
            "fetch.max.bytes" => consumer.fetch_bytes_max = number(value)?,
            "max.partition.fetch.bytes" => consumer.partition_bytes_max = number(value)?,
            "max.poll.records" => {
                consumer.poll_records_max = number::<std::num::NonZeroUsize>(value)?.get()
            }
            "check.crcs" => consumer.check_crc = choice(value, FLAGS)?,
            "client.rack" => consumer.rack = value.to_owned(),

            "group.id" => group.group_id = Str::from(value),
            "group.instance.id" => group.instance_id = Some(Str::from(value)),
            "group.protocol" => group.protocol = choice(value, PROTOCOLS)?,
            "group.remote.assignor" => group.server_assignor = Some(Str::from(value)),
            "max.poll.interval.ms" => group.rebalance_timeout = millis(value)?,
            "session.timeout.ms" => group.session_timeout = millis(value)?,
            "heartbeat.interval.ms" => group.heartbeat_interval = millis(value)?,
            "partition.assignment.strategy" => {
                group.assignors = value.split(',').map(assignor).collect::<Parsed<_>>()?
            }
            "auto.commit.interval.ms" => group.auto_commit = Some(millis(value)?),
            "enable.auto.commit" => {
                let is_enabled = choice(value, FLAGS)?;
                group.auto_commit = group.auto_commit.filter(|_| is_enabled);
            }
            _ if ["security.", "ssl.", "sasl."]
                .iter()
                .any(|prefix| name.starts_with(prefix)) =>
            {
                return Err(
                    "give it to `ottla_pki::dialer`, and set `Config::client.security`".to_owned(),
                );
            }
            _ => {
                return Err(format!(
                    "this client has no such setting; {}",
                    instead(name)
                ));
            }
        }
        Ok(())
    }
}

/// What to do about a setting of another client.
fn instead(name: &str) -> &'static str {
    match name {
        _ if name.ends_with("serializer") => "use a `typed::TypedTopic`",
        "retries" | "message.timeout.ms" => "the producer tries until delivery.timeout.ms",
        "partitioner.class" => "use partitioner, or `Partitioner::custom`",
        "reconnect.backoff.ms" | "reconnect.backoff.max.ms" => "connections use retry.backoff.ms",
        "queue.buffering.max.ms" => "use linger.ms",
        "compression.codec" => "use compression.type",
        "fetch.wait.max.ms" => "use fetch.max.wait.ms",
        _ => "the page \"Coming from Java\" lists all",
    }
}

type Parsed<T> = std::result::Result<T, String>;
type Choices<T> = &'static [(&'static str, T)];

const FLAGS: Choices<bool> = &[("true", true), ("false", false)];
const ACKS: Choices<Acks> = &[
    ("all", Acks::All),
    ("-1", Acks::All),
    ("1", Acks::Leader),
    ("0", Acks::None),
];
const CODECS: Choices<Codec> = &[
    ("none", Codec::None),
    ("gzip", Codec::Gzip),
    ("snappy", Codec::Snappy),
    ("lz4", Codec::Lz4),
    ("zstd", Codec::Zstd),
];
/// The names in librdkafka. Those without `_random` would put all records without a key into one partition.
const PARTITIONERS: Choices<Partitioner> = &[
    ("murmur2_random", Partitioner::Murmur2),
    ("consistent_random", Partitioner::Crc32),
    ("fnv1a_random", Partitioner::Fnv1a),
];
const ISOLATIONS: Choices<Isolation> = &[
    ("read_uncommitted", Isolation::ReadUncommitted),
    ("read_committed", Isolation::ReadCommitted),
];
const RESETS: Choices<Reset> = &[
    ("earliest", Reset::Earliest),
    ("latest", Reset::Latest),
    ("none", Reset::Fail),
];
const PROTOCOLS: Choices<GroupProtocol> = &[
    ("consumer", GroupProtocol::Consumer),
    ("classic", GroupProtocol::Classic),
];
const ASSIGNORS: Choices<Assignor> = &[
    ("RangeAssignor", Assignor::Range),
    ("RoundRobinAssignor", Assignor::RoundRobin),
    ("CooperativeStickyAssignor", Assignor::CooperativeSticky),
];

fn choice<T: Clone>(value: &str, choices: Choices<T>) -> Parsed<T> {
    let found = choices
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(value));
    found.map(|(_, chosen)| chosen.clone()).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        format!("the value must be one of {}", names.join(", "))
    })
}

/// Accepts the name of Java's class, or the name in the protocol, as librdkafka does.
fn assignor(name: &str) -> Parsed<Assignor> {
    let name = name
        .trim()
        .trim_start_matches("org.apache.kafka.clients.consumer.");
    Assignor::from_name(name).map_or_else(|| choice(name, ASSIGNORS), Ok)
}

fn number<T: FromStr>(value: &str) -> Parsed<T> {
    let number = value.parse().ok().filter(|_| !value.starts_with('-'));
    number.ok_or_else(|| "the value is not a whole number, or is out of range".to_owned())
}

fn millis(value: &str) -> Parsed<Duration> {
    number::<u32>(value).map(|ms| Duration::from_millis(ms.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(settings: &str) -> Result<Config> {
        let pairs = settings.split(' ').filter_map(|pair| pair.split_once('='));
        Config::from_properties(pairs.chain([("bootstrap.servers", "a")]))
    }

    #[test]
    fn settings_that_depend_on_each_other() {
        assert!(!read("acks=1").unwrap().producer.idempotent);
        assert!(
            !read("enable.idempotence=false acks=all")
                .unwrap()
                .producer
                .idempotent
        );
        let group = |settings| read(settings).unwrap().group;
        assert_eq!(
            group("enable.auto.commit=false auto.commit.interval.ms=7").auto_commit,
            None
        );
        assert_eq!(
            group("session.timeout.ms=6000").protocol,
            GroupProtocol::Classic
        );
        assert_eq!(
            group("group.remote.assignor=range").protocol,
            GroupProtocol::Consumer
        );
    }

    #[test]
    fn nothing_is_ignored() {
        for (settings, message) in [
            ("acks=2", "acks: the value must be one of all, -1, 1, 0"),
            ("fetch.min.bytes=-1", "out of range"),
            ("max.poll.records=0", "out of range"),
            ("key.serializer=x", "`typed::TypedTopic`"),
            (
                "group.protocol=CONSUMER session.timeout.ms=1",
                "only for group.protocol=classic",
            ),
        ] {
            let error = read(settings).unwrap_err().to_string();
            assert!(error.ends_with(message), "{error}");
        }
    }

    #[test]
    fn the_guide_has_the_real_defaults() {
        let defaults = Config::new("a").unwrap();
        let table = include_str!("../guide/from-java.md")
            .split("| Setting | Default |")
            .nth(1)
            .unwrap();
        let rows: Vec<&str> = table
            .lines()
            .skip(2)
            .take_while(|row| !row.is_empty())
            .collect();
        assert!(rows.len() > 25);
        for row in rows {
            let cells: Vec<&str> = row
                .split('|')
                .map(|cell| cell.trim_matches([' ', '`']))
                .collect();
            let mut config = defaults.clone();
            config.set(cells[1], cells[2]).unwrap();
            config.consumer.has_chosen_reset = false;
            assert_eq!(format!("{config:?}"), format!("{defaults:?}"), "{row}");
        }
    }
}
