//! The operator of the bucket, who does what the alarms say once the faults have ended: claims the space after a
//! second cluster (O9), and lets lost objects be replaced or skipped (O10 and O11).

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use client::admin::Resource;
use client::{Admin, TopicPartition as Place};
use metadata::custody::{Command, Doubt};
use metadata::findings::BUCKET;
use metadata::findings::bucket::BucketStatus;
use protocol::Str;
use types::TopicPartition;
use world::SimEnv;

use super::start::Clients;
use super::{Client, Workload};
use crate::faults::Fault;
use crate::history::Needs;
use crate::scenario::Scenario;

const POLL_MS: u64 = 200;
/// The pause after a check that has found nothing to skip.
const ROUND_MS: u64 = 1_000;
/// For so long, a cluster in doubt gets the chance to delete something.
const WATCH_MS: u64 = 7_000;
/// How long an alarm can take to begin or to end.
const ALARM_MS: u64 = 20_000;
/// The `--timeout` of the operator's commands. A check reads an index of each object.
const TIMEOUT: Duration = Duration::from_secs(20);

pub(super) const WORKLOAD: Workload = Workload {
    start,
    ..Workload::NOTHING
};

fn start(clients: &mut Clients<'_>, scenario: &Scenario) {
    let needs_one = |it: &Fault| {
        matches!(
            it,
            Fault::SecondCluster(_) | Fault::ExpireObject(_) | Fault::HollowStore(_)
        )
    };
    if scenario.bucket.is_some() && scenario.plans(needs_one) {
        clients.add("custodian".to_owned(), Needs::Everything, |it, _| run(it));
    }
}

async fn run(client: Client) {
    while !client.history.is_draining() {
        client.sleep_ms(POLL_MS).await;
    }
    let mut admin = Admin::new(&client.env, client.options().timeout(TIMEOUT));
    if client.history.lock().needs_claim() {
        claim(&client, &mut admin).await;
    }
    if client.history.lock().has_gone_objects() {
        repair(&client, &mut admin).await;
    }
    client.history.finish(&client.name);
}

async fn claim(client: &Client, admin: &mut Admin<SimEnv>) {
    let doubt = || client.history.lock().catalog.image.doubt();
    client.sleep_ms(WATCH_MS).await;
    let mut waited_ms = WATCH_MS;
    while doubt().is_none() {
        judge_wait(client, "O9", waited_ms, "a doubt about the second cluster");
        client.sleep_ms(POLL_MS).await;
        waited_ms += POLL_MS;
    }
    client.history.lock().claims();
    while let Some(doubt) = doubt() {
        if doubt != Doubt::Claimed
            && let Err(error) = admin.alter_bucket(Command::Claim as i8).await
        {
            client.judge(&error);
        }
        client.sleep_ms(POLL_MS).await;
    }
    client.history.exercised("space-claimed");
}

async fn repair(client: &Client, admin: &mut Admin<SimEnv>) {
    let mut skipped = BTreeMap::<Place, Vec<Range<i64>>>::new();
    let mut waited_ms = 0;
    loop {
        // A lost pointer can be committed late.
        let is_last = client.history.unfinished().len() <= 1;
        let places = tiered(client);
        let has_alarm = !alarms(client, admin).await.is_empty();
        let order = |it: &Place| (it.clone(), skipped.get(it).cloned().unwrap_or_default());
        let order = places.keys().map(order).collect();
        let mut is_done = true;
        for (place, result) in admin.repair_objects(order, false).await {
            let unreadable = result.inspect_err(|error| client.judge(error));
            is_done &= unreadable.as_ref().is_ok_and(Vec::is_empty);
            for it in unreadable.unwrap_or_default() {
                let at = places[&place];
                // The leader must notice a lost pointer by itself.
                if client.history.lock().has_unproven(at) && !has_alarm && skipped.is_empty() {
                    judge_wait(client, "O10", waited_ms, "an alarm about lost records");
                    continue;
                }
                (client.history.lock()).gives_up(at, it.offsets.clone(), &it.reason);
                skipped.entry(place.clone()).or_default().push(it.offsets);
            }
        }
        client.sleep_ms(POLL_MS).await;
        waited_ms += POLL_MS;
        if is_done {
            let left = alarms(client, admin).await;
            match left.is_empty() {
                true if is_last => return,
                true => waited_ms = 0,
                false => judge_wait(client, "O11", waited_ms, &format!("the end of {left:?}")),
            }
            client.sleep_ms(ROUND_MS).await;
            waited_ms += ROUND_MS;
        }
    }
}

fn judge_wait(client: &Client, invariant: &'static str, waited_ms: u64, what: &str) {
    let is_excused = {
        let mut inner = client.history.lock();
        !inner.knows_heads() || inner.has_lasting_damage()
    };
    let holds = waited_ms < ALARM_MS || is_excused;
    (client.history).judge(invariant, holds, || {
        format!("the operator has waited {waited_ms} ms for {what}")
    });
}

fn tiered(client: &Client) -> BTreeMap<Place, TopicPartition> {
    let image = &client.history.lock().catalog.image;
    let place = |at: TopicPartition| {
        let topic = image.topic_by_id(at.topic_id)?;
        Some((Place::new(&*topic.name, at.partition.0), at))
    };
    image.heads().filter_map(|it| place(it.0)).collect()
}

/// What `ottla doctor` would show about objects.
async fn alarms(client: &Client, admin: &mut Admin<SimEnv>) -> Vec<(String, String)> {
    let (keys, mut alarms) = ([Str::from_static(BUCKET)], Vec::new());
    for id in client.scenario.surviving_brokers() {
        let broker = [Resource::broker(id.0)];
        let described = admin.describe_configs(&broker, Some(&keys), false, false);
        let entries = (described.await.into_iter().flatten()).filter_map(|it| it.1.ok());
        for value in entries.flatten().filter_map(|it| it.value) {
            let status = serde_json::from_str::<Option<BucketStatus>>(&value);
            let status = status.expect("a broker describes its bucket");
            alarms.extend(status.into_iter().flat_map(|it| it.broken_objects));
        }
    }
    alarms
}
