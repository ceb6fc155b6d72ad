//! Transactions and producers.

use admin::txn::producers::{self, Search};
use admin::txn::show;
use admin::when;
use axum::http::StatusCode;
use client::admin::TransactionFilter;
use serde_json::json;

use super::{Answer, Call};
use crate::problem::{Attempt as _, Problem};

/// Each takes a request of its own.
const DESCRIBED_MAX: usize = 200;
/// Each takes about a kilobyte of the node's memory.
const PRODUCERS_MAX: usize = 1_000;

/// Open transactions have the fields of `ottla txn describe`.
pub(super) async fn list(Call { admin, .. }: Call<'_>) -> Answer {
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

pub(super) async fn abort(call: Call<'_>) -> Answer {
    let id = call.text("id")?;
    // Fencing an unknown id would create it.
    show::row(call.admin, &id).await?;
    call.admin
        .fence_producer(&id.as_str().into())
        .await
        .when(&format!("fencing {id}"))?;
    Ok(json!({}))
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
