//! The fetches that wait for news of a partition.

use std::collections::BTreeSet;
use std::sync::Weak;

use env::Mutex;
use tokio::sync::Notify;
use types::NextOffset;

use crate::message::Isolation;

/// What partitions tell a fetch, or all fetches of a session.
#[derive(Debug, Default)]
pub struct News {
    pub arrived: Notify,
    /// The partitions that do not rest, by their numbers in the session or the fetch.
    pub awake: Mutex<BTreeSet<u64>>,
}

impl News {}

impl tier::Waiter for News {
    fn wake(&self) {
        self.arrived.notify_one();
    }
}

/// Fetches and sessions that wait for news. One that has ended meanwhile has dropped its [`News`].
#[derive(Default)]
pub(crate) struct Fetches {
    /// Each comes with the number that this partition has there, if it can rest.
    waiting: Vec<(Weak<News>, Option<u64>)>,
    may_rest: bool,
}

impl Fetches {
    pub fn add(&mut self, news: &Weak<News>, number: Option<u64>) {
        if self.waiting.len() == self.waiting.capacity() {
            self.waiting.retain(|(news, _)| news.strong_count() > 0);
        }
        // Thousands can wait here. The caller's reference is the only one if this fetch waits nowhere.
        let known = match news.weak_count() {
            1 => None,
            _ => self.waiting.iter_mut().find(|it| it.0.ptr_eq(news)),
        };
        match known {
            Some(known) => known.1 = number,
            None => self.waiting.push((news.clone(), number)),
        }
        self.may_rest |= number.is_some();
    }

    pub fn is_empty(&self) -> bool {
        self.waiting
            .iter()
            .all(|(news, _)| news.strong_count() == 0)
    }

    /// The next fetch of each session must ask this partition. A fetch that waits goes on waiting.
    pub fn end_rest(&mut self) {
        if !std::mem::take(&mut self.may_rest) {
            return;
        }
        for (news, number) in &self.waiting {
            if let Some((number, news)) = number.and_then(|it| Some((it, news.upgrade()?))) {
                news.awake.lock().insert(number);
            }
        }
    }

    pub fn wake(&mut self) {
        self.end_rest();
        for news in self
            .waiting
            .drain(..)
            .filter_map(|(news, _)| news.upgrade())
        {
            news.arrived.notify_one();
        }
    }
}

/// The fetches of consumers. While a transaction is open, new records are no news for `read_committed`.
/// If such a fetch times out, it tells the high watermark of its last look.
#[derive(Default)]
pub(crate) struct Consumers {
    uncommitted: Fetches,
    committed: Fetches,
    /// All of `committed` have seen at least this one.
    last_stable_offset: NextOffset,
}

impl Consumers {
    pub fn with(&mut self, isolation: Isolation) -> &mut Fetches {
        match isolation {
            Isolation::Uncommitted => &mut self.uncommitted,
            Isolation::Committed => &mut self.committed,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.uncommitted.is_empty() && self.committed.is_empty()
    }

    pub fn high_watermark_moved(&mut self, last_stable_offset: NextOffset) {
        self.uncommitted.wake();
        let before = std::mem::replace(&mut self.last_stable_offset, last_stable_offset);
        match before != last_stable_offset {
            true => self.committed.wake(),
            false => self.committed.end_rest(),
        }
    }

    pub fn end_rest(&mut self) {
        self.uncommitted.end_rest();
        self.committed.end_rest();
    }

    pub fn wake(&mut self) {
        self.uncommitted.wake();
        self.committed.wake();
    }
}
