//! What a task knows of its worker, and what it reports.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use env::{Clock, Either, Env, Mutex, race};

use crate::{Access, Error, Result, Settings, Trouble};

/// A status shows no more troubles. The log has all.
pub(crate) const TROUBLES_MAX: usize = 50;

/// The surroundings of one task. Clones share them.
#[derive(Clone)]
pub struct Context<E: Env> {
    pub(crate) env: E,
    pub(crate) name: Arc<str>,
    pub(crate) settings: Arc<Settings>,
    pub(crate) task: usize,
    pub(crate) task_count: usize,
    pub(crate) is_trial: bool,
    pub(crate) access: Access,
    pub(crate) resources: Resources,
    pub(crate) report: Arc<Mutex<Report>>,
}

/// What a task has reported about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Report {
    /// See [`Context::report_lag`].
    pub lag: Option<Duration>,
    /// See [`Context::report`].
    pub gauges: BTreeMap<&'static str, i64>,
    /// See [`Context::report_problem`].
    pub problem: Option<String>,
    /// See [`Context::raise`].
    pub troubles: BTreeMap<String, Trouble>,
    /// The troubles that the worker has not logged yet.
    pub(crate) unlogged: Vec<Trouble>,
}

/// Values that the program gives to its connectors, one of each type.
#[derive(Clone, Default)]
pub struct Resources(Vec<Arc<dyn Any + Send + Sync>>);

impl<E: Env> Context<E> {
    /// The context of the only task of a connector, without a worker. It is for tests.
    pub fn new(env: &E, name: &str, settings: Settings, resources: Resources) -> Context<E> {
        Context {
            env: env.clone(),
            name: name.into(),
            settings: Arc::new(settings),
            task: 0,
            task_count: 1,
            is_trial: false,
            access: Access::default(),
            resources,
            report: Arc::default(),
        }
    }

    /// The clock, the network and the disk. A connector that uses only these also runs in the simulator.
    pub fn env(&self) -> &E {
        &self.env
    }

    /// The name that the user gave the connector.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The connector's own settings, with variables replaced. Those with a [`Reach`](crate::Reach) are
    /// allowed.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The number of this task, from 0.
    pub fn task(&self) -> usize {
        self.task
    }

    /// The number of the connector's tasks.
    pub fn task_count(&self) -> usize {
        self.task_count
    }

    /// Whether `ottla-connect try` runs the task. Then it must leave nothing behind in the other system.
    pub fn is_trial(&self) -> bool {
        self.is_trial
    }

    /// Checks paths and hosts that no setting names directly.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// The value of type `T` that the program has provided, such as a way to make TLS connections.
    ///
    /// # Errors
    /// A fatal error if there is none.
    pub fn resource<T: Any + Clone>(&self) -> Result<T> {
        let found = self
            .resources
            .0
            .iter()
            .rev()
            .find_map(|it| it.downcast_ref());
        found.cloned().ok_or_else(|| {
            let name = std::any::type_name::<T>();
            Error::fatal(format!("this worker was built without {name}"))
        })
    }

    /// Completes after `duration`.
    pub fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send + use<E> {
        let clock = self.env.clock().clone();
        let end = clock.mono().after(duration);
        async move { clock.sleep_until(end).await }
    }

    /// Reports how far a source is behind the other system. The status shows it as `lag_ms`.
    pub fn report_lag(&self, lag: Duration) {
        self.report.lock().lag = Some(lag);
    }

    /// Reports a number for the status and the metrics. `name` is like `retained_bytes`.
    pub fn report(&self, name: &'static str, value: i64) {
        self.report.lock().gauges.insert(name, value);
    }

    /// Reports a failure that the task retries by itself. The status shows it as the last error.
    pub fn report_problem(&self, problem: impl Display) {
        self.report.lock().problem = Some(problem.to_string());
    }

    /// Shows `trouble` in the status, the console and the metrics until [`Context::resolve`] gets the same
    /// `key`, or the task is opened again. It replaces the trouble with that key, and is logged if it differs.
    pub fn raise(&self, key: impl Into<String>, trouble: Trouble) {
        let mut report = self.report.lock();
        let earlier = report.troubles.insert(key.into(), trouble.clone());
        if earlier.as_ref() != Some(&trouble) && report.unlogged.len() < 20 * TROUBLES_MAX {
            report.unlogged.push(trouble);
        }
    }

    /// Ends the trouble with this key, if there is one.
    pub fn resolve(&self, key: &str) {
        self.report.lock().troubles.remove(key);
    }

    /// Awaits `work`. If it takes longer than `patience`, the status shows `trouble` until it ends.
    pub async fn explain_wait<T>(
        &self,
        patience: Duration,
        trouble: impl FnOnce() -> Trouble,
        work: impl Future<Output = T>,
    ) -> T {
        struct Raised<'a, E: Env>(&'a Context<E>, String);
        impl<E: Env> Drop for Raised<'_, E> {
            fn drop(&mut self) {
                self.0.resolve(&self.1);
            }
        }
        let mut work = std::pin::pin!(work);
        if let Either::First(result) = race(&mut work, self.sleep(patience)).await {
            return result;
        }
        let trouble = trouble();
        let raised = Raised(self, format!("wait for {}", trouble.subject));
        self.raise(&raised.1, trouble);
        work.await
    }

    /// What the task has reported.
    pub fn reported(&self) -> Report {
        self.report.lock().clone()
    }
}

impl Resources {
    /// Adds `value`. It replaces an earlier one of the same type.
    #[must_use]
    pub fn with<T: Any + Clone + Send + Sync>(mut self, value: T) -> Resources {
        self.0.push(Arc::new(value));
        self
    }
}
