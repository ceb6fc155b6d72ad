//! The task that owns the socket: it writes requests in order, gives each its response, and logs in again.

use std::io;
use std::sync::Arc;

use bytes::{Buf, Bytes, BytesMut};
use channel::{Channel, Credentials, Login, Progress};
use env::{Clock, Env, Spawner, race3, watch};
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};
use types::Mono;

use super::Link;
use super::frames::{Input, write_all};
use super::versions::{Handshake, agree};
use crate::any_env::AnyEnv;
use crate::options::ClientOptions;
use crate::{Error, Result};

/// Several frames are sent in one write of up to this size.
const WRITE_BYTES_MAX: usize = 256 * 1024;
/// The pause before a connection asks again for a token that it has not got.
const TOKEN_RETRY_MS: i64 = 1_000;

pub(super) struct Command {
    pub frames: Vec<Bytes>,
    pub correlation_id: i32,
    /// False for produce requests with acks=0. `answer` then gets no bytes, when the request is written.
    pub has_response: bool,
    pub answer: oneshot::Sender<Result<Bytes>>,
}

struct Waiting {
    correlation_id: i32,
    answer: oneshot::Sender<Result<Bytes>>,
}

/// Connects, logs in, agrees on the versions, and starts the task of the connection.
pub(super) fn open<'a>(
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
        _ => Error::closed(&peer, sent),
    };
    while let Ok(Waiting { answer, .. }) = waiting.try_recv() {
        // The caller may have stopped waiting.
        let _ = answer.send(Err(fail(true)));
    }
    while let Ok(command) = inbox.try_recv() {
        let _ = command.answer.send(Err(Error::closed(&peer, false)));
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
