//! An HTTP client that checks certificates as the other connections do.

use std::io::{self, Read, Write};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use ureq::http::Uri;
use ureq::unversioned::resolver::DefaultResolver;
use ureq::unversioned::transport::{
    Buffers, ConnectProxyConnector, ConnectionDetails, Connector, Either, LazyBuffers, NextTimeout,
    TcpConnector, Transport, TransportAdapter,
};

use crate::stores::Stores;
use crate::{connector, crypto, failure, proxy};

/// A client for the server of `uri` that trusts the certificates of this machine. It follows no
/// redirects, and the caller checks the status.
#[must_use]
pub fn web_client(uri: &Uri, timeout: Duration) -> ureq::Agent {
    client(
        uri,
        timeout,
        Tls::of_system("the file that SSL_CERT_FILE names"),
    )
}

pub(crate) fn client(uri: &Uri, timeout: Duration, tls: Tls) -> ureq::Agent {
    let config = ureq::Agent::config_builder()
        .max_redirects(0)
        .http_status_as_error(false)
        .timeout_global(Some(timeout))
        .proxy(proxy::of_environment(uri));
    let connector = ().chain(ConnectProxyConnector::default());
    let connector = connector.chain(TcpConnector::default()).chain(tls);
    ureq::Agent::with_parts(config.build(), connector, DefaultResolver::default())
}

pub(crate) fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

pub(crate) fn is_local(uri: &Uri) -> bool {
    let host = host(uri);
    host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
}

/// ureq's own TLS takes no verifier.
#[derive(Debug)]
pub(crate) struct Tls {
    pub config: Arc<ClientConfig>,
    /// Where the user can add an authority.
    pub trust_store: &'static str,
}

/// A failed handshake. It is inside an [`io::Error`].
#[derive(Debug, thiserror::Error)]
#[error("{sentence}")]
pub(crate) struct Refusal {
    pub cause: rustls::Error,
    sentence: String,
}

impl Tls {
    pub fn of_system(trust_store: &'static str) -> Tls {
        let none = Stores {
            identity: None,
            trust: None,
        };
        let config = connector::config(Arc::new(crypto::ring_provider()), none, true);
        Tls {
            config: Arc::new(config.expect("ring has ciphers for the default versions")),
            trust_store,
        }
    }

    fn explain(&self, error: io::Error) -> io::Error {
        match error.downcast::<rustls::Error>() {
            Ok(cause) => io::Error::other(Refusal {
                sentence: failure::explain(&cause, self.trust_store),
                cause,
            }),
            Err(error) => error,
        }
    }
}

impl<In: Transport> Connector<In> for Tls {
    type Out = Either<In, Encrypted>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        chained: Option<In>,
    ) -> Result<Option<Self::Out>, ureq::Error> {
        let plain = chained.ok_or(ureq::Error::ConnectionFailed)?;
        if !details.needs_tls() || plain.is_tls() {
            return Ok(Some(Either::A(plain)));
        }
        let name = ServerName::try_from(host(details.uri).to_owned()).map_err(io::Error::other)?;
        let mut connection =
            ClientConnection::new(self.config.clone(), name).map_err(io::Error::other)?;
        let mut socket = TransportAdapter::new(plain.boxed(), details.current_time.clone());
        socket.set_timeout(details.timeout);
        (connection.complete_io(&mut socket)).map_err(|it| self.explain(it))?;
        let config = details.config;
        Ok(Some(Either::B(Encrypted {
            buffers: LazyBuffers::new(config.input_buffer_size(), config.output_buffer_size()),
            stream: StreamOwned::new(connection, socket),
        })))
    }
}

pub(crate) struct Encrypted {
    buffers: LazyBuffers,
    stream: StreamOwned<ClientConnection, TransportAdapter>,
}

impl Transport for Encrypted {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        self.stream.write_all(&self.buffers.output()[..amount])?;
        Ok(self.stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, ureq::Error> {
        self.stream.sock.set_timeout(timeout);
        let length = self.stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(length);
        Ok(length > 0)
    }

    fn is_open(&mut self) -> bool {
        self.stream.sock.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}

impl std::fmt::Debug for Encrypted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Encrypted")
    }
}
