//! Those who wait for a partition: requests for their results, and fetches for records.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use partition::Acks;
use tokio::sync::Notify;
use types::{Mono, Offset};

use super::message::{Produced, Reply};
use crate::memory::Held;

pub(crate) enum Request {
    Produce {
        acks: Acks,
        reply: Reply<Produced>,
        /// The batch uses this memory even if its client has gone.
        _held: Arc<Held>,
    },
    Marker(Reply<()>),
    Deletion(Reply<Offset>),
}

/// The requests that the replica has not answered yet, by their tokens.
#[derive(Default)]
pub(crate) struct Requests {
    waiting: BTreeMap<u64, (Request, Option<Mono>)>,
    tokens: u64,
    /// No deadline is earlier. Most requests are answered long before theirs.
    pub next_check: Option<Mono>,
}

impl Requests {
    /// A token for which nobody waits.
    pub fn token(&mut self) -> u64 {
        self.tokens += 1;
        self.tokens
    }

    pub fn add(&mut self, request: Request, deadline: Option<Mono>) -> u64 {
        let token = self.token();
        self.waiting.insert(token, (request, deadline));
        self.next_check = self.next_check.into_iter().chain(deadline).min();
        token
    }

    pub fn take(&mut self, token: u64) -> Option<Request> {
        self.waiting.remove(&token).map(|(request, _)| request)
    }

    /// The tokens of the requests whose deadline has passed.
    pub fn overdue(&mut self, now: Mono) -> Vec<u64> {
        if self.next_check.is_none_or(|at| at > now) {
            return Vec::new();
        }
        let all = (self.waiting.iter()).filter_map(|(token, (_, at))| Some((*token, (*at)?)));
        self.next_check = all.clone().map(|(_, at)| at).filter(|at| *at > now).min();
        let overdue = all.filter(|(_, at)| *at <= now);
        overdue.map(|(token, _)| token).collect()
    }
}

/// Fetches that wait for news. A fetch that was answered meanwhile has dropped its `Notify`.
#[derive(Default)]
pub(crate) struct Fetches(Vec<Weak<Notify>>);

impl Fetches {
    pub fn add(&mut self, fetch: &Weak<Notify>) {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|fetch| fetch.strong_count() > 0);
        }
        if !self.0.iter().any(|known| known.ptr_eq(fetch)) {
            self.0.push(fetch.clone());
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|fetch| fetch.strong_count() == 0)
    }

    pub fn wake(&mut self) {
        for fetch in self.0.drain(..).filter_map(|fetch| fetch.upgrade()) {
            fetch.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn one_timer_finds_every_deadline() {
        let mut requests = Requests::default();
        let at = |ms| Mono(0).after_ms(ms);
        let [a, b, c] = [30, 40, 20]
            .map(|ms| requests.add(Request::Deletion(oneshot::channel().0), Some(at(ms))));
        assert_eq!(requests.overdue(at(19)), [0; 0]);
        for (token, ms) in [(c, 20), (a, 30), (b, 40)] {
            assert_eq!(requests.next_check, Some(at(ms)));
            assert_eq!(requests.overdue(at(ms)), [token]);
            assert!(requests.take(token).is_some());
        }
        assert_eq!(requests.next_check, None);
    }
}
