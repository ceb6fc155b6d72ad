//! Topics and their partitions.

use std::collections::BTreeMap;

use admin::cluster::health::is_damaged;
use admin::exit::Tally;
use admin::output::counted;
use admin::range::Point;
use admin::stakes::{Action, at_stake, needs, tiny_retention};
use admin::topic::show::replication;
use admin::topic::sizes::sizes;
use admin::topic::trim::{self, Trimmed};
use admin::{config, range, topic};
use axum::http::StatusCode;
use client::admin::{NewTopic, TopicRef};
use client::{Admin, Isolation, Topic, TopicPartition};
use env_tokio::TokioEnv;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::plan::Plan;
use super::{Answer, Call};
use crate::overview::{damaged, under_replicated};
use crate::problem::{Attempt as _, Problem};

const CHANGES: [&str; 4] = [
    "produce",
    "topic/add-partitions",
    "topic/trim",
    "topic/delete",
];

pub(crate) async fn find(admin: &mut Admin<TokioEnv>, name: &str) -> Result<Topic, Problem> {
    Ok(topic::find_one(admin, name).await?)
}

impl Call<'_> {
    /// The topic `topic`, if it still has the id `topic_id` that the screen has shown.
    pub(super) async fn shown_topic(&mut self) -> Result<Topic, Problem> {
        let (name, id) = (self.text("topic")?, self.parse("topic_id")?);
        Ok(topic::find_again(self.admin, &name, id).await?)
    }
}

pub(super) async fn list(Call { admin, node, .. }: Call<'_>) -> Answer {
    let topics = topic::list(admin).await?;
    let led = topics.iter().flat_map(|topic| {
        let led = topic.partitions.iter().filter(|(_, it)| it.leader >= 0);
        led.map(|(index, _)| TopicPartition::new(topic.name.clone(), *index))
    });
    let ends =
        range::ends_of_each(admin, &led.collect::<Vec<_>>(), Isolation::ReadUncommitted).await;
    // The partitions that have answered, and their records.
    let mut counts: BTreeMap<&str, (usize, i64)> = BTreeMap::new();
    for (at, ends) in &ends.found {
        let (answered, records) = counts.entry(at.topic.as_str()).or_default();
        *answered += 1;
        *records += ends.end - ends.start;
    }
    let sizes = sizes(admin, None).await;
    let damaged = damaged(&*node.monitor).await;
    let (image, history) = (node.monitor.image(), node.history.read().await);
    let rows = topics.iter().map(|topic| {
        let (name, partitions) = (topic.name.as_str(), || topic.partitions.values());
        let counts = counts.get(name).filter(|it| it.0 == topic.partitions.len());
        json!({
            "topic": name,
            "internal": topic.internal,
            "partitions": topic.partitions.len(),
            "replication_factor": replication(topic),
            "under_replicated": under_replicated(&image, topic),
            "leaderless": partitions().filter(|it| it.leader < 0).count(),
            "damaged": topic.partitions.keys().filter(|it| is_damaged(&damaged, topic, **it)).count(),
            "records": counts.map(|it| it.1),
            "bytes": sizes.get(name).map(|it| it.values().sum::<i64>()),
            "rate": history.last_rates.get(&topic.id),
        })
    });
    Ok(rows.collect())
}

pub(super) async fn show(call: Call<'_>) -> Answer {
    let name = call.text("topic")?;
    let topic = find(call.admin, &name).await?;
    let damaged = damaged(&*call.node.monitor).await;
    let partitions = topic::show::partitions(call.admin, &topic, &damaged).await;
    let sizes = sizes(call.admin, Some(&topic::partitions_of(&topic, &[])?)).await;
    let image = call.node.monitor.image();
    let tiers = match image
        .topic_by_id(topic.id)
        .is_some_and(|it| it.config.tiering.is_some())
    {
        true => topic::tiers::of(call.admin, &topic, &partitions).await,
        false => None,
    };
    let partitions = partitions.iter().map(|it| {
        let mut row = json!(it);
        row["bytes"] = json!(sizes.get(&name).and_then(|sizes| sizes.get(&it.partition)));
        row
    });
    let history = call.node.history.read().await;
    Ok(json!({
        "topic": name,
        "id": topic.id.to_string(),
        "internal": topic.internal,
        "replication_factor": replication(&topic),
        "partitions": Value::from_iter(partitions),
        "tiers": tiers,
        "under_replicated": under_replicated(&image, &topic),
        "rate": history.last_rates.get(&topic.id),
        "rates": history.rates.get(&topic.id),
        "may": call.user.offers(&CHANGES, &call.input),
    }))
}

pub(super) async fn create(call: Call<'_>) -> Answer {
    let name = call.text("topic")?;
    let settings: Option<BTreeMap<String, String>> = call.take("settings")?;
    let settings = config::changes(&Vec::from_iter(settings.unwrap_or_default()), &[])?;
    let mut plan = Plan::default();
    tiny_retention(&settings)
        .into_iter()
        .for_each(|it| plan.effect.warn(it));
    call.check_shown(&plan)?;
    let new = NewTopic {
        partitions: call.take("partitions")?,
        replication_factor: call.take("replication_factor")?,
        configs: settings
            .into_iter()
            .filter_map(|(key, value)| Some((key, value?)))
            .collect(),
        ..NewTopic::new(name.as_str())
    };
    let what = format!("creating topic {name}");
    for (_, result) in call.admin.create_topics(&[new], false).await.when(&what)? {
        result.when(&what)?;
    }
    Ok(json!({}))
}

pub(super) async fn add_partitions(mut call: Call<'_>) -> Answer {
    let (name, count) = (call.shown_topic().await?.name, call.take("partitions")?);
    if !needs::of_records(call.admin, &[name.clone()].into())
        .await
        .is_empty()
    {
        let text = format!(
            "the cluster or a running application has its state in topic {name}, and would look for it in other partitions"
        );
        return Err(Problem::new(StatusCode::CONFLICT, text).next("leave this topic as it is"));
    }
    let added = call.admin.create_partitions(&name, count, &[], false).await;
    added.when(&format!("adding partitions to topic {name}"))?;
    Ok(json!({}))
}

pub(super) async fn plan_delete(mut call: Call<'_>) -> Answer {
    deletion(&mut call).await?.1.answer()
}

pub(super) async fn delete(mut call: Call<'_>) -> Answer {
    let (topic, plan) = deletion(&mut call).await?;
    call.check_shown(&plan)?;
    let what = format!("deleting topic {}", topic.name);
    let results = call.admin.delete_topics(&[TopicRef::Id(topic.id)]).await;
    for (_, result) in results.when(&what)? {
        result.when(&what)?;
    }
    Ok(json!({}))
}

async fn deletion(call: &mut Call<'_>) -> Result<(Topic, Plan), Problem> {
    let topic = call.shown_topic().await?;
    let stakes = at_stake(call.admin, Action::Delete(std::slice::from_ref(&topic))).await;
    stakes.check_needs()?;
    let records = stakes.records_of(&topic.name);
    let records = records.map_or("an unknown number of records".to_owned(), |it| {
        counted(it, "record")
    });
    let plan = Plan {
        effect: stakes.effect(),
        lines: vec![format!(
            "the topic is deleted with {records} and the offsets that groups have in it. This cannot be undone"
        )],
        ..Plan::default()
    };
    Ok((topic, plan))
}

/// `before` is as in `ottla topic trim`. Without `partition`, all are trimmed.
pub(super) async fn plan_trim(mut call: Call<'_>) -> Answer {
    let (topic, mut tally) = (call.shown_topic().await?, Tally::quiet());
    let image = call.node.monitor.image();
    if image
        .topic_by_id(topic.id)
        .is_some_and(|it| !it.config.deletes())
    {
        let text = format!(
            "topic {} is only compacted, so its old records cannot be deleted",
            topic.name
        );
        return Err(Problem::new(StatusCode::CONFLICT, text).next(trim::COMPACTED));
    }
    let before = Point::parse(&call.text("before")?, Timestamp::now()).map_err(Problem::invalid)?;
    let partition = call.input.get("partition").map(|_| call.parse("partition"));
    let partitions = topic::partitions_of(&topic, partition.transpose()?.as_slice())?;
    let rows = trim::plan(call.admin, &partitions, before, &mut tally).await;
    tally.result()?;
    trimming(&mut call, &rows).await?.answer()
}

/// Deletes up to the offsets in `rows`, which are those of the plan.
pub(super) async fn trim(mut call: Call<'_>) -> Answer {
    let (topic, mut tally) = (call.shown_topic().await?, Tally::quiet());
    let mut rows: Vec<Trimmed> = call.take("rows")?;
    // A leader that starts there already may not have had the confirmation of its replicas.
    rows.retain(|it| it.topic == *topic.name && it.start >= it.start_before.max(1));
    let plan = trimming(&mut call, &rows).await?;
    call.check_shown(&plan)?;
    let rows = trim::apply(call.admin, rows, &mut tally).await;
    let removed: i64 = rows.iter().map(|it| it.removed).sum();
    tally.result().map_err(|mut failure| {
        if removed > 0 {
            let done = counted(removed, "record");
            failure.message = format!(
                "other partitions have lost {done}, but not all: {}",
                failure.message
            );
        }
        failure
    })?;
    Ok(json!({ "removed": removed }))
}

async fn trimming(call: &mut Call<'_>, rows: &[Trimmed]) -> Result<Plan, Problem> {
    let stakes = at_stake(call.admin, Action::Trim(&trim::starts(rows))).await;
    stakes.check_needs()?;
    Ok(Plan {
        effect: stakes.effect(),
        rows: json!(rows),
        ..Plan::default()
    })
}
