//! Saves the records that only a former primary has. `ottla produce -f json` reads the file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{File, OpenOptions};
use std::hash::{BuildHasher, RandomState};
use std::io::{BufWriter, Write};
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use admin::exit::{Exit, Failure};
use admin::formats::json;
use anyhow::{Context, Result};
use client::admin::TransactionFilter;
use client::consumer::{Consumer, ConsumerOptions, Reset, Start};
use client::{Admin, ConsumerRecord, Isolation, TopicPartition};
use env_tokio::TokioEnv;
use protocol::Str;
use types::Offset;

pub(super) type Ranges = BTreeMap<TopicPartition, Range<i64>>;

/// Ends the open transactions that have written to these topics. Their producers cannot finish them.
pub(super) async fn abort_transactions(
    admin: &mut Admin<TokioEnv>,
    topics: &BTreeSet<Str>,
) -> Result<(), Failure> {
    let failed = |error: client::Error| {
        Failure::client("ending the transactions of the former primary", &error)
    };
    let filter = TransactionFilter {
        states: vec!["Ongoing".into()],
        ..Default::default()
    };
    for listed in admin.list_transactions(&filter).await.map_err(failed)? {
        let described = admin
            .describe_transaction(&listed.id)
            .await
            .map_err(failed)?;
        if described
            .partitions
            .iter()
            .any(|it| topics.contains(&it.topic))
        {
            admin.fence_producer(&listed.id).await.map_err(failed)?;
        }
    }
    Ok(())
}

/// Hands each record in the ranges to `take`.
async fn read(
    admin: &mut Admin<TokioEnv>,
    isolation: Isolation,
    mut ranges: Ranges,
    mut take: impl FnMut(ConsumerRecord) -> Result<()>,
) -> Result<()> {
    ranges.retain(|_, it| !it.is_empty());
    let (env, client) = (
        admin.cluster().env().clone(),
        admin.cluster().options().clone(),
    );
    let (patience, options) = (
        client.timeout,
        ConsumerOptions {
            isolation,
            reset: Reset::Earliest,
            ..Default::default()
        },
    );
    let mut consumer = Consumer::new(&env, client, options);
    consumer.assign(
        ranges
            .iter()
            .map(|(at, it)| (at.clone(), Start::Offset(Offset(it.start), None))),
    );
    let mut moved_at = consumer.cluster().now();
    while let Some(waiting) = ranges.keys().next().cloned() {
        let polled = consumer.poll_once(Duration::from_millis(200)).await;
        for record in polled.map_err(|it| Failure::client("reading the last records", &it))? {
            if ranges
                .get(&record.at)
                .is_some_and(|it| it.contains(&record.offset.0))
            {
                take(record)?;
            }
        }
        let now = consumer.cluster().now();
        for (at, range) in &mut ranges {
            let position = consumer.position(at).map_or(range.start, |it| it.0.0);
            if position > range.start {
                (range.start, moved_at) = (position, now);
            }
        }
        for (at, _) in ranges.extract_if(.., |_, it| it.is_empty()) {
            consumer.unassign(&at);
        }
        if now.since(moved_at) > patience {
            let why =
                format!("the last records of {waiting} cannot be read, so nothing was changed");
            return Err(Failure::new(Exit::Unreachable, why)
                .next("`ottla cluster health` and `ottla txn list` show what holds them back")
                .into());
        }
    }
    Ok(())
}

/// The topics in which the clusters have different records at one of these offsets.
pub(super) async fn diverged(
    one: &mut Admin<TokioEnv>,
    other: &mut Admin<TokioEnv>,
    ranges: Ranges,
) -> Result<BTreeSet<Str>> {
    let hasher = RandomState::new();
    let hash = |it: &ConsumerRecord| hasher.hash_one((it.timestamp.0, &it.key, &it.value));
    let (mut hashes, mut topics) = (BTreeMap::new(), BTreeSet::new());
    read(one, Isolation::ReadUncommitted, ranges.clone(), |it| {
        hashes.insert((it.at.clone(), it.offset), hash(&it));
        Ok(())
    })
    .await?;
    read(other, Isolation::ReadUncommitted, ranges, |it| {
        let differs =
            (hashes.get(&(it.at.clone(), it.offset))).is_some_and(|known| *known != hash(&it));
        topics.extend(differs.then_some(it.at.topic));
        Ok(())
    })
    .await?;
    Ok(topics)
}

/// Writes the committed records of the primary in `lost` to a new file, except those that the standby has in `common`.
/// Returns how many there are. Without any, it creates no file.
pub(super) async fn save(
    primary: &mut Admin<TokioEnv>,
    standby: &mut Admin<TokioEnv>,
    (lost, common): ([Ranges; 2], Ranges),
    path: &Path,
) -> Result<i64> {
    let mut kept = BTreeSet::new();
    read(standby, Isolation::ReadCommitted, common, |it| {
        kept.insert((it.at, it.offset));
        Ok(())
    })
    .await?;
    let (mut count, mut file) = (0, None);
    let failed = || format!("writing {}; --save names another file", path.display());
    for ranges in lost {
        read(primary, Isolation::ReadCommitted, ranges, |record| {
            if kept.contains(&(record.at.clone(), record.offset)) {
                return Ok(());
            }
            let file = match &mut file {
                Some(open) => open,
                None => {
                    let created = OpenOptions::new()
                        .write(true)
                        .create_new(true)
                        .mode(0o600)
                        .open(path);
                    file.insert(BufWriter::new(created.with_context(failed)?))
                }
            };
            count += 1;
            serde_json::to_writer(&mut *file, &json::of(&record)).with_context(failed)?;
            file.write_all(b"\n").with_context(failed)
        })
        .await?;
    }
    if let Some(mut file) = file {
        let folder = path.parent().filter(|it| !it.as_os_str().is_empty());
        let synced = file.flush().and_then(|()| file.get_ref().sync_all());
        synced
            .and_then(|()| File::open(folder.unwrap_or(Path::new(".")))?.sync_all())
            .with_context(failed)?;
    }
    Ok(count)
}
