//! Finds the transactions that keep `read_committed` consumers from reading on.
//!
//! It starts from the last stable offsets, which are cheap and need only Describe. So a cluster whose transactions are
//! short is asked for nothing else.

use std::collections::{BTreeMap, BTreeSet};

use client::admin::TransactionFilter;
use client::{Admin, Isolation, OffsetSpec, TopicPartition};
use env_tokio::TokioEnv;
use serde::Serialize;
use types::ProducerId;

use super::producers::Search;
use super::show::{described, listed};
use crate::exit::Failure;
use crate::link;
use crate::topic::offsets::{ends_of_old, offsets};

/// A younger transaction is normal work.
pub const OLDER_THAN_S: i64 = 10;

/// The oldest open transaction of a partition.
#[derive(Debug, Serialize)]
pub struct Blocker {
    pub topic: String,
    pub partition: i32,
    /// Its first offset.
    pub offset: i64,
    /// The end of the partition.
    pub end: i64,
    pub state: State,
    pub producer: Option<i64>,
    /// Its transactional id, and when it began, if a coordinator knows it.
    pub id: Option<String>,
    pub began_ms: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum State {
    /// A coordinator knows it, and ends it after its timeout.
    Open,
    /// Only an operator can end it.
    Hanging,
    /// The user lacks a permission to tell, or a coordinator does not answer.
    Unknown,
}

impl Blocker {
    pub fn at(&self) -> TopicPartition {
        TopicPartition::new(self.topic.as_str(), self.partition)
    }
}

/// Also returns how many `partitions` have not answered.
pub async fn find(
    admin: &mut Admin<TokioEnv>,
    partitions: &BTreeSet<TopicPartition>,
) -> Result<(Vec<Blocker>, usize), Failure> {
    let latest = OffsetSpec::Latest;
    // Before the stable ends, so that new records do not look like an open transaction.
    let mut ends = offsets(admin, partitions, latest, Isolation::ReadUncommitted).await;
    let stable = offsets(admin, ends.keys(), latest, Isolation::ReadCommitted).await;
    ends.retain(|at, end| stable.get(at).is_some_and(|it| it < end));
    let old = ends_of_old(admin, &ends, OLDER_THAN_S * 1000).await;
    let unanswered = (partitions.len() - stable.len()) + (ends.len() - old.len());
    let held = old.into_iter().filter(|(at, end)| stable[at] < *end);
    let mut blockers = BTreeMap::from_iter(held.map(|(at, _)| {
        let blocker = Blocker {
            topic: at.topic.to_string(),
            partition: at.partition,
            offset: stable[&at],
            end: ends[&at],
            state: State::Unknown,
            producer: None,
            id: None,
            began_ms: None,
        };
        (at, blocker)
    }));
    if !blockers.is_empty() {
        leave_out_copies(admin, &mut blockers).await;
        name_producers(admin, &mut blockers).await;
        ask_coordinators(admin, &mut blockers).await?;
        find_hanging(admin, &mut blockers).await?;
    }
    Ok((blockers.into_values().collect(), unanswered))
}

type Blockers = BTreeMap<TopicPartition, Blocker>;

/// The coordinators of a link's copy are at its source.
async fn leave_out_copies(admin: &mut Admin<TokioEnv>, blockers: &mut Blockers) {
    let links = link::statuses(admin).await.unwrap_or_default();
    let copies = links.iter().flat_map(|it| &it.topics);
    let copies = BTreeSet::from_iter(copies.filter(|it| !it.is_switched()).map(|it| &it.topic));
    blockers.retain(|_, it| !copies.contains(&it.topic));
}

/// Also removes the transactions that have ended meanwhile.
async fn name_producers(admin: &mut Admin<TokioEnv>, blockers: &mut Blockers) {
    let described = admin.describe_producers(blockers.keys().cloned()).await;
    blockers.retain(|at, blocker| {
        let Some(Ok(producers)) = described.get(at) else {
            return true;
        };
        // The start of the log may have passed the start of the transaction.
        let open = (producers.iter())
            .filter(|it| (0..=blocker.offset).contains(&it.current_txn_start_offset));
        blocker.producer = open.map(|it| it.producer_id).next();
        blocker.producer.is_some()
    });
}

async fn ask_coordinators(
    admin: &mut Admin<TokioEnv>,
    blockers: &mut Blockers,
) -> Result<(), Failure> {
    let producers = BTreeSet::from_iter(blockers.values().filter_map(|it| it.producer));
    if producers.is_empty() {
        return Ok(());
    }
    let filter = TransactionFilter {
        producer_ids: producers.into_iter().map(ProducerId).collect(),
        ..TransactionFilter::default()
    };
    for known in listed(admin, &filter).await? {
        let txn = described(admin, &known.id).await?;
        for at in &txn.partitions {
            if let Some(blocker) = blockers.get_mut(at)
                && blocker.producer == Some(txn.producer_id.0)
            {
                blocker.state = State::Open;
                blocker.id = Some(txn.id.to_string());
                blocker.began_ms = txn.started.map(|it| it.0);
            }
        }
    }
    // The timestamps of its records can be older than a transaction.
    let newest = jiff::Timestamp::now().as_millisecond() - OLDER_THAN_S * 1000;
    blockers.retain(|_, it| it.began_ms.is_none_or(|it| it <= newest));
    Ok(())
}

async fn find_hanging(admin: &mut Admin<TokioEnv>, blockers: &mut Blockers) -> Result<(), Failure> {
    let is_suspect = |it: &Blocker| it.state == State::Unknown && it.producer.is_some();
    let suspects = blockers.values().filter(|it| is_suspect(it));
    let topics = BTreeSet::from_iter(suspects.map(|it| it.topic.clone()));
    if topics.is_empty() {
        return Ok(());
    }
    let search = Search {
        topic: topics.into_iter().collect(),
        older_than: OLDER_THAN_S * 1000,
    };
    let verdict = search.run(admin).await?;
    for (at, it) in &verdict.hanging {
        if let Some(blocker) = blockers.get_mut(at)
            && blocker.producer == Some(it.producer_id)
        {
            blocker.state = State::Hanging;
        }
    }
    // Without a doubt, the others have ended or are still being written.
    blockers.retain(|_, it| verdict.doubt.is_some() || !is_suspect(it));
    Ok(())
}
