//! Time, tasks and TCP of madsim.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use madsim::net::TcpStream;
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

crate::tcp::network!(Madsim, madsim, split => (ReadHalf<TcpStream>, Flushing));

fn split(stream: TcpStream) -> (ReadHalf<TcpStream>, Flushing) {
    let (reader, writer) = tokio::io::split(stream);
    (reader, Flushing(writer))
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
