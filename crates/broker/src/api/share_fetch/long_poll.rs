//! Hands a basket to the share partitions of a session, and waits until it has `min_bytes` or an error, or
//! until `max_wait_ms` are over.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::{Clock, Either, Env, race};
use flow::memory::Held;
use flow::wait::{rare_pause, until, waited_enough};
use metadata::TopicImage;
use share::ShareKey;
use share::partition::Demand;
use share::session::Member;
use tokio::sync::mpsc;
use types::{ErrorCode, Mono, TopicPartition};

use crate::context::Context;
use crate::guard::{Access, Group, Read};
use crate::share::basket::{Basket, Content, Part};
use crate::share::delivery::{Message, Waiter};
use crate::share::led_here;

pub(super) struct Poll<E: Env> {
    pub context: Arc<Context<E>>,
    pub access: Access,
    pub client: shard::ledger::Client,
    pub member: Member,
    pub partitions: Vec<TopicPartition>,
    pub demand: Demand,
    pub bytes_min: usize,
    pub deadline: Mono,
    /// Memory of the request, and then of its answer.
    pub held: Held,
}

impl<E: Env> Poll<E> {
    /// Returns the partitions that the response must name, and the memory of their records.
    pub async fn run(mut self) -> (BTreeMap<TopicPartition, Part>, Held) {
        rare_pause(&self.context.env, "share fetch begins late", 10).await;
        let mut refused = self.forbidden();
        let (image, mut is_cut_off) = (self.context.image(), false);
        for partition in &self.partitions {
            let error = match led_here(&image, partition) {
                Err(error) => error,
                Ok((topic, _)) if self.is_cut_off(topic, partition) => {
                    is_cut_off = true;
                    ErrorCode::NOT_LEADER_OR_FOLLOWER
                }
                Ok(_) => continue,
            };
            refused.entry(*partition).or_insert(error);
        }
        drop(image);
        let mut parts = BTreeMap::new();
        if self.demand.records_max > 0 && refused.len() < self.partitions.len() {
            parts = self.collect(&refused).await;
            // A fetch can wait for longer than a right lasts.
            if !parts.is_empty() {
                refused.extend(self.forbidden());
            }
        } else if is_cut_off {
            // The client may find no other leader, and ask again at once.
            waited_enough(&self.context.env, self.held.account(), self.deadline).await;
        }
        for (partition, error) in refused {
            parts.insert(partition, Part::refused(error.into()));
        }
        if let Some(session) = self.context.share.shares.lock().sessions.find(&self.member) {
            for partition in &self.partitions {
                let has_error = parts.get(partition).is_some_and(|it| it.refusal.is_some());
                if session.must_name(partition, has_error) {
                    parts.entry(*partition).or_default();
                }
            }
        }
        (parts, self.held)
    }

    /// A share partition does not notice this by itself. It reads nothing while it cannot store its state.
    fn is_cut_off(&self, topic: &TopicImage, partition: &TopicPartition) -> bool {
        let (contacts, clock) = (
            &self.context.shards.replication.contacts,
            self.context.env.clock(),
        );
        let led = topic.partition(partition.partition.0);
        led.is_some_and(|it| contacts.may_be_replaced(clock.mono(), it))
    }

    /// The partitions that the client may not read now, or whose topic is unknown.
    fn forbidden(&self) -> BTreeMap<TopicPartition, ErrorCode> {
        let (access, image) = (
            self.access
                .renewed(&self.context.guard, &self.context.cluster),
            self.context.image(),
        );
        let group = access.check(Read, Group, &self.member.group_id);
        let mut refused = BTreeMap::new();
        // One check, and one line of the audit log, for all partitions of a topic.
        for same in self.partitions.chunk_by(|a, b| a.topic_id == b.topic_id) {
            if let Err(error) =
                group.and_then(|()| access.topic_by_id(Read, &image, same[0].topic_id))
            {
                refused.extend(same.iter().map(|partition| (*partition, error)));
            }
        }
        refused
    }

    async fn collect(
        &mut self,
        refused: &BTreeMap<TopicPartition, ErrorCode>,
    ) -> BTreeMap<TopicPartition, Part> {
        let request_bytes = self.held.bytes();
        loop {
            let basket = Basket::new(
                self.demand.clone(),
                self.held.take(),
                request_bytes,
                self.bytes_min,
            );
            let basket = Arc::new(basket);
            self.hand_out(&basket, refused).await;
            self.wait(&basket).await;
            let content = basket.lock().take().expect("only this takes it");
            self.held = content.held;
            match content.missing_bytes {
                Some(bytes) if content.parts.is_empty() => {
                    self.held.resize(request_bytes).await;
                    self.held.grow_for_records(bytes).await;
                }
                _ => {
                    // This frees what was reserved and not used. It never has to wait.
                    if !self.held.is_over_limit() {
                        self.held.resize(request_bytes + content.bytes).await;
                    }
                    return content.parts;
                }
            }
        }
    }

    /// Returns when each share partition has put in what it has now, or when the basket is full. A
    /// partition with a slow disk does not use up the locks of the others.
    async fn hand_out(
        &mut self,
        basket: &Arc<Basket>,
        refused: &BTreeMap<TopicPartition, ErrorCode>,
    ) {
        let (first_look, mut looking) = mpsc::channel(1);
        {
            let mut registry = self.context.share.shares.lock();
            for partition in self
                .partitions
                .iter()
                .filter(|it| !refused.contains_key(it))
            {
                // Nobody would release the records of a session that has ended.
                let Some(session) = registry.sessions.find(&self.member) else {
                    break;
                };
                let is_first = session.reach(partition);
                let key = ShareKey {
                    group_id: self.member.group_id.clone(),
                    partition: *partition,
                };
                let waiter = Waiter {
                    basket: Arc::downgrade(basket),
                    first_look: Some(first_look.clone()),
                };
                registry.send_or_start(
                    &self.context.share,
                    &self.client,
                    key,
                    Message::Fetch { waiter, is_first },
                );
            }
        }
        drop(first_look);
        while !look(basket, |content| content.is_complete) {
            let answer_by = look(basket, |content| content.answer_by);
            let late = until(&self.context.env, answer_by);
            let over = race(looking.recv(), late);
            if let Either::First(_) = race(over, basket.changed.notified()).await {
                return;
            }
        }
    }

    async fn wait(&self, basket: &Basket) {
        let is_enough = |it: &Content| it.is_complete || it.bytes >= self.bytes_min.max(1);
        while !look(basket, is_enough) {
            let answer_by = look(basket, |content| content.answer_by);
            let deadline = answer_by.map_or(self.deadline, |at| at.min(self.deadline));
            let enough = waited_enough(&self.context.env, self.held.account(), deadline);
            if let Either::Second(()) = race(basket.changed.notified(), enough).await {
                return;
            }
        }
    }
}

fn look<T>(basket: &Basket, at: impl Fn(&Content) -> T) -> T {
    at(basket.lock().as_ref().expect("it is taken after the wait"))
}
