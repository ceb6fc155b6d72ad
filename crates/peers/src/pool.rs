//! Connections to other nodes. Each carries one request at a time, so that a vote or a heartbeat
//! never waits behind another request.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use channel::Dialer;
use env::{Clock, Env, Mutex};
use flow::wait::within;
use futures_util::FutureExt;
use protocol::Request;

use crate::link::{Link, LinkCounts, LinkError};

/// Unused connections that stay open, for each address. Each busy share group needs a few.
const IDLE_MAX: usize = 32;

/// A host and a port.
pub type Address = (String, u16);

#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The request had no effect.
    #[error("cannot connect: {0}")]
    NotSent(LinkError),
    #[error(transparent)]
    Unanswered(LinkError),
}

#[derive(Clone)]
pub struct Peers<E: Env> {
    pub env: E,
    dialer: Dialer,
    idle: Arc<Mutex<BTreeMap<Address, Vec<Link<E>>>>>,
    counts: Arc<Mutex<LinkCounts>>,
    /// `controller.quorum.request.timeout.ms`.
    timeout_ms: i64,
}

impl<E: Env> Peers<E> {
    pub fn new(env: E, dialer: &Dialer, timeout_ms: i64) -> Peers<E> {
        Peers {
            env,
            dialer: dialer.clone(),
            idle: Arc::default(),
            counts: Arc::default(),
            timeout_ms,
        }
    }

    /// Sends a request in its latest version. The other node may hold it for `wait_ms`.
    pub async fn call<R: Request>(
        &self,
        to: &Address,
        request: &R,
        wait_ms: i64,
    ) -> Result<R::Response, CallError> {
        let mut link = self.link(to).await.map_err(CallError::NotSent)?;
        let deadline = self.env.clock().mono().after_ms(self.timeout_ms + wait_ms);
        let response = link.call(request, R::VERSIONS.1, deadline).await;
        *self.counts() += std::mem::take(&mut link.counts);
        let mut idle = self.idle.lock();
        if response.is_err() {
            // The other connections to this node are probably broken, too.
            idle.remove(to);
        } else if !self.env.buggify("peers: close a connection") {
            let links = idle.entry(to.clone()).or_default();
            links.truncate(IDLE_MAX - 1);
            links.push(link);
        }
        response.map_err(CallError::Unanswered)
    }

    pub fn counts(&self) -> MutexGuard<'_, LinkCounts> {
        self.counts.lock()
    }

    async fn link(&self, to: &Address) -> Result<Link<E>, LinkError> {
        while let Some(mut link) = self.idle.lock().get_mut(to).and_then(Vec::pop) {
            // If a login fails on a new link, the request is certainly not sent.
            if link.closed().now_or_never().is_none() && !link.is_login_due() {
                return Ok(link);
            }
        }
        let connecting = Link::connect(&self.env, &self.dialer, &to.0, to.1);
        let link = within(&self.env, self.timeout_ms, connecting).await;
        link.unwrap_or(Err(LinkError::TimedOut))
    }
}
