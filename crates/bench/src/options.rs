//! The options that workloads share.

use std::path::PathBuf;
use std::time::Duration;

use admin::arguments::{Compression, key_value};
use admin::{completion, connect, when};
use clap::{Args, ValueEnum, value_parser};

const TOPIC: &str = "Topic";
const RECORDS: &str = "Records";
const MEASUREMENT: &str = "Measurement";

const RECORD_SIZE: &str = "1KiB";
pub(super) const CONNECTIONS_MAX: i64 = 1_000_000;

#[derive(Debug, Args)]
pub(super) struct Common {
    /// How long to measure.
    #[arg(short, long, default_value = "10s", value_name = "DURATION", value_parser = connect::timeout, help_heading = MEASUREMENT)]
    pub duration: Duration,
    /// How long the load runs before it is measured [default: a fifth of --duration, at most 10s].
    #[arg(long, value_name = "DURATION", value_parser = duration, help_heading = MEASUREMENT)]
    warm_up: Option<Duration>,
    /// Processes of the brokers on this machine, to measure their CPU time and memory.
    #[arg(long, value_name = "PID,...", value_delimiter = ',', help_heading = MEASUREMENT)]
    pub pid: Vec<u32>,
    /// Name of this run in comparisons and charts.
    #[arg(long, value_name = "TEXT", help_heading = MEASUREMENT)]
    pub label: Option<String>,
    /// Also write a page with charts.
    #[arg(long, value_name = "FILE", help_heading = MEASUREMENT)]
    pub html: Option<PathBuf>,

    /// Use this topic, which must exist, and leave it there. Test records that the run writes stay in it [default: a new
    /// topic, which is deleted afterwards].
    #[arg(
        long,
        conflicts_with_all = ["partitions", "replication_factor", "config", "keep"],
        add = completion::topics(),
        help_heading = TOPIC
    )]
    pub topic: Option<String>,
    /// Partitions of the new topic [default: 4; for rebalance: one for each member].
    #[arg(short, long, value_name = "N", value_parser = value_parser!(i32).range(1..), help_heading = TOPIC)]
    pub partitions: Option<i32>,
    /// Replicas of each partition [default: the broker's `default.replication.factor`].
    #[arg(short, long, value_name = "N", value_parser = value_parser!(i16).range(1..), help_heading = TOPIC)]
    pub replication_factor: Option<i16>,
    /// A setting of the new topic. Can be given several times.
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = key_value, help_heading = TOPIC)]
    pub config: Vec<(String, String)>,
    /// Do not delete the new topic.
    #[arg(long, help_heading = TOPIC)]
    pub keep: bool,
}

impl Common {
    pub fn warm_up(&self) -> Duration {
        let usual = (self.duration / 5).min(Duration::from_secs(10));
        self.warm_up.unwrap_or(usual)
    }
}

#[derive(Debug, Args)]
pub(super) struct Records {
    /// Size of the value of a record.
    #[arg(long, default_value = RECORD_SIZE, value_name = "SIZE", value_parser = size, help_heading = RECORDS)]
    pub record_size: u64,
    /// Records in a request [default: as many as fit into 64 KiB; with a rate: those that are due on a connection in
    /// 1 ms; for txn: 1].
    #[arg(long, value_name = "N", value_parser = record_count, help_heading = RECORDS)]
    pub batch: Option<u32>,
    /// Compression of the batches.
    #[arg(short = 'z', long, value_enum, default_value_t, value_name = "CODEC", help_heading = RECORDS)]
    pub compression: Compression,
}

impl Records {
    pub fn are_default(&self) -> bool {
        size(RECORD_SIZE) == Ok(self.record_size)
            && self.batch.is_none()
            && matches!(self.compression, Compression::None)
    }
}

#[derive(Debug, Args)]
pub(super) struct Producers {
    /// Connections that produce. Each leader gets at least one.
    #[arg(long, default_value_t = 4, value_name = "N", value_parser = value_parser!(u32).range(1..=CONNECTIONS_MAX))]
    pub connections: u32,
    /// Requests that a connection sends without waiting for a response [default: 5; with a rate: 100].
    #[arg(long, value_name = "N", value_parser = value_parser!(u16).range(1..))]
    pub in_flight: Option<u16>,
    /// Who must have a record before the broker responds: the leader, or all replicas in sync.
    #[arg(long, value_enum, default_value = "all", allow_negative_numbers = true)]
    pub acks: Acks,
}

/// Without answers (acks=0) there is nothing to measure.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum Acks {
    #[value(name = "1", alias = "leader")]
    Leader = 1,
    #[value(alias = "-1")]
    All = -1,
}

fn duration(text: &str) -> Result<Duration, String> {
    when::duration_ms(text).map(|ms| Duration::from_millis(ms.unsigned_abs()))
}

/// Records per second. `None` is as many as possible.
pub(super) type Rate = Option<u32>;

/// Kafka's tool takes -1 for no limit.
pub(super) fn rate(text: &str) -> Result<Rate, &'static str> {
    match text.parse() {
        Ok(rate @ 1..) => Ok(Some(rate)),
        _ if text == "-1" => Ok(None),
        _ => Err("write a number of records above zero, or -1 for as many as possible"),
    }
}

fn record_count(text: &str) -> Result<u32, &'static str> {
    let count = text.parse().ok().filter(|count| *count > 0);
    count.ok_or("write a number of records above zero, not a size in bytes")
}

/// Parses `100`, `100B`, `64KiB` or `4GB`.
pub(super) fn size(text: &str) -> Result<u64, String> {
    // `1K` can mean 1000 or 1024, and the library cuts off fractions and saturates.
    let is_exact = !text.contains('.') && text.ends_with(|it| matches!(it, '0'..='9' | 'b' | 'B'));
    let bytes = text.parse().ok().map(|it: bytesize::ByteSize| it.0);
    let bytes = bytes.filter(|it| is_exact && (1..u64::MAX).contains(it));
    bytes.ok_or_else(|| "write a size above zero, such as 100, 64KiB, 256MiB or 4GB".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes() {
        let good = ["100", "7B", "2KiB", "2kb", "4GB"].map(size);
        assert_eq!(good, [100, 7, 2048, 2000, 4_000_000_000].map(Ok));
        for bad in ["", "0", "KiB", "1.5MiB", "-1", "1K", "99999999999GiB"] {
            assert!(size(bad).is_err(), "{bad}");
        }
    }
}
