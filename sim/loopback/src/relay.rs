//! Passes the requests of clients to a node and its answers back, unless a hook wants something else.
//!
//! A node advertises the address of its relay to clients. Nodes reach each other directly, so no hook
//! gets their requests. The relay runs on the node's thread, so it pauses and crashes with the node.

use std::future::pending;
use std::io;
use std::time::Duration;

use broker::Limits;
use bytes::Bytes;
use env::{Connection, Either, Env as _, Listener, Network as _, race};
use env_tokio::TokioEnv;
use protocol::frame::SIZE_BYTES;
use protocol::{ApiKey, FetchRequest, Message as _, ProduceRequest, Reader, decode_request_header};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use types::ErrorCode;

use crate::first_batches::FirstBatches;
use crate::hooks::{Action, Hooks};
use crate::refusals;

#[derive(Clone)]
pub(crate) struct Relay {
    pub node_id: i32,
    /// Where clients connect.
    pub host: String,
    /// Where the node listens for clients.
    pub node_host: String,
    pub port: u16,
    pub hooks: Hooks,
}

/// What happens to one request.
struct Plan {
    is_forwarded: bool,
    /// False for a Produce request with `acks=0`.
    has_answer: bool,
    reply: Reply,
}

/// What the client gets.
enum Reply {
    Answer { delay: Duration },
    Instead(Vec<u8>),
    Close,
}

impl Relay {
    /// Listens, and serves in the background until the runtime ends.
    pub(crate) async fn start(self, env: &TokioEnv) -> io::Result<()> {
        let mut listener = env.network().listen(&self.host, self.port).await?;
        let env = env.clone();
        tokio::spawn(async move {
            loop {
                match listener.accept().await {
                    Ok(client) => drop(tokio::spawn(self.clone().serve(env.clone(), client))),
                    Err(_) => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        });
        Ok(())
    }

    /// An error closes both connections, which is all that client and node need to know.
    async fn serve(self, env: TokioEnv, client: impl Connection) -> io::Result<()> {
        let node = env.network().connect(&self.node_host, self.port).await?;
        let ((from_client, to_client), (from_node, to_node)) = (client.split(), node.split());
        let (plans, planned) = unbounded_channel();
        let requests = async {
            // The requests before the end still get their answers.
            let _ = self.pass_requests(from_client, to_node, plans).await;
            pending().await
        };
        match race(pass_answers(from_node, to_client, planned), requests).await {
            Either::First(end) | Either::Second(end) => end,
        }
    }

    async fn pass_requests(
        &self,
        from_client: impl AsyncRead + Unpin,
        mut to_node: impl AsyncWrite + Unpin,
        plans: UnboundedSender<Plan>,
    ) -> io::Result<()> {
        let mut from_client = BufReader::new(from_client);
        let bytes_max = Limits::default().request_bytes_max;
        let mut first_batches = FirstBatches::default();
        loop {
            let frame = read_frame(&mut from_client, bytes_max).await?;
            let plan = self.plan(&frame, &mut first_batches).unwrap_or(Plan {
                // The node knows what to do with a request that cannot be read.
                is_forwarded: true,
                has_answer: true,
                reply: Reply::Answer {
                    delay: Duration::ZERO,
                },
            });
            if plan.is_forwarded {
                to_node.write_all(&frame).await?;
            }
            let is_last = matches!(plan.reply, Reply::Close);
            plans.send(plan).map_err(|_| io::ErrorKind::BrokenPipe)?;
            if is_last {
                // A node that sees the end of its input may drop the requests that wait.
                pending::<()>().await;
            }
        }
    }

    fn plan(&self, frame: &Bytes, first_batches: &mut FirstBatches) -> Option<Plan> {
        let mut body = Reader::new(frame.slice(SIZE_BYTES..));
        let header = decode_request_header(&mut body).ok()?;
        let (api, version) = (header.api_key, header.api_version);
        let produce = match api {
            ApiKey::PRODUCE => Some(ProduceRequest::decode(&mut body, version).ok()?),
            _ => None,
        };
        let has_answer = produce.as_ref().is_none_or(|it| it.acks != 0);
        let is_in_session = api == ApiKey::FETCH
            && FetchRequest::decode(&mut body, version).ok()?.session_epoch > 0;
        let refusal = |error| match refusals::answer(frame, error).filter(|_| has_answer) {
            Some(answer) => Reply::Instead(answer),
            None => Reply::Close,
        };
        let answer = |delay| Reply::Answer { delay };
        let action = match &produce {
            // Each client sends such a request again, and knows that nothing was written.
            Some(it) if first_batches.would_overtake(it) => {
                Some(Action::Fail(ErrorCode::NOT_ENOUGH_REPLICAS))
            }
            _ => self.hooks.take(self.node_id, &header, is_in_session),
        };
        if let Some(request) = &produce {
            let comes_again = matches!(action, Some(Action::Fail(error)) if error.is_retriable());
            first_batches.note(request, comes_again);
        }
        let (is_forwarded, reply) = match action {
            None => (true, answer(Duration::ZERO)),
            Some(Action::Delay(delay)) => (true, answer(delay)),
            Some(Action::Fail(error)) => (false, refusal(error)),
            Some(Action::FailAfterEffect(error)) => (true, refusal(error)),
            Some(Action::LoseRequest) => (false, Reply::Close),
            Some(Action::LoseAnswer) => (true, Reply::Close),
        };
        Some(Plan {
            is_forwarded,
            has_answer,
            reply,
        })
    }
}

async fn pass_answers(
    from_node: impl AsyncRead + Unpin,
    mut to_client: impl AsyncWrite + Unpin,
    mut planned: UnboundedReceiver<Plan>,
) -> io::Result<()> {
    let mut from_node = BufReader::new(from_node);
    // The node shares this thread, so a plan is here before its answer. A node that is readable first has closed.
    while let Either::First(Some(plan)) = race(planned.recv(), from_node.fill_buf()).await {
        let answer = match plan.is_forwarded && plan.has_answer {
            true => read_frame(&mut from_node, usize::MAX).await?,
            false => Bytes::new(),
        };
        match plan.reply {
            Reply::Answer { delay } => {
                if !delay.is_zero() {
                    tokio::time::sleep(delay).await;
                }
                to_client.write_all(&answer).await?;
            }
            Reply::Instead(answer) => to_client.write_all(&answer).await?,
            Reply::Close => break,
        }
    }
    Ok(())
}

/// A frame with its size.
async fn read_frame(from: &mut (impl AsyncRead + Unpin), bytes_max: usize) -> io::Result<Bytes> {
    let size = from.read_u32().await?;
    if size as usize > bytes_max {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut frame = size.to_be_bytes().to_vec();
    match from.take(size.into()).read_to_end(&mut frame).await? == size as usize {
        true => Ok(frame.into()),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}
