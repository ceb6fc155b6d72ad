//! The offsets of a cluster at one time.

use std::collections::BTreeMap;

use admin::cluster::findings::Findings;
use admin::cluster::nodes::NodeRow;
use admin::exit::Failure;
use admin::group::lag::PartitionCounts;
use admin::range::{self, Ends};
use anyhow::Result;
use broker::monitor::findings::ThrottledClient;
use client::group::admin::{GroupDescription, MemberDescription};
use client::{Admin, Isolation, TopicPartition};
use env::{Clock, Env as _};
use env_tokio::TokioEnv;
use metadata::findings::THROTTLED_CLIENTS;
use protocol::Str;
use types::Mono;

pub(super) type Offsets = BTreeMap<TopicPartition, i64>;

#[derive(Default)]
pub(super) struct Look {
    pub at: Mono,
    pub nodes: Vec<NodeRow>,
    pub partition_counts: PartitionCounts,
    pub leaders: BTreeMap<TopicPartition, i32>,
    pub ends: BTreeMap<TopicPartition, Ends>,
    pub groups: BTreeMap<Str, Group>,
    /// By broker. `None` if the user lacks the right, or a broker does not tell.
    pub throttled: Option<Vec<(i32, ThrottledClient)>>,
    /// The first thing that could not be read.
    pub missing: Option<String>,
}

#[derive(Default)]
pub(super) struct Group {
    pub state: Str,
    pub members: Vec<MemberDescription>,
    pub committed: Offsets,
    /// Only of a share group: the records that it has not finished.
    pub unfinished: Option<Offsets>,
}

impl Look {
    /// Does not ask again for what was refused `before`, because each refusal is a line in the audit log.
    pub async fn take(admin: &mut Admin<TokioEnv>, before: Option<&Look>) -> Result<Look> {
        let failed = |error: client::Error| Failure::client("looking at the cluster", &error);
        let cluster = admin.describe_cluster(true).await.map_err(failed)?;
        let topics = admin.list_topics().await.map_err(failed)?;
        let mut look = Look {
            nodes: admin::cluster::nodes::rows(&cluster, &topics, &[]),
            ..Look::default()
        };
        for topic in &topics {
            (look.partition_counts.0).insert(topic.name.clone(), topic.partitions.len());
            for (index, partition) in &topic.partitions {
                if partition.leader < 0 {
                    look.missing
                        .get_or_insert_with(|| format!("{}-{index} has no leader", topic.name));
                } else {
                    look.leaders.insert(
                        TopicPartition::new(topic.name.clone(), *index),
                        partition.leader,
                    );
                }
            }
        }
        // Before the ends, so that no lag is too low.
        look.add_groups(admin).await;
        let led: Vec<_> = look.leaders.keys().cloned().collect();
        let ends = range::ends_of_each(admin, &led, Isolation::ReadUncommitted).await;
        (look.at, look.ends) = (admin.cluster().env().clock().mono(), ends.found);
        if let Some((at, error)) = ends.errors.first_key_value() {
            look.missing.get_or_insert(format!("{at}: {error}"));
        }
        if before.is_none_or(|it| it.throttled.is_some()) {
            look.throttled = look.ask_for_throttled(admin).await;
        }
        Ok(look)
    }

    /// The lag of a group in these partitions, as `ottla group describe` has it.
    pub fn lag<'a>(
        &self,
        group: &Group,
        partitions: impl IntoIterator<Item = &'a TopicPartition>,
    ) -> i64 {
        let of_one = |at| match &group.unfinished {
            Some(unfinished) => unfinished.get(at).copied(),
            None => Some(self.ends.get(at)?.lag(*group.committed.get(at)?)),
        };
        partitions
            .into_iter()
            .filter_map(of_one)
            .fold(0, i64::saturating_add)
    }

    async fn ask_for_throttled(
        &mut self,
        admin: &mut Admin<TokioEnv>,
    ) -> Option<Vec<(i32, ThrottledClient)>> {
        let mut all = Vec::new();
        for node in self.nodes.iter().filter(|it| it.state != "fenced") {
            let node = node.node;
            let Some(findings) = Findings::ask(admin, node, &[THROTTLED_CLIENTS]).await else {
                self.missing
                    .get_or_insert_with(|| format!("node {node} does not answer"));
                continue;
            };
            let clients: Vec<_> = findings.ok()?.json(THROTTLED_CLIENTS)?;
            all.extend(clients.into_iter().map(|it| (node, it)));
        }
        Some(all)
    }

    async fn add_groups(&mut self, admin: &mut Admin<TokioEnv>) {
        let listed = self.note("groups", admin.list_groups(&[], &[]).await);
        let ids: Vec<_> = listed.into_iter().flatten().map(|it| it.group_id).collect();
        for (id, described) in admin.describe_groups(&ids).await {
            if let Some(described) = self.note(&id, described)
                && let Some((committed, unfinished)) = self.offsets(admin, &described).await
            {
                let group = Group {
                    state: described.state,
                    members: described.members,
                    committed,
                    unfinished,
                };
                self.groups.insert(id, group);
            }
        }
    }

    /// A share group counts as being at its first unfinished records. Its coordinator also tells their number.
    async fn offsets(
        &mut self,
        admin: &mut Admin<TokioEnv>,
        group: &GroupDescription,
    ) -> Option<(Offsets, Option<Offsets>)> {
        let id = &group.id;
        if group.group_type == "share" {
            let offsets = self.note(id, admin.share_offsets(id).await)?;
            let starts = offsets
                .iter()
                .filter_map(|(at, it)| Some((at.clone(), it.start?.0)));
            let lags = offsets
                .iter()
                .filter_map(|(at, it)| Some((at.clone(), it.lag?)));
            return Some((starts.collect(), Some(lags.collect())));
        }
        let offsets = self
            .note(id, admin.group_offsets(id, None).await)?
            .into_iter();
        let committed = offsets.filter_map(|(at, it)| Some((at, self.note(id, it)?.offset.0)));
        Some((committed.collect(), None))
    }

    fn note<T>(&mut self, what: &str, result: client::Result<T>) -> Option<T> {
        if let Err(error) = &result {
            self.missing
                .get_or_insert_with(|| format!("{what}: {error}"));
        }
        result.ok()
    }
}
