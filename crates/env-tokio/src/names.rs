//! Connects to a host by its name, also while DNS is slow or down (docs/internals/resource-limits.md).
//!
//! A dead name server delays each lookup by five seconds, and a node gives up on a connection sooner.
//! So a lookup outlives its caller, and later callers can use its addresses.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use env::{Either, Mutex, race};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

/// How long a lookup or an address has before the next way is tried beside it (RFC 8305).
const HEAD_START: Duration = Duration::from_millis(250);
/// Beyond so many names, all are forgotten.
const NAMES_MAX: usize = 4_096;

type LookUp = dyn Fn(&str, u16) -> io::Result<Vec<SocketAddr>> + Send + Sync;

pub(crate) struct Names {
    look_up: Arc<LookUp>,
    known: Mutex<BTreeMap<(String, u16), watch::Sender<Name>>>,
}

#[derive(Default)]
struct Name {
    /// The last answer. It is empty if the name does not exist.
    addresses: Vec<SocketAddr>,
    /// Why the last lookup failed.
    error: Option<io::Error>,
    is_looking: bool,
}

impl Default for Names {
    fn default() -> Names {
        Names {
            look_up: Arc::new(|host, port| Ok((host, port).to_socket_addrs()?.collect())),
            known: Mutex::default(),
        }
    }
}

impl std::fmt::Debug for Names {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Names").finish_non_exhaustive()
    }
}

impl Names {
    /// An error is never that of an old address: nodes take a refused connection for a dead process.
    pub async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let name = self.refresh(host, port);
        let mut by_old_addresses = pin!(async {
            let _ = timeout(HEAD_START, answer(name.clone())).await;
            let addresses = name.borrow().addresses.clone();
            connect_to_any(addresses).await
        });
        let mut fresh = pin!(answer(name.clone()));
        match race(&mut fresh, &mut by_old_addresses).await {
            Either::First(Ok(addresses)) => connect_to_any(addresses).await,
            Either::First(Err(error)) => by_old_addresses.await.map_err(|_| error),
            Either::Second(Ok(stream)) => Ok(stream),
            Either::Second(Err(_)) => connect_to_any(fresh.await?).await,
        }
    }

    /// Starts a lookup, unless one is under way.
    fn refresh(&self, host: &str, port: u16) -> watch::Receiver<Name> {
        let mut known = self.known.lock();
        if known.len() > NAMES_MAX {
            known.clear();
        }
        let name = known.entry((host.to_owned(), port)).or_default();
        if name.send_if_modified(|it| !std::mem::replace(&mut it.is_looking, true)) {
            let (name, host, look_up) = (name.clone(), host.to_owned(), self.look_up.clone());
            tokio::task::spawn_blocking(move || {
                let result = look_up(&host, port);
                name.send_modify(|it| it.update(result));
            });
        }
        name.subscribe()
    }
}

impl Name {
    fn update(&mut self, result: io::Result<Vec<SocketAddr>>) {
        self.is_looking = false;
        (self.addresses, self.error) = match result {
            Ok(addresses) => (addresses, None),
            Err(error) if is_unknown_name(&error) => (Vec::new(), Some(error)),
            Err(error) => (std::mem::take(&mut self.addresses), Some(error)),
        };
    }
}

/// The standard library has only the texts of `EAI_NONAME` and `EAI_NODATA`. These are from glibc and musl.
fn is_unknown_name(error: &io::Error) -> bool {
    let (text, parts) = (
        error.to_string(),
        [
            "not known",
            "No address",
            "does not resolve",
            "no usable address",
        ],
    );
    parts.iter().any(|it| text.contains(it))
}

/// Waits for the end of the lookup.
async fn answer(mut name: watch::Receiver<Name>) -> io::Result<Vec<SocketAddr>> {
    // The next lookup can begin before this task runs, so any change counts.
    if name.borrow().is_looking {
        name.changed().await.map_err(io::Error::other)?;
    }
    let name = name.borrow();
    match &name.error {
        Some(error) => Err(io::Error::new(error.kind(), error.to_string())),
        None => Ok(name.addresses.clone()),
    }
}

/// Tries the addresses in their order. One that never answers does not hide the others.
async fn connect_to_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let (mut addresses, mut attempts) = (addresses.into_iter(), FuturesUnordered::new());
    let mut last = io::Error::new(io::ErrorKind::NotFound, "the name has no address");
    loop {
        attempts.extend(addresses.next().map(TcpStream::connect));
        match race(attempts.next(), sleep(HEAD_START)).await {
            Either::First(Some(Ok(stream))) => return Ok(stream),
            Either::First(Some(Err(error))) => last = error,
            Either::First(None) => return Err(last),
            Either::Second(()) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use futures_util::FutureExt;
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;

    /// Each lookup waits until the test sends its answer.
    fn names() -> (Names, mpsc::Sender<io::Result<Vec<SocketAddr>>>) {
        let (server, answers) = mpsc::channel();
        let answers = Mutex::new(answers);
        let names = Names {
            look_up: Arc::new(move |_, _| answers.lock().recv().map_err(io::Error::other)?),
            known: Mutex::default(),
        };
        (names, server)
    }

    /// It refuses connections until it listens.
    fn bound() -> (TcpSocket, SocketAddr) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap();
        (socket, address)
    }

    fn listening(backlog: u32) -> (TcpListener, SocketAddr) {
        let (socket, address) = bound();
        (socket.listen(backlog).unwrap(), address)
    }

    async fn peer(names: &Names) -> io::Result<SocketAddr> {
        names.connect("node", 1).await?.peer_addr()
    }

    #[tokio::test]
    async fn a_late_answer_serves_later_callers_until_the_name_is_gone() {
        let ((names, server), (_listener, address)) = (names(), listening(8));
        let end_lookup = |result| {
            let name = names.refresh("node", 1);
            server.send(result).unwrap();
            answer(name)
        };
        assert!(peer(&names).now_or_never().is_none());
        end_lookup(Ok(vec![address])).await.unwrap();
        assert_eq!(peer(&names).await.unwrap(), address, "its own lookup hangs");
        let mut connecting = pin!(peer(&names));
        assert!(connecting.as_mut().now_or_never().is_none());
        end_lookup(Err(io::Error::other("Try again")))
            .await
            .unwrap_err();
        assert_eq!(connecting.await.unwrap(), address);

        let mut name = Name::default();
        name.update(Ok(vec![address]));
        name.update(Err(io::Error::other("Name or service not known")));
        assert_eq!(name.addresses, []);
    }

    #[tokio::test]
    async fn only_a_current_address_can_refuse() {
        let ((names, server), (_old, old), (_new, new)) = (names(), bound(), listening(8));
        let error = async || peer(&names).await.unwrap_err().kind();
        server.send(Ok(vec![old])).unwrap();
        assert_eq!(error().await, io::ErrorKind::ConnectionRefused);
        server.send(Err(io::Error::other("Try again"))).unwrap();
        assert_eq!(error().await, io::ErrorKind::Other);
        let mut connecting = pin!(peer(&names));
        assert!(timeout(2 * HEAD_START, &mut connecting).await.is_err());
        server.send(Ok(vec![new])).unwrap();
        assert_eq!(connecting.await.unwrap(), new);
    }

    #[tokio::test]
    async fn a_silent_address_does_not_hide_the_next() {
        let ((_full, silent), (_open, open)) = (listening(1), listening(8));
        // Linux drops further handshakes when the backlog is exceeded.
        let _backlog = [
            TcpStream::connect(silent).await,
            TcpStream::connect(silent).await,
        ];
        let stream = timeout(Duration::from_secs(60), connect_to_any(vec![silent, open])).await;
        assert!(stream.unwrap().is_ok());
    }
}
