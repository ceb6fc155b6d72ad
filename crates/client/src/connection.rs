//! A connection to a broker.
//!
//! A task owns the socket and sends whole frames, so callers can cancel a request at any time. The
//! broker answers in the order of the requests. If a request times out, the connection is closed,
//! because the answers behind it would be late, too. All open requests then fail with
//! [`Error::Closed`] and `sent: true`.

mod frames;
mod task;
mod versions;

use std::marker::PhantomData;
use std::sync::Arc;

use bytes::Bytes;
use env::{Clock, Either, Env, race, watch};
use protocol::{Request, decode_response, encode_request};
use tokio::sync::{mpsc, oneshot};
use types::Mono;

use crate::any_env::AnyEnv;
use crate::options::ClientOptions;
use crate::{Error, Result};
use task::{Command, open};
pub use versions::Versions;
use versions::newest_version;

/// Clones share the connection. It closes when the last one is dropped.
#[derive(Clone, Debug)]
pub struct Connection<E: Env> {
    shared: Arc<Shared<E>>,
}

#[derive(Debug)]
struct Shared<E: Env> {
    env: E,
    link: Link,
}

#[derive(Debug)]
struct Link {
    peer: String,
    client_id: String,
    commands: mpsc::UnboundedSender<Command>,
    give_up: watch::Sender<bool>,
    versions: Versions,
}

/// A response that has not arrived yet.
#[derive(Debug)]
pub struct Pending<E: Env, R: Request> {
    connection: Connection<E>,
    answer: oneshot::Receiver<Result<Bytes>>,
    version: i16,
    request: PhantomData<fn() -> R>,
}

impl<E: Env, R: Request> Pending<E, R> {
    /// The version in which the request was sent.
    #[must_use]
    pub fn version(&self) -> i16 {
        self.version
    }

    /// Waits for the response. If it does not arrive before `deadline`, closes the connection.
    ///
    /// # Errors
    /// The connection broke, the time ran out, or the response is invalid. The caller must check
    /// the error code in the response.
    pub async fn answer(self, deadline: Mono) -> Result<R::Response> {
        let sleep = self.connection.shared.env.clock().sleep_until(deadline);
        self.answer_before(sleep).await
    }

    /// As [`Pending::answer`], but the time runs out when `sleep` ends.
    pub(crate) async fn answer_before(
        self,
        sleep: impl Future<Output = ()>,
    ) -> Result<R::Response> {
        let (connection, version) = (self.connection.clone(), self.version);
        match decode_response::<R>(self.frame_before(sleep).await?, version) {
            Ok((_, response)) => Ok(response),
            Err(error) => {
                connection.give_up();
                Err(Error::decode(connection.peer(), error))
            }
        }
    }

    /// The bytes of the response. If the request has none, waits until the socket has taken the request.
    pub(crate) async fn frame_before(self, sleep: impl Future<Output = ()>) -> Result<Bytes> {
        let peer = &self.connection.shared.link.peer;
        match race(self.answer, sleep).await {
            Either::First(Ok(result)) => result,
            Either::First(Err(_)) => Err(Error::closed(peer, true)),
            Either::Second(()) => {
                self.connection.give_up();
                let what = format!("{} at {peer}", R::KEY.name());
                Err(Error::timeout(what, true))
            }
        }
    }
}

pub(crate) fn peer_name(host: &str, port: u16) -> String {
    match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    }
}

impl<E: Env> Connection<E> {
    /// Connects and asks which versions the broker supports.
    ///
    /// # Errors
    /// No Kafka broker answers before `deadline`.
    pub async fn connect(
        env: &E,
        options: &ClientOptions,
        host: &str,
        port: u16,
        deadline: Mono,
    ) -> Result<Connection<E>> {
        let peer = peer_name(host, port);
        let deadline = deadline.min(env.clock().mono().after(options.connect_timeout));
        let open = open(AnyEnv::of(env), options, host, port, &peer);
        match race(open, env.clock().sleep_until(deadline)).await {
            Either::First(link) => Ok(Connection {
                shared: Arc::new(Shared {
                    env: env.clone(),
                    link: link?,
                }),
            }),
            Either::Second(()) => Err(Error::timeout(format!("connecting to {peer}"), false)),
        }
    }

    /// The address of the broker, for messages.
    #[must_use]
    pub fn peer(&self) -> &str {
        &self.shared.link.peer
    }

    /// What the broker supports.
    #[must_use]
    pub fn versions(&self) -> &Versions {
        &self.shared.link.versions
    }

    /// Whether the connection is closed.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        *self.shared.link.give_up.borrow() || self.shared.link.commands.is_closed()
    }

    /// Closes the connection. Open requests fail.
    pub fn give_up(&self) {
        self.shared.link.give_up.send_replace(true);
    }

    /// The version for requests of type `R`: the highest up to `max` that both sides support.
    ///
    /// # Errors
    /// [`Error::Unsupported`] if there is no such version from `min` on.
    pub fn version<R: Request>(&self, min: i16, max: i16) -> Result<i16> {
        let max = max.min(newest_version(R::KEY).max(min));
        let common = self.versions().common::<R>(max).filter(|v| *v >= min);
        common.ok_or_else(|| Error::Unsupported {
            peer: self.shared.link.peer.clone(),
            api: R::KEY,
            detail: match self.versions().range(R::KEY) {
                Some((low, high)) => {
                    format!("the broker has {low} to {high}, the request needs {min} or later")
                }
                None => "the broker does not have this API".to_owned(),
            },
        })
    }

    /// Sends a request without waiting for the response. Requests are sent in the order of the
    /// calls.
    ///
    /// # Errors
    /// The connection is closed, or the request cannot be encoded. Nothing was sent.
    pub fn send<R: Request>(&self, request: &R, version: i16) -> Result<Pending<E, R>> {
        self.enqueue(request, version, true)
    }

    /// Sends a produce request with acks=0, which has no response: do not call [`Pending::answer`].
    ///
    /// # Errors
    /// As [`Connection::send`].
    pub fn send_unanswered<R: Request>(&self, request: &R, version: i16) -> Result<Pending<E, R>> {
        self.enqueue(request, version, false)
    }

    fn enqueue<R: Request>(
        &self,
        request: &R,
        version: i16,
        has_response: bool,
    ) -> Result<Pending<E, R>> {
        if self.is_closed() {
            return Err(Error::closed(self.peer(), false));
        }
        // The task of the connection sets the correlation id, because it knows the order of the
        // requests.
        let frames = encode_request(0, Some(&self.shared.link.client_id), request, version)?;
        let (answer, receiver) = oneshot::channel();
        let command = Command {
            frames,
            correlation_id: 0,
            has_response,
            answer,
        };
        let sent = self.shared.link.commands.send(command);
        sent.map_err(|_| Error::closed(self.peer(), false))?;
        Ok(Pending {
            connection: self.clone(),
            answer: receiver,
            version,
            request: PhantomData,
        })
    }

    /// Sends a request and waits for the response. `build` gets the version.
    ///
    /// # Errors
    /// As [`Connection::send`] and [`Pending::answer`].
    pub async fn call<R: Request>(
        &self,
        build: impl FnOnce(i16) -> R,
        deadline: Mono,
    ) -> Result<R::Response> {
        let version = self.version::<R>(0, i16::MAX)?;
        let pending = self.send(&build(version), version)?;
        pending.answer(deadline).await
    }
}
