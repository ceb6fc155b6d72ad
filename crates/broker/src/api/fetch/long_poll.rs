//! Long poll: the shards say what there is and remember the fetch (weakly); when one of its partitions moves, the
//! fetch asks again, until there are `min_bytes`, or something other than records to tell, or `max_wait_ms` are
//! over. It waits no longer if its connection blocks others that wait for memory, if its client has closed
//! the connection, or if a follower sends its next fetch.
//!
//! Many consumers have no session, and name all their partitions in each fetch. Such a fetch asks again only
//! those that do not rest.

use std::collections::BTreeSet;
use std::sync::Arc;

use env::{Clock, Disk, Either3, Env, Mutex, race, race3};
use flow::memory::Held;
use flow::wait::{pause, rare_pause, until, waited_enough};
use futures_util::FutureExt;
use protocol::FetchResponse;
use shard::{
    Budget, Fetch, FetchAnswer, FetchPartition, News, NextTurn, PlannedRead, Requester,
    ShardMessage, Turns, Unsynced,
};
use tokio::sync::oneshot;
use types::{ErrorCode, Mono, NextOffset, sometimes};

use crate::context::Context;
use crate::guard::{Access, ClusterAction, Read, Topic, with_partition};
use crate::monitor::Recording;
use crate::net::fetch_session::{Kind, View, Wanted};

/// Most bytes that are read for a fetch while half of the memory is in use. So answers that nobody
/// takes leave room for others, and slow clients can take so much in time.
const BYTES_MAX_WHEN_SHORT: usize = 1024 * 1024;

/// A fetch that waits for `min_bytes` asks all its partitions when one has news. So it pauses in between,
/// for a millisecond longer each time that it has asked so many.
const PARTITIONS_PER_PAUSE_MS: usize = 250;
/// A question costs as much as so many partitions, because it also starts a sync, and plans all records again.
const QUESTION_PARTITIONS_MIN: usize = 25;
/// A pause takes at most a second, and a twentieth of `max_wait_ms`.
const PAUSE_MS_MAX: i64 = 1_000;
const PAUSES_MIN: i64 = 20;
/// The shortest and the longest pause of a throttled fetch. The throttle keeps the bytes of that time.
/// It can also open early, if a read was smaller than planned.
const THROTTLED_MS: [i64; 2] = [20, 500];

/// A fetch that may wait.
pub(super) struct Poll<E: Env> {
    pub(super) context: Arc<Context<E>>,
    pub(super) access: Access,
    pub(super) version: i16,
    pub(super) listener: usize,
    pub(super) requester: Requester,
    pub(super) counts_as_copied: bool,
    pub(super) bytes_min: usize,
    pub(super) bytes_max: usize,
    /// See [`Budget::overdraft`].
    pub(super) overdraft: usize,
    /// See [`Budget::catch_up`].
    pub(super) catch_up_bytes: usize,
    pub(super) deadline: Mono,
    pub(super) wait_ms_max: i64,
    /// Replaces both while a partition waits for the bucket (`remote.fetch.max.wait.ms`).
    pub(super) bucket_deadline: Mono,
    /// The partitions that it has asked so far.
    pub(super) wanted: Vec<Wanted>,
    /// For a fetch without a session: its partitions can rest while the metadata are at this offset.
    pub(super) rests_at: Option<NextOffset>,
    pub(super) turns: Arc<Mutex<Turns>>,
    /// Memory of the request, and then of its answer.
    pub(super) held: Held,
    pub(super) span: Option<Recording>,
}

/// Why a fetch asks its shards.
enum Question<'a, D: Disk> {
    /// It has just come. Each shard adds where it will report the sync of acknowledged records.
    First(&'a mut Vec<oneshot::Receiver<()>>),
    /// These answers are still true. They are in the order of their indices.
    Again(Vec<FetchAnswer<D>>),
    /// The partition with this index goes before the others. These answers wait for the bucket.
    BeginningWith(usize, Vec<FetchAnswer<D>>),
}

impl<E: Env> Poll<E> {
    /// Memory that a fetch needs for each of its partitions: for the request, for the question to the shard, and for the
    /// answer.
    pub(super) const PARTITION_BYTES: usize = size_of::<Wanted>()
        + size_of::<FetchPartition>()
        + size_of::<usize>()
        + size_of::<FetchAnswer<E::Disk>>()
        + size_of::<PlannedRead<E::Disk>>()
        + size_of::<super::Told<'_>>();

    /// Waits for records and reads them. Returns them with the memory that they hold.
    pub(super) async fn run(
        mut self,
        mut kind: Kind,
        superseded: Option<oneshot::Receiver<()>>,
        asking: Option<oneshot::Sender<()>>,
    ) -> (FetchResponse, Held) {
        let mut superseded = std::pin::pin!(async {
            match superseded {
                Some(dropped) => drop(dropped.await),
                None => std::future::pending().await,
            }
        });
        rare_pause(&self.context.env, "fetch reaches its shards late", 10).await;
        let (waiter, has_partitions) = self.choose_partitions(&mut kind);
        let mut answers = self.ask_first(&waiter).await;
        drop(asking);
        let mut asked_in_vain = 0;
        loop {
            let urgent = answers.iter().any(FetchAnswer::is_urgent);
            let ready = answers.iter().map(FetchAnswer::bytes_ready);
            let is_enough = ready.fold(0, usize::saturating_add) >= self.bytes_min;
            let (may_wait, deadline) = match answers.iter().any(|it| it.awaits_bucket) {
                true => (true, self.bucket_deadline),
                false => (self.wait_ms_max > 0, self.deadline),
            };
            if !may_wait || !has_partitions || urgent || is_enough {
                break;
            }
            let enough = waited_enough(&self.context.env, self.held.account(), deadline);
            let pause_ms = (asked_in_vain / PARTITIONS_PER_PAUSE_MS) as i64;
            let pause_ms = pause_ms
                .min(self.wait_ms_max.max(0) / PAUSES_MIN)
                .min(PAUSE_MS_MAX);
            let opens = self.throttled_until(&answers);
            let news = async {
                pause(&self.context.env, pause_ms).await;
                race(waiter.arrived.notified(), until(&self.context.env, opens)).await;
            };
            // News come last. They can arrive without a pause, and without records for this reader.
            let woken = race3(&mut superseded, enough, news).await;
            if !matches!(woken, Either3::Third(())) {
                if pause_ms == 0 {
                    // The last look is what the client gets, however little.
                    break;
                }
                // Records can have come during the pause.
                self.wait_ms_max = 0;
            }
            if self.bytes_min > 1 {
                asked_in_vain += self.wanted.len().max(QUESTION_PARTITIONS_MIN);
                if self.context.env.buggify("fetch has often asked in vain") {
                    asked_in_vain += 20 * PARTITIONS_PER_PAUSE_MS;
                }
            }
            if let Some(session) = kind.session() {
                let woken = session.woken(&self.wanted);
                self.wanted.extend(woken);
            }
            answers = self.ask_again(&waiter, answers).await;
        }
        let mut next_turn = match self.requester {
            // Producers can wait for a follower, and its fetches are small anyway.
            Requester::Follower(_) => NextTurn::default(),
            Requester::Consumer { .. } => {
                (self.context.reader).take_turns(&self.turns, &mut answers, self.bytes_min)
            }
        };
        let request_bytes = self.held.bytes();
        // Other fetches can take the spare memory while this one asks again.
        for spare in [self.held.account().memory().spare_bytes(), 0] {
            if bytes(&answers) <= BYTES_MAX_WHEN_SHORT
                || self.held.try_grow_modestly(request_bytes + bytes(&answers))
            {
                break;
            }
            next_turn = NextTurn::default();
            self.bytes_max = self.bytes_max.min(spare.max(BYTES_MAX_WHEN_SHORT));
            answers = self.ask_again(&waiter, answers).await;
        }
        drop(waiter);
        rare_pause(&self.context.env, "fetch reads late", 10).await;
        let needed = request_bytes + self.context.reader.bytes_needed(&answers).await;
        if needed > request_bytes {
            self.held.grow_for_records(needed).await;
        }
        // A client that has timed out asks again. Its old fetch must not take the disk or the quota.
        if self.held.account().is_closed() {
            sometimes!(Common: "a fetch reads nothing, because its client has left");
            give_up(std::mem::take(&mut answers));
            next_turn = NextTurn::default();
        }
        let mut held = self.held.take();
        let response = self.read(kind, answers, next_turn).await;
        // A slow client must not keep the memory of what was read and dropped.
        let kept = request_bytes + super::record_bytes(&response);
        debug_assert!(
            kept <= needed,
            "a fetch has counted the memory of its records"
        );
        held.resize(needed.min(kept)).await;
        (response, held)
    }

    /// When the leader's throttle opens, if it holds records back.
    fn throttled_until(&self, answers: &[FetchAnswer<E::Disk>]) -> Option<Mono> {
        let is_held_back = |it: &FetchAnswer<_>| it.deposit.is_some() && it.rest.is_some();
        if self.catch_up_bytes == 0 || !answers.iter().any(is_held_back) {
            return None;
        }
        // It can have opened since the shard has looked.
        let now = self.context.env.clock().mono();
        let opens = self
            .context
            .shards
            .replication
            .leader_throttle
            .closed_until(now);
        let [min, max] = THROTTLED_MS.map(|ms| now.after_ms(ms));
        Some(opens.unwrap_or(now).clamp(min, max))
    }

    /// Sets the partitions to ask first. Returns where news arrive, and whether there can be any.
    fn choose_partitions(&mut self, kind: &mut Kind) -> (Arc<News>, bool) {
        if let Kind::Full(wanted) = kind {
            self.wanted = std::mem::take(wanted);
            if self.wanted.len() > 1 && matches!(self.requester, Requester::Consumer { .. }) {
                self.rests_at = Some(self.context.image().position().0);
                for (number, wanted) in (0..).zip(&mut self.wanted) {
                    wanted.number = Some(number);
                }
            }
        }
        let Some(mut session) = kind.session() else {
            return (Arc::default(), !self.wanted.is_empty());
        };
        // Earlier news are among the partitions that are awake.
        let _ = session.news.arrived.notified().now_or_never();
        let view = View {
            metadata: self.context.image().position().0,
            requester: self.requester.clone(),
            counts_as_copied: self.counts_as_copied,
        };
        self.wanted = session.take_awake(view, self.context.env.clock().mono());
        (session.news.clone(), !session.is_empty())
    }

    /// A consumer must see the records that were acknowledged before its request. If some are not
    /// durable yet, it waits for all shards at the same time, and only once. A consumer that is behind
    /// would not get them anyway, so it does not wait.
    async fn ask_first(&self, waiter: &Arc<News>) -> Vec<FetchAnswer<E::Disk>> {
        let mut reports = Vec::new();
        let answers = self.ask(waiter, Question::First(&mut reports)).await;
        let must_wait = answers.iter().any(|it| it.lacks_acknowledged);
        let mut has_waited = false;
        for report in reports.into_iter().filter(|_| must_wait) {
            has_waited |= report.await.is_ok();
        }
        if !has_waited {
            return self.put_in_order(waiter, answers).await;
        }
        sometimes!(Common: "a fetch waits for the sync of acknowledged records");
        self.ask_again(waiter, answers).await
    }

    async fn ask_again(
        &self,
        waiter: &Arc<News>,
        mut answers: Vec<FetchAnswer<E::Disk>>,
    ) -> Vec<FetchAnswer<E::Disk>> {
        let is_current = |metadata| metadata == self.context.image().position().0;
        if self.rests_at.is_some_and(is_current) {
            let awake = std::mem::take(&mut *waiter.awake.lock());
            let has_news = |index| awake.contains(&(index as u64));
            answers.retain(|it| it.may_rest && !has_news(it.index));
            sometimes!(Uncommon: "a partition rests in a fetch without a session" if !answers.is_empty());
        } else {
            give_up(std::mem::take(&mut answers));
        }
        let answers = self.ask(waiter, Question::Again(answers)).await;
        self.put_in_order(waiter, answers).await
    }

    /// Asks until the first partition with records has a batch. Meanwhile, an earlier one can get records.
    /// A partition that turns out to wait for the bucket leaves its right to the next one.
    async fn put_in_order(
        &self,
        waiter: &Arc<News>,
        mut answers: Vec<FetchAnswer<E::Disk>>,
    ) -> Vec<FetchAnswer<E::Disk>> {
        let mut before = usize::MAX;
        while let Some(first) = passed_over(&answers).filter(|first| *first < before) {
            sometimes!(Uncommon: "a fetch asks again for its first partition with records");
            let (waiting, others) = answers.into_iter().partition(|it| it.awaits_bucket);
            give_up(others);
            rare_pause(&self.context.env, "fetch asks again late", 10).await;
            let question = Question::BeginningWith(first, waiting);
            answers = self.ask(waiter, question).await;
            let waits = |it: &FetchAnswer<_>| it.index == first && it.awaits_bucket;
            if !answers.iter().any(waits) {
                before = first;
            }
        }
        answers
    }

    /// Asks every shard concerned, one after another, so that the byte limit is kept over all of them.
    async fn ask(
        &self,
        waiter: &Arc<News>,
        mut question: Question<'_, E::Disk>,
    ) -> Vec<FetchAnswer<E::Disk>> {
        let image = self.context.image();
        // A fetch can wait for longer than a right lasts.
        let access = self
            .access
            .renewed(&self.context.guard, &self.context.cluster);
        let as_follower = matches!(self.requester, Requester::Follower(_))
            .then(|| access.check_cluster(ClusterAction));
        let mut answers = match &mut question {
            Question::Again(kept) | Question::BeginningWith(_, kept) => std::mem::take(kept),
            Question::First(_) => Vec::new(),
        };
        let mut kept = 0..answers.len();
        let mut asked = Vec::with_capacity(self.wanted.len() - kept.len());
        answers.reserve_exact(asked.capacity());
        let mut nowhere = BTreeSet::new();
        let mut last = None;
        for (index, wanted) in self.wanted.iter().enumerate() {
            if !kept.is_empty() && answers[kept.start].index == index {
                kept.start += 1;
                continue;
            }
            let (id, name) = (wanted.topic_id, &wanted.topic);
            let find = || match (as_follower, self.version >= 13) {
                (None, true) => access.topic_by_id(Read, &image, id),
                (None, false) => access.topic(Read, &image, name),
                (Some(Ok(())), true) => image.topic_by_id(id).ok_or(ErrorCode::UNKNOWN_TOPIC_ID),
                (Some(Ok(())), false) => image
                    .topic(name)
                    .ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
                (Some(Err(_)), _) => Err(Topic.refusal()),
            };
            // One check, and one line of the audit log, for all partitions of a topic.
            last.take_if(|(key, _)| *key != (id, name));
            let topic = last.get_or_insert_with(|| ((id, name), find())).1;
            let found = match with_partition(topic, wanted.partition) {
                Ok(topic) if self.version < 10 && topic.config.is_zstd() => {
                    Err(ErrorCode::UNSUPPORTED_COMPRESSION_TYPE)
                }
                found => found.map(|topic| topic.id),
            };
            match found {
                Ok(topic_id) => asked.push(super::for_shard(wanted, index, topic_id)),
                Err(error) => {
                    nowhere.insert(index);
                    answers.push(FetchAnswer::failed(index, error));
                }
            }
        }
        if let Question::BeginningWith(first, _) = question
            && let Some(at) = asked.iter().position(|it| it.index == first)
        {
            asked.rotate_left(at);
        }
        let mut budget = Budget {
            // A quarter stays for partitions whose producers wait.
            catch_up: (self.catch_up_bytes > 0)
                .then(|| self.catch_up_bytes.min(self.bytes_max - self.bytes_max / 4)),
            overdraft: self.overdraft,
            ..Budget::of(self.bytes_max)
        };
        for (shard, partitions) in self.context.shards.by_shard(asked, |p| p.partition) {
            let (reply, answer) = oneshot::channel();
            let indices: Vec<usize> = partitions.iter().map(|p| p.index).collect();
            let unsynced = match (&self.requester, &mut question) {
                (Requester::Consumer { .. }, Question::First(reports)) => {
                    let (report, reported) = oneshot::channel();
                    reports.push(reported);
                    Unsynced::Report(report)
                }
                _ => Unsynced::Ignore,
            };
            let message = ShardMessage::Fetch(Fetch {
                requester: self.requester.clone(),
                counts_as_copied: self.counts_as_copied && matches!(question, Question::First(_)),
                unsynced,
                budget,
                partitions,
                waiter: Arc::downgrade(waiter),
                reply,
            });
            let _ = self.context.shards.queues[shard].send(message).await;
            let batch = answer.await.unwrap_or_else(|_| {
                indices
                    .into_iter()
                    .map(|index| FetchAnswer::failed(index, ErrorCode::NOT_LEADER_OR_FOLLOWER))
                    .collect()
            });
            batch.iter().for_each(|answer| budget.spend(answer));
            answers.extend(batch);
        }
        // Partitions that nobody knows come last, as in Kafka.
        answers.sort_by_key(|answer| (nowhere.contains(&answer.index), answer.index));
        if self.context.shards.tiers.is_some() && answers.iter().any(FetchAnswer::is_unresolved) {
            Box::pin((self.context.reader).resolve_fetch(&mut answers, self.bytes_max)).await;
        }
        answers
    }
}

/// The first partition with records must get a batch, however large that is (KIP-74). Returns its
/// index if a later partition has taken that right, because its shard was asked first.
fn passed_over<D: Disk>(answers: &[FetchAnswer<D>]) -> Option<usize> {
    let mut with_records = answers
        .iter()
        .filter(|it| it.may_not_fit || it.has_records());
    let first = with_records.next().filter(|it| it.may_not_fit)?;
    with_records
        .any(FetchAnswer::has_records)
        .then_some(first.index)
}

/// Nothing of these answers is read, so no throttle counts it.
fn give_up<D: Disk>(answers: Vec<FetchAnswer<D>>) {
    for deposit in answers.into_iter().filter_map(|it| it.deposit) {
        deposit.settle(0);
    }
}

/// Bytes that are to be read. Only a large first batch can make it more.
fn bytes<D: Disk>(answers: &[FetchAnswer<D>]) -> usize {
    answers.iter().map(FetchAnswer::size_hint).sum()
}
