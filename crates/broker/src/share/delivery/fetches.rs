//! Serves the fetches that wait for a share partition, the oldest first.
//!
//! One read of the log serves many fetches, so it is kept for a moment.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::{Arc, Weak};

use env::{Env, Spawner};
use protocol::Str;
use share::partition::{Effect, Input, LogRead, Refusal};
use tokio::sync::{Notify, OwnedSemaphorePermit, mpsc};
use types::{ErrorCode, Mono, Offset, TopicPartition};

use super::Task;
use crate::share::basket::Basket;
use crate::share::log::{Found, Log, READ_BYTES};

const KEEP_MS: i64 = 2_000;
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
    kept: Option<Kept>,
    /// The log has nothing from this offset on, until `news` is notified.
    log_end: Option<Offset>,
    news: Arc<Notify>,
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
        (self.kept, self.log_end) = (None, None);
    }

    /// Returns when the partition has new records.
    pub async fn news(&mut self) {
        self.news.notified().await;
        self.log_end = None;
    }
}

impl<E: Env> Task<E> {
    /// Asks the shard at most once, so that acknowledgements do not wait long. Returns when to go on.
    pub(super) async fn serve_fetches(&mut self) -> Option<Mono> {
        let now = self.now().mono;
        self.fetches.kept.take_if(|kept| kept.until <= now);
        let Some((_, _, offset)) = self.next_fetch(0) else {
            self.fetches.end_first_looks();
            return self.fetches.kept.as_ref().map(|kept| kept.until);
        };
        let (context, mut pause_ms) = (self.context.clone(), 0);
        let is_kept = (self.fetches.kept.as_ref()).is_some_and(|kept| kept.read.has(offset));
        let mut _turn = None;
        if !is_kept {
            _turn = Some(context.shares.reads.acquire().await);
            // Other partitions may have filled the fetches meanwhile.
            if self.next_fetch(0).is_none() {
                return Some(now);
            }
        }
        // Even if the records are kept, the shard must say that they are not deleted.
        match self
            .read(offset, if is_kept { 0 } else { READ_BYTES })
            .await
        {
            Ok(true) => self.fill_baskets(),
            Ok(false) => {
                self.fetches.end_first_looks();
                pause_ms = RETRY_MS;
            }
            Err(error) => self.fetches.refuse_all(self.key.partition, error.into()),
        }
        Some(now.after_ms(pause_ms))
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

    /// Returns false if the read must be repeated.
    async fn read(&mut self, offset: Offset, bytes: usize) -> Result<bool, ErrorCode> {
        let context = &self.context;
        let log = Log {
            context,
            partition: self.key.partition,
            isolation: self.isolation,
            leader_epoch: self.leader_epoch,
        };
        let news = Arc::downgrade(&self.fetches.news);
        match log.read(offset, bytes, news).await? {
            Found::Batches(chunks, aborted) => {
                let rules = self.settings.rules.clone();
                let bytes_max = context.config.limits.decompressed_bytes_max;
                let decompresses = rules.need_records();
                let parse = move || LogRead::new(offset, &chunks, &aborted, &rules, bytes_max);
                let read = match decompresses {
                    true => context.env.spawner().offload("share read", parse).await,
                    false => parse(),
                };
                if !read.has(offset) {
                    return Err(ErrorCode::KAFKA_STORAGE_ERROR);
                }
                self.fetches.kept = None;
                let bytes = u32::try_from(read.bytes()).unwrap_or(u32::MAX);
                let memory = context.shares.kept_bytes.clone();
                self.fetches.kept = Some(Kept {
                    read,
                    until: self.now().mono.after_ms(KEEP_MS),
                    memory: memory.try_acquire_many_owned(bytes).ok(),
                });
            }
            Found::LogStart(start) => self.step(Input::LogStart(start)),
            Found::Nothing if bytes == 0 => {}
            Found::Nothing => self.fetches.log_end = Some(offset),
            Found::TryAgain => return Ok(false),
        }
        Ok(true)
    }

    /// Gives each fetch what the kept read has for it.
    fn fill_baskets(&mut self) {
        let Some(kept) = self.fetches.kept.take() else {
            return;
        };
        let (now, mut effects, mut next) = (self.now(), Vec::new(), 0);
        let answer_by = now.mono.after_ms(self.settings.lock_ms / 10);
        while let Some((place, basket, offset)) = self.next_fetch(next)
            && let Some(core) = self.core.as_mut().filter(|_| kept.read.has(offset))
        {
            let read = &kept.read;
            basket.fill(self.key.partition, (read, offset), answer_by, |claim| {
                core.step(now, Input::Acquire(claim, read), &mut effects);
                let mut delivered = effects.extract_if(.., |it| matches!(it, Effect::Deliver(_)));
                match delivered.next() {
                    Some(Effect::Deliver(acquired)) => acquired,
                    _ => unreachable!("each claim has a result"),
                }
            });
            next = place + 1;
        }
        effects.into_iter().for_each(|it| self.carry_out(it));
        self.fetches.kept = Some(kept).filter(|kept| kept.memory.is_some());
    }
}
