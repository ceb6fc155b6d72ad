//! Runs the requests of a consumer in a task with its own connections.
//!
//! Most operations need several round trips. A caller that ran them itself would start again after each cancellation,
//! and would never finish in a `select!` loop with a fast tick. So it starts an [`Errand`], keeps it in a field, and
//! only waits for the result.
//!
//! Errands run one at a time, in the order in which they were started.

use std::pin::Pin;
use std::task::{Context, Poll};

use env::{Clock, Either, Env, Spawner, race};
use futures_util::future::BoxFuture;
use protocol::{MetadataResponse, Str};
use tokio::sync::{mpsc, oneshot};
use types::Mono;

use crate::any_env::AnyEnv;
use crate::{Cluster, Error, Repeat, Result, Topics};

type Work = Box<dyn FnOnce(&mut Cluster<AnyEnv>) -> BoxFuture<'_, ()> + Send>;

/// The task ends after the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Errands(mpsc::UnboundedSender<Work>);

/// The result of an errand.
#[derive(Debug)]
pub(crate) struct Errand<T>(oneshot::Receiver<Result<T>>);

impl Errands {
    pub fn new(mut cluster: Cluster<AnyEnv>) -> Errands {
        let (queue, mut queued) = mpsc::unbounded_channel::<Work>();
        let env = cluster.env().clone();
        env.spawner().spawn("consumer errands", async move {
            while let Some(work) = queued.recv().await {
                work(&mut cluster).await;
            }
        });
        Errands(queue)
    }

    /// Starts work that is cancelled when its [`Errand`] is dropped.
    pub fn start<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Cluster<AnyEnv>) -> BoxFuture<'_, Result<T>> + Send + 'static,
    ) -> Errand<T> {
        self.start_lasting(None, work)
    }

    /// Starts work that goes on up to the time `until`, even if its [`Errand`] is dropped.
    pub fn start_lasting<T: Send + 'static>(
        &self,
        until: Option<Mono>,
        work: impl FnOnce(&mut Cluster<AnyEnv>) -> BoxFuture<'_, Result<T>> + Send + 'static,
    ) -> Errand<T> {
        let (mut done, result) = oneshot::channel();
        self.push(Box::new(move |cluster| {
            Box::pin(async move {
                let lasted = until.map(|until| cluster.env().clock().sleep_until(until));
                let abandoned = async {
                    if let Some(lasted) = lasted {
                        lasted.await;
                    }
                    done.closed().await;
                };
                if let Either::Second(result) = race(abandoned, work(cluster)).await {
                    let _ = done.send(result);
                }
            })
        }));
        Errand(result)
    }

    /// Changes what the task knows about the cluster, before the next errand.
    pub fn tell(&self, change: impl FnOnce(&mut Cluster<AnyEnv>) + Send + 'static) {
        self.push(Box::new(|cluster| {
            change(cluster);
            Box::pin(async {})
        }));
    }

    /// Sends one metadata request, for these topics or for all. It can take until `deadline`.
    pub fn describe(&self, topics: Option<Vec<Str>>, deadline: Mono) -> Errand<MetadataResponse> {
        self.start(move |cluster| {
            Box::pin(async move {
                let topics = topics.as_deref().map_or(Topics::All, Topics::Named);
                cluster.describe(topics, Repeat::Never, deadline).await
            })
        })
    }

    fn push(&self, work: Work) {
        // If the runtime has ended the task, the errand fails.
        let _ = self.0.send(work);
    }
}

impl<T: Send + 'static> Errand<T> {
    /// Runs `work` in a task of its own, beside all other errands. It is not cancelled.
    pub fn spawn(
        env: &impl Env,
        name: &'static str,
        work: impl Future<Output = Result<T>> + Send + 'static,
    ) -> Errand<T> {
        let (done, result) = oneshot::channel();
        (env.spawner()).spawn(name, async { drop(done.send(work.await)) });
        Errand(result)
    }
}

impl<T> Future for Errand<T> {
    type Output = Result<T>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<T>> {
        Pin::new(&mut self.0)
            .poll(cx)
            .map(|result| result.unwrap_or_else(|_| Err(Error::closed("the cluster", true))))
    }
}
