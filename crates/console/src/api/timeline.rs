//! The timeline of leaders, ISRs and nodes.

use std::collections::BTreeMap;

use admin::topic;
use metadata::PartitionRegistration;
use metadata::topic::numbers;
use serde_json::{Value, json};

use super::cluster::may_describe_cluster;
use super::{Answer, Call};
use crate::changes::{Change, node_state};

/// With `topic`, other topics are left out.
pub(super) async fn show(call: Call<'_>) -> Answer {
    let only: Option<String> = call.take("topic")?;
    let has_rights = may_describe_cluster(call.admin).await?;
    let topics = match &only {
        Some(name) => vec![super::find_topic(call.admin, name).await?],
        None => topic::list(call.admin).await?,
    };
    let names: BTreeMap<_, _> = topics.iter().map(|it| (it.id, it.name.as_str())).collect();
    let state = |it: &PartitionRegistration| {
        json!({
            "leader": it.leader.0,
            "epoch": it.leader_epoch.0,
            "isr": numbers(&it.isr),
            "replicas": numbers(&it.replicas),
        })
    };
    let (monitor, seen) = (&call.node.monitor, call.node.changes.read().await);
    let changes = seen.changes.iter().filter_map(|(at, change)| {
        Some(match change {
            Change::Partition { id, before, after } => json!({
                "at": at,
                "kind": "partition",
                "topic": names.get(&id.topic_id)?,
                "partition": id.partition.0,
                "created": seen.created.get(&id.topic_id),
                "before": state(before),
                "after": state(after),
            }),
            Change::Node { id, before, after } => {
                json!({ "at": at, "kind": "node", "node": id.0, "before": before, "after": after })
            }
            Change::Controller { .. } if !has_rights => return None,
            Change::Controller {
                before,
                after,
                epoch,
            } => json!({
                "at": at,
                "kind": "controller",
                "before": before.map(|it| it.0),
                "after": after.map(|it| it.0),
                "epoch": epoch,
            }),
        })
    });
    // Without a controller nothing changes, whatever fails. Every user is told when that was.
    let controlled = seen.changes.iter().filter_map(|(at, change)| match change {
        Change::Controller { after, .. } => Some(json!([at, after.is_some()])),
        _ => None,
    });
    let image = monitor.image();
    let nodes = image
        .brokers()
        .map(|it| json!({ "node": it.id.0, "state": node_state(&image, it.id) }));
    Ok(json!({
        "since": seen.since_ms,
        "now": jiff::Timestamp::now().as_millisecond(),
        "controller": monitor.controller().filter(|_| has_rights).map(|it| it.0),
        "controlled": Value::from_iter(controlled),
        "nodes": Value::from_iter(nodes),
        "changes": Value::from_iter(changes),
    }))
}
