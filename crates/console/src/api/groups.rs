//! Groups, their lag, and their offsets.

use std::collections::BTreeMap;

use admin::exit::Tally;
use admin::group::{Selection, change, share, show};
use client::TopicPartition;
use client::group::share_admin::ReleaseFilter;
use protocol::Str;
use serde::Deserialize;
use serde_json::json;
use types::Offset;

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

/// `to` and `topic` are as in `ottla group seek`.
pub(super) async fn plan(call: Call<'_>) -> Answer {
    let (group, mut tally) = (Str::from(call.text("group")?), Tally::quiet());
    let target = change::target(&call.text("to")?).map_err(Problem::invalid)?;
    let selection: Option<String> = call.take("topic")?;
    let selection = selection.map(|it| it.parse::<Selection>()).transpose()?;
    let is_share = change::is_share(call.admin, &group).await;
    let rows = change::plan_seek(
        call.admin,
        &group,
        is_share,
        target,
        selection.as_slice(),
        &mut tally,
    )
    .await?;
    tally.result()?;
    Ok(json!(rows))
}

/// Sets the offsets that the user has seen in the plan.
pub(super) async fn seek(call: Call<'_>) -> Answer {
    #[derive(Deserialize)]
    struct Row {
        topic: String,
        partition: i32,
        offset: i64,
    }
    let (group, rows): (_, Vec<Row>) = (Str::from(call.text("group")?), call.take("offsets")?);
    change::refuse_members(call.admin, &group, false).await?;
    let offsets = rows.iter().map(|it| {
        let at = TopicPartition::new(it.topic.as_str(), it.partition);
        (at, Offset(it.offset))
    });
    let is_share = change::is_share(call.admin, &group).await;
    let results = change::set_offsets(call.admin, &group, is_share, offsets.collect()).await?;
    let set = results.values().filter(|it| it.is_ok()).count();
    for (at, result) in results {
        result.when(&format!(
            "{set} of {} offsets were set, but not that of {at}",
            rows.len()
        ))?;
    }
    Ok(json!({}))
}

/// Releases records of one partition: those of `member`, those from the first to the last of `offsets`, or both.
pub(super) async fn release(call: Call<'_>) -> Answer {
    let group = Str::from(call.text("group")?);
    let at = TopicPartition::new(call.text("topic")?.as_str(), call.take("partition")?);
    let member: Option<String> = call.take("member")?;
    let offsets: Option<(i64, i64)> = call.take("offsets")?;
    let filter = ReleaseFilter {
        member: member.map(Str::from),
        offsets: offsets.map(|(first, last)| first..=last),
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

pub(super) async fn delete(call: Call<'_>) -> Answer {
    let group = Str::from(call.text("group")?);
    for (id, result) in call.admin.delete_groups(&[group]).await {
        result.when(&format!("deleting group {id}"))?;
    }
    Ok(json!({}))
}
