//! HTTP/1.1 with GET and HEAD. A connection carries one request, and no body is read.
//!
//! Size, time and number of connections are limited. A new connection is always served: it displaces the
//! oldest one of the address that has most. So idle connections cannot make a probe fail.

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use env::{Connection as _, Env as _, Listener as _, Spawner as _, Task as _};
use env_tokio::TokioTask;
use env_tokio::net::{TokioConnection, TokioListener};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};

use super::{Http, TASK};

/// They count among the open files that neither logs nor clients get.
const CONNECTIONS_MAX: usize = 16;
const HEAD_BYTES_MAX: usize = 16 * 1024;
const HEADERS_MAX: usize = 64;
const HEAD_TIMEOUT: Duration = Duration::from_secs(5);
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(30);
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

const FIXED_HEADERS: &str = "Connection: close\r\n\
    Allow: GET, HEAD\r\n\
    Cache-Control: no-store\r\n\
    X-Content-Type-Options: nosniff\r\n\
    Content-Security-Policy: default-src 'self'; img-src data:; frame-ancestors 'none'\r\n";

pub(super) struct Request {
    pub peer: IpAddr,
    pub host: String,
    /// Without the query.
    pub path: String,
    pub wants_body: bool,
}

pub(super) struct Response {
    status: Status,
    content_type: &'static str,
    body: Bytes,
}

#[derive(Clone, Copy)]
pub(super) enum Status {
    Ok,
    BadRequest,
    Forbidden,
    NotFound,
    MethodNotAllowed,
    HeadTooLarge,
    Unavailable,
}

impl Status {
    fn line(self) -> &'static str {
        match self {
            Status::Ok => "200 OK",
            Status::BadRequest => "400 Bad Request",
            Status::Forbidden => "403 Forbidden",
            Status::NotFound => "404 Not Found",
            Status::MethodNotAllowed => "405 Method Not Allowed",
            Status::HeadTooLarge => "431 Request Header Fields Too Large",
            Status::Unavailable => "503 Service Unavailable",
        }
    }
}

impl Response {
    pub fn new(status: Status, content_type: &'static str, body: impl Into<Bytes>) -> Response {
        Response {
            status,
            content_type,
            body: body.into(),
        }
    }

    pub fn text(status: Status, line: &str) -> Response {
        Response::new(status, "text/plain; charset=utf-8", format!("{line}\n"))
    }

    /// The result of a check.
    pub fn check(has_passed: bool, body: &serde_json::Value) -> Response {
        let status = if has_passed {
            Status::Ok
        } else {
            Status::Unavailable
        };
        Response::new(status, "application/json", format!("{body}\n"))
    }
}

struct Open {
    peer: IpAddr,
    task: TokioTask,
    alive: Weak<()>,
}

pub(super) async fn accept_loop(http: Arc<Http>, mut listener: TokioListener) {
    let mut open: Vec<Open> = Vec::new();
    loop {
        let connection = match listener.accept().await {
            Ok(connection) => connection,
            Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
            Err(_) => {
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        open.retain(|it| it.alive.strong_count() > 0);
        if open.len() >= CONNECTIONS_MAX {
            let peers: Vec<_> = open.iter().map(|it| it.peer).collect();
            let Open { task, .. } = open.remove(to_displace(&peers));
            task.abort();
            task.ended().await;
        }
        let (peer, life) = (connection.peer_addr().ip(), Arc::new(()));
        let (alive, served) = (Arc::downgrade(&life), serve(http.clone(), connection));
        let task = http.env.spawner().spawn(TASK, async move {
            // Peers must not be able to fill the log with their failures.
            let _ = timeout(CONNECTION_TIMEOUT, served).await;
            drop(life);
        });
        open.push(Open { peer, task, alive });
    }
}

/// The first place of the most frequent address.
fn to_displace(peers: &[IpAddr]) -> usize {
    let count = |place: &usize| peers.iter().filter(|it| **it == peers[*place]).count();
    (0..peers.len()).rev().max_by_key(count).unwrap_or(0)
}

async fn serve(http: Arc<Http>, connection: TokioConnection) -> io::Result<()> {
    let peer = connection.peer_addr().ip();
    let (mut reader, mut writer) = connection.split();
    let (response, wants_body) = match timeout(HEAD_TIMEOUT, read_head(&mut reader, peer)).await?? {
        Ok(request) => (http.answer(&request).await, request.wants_body),
        Err(status) => (Response::text(status, status.line()), true),
    };
    let head = format!(
        "HTTP/1.1 {}\r\nContent-Type: {}\r\nContent-Length: {}\r\n{FIXED_HEADERS}\r\n",
        response.status.line(),
        response.content_type,
        response.body.len()
    );
    writer.write_all(head.as_bytes()).await?;
    if wants_body {
        writer.write_all(&response.body).await?;
    }
    drop((writer, response));
    // Closing with unread bytes resets the connection, and the peer could lose the response.
    let mut rest = reader.take(HEAD_BYTES_MAX as u64);
    tokio::io::copy(&mut rest, &mut tokio::io::sink())
        .await
        .map(drop)
}

async fn read_head(
    reader: &mut (impl AsyncRead + Unpin),
    peer: IpAddr,
) -> io::Result<Result<Request, Status>> {
    let (mut buffer, mut filled) = (vec![0; HEAD_BYTES_MAX], 0);
    while filled < HEAD_BYTES_MAX {
        match reader.read(&mut buffer[filled..]).await? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            bytes => filled += bytes,
        }
        if let Some(parsed) = parse(&buffer[..filled], peer).transpose() {
            return Ok(parsed);
        }
    }
    Ok(Err(Status::HeadTooLarge))
}

/// `None` if the head is not complete.
fn parse(bytes: &[u8], peer: IpAddr) -> Result<Option<Request>, Status> {
    let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
    let mut head = httparse::Request::new(&mut headers);
    if head.parse(bytes).or(Err(Status::BadRequest))?.is_partial() {
        return Ok(None);
    }
    let (Some(method @ ("GET" | "HEAD")), Some(target)) = (head.method, head.path) else {
        return Err(Status::MethodNotAllowed);
    };
    let host = head
        .headers
        .iter()
        .find(|it| it.name.eq_ignore_ascii_case("host"));
    Ok(Some(Request {
        peer,
        host: host
            .map(|it| String::from_utf8_lossy(it.value).into())
            .unwrap_or_default(),
        path: target
            .split_once('?')
            .map_or(target, |(path, _)| path)
            .to_owned(),
        wants_body: method == "GET",
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_displaces_its_own_oldest_connection() {
        assert_eq!(
            to_displace(&[1, 2, 3, 2].map(|it| IpAddr::from([10, 0, 0, it]))),
            1
        );
    }
}
