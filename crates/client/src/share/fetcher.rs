//! Fetches from the leaders of a share consumer's partitions in turn, and keeps a session with each.

use std::collections::BTreeMap;
use std::time::Duration;

use env::{Clock, Env};
use protocol::Str;
use types::{ErrorCode, Mono};

use super::session::{Partitions, Session};
use super::{Acknowledgement, ShareOptions, ShareRecord};
use crate::cluster::{Cluster, QUIET_TRIES, Topics};
use crate::{ConsumerRecord, Error, Result, TopicPartition};

pub(super) struct Fetcher<E: Env> {
    cluster: Cluster<E>,
    options: ShareOptions,
    topics: Vec<Str>,
    member_id: Str,
    /// By broker. Only the session of `last_leader` can hold records.
    sessions: BTreeMap<i32, Session<E>>,
    last_leader: i32,
    /// Fetches in a row that returned no record.
    empty_fetches: usize,
    metadata_not_before: Mono,
    /// Polls in a row that met a temporary error.
    tries: u32,
    pub trouble: Option<Error>,
}

impl<E: Env> Fetcher<E> {
    pub fn new(
        cluster: Cluster<E>,
        options: ShareOptions,
        topics: Vec<Str>,
        member_id: Str,
    ) -> Fetcher<E> {
        Fetcher {
            cluster,
            options,
            topics,
            member_id,
            sessions: BTreeMap::new(),
            last_leader: -1,
            empty_fetches: 0,
            metadata_not_before: Mono(0),
            tries: 0,
            trouble: None,
        }
    }

    pub async fn poll(
        &mut self,
        assigned: &[types::TopicPartition],
        records_max: usize,
    ) -> Result<Vec<ShareRecord>> {
        let mut records = Vec::new();
        match self.fetch(assigned, records_max, &mut records).await {
            Ok(()) => (self.tries, self.trouble) = (0, None),
            // The error of a partition comes again, and the records of the others are locked.
            Err(error) if !records.is_empty() => self.trouble = Some(error),
            Err(error) if is_temporary(&error) => self.pause(error).await,
            Err(error) => return Err(error),
        }
        Ok(records)
    }

    /// Returns false if no session holds the record.
    pub fn acknowledge(&mut self, record: &ConsumerRecord, outcome: Acknowledgement) -> bool {
        let session = self.sessions.get_mut(&self.last_leader);
        session.is_some_and(|it| it.acknowledge(&record.at, record.offset, outcome))
    }

    pub async fn commit(&mut self) -> Result<()> {
        let Some(mut session) = self.sessions.remove(&self.last_leader) else {
            return Ok(());
        };
        let committed = session.commit(self.cluster.deadline()).await?;
        self.sessions.insert(self.last_leader, session);
        committed
    }

    /// Fetches from the next leader. An error can concern only some of its partitions.
    async fn fetch(
        &mut self,
        assigned: &[types::TopicPartition],
        records_max: usize,
        records: &mut Vec<ShareRecord>,
    ) -> Result<()> {
        let (leaders, unknown) = self.leaders(assigned).await;
        self.sessions.retain(|id, _| leaders.contains_key(id));
        let next = leaders.range(self.last_leader.saturating_add(1)..).next();
        let Some((&leader, partitions)) = next.or(leaders.first_key_value()) else {
            return unknown;
        };
        // A fetch waits only if the other leaders had no records either.
        let wait = match self.empty_fetches + 1 >= leaders.len() {
            true => self.options.fetch_wait / leaders.len() as u32,
            false => Duration::ZERO,
        };
        self.last_leader = leader;
        let fetched = self.fetch_from(leader, partitions, wait, records_max, records);
        let fetched = fetched.await;
        self.empty_fetches = match records.is_empty() {
            true => self.empty_fetches.saturating_add(1),
            false => 0,
        };
        if fetched.is_err() {
            for at in partitions.values() {
                self.cluster.metadata_mut().forget_leader(at);
            }
        }
        fetched.and(unknown)
    }

    async fn fetch_from(
        &mut self,
        leader: i32,
        partitions: &Partitions,
        wait: Duration,
        records_max: usize,
        records: &mut Vec<ShareRecord>,
    ) -> Result<()> {
        let deadline = self.cluster.request_deadline(self.cluster.deadline());
        // A session that fails is dropped, which ends its locks.
        let mut session = match self.sessions.remove(&leader) {
            Some(session) => session,
            None => {
                let member_id = &self.member_id;
                Session::connect(&self.cluster, leader, &self.options, member_id, deadline).await?
            }
        };
        let fetch = session.fetch(partitions, wait, records_max, deadline.after(wait));
        let (fetched, of_partitions) = fetch.await?;
        self.sessions.insert(leader, session);
        *records = fetched;
        of_partitions
    }

    /// The assigned partitions by leader, and why a partition is missing among them.
    async fn leaders(
        &mut self,
        assigned: &[types::TopicPartition],
    ) -> (BTreeMap<i32, Partitions>, Result<()>) {
        let (leaders, unknown) = self.known_leaders(assigned);
        if unknown.is_ok() || self.cluster.now() < self.metadata_not_before {
            return (leaders, unknown);
        }
        let deadline = self.cluster.deadline();
        let refreshed = self.cluster.refresh(Topics::Named(&self.topics), deadline);
        let refreshed = refreshed.await;
        self.metadata_not_before = self.cluster.now().after(self.cluster.options().backoff);
        let (leaders, unknown) = self.known_leaders(assigned);
        (leaders, refreshed.and(unknown))
    }

    fn known_leaders(
        &self,
        assigned: &[types::TopicPartition],
    ) -> (BTreeMap<i32, Partitions>, Result<()>) {
        let metadata = self.cluster.metadata();
        let (mut leaders, mut unknown) = (BTreeMap::<_, Partitions>::new(), Ok(()));
        for id in assigned {
            let Some(name) = metadata.name_of(id.topic_id) else {
                let code = self.topics.iter().find_map(|it| metadata.topic_error(it));
                unknown = Err(Error::server(code.unwrap_or(ErrorCode::UNKNOWN_TOPIC_ID)));
                continue;
            };
            let at = TopicPartition::new(name.clone(), id.partition.0);
            match metadata.leader(&at) {
                Ok((leader, _)) => drop(leaders.entry(leader).or_default().insert(*id, at)),
                Err(error) => unknown = Err(error),
            }
        }
        (leaders, unknown)
    }

    async fn pause(&mut self, error: Error) {
        if self.tries == QUIET_TRIES {
            tracing::warn!(%error, "the share consumer cannot fetch; trying again");
        }
        let pause_ms = self.cluster.pause_ms(self.tries);
        (self.tries, self.trouble) = (self.tries.saturating_add(1), Some(error));
        self.cluster.change_broker();
        let until = self.cluster.now().after_ms(pause_ms);
        self.cluster.env().clock().sleep_until(until).await;
    }
}

/// A reset of the group's offsets fences the state that a leader has loaded, and it loads the new one.
fn is_temporary(error: &Error) -> bool {
    error.is_retriable() || error.code() == Some(ErrorCode::FENCED_STATE_EPOCH)
}
