//! The dead letters of a share group, and their redrive.

use admin::exit::Failure;
use admin::output::{command, counted};
use admin::topic::redrive::{self, Mover, Options};
use admin::{config, topic};
use axum::http::StatusCode;
use client::admin::{Resource, ResourceKind};
use protocol::Str;
use serde_json::json;

use super::plan::Plan;
use super::{Answer, Call};
use crate::problem::Problem;

const SHOWN: u16 = 50;
/// A redrive reads each letter twice on the thread of the API, and the browser waits for it.
const REDRIVEN_MAX: i64 = 10_000;

/// Null if the group has no dead-letter topic.
pub(super) async fn list(call: Call<'_>) -> Answer {
    let name = Str::from(call.text("group")?);
    let what = format!("group {name}");
    let group = Resource {
        kind: ResourceKind::Group,
        name,
    };
    let keys = [Str::from_static("errors.deadletterqueue.topic.name")];
    let mut settings = config::entries(call.admin, group, Some(&keys), &what).await?;
    let name = settings.pop().and_then(|it| it.value).unwrap_or_default();
    if name.trim().is_empty() {
        return Ok(json!(null));
    }
    let named = json!({ "topic": name.trim() });
    call.user.require("record", &named)?;
    let topic = topic::find_one(call.admin, name.trim()).await?;
    let partitions = topic::partitions_of(&topic, &[])?;
    let (count, letters) = redrive::newest(call.admin, &partitions, SHOWN).await?;
    Ok(json!({
        "topic": topic.name.as_str(),
        "topic_id": topic.id.to_string(),
        "count": count,
        "letters": letters,
        "may": call.user.offers(&["topic/redrive"], &named),
    }))
}

pub(super) async fn plan_redrive(call: Call<'_>) -> Answer {
    redrive_if(call, false).await
}

pub(super) async fn redrive(call: Call<'_>) -> Answer {
    redrive_if(call, true).await
}

/// The run that moves the letters is the one that has counted them.
async fn redrive_if(mut call: Call<'_>, is_confirmed: bool) -> Answer {
    call.user.require("topic/redrive", &call.input)?;
    let source = call.shown_topic().await?;
    let command = command!("ottla topic redrive {}", source.name);
    // The run borrows its client to the end, and `call` is needed meanwhile.
    let cluster = call.admin.cluster();
    let mut admin = client::Admin::new(&cluster.env().clone(), cluster.options().clone());
    let mut mover = Mover::new(&mut admin, source, Options::default()).await?;
    if mover.ends.values().map(|it| it.end - it.start).sum::<i64>() > REDRIVEN_MAX {
        let text = format!("the console moves at most {REDRIVEN_MAX} letters");
        return Err(
            Problem::new(StatusCode::CONFLICT, text).next(&format!("{command} moves any number"))
        );
    }
    let summary = mover.plan().await?;
    if let Some(failure) = summary.unmovable() {
        let next =
            format!("{command} has options to choose another topic, or to give these letters up");
        return Err(Problem::from(Failure {
            next: None,
            ..failure
        })
        .next(&next));
    }
    let mut plan = Plan {
        rows: json!(summary.rows()),
        ..Plan::default()
    };
    for (at, letters) in &summary.counts {
        let Some(at) = at else { continue };
        for right in ["record", "produce"] {
            call.user
                .require(right, &json!({ "topic": at.topic.as_str() }))?;
        }
        plan.effect.count(
            format!("letters for {}", at.topic),
            (*letters).try_into().ok(),
        );
    }
    let letters = counted(summary.counts.values().sum::<u64>(), "letter");
    plan.lines.push(format!(
        "this moves {letters} back, of all groups that use this topic. Moved letters are deleted. Every group that reads one of these partitions gets the records again"
    ));
    if !is_confirmed {
        return plan.answer();
    }
    call.check_shown(&plan)?;
    Ok(json!({ "moved": mover.move_all().await?.counts.values().sum::<u64>() }))
}
