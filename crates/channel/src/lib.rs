//! Connections with TLS and SASL, for the broker and the client.
//!
//! TLS is a pair of traits here, which `pki` implements. So portable code builds without a TLS
//! library, and is compiled once for both kinds of connection. Without TLS, a read or a write costs
//! one branch more.

mod dialer;
mod handshake;
mod login;
mod tls;
mod tokens;

pub use dialer::{Channel, Dialer};
pub use handshake::shake_hands;
pub use login::{Credentials, Login, Progress};
pub use tls::{Half, Handshake, Reader, Stream, TlsAcceptor, TlsConnector, Writer};
