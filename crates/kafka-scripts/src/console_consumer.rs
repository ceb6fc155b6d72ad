//! `kafka-console-consumer.sh`

use std::io::Write as _;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use admin::arguments::key_value;
use admin::connect;
use admin::output::{self, Output, tell};
use anyhow::{Context as _, Result};
use bytes::Bytes;
use clap::Parser;
use client::{ConsumerRecord, Offset, OffsetSpec, Polled, Start, TopicPartition};
use env::{Either, race};
use env_tokio::Signals;

use super::client::{Brokers, Settings};
use super::reading::{Reader, new_group};
use super::{Script, ended_by, java, say, usage};

const DEFAULT_FORMATTER: &str = "org.apache.kafka.tools.consumer.DefaultMessageFormatter";

/// Print the records of a topic.
#[derive(Debug, Parser)]
pub(super) struct ConsoleConsumer {
    #[command(flatten)]
    brokers: Brokers,
    /// The topic.
    #[arg(long, required_unless_present = "include")]
    topic: Option<String>,
    /// Read the topics that match this regular expression.
    #[arg(long, value_name = "REGEX", conflicts_with_all = ["topic", "partition"])]
    include: Option<String>,
    /// Read only this partition, without a group.
    #[arg(long, value_name = "N", conflicts_with = "group")]
    partition: Option<i32>,
    /// Where to start in that partition: an offset, earliest or latest.
    #[arg(long, requires = "partition", conflicts_with = "from_beginning", value_parser = start)]
    offset: Option<Start>,
    /// Start at the beginning, unless the group has committed an offset.
    #[arg(long)]
    from_beginning: bool,
    /// The group. Without one, no offsets are committed.
    #[arg(long)]
    group: Option<String>,
    /// End after this many records.
    #[arg(long, value_name = "N", default_value_t = -1, hide_default_value = true)]
    max_messages: i64,
    /// End if no record comes for this long.
    #[arg(long, value_name = "MS", default_value_t = -1, hide_default_value = true)]
    timeout_ms: i64,
    /// read_committed or read_uncommitted.
    #[arg(long, value_name = "LEVEL")]
    isolation_level: Option<String>,
    /// A setting of the consumer. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    command_property: Vec<(String, String)>,
    /// What is printed: print.timestamp, print.partition, print.offset, print.headers, print.key, print.value,
    /// key.separator, line.separator, headers.separator, null.literal. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", value_parser = key_value)]
    formatter_property: Vec<(String, String)>,
    /// File with such properties.
    #[arg(long, value_name = "FILE")]
    formatter_config: Option<PathBuf>,
    /// Kafka's deserializer for String, Short, Integer, Long or Double.
    #[arg(long, value_name = "CLASS")]
    key_deserializer: Option<String>,
    /// The same for values.
    #[arg(long, value_name = "CLASS")]
    value_deserializer: Option<String>,
    /// Skip records that cannot be deserialized.
    #[arg(long)]
    skip_message_on_error: bool,
    /// Only the default formatter exists.
    #[arg(long, value_name = "CLASS", value_parser = [DEFAULT_FORMATTER])]
    formatter: Option<String>,
    #[arg(long, hide = true, value_parser = key_value, conflicts_with = "command_property")]
    consumer_property: Vec<(String, String)>,
    #[arg(
        long = "consumer.config",
        hide = true,
        conflicts_with = "command_config"
    )]
    consumer_config: Option<PathBuf>,
    #[arg(long, hide = true, value_parser = key_value, conflicts_with = "formatter_property")]
    property: Vec<(String, String)>,
}

fn start(text: &str) -> Result<Start, &'static str> {
    match (&*text.to_lowercase(), text.parse()) {
        ("earliest", _) => Ok(Start::Place(OffsetSpec::Earliest)),
        ("latest", _) => Ok(Start::Place(OffsetSpec::Latest)),
        (_, Ok(offset @ 0..)) => Ok(Start::Offset(Offset(offset), None)),
        _ => Err("write an offset, earliest or latest"),
    }
}

impl Script for ConsoleConsumer {
    const UNSUPPORTED: &[(&str, &str)] =
        &[("--enable-systest-events", "it is for Kafka's own tests")];

    fn run(self) -> Result<()> {
        for (is_used, old, new) in [
            (
                !self.consumer_property.is_empty(),
                "consumer-property",
                "command-property",
            ),
            (
                self.consumer_config.is_some(),
                "consumer.config",
                "command-config",
            ),
            (!self.property.is_empty(), "property", "formatter-property"),
        ] {
            if is_used {
                say!(
                    "Option --{old} is deprecated and will be removed in a future version. Use --{new} instead."
                );
            }
        }
        let (formatter, config) = (
            self.formatter()?,
            self.settings()?.config("console-consumer")?,
        );
        connect::run_with_signals(connect::WITH_HEARTBEATS, async |env, mut signals| {
            let (topic, include) = (self.topic.as_deref(), self.include.as_deref());
            let mut reader = match topic.zip(self.partition) {
                Some((topic, partition)) => {
                    let place = if self.from_beginning {
                        OffsetSpec::Earliest
                    } else {
                        OffsetSpec::Latest
                    };
                    let start = self.offset.unwrap_or(Start::Place(place));
                    Reader::of_partition(&env, config, TopicPartition::new(topic, partition), start)
                }
                None => Reader::in_group(&env, config, topic, include)?,
            };
            let (mut unprinted, mut count) = (Vec::new(), 0);
            let end = self
                .print(
                    &mut reader,
                    &formatter,
                    &mut signals,
                    &mut unprinted,
                    &mut count,
                )
                .await;
            let closed = race(reader.close(&unprinted), signals.next()).await;
            tell!("Processed a total of {count} messages");
            match closed {
                Either::First(closed) => end.and(closed.map_err(Into::into)),
                Either::Second(signal) => Err(ended_by(signal)),
            }
        })
    }
}

impl ConsoleConsumer {
    fn settings(&self) -> Result<Settings> {
        let file = self
            .brokers
            .command_config
            .as_ref()
            .or(self.consumer_config.as_ref());
        let properties = [&self.command_property[..], &self.consumer_property].concat();
        let mut settings = Settings::read(file.map(PathBuf::as_path), &properties)?;
        let earliest = self.from_beginning.then_some("earliest");
        for (option, key, value) in [
            ("--group", "group.id", self.group.as_deref()),
            ("--from-beginning", "auto.offset.reset", earliest),
        ] {
            if settings.get(key).zip(value).is_some_and(|(a, b)| a != b) {
                return Err(usage(format!("{option} contradicts the property {key}")));
            }
            settings.set(key, value);
        }
        if settings.get("group.id").is_none() {
            settings.set_default("group.id", &new_group("console-consumer"));
            settings.set_default("enable.auto.commit", "false");
        } else if self.partition.is_some() {
            return Err(usage(
                "--partition reads without a group, but the property group.id is set",
            ));
        }
        settings.set("bootstrap.servers", self.brokers.bootstrap_server.as_ref());
        settings.set("isolation.level", self.isolation_level.as_ref());
        Ok(settings)
    }

    fn formatter(&self) -> Result<Formatter> {
        let properties = [&self.formatter_property[..], &self.property].concat();
        let mut settings = Settings::read(self.formatter_config.as_deref(), &properties)?;
        settings.set("key.deserializer", self.key_deserializer.as_ref());
        settings.set("value.deserializer", self.value_deserializer.as_ref());
        settings.set_default("print.value", "true");
        let mut fields = Field::ALL.to_vec();
        fields.retain(|(key, _)| {
            settings
                .take(key)
                .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
        });
        let mut text =
            |key, default: &str| settings.take(key).unwrap_or_else(|| default.to_owned());
        let formatter = Formatter {
            fields: fields.into_iter().map(|(_, field)| field).collect(),
            field_separator: text("key.separator", "\t"),
            line_separator: text("line.separator", "\n"),
            headers_separator: text("headers.separator", ","),
            null: text("null.literal", "null"),
            key: deserializer(&text("key.deserializer", ""))?,
            value: deserializer(&text("value.deserializer", ""))?,
            header: deserializer(&text("headers.deserializer", ""))?,
        };
        settings.finish()?;
        Ok(formatter)
    }

    /// Leaves the records that it has got and not printed in `unprinted`.
    async fn print(
        &self,
        reader: &mut Reader,
        formatter: &Formatter,
        signals: &mut Signals,
        unprinted: &mut Vec<ConsumerRecord>,
        count: &mut u64,
    ) -> Result<()> {
        let count_max = u64::try_from(self.max_messages).unwrap_or(u64::MAX);
        let patience = u64::try_from(self.timeout_ms).map_or(Duration::MAX, Duration::from_millis);
        let (mut last_record, mut text) = (Instant::now(), Vec::new());
        while *count < count_max {
            let Some(left) = patience.checked_sub(last_record.elapsed()) else {
                tell!("No record has come for {} ms", self.timeout_ms);
                break;
            };
            *unprinted = match race(signals.next(), reader.poll(left)).await {
                Either::First(signal) => return Err(ended_by(signal)),
                Either::Second(polled) => match polled? {
                    Polled::Records(records) if !records.is_empty() => records,
                    _ => continue,
                },
            };
            let (mut taken, mut failure) = (0, Ok(()));
            text.clear();
            for record in unprinted
                .iter()
                .take(usize::try_from(count_max - *count).unwrap_or(usize::MAX))
            {
                let before = text.len();
                if let Err(error) = formatter.write(record, &mut text) {
                    text.truncate(before);
                    let error = error.context(format!("offset {} of {}", record.offset, record.at));
                    if !self.skip_message_on_error {
                        failure = Err(error);
                        break;
                    }
                    tell!("ERROR Skipping {error:#}");
                }
                taken += 1;
            }
            let mut out = output::stdout(Output::Table);
            out.write_all(&text).and_then(|()| out.flush())?;
            *count += unprinted.drain(..taken).len() as u64;
            failure?;
            last_record = Instant::now();
        }
        Ok(())
    }
}

struct Formatter {
    fields: Vec<Field>,
    field_separator: String,
    line_separator: String,
    headers_separator: String,
    null: String,
    key: Deserializer,
    value: Deserializer,
    header: Deserializer,
}

#[derive(Clone, Copy)]
enum Field {
    Timestamp,
    Partition,
    Offset,
    Delivery,
    Epoch,
    Headers,
    Key,
    Value,
}

impl Field {
    const ALL: [(&str, Field); 8] = [
        ("print.timestamp", Field::Timestamp),
        ("print.partition", Field::Partition),
        ("print.offset", Field::Offset),
        ("print.delivery", Field::Delivery),
        ("print.epoch", Field::Epoch),
        ("print.headers", Field::Headers),
        ("print.key", Field::Key),
        ("print.value", Field::Value),
    ];
}

/// Makes text of a number. It gives `None` if the bytes have the wrong size.
type Deserializer = Option<fn(&[u8]) -> Option<String>>;

fn deserializer(class: &str) -> Result<Deserializer> {
    Ok(Some(
        match class.trim_start_matches("org.apache.kafka.common.serialization.") {
            "" | "StringDeserializer" => return Ok(None),
            "ShortDeserializer" => |it| Some(i16::from_be_bytes(it.try_into().ok()?).to_string()),
            "IntegerDeserializer" => |it| Some(i32::from_be_bytes(it.try_into().ok()?).to_string()),
            "LongDeserializer" => |it| Some(i64::from_be_bytes(it.try_into().ok()?).to_string()),
            "DoubleDeserializer" => {
                |it| Some(java::double(f64::from_be_bytes(it.try_into().ok()?)))
            }
            _ => {
                return Err(usage(format!(
                    "Ottla does not support {class}: it cannot load Java classes"
                )));
            }
        },
    ))
}

impl Formatter {
    fn write(&self, record: &ConsumerRecord, out: &mut Vec<u8>) -> Result<()> {
        for (place, field) in self.fields.iter().enumerate() {
            match field {
                Field::Timestamp => {
                    write!(out, "{:?}:{}", record.timestamp_type, record.timestamp.0)?
                }
                Field::Partition => write!(out, "Partition:{}", record.at.partition)?,
                Field::Offset => write!(out, "Offset:{}", record.offset)?,
                Field::Delivery => write!(out, "Delivery:NOT_PRESENT")?,
                // Kafka's script drops the epoch before it prints.
                Field::Epoch => write!(out, "Epoch:NOT_PRESENT")?,
                Field::Headers if record.headers.is_empty() => write!(out, "NO_HEADERS")?,
                Field::Headers => {
                    for (place, header) in record.headers.iter().enumerate() {
                        let separator = if place > 0 {
                            &self.headers_separator
                        } else {
                            ""
                        };
                        write!(out, "{separator}{}:", String::from_utf8_lossy(&header.key))?;
                        self.write_bytes(header.value.as_ref(), self.header, out)?;
                    }
                }
                Field::Key => self.write_bytes(record.key.as_ref(), self.key, out)?,
                Field::Value => self.write_bytes(record.value.as_ref(), self.value, out)?,
            }
            let is_last = place + 1 == self.fields.len();
            out.extend(
                if is_last {
                    &self.line_separator
                } else {
                    &self.field_separator
                }
                .as_bytes(),
            );
        }
        Ok(())
    }

    fn write_bytes(
        &self,
        bytes: Option<&Bytes>,
        deserializer: Deserializer,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        match (bytes, deserializer) {
            (None, _) => out.extend(self.null.as_bytes()),
            (Some(bytes), None) => out.extend_from_slice(bytes),
            (Some(bytes), Some(number)) => {
                let wrong = || format!("the deserializer cannot read {} bytes", bytes.len());
                out.extend(number(bytes).with_context(wrong)?.as_bytes());
            }
        }
        Ok(())
    }
}
