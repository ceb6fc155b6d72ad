//! The loads with `ottla-client`, on tokio's runtime with a thread for each core.

use std::collections::VecDeque;

use futures_util::{FutureExt, TryStreamExt};
use ottla_client::{Client, Config, Delivery, ProducerRecord, Str};
use ottla_env_tokio::TokioEnv;

use crate::Result;
use crate::load::{Load, Read};
use crate::meter::{Figures, Meter};

/// Finished deliveries are checked after this many records.
const CHECK_INTERVAL: u64 = 256;

pub fn run(load: impl Future<Output = Result<Figures>> + Send + 'static) -> Result<Figures> {
    let runtime = tokio::runtime::Runtime::new()?;
    runtime.block_on(runtime.spawn(load))?
}

fn client(load: &Load) -> Result<Client<TokioEnv>> {
    let settings = [
        ("bootstrap.servers", &*load.bootstrap),
        ("compression.type", &load.codec),
        ("batch.size", &load.batch_bytes),
    ];
    Ok(Client::with_config(
        &TokioEnv::current()?,
        Config::from_properties(settings)?,
    ))
}

pub async fn produce(load: Load) -> Result<Figures> {
    let (producer, topic) = (client(&load)?.producer()?, Str::from(&load.topic));
    let record = |index| {
        let (key, value) = load.record(index);
        ProducerRecord::new(topic.clone(), value.to_vec()).key(key.to_vec())
    };
    producer.send(record(0)).await?.await?;
    let (meter, mut deliveries) = (Meter::start(), VecDeque::<Delivery>::new());
    for index in 1..load.records {
        deliveries.push_back(producer.send(record(index)).await?);
        if index % CHECK_INTERVAL == 0 {
            while let Some(result) = deliveries.front_mut().and_then(FutureExt::now_or_never) {
                result?;
                deliveries.pop_front();
            }
        }
    }
    for delivery in deliveries {
        delivery.await?;
    }
    Ok(meter.stop())
}

pub async fn consume(load: Load) -> Result<Figures> {
    let mut meter = Meter::start();
    let group = client(&load)?.group(format!("ottla-{}", std::process::id()));
    let mut subscription = group.from_earliest().subscribe([&load.topic])?;
    let (mut records, mut read) = (subscription.stream(), Read::default());
    while read.records < load.records {
        let record = records.try_next().await?.ok_or("the stream has ended")?;
        if read.records == 0 {
            meter.skip_wait();
        }
        read.add(record.key.as_deref(), record.value.as_deref());
    }
    let figures = meter.stop();
    load.check(&read).map(|()| figures)
}
