//! Transactions and producers.

use admin::effect::Excess;
use admin::exit::Failure;
use admin::output::{Time, counted};
use admin::txn::producers::{self, Search};
use admin::txn::{abort, show};
use admin::when;
use axum::http::StatusCode;
use client::admin::{TransactionDescription, TransactionFilter};
use serde_json::json;

use super::plan::Plan;
use super::{Answer, Call};
use crate::problem::{Attempt as _, Problem};

/// Each takes a request of its own.
const DESCRIBED_MAX: usize = 200;
/// Each takes about a kilobyte of the node's memory.
const PRODUCERS_MAX: usize = 1_000;

/// Open transactions have the fields of `ottla txn describe`.
pub(super) async fn list(Call { admin, user, .. }: Call<'_>) -> Answer {
    let (mut rows, mut described) = (Vec::new(), 0);
    for it in show::listed(admin, &TransactionFilter::default()).await? {
        let is_open = it.state == "Ongoing" || it.state.starts_with("Prepare");
        let mut row = json!({
            "id": it.id.as_str(),
            "state": it.state.as_str(),
            "producer": it.producer_id.0,
            "coordinator": it.coordinator,
        });
        if is_open && described < DESCRIBED_MAX {
            described += 1;
            row = show::row(admin, &it.id).await.map_or(row, |it| json!(it));
        }
        let named = json!({ "id": it.id.as_str() });
        row["may_abort"] =
            (row["state"] == "Ongoing" && user.may_call("transactions/abort", &named)).into();
        rows.push(row);
    }
    Ok(rows.into())
}

pub(super) async fn producers(call: Call<'_>) -> Answer {
    let topics = Vec::from_iter(call.take::<Option<String>>("topic")?);
    let found = producers::of_topics(call.admin, &topics, |found| {
        if found.len() > PRODUCERS_MAX {
            found.sort_by_key(|(_, it)| std::cmp::Reverse(it.last_timestamp));
            found.truncate(PRODUCERS_MAX);
        }
    });
    Ok(json!(producers::rows(&found.await?)))
}

pub(super) async fn hanging(call: Call<'_>) -> Answer {
    let search = Search {
        topic: Vec::new(),
        older_than: when::duration_ms(&call.text("older_than")?).map_err(Problem::invalid)?,
    };
    let verdict = search.run(call.admin).await?;
    match verdict.doubt {
        // An empty list would say that none hangs.
        Some(doubt) if verdict.hanging.is_empty() => Err(doubt.into()),
        _ => Ok(json!(producers::rows(&verdict.hanging))),
    }
}

pub(super) async fn plan_abort(mut call: Call<'_>) -> Answer {
    let txn = shown(&mut call).await?;
    let open = Vec::from_iter(
        txn.partitions
            .iter()
            .map(|at| (at.clone(), txn.producer_id.0)),
    );
    let counts = abort::records_at_most(call.admin, &open).await;
    let records = match counts.len() == open.len() {
        true => format!(
            "at most {}",
            counted(counts.values().sum::<i64>(), "record")
        ),
        false => "an unknown number of records".to_owned(),
    };
    let partitions = counted(open.len(), "partition");
    let plan = Plan {
        effect: abort::effect(&txn),
        lines: vec![
            format!(
                "so far, the transaction has {records} in {partitions}. None of its records is ever committed"
            ),
            "its producer is fenced, and has to start again".to_owned(),
        ],
        ..Plan::default()
    };
    plan.answer()
}

pub(super) async fn abort(mut call: Call<'_>) -> Answer {
    let txn = shown(&mut call).await?;
    call.check_shown(&Plan {
        effect: abort::effect(&txn),
        ..Plan::default()
    })?;
    abort::fence(call.admin, &txn.id).await?;
    Ok(json!({}))
}

/// The open transaction of `id`. `started` is that of its row, if the list has told it.
async fn shown(call: &mut Call<'_>) -> Result<TransactionDescription, Problem> {
    let (id, started): (_, Option<String>) = (call.text("id")?, call.take("started")?);
    let txn = show::described(call.admin, &id).await?;
    let is_same = started.is_none() || started == txn.started.map(|it| Time(it.0).utc());
    match abort::is_open(&txn) && is_same {
        true => Ok(txn),
        false => Err(Failure::from(Excess::Other(abort::ENDED.to_owned())).into()),
    }
}

/// Aborts a row of [`hanging`], if it still hangs.
pub(super) async fn abort_hanging(call: Call<'_>) -> Answer {
    let wanted: (i32, i64, i64) = (
        call.take("partition")?,
        call.take("producer")?,
        call.take("open_from")?,
    );
    let search = Search {
        topic: vec![call.text("topic")?],
        older_than: 0,
    };
    let verdict = search.run(call.admin).await?;
    let found = (verdict.hanging.iter())
        .find(|(at, it)| (at.partition, it.producer_id, it.current_txn_start_offset) == wanted);
    let (at, producer) = found.ok_or_else(|| match verdict.doubt.clone() {
        Some(doubt) => doubt.into(),
        None => Problem::new(StatusCode::CONFLICT, "this transaction does not hang"),
    })?;
    call.admin
        .abort_transaction(at, producer)
        .await
        .when(&format!("aborting in {at}"))?;
    Ok(json!({}))
}
