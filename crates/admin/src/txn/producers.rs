//! Asks the partitions for their producers and open transactions.

use std::collections::BTreeSet;

use anyhow::Result;
use clap::Args;
use client::admin::{ProducerState, TransactionFilter};
use client::{Admin, TopicPartition};
use env_tokio::TokioEnv;
use types::{ErrorCode, ProducerId};

use super::show::{described, listed};
use super::witness::{self, Coordinators};
use crate::exit::{Exit, Failure, Tally};
use crate::output::{Time, counted, rows};
use crate::{completion, when};

const OLDER_THAN: &str = "15m";
const PARTITIONS_AT_ONCE: usize = 256;

#[derive(Debug, Args)]
pub struct Search {
    /// Look for hanging transactions only in this topic. Can be repeated.
    #[arg(long, value_name = "TOPIC", add = completion::topics())]
    pub topic: Vec<String>,
    /// A transaction counts as hanging only if its last record is older than this.
    #[arg(long, value_name = "DURATION", default_value = OLDER_THAN, value_parser = when::duration_ms)]
    pub older_than: i64,
}

rows! {
    /// A producer in a partition.
    struct ProducerRow {
        /// Name of the topic.
        topic: String => "TOPIC",
        /// Number of the partition.
        partition: i32 => "PARTITION",
        /// The producer id.
        producer: i64 => "PRODUCER",
        /// Its epoch in this partition.
        epoch: i32 => "EPOCH",
        /// Its last sequence number in this epoch.
        sequence: Option<i32> => "SEQUENCE",
        /// Timestamp of its last record or marker.
        last_write: Option<Time> => "LAST-WRITE",
        /// First offset of its open transaction.
        open_from: Option<i64> => "OPEN-FROM",
    }
}

pub type Found = Vec<(TopicPartition, ProducerState)>;

#[derive(Default)]
pub struct Verdict {
    pub hanging: Found,
    /// Says why other open transactions could not be judged. They must not be aborted.
    pub doubt: Option<Failure>,
}

impl Search {
    /// The search of `ottla txn hanging` without options.
    pub fn everywhere() -> Search {
        Search {
            topic: Vec::new(),
            older_than: when::duration_ms(OLDER_THAN).expect("it is a duration"),
        }
    }

    /// Finds the open transactions of which the coordinators say that they do not have them.
    pub async fn run(&self, admin: &mut Admin<TokioEnv>) -> Result<Verdict, Failure> {
        let newest = jiff::Timestamp::now()
            .as_millisecond()
            .saturating_sub(self.older_than);
        let only_open = |found: &mut Found| {
            found.retain(|(_, it)| it.current_txn_start_offset >= 0 && it.last_timestamp <= newest);
        };
        let mut open = of_topics(admin, &self.topic, only_open).await?;
        if open.is_empty() {
            return Ok(Verdict::default());
        }
        let coordinators = witness::coordinators(admin).await;
        let filter = TransactionFilter {
            producer_ids: open
                .iter()
                .map(|(_, it)| ProducerId(it.producer_id))
                .collect(),
            ..TransactionFilter::default()
        };
        let (mut ids, mut answered) = (Tally::about(&[]), BTreeSet::new());
        for known in listed(admin, &filter).await? {
            let txn = match described(admin, &known.id).await {
                Err(failure) if ids.leaves_out(&failure) => continue,
                txn => txn?,
            };
            answered.insert(txn.producer_id.0);
            open.retain(|(at, it)| {
                it.producer_id != txn.producer_id.0 || !txn.partitions.contains(at)
            });
        }
        // A transaction may have ended between the two questions.
        let partitions = open.iter().map(|(at, _)| at.clone()).collect();
        let again = of_partitions(admin, partitions, &mut Tally::about(&self.topic)).await?;
        open.retain(|it| again.contains(it));
        let unlisted = |it: &(_, ProducerState)| !answered.contains(&it.1.producer_id);
        let count = open.iter().filter(|it| unlisted(it)).count();
        let mut doubt = None;
        if count > 0
            && let Err(failure) = check_list_was_whole(admin, coordinators).await
        {
            open.retain(|it| !unlisted(it));
            doubt = Some(undecided(count, failure));
        }
        Ok(Verdict {
            hanging: open,
            doubt,
        })
    }
}

/// `before` is from before the list was made.
async fn check_list_was_whole(
    admin: &mut Admin<TokioEnv>,
    before: Result<Coordinators, Failure>,
) -> Result<(), Failure> {
    if before? != witness::coordinators(admin).await? {
        return Err(Failure::new(Exit::Unreachable, "a coordinator has moved").next("try again"));
    }
    witness::check_sees_all(admin).await
}

fn undecided(count: usize, mut failure: Failure) -> Failure {
    let open = counted(count, "open transaction");
    failure.message = format!("{open} may be live or hanging: {}", failure.message);
    match failure.exit {
        Exit::NotAuthorised => failure.next(
            "only a user with Describe on the cluster, on the topic __transaction_state and on all transactional ids can tell",
        ),
        _ => failure,
    }
}

async fn all_partitions(admin: &mut Admin<TokioEnv>) -> Result<BTreeSet<TopicPartition>, Failure> {
    let topics = admin
        .list_topics()
        .await
        .map_err(|error| Failure::client("listing topics", &error))?;
    let all = topics.iter().flat_map(|it| {
        it.partitions
            .keys()
            .map(|index| TopicPartition::new(it.name.clone(), *index))
    });
    Ok(all.collect())
}

/// A cluster can have millions of producers. So this asks for some partitions at a time, and `thin_out` can remove
/// producers in between.
pub async fn of_topics(
    admin: &mut Admin<TokioEnv>,
    names: &[String],
    thin_out: impl Fn(&mut Found),
) -> Result<Found, Failure> {
    let mut all = all_partitions(admin).await?;
    all.retain(|at| names.is_empty() || names.iter().any(|name| *at.topic == **name));
    if let Some(name) = names
        .iter()
        .find(|name| all.iter().all(|at| *at.topic != ***name))
    {
        let error = client::Error::server(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
        return Err(Failure::client(&format!("topic {name}"), &error));
    }
    let (mut found, mut tally) = (Vec::new(), Tally::about(names));
    for some in Vec::from_iter(all).chunks(PARTITIONS_AT_ONCE) {
        found.extend(of_partitions(admin, some.iter().cloned().collect(), &mut tally).await?);
        thin_out(&mut found);
    }
    Ok(found)
}

async fn of_partitions(
    admin: &mut Admin<TokioEnv>,
    partitions: BTreeSet<TopicPartition>,
    tally: &mut Tally,
) -> Result<Found, Failure> {
    let mut found = Vec::new();
    for (at, result) in admin.describe_producers(partitions).await {
        match result.map_err(|error| Failure::client(&format!("partition {at}"), &error)) {
            Err(failure) if tally.leaves_out(&failure) => {}
            all => found.extend(all?.into_iter().map(|it| (at.clone(), it))),
        }
    }
    Ok(found)
}

pub fn rows(found: &Found) -> Vec<ProducerRow> {
    let rows = found.iter().map(|(at, it)| ProducerRow {
        topic: at.topic.to_string(),
        partition: at.partition,
        producer: it.producer_id,
        epoch: it.producer_epoch,
        sequence: Some(it.last_sequence).filter(|it| *it >= 0),
        last_write: Some(Time(it.last_timestamp)).filter(|it| it.0 >= 0),
        open_from: Some(it.current_txn_start_offset).filter(|it| *it >= 0),
    });
    rows.collect()
}
