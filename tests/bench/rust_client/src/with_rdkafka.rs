//! The loads with `rdkafka`, through its cheapest interfaces: a callback for deliveries, and a blocking poll.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Message};

use crate::Result;
use crate::load::{Load, Read};
use crate::meter::{Figures, Meter};

/// `flush` is not used to wait, because it would add its own pauses to the time.
const PAUSE: Duration = Duration::from_millis(1);

#[derive(Default)]
struct Results {
    all: AtomicU64,
    failed: AtomicU64,
}

impl ClientContext for Results {}

impl ProducerContext for Results {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        if result.is_err() {
            self.failed.fetch_add(1, Ordering::Relaxed);
        }
        self.all.fetch_add(1, Ordering::Release);
    }
}

pub fn produce(load: &Load) -> Result<Figures> {
    let producer: ThreadedProducer<Results> = ClientConfig::new()
        .set("bootstrap.servers", &load.bootstrap)
        .set("compression.type", &load.codec)
        .set("batch.size", &load.batch_bytes)
        .set("enable.idempotence", "true")
        .create_with_context(Results::default())?;
    let send = |index| loop {
        let (key, value) = load.record(index);
        match producer.send(BaseRecord::to(&load.topic).key(&key).payload(value)) {
            Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), _)) => {
                std::thread::sleep(PAUSE)
            }
            sent => return sent.map_err(|(error, _)| error),
        }
    };
    let wait_for = |count| {
        while producer.context().all.load(Ordering::Acquire) < count {
            std::thread::sleep(PAUSE);
        }
    };
    send(0)?;
    wait_for(1);
    let meter = Meter::start();
    (1..load.records).try_for_each(send)?;
    wait_for(load.records);
    match producer.context().failed.load(Ordering::Relaxed) {
        0 => Ok(meter.stop()),
        failed => Err(format!("{failed} records were not written").into()),
    }
}

pub fn consume(load: &Load) -> Result<Figures> {
    let mut meter = Meter::start();
    let consumer: BaseConsumer = ClientConfig::new()
        .set("bootstrap.servers", &load.bootstrap)
        .set("group.id", format!("rdkafka-{}", std::process::id()))
        .set("group.protocol", "consumer")
        .set("auto.offset.reset", "earliest")
        .set("check.crcs", "true")
        // By default it rests for a second whenever its queue is full.
        .set("fetch.queue.backoff.ms", "10")
        .create()?;
    consumer.subscribe(&[&load.topic])?;
    let mut read = Read::default();
    while read.records < load.records {
        // A poll also ends when it has handled a rebalance.
        let Some(record) = consumer.poll(Duration::from_secs(1)).transpose()? else {
            continue;
        };
        if read.records == 0 {
            meter.skip_wait();
        }
        read.add(record.key(), record.payload());
    }
    let figures = meter.stop();
    load.check(&read).map(|()| figures)
}
