//! A connection to a broker.
//!
//! A task owns the socket and sends whole frames, so callers can cancel a request at any time. The
//! broker answers in the order of the requests. If a request times out, the connection is closed,
//! because the answers behind it would be late, too. All open requests then fail with
//! [`Error::Closed`] and `sent: true`.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::marker::PhantomData;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use channel::{Channel, Credentials, Login, Progress};
use env::watch;
use env::{Clock, Either, Env, Spawner, race, race3};
use futures_util::future::BoxFuture;
use protocol::api_versions_response::ApiVersion;
use protocol::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, Message, Reader, Request, Str,
    decode_response, decode_response_header, encode_request, response_header_version,
};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use types::{ErrorCode, Mono, knob};

use crate::any_env::AnyEnv;
use crate::options::ClientOptions;
use crate::{Error, Result};

/// The first version of ApiVersions that is tried. Brokers since Kafka 3.8 support it. Older ones
/// answer with the versions that they support.
const API_VERSIONS_FIRST: i16 = 4;
/// Several frames are sent in one write of up to this size.
const WRITE_BYTES_MAX: usize = 256 * 1024;
/// The memory for a whole response is reserved only after so much of it has arrived.
const TRUSTED_BYTES: usize = 64 * 1024;
/// The pause before a connection asks again for a token that it has not got.
const TOKEN_RETRY_MS: i64 = 1_000;
/// How a listener with TLS begins its answer to a request in plain text.
const TLS_ALERT: [u8; 2] = [21, 3];

/// Clones share the connection. It closes when the last one is dropped.
#[derive(Debug)]
pub struct Connection<E: Env> {
    shared: Arc<Shared<E>>,
}

impl<E: Env> Clone for Connection<E> {
    fn clone(&self) -> Self {
        Connection {
            shared: self.shared.clone(),
        }
    }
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

/// The APIs and features that a broker supports.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    ranges: BTreeMap<ApiKey, (i16, i16)>,
    features: BTreeMap<String, i16>,
    supported_features: BTreeMap<String, i16>,
}

impl Versions {
    fn new(response: &ApiVersionsResponse) -> Versions {
        let range = |v: &ApiVersion| (ApiKey(v.api_key), (v.min_version, v.max_version));
        Versions {
            ranges: response.api_keys.iter().map(range).collect(),
            features: response
                .finalized_features
                .iter()
                .map(|f| (f.name.to_string(), f.max_version_level))
                .collect(),
            supported_features: (response.supported_features.iter())
                .map(|it| (it.name.to_string(), it.max_version))
                .collect(),
        }
    }

    /// The first and last supported version of `api`.
    #[must_use]
    pub fn range(&self, api: ApiKey) -> Option<(i16, i16)> {
        self.ranges.get(&api).copied()
    }

    /// All supported APIs with their first and last version.
    pub fn ranges(&self) -> impl Iterator<Item = (ApiKey, (i16, i16))> + '_ {
        self.ranges.iter().map(|(key, range)| (*key, *range))
    }

    /// The finalized features of the cluster.
    #[must_use]
    pub fn features(&self) -> &BTreeMap<String, i16> {
        &self.features
    }

    /// Whether the broker supports a feature, even if its cluster does not use that yet.
    #[must_use]
    pub fn supports_feature(&self, name: &str) -> bool {
        self.supported_features.contains_key(name)
    }

    /// The highest level of a feature that the broker supports.
    #[must_use]
    pub fn supported_level(&self, name: &str) -> i16 {
        self.supported_features.get(name).copied().unwrap_or(0)
    }

    /// The highest version up to `max` that client and broker support.
    fn common<R: Request>(&self, max: i16) -> Option<i16> {
        let (low, high) = self.range(R::KEY)?;
        let ours = R::KEY.info()?.stable_versions();
        let version = high.min(ours.1).min(max);
        (version >= low.max(ours.0)).then_some(version)
    }
}

/// The simulator also runs this client as an older one, back to the versions of Kafka 2.5.
fn newest_version(api: ApiKey) -> i16 {
    const ANY: i16 = i16::MAX;
    match api {
        ApiKey::PRODUCE => knob!("clients' version of Produce": ANY, 8..=12),
        ApiKey::FETCH => knob!("clients' version of Fetch": ANY, 11..=17),
        ApiKey::LIST_OFFSETS => knob!("clients' version of ListOffsets": ANY, 5..=9),
        ApiKey::OFFSET_COMMIT => knob!("clients' version of OffsetCommit": ANY, 8..=9),
        ApiKey::OFFSET_FETCH => knob!("clients' version of OffsetFetch": ANY, 7..=9),
        ApiKey::FIND_COORDINATOR => knob!("clients' version of FindCoordinator": ANY, 3..=5),
        ApiKey::JOIN_GROUP => knob!("clients' version of JoinGroup": ANY, 7..=8),
        ApiKey::INIT_PRODUCER_ID => knob!("clients' version of InitProducerId": ANY, 3..=4),
        _ => ANY,
    }
}

struct Command {
    frames: Vec<Bytes>,
    correlation_id: i32,
    /// False for produce requests with acks=0. `answer` then gets no bytes, when the request is written.
    has_response: bool,
    answer: oneshot::Sender<Result<Bytes>>,
}

struct Waiting {
    correlation_id: i32,
    answer: oneshot::Sender<Result<Bytes>>,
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
            Either::First(Err(_)) => Err(closed(peer, true)),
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

/// Connects, logs in, agrees on the versions, and starts the task of the connection.
fn open<'a>(
    env: AnyEnv,
    options: &'a ClientOptions,
    host: &'a str,
    port: u16,
    peer: &'a str,
) -> BoxFuture<'a, Result<Link>> {
    Box::pin(async move {
        let io = |e: io::Error| match (e.kind(), e.raw_os_error()) {
            (io::ErrorKind::PermissionDenied, None) => Error::Denied {
                peer: peer.to_owned(),
                why: e.to_string(),
            },
            (io::ErrorKind::InvalidData, _) => Error::protocol(peer, e.to_string()),
            _ => Error::io(format!("cannot connect to {peer}"), &e, false),
        };
        let dialled = options.security.dial(&env, host, port, &options.client_id);
        let Channel {
            mut reader,
            mut writer,
            login_due,
        } = dialled.await.map_err(io)?;
        let session = Session {
            env: env.clone(),
            client_id: options.client_id.clone(),
            next_login: login_due.zip(options.security.sasl.clone()),
        };
        let mut input = Input::new(options.response_bytes_max);
        let versions = agree(&mut reader, &mut writer, &mut input, &options.client_id)
            .await
            .map_err(|error| match error {
                Handshake::Io(error) => io(error),
                Handshake::Protocol(detail) => Error::protocol(peer, detail),
            })?;
        let (commands, inbox) = mpsc::unbounded_channel();
        let (give_up, given_up) = watch::channel(false);
        env.spawner().spawn(
            "client connection",
            run(
                reader,
                writer,
                session,
                input,
                inbox,
                given_up,
                peer.to_owned(),
            ),
        );
        Ok(Link {
            peer: peer.to_owned(),
            client_id: options.client_id.clone(),
            commands,
            give_up,
            versions,
        })
    })
}

fn closed(peer: &str, sent: bool) -> Error {
    Error::Closed {
        peer: peer.to_owned(),
        sent,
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
            return Err(closed(self.peer(), false));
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
        sent.map_err(|_| closed(self.peer(), false))?;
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

/// Received bytes.
struct Input {
    buffer: BytesMut,
    frame_bytes_max: usize,
}

impl Input {
    fn new(frame_bytes_max: usize) -> Input {
        Input {
            buffer: BytesMut::new(),
            frame_bytes_max,
        }
    }

    /// Reads the next frame, without its size. Can be cancelled and called again.
    async fn frame(&mut self, reader: &mut (impl AsyncRead + Unpin)) -> io::Result<Bytes> {
        loop {
            let mut missing = 4usize.saturating_sub(self.buffer.len());
            if missing == 0 {
                let size = (&self.buffer[..4]).get_i32();
                let size = usize::try_from(size).ok();
                let Some(size) = size.filter(|s| (4..=self.frame_bytes_max).contains(s)) else {
                    let why = match [self.buffer[0], self.buffer[1]] {
                        TLS_ALERT => "this listener speaks TLS",
                        _ => "the response has an invalid size",
                    };
                    return Err(io::Error::new(io::ErrorKind::InvalidData, why));
                };
                if self.buffer.len() >= 4 + size {
                    self.buffer.advance(4);
                    return Ok(self.buffer.split_to(size).freeze());
                }
                missing = 4 + size - self.buffer.len();
            }
            // Growing step by step would copy a large response several times.
            let wanted = match self.buffer.len() < TRUSTED_BYTES {
                true => missing.clamp(16 * 1024, TRUSTED_BYTES),
                false => missing,
            };
            self.buffer.reserve(wanted);
            if reader.read_buf(&mut self.buffer).await? == 0 {
                let text = "the broker closed the connection";
                return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
            }
        }
    }
}

enum Handshake {
    Io(io::Error),
    Protocol(String),
}

impl From<io::Error> for Handshake {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::InvalidData => Handshake::Protocol(error.to_string()),
            _ => Handshake::Io(error),
        }
    }
}

/// Asks for the supported versions. If the broker does not know the version of this request, it
/// answers in version 0 (KIP-511).
async fn agree(
    reader: &mut (impl AsyncRead + Unpin),
    writer: &mut (impl AsyncWrite + Unpin),
    input: &mut Input,
    client_id: &str,
) -> std::result::Result<Versions, Handshake> {
    let mut version = API_VERSIONS_FIRST;
    loop {
        let request = ApiVersionsRequest {
            client_software_name: Str::from_static("ottla"),
            client_software_version: Str::from_static(env!("CARGO_PKG_VERSION")),
            ..ApiVersionsRequest::default()
        };
        let protocol = |e: &dyn std::fmt::Display| Handshake::Protocol(e.to_string());
        let frames = encode_request(-1, Some(client_id), &request, version)
            .map_err(|e| Handshake::Protocol(e.to_string()))?;
        write_all(writer, frames.into_iter().collect()).await?;
        let frame = input.frame(reader).await?;
        let mut r = Reader::new(frame.clone());
        let header = response_header_version(ApiKey::API_VERSIONS, version);
        decode_response_header(&mut r, header).map_err(|e| protocol(&e))?;
        let code = ErrorCode(Reader::new(r.rest()).i16().map_err(|e| protocol(&e))?);
        let refused = code == ErrorCode::UNSUPPORTED_VERSION;
        let body_version = if refused { 0 } else { version };
        let response =
            ApiVersionsResponse::decode(&mut r, body_version).map_err(|e| protocol(&e))?;
        let versions = Versions::new(&response);
        if !refused {
            if !code.is_none() {
                return Err(Handshake::Protocol(format!("ApiVersions failed: {code}")));
            }
            return Ok(versions);
        }
        let theirs = versions.range(ApiKey::API_VERSIONS).map_or(0, |r| r.1);
        if version == 0 || theirs >= version || theirs < 0 {
            return Err(Handshake::Protocol(format!(
                "ApiVersions {version} was refused, {theirs} offered"
            )));
        }
        version = theirs;
    }
}

async fn run<R, W>(
    mut reader: R,
    mut writer: W,
    session: Session,
    mut input: Input,
    mut inbox: mpsc::UnboundedReceiver<Command>,
    mut given_up: watch::Receiver<bool>,
    peer: String,
) where
    R: AsyncRead + Unpin + Send,
    W: AsyncWrite + Unpin + Send,
{
    let (queue, mut waiting) = mpsc::unbounded_channel();
    let ended = {
        let write = write_loop(&mut writer, session, &mut inbox, queue);
        let read = read_loop(&mut reader, &mut input, &mut waiting);
        let stop = async {
            if given_up.wait_for(|stop| *stop).await.is_err() {
                // All handles were dropped. The write loop sends what is left and ends.
                std::future::pending::<()>().await;
            }
        };
        match race3(write, read, stop).await {
            env::Either3::First(result) => result,
            env::Either3::Second(error) => Err(error),
            env::Either3::Third(()) => Ok(()),
        }
    };
    if let Err(error) = &ended {
        tracing::debug!(peer, %error, "client connection ended");
    }
    inbox.close();
    let fail = |sent| match &ended {
        Err(e) if e.kind() != io::ErrorKind::UnexpectedEof => {
            if e.kind() == io::ErrorKind::InvalidData {
                Error::protocol(&peer, e.to_string())
            } else {
                Error::io(format!("the connection to {peer} broke"), e, sent)
            }
        }
        _ => closed(&peer, sent),
    };
    while let Ok(Waiting { answer, .. }) = waiting.try_recv() {
        // The caller may have stopped waiting.
        let _ = answer.send(Err(fail(true)));
    }
    while let Ok(command) = inbox.try_recv() {
        let _ = command.answer.send(Err(closed(&peer, false)));
    }
}

/// Logs in again before the broker ends the session (KIP-368).
struct Session {
    env: AnyEnv,
    client_id: String,
    next_login: Option<(Mono, Arc<Credentials>)>,
}

impl Session {
    async fn renew(
        &mut self,
        writer: &mut (impl AsyncWrite + Unpin),
        queue: &mpsc::UnboundedSender<Waiting>,
    ) -> io::Result<()> {
        let Some((_, credentials)) = self
            .next_login
            .take_if(|(due, _)| *due <= self.env.clock().mono())
        else {
            return Ok(());
        };
        let mut login = credentials.login(&self.env, &self.client_id);
        if let Err(error) = login.fetch_token().await {
            // The session has some time left.
            tracing::warn!(%error, "cannot log in again; trying again");
            let due = self.env.clock().mono().after_ms(TOKEN_RETRY_MS);
            self.next_login = Some((due, credentials));
            return Ok(());
        }
        let mut progress = login.begin()?;
        let due = loop {
            let frames = match progress {
                Progress::Send(frames) => frames,
                Progress::Done(due) => break due,
            };
            let (answer, answered) = oneshot::channel();
            let _ = queue.send(Waiting {
                correlation_id: Login::CORRELATION_ID,
                answer,
            });
            write_all(writer, frames.into()).await?;
            let frame = answered.await.map_err(io::Error::other)?;
            progress = login.receive(frame.map_err(io::Error::other)?)?;
        };
        self.next_login = due.zip(Some(credentials));
        Ok(())
    }
}

/// Sends requests in order. Ends when all handles are dropped.
async fn write_loop(
    writer: &mut (impl AsyncWrite + Unpin),
    mut session: Session,
    inbox: &mut mpsc::UnboundedReceiver<Command>,
    queue: mpsc::UnboundedSender<Waiting>,
) -> io::Result<()> {
    let mut next_correlation_id = 0i32;
    while let Some(first) = inbox.recv().await {
        session.renew(writer, &queue).await?;
        let mut chunks = std::collections::VecDeque::new();
        let (mut bytes, mut unanswered) = (0, Vec::new());
        let mut command = Some(first);
        while let Some(mut taken) = command {
            taken.correlation_id = next_correlation_id;
            next_correlation_id = next_correlation_id.wrapping_add(1) & i32::MAX;
            set_correlation_id(&mut taken.frames, taken.correlation_id);
            let answer = taken.answer;
            if taken.has_response {
                let correlation_id = taken.correlation_id;
                // From now on the request counts as sent.
                let _ = queue.send(Waiting {
                    correlation_id,
                    answer,
                });
            } else {
                unanswered.push(answer);
            }
            bytes += taken.frames.iter().map(Bytes::len).sum::<usize>();
            chunks.extend(taken.frames);
            command = if bytes < WRITE_BYTES_MAX {
                inbox.try_recv().ok()
            } else {
                None
            };
        }
        write_all(writer, chunks).await?;
        for written in unanswered {
            let _ = written.send(Ok(Bytes::new()));
        }
    }
    Ok(())
}

/// Writes the correlation id into an encoded request. It comes after size (i32), API key (i16) and
/// version (i16).
fn set_correlation_id(frames: &mut [Bytes], id: i32) {
    let first = frames.first_mut().expect("a request has a first chunk");
    let mut head = BytesMut::from(std::mem::take(first));
    head[8..12].copy_from_slice(&id.to_be_bytes());
    *first = head.freeze();
}

async fn write_all(
    writer: &mut (impl AsyncWrite + Unpin),
    mut chunks: std::collections::VecDeque<Bytes>,
) -> io::Result<()> {
    while !chunks.is_empty() {
        let mut written = {
            let slices: Vec<IoSlice<'_>> =
                chunks.iter().take(64).map(|c| IoSlice::new(c)).collect();
            writer.write_vectored(&slices).await?
        };
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        while let Some(chunk) = chunks.front_mut() {
            if chunk.len() > written {
                chunk.advance(written);
                break;
            }
            written -= chunk.len();
            chunks.pop_front();
        }
    }
    writer.flush().await
}

/// Assigns responses to requests, which have the same order. Ends with the connection.
async fn read_loop(
    reader: &mut (impl AsyncRead + Unpin),
    input: &mut Input,
    waiting: &mut mpsc::UnboundedReceiver<Waiting>,
) -> io::Error {
    loop {
        let frame = match input.frame(reader).await {
            Ok(frame) => frame,
            Err(error) => return error,
        };
        let Ok(next) = waiting.try_recv() else {
            return io::Error::new(
                io::ErrorKind::InvalidData,
                "the broker sent a response without a request",
            );
        };
        // `Input::frame` checks that a frame has at least four bytes.
        let id = (&frame[..4]).get_i32();
        let answer = if id == next.correlation_id {
            Ok(frame)
        } else {
            let text = format!("response {id} arrived instead of {}", next.correlation_id);
            let _ = next.answer.send(Err(Error::protocol("the broker", &text)));
            return io::Error::new(io::ErrorKind::InvalidData, text);
        };
        // The caller may have stopped waiting.
        let _ = next.answer.send(answer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll_now<F: Future>(future: F) -> Option<F::Output> {
        use std::task::{Context, Poll, Waker};
        let mut future = std::pin::pin!(future);
        match future
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()))
        {
            Poll::Ready(value) => Some(value),
            Poll::Pending => None,
        }
    }

    #[test]
    fn frames_are_cut_out_however_they_come() {
        let (mut near, mut far) = tokio::io::duplex(64);
        let mut input = Input::new(100);
        poll_now(far.write_all(b"\x00\x00\x00\x05hel"))
            .unwrap()
            .unwrap();
        assert!(poll_now(input.frame(&mut near)).is_none());
        poll_now(far.write_all(b"lo\x00\x00\x00\x04four\x00\x00"))
            .unwrap()
            .unwrap();
        assert_eq!(poll_now(input.frame(&mut near)).unwrap().unwrap(), "hello");
        assert_eq!(poll_now(input.frame(&mut near)).unwrap().unwrap(), "four");
        drop(far);
        let error = poll_now(input.frame(&mut near)).unwrap().unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn sizes_are_bounded_before_anything_is_read() {
        for size in [101i32, 3, 0, -1, i32::MAX, i32::MIN] {
            let mut bytes: &[u8] = &size.to_be_bytes();
            let error = poll_now(Input::new(100).frame(&mut bytes))
                .unwrap()
                .unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{size}");
        }
    }

    #[test]
    fn the_common_version_is_the_highest_of_both() {
        let api = |api_key, min_version, max_version| ApiVersion {
            api_key,
            min_version,
            max_version,
        };
        let response = ApiVersionsResponse {
            api_keys: vec![api(3, 0, 9), api(0, 50, 60), api(22, 0, 6)],
            ..ApiVersionsResponse::default()
        };
        let versions = Versions::new(&response);
        assert_eq!(
            versions.common::<protocol::MetadataRequest>(i16::MAX),
            Some(9)
        );
        assert_eq!(versions.common::<protocol::MetadataRequest>(4), Some(4));
        assert_eq!(versions.common::<protocol::ProduceRequest>(i16::MAX), None);
        assert_eq!(versions.common::<protocol::FetchRequest>(i16::MAX), None);
        // Version 6 can still change, so it is not used even if the broker offers it.
        assert_eq!(
            versions.common::<protocol::InitProducerIdRequest>(i16::MAX),
            Some(5)
        );
    }
}
