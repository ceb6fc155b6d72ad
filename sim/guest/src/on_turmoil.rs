//! Time, tasks and TCP of turmoil.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use env::{Connection, Listener, Network};
use tokio::time::Instant;
use turmoil::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use turmoil::net::{TcpListener, TcpStream};

use crate::Host;

/// A host of turmoil.
#[derive(Clone, Copy, Debug)]
pub struct Turmoil {
    /// One moment, on the clock of this host and on that of the simulation.
    started: (Instant, Duration),
}

impl Turmoil {
    /// The host on which the caller runs.
    ///
    /// # Panics
    /// The caller does not run in a simulation.
    #[must_use]
    pub fn current() -> Turmoil {
        let elapsed = turmoil::sim_elapsed().expect("the caller runs in a simulation");
        Turmoil {
            started: (Instant::now(), elapsed),
        }
    }
}

impl Host for Turmoil {
    fn elapsed(&self) -> Duration {
        self.started.1 + self.started.0.elapsed()
    }

    fn sleep_until(&self, elapsed: Duration) -> impl Future<Output = ()> + Send + 'static {
        tokio::time::sleep_until(self.started.0 + elapsed.saturating_sub(self.started.1))
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::task::spawn_local(task);
    }
}

impl Network for Turmoil {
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
    type Reader = OwnedReadHalf;
    type Writer = OwnedWriteHalf;

    fn peer_addr(&self) -> SocketAddr {
        self.0.peer_addr().expect("it is connected")
    }

    fn local_addr(&self) -> SocketAddr {
        self.0.local_addr().expect("it is connected")
    }

    fn split(self) -> (Self::Reader, Self::Writer) {
        self.0.into_split()
    }
}
