//! Follows sampled requests from their first bytes to the last byte of their answers.
//!
//! The program supplies the [`Tracer`], which has the clock and the random numbers. A node without one has no
//! [`Recording`], so the simulator runs none of this (docs/internals/design-notes.md).

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use env::Mutex;
use metadata::Image;
use protocol::{ApiKey, ProduceResponse};
use types::{ErrorCode, Mono, Uuid};

use crate::config::BrokerConfig;
use crate::monitor::telemetry::Telemetry;
use crate::net::answer::{Outcome, Reply, Responder};
use crate::net::peer::Peer;

/// A span lists so many partitions, and counts the others.
const PARTITIONS_MAX: usize = 16;
/// Clients choose the names. That of a valid topic fits.
const NAME_BYTES_MAX: usize = 256;
/// The error of a request whose connection ended before it was answered.
const UNANSWERED: &str = "connection_closed";

/// Chooses requests and takes their spans. Connections call it, so no method may wait.
pub trait Tracer: Send + Sync {
    /// Whether the next request gets a span.
    fn samples(&self) -> bool;

    fn now(&self) -> Mono;

    /// The first error in an answer, which begins with its size.
    fn error_in(&self, api: ApiKey, version: i16, answer: &[Bytes]) -> Option<ErrorCode>;

    fn record(&self, span: Span);
}

/// What happened to a request. Its size is bounded, and it has no part of a record or a login.
#[derive(Clone, Debug)]
pub struct Span {
    pub began: Mono,
    /// Each phase with its end. It begins where the one before ends.
    pub phases: Vec<(Phase, Mono)>,
    pub connection: u64,
    pub address: SocketAddr,
    pub listener: String,
    pub principal: String,
    pub request_bytes: usize,
    /// `None` if the request was refused before its header was decoded.
    pub header: Option<Header>,
    pub answer_bytes: Option<usize>,
    /// Only for Produce and Fetch.
    pub partitions: Vec<SpanPartition>,
    pub partitions_omitted: usize,
    /// The name of Kafka's error code, or the reason for which the connection ended.
    pub error: Option<&'static str>,
}

#[derive(Clone, Debug)]
pub struct Header {
    pub api: ApiKey,
    pub version: i16,
    pub correlation_id: i32,
    pub client_id: String,
}

#[derive(Clone, Debug)]
pub struct SpanPartition {
    pub topic: String,
    pub index: i32,
    /// Where the batch was appended, or from where the fetch has read.
    pub offset: Option<i64>,
    pub error: ErrorCode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// The rest of the request arrives after its head, and gets memory.
    Receive,
    /// The request waits because its client has exceeded a quota.
    Throttle,
    /// The request is decoded and checked. It is answered, or handed to its shards.
    Handle,
    /// The request waits for earlier answers of its connection, and for its result: a commit, records, a coordinator.
    Wait,
    /// The answer waits for its turn, and the socket takes it.
    Send,
}

/// A span that is being made. The tracer gets it when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Recording(Arc<Shared>);

struct Shared {
    tracer: Arc<dyn Tracer>,
    state: Mutex<State>,
}

struct State {
    span: Span,
    /// The phase that is running. `None` when the request has ended.
    phase: Option<Phase>,
}

impl Recording {
    /// Begins a span if the node has a tracer, and that chooses this request.
    pub fn begin(
        telemetry: &Telemetry,
        config: &BrokerConfig,
        peer: &Peer,
        bytes: usize,
    ) -> Option<Recording> {
        let tracer = telemetry.tracer.get().filter(|it| it.samples())?;
        let listener = &config.listeners[peer.listener].name;
        let span = Span {
            began: tracer.now(),
            phases: Vec::new(),
            connection: peer.id,
            address: peer.addr,
            listener: listener.clone(),
            principal: shortened(peer.identity.principal.as_str(), NAME_BYTES_MAX),
            request_bytes: bytes,
            header: None,
            answer_bytes: None,
            partitions: Vec::new(),
            partitions_omitted: 0,
            error: None,
        };
        let phase = Some(Phase::Receive);
        Some(Recording(Arc::new(Shared {
            tracer: tracer.clone(),
            state: Mutex::new(State { span, phase }),
        })))
    }

    pub fn received(&self) {
        self.enter(Some(Phase::Handle));
    }

    pub fn set_header(&self, to: Responder, client_id: &str) {
        self.0.state.lock().span.header = Some(Header {
            api: to.key,
            version: to.version,
            correlation_id: to.correlation_id,
            client_id: shortened(client_id, NAME_BYTES_MAX),
        });
    }

    /// The time since this phase began was the wait of a quota.
    pub fn throttled(&self) {
        let phase = self.0.state.lock().phase.replace(Phase::Throttle);
        self.enter(phase);
    }

    pub fn produced(&self, image: &Image, response: &ProduceResponse) {
        for topic in &response.responses {
            for it in &topic.partition_responses {
                let (topic, error) = ((topic.topic_id, &*topic.name), ErrorCode(it.error_code));
                let offset = error.is_none().then_some(it.base_offset);
                self.add_partition(image, topic, it.index, offset, error);
            }
        }
    }

    /// A request has either the id or the name of a topic.
    pub fn add_partition(
        &self,
        image: &Image,
        (id, name): (Uuid, &str),
        index: i32,
        offset: Option<i64>,
        error: ErrorCode,
    ) {
        let span = &mut self.0.state.lock().span;
        if !error.is_none() {
            span.error.get_or_insert(error.name());
        }
        if span.partitions.len() == PARTITIONS_MAX {
            span.partitions_omitted += 1;
            return;
        }
        let topic = match image.topic_by_id(id) {
            Some(topic) => topic.name.to_string(),
            None if name.is_empty() => id.to_string(),
            None => shortened(name, NAME_BYTES_MAX),
        };
        span.partitions.push(SpanPartition {
            topic,
            index,
            offset,
            error,
        });
    }

    /// Returns the reply of the handler, and notes its outcome when that is known.
    pub fn follow(&self, reply: Reply) -> Reply {
        let later = |future: Pin<Box<dyn Future<Output = Outcome> + Send>>| {
            self.enter(Some(Phase::Wait));
            let recording = self.clone();
            Box::pin(async move {
                let outcome = future.await;
                recording.answered(&outcome);
                outcome
            })
        };
        match reply {
            Reply::Now(outcome) => {
                self.answered(&outcome);
                Reply::Now(outcome)
            }
            Reply::Later(future) => Reply::Later(later(future)),
            Reply::InTurn(future) => Reply::InTurn(later(future)),
        }
    }

    pub fn sent(&self) {
        self.enter(None);
    }

    fn answered(&self, outcome: &Outcome) {
        let has_answer = matches!(outcome, Outcome::Frame(_) | Outcome::Held(..));
        self.enter(has_answer.then_some(Phase::Send));
        let span = &mut self.0.state.lock().span;
        let error = match outcome {
            Outcome::Frame(answer) | Outcome::Held(answer, _) => {
                span.answer_bytes = Some(answer.iter().map(Bytes::len).sum());
                // The partitions have told their errors already.
                let header = span.header.as_ref().filter(|_| span.partitions.is_empty());
                let code = header.and_then(|it| self.0.tracer.error_in(it.api, it.version, answer));
                code.map(ErrorCode::name)
            }
            Outcome::Nothing => None,
            Outcome::Close(closing) => Some(closing.reason.label()),
        };
        span.error = span.error.or(error);
    }

    /// Ends the phase that is running.
    fn enter(&self, next: Option<Phase>) {
        let mut state = self.0.state.lock();
        if let Some(phase) = std::mem::replace(&mut state.phase, next) {
            state.span.phases.push((phase, self.0.tracer.now()));
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        let state = self.state.lock();
        let mut span = state.span.clone();
        if let Some(phase) = state.phase {
            span.phases.push((phase, self.tracer.now()));
            span.error.get_or_insert(UNANSWERED);
        }
        self.tracer.record(span);
    }
}

/// The start of a name that a client has chosen.
pub(super) fn shortened(name: &str, bytes_max: usize) -> String {
    name[..name.floor_char_boundary(bytes_max)].to_owned()
}
