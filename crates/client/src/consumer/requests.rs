//! Decides which partitions to fetch, and sends the fetches to their brokers.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Env;
use protocol::fetch_request::FetchPartition;
use protocol::{FetchRequest, Str};
use types::Uuid;

use super::session::Wanted;
use super::{Asked, Consumer, Event, Fetched, Incarnation};
use crate::errands::Errand;
use crate::metadata::ByBroker;
use crate::{Connection, Error, Result, TopicPartition};

impl<E: Env> Consumer<E> {
    /// Sends a fetch to each broker that has none in flight, if a partition needs one.
    pub(super) fn start_fetches(&mut self) -> Result<()> {
        let (now, budget) = (self.cluster.now(), self.options.fetch_ahead_bytes);
        let active = || self.partitions.iter().filter(|(_, it)| !it.paused);
        if active().map(|(_, it)| it.buffer.bytes()).sum::<usize>() >= budget.max(1) {
            return Ok(());
        }
        let share = (budget / self.partitions.len().max(1)).max(1);
        let mut wanted = ByBroker::default();
        for (at, assigned) in active() {
            let is_full = assigned.is_stalled || assigned.buffer.bytes() >= share;
            if is_full || assigned.not_before > now || assigned.fetch_position().is_none() {
                continue;
            }
            let source = assigned.source(at, self.cluster.metadata(), now);
            if let Some(id) = source.filter(|id| !self.brokers.of(*id).in_flight) {
                wanted.add(id, at);
            }
        }
        for (id, partitions) in wanted.into_vec() {
            let (broker, mut wait) = (self.brokers.of(id), self.options.fetch_wait);
            if broker.not_before > now {
                continue;
            }
            // A broker that held a fetch ahead would delay the next one, which a seek or an empty buffer soon needs.
            // So the consumer does the waiting itself, unless it knows of more records.
            if !self.turns.is_empty() {
                let is_due = broker.answered_at.is_none_or(|at| at.after(wait) <= now);
                let has_more = |at| self.partitions[at].has_more(self.options.isolation);
                if !is_due && !partitions.iter().any(has_more) {
                    continue;
                }
                wait = Duration::ZERO;
            }
            let open = self.connections.get(&id).filter(|open| !open.is_closed());
            let Some(connection) = open.cloned() else {
                self.connect(id, partitions);
                continue;
            };
            if let Err(error) = self.start_fetch(id, &connection, &partitions, wait) {
                self.broker_failed(id, &partitions, error)?;
            }
        }
        Ok(())
    }

    /// Connects beside the fetches, so that a silent broker delays only its own partitions.
    fn connect(&mut self, id: i32, partitions: Vec<TopicPartition>) {
        let Some(node) = self.cluster.metadata().node(id).cloned() else {
            return;
        };
        self.brokers.of(id).in_flight = true;
        let (env, options) = (self.cluster.env().clone(), self.cluster.options().clone());
        let deadline = self.cluster.deadline();
        let connection = Errand::spawn(self.cluster.env(), "consumer connects", async move {
            Connection::connect(&env, &options, &node.host, node.port, deadline).await
        });
        let connected = async move { Event::Connected(id, partitions, connection.await) };
        self.events.push(Box::pin(connected));
    }

    pub(super) fn on_connected(
        &mut self,
        id: i32,
        partitions: &[TopicPartition],
        result: Result<Connection<E>>,
    ) -> Result<()> {
        self.brokers.of(id).in_flight = false;
        match result {
            Ok(connection) => {
                self.connections.insert(id, connection);
                Ok(())
            }
            Err(error) => self.broker_failed(id, partitions, error),
        }
    }

    /// Returns the error if it is not temporary.
    pub(super) fn broker_failed(
        &mut self,
        id: i32,
        partitions: &[TopicPartition],
        error: Error,
    ) -> Result<()> {
        tracing::debug!(id, %error, "cannot fetch");
        self.metrics.errors += 1;
        let now = self.cluster.now();
        if let Some(broker) = self.brokers.0.get_mut(&id) {
            broker.session.lost();
            let pause = self.cluster.pause_ms(broker.tries);
            broker.tries += 1;
            broker.not_before = now.after_ms(pause);
        }
        for at in partitions {
            self.cluster.metadata_mut().forget_leader(at);
            if let Some(assigned) = self.partitions.get_mut(at) {
                assigned.preferred = None;
                assigned.trouble = Some(error.clone());
            }
        }
        if error.is_retriable() {
            Ok(())
        } else {
            Err(error)
        }
    }

    fn start_fetch(
        &mut self,
        id: i32,
        connection: &Connection<E>,
        partitions: &[TopicPartition],
        wait: Duration,
    ) -> Result<()> {
        let metadata = self.cluster.metadata();
        let id_of = |at: &TopicPartition| metadata.topic(&at.topic).map_or(Uuid::ZERO, |t| t.id);
        let by_id = partitions.iter().all(|at| !id_of(at).is_zero());
        let version_max = if by_id { i16::MAX } else { 12 };
        let version = connection.version::<FetchRequest>(0, version_max)?;
        let cluster = Incarnation::cluster_of(metadata);
        let mut wanted = BTreeMap::new();
        let mut asked = BTreeMap::new();
        for at in partitions {
            let Some(assigned) = self.partitions.get(at) else {
                continue;
            };
            let Some((position, last_epoch)) = assigned.fetch_position() else {
                continue;
            };
            let (leader_id, leader_epoch) = metadata.leader(at)?;
            // After a first fetch, a lower epoch means that the topic was created again.
            let is_leader_outdated = assigned.log.is_none()
                && last_epoch.is_some_and(|epoch| (0..epoch.0).contains(&leader_epoch));
            let last_epoch = last_epoch.filter(|_| version >= 12);
            let partition = FetchPartition {
                partition: at.partition,
                current_leader_epoch: leader_epoch,
                fetch_offset: position.0,
                last_fetched_epoch: last_epoch.map_or(-1, |epoch| epoch.0),
                partition_max_bytes: self.options.partition_bytes_max,
                ..FetchPartition::default()
            };
            let topic_id = if version >= 13 { id_of(at) } else { Uuid::ZERO };
            wanted.insert(
                at.clone(),
                Wanted {
                    topic_id,
                    partition,
                },
            );
            let token = assigned.token;
            asked.insert(
                at.clone(),
                Asked {
                    token,
                    position,
                    topic: (!topic_id.is_zero()).then_some(Incarnation {
                        cluster,
                        id: topic_id,
                    }),
                    is_leader: id == leader_id,
                    is_leader_outdated,
                },
            );
        }
        let sessions = self.options.sessions && version >= 7;
        let broker = self.brokers.of(id);
        let session = broker.session.next_request(wanted, sessions);
        let request = FetchRequest {
            max_wait_ms: i32::try_from(wait.as_millis()).unwrap_or(i32::MAX),
            min_bytes: self.options.fetch_bytes_min,
            max_bytes: self.options.fetch_bytes_max,
            isolation_level: self.options.isolation as i8,
            session_id: session.session_id,
            session_epoch: session.session_epoch,
            topics: session.topics,
            forgotten_topics_data: session.forgotten,
            rack_id: Str::from(&self.options.rack),
            ..FetchRequest::default()
        };
        let pending = connection.send(&request, version)?;
        broker.in_flight = true;
        let allowed = self.cluster.options().request_timeout + wait;
        let deadline = self.cluster.now().after(allowed);
        self.events.push(Box::pin(async move {
            Event::Fetched(Fetched {
                broker: id,
                asked,
                result: pending.answer(deadline).await,
            })
        }));
        Ok(())
    }
}
