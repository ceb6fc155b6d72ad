//! Time, tasks and TCP of madsim.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use env::{Connection, Listener, Network};
use madsim::net::{TcpListener, TcpStream};
use madsim::time::TimeHandle;
use tokio::io::{AsyncWrite, ReadHalf, WriteHalf};

use crate::Host;

/// The node of madsim on which the caller runs.
#[derive(Clone, Copy, Debug)]
pub struct Madsim;

impl Host for Madsim {
    fn elapsed(&self) -> Duration {
        TimeHandle::current().elapsed()
    }

    fn sleep_until(&self, elapsed: Duration) -> impl Future<Output = ()> + Send + 'static {
        madsim::time::sleep(elapsed.saturating_sub(self.elapsed()))
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        madsim::task::spawn(task);
    }
}

impl Network for Madsim {
    type Connection = Stream;
    type Listener = Socket;

    async fn listen(&self, _host: &str, port: u16) -> io::Result<Socket> {
        TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))
            .await
            .map(Socket)
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<Stream> {
        TcpStream::connect((host, port)).await.map(Stream)
    }
}

pub struct Socket(TcpListener);

impl Listener for Socket {
    type Connection = Stream;

    async fn accept(&mut self) -> io::Result<Stream> {
        self.0.accept().await.map(|(stream, _)| Stream(stream))
    }

    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr().expect("it is bound")
    }
}

pub struct Stream(TcpStream);

impl Connection for Stream {
    type Reader = ReadHalf<TcpStream>;
    type Writer = Flushing;

    fn peer_addr(&self) -> SocketAddr {
        self.0.peer_addr().expect("it is connected")
    }

    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr().expect("it is connected")
    }

    fn split(self) -> (Self::Reader, Self::Writer) {
        let (reader, writer) = tokio::io::split(self.0);
        (reader, Flushing(writer))
    }
}

/// Flushes every write, because madsim sends nothing before a flush.
pub struct Flushing(WriteHalf<TcpStream>);

impl AsyncWrite for Flushing {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.0).poll_write(context, bytes))?;
        // A flush of madsim never waits.
        Pin::new(&mut self.0)
            .poll_flush(context)
            .map_ok(|()| written)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
