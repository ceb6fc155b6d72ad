//! Time, tasks and TCP of turmoil.

use std::time::Duration;

use tokio::time::Instant;
use turmoil::net::TcpStream;
use turmoil::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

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

crate::tcp::network!(Turmoil, turmoil, TcpStream::into_split => (OwnedReadHalf, OwnedWriteHalf));
