//! Groups, their lag, and their offsets.

use std::collections::{BTreeMap, BTreeSet};

use admin::exit::Tally;
use admin::group::change::NewOffset;
use admin::group::{Selection, change, delete, share, show};
use admin::output::counted;
use axum::http::StatusCode;
use client::TopicPartition;
use client::group::share_admin::ReleaseFilter;
use protocol::Str;
use serde_json::json;

use super::plan::Plan;
use super::{Answer, Call};
use crate::problem::{Attempt as _, Problem};

pub(super) async fn show(call: Call<'_>) -> Answer {
    let id = Str::from(call.text("group")?);
    let mut described = call.admin.describe_groups(std::slice::from_ref(&id)).await;
    let (_, description) = described.pop().expect("each group has a result");
    let description = description.when(&format!("group {id}"))?;
    // A partition that does not answer has no lag in its row.
    let group = show::describe_one(call.admin, &description, &mut Tally::quiet()).await?;
    let mut answer = json!(group);
    answer["uncommitted"] = json!(show::uncommitted(call.admin, &group).await);
    if group.group_type == share::SHARE {
        let begun = group.partitions.iter().filter(|it| it.committed.is_some());
        let begun: Vec<_> = begun
            .map(|it| TopicPartition::new(it.topic.as_str(), it.partition))
            .collect();
        let mut tally = Tally::quiet();
        let (rows, mut warnings) = share::in_flight(call.admin, &id, &begun, &mut tally).await?;
        warnings.extend(share::recent_losses(&group.given_up));
        warnings.extend(tally.result().err().map(|it| it.message));
        (answer["in_flight"], answer["warnings"]) = (json!(rows), json!(warnings));
    }
    let topics = BTreeSet::from_iter(group.partitions.iter().map(|it| &it.topic));
    let may_move = |topic: &&String| {
        (call.user).may_call(
            "group/seek",
            &json!({ "group": group.group, "topic": topic }),
        )
    };
    answer["may"] = call.user.offers(&["group/delete"], &call.input);
    answer["movable_topics"] = json!(Vec::from_iter(topics.into_iter().filter(may_move)));
    let (image, history) = (call.node.monitor.image(), call.node.history.read().await);
    // An assignment can name topics that the user may not describe. Those have no committed offset here.
    let committed = group.partitions.iter().filter(|it| it.committed.is_some());
    let series = committed.filter_map(|it| {
        let series = history
            .lags
            .get(&(id.clone(), image.topic(&it.topic)?.id))?;
        Some((it.topic.as_str(), series))
    });
    answer["history"] = json!(series.collect::<BTreeMap<_, _>>());
    super::lags::complete(&group, &mut answer);
    Ok(answer)
}

pub(super) async fn plan_seek(mut call: Call<'_>) -> Answer {
    seeking(&mut call, &[]).await?.1.answer()
}

/// `to` and `topic` are as in `ottla group seek`, and `partition` narrows the topic.
async fn seeking(
    call: &mut Call<'_>,
    shown: &[NewOffset],
) -> Result<(Vec<NewOffset>, Plan), Problem> {
    let (group, mut tally) = (Str::from(call.text("group")?), Tally::quiet());
    let target = change::target(&call.text("to")?).map_err(Problem::invalid)?;
    let partition = call.input.get("partition").map(|_| call.parse("partition"));
    let partitions = Vec::from_iter(partition.transpose()?);
    let selection =
        (call.take::<Option<String>>("topic")?).map(|topic| Selection { topic, partitions });
    let is_share = change::is_share(call.admin, &group).await;
    let seek = change::plan_seek(
        call.admin,
        &group,
        is_share,
        target,
        selection.as_slice(),
        shown,
        &mut tally,
    )
    .await?;
    tally.result()?;
    for topic in BTreeSet::from_iter(seek.rows.iter().map(|it| &it.topic)) {
        call.user.require(
            "group/seek",
            &json!({ "group": group.as_str(), "topic": topic }),
        )?;
    }
    let (repeated, skipped) = (counted(seek.repeated, "record"), seek.skipped);
    let mut lines = vec![format!(
        "the group will read {repeated} again and skip {skipped}"
    )];
    if let count @ 1.. = seek.rows.iter().filter(|it| it.before.is_none()).count() {
        lines.push(format!(
            "these numbers leave out {} without a committed offset",
            counted(count, "partition")
        ));
    }
    if is_share {
        lines.push("it also forgets which later records it has finished".to_owned());
    }
    let plan = Plan {
        effect: seek.effect,
        lines,
        rows: json!(seek.rows),
    };
    Ok((seek.rows, plan))
}

/// `rows` are those of the plan.
pub(super) async fn seek(mut call: Call<'_>) -> Answer {
    let (group, shown): (_, Vec<NewOffset>) = (Str::from(call.text("group")?), call.take("rows")?);
    change::refuse_members(call.admin, &group, false).await?;
    let (rows, plan) = seeking(&mut call, &shown).await?;
    call.check_shown(&plan)?;
    let is_share = change::is_share(call.admin, &group).await;
    let results = change::set_offsets(call.admin, &group, is_share, &rows).await?;
    let set = results.values().filter(|it| it.is_ok()).count();
    for (at, result) in results {
        result.when(&format!(
            "{set} of {} offsets were set, but not that of {at}",
            rows.len()
        ))?;
    }
    Ok(json!(rows))
}

/// Releases a row of the records in flight, unless they have been delivered again since.
pub(super) async fn release(call: Call<'_>) -> Answer {
    let group = Str::from(call.text("group")?);
    let at = TopicPartition::new(call.text("topic")?.as_str(), call.take("partition")?);
    let member: Option<String> = call.take("member")?;
    let ((first, last), deliveries): ((i64, i64), i16) =
        (call.take("offsets")?, call.take("deliveries")?);
    let mut tally = Tally::quiet();
    let (now, _) =
        share::in_flight(call.admin, &group, std::slice::from_ref(&at), &mut tally).await?;
    let mut waiting =
        (now.iter()).filter(|it| it.first <= last && first <= it.last && it.remaining_s.is_some());
    if waiting.any(|it| it.member != member || it.deliveries != deliveries) {
        let text = "these records have been delivered again, so nothing was changed";
        return Err(Problem::new(StatusCode::CONFLICT, text));
    }
    tally.result()?;
    let filter = ReleaseFilter {
        member: member.map(Str::from),
        offsets: Some(first..=last),
    };
    let released = call
        .admin
        .release_share_records(&group, &[at], &filter)
        .await;
    let mut tally = Tally::quiet();
    let rows = share::rows_of(released.when("releasing records")?, &mut tally);
    tally.result()?;
    Ok(json!(rows))
}

pub(super) async fn plan_delete(mut call: Call<'_>) -> Answer {
    deletion(&mut call).await?.answer()
}

async fn deletion(call: &mut Call<'_>) -> Result<Plan, Problem> {
    let (id, mut plan) = (Str::from(call.text("group")?), Plan::default());
    let mut described = call.admin.describe_groups(std::slice::from_ref(&id)).await;
    let (_, group) = described.pop().expect("each group has a result");
    let group = group.when(&format!("group {id}"))?;
    let offsets = delete::plan(call.admin, &group, &mut plan.effect).await;
    let offsets = offsets.map_or("its offsets".to_owned(), |it| {
        counted(it, "committed offset")
    });
    plan.lines.push(match delete::unfinished(call.admin, &group, &mut plan.effect).await {
        Some(tasks) => format!("the group is deleted with {tasks}. By default, a new group of its name skips them"),
        None => format!("the group is deleted with {offsets}. If its consumers start again, `auto.offset.reset` decides where they begin"),
    });
    Ok(plan)
}

pub(super) async fn delete(mut call: Call<'_>) -> Answer {
    let (group, plan) = (Str::from(call.text("group")?), deletion(&mut call).await?);
    call.check_shown(&plan)?;
    for (id, result) in call.admin.delete_groups(&[group]).await {
        result.when(&format!("deleting group {id}"))?;
    }
    Ok(json!({}))
}
