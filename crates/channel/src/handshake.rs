//! Runs the server's side of a TLS handshake on other threads.
//!
//! A signature takes up to milliseconds, and anybody can ask for one. A thousand clients that connect
//! together would otherwise stop all requests for a second (docs/internals/resource-limits.md).

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use env::Spawner;
use security::Principal;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::Notify;

use crate::tls::{Handshake, Stream, TlsAcceptor};

/// A step reads as long as bytes arrive, and nothing can interrupt it. A chain of certificates has at most 64 KiB.
const BYTES_MAX: u64 = 256 << 10;

/// Each step first waits for a `turn`, and keeps it until the step ends, even if this future is dropped.
///
/// # Errors
/// The handshake has failed, or a step got no turn.
pub async fn shake_hands<T: Send + 'static, F: Future<Output = io::Result<T>>>(
    spawner: &impl Spawner,
    tls: Arc<dyn TlsAcceptor>,
    reader: impl AsyncRead + Unpin + Send + 'static,
    writer: impl AsyncWrite + Unpin + Send + 'static,
    mut turn: impl FnMut() -> F,
) -> io::Result<(Box<dyn Stream>, Principal)> {
    let bytes_max = Arc::new(AtomicU64::new(BYTES_MAX));
    let reader = Limited {
        reader,
        bytes: 0,
        bytes_max: bytes_max.clone(),
    };
    let socket = Box::new(tokio::io::join(reader, writer));
    let mut state = State::Running(Box::pin(async move { tls.accept(socket).await }));
    let woken = Arc::new(Woken::default());
    loop {
        let (turn, waker) = (turn().await?, Waker::from(woken.clone()));
        let step = move || (state.step(&waker), turn);
        state = spawner.offload("handshake", step).await.0;
        if let State::Ended(result) = state {
            bytes_max.store(u64::MAX, Ordering::Relaxed);
            return result;
        }
        woken.0.notified().await;
    }
}

enum State {
    Running(Handshake<'static, (Box<dyn Stream>, Principal)>),
    Ended(io::Result<(Box<dyn Stream>, Principal)>),
}

impl State {
    fn step(mut self, waker: &Waker) -> State {
        if let State::Running(handshake) = &mut self
            && let Poll::Ready(result) = handshake.as_mut().poll(&mut Context::from_waker(waker))
        {
            return State::Ended(result);
        }
        self
    }
}

struct Limited<R> {
    reader: R,
    bytes: u64,
    bytes_max: Arc<AtomicU64>,
}

impl<R: AsyncRead + Unpin> AsyncRead for Limited<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.bytes > self.bytes_max.load(Ordering::Relaxed) {
            let why = format!("the client has sent more than {BYTES_MAX} bytes for it");
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, why)));
        }
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.reader).poll_read(cx, buffer);
        self.bytes += (buffer.filled().len() - before) as u64;
        polled
    }
}

#[derive(Default)]
struct Woken(Notify);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.notify_one();
    }
}
