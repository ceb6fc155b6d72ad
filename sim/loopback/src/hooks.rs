//! What a test wants to happen to the requests of its clients.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use protocol::{ApiKey, RequestHeader};
use types::ErrorCode;

use crate::refusals;

/// Some of the next requests of an API, from [`Cluster::on`](crate::Cluster::on). By default it is
/// one request, to any node, from any client.
#[must_use = "a method such as `fail` says what happens to the requests"]
pub struct Requests {
    hooks: Hooks,
    nodes: usize,
    choice: Choice,
}

/// Counts the requests that it has got, and can be removed. Dropping it changes nothing.
pub struct Hook {
    hooks: Hooks,
    rule: Arc<Rule>,
}

#[derive(Clone, Copy)]
pub(crate) enum Action {
    Fail(ErrorCode),
    FailAfterEffect(ErrorCode),
    Delay(Duration),
    LoseRequest,
    LoseAnswer,
}

/// The hooks of a cluster, the oldest first.
#[derive(Clone, Default)]
pub(crate) struct Hooks(Arc<Mutex<Vec<Arc<Rule>>>>);

struct Choice {
    api: ApiKey,
    node: Option<i32>,
    client_id: Option<String>,
    times: usize,
}

struct Rule {
    choice: Choice,
    action: Action,
    hits: AtomicUsize,
}

impl Requests {
    pub(crate) fn new(hooks: Hooks, nodes: usize, api: ApiKey) -> Requests {
        let choice = Choice {
            api,
            node: None,
            client_id: None,
            times: 1,
        };
        Requests {
            hooks,
            nodes,
            choice,
        }
    }

    /// Only requests to this node.
    ///
    /// # Panics
    /// The cluster has no such node.
    pub fn node(mut self, id: i32) -> Requests {
        let exists = usize::try_from(id).is_ok_and(|id| (1..=self.nodes).contains(&id));
        assert!(exists, "the cluster has no node {id}");
        self.choice.node = Some(id);
        self
    }

    /// Only requests with this `client.id`.
    pub fn client(mut self, client_id: &str) -> Requests {
        self.choice.client_id = Some(client_id.to_owned());
        self
    }

    /// The next `count` requests.
    pub fn times(mut self, count: usize) -> Requests {
        self.choice.times = count;
        self
    }

    /// All requests, until [`Hook::remove`].
    pub fn always(self) -> Requests {
        self.times(usize::MAX)
    }

    /// The node does not get the request. The answer has this error for each partition, topic or group
    /// of the request. As in Kafka, a producer with `acks=0` loses its connection instead.
    ///
    /// If the error is retriable and hits the first batch of an idempotent producer, the requests that
    /// would overtake it get `NOT_ENOUGH_REPLICAS`. No hook counts them.
    ///
    /// # Panics
    /// A hook cannot make an error for this API. The message lists those for which it can.
    pub fn fail(self, error: ErrorCode) -> Hook {
        refusals::assert_known(self.choice.api);
        self.add(Action::Fail(error))
    }

    /// The node carries out the request, but the client gets the answer of [`Requests::fail`]. Real
    /// nodes do this with errors such as `REQUEST_TIMED_OUT`.
    ///
    /// # Panics
    /// As [`Requests::fail`].
    pub fn fail_after_effect(self, error: ErrorCode) -> Hook {
        refusals::assert_known(self.choice.api);
        self.add(Action::FailAfterEffect(error))
    }

    /// The node carries out the request at once. Its answer is held back for this time, and so are
    /// the later answers of that connection.
    pub fn delay(self, time: Duration) -> Hook {
        self.add(Action::Delay(time))
    }

    /// The node does not get the request, and the connection is closed.
    pub fn lose_request(self) -> Hook {
        self.add(Action::LoseRequest)
    }

    /// The node carries out the request. Instead of the answer, the connection is closed.
    pub fn lose_answer(self) -> Hook {
        self.add(Action::LoseAnswer)
    }

    fn add(self, action: Action) -> Hook {
        let rule = Arc::new(Rule {
            choice: self.choice,
            action,
            hits: AtomicUsize::new(0),
        });
        self.hooks.rules().push(rule.clone());
        Hook {
            hooks: self.hooks,
            rule,
        }
    }
}

impl Hook {
    /// How many requests the hook has got.
    #[must_use]
    pub fn hits(&self) -> usize {
        self.rule.hits.load(Ordering::SeqCst)
    }

    /// Later requests pass this hook.
    pub fn remove(&self) {
        self.hooks.rules().retain(|it| !Arc::ptr_eq(it, &self.rule));
    }
}

impl Hooks {
    /// Gives a request to the oldest hook that wants it.
    ///
    /// A fetch within a session names only the partitions that have changed, so it cannot be refused for
    /// all. It loses its session instead, and the hook gets the full fetch that follows.
    pub(crate) fn take(
        &self,
        node: i32,
        header: &RequestHeader,
        is_in_session: bool,
    ) -> Option<Action> {
        let mut rules = self.rules();
        rules.retain(|rule| rule.hits.load(Ordering::SeqCst) < rule.choice.times);
        let wants = |it: &Choice| {
            it.api == header.api_key
                && it.node.is_none_or(|id| id == node)
                && (it.client_id.is_none()
                    || it.client_id.as_deref() == header.client_id.as_deref())
        };
        let rule = rules.iter().find(|rule| wants(&rule.choice))?;
        if is_in_session && matches!(rule.action, Action::Fail(_) | Action::FailAfterEffect(_)) {
            return Some(Action::Fail(ErrorCode::FETCH_SESSION_ID_NOT_FOUND));
        }
        rule.hits.fetch_add(1, Ordering::SeqCst);
        Some(rule.action)
    }

    fn rules(&self) -> MutexGuard<'_, Vec<Arc<Rule>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
