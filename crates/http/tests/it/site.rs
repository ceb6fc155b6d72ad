//! A server with a few routes, and a client that sends exactly the bytes that it is given.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::http::HeaderMap;
use axum::routing::{get, put};
use bytes::Bytes;
use env::Network as _;
use env_tokio::TokioSpawner;
use env_tokio::net::TokioNetwork;
use futures_util::{StreamExt as _, stream};
use ottla_http::{Counters, Hosts, Limits, Options, Peer, Server, Tls};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;

pub const NEVER: Duration = Duration::from_secs(3600);
pub const SOON: Duration = Duration::from_millis(50);
/// This is more than the buffers of two sockets hold.
pub const HUGE_BYTES: usize = 64 << 20;

/// No timeout fires, however slow the machine is.
pub fn patient() -> Limits {
    Limits {
        head_timeout: NEVER,
        request_timeout: NEVER,
        idle_timeout: NEVER,
        ..Limits::default()
    }
}

pub fn large_text() -> String {
    (0..20_000).map(|it| format!("line {it}\n")).collect()
}

pub struct Site {
    pub server: Server,
    pub counters: Arc<Counters>,
    /// `/wait` adds a permit when its handler begins.
    entered: Arc<Semaphore>,
    /// `/wait` responds when it gets a permit.
    pub released: Arc<Semaphore>,
}

impl Site {
    pub async fn start(limits: Limits) -> Site {
        Site::with_tls(limits, Tls::Off).await
    }

    pub async fn with_tls(limits: Limits, tls: Tls) -> Site {
        let [entered, released] = [0, 0].map(|it| Arc::new(Semaphore::new(it)));
        let gates = (entered.clone(), released.clone());
        let wait = || async move {
            gates.0.add_permits(1);
            gates.1.acquire().await.unwrap().forget();
            "released"
        };
        let who = |peer: Peer, headers: HeaderMap| async move {
            let host = ottla_http::host(&headers);
            let (address, is_encrypted, principal) =
                (peer.address, peer.is_encrypted, peer.principal);
            format!("{address} {is_encrypted} {principal} {host}")
        };
        let endless = || async {
            let first = stream::iter([Ok::<_, Infallible>(large_text())]);
            Body::from_stream(first.chain(stream::pending()))
        };
        let echo = |body: Bytes| async { body };
        let router = Router::new()
            .route("/probe", get(|| async { "ok" }))
            .route("/item", put(echo).delete(|| async { "deleted" }))
            .route("/large", get(|| async { large_text() }))
            .route("/huge", get(|| async { vec![0_u8; HUGE_BYTES] }))
            .route(
                "/cached",
                get(|| async { [("cache-control", "max-age=1")] }),
            )
            .route("/endless", get(endless))
            .route("/wait", get(wait))
            .route("/who", get(who));
        let listener = TokioNetwork::default().listen("127.0.0.1", 0).await;
        let spawner = TokioSpawner::new(tokio::runtime::Handle::current());
        let counters = Arc::<Counters>::default();
        let options = Options {
            hosts: Hosts::default().with_names(["example.org"]),
            limits,
            tls,
            counters: counters.clone(),
        };
        Site {
            server: ottla_http::serve(&spawner, listener.unwrap(), router, options),
            counters,
            entered,
            released,
        }
    }

    /// Opens a connection, and sends `bytes`.
    pub async fn send(&self, bytes: &str) -> Client {
        let stream = TcpStream::connect(self.server.address()).await.unwrap();
        let mut client = Client(BufReader::new(stream));
        client.send(bytes).await;
        client
    }

    pub async fn ask(&self, request: &str) -> Response {
        self.send(request).await.response().await
    }

    /// A connection whose handler is running.
    pub async fn waiting(&self) -> Client {
        let client = self.send(&request("GET /wait")).await;
        self.entered.acquire().await.unwrap().forget();
        client
    }
}

/// `line` is a method and a target.
pub fn request(line: &str) -> String {
    request_with(line, "", "")
}

/// Each of `headers` ends with a line break.
pub fn request_with(line: &str, headers: &str, body: &str) -> String {
    format!("{line} HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n{body}")
}

pub struct Client(pub BufReader<TcpStream>);

pub struct Response {
    pub status: u16,
    pub head: String,
    pub body: Vec<u8>,
}

impl Client {
    pub fn of(stream: std::net::TcpStream) -> Client {
        stream.set_nonblocking(true).unwrap();
        Client(BufReader::new(TcpStream::from_std(stream).unwrap()))
    }

    pub async fn send(&mut self, bytes: &str) {
        self.0.write_all(bytes.as_bytes()).await.unwrap();
    }

    pub async fn ask(&mut self, request: &str) -> Response {
        self.send(request).await;
        self.response().await
    }

    /// Reads a response up to its body.
    pub async fn head(&mut self) -> Response {
        let mut head = String::new();
        while self.0.read_line(&mut head).await.unwrap() > 2 {}
        Response {
            status: head[9..12].parse().unwrap(),
            head,
            body: Vec::new(),
        }
    }

    pub async fn response(&mut self) -> Response {
        let mut response = self.head().await;
        if let Some(length) = response.header("Content-Length") {
            response.body = self.bytes(length.parse().unwrap()).await;
        } else if response.header("Transfer-Encoding").is_some() {
            while let chunk @ [_, ..] = &self.chunk().await[..] {
                response.body.extend(chunk);
            }
        }
        response
    }

    pub async fn chunk(&mut self) -> Vec<u8> {
        let mut line = String::new();
        self.0.read_line(&mut line).await.unwrap();
        let length = usize::from_str_radix(line.trim(), 16).unwrap();
        let chunk = self.bytes(length).await;
        assert_eq!(self.bytes(2).await, b"\r\n");
        chunk
    }

    pub async fn bytes(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        self.0.read_exact(&mut bytes).await.unwrap();
        bytes
    }

    /// Waits until the server closes the connection. Returns how many bytes came before that.
    pub async fn closed(&mut self) -> usize {
        let mut rest = Vec::new();
        // A reset closes the connection, too.
        let _ = self.0.read_to_end(&mut rest).await;
        rest.len()
    }
}

impl Response {
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut lines = self.head.lines();
        lines.find_map(|it| it.strip_prefix(name)?.strip_prefix(": "))
    }

    pub fn text(&self) -> (u16, &str) {
        (self.status, str::from_utf8(&self.body).unwrap())
    }
}
