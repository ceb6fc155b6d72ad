//! A client that sends several batches on one connection without waiting, and without a producer id. The
//! batches of a diskless topic wait for different uploads, and no sequence number keeps them in order (P4).

use client::{Cluster, Lane, TopicPartition as Place};
use env::entropy::ChaCha8Rng;
use env::{Clock, Env};
use protocol::ProduceRequest;
use records::{BatchBuilder, Codec};
use types::TimestampMs;
use world::SimEnv;
use world::seed::Draw;

use super::start::Clients;
use super::{Client, Workload, produce};
use crate::history::{Needs, TopicFacts, partition_of};
use crate::oracles::about;
use crate::payload;
use crate::scenario::Scenario;

const BURSTS: usize = 12;
const BATCHES: usize = 5;
/// Between two bursts, and between two batches.
const PAUSES_MS_MAX: [u64; 2] = [400, 60];

pub(super) const WORKLOAD: Workload = Workload {
    start,
    ..Workload::NOTHING
};

/// It writes beside the first producer, so it goes when the producers do.
fn start(clients: &mut Clients<'_>, scenario: &Scenario) {
    let is_diskless = scenario.bucket.is_some_and(|it| it.diskless);
    if let Some(producer) = scenario.producers.first().filter(|_| is_diskless) {
        let topic = scenario.topics[producer.topic].name.clone();
        let needs = Needs::Topic(topic.clone());
        clients.add("bursts".to_owned(), needs, move |client, _| {
            run(client, topic.clone())
        });
    }
}

async fn run(client: Client, topic: String) {
    let (topic, mut dice) = (client.topic(&topic).await, client.dice());
    let mut cluster = Cluster::new(&client.env, client.options());
    let writer = client.history.lock().ledger.new_writer(topic.id, false);
    for _ in (0..BURSTS).take_while(|_| !client.history.is_draining()) {
        let index = dice.below(topic.partitions as u64) as i32;
        let place = Place::new(topic.name.as_str(), index);
        let sent = send_burst(&client, &mut cluster, (&topic, &place), writer, &mut dice);
        if let Err(error) = sent.await {
            client.judge(&error);
        }
        cluster.metadata_mut().forget_leader(&place);
        client.pause(&mut dice, PAUSES_MS_MAX[0]).await;
    }
    client.history.finish(&client.name);
}

async fn send_burst(
    client: &Client,
    cluster: &mut Cluster<SimEnv>,
    (topic, place): (&TopicFacts, &Place),
    writer: u32,
    dice: &mut ChaCha8Rng,
) -> client::Result<()> {
    let (history, deadline) = (&client.history, cluster.deadline());
    let timeout = cluster.options().request_timeout;
    let (leader, _) = cluster.leader(place, deadline).await?;
    let connection = cluster.node(Lane::Main, leader, deadline).await?;
    let version = connection.version::<ProduceRequest>(3, i16::MAX)?;
    let mut sent = Vec::new();
    for _ in 0..BATCHES {
        let stamp = history.lock().ledger.attempt(writer);
        let value = payload::encode(stamp, dice.magnitude(1, 300) as usize);
        let mut batch = BatchBuilder::new(Codec::None);
        let now = TimestampMs(client.env.clock().wall().0);
        batch.append(now, None, Some(&value), &[]);
        let request = produce::request(topic, place, &batch.build());
        sent.push((stamp, connection.send(&request, version)?));
        client.pause(dice, PAUSES_MS_MAX[1]).await;
    }
    let (at, mut previous) = (partition_of(topic.id, place.partition), None);
    for (stamp, pending) in sent {
        let answer = (pending.answer(client.env.clock().mono().after(timeout))).await?;
        let results = answer
            .responses
            .iter()
            .flat_map(|it| &it.partition_responses);
        for offset in results
            .filter(|it| it.error_code == 0)
            .map(|it| it.base_offset)
        {
            history.acked(at, offset, stamp, true);
            let has_lost = history.lock().ledger.has_lost(&at);
            history.judge("P4", previous < Some(offset) || has_lost, || {
                let _about = about::record(at, offset);
                format!("{place} has {stamp} at {offset}, and an earlier batch of its connection at {previous:?}")
            });
            previous = Some(offset);
        }
    }
    Ok(())
}
