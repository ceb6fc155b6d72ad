//! After the last fault: waits until every partition has a full ISR and takes a new record, and no
//! broker refuses anything without a reason.

use client::{Admin, Cluster, Error, Repeat, TopicPartition as Place};
use env::{Either, race};
use protocol::{ListGroupsRequest, MetadataRequest};
use records::{BatchBuilder, Codec};
use types::{ErrorCode, TimestampMs};
use world::SimEnv;

use super::{Client, produce, survey};
use crate::cluster::has_one_bad_broker;
use crate::history::{TopicFacts, partition_of};
use crate::payload;

const RETRY_MS: u64 = 300;

/// Reports when the cluster works again.
pub async fn run(client: Client) {
    if has_one_bad_broker(&client.scenario) {
        write_beside_a_bad_broker(&client).await;
    }
    while !client.history.is_draining() {
        write_without_minority(&client).await;
        client.sleep_ms(RETRY_MS).await;
    }
    for topic in &client.scenario.topics {
        client.topic(&topic.name).await;
    }
    until_replicated(&client).await;
    write_everywhere(&client).await;
    let mut cluster = Cluster::new(&client.env, client.options());
    while let Err(trouble) = survey::run(&client, &mut cluster).await {
        client.history.met(&client.name, &trouble);
        client.sleep_ms(RETRY_MS).await;
    }
    client.history.recovered(&client.name);
    client.history.finish(&client.name);
}

/// Every partition must take a record before that broker works again.
async fn write_beside_a_bad_broker(client: &Client) {
    for topic in &client.scenario.topics {
        client.topic(&topic.name).await;
    }
    client.sleep_ms(client.scenario.storm_ms / 3).await;
    write_everywhere(client).await;
    client.history.exercised("write-beside-a-bad-broker");
    client.history.judge("V5", !client.history.is_draining(), || {
        "a partition took no record while one broker had a bad disk or broken links, although it had enough other replicas"
            .to_owned()
    });
}

/// Writes to the partitions that must work although some nodes stay broken.
async fn write_without_minority(client: &Client) {
    let (history, mut cluster) = (&client.history, None);
    let unwritten = history.lock().minority.unwritten.clone();
    for at in unwritten {
        let is_owed = || history.lock().owes_a_record(at);
        let topic = history.lock().topics.get(&at.topic_id).cloned();
        let Some(topic) = topic.filter(|_| is_owed()) else {
            continue;
        };
        let cluster = cluster.get_or_insert_with(|| Cluster::new(&client.env, client.options()));
        let excused = async {
            while is_owed() {
                client.sleep_ms(RETRY_MS).await;
            }
        };
        let written = write(client, cluster, &topic, at.partition.0);
        if let Either::First(()) = race(written, excused).await {
            history.lock().minority.unwritten.remove(&at);
            history.exercised("write-without-minority");
        }
    }
}

/// Writes a record with `acks=all` to every partition of the load.
pub async fn write_everywhere(client: &Client) {
    let mut cluster = Cluster::new(&client.env, client.options());
    for topic in client.history.topics() {
        for partition in 0..topic.partitions {
            let write = write(client, &mut cluster, &topic, partition);
            client
                .unless_damaged(partition_of(topic.id, partition), write)
                .await;
        }
    }
}

async fn write(client: &Client, cluster: &mut Cluster<SimEnv>, topic: &TopicFacts, partition: i32) {
    let (history, place) = (&client.history, Place::new(topic.name.as_str(), partition));
    let writer = history.lock().ledger.new_writer(topic.id, false);
    loop {
        let stamp = history.lock().ledger.attempt(writer);
        let mut batch = BatchBuilder::new(Codec::None);
        // Clocks differ by days. The broker refuses the future, and retention deletes the past.
        batch.append(TimestampMs(-1), None, Some(&payload::encode(stamp, 0)), &[]);
        match produce::send_batch(client, cluster, topic, &place, &batch.build()).await {
            Ok((ErrorCode::NONE, offset)) => {
                return history.acked(partition_of(topic.id, partition), offset, stamp, true);
            }
            Ok((error, _)) => history.met(&client.name, &format!("{place}: {error}")),
            Err(error) => history.met(&client.name, &format!("{place}: {error}")),
        }
        // A change from the time of the faults can be committed after the cluster has looked healthy.
        let image = history.lock().catalog.image.clone();
        let known = image
            .topic_by_id(topic.id)
            .and_then(|it| it.partition(partition));
        if history.is_draining() && known.is_some_and(|it| !it.has_leader()) {
            Box::pin(until_replicated(client)).await;
        }
        client.sleep_ms(RETRY_MS).await;
    }
}

/// Waits until every partition has a leader, all its replicas that still exist are in sync, and
/// every broker has the same metadata and has loaded its groups.
pub async fn until_replicated(client: &Client) {
    let mut admin = Admin::new(&client.env, client.options());
    while let Err(trouble) = check(client, &mut admin).await {
        client.history.met(&client.name, &trouble);
        client.sleep_ms(RETRY_MS).await;
    }
}

async fn check(client: &Client, admin: &mut Admin<SimEnv>) -> Result<(), String> {
    let brokers = client.scenario.surviving_brokers();
    let topics = admin.list_topics().await;
    let topics = topics.map_err(|error| error.to_string())?;
    // A broker with old metadata can lack a topic, and with it a partition that needs an operator.
    let is_missing = |it: &TopicFacts| topics.iter().all(|topic| topic.id != it.id);
    if let Some(missing) = client.history.topics().into_iter().find(is_missing) {
        return Err(format!("{} is not listed", missing.name));
    }
    for topic in topics {
        for (index, partition) in &topic.partitions {
            if partition.leader < 0
                && client
                    .history
                    .permit_unclean_election(partition_of(topic.id, *index))
            {
                client.history.exercised("unclean-election");
                let place = [Place::new(topic.name.clone(), *index)];
                admin
                    .elect_leaders(Some(&place), true)
                    .await
                    .map_err(|error| error.to_string())?;
            }
            if client
                .history
                .lock()
                .harmed(partition_of(topic.id, *index))
                .any
            {
                continue;
            }
            let mut due = brokers
                .iter()
                .filter(|id| partition.replicas.contains(&id.0));
            // Added partitions get as many replicas as the first one has by then.
            let is_placed = *index > 0
                || partition.replicas.len() == client.scenario.cluster.replicas()
                || client.history.was_moved(&topic.name, *index);
            if partition.leader < 0 || !is_placed || !due.all(|id| partition.isr.contains(&id.0)) {
                return Err(format!(
                    "{}-{index} ({}): {partition:?}",
                    topic.name, topic.id
                ));
            }
        }
    }
    let mut first = None;
    for broker in &brokers {
        let nodes = admin.cluster();
        let (deadline, build) = (nodes.deadline(), |_| MetadataRequest {
            topics: None,
            ..MetadataRequest::default()
        });
        let metadata = nodes.call_node(broker.0, Repeat::Always, deadline, build, |_| Ok(()));
        let topics = metadata.await.map_err(|error| error.to_string())?.topics;
        if *first.get_or_insert_with(|| topics.clone()) != topics {
            return Err(format!(
                "nodes {} and {} have different metadata",
                brokers[0].0, broker.0
            ));
        }
        if client.history.lock().harmed_groups().any {
            continue;
        }

        let (deadline, build) = (nodes.deadline(), |_| ListGroupsRequest::default());
        let groups = nodes.call_node(broker.0, Repeat::Always, deadline, build, |it| {
            Error::check(it.error_code, None)
        });
        groups
            .await
            .map_err(|error| format!("ListGroups of node {}: {error}", broker.0))?;
    }
    let moves = admin
        .list_reassignments()
        .await
        .map_err(|error| error.to_string())?;
    // A move waits for as many in-sync replicas as its target has.
    let can_end =
        brokers == client.scenario.cluster.brokers() && !client.history.lock().has_lasting_damage();
    match moves.first().filter(|_| can_end) {
        Some(unfinished) => Err(format!("{unfinished:?}")),
        None => Ok(()),
    }
}
