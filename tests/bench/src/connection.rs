//! A connection with one request in flight, for workloads whose next request depends on the last answer.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use protocol::{FindCoordinatorRequest, Request, Str, decode_response, encode_request};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use types::ErrorCode;

use crate::admin::PATIENCE;
use crate::peer::Peer;

/// Clients wait 20 ms or more. That would measure the client.
const BACKOFF: Duration = Duration::from_millis(1);

#[derive(Clone, Copy)]
pub(crate) enum Coordinator {
    Group = 0,
    Transaction = 1,
}

pub(crate) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(crate) async fn to(address: SocketAddr) -> Result<Connection> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Connection(BufReader::new(stream)))
    }

    pub(crate) async fn to_coordinator(
        peer: &Peer,
        kind: Coordinator,
        key: &Str,
    ) -> Result<Connection> {
        let request = FindCoordinatorRequest {
            key: key.clone(),
            key_type: kind as i8,
            ..Default::default()
        };
        let mut any = Connection::to(peer.leader(0)).await?;
        let found = any.call(&request, 3, |it| it.error_code).await?;
        Connection::to(peer.leader((found.node_id - 1).max(0))).await
    }

    /// Repeats the request while `error` finds an error that passes.
    pub(crate) async fn call<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        error: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response> {
        let frame = encode_request(1, Some("ottla-bench"), request, version)?.concat();
        let (name, started) = (std::any::type_name::<R>(), Instant::now());
        loop {
            let answer = tokio::time::timeout(PATIENCE, self.exchange(&frame));
            let (_, response) = decode_response::<R>(answer.await.context(name)??, version)?;
            match ErrorCode(error(&response)) {
                ErrorCode::NONE => return Ok(response),
                error if error.is_retriable() && started.elapsed() < PATIENCE => {
                    tokio::time::sleep(BACKOFF).await
                }
                error => bail!("{name}: {error}"),
            }
        }
    }

    async fn exchange(&mut self, frame: &[u8]) -> Result<Bytes> {
        self.0.write_all(frame).await?;
        let mut answer = vec![0; usize::try_from(self.0.read_i32().await?)?];
        self.0.read_exact(&mut answer).await?;
        Ok(Bytes::from(answer))
    }
}
