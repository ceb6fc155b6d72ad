//! The workloads. Each has a topic, which is deleted afterwards.

use std::time::Duration;

use anyhow::Result;

use crate::groups::Protocol;
use crate::peer::{Kind, Peer};
use crate::rounds::block_on;
use crate::usage::Usage;
use crate::{admin, fetch, groups, produce, steady, transactions};

/// When a record is acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Durability {
    /// When the broker has written it to the page cache: acks=1.
    Written,
    /// With acks=all and default settings: Ottla has synced it to disk, Kafka has written it to the
    /// page cache.
    Default,
    /// When all replicas of both have written it: acks=all, and ottla.durability=replicated for Ottla.
    Replicated,
    /// When both have synced it to disk: acks=all, and flush.messages=1 for Kafka.
    Synced,
}

/// The load of the producers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    /// The size of a record value.
    pub(crate) record_bytes: usize,
    /// The size of a batch. If it is less than two records, a batch has one record.
    pub(crate) batch_bytes: usize,
    pub(crate) partitions: i32,
    pub(crate) connections: usize,
    /// Requests in flight per connection.
    pub(crate) in_flight: usize,
}

/// What a workload does.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Load {
    /// Sends requests as fast as the broker answers.
    Produce(Shape),
    /// Sends requests at a fixed rate.
    Steady { shape: Shape, per_second: u32 },
    /// One connection reads `bytes` repeatedly, 1 MiB of each partition at a time.
    Fetch { shape: Shape, bytes: usize },
    /// One connection reads `bytes` once, right after they were produced.
    ReadBack { shape: Shape, bytes: usize },
    /// Each connection commits one batch after the other.
    Transactions(Shape),
    /// In each round, one of so many members leaves, and a new one joins.
    Group(Protocol, i32),
}

/// A workload.
#[derive(Debug)]
pub(crate) struct Row {
    pub(crate) name: &'static str,
    pub(crate) what: &'static str,
    pub(crate) durability: Durability,
    pub(crate) load: Load,
}

const BULK: Shape = Shape {
    record_bytes: 1024,
    batch_bytes: 64 << 10,
    partitions: 4,
    connections: 4,
    in_flight: 5,
};

const ONE_BY_ONE: Shape = Shape {
    record_bytes: 1024,
    batch_bytes: 0,
    partitions: 1,
    connections: 1,
    in_flight: 1,
};

const SMALL: Shape = Shape {
    record_bytes: 100,
    partitions: 4,
    connections: 10,
    in_flight: 5,
    ..ONE_BY_ONE
};

/// A very small load, to measure the latency.
const LIGHT: Load = Load::Steady {
    shape: Shape {
        connections: 10,
        partitions: 4,
        ..ONE_BY_ONE
    },
    per_second: 500,
};

pub(crate) static ROWS: &[Row] = &[
    Row {
        name: "produce-1k",
        what: "1 KiB records, 64 KiB batches, 4 partitions, 4 connections x 5, acks=1",
        durability: Durability::Written,
        load: Load::Produce(BULK),
    },
    Row {
        name: "produce-100b",
        what: "100 B records, 64 KiB batches, 4 partitions, 4 connections x 5, acks=1",
        durability: Durability::Written,
        load: Load::Produce(Shape {
            record_bytes: 100,
            ..BULK
        }),
    },
    Row {
        name: "produce-all-1k",
        what: "1 KiB records, 64 KiB batches, 4 partitions, 4 connections x 5, acks=all",
        durability: Durability::Default,
        load: Load::Produce(BULK),
    },
    Row {
        name: "produce-all-32",
        what: "1 KiB records, 64 KiB batches, 4 partitions, 32 connections x 5, acks=all",
        durability: Durability::Default,
        load: Load::Produce(Shape {
            connections: 32,
            ..BULK
        }),
    },
    Row {
        name: "produce-unsynced-1k",
        what: "1 KiB records, 64 KiB batches, 4 partitions, 4 connections x 5, acks=all, not synced",
        durability: Durability::Replicated,
        load: Load::Produce(BULK),
    },
    Row {
        name: "produce-synced-1k",
        what: "1 KiB records, 64 KiB batches, 4 partitions, 4 connections x 5, synced",
        durability: Durability::Synced,
        load: Load::Produce(BULK),
    },
    Row {
        name: "fetch-1k",
        what: "1 KiB records, 256 MiB read again and again, 1 connection x 1 MiB",
        durability: Durability::Written,
        load: Load::Fetch {
            shape: Shape {
                partitions: 1,
                ..BULK
            },
            bytes: 256 << 20,
        },
    },
    Row {
        name: "read-back-1k",
        what: "1 KiB records, 4 GB in 4 partitions read back once, 1 connection x 4 x 1 MiB",
        durability: Durability::Written,
        load: Load::ReadBack {
            shape: BULK,
            bytes: 4_000_000_000,
        },
    },
    Row {
        name: "small-10x5",
        what: "one 100 B record per request, 4 partitions, 10 connections x 5, acks=1",
        durability: Durability::Written,
        load: Load::Produce(SMALL),
    },
    Row {
        name: "small-1x1",
        what: "one 100 B record per request, 1 connection x 1, acks=1",
        durability: Durability::Written,
        load: Load::Produce(Shape {
            record_bytes: 100,
            ..ONE_BY_ONE
        }),
    },
    Row {
        name: "synced-1",
        what: "one 1 KiB record per request, 1 producer, synced",
        durability: Durability::Synced,
        load: Load::Produce(ONE_BY_ONE),
    },
    Row {
        name: "synced-64",
        what: "one 1 KiB record per request, 64 producers, 1 partition, synced",
        durability: Durability::Synced,
        load: Load::Produce(Shape {
            connections: 64,
            ..ONE_BY_ONE
        }),
    },
    Row {
        name: "light-all",
        what: "one 1 KiB record per request, 500/s open loop on 10 connections, acks=all",
        durability: Durability::Default,
        load: LIGHT,
    },
    Row {
        name: "light-synced",
        what: "one 1 KiB record per request, 500/s open loop on 10 connections, synced",
        durability: Durability::Synced,
        load: LIGHT,
    },
    Row {
        name: "txn-1",
        what: "one 1 KiB record per transaction, 1 producer",
        durability: Durability::Default,
        load: Load::Transactions(ONE_BY_ONE),
    },
    Row {
        name: "txn-64",
        what: "one 1 KiB record per transaction, 64 producers, 1 partition",
        durability: Durability::Default,
        load: Load::Transactions(Shape {
            connections: 64,
            ..ONE_BY_ONE
        }),
    },
    Row {
        name: "join-classic",
        what: "a member connects to an empty classic group and gets its assignment",
        durability: Durability::Default,
        load: Load::Group(Protocol::Classic, 1),
    },
    Row {
        name: "join-consumer",
        what: "a member connects to an empty consumer group and gets its assignment",
        durability: Durability::Default,
        load: Load::Group(Protocol::Consumer, 1),
    },
    Row {
        name: "rebalance-100-classic",
        what: "the 100th member joins a classic group, and all get their assignments",
        durability: Durability::Default,
        load: Load::Group(Protocol::Classic, 100),
    },
    Row {
        name: "rebalance-100-consumer",
        what: "the 100th member joins a consumer group, and all get their assignments",
        durability: Durability::Default,
        load: Load::Group(Protocol::Consumer, 100),
    },
    Row {
        name: "rebalance-1k-classic",
        what: "the 1,000th member joins a classic group, and all get their assignments",
        durability: Durability::Default,
        load: Load::Group(Protocol::Classic, 1000),
    },
    Row {
        name: "rebalance-1k-consumer",
        what: "the 1,000th member joins a consumer group, and all get their assignments",
        durability: Durability::Default,
        load: Load::Group(Protocol::Consumer, 1000),
    },
];

impl Durability {
    pub(crate) fn acks(self) -> i16 {
        match self {
            Durability::Written => 1,
            Durability::Default | Durability::Replicated | Durability::Synced => -1,
        }
    }

    /// What acknowledged means on Ottla and on Kafka.
    pub(crate) fn sides(self) -> (&'static str, &'static str) {
        match self {
            Durability::Written | Durability::Replicated => ("written", "written"),
            Durability::Default => ("SYNCED", "written"),
            Durability::Synced => ("SYNCED", "SYNCED"),
        }
    }

    fn topic_settings(self, kind: Kind) -> &'static [(&'static str, &'static str)] {
        match (self, kind) {
            (Durability::Synced, Kind::Kafka) => &[("flush.messages", "1")],
            (Durability::Replicated, Kind::Ottla) => &[("ottla.durability", "replicated")],
            _ => &[],
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Times {
    pub(crate) warm_up: Duration,
    pub(crate) measure: Duration,
}

/// The result of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Sample {
    pub(crate) seconds: f64,
    pub(crate) requests: u64,
    /// The size of all record values.
    pub(crate) bytes: u64,
    /// The latency in microseconds. At a fixed rate, it counts from the time when the request was
    /// due.
    pub(crate) latency_us: [f64; 4],
    /// The CPU time of the broker.
    pub(crate) cpu_seconds: f64,
    /// The CPU time of this program.
    pub(crate) own_cpu_seconds: f64,
}

/// The 50th, 99th and 99.9th percentile and the maximum, in microseconds.
pub(crate) fn quantiles(histogram: &hdrhistogram::Histogram<u64>) -> [f64; 4] {
    let at = |quantile| histogram.value_at_quantile(quantile) as f64 / 1000.0;
    [
        at(0.5),
        at(0.99),
        at(0.999),
        histogram.max() as f64 / 1000.0,
    ]
}

/// Measures CPU time between `start` and `stop`.
pub(crate) struct Meter<'a> {
    peer: &'a Peer,
    broker: Usage,
    own: Usage,
    started: std::time::Instant,
}

impl<'a> Meter<'a> {
    pub(crate) fn start(peer: &'a Peer) -> Result<Meter<'a>> {
        Ok(Meter {
            peer,
            broker: peer.usage()?,
            own: Usage::of(std::process::id())?,
            started: std::time::Instant::now(),
        })
    }

    pub(crate) fn stop(&self, sample: &mut Sample) -> Result<()> {
        sample.seconds = self.started.elapsed().as_secs_f64();
        sample.cpu_seconds = self.peer.usage()?.cpu_seconds - self.broker.cpu_seconds;
        let own = Usage::of(std::process::id())?;
        sample.own_cpu_seconds = own.cpu_seconds - self.own.cpu_seconds;
        Ok(())
    }
}

pub(crate) fn run(row: &Row, peer: &Peer, times: Times) -> Result<Sample> {
    let partitions = match row.load {
        Load::Produce(shape)
        | Load::Transactions(shape)
        | Load::Steady { shape, .. }
        | Load::Fetch { shape, .. }
        | Load::ReadBack { shape, .. } => shape.partitions,
        Load::Group(_, size) => size,
    };
    let settings = row.durability.topic_settings(peer.kind());
    let topic = admin::create_topic(peer, row.name, partitions, settings)?;
    let acks = row.durability.acks();
    let sample = match row.load {
        Load::Produce(shape) => produce::run(peer, &topic, shape, acks, times),
        Load::Steady { shape, per_second } => {
            steady::run(peer, &topic, shape, acks, per_second, times)
        }
        Load::Fetch { shape, bytes } => fetch::again(peer, &topic, shape, bytes, times),
        Load::ReadBack { shape, bytes } => fetch::once(peer, &topic, shape, bytes),
        Load::Transactions(shape) => block_on(transactions::run(peer, &topic, shape, times)),
        Load::Group(protocol, size) => block_on(groups::run(peer, &topic, protocol, size, times)),
    };
    admin::delete_topic(peer.leader(0), &topic)?;
    sample
}
