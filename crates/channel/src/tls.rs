//! Byte streams with or without TLS.

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use env::{Connection, Env, Network};
use security::Principal;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf, ReadHalf, WriteHalf};

pub trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// It has no time limit. Its error is [`io::ErrorKind::PermissionDenied`] if a side does not accept
/// the other.
pub type Handshake<'a, T> = Pin<Box<dyn Future<Output = io::Result<T>> + Send + 'a>>;

/// The server's side of TLS.
pub trait TlsAcceptor: Debug + Send + Sync {
    /// Also returns who the client's certificate says it is.
    fn accept(&self, socket: Box<dyn Stream>) -> Handshake<'_, (Box<dyn Stream>, Principal)>;

    /// Whether clients without a certificate are refused.
    fn requires_certificate(&self) -> bool;

    /// When the first of the server's own certificates expires, in seconds since 1970.
    fn valid_until_seconds(&self) -> Option<u64>;
}

/// The client's side of TLS.
pub trait TlsConnector: Debug + Send + Sync {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        socket: Box<dyn Stream>,
    ) -> Handshake<'a, Box<dyn Stream>>;
}

/// One direction of a connection.
pub enum Half<P, T> {
    Plain(P),
    Tls(T),
}

type Socket<E> = <<E as Env>::Network as Network>::Connection;
pub type Reader<E> = Half<<Socket<E> as Connection>::Reader, ReadHalf<Box<dyn Stream>>>;
/// With TLS, bytes may stay in a buffer until a flush.
pub type Writer<E> = Half<<Socket<E> as Connection>::Writer, WriteHalf<Box<dyn Stream>>>;

pub(crate) async fn connect<E: Env>(
    socket: Socket<E>,
    host: &str,
    tls: Option<&dyn TlsConnector>,
) -> io::Result<(Reader<E>, Writer<E>)> {
    let (reader, writer) = socket.split();
    let Some(tls) = tls else {
        return Ok((Half::Plain(reader), Half::Plain(writer)));
    };
    let stream = tls
        .connect(host, Box::new(tokio::io::join(reader, writer)))
        .await?;
    let (reader, writer) = tokio::io::split(stream);
    Ok((Half::Tls(reader), Half::Tls(writer)))
}

macro_rules! either {
    ($half:ident.$method:ident($($argument:expr),*)) => {
        match $half.get_mut() {
            Half::Plain(it) => Pin::new(it).$method($($argument),*),
            Half::Tls(it) => Pin::new(it).$method($($argument),*),
        }
    };
}

impl<P: AsyncRead + Unpin, T: AsyncRead + Unpin> AsyncRead for Half<P, T> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match either!(self.poll_read(cx, buffer)) {
            // Most clients close TLS without a word. Frames have sizes, so a cut is noticed anyway.
            Poll::Ready(Err(error)) if error.kind() == io::ErrorKind::UnexpectedEof => {
                Poll::Ready(Ok(()))
            }
            other => other,
        }
    }
}

impl<P: AsyncWrite + Unpin, T: AsyncWrite + Unpin> AsyncWrite for Half<P, T> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        either!(self.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        either!(self.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self.poll_flush(cx))
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self.poll_shutdown(cx))
    }
}
