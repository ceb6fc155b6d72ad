//! Topics and their partitions.

use std::collections::BTreeMap;

use admin::cluster::health::is_damaged;
use admin::exit::Tally;
use admin::stakes::{Action, at_stake};
use admin::topic::show::replication;
use admin::topic::sizes::sizes;
use admin::{config, range, topic};
use client::admin::{NewTopic, TopicRef};
use client::{Admin, Isolation, Topic, TopicPartition};
use env_tokio::TokioEnv;
use serde_json::{Value, json};

use super::{Answer, Call};
use crate::overview::{damaged, under_replicated};
use crate::problem::{Attempt as _, Problem};

pub(crate) async fn find(admin: &mut Admin<TokioEnv>, name: &str) -> Result<Topic, Problem> {
    let mut tally = Tally::quiet();
    let mut found = topic::find(admin, &[name.to_owned()], &mut tally).await?;
    tally.result()?;
    Ok(found
        .pop()
        .expect("a topic is found, or counted as a failure"))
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
    }))
}

pub(super) async fn create(call: Call<'_>) -> Answer {
    let name = call.text("topic")?;
    let settings: Option<BTreeMap<String, String>> = call.take("settings")?;
    let settings = config::changes(&Vec::from_iter(settings.unwrap_or_default()), &[])?;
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

pub(super) async fn add_partitions(call: Call<'_>) -> Answer {
    let (name, count) = (call.text("topic")?, call.take("partitions")?);
    let added = call
        .admin
        .create_partitions(&name.as_str().into(), count, &[], false)
        .await;
    added.when(&format!("adding partitions to topic {name}"))?;
    Ok(json!({}))
}

/// By its id: a topic that was created again since the user looked must stay.
pub(super) async fn delete(call: Call<'_>) -> Answer {
    let (id, what) = (call.parse("id")?, "deleting the topic");
    let mut topics = topic::list(call.admin).await?;
    topics.retain(|it| it.id == id);
    at_stake(call.admin, Action::Delete(&topics))
        .await
        .check_needs()?;
    for (_, result) in call
        .admin
        .delete_topics(&[TopicRef::Id(id)])
        .await
        .when(what)?
    {
        result.when(what)?;
    }
    Ok(json!({}))
}
