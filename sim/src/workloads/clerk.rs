//! A tool that keeps offsets in groups without members. It commits several at once, also of several topics, with leader epochs
//! and metadata. It deletes some or the whole group, and lists them after each step, with or without naming them.
//!
//! After an error, a request may still be under way. So the clerk takes a new group, and only reads the old one.

use client::{Cluster, CommittedOffset, CoordinatorKind, Error, Repeat, Result, TopicPartition};
use env::entropy::ChaCha8Rng;
use protocol::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_delete_request::{OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::{DeleteGroupsRequest, OffsetCommitRequest, OffsetDeleteRequest, Request, Str};
use types::{ErrorCode, LeaderEpoch, Offset};
use world::SimEnv;
use world::seed::Draw;

use super::Client;
use crate::damage::Hidden;
use crate::history::TopicFacts;
use crate::oracles::accounts::Offsets;

/// It takes about twice so many steps during the faults.
const STEPS: u64 = 12;

/// Some partitions of a topic.
struct Part {
    topic: TopicFacts,
    partitions: Vec<TopicPartition>,
}

struct Clerk<'a> {
    client: &'a Client,
    cluster: Cluster<SimEnv>,
    dice: ChaCha8Rng,
    group: Str,
}

/// Works until the faults end. It begins when `topic` exists. The ids of its groups begin with `prefix`.
pub(super) async fn run(client: Client, prefix: String, topic: String) {
    client.topic(&topic).await;
    let open = || Str::from(client.history.lock().accounts.open(&prefix));
    let mut clerk = Clerk {
        client: &client,
        cluster: Cluster::new(&client.env, client.options()),
        dice: client.dice(),
        group: open(),
    };
    // It can know another coordinator than the writer does.
    let mut reader = Cluster::new(&client.env, client.options());
    while !client.history.is_draining() {
        if let Err(error) = clerk.change().await {
            client.judge(&error);
            clerk.group = open();
        }
        let all = client.history.lock().accounts.all();
        let group = match clerk.dice.below(4) {
            0 => all[clerk.dice.index(all.len())].clone(),
            _ => clerk.group.to_string(),
        };
        let (require_stable, names_all) = (clerk.dice.coin(), clerk.dice.coin());
        list(&client, &mut reader, &group, names_all, require_stable).await;
        let pause_ms_max = (client.scenario.storm_ms / STEPS).max(20);
        client.pause(&mut clerk.dice, pause_ms_max).await;
    }
    client.history.finish(&client.name);
}

/// Lists the offsets of all groups at the end of the run.
pub(super) async fn audit(client: &Client, cluster: &mut Cluster<SimEnv>) {
    let all = client.history.lock().accounts.all();
    for group in all {
        while !list(client, cluster, &group, false, false).await {
            if client.history.lock().has_lasting_damage() {
                return;
            }
            client.sleep_ms(100).await;
        }
    }
}

impl Clerk<'_> {
    async fn change(&mut self) -> Result<()> {
        let history = &self.client.history;
        let load = history.coordinator_load();
        let mut all = history.topics();
        let first = all.swap_remove(self.dice.index(all.len()));
        all.retain(|_| self.dice.coin());
        let topics = Vec::from_iter(all.into_iter().chain([first]).map(|it| self.some_of(it)));
        let needs_no_write = match self.dice.below(8) {
            0 => self.delete_group().await.map(|()| true),
            1 | 2 => self.delete_offsets(&topics).await.map(|()| true),
            _ => self.commit(&topics).await.map(|()| false),
        }?;
        // A replaced coordinator can confirm that it has nothing to delete.
        if needs_no_write && !history.coordinator_was_current(load) {
            return Err(Error::server(ErrorCode::NOT_COORDINATOR));
        }
        history.lock().accounts.confirmed(&self.group);
        Ok(())
    }

    fn some_of(&mut self, topic: TopicFacts) -> Part {
        let first = self.dice.below(topic.partitions as u64) as i32;
        let others = (0..topic.partitions).filter(|it| *it != first && self.dice.coin());
        let at = |index| TopicPartition::new(topic.name.as_str(), index);
        let partitions = others.chain([first]).map(at).collect();
        Part { topic, partitions }
    }

    async fn commit(&mut self, topics: &[Part]) -> Result<()> {
        let mut offsets = Offsets::new();
        for at in topics.iter().flat_map(|it| &it.partitions) {
            let offset = self.client.history.lock().groups.fresh_value();
            let leader_epoch = self.dice.coin().then_some(LeaderEpoch(offset as i32 % 7));
            let mut committed = CommittedOffset::new(Offset(offset), leader_epoch);
            committed.metadata = "m".repeat(self.dice.index(4)).into();
            offsets.insert(at.clone(), committed);
        }
        let partition = |at: &TopicPartition| OffsetCommitRequestPartition {
            partition_index: at.partition,
            committed_offset: offsets[at].offset.0,
            committed_leader_epoch: offsets[at].leader_epoch.map_or(-1, |it| it.0),
            committed_metadata: Some(offsets[at].metadata.clone()),
        };
        let topic = |it: &Part| OffsetCommitRequestTopic {
            name: it.topic.name.as_str().into(),
            topic_id: it.topic.id,
            partitions: it.partitions.iter().map(partition).collect(),
        };
        let request = OffsetCommitRequest {
            group_id: self.group.clone(),
            topics: topics.iter().map(topic).collect(),
            ..Default::default()
        };
        self.note(|it| it.extend(offsets));
        self.call(request, |answer| {
            let mut all = answer.topics.iter().flat_map(|it| &it.partitions);
            all.try_for_each(|it| Error::check(it.error_code, None))
        })
        .await
    }

    async fn delete_offsets(&mut self, topics: &[Part]) -> Result<()> {
        let partition = |at: &TopicPartition| OffsetDeleteRequestPartition {
            partition_index: at.partition,
        };
        let topic = |it: &Part| OffsetDeleteRequestTopic {
            name: it.topic.name.as_str().into(),
            partitions: it.partitions.iter().map(partition).collect(),
        };
        let request = OffsetDeleteRequest {
            group_id: self.group.clone(),
            topics: topics.iter().map(topic).collect(),
        };
        let is_named = |at: &TopicPartition| topics.iter().any(|it| it.partitions.contains(at));
        self.note(|it| it.retain(|at, _| !is_named(at)));
        self.call(request, |answer| {
            check_deletion(answer.error_code)?;
            let mut all = answer.topics.iter().flat_map(|it| &it.partitions);
            all.try_for_each(|it| Error::check(it.error_code, None))
        })
        .await
    }

    async fn delete_group(&mut self) -> Result<()> {
        let request = DeleteGroupsRequest {
            groups_names: vec![self.group.clone()],
        };
        self.note(Offsets::clear);
        self.call(request, |answer| {
            (answer.results.iter()).try_for_each(|it| check_deletion(it.error_code))
        })
        .await
    }

    fn note(&self, change: impl FnOnce(&mut Offsets)) {
        (self.client.history.lock().accounts).changing(&self.group, change);
    }

    async fn call<R: Request<Response: Send> + Clone + Sync>(
        &mut self,
        request: R,
        check: impl Fn(&R::Response) -> Result<()> + Send + Sync,
    ) -> Result<()> {
        let (kind, deadline) = (CoordinatorKind::Group, self.cluster.deadline());
        let (repeat, build) = (Repeat::WhenNotDone, |_| request.clone());
        let answer =
            (self.cluster).call_coordinator(kind, &self.group, repeat, deadline, build, check);
        answer.await.map(drop)
    }
}

/// A group without offsets does not exist.
fn check_deletion(code: i16) -> Result<()> {
    match ErrorCode(code) {
        ErrorCode::GROUP_ID_NOT_FOUND => Ok(()),
        _ => Error::check(code, None),
    }
}

/// Lists all offsets of a group, and checks them. Returns whether there was an answer.
async fn list(
    client: &Client,
    cluster: &mut Cluster<SimEnv>,
    group: &str,
    names_all: bool,
    require_stable: bool,
) -> bool {
    let (history, id) = (&client.history, Str::from(group));
    let (load, deadline) = (history.coordinator_load(), cluster.deadline());
    let topics = history.topics();
    let all = (topics.iter()).flat_map(|it| {
        (0..it.partitions).map(|index| TopicPartition::new(it.name.as_str(), index))
    });
    let named = names_all.then(|| Vec::from_iter(all));
    let answer = cluster.fetch_offsets(&id, named.as_deref(), require_stable, deadline);
    let found = answer.await.and_then(|all| {
        (all.into_iter().map(|(at, it)| Ok((at, it?)))).collect::<Result<Offsets>>()
    });
    let Ok(found) = found.inspect_err(|error| client.judge(error)) else {
        return false;
    };
    let is_current = require_stable || history.coordinator_was_current(load);
    let inner = &mut *history.lock();
    if is_current && inner.harmed_groups().hides == Hidden::Nothing {
        let may_have_expired = |value| inner.groups.may_have_expired(value);
        (inner.accounts).listed(group, &found, may_have_expired, &mut inner.judge);
    }
    true
}
