//! What a handler returns: an answer, an answer that will be ready later, no answer, or the end of the connection.

use std::fmt;
use std::future::Future;
use std::pin::Pin;

use bytes::Bytes;
use env::{Env, Spawner};
use flow::memory::Held;
use protocol::frame::encode_throttled_response;
use protocol::{ApiKey, Message};

use crate::guard::rejections::Closing;

/// To check, sort and encode so many entries of a list takes about a millisecond.
const MANY_ENTRIES: usize = 2_000;

/// How a request ends.
#[derive(Debug)]
pub(crate) enum Outcome {
    /// These bytes are sent, size prefix included.
    Frame(Vec<Bytes>),
    /// The same, with the memory that they hold already.
    Held(Vec<Bytes>, Held),
    /// Nothing is sent (produce with acks=0).
    Nothing,
    /// The connection is closed, for this reason.
    Close(Closing),
}

/// A reply that may not be ready yet.
pub(crate) enum Reply {
    Now(Outcome),
    /// Ready when the future completes.
    Later(Pin<Box<dyn Future<Output = Outcome> + Send>>),
    /// The same, but the future is not polled until every reply before it has been written. For large answers, which
    /// would only hold memory while they wait for their turn.
    InTurn(Pin<Box<dyn Future<Output = Outcome> + Send>>),
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reply::Now(outcome) => write!(f, "Now({outcome:?})"),
            Reply::Later(_) => f.write_str("Later"),
            Reply::InTurn(_) => f.write_str("InTurn"),
        }
    }
}

/// How the answer to one request is framed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Responder {
    pub key: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
    /// How long the client must wait after this answer, for the time that its requests took.
    pub throttle_time_ms: i32,
}

impl Responder {
    /// The frame of `response`. A message that cannot be encoded is our own mistake; the client must not
    /// wait for it in vain, so the connection ends.
    pub fn frame<M: Message>(&self, response: &M) -> Outcome {
        self.frame_at(response, self.version)
    }

    /// The frame of `response` in another version than that of the request.
    pub fn frame_at<M: Message>(&self, response: &M, version: i16) -> Outcome {
        let header_version = protocol::response_header_version(self.key, version);
        let (id, wait_ms) = (self.correlation_id, self.throttle_time_ms);
        match encode_throttled_response(id, header_version, response, version, wait_ms) {
            Ok(chunks) => Outcome::Frame(chunks),
            Err(error) => {
                tracing::error!(event = "internal_error",
                    api = self.key.name(), version, %error, "an answer cannot be encoded");
                Outcome::Close(Closing::internal(format!(
                    "the answer cannot be encoded: {error}"
                )))
            }
        }
    }

    /// `response`, now.
    pub fn now<M: Message>(&self, response: &M) -> Reply {
        Reply::Now(self.frame(response))
    }

    /// The frame of a response that lists so many `entries`. Another thread makes a long one.
    pub async fn listing<M: Message>(
        self,
        env: &impl Env,
        entries: usize,
        response: impl FnOnce() -> M + Send + 'static,
    ) -> Outcome {
        let frame = move || self.frame(&response());
        match entries >= MANY_ENTRIES || env.buggify("listing is long") {
            true => env.spawner().offload("listing", frame).await,
            false => frame(),
        }
    }

    /// The response that `future` gives, later.
    pub fn later<M: Message>(self, future: impl Future<Output = M> + Send + 'static) -> Reply {
        Reply::Later(Box::pin(async move { self.frame(&future.await) }))
    }
}
