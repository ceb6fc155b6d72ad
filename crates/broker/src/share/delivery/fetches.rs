//! Serves the fetches that wait for a share partition, the oldest first.
//!
//! One read of the log serves many fetches, so it is kept for a moment.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::{Arc, Weak};

use env::{Env, Spawner};
use flow::wait::pause;
use protocol::Str;
use shard::{News, Unsynced};
use share::partition::{Input, LogRead, Refusal, Rules};
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};
use types::{ErrorCode, Mono, Offset, TopicPartition};

use super::{Done, Task};
use crate::share::basket::Basket;
use crate::share::log::{Found, Log, READ_BYTES};

const KEEP_MS: i64 = 2_000;
/// The size of a read while there is no memory to keep it. What no fetch takes at once is read again.
const UNKEPT_BYTES: usize = 128 << 10;
/// The size of a read for scattered records.
const SCATTERED_BYTES: usize = 32 << 10;
/// How often the task looks at the start of the log and at the wall clock, while fetches wait.
const CHECK_MS: i64 = 1_000;
/// The pause before a read is repeated.
const RETRY_MS: i64 = 5;

pub(crate) struct Waiter {
    pub basket: Weak<Basket>,
    /// Dropped when the fetch has got what there is now.
    pub first_look: Option<mpsc::Sender<Infallible>>,
}

#[derive(Default)]
pub(super) struct Fetches {
    waiting: VecDeque<Waiter>,
    /// A read of new records, and one of records that had to wait.
    kept: [Option<Kept>; 2],
    /// The log has nothing from this offset on, until `news` is notified.
    log_end: Option<Offset>,
    news: Arc<News>,
    next_check: Mono,
    pub is_reading: bool,
    /// The place in `kept` that this read is for.
    slot: usize,
    /// Whether the partition has got records since that read began.
    has_news: bool,
    /// Whether the settings have changed since then.
    is_outdated: bool,
    /// The log gets only the first record with a malformed time.
    has_reported_time: bool,
}

pub(super) enum ReadDone {
    /// With the turn of the read, which bounds the memory of reads that are not kept.
    Records(LogRead, Option<OwnedSemaphorePermit>),
    StillThere,
    LogStart(Offset),
    LogEnd(Offset),
    /// Other partitions have filled the fetch meanwhile.
    Unwanted,
    TryAgain,
    Failed(ErrorCode),
}

/// What a read is for.
struct Wanted {
    offset: Offset,
    bytes_max: usize,
    /// Without it, the read only asks whether `offset` is still in the log.
    basket: Option<Weak<Basket>>,
    news: Weak<News>,
    rules: Rules,
}

impl Wanted {
    fn basket(&self) -> Option<Arc<Basket>> {
        self.basket.as_ref()?.upgrade()
    }
}

struct Kept {
    read: LogRead,
    until: Mono,
    /// Without it, the read is not kept.
    memory: Option<OwnedSemaphorePermit>,
}

impl Fetches {
    /// Replaces an earlier fetch of the member, whose connection may be dead.
    pub fn add(&mut self, waiter: Waiter) {
        if let Some(basket) = waiter.basket.upgrade() {
            self.remove(&basket.member);
            self.waiting.push_back(waiter);
        }
    }

    /// Removes the fetch of `member`, and all that are answered.
    pub fn remove(&mut self, member: &Str) {
        (self.waiting).retain(|it| it.basket.upgrade().is_some_and(|it| it.member != *member));
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.iter().all(|it| it.basket.strong_count() == 0)
    }

    pub fn refuse_all(&mut self, partition: TopicPartition, refusal: Refusal) {
        for waiter in self.waiting.drain(..) {
            if let Some(basket) = waiter.basket.upgrade() {
                basket.refuse(partition, refusal);
            }
        }
    }

    /// Lets the fetches be answered without records of this partition.
    fn end_first_looks(&mut self) {
        self.waiting.iter_mut().for_each(|it| it.first_look = None);
    }

    pub fn forget_log(&mut self) {
        (self.kept, self.log_end, self.is_outdated) = ([None, None], None, true);
    }

    /// Returns when the partition has new records.
    pub async fn news(&mut self) {
        self.news.arrived.notified().await;
        (self.log_end, self.has_news) = (None, true);
    }
}

impl<E: Env> Task<E> {
    /// Starts a read if a fetch needs one and none is under way. Returns when to call this again.
    pub(super) fn start_read(&mut self, now: Mono) -> Option<Mono> {
        for slot in &mut self.fetches.kept {
            slot.take_if(|kept| kept.until <= now);
        }
        let until = self.fetches.kept.iter().flatten().map(|it| it.until).min();
        if self.fetches.is_reading {
            return until;
        }
        let next = self.next_fetch(0);
        let fetches = &mut self.fetches;
        if next.is_none() {
            fetches.end_first_looks();
        }
        // Records that wait are not read, so only this finds out that they are deleted.
        let core = self.core.as_ref().filter(|it| it.has_unfinished());
        let checked = core.filter(|_| !fetches.is_empty());
        match (checked, next) {
            (Some(core), _) if fetches.next_check <= now => {
                fetches.next_check = now.after_ms(CHECK_MS);
                self.read(core.start_offset(), None);
            }
            (_, Some((_, basket, offset))) => {
                // Even if the records are kept, the shard must say that they are not deleted.
                let has = |slot: &Option<Kept>| slot.as_ref().is_some_and(|it| it.read.has(offset));
                let kept = fetches.kept.iter().position(has);
                let has_begun = self.core.as_ref().is_some_and(|it| it.has_begun(offset));
                fetches.slot = kept.unwrap_or(usize::from(has_begun));
                self.read(offset, kept.is_none().then(|| Arc::downgrade(&basket)));
            }
            (Some(_), None) => return until.into_iter().chain([fetches.next_check]).min(),
            (None, None) => {}
        }
        until
    }

    fn read(&mut self, offset: Offset, basket: Option<Weak<Basket>>) {
        let fetches = &mut self.fetches;
        (fetches.is_reading, fetches.has_news, fetches.is_outdated) = (true, false, false);
        let bytes_max = match &self.core {
            Some(core) if core.is_scattered(offset) => SCATTERED_BYTES,
            _ => READ_BYTES,
        };
        let (services, news) = (self.services.clone(), Arc::downgrade(&fetches.news));
        let (partition, isolation) = (self.key.partition, self.isolation);
        let (leader_epoch, rules) = (self.leader_epoch, self.settings.rules.clone());
        self.jobs.push(Box::pin(async move {
            let log = Log {
                services: &services,
                partition,
                isolation,
                leader_epoch,
            };
            let wanted = Wanted {
                offset,
                bytes_max,
                basket,
                news,
                rules,
            };
            Done::Read(read_log(&log, &wanted).await)
        }));
    }

    pub(super) fn finish_read(&mut self, done: ReadDone) {
        self.fetches.is_reading = false;
        match done {
            _ if self.fetches.is_outdated => {}
            ReadDone::Records(read, _turn) => {
                if let Some(offset) = read.malformed_time() {
                    self.report_malformed_time(offset);
                }
                self.fetches.kept[self.fetches.slot] = None;
                let bytes = u32::try_from(read.bytes()).unwrap_or(u32::MAX);
                let memory = self.services.shares.kept_bytes.clone();
                self.fetches.kept[self.fetches.slot] = Some(Kept {
                    read,
                    until: self.now().mono.after_ms(KEEP_MS),
                    memory: memory.try_acquire_many_owned(bytes).ok(),
                });
                self.fill_baskets();
            }
            ReadDone::StillThere => self.fill_baskets(),
            ReadDone::LogStart(start) => self.step(Input::LogStart(start)),
            ReadDone::LogEnd(end) => {
                self.fetches.log_end = (!self.fetches.has_news).then_some(end);
            }
            ReadDone::Unwanted => {}
            ReadDone::TryAgain => self.fetches.end_first_looks(),
            ReadDone::Failed(error) => self.fetches.refuse_all(self.key.partition, error.into()),
        }
    }

    fn report_malformed_time(&mut self, offset: Offset) {
        if std::mem::replace(&mut self.fetches.has_reported_time, true) {
            return;
        }
        let (image, at) = (self.services.cluster.image(), self.key.partition);
        tracing::warn!(
            event = "not_before_malformed",
            group = &*self.key.group_id,
            topic = image.topic_by_id(at.topic_id).map(|it| &*it.name),
            partition = at.partition.0,
            offset = offset.0,
            header = &*self.settings.rules.not_before_header,
            dead_letters = self.settings.has_dead_letters,
            "the delay of a record cannot be read, so no worker gets it: it becomes a dead letter if the \
             group has them, and waits otherwise; further such records of this partition are not logged"
        );
    }

    /// The first fetch from `place` on that may get records: its place, its basket, and where to read.
    fn next_fetch(&mut self, mut place: usize) -> Option<(usize, Arc<Basket>, Offset)> {
        let (core, fetches) = (self.core.as_ref()?, &mut self.fetches);
        if place >= fetches.waiting.len() {
            return None;
        }
        let is_in_log = |offset: &Offset| fetches.log_end.is_none_or(|end| *offset < end);
        let first = core.next_offset(Offset(0)).filter(is_in_log)?;
        loop {
            let basket = fetches.waiting.get(place)?.basket.upgrade();
            let wanted = basket.and_then(|it| Some((it.wants(&self.key.partition)?, it)));
            let Some((from, basket)) = wanted else {
                fetches.waiting.remove(place);
                continue;
            };
            let offset = match from <= first {
                true => Some(first),
                false => core.next_offset(from).filter(is_in_log),
            };
            match offset {
                Some(offset) => return Some((place, basket, offset)),
                None => place += 1,
            }
        }
    }

    /// Gives each fetch what the latest read has for it.
    fn fill_baskets(&mut self) {
        let Some(kept) = self.fetches.kept[self.fetches.slot].take() else {
            return;
        };
        let (now, mut effects, mut next) = (self.now(), Vec::new(), 0);
        let answer_by = now.mono.after_ms(self.settings.lock_ms / 10);
        while let Some((place, basket, offset)) = self.next_fetch(next)
            && let Some(core) = self.core.as_mut().filter(|_| kept.read.has(offset))
        {
            let read = &kept.read;
            basket.fill(self.key.partition, (read, offset), answer_by, |demand| {
                core.acquire(now, demand, read, &mut effects)
            });
            next = place + 1;
        }
        effects.into_iter().for_each(|it| self.carry_out(it));
        self.fetches.kept[self.fetches.slot] = Some(kept).filter(|kept| kept.memory.is_some());
    }
}

/// Records of producers with `acks=1` become readable with the next sync. Only a fetch that has nothing waits for
/// it, and only once. Otherwise a steady producer would keep the fetch from being answered.
async fn read_log<E: Env>(log: &Log<'_, E>, wanted: &Wanted) -> ReadDone {
    let read = |unsynced| read_once(log, wanted, unsynced);
    let (report, synced) = oneshot::channel();
    let done = read(Unsynced::Report(report)).await;
    let is_empty = || wanted.basket().is_some_and(|it| it.is_empty());
    match matches!(done, ReadDone::LogEnd(_)) && is_empty() && synced.await.is_ok() {
        true => read(Unsynced::Ignore).await,
        false => done,
    }
}

async fn read_once<E: Env>(log: &Log<'_, E>, wanted: &Wanted, unsynced: Unsynced) -> ReadDone {
    let (services, offset, mut turn, mut bytes) = (log.services, wanted.offset, None, 0);
    let is_wanted = || (wanted.basket()).is_some_and(|it| it.wants(&log.partition).is_some());
    if wanted.basket.is_some() {
        turn = services.shares.reads.clone().acquire_owned().await.ok();
        bytes = match services.shares.kept_bytes.available_permits() {
            ..READ_BYTES => wanted.bytes_max.min(UNKEPT_BYTES),
            _ => wanted.bytes_max,
        };
        if !is_wanted() {
            return ReadDone::Unwanted;
        }
    }
    let answer = match log.plan(offset, bytes, wanted.news.clone(), unsynced).await {
        Ok(answer) => answer,
        Err(error) => return ReadDone::Failed(error),
    };
    if answer.plan.as_ref().is_some_and(|it| !it.is_in_memory()) {
        drop(turn);
        turn = services
            .shares
            .file_reads
            .clone()
            .acquire_owned()
            .await
            .ok();
        if !is_wanted() {
            return ReadDone::Unwanted;
        }
    }
    match log.run(offset, answer).await {
        Ok(Found::Batches(chunks, aborted)) => {
            let bytes_max = services.cluster.config.limits.decompressed_bytes_max;
            let (rules, decompresses) = (wanted.rules.clone(), wanted.rules.need_records());
            let parse = move || LogRead::new(offset, &chunks, &aborted, &rules, bytes_max);
            let read = match decompresses {
                true => services.env.spawner().offload("share read", parse).await,
                false => parse(),
            };
            match read.has(offset) {
                true => ReadDone::Records(read, turn),
                false => ReadDone::Failed(ErrorCode::KAFKA_STORAGE_ERROR),
            }
        }
        Ok(Found::LogStart(start)) => ReadDone::LogStart(start),
        Ok(Found::Nothing) if bytes == 0 => ReadDone::StillThere,
        Ok(Found::Nothing) => ReadDone::LogEnd(offset),
        Ok(Found::TryAgain) => {
            drop(turn);
            pause(&services.env, RETRY_MS).await;
            ReadDone::TryAgain
        }
        Err(error) => ReadDone::Failed(error),
    }
}
