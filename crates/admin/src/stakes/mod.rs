//! What an action would destroy. The commands and the console call [`at_stake`] before they ask for confirmation.
//!
//! It never fails. What the user may not see, or a broker does not say, counts as at stake.
//!
//! | Module | Contents |
//! |---|---|
//! | `settings` | which topics a change of settings exposes, and to what |
//! | `count` | how many records that concerns |
//! | `needs` | which topics a part of the system needs |

mod count;
pub mod needs;
mod settings;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use client::admin::{Resource, ResourceKind};
use client::{Admin, Error, Repeat, Topic, TopicPartition};
use env_tokio::TokioEnv;
use jiff::SignedDuration;
use protocol::{ListConfigResourcesRequest, ListConfigResourcesResponse, Str};
use types::ErrorCode;

use self::needs::Need;
use crate::cluster::if_answered;
use crate::config::Changes;
use crate::effect::Effect;
use crate::exit::{Exit, Failure};
use crate::output::{Cell as _, Size, counted};

pub use self::settings::{can_destroy, tiny_retention};

/// A plan names so many losses. A default of all brokers can concern thousands of topics.
const LINES_MAX: usize = 20;

#[derive(Clone, Copy)]
pub enum Action<'a> {
    /// Changes some topics, one broker, or all brokers. The broker has found the changes valid.
    Configure(&'a [Resource], &'a Changes),
    /// Lets the copies of a link take settings from its source again.
    FollowSource(&'a [Topic]),
    Delete(&'a [Topic]),
    /// Deletes the records of one topic before these offsets.
    Trim(&'a BTreeMap<TopicPartition, i64>),
    ElectUnclean(&'a [TopicPartition]),
}

#[derive(Debug, Default)]
pub struct Stakes {
    /// The largest comes first. Empty if the action destroys no record.
    pub losses: Vec<Loss>,
    /// The topics that the action would take from a part that needs them.
    pub needs: Vec<Need>,
    /// The partitions that could not be counted.
    pub unanswered: BTreeMap<TopicPartition, Error>,
}

#[derive(Debug)]
pub struct Loss {
    /// `None` stands for the topics that the user may not see.
    pub topic: Option<Str>,
    /// A number of offsets, so it includes transaction markers and what compaction has removed. `None` if it is unknown.
    pub records: Option<i64>,
    cause: Cause,
}

/// Why records go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    Deletion,
    Trim,
    /// Retention by time, in milliseconds.
    Age(i64),
    /// Retention by size, in bytes.
    Size(u64),
    /// Compaction begins, or comes sooner, for records of this age in milliseconds.
    Compaction(i64),
    /// Tombstones of this age in milliseconds go.
    Tombstones(i64),
    /// Tiering ends. The flag says whether the disks keep what they have.
    Untiering(bool),
    UncleanElection,
    /// The settings that will be in effect could not be read.
    UnknownSettings,
}

/// The records of one topic that a cause can reach.
struct Exposure {
    topic: Option<Str>,
    partitions: Vec<TopicPartition>,
    cause: Cause,
    /// Retention did not apply to the topic before. That breaks what keeps its state there, even if no record is old yet.
    starts_retention: bool,
}

pub async fn at_stake(admin: &mut Admin<TokioEnv>, action: Action<'_>) -> Stakes {
    let whole = |topics: &[Topic], cause| topics.iter().map(|it| Exposure::of(it, cause)).collect();
    let mut trimmed = &BTreeMap::new();
    let exposures: Vec<Exposure> = match action {
        Action::Configure(resources, changes) => settings::exposed(admin, resources, changes).await,
        Action::FollowSource(topics) => whole(topics, Cause::UnknownSettings),
        Action::Delete(topics) => whole(topics, Cause::Deletion),
        Action::Trim(before) => {
            trimmed = before;
            Exposure::of_partitions(before.keys(), Cause::Trim)
        }
        Action::ElectUnclean(all) => Exposure::of_partitions(all.iter(), Cause::UncleanElection),
    };
    let (counts, unanswered) = count::records(admin, &exposures, trimmed).await;
    let (mut losses, mut harmed) = (Vec::new(), BTreeSet::new());
    for (it, records) in exposures.into_iter().zip(counts) {
        let is_harmed = match it.cause {
            Cause::Deletion => true,
            Cause::Trim | Cause::Age(_) | Cause::Size(_) | Cause::Untiering(_) => {
                it.starts_retention || records != Some(0)
            }
            // State is made to be compacted, and an election brings its topic back.
            _ => false,
        };
        harmed.extend(it.topic.clone().filter(|_| is_harmed));
        if records != Some(0) {
            losses.push(Loss {
                topic: it.topic,
                records,
                cause: it.cause,
            });
        }
    }
    losses.sort_by_key(|it| std::cmp::Reverse(it.records.unwrap_or(i64::MAX)));
    let needs = match action {
        Action::Delete(_) => needs::of_topics(admin, &harmed).await,
        _ => needs::of_records(admin, &harmed).await,
    };
    Stakes {
        losses,
        needs,
        unanswered,
    }
}

impl Stakes {
    /// One for each of the largest losses.
    pub fn lines(&self) -> Vec<String> {
        let (named, others) = self.losses.split_at(self.losses.len().min(LINES_MAX));
        let mut lines = Vec::from_iter(named.iter().map(Loss::to_string));
        if !others.is_empty() {
            let topics = BTreeSet::from_iter(others.iter().map(|it| &it.topic));
            let topics = counted(topics.len(), "topic");
            lines.push(
                match others.iter().map(|it| it.records).sum::<Option<i64>>() {
                    Some(sum) => format!("and up to {} in {topics}", counted(sum, "record")),
                    None => format!("and an unknown number of records in {topics}"),
                },
            );
        }
        lines
    }

    /// The lines below a heading. Empty if no record is at stake.
    pub fn plan(&self) -> String {
        match self.losses.is_empty() {
            true => String::new(),
            false => format!(
                "This deletes records:{}\n",
                crate::output::indented(self.lines())
            ),
        }
    }

    pub fn effect(&self) -> Effect {
        let mut effect = Effect::default();
        for it in &self.losses {
            effect.count(
                format!("records to delete in {}", it.topic_name()),
                it.records,
            );
        }
        effect
    }

    /// How many records a topic loses. `None` if that is unknown.
    pub fn records_of(&self, topic: &str) -> Option<i64> {
        let own = (self.losses.iter()).filter(|it| it.topic.as_deref() == Some(topic));
        own.map(|it| it.records).sum()
    }

    /// Fails if a part needs one of the topics.
    pub fn check_needs(&self) -> Result<(), Failure> {
        let Some(first) = self.needs.first() else {
            return Ok(());
        };
        let all = Vec::from_iter(self.needs.iter().take(LINES_MAX).map(Need::to_string));
        let text = format!("nothing was changed: {}", all.join("; "));
        let next = format!(
            "{}; `ottla` with the option --force goes ahead anyway",
            first.next
        );
        Err(Failure::new(Exit::Precondition, text).next(next))
    }
}

impl Loss {
    fn topic_name(&self) -> &str {
        (self.topic.as_deref()).unwrap_or("topics that you may not see")
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let topic = self.topic_name();
        match (self.records, self.cause) {
            (None, _) => write!(f, "{topic}: an unknown number of records")?,
            (Some(count), Cause::Deletion | Cause::Trim) => {
                write!(f, "{topic}: {}", counted(count, "record"))?;
            }
            (Some(count), Cause::Size(_)) => {
                write!(f, "{topic}: about {}", counted(count, "record"))?;
            }
            (Some(count), _) => write!(f, "{topic}: up to {}", counted(count, "record"))?,
        }
        let time = SignedDuration::from_millis;
        match self.cause {
            Cause::Deletion | Cause::Trim => Ok(()),
            Cause::Age(ms) => write!(f, ", because retention keeps records for {:#}", time(ms)),
            Cause::Size(bytes) => write!(
                f,
                ", because retention keeps {} of each partition",
                Size(bytes).cell()
            ),
            Cause::Compaction(_) => {
                f.write_str(", because compaction keeps only the newest record of each key")
            }
            Cause::Tombstones(ms) => write!(f, ", because tombstones stay for {:#}", time(ms)),
            Cause::Untiering(_) => f.write_str(", because the bucket's copy is deleted"),
            Cause::UncleanElection => f.write_str(
                ", because only the replicas that are down know what the new leader lacks",
            ),
            Cause::UnknownSettings => {
                f.write_str(", because the settings that will apply cannot be read")
            }
        }
    }
}

impl Exposure {
    fn of(topic: &Topic, cause: Cause) -> Exposure {
        let at = |index: &i32| TopicPartition::new(topic.name.clone(), *index);
        Exposure {
            topic: Some(topic.name.clone()),
            partitions: topic.partitions.keys().map(at).collect(),
            cause,
            starts_retention: false,
        }
    }

    fn of_partitions<'a>(
        all: impl Iterator<Item = &'a TopicPartition>,
        cause: Cause,
    ) -> Vec<Exposure> {
        let mut topics: BTreeMap<&Str, Vec<TopicPartition>> = BTreeMap::new();
        all.for_each(|at| topics.entry(&at.topic).or_default().push(at.clone()));
        let exposure = |(topic, partitions): (&Str, _)| Exposure {
            topic: Some(topic.clone()),
            partitions,
            cause,
            starts_retention: false,
        };
        topics.into_iter().map(exposure).collect()
    }
}

/// The names of all resources of a kind that have settings, whether or not the user may see them. It needs
/// DescribeConfigs on the cluster, and Kafka 4.1.
async fn all_names(admin: &mut Admin<TokioEnv>, kind: ResourceKind) -> Option<Vec<Str>> {
    let listed = if_answered(admin, async |admin| {
        let cluster = admin.cluster();
        let deadline = cluster.deadline();
        // Version 0 lists something else.
        (cluster.any(deadline).await?).version::<ListConfigResourcesRequest>(1, i16::MAX)?;
        let build = |_| ListConfigResourcesRequest {
            resource_types: vec![kind as i8],
        };
        let check = |it: &ListConfigResourcesResponse| match ErrorCode(it.error_code) {
            ErrorCode::NONE => Ok(()),
            code => Err(Error::server(code)),
        };
        cluster
            .call_any(Repeat::Always, deadline, build, check)
            .await
    });
    let resources = listed.await?.config_resources.into_iter();
    Some(resources.map(|it| it.resource_name).collect())
}
