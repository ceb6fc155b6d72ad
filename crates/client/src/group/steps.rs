//! The requests for which a poll waits.
//!
//! A step is an errand, and a function that takes its result. The member keeps both, so the next poll continues the step
//! of a cancelled one. A poll does nothing else until its step has ended.

use env::Env;
use futures_util::future::BoxFuture;
use protocol::Str;

use super::GroupConsumer;
use crate::any_env::AnyEnv;
use crate::errands::{Errand, Errands};
use crate::{Cluster, Connection, CoordinatorKind, Lane, Result};

pub(super) type Step<E> = BoxFuture<'static, Then<E>>;
type Then<E> = Box<dyn FnOnce(&mut GroupConsumer<E>) -> Result<()> + Send>;

/// The way to the group's coordinator.
pub(super) struct Coordinator {
    pub connection: Connection<AnyEnv>,
    /// It knows the coordinator, and has no connections. A heartbeat task takes it.
    pub cluster: Cluster<AnyEnv>,
}

impl<E: Env> GroupConsumer<E> {
    /// Makes `errand` the next step. If `then` returns a temporary error, the member tries again later.
    pub(super) fn ask<T: Send + 'static>(
        &mut self,
        errand: Errand<T>,
        then: impl FnOnce(&mut Self, Result<T>) -> Result<()> + Send + 'static,
    ) {
        assert!(self.step.is_none(), "a member takes one step at a time");
        self.step = Some(Box::pin(async move {
            let result = errand.await;
            Box::new(|member: &mut Self| then(member, result)) as Then<E>
        }));
    }

    /// The next step connects to the coordinator.
    pub(super) fn with_coordinator(
        &mut self,
        then: impl FnOnce(&mut Self, Coordinator) -> Result<()> + Send + 'static,
    ) {
        let errand = connect(&self.errands, self.options.group_id.clone());
        self.ask(errand, |member, coordinator| then(member, coordinator?));
    }

    /// Cancel safe.
    pub(super) async fn finish_steps(&mut self) -> Result<()> {
        while let Some(step) = &mut self.step {
            let then = step.await;
            self.step = None;
            then(self).or_else(|error| self.retry_later(error))?;
        }
        Ok(())
    }
}

fn connect(errands: &Errands, group: Str) -> Errand<Coordinator> {
    errands.start(|cluster| {
        Box::pin(async move {
            let (kind, deadline) = (CoordinatorKind::Group, cluster.deadline());
            let connection = cluster.coordinator(kind, &group, Lane::Group, deadline);
            Ok(Coordinator {
                connection: connection.await?,
                cluster: cluster.fork(),
            })
        })
    })
}
