//! Fetches records in a task of its own, while the main loop processes earlier ones.
//!
//! Each partition has a mailbox, and is fetched only while that is empty. So at most one response
//! for each partition waits in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::{Consumer, ConsumerRecord, Error, LogState, Offset, Start, TopicPartition};
use env::{Clock, Either, Env, Mono, Mutex, race};
use tokio::sync::Notify;

use crate::error::Result;
use crate::job::Job;

/// A broker has one fetch at a time. A long wait for idle partitions would stall a busy one whose
/// mailbox is about to be emptied. So while a mailbox is full, every wait is this short.
const SHORT_WAIT: Duration = Duration::from_millis(20);

/// What has been fetched of a partition.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub records: Vec<ConsumerRecord>,
    /// The offset after the records, and after the markers that follow them.
    pub position: Offset,
    /// How many readable offsets follow. `None` before the first response.
    pub lag: Option<i64>,
    /// When the broker last had nothing after `position`, not even an open transaction.
    pub drained_at: Option<Mono>,
}

#[derive(Debug)]
struct Mailbox {
    /// Tells this assignment of the partition from earlier ones.
    token: u64,
    records: Vec<ConsumerRecord>,
    position: Offset,
    log: Option<LogState>,
    fetched_at: Option<Mono>,
    trouble: Option<Error>,
}

impl Mailbox {
    fn lag(&self) -> Option<i64> {
        (self.log).map(|log| (log.last_stable.0 - self.position.0).max(0))
    }
}

#[derive(Default)]
struct Shared {
    mailboxes: Mutex<BTreeMap<TopicPartition, Mailbox>>,
    /// The last error that is not temporary for the consumer.
    failure: Mutex<Option<Error>>,
    wake_task: Notify,
}

pub(crate) struct Fetcher<E: Env> {
    shared: Arc<Shared>,
    next_token: u64,
    job: Option<Job<E, ()>>,
}

impl<E: Env> Fetcher<E> {
    /// Notifies `wake` after each response.
    pub fn start(env: &E, consumer: Consumer<E>, wake: &Arc<Notify>) -> Fetcher<E> {
        let shared = Arc::new(Shared::default());
        let fetching = Fetching {
            env: env.clone(),
            consumer,
            shared: shared.clone(),
            tokens: BTreeMap::new(),
            wake: wake.clone(),
        };
        Fetcher {
            shared,
            next_token: 0,
            job: Some(Job::start(env, "streams fetcher", wake, fetching.run())),
        }
    }

    pub fn assign(&mut self, at: TopicPartition, position: Offset) {
        self.next_token += 1;
        let mailbox = Mailbox {
            token: self.next_token,
            records: Vec::new(),
            position,
            log: None,
            fetched_at: None,
            trouble: None,
        };
        self.shared.mailboxes.lock().insert(at, mailbox);
        self.shared.wake_task.notify_one();
    }

    pub fn unassign(&mut self, at: &TopicPartition) {
        self.shared.mailboxes.lock().remove(at);
        self.shared.wake_task.notify_one();
    }

    /// Empties the mailbox of an assigned partition.
    pub fn take(&self, at: &TopicPartition) -> Fetched {
        let mut mailboxes = self.shared.mailboxes.lock();
        let mailbox = mailboxes.get_mut(at).expect("the partition is assigned");
        if !mailbox.records.is_empty() {
            self.shared.wake_task.notify_one();
        }
        let is_at_end = |log: LogState| log.high_watermark <= mailbox.position;
        let is_drained = mailbox.log.is_some_and(is_at_end) && mailbox.trouble.is_none();
        Fetched {
            lag: mailbox.lag(),
            drained_at: mailbox.fetched_at.filter(|_| is_drained),
            position: mailbox.position,
            records: std::mem::take(&mut mailbox.records),
        }
    }

    /// How many readable offsets have not been taken.
    pub fn lag(&self, at: &TopicPartition) -> Option<i64> {
        let mailboxes = self.shared.mailboxes.lock();
        let mailbox = mailboxes.get(at)?;
        Some(mailbox.lag()? + mailbox.records.len() as i64)
    }

    pub fn trouble(&self) -> Option<String> {
        let mailboxes = self.shared.mailboxes.lock();
        let mut all = mailboxes.iter();
        all.find_map(|(at, it)| Some(format!("cannot read {at}: {}", it.trouble.as_ref()?)))
    }

    /// Returns an error that fetching again would not end.
    pub fn check(&mut self) -> Result<()> {
        Job::finish(&mut self.job)?;
        let failure = self.shared.failure.lock().take();
        failure.map_or(Ok(()), |error| Err(error.into()))
    }
}

struct Fetching<E: Env> {
    env: E,
    consumer: Consumer<E>,
    shared: Arc<Shared>,
    /// The assignments that the consumer has.
    tokens: BTreeMap<TopicPartition, u64>,
    wake: Arc<Notify>,
}

impl<E: Env> Fetching<E> {
    async fn run(mut self) {
        let (shared, long_wait) = (self.shared.clone(), self.consumer.options().fetch_wait);
        loop {
            let (is_full, has_lag) = self.follow_mailboxes();
            let changed = || shared.wake_task.notified();
            if self.tokens.is_empty() {
                changed().await;
                continue;
            }
            if is_full && !has_lag {
                let clock = self.env.clock();
                let pause = clock.sleep_until(clock.mono().after(SHORT_WAIT));
                if race(changed(), pause).await == Either::First(()) {
                    continue;
                }
            }
            // A broker also waits if the only news is that a new partition has no records.
            let is_urgent = is_full || has_lag;
            (self.consumer).set_fetch_wait(if is_urgent { SHORT_WAIT } else { long_wait });
            let polled = self.consumer.poll_once(long_wait + Duration::from_secs(1));
            match race(changed(), polled).await {
                Either::First(()) => continue,
                Either::Second(Ok(records)) => self.deliver(records),
                Either::Second(Err(error)) => *shared.failure.lock() = Some(error),
            }
            self.wake.notify_one();
        }
    }

    /// Assigns and pauses partitions. Returns whether a mailbox is full, and whether the partition
    /// of an empty one may have lag.
    fn follow_mailboxes(&mut self) -> (bool, bool) {
        let mailboxes = self.shared.mailboxes.lock();
        for (at, _) in (self.tokens).extract_if(.., |at, _| !mailboxes.contains_key(at)) {
            self.consumer.unassign(&at);
        }
        let (mut is_any_full, mut has_lag) = (false, false);
        for (at, mailbox) in mailboxes.iter() {
            if self.tokens.get(at) != Some(&mailbox.token) {
                self.tokens.insert(at.clone(), mailbox.token);
                let start = Start::Offset(mailbox.position, None);
                self.consumer.assign_more([(at.clone(), start)]);
            }
            let is_full = !mailbox.records.is_empty();
            (self.consumer.pause(at, is_full)).expect("the partition is assigned");
            is_any_full |= is_full;
            has_lag |= !is_full && mailbox.lag() != Some(0) && mailbox.trouble.is_none();
        }
        (is_any_full, has_lag)
    }

    /// `records` are all that the consumer has, so the positions belong to them.
    fn deliver(&mut self, records: Vec<ConsumerRecord>) {
        let mut by_partition: BTreeMap<TopicPartition, Vec<ConsumerRecord>> = BTreeMap::new();
        let mut records = records.into_iter();
        while let Some(first) = records.as_slice().first() {
            let at = first.at.clone();
            let rest = records.as_slice().iter();
            let count = rest.take_while(|record| record.at == at).count();
            (by_partition.entry(at).or_default()).extend(records.by_ref().take(count));
        }
        for (at, mailbox) in self.shared.mailboxes.lock().iter_mut() {
            let position = self.consumer.position(at);
            let is_current = self.tokens.get(at) == Some(&mailbox.token);
            let Some((position, _)) = position.filter(|_| is_current) else {
                continue;
            };
            match by_partition.remove(at) {
                Some(records) if mailbox.records.is_empty() => mailbox.records = records,
                records => mailbox.records.extend(records.into_iter().flatten()),
            }
            mailbox.position = position;
            mailbox.log = self.consumer.log_state(at);
            mailbox.fetched_at = self.consumer.fetched_at(at);
            mailbox.trouble = self.consumer.trouble(at).cloned();
        }
    }
}
