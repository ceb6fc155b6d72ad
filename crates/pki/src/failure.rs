//! Puts the failures of TLS into sentences that say what to do.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use channel::Stream;
use rustls::pki_types::UnixTime;
use rustls::{AlertDescription, CertificateError, Error};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Where the authorities of a connection to or from a node are set.
pub(crate) const TRUST_STORE: &str = "ssl.truststore.location";

const AGREE: &str = "compare ssl.enabled.protocols and ssl.cipher.suites on both sides; Ottla speaks TLS 1.2 and 1.3";

/// Tells a refusal from a failure of the network, as [`channel::Handshake`] promises.
pub(crate) fn handshake_error(error: io::Error) -> io::Error {
    match error.get_ref().and_then(|it| it.downcast_ref()) {
        Some(cause) => io::Error::new(io::ErrorKind::PermissionDenied, explain(cause, TRUST_STORE)),
        None => error,
    }
}

/// `trust_store` says where the user can add an authority.
pub(crate) fn explain(error: &Error, trust_store: &str) -> String {
    match error {
        Error::InvalidCertificate(why) => {
            format!(
                "invalid peer certificate: {}",
                certificate(why, trust_store)
            )
        }
        Error::AlertReceived(alert) => alerted(*alert),
        Error::InvalidMessage(_) => {
            "the other side does not speak TLS: give both sides the same security protocol"
                .to_owned()
        }
        Error::NoCertificatesPresented => format!(
            "the client sent no certificates: give it a key store with one from an authority in {trust_store}"
        ),
        Error::PeerIncompatible(why) => {
            format!(
                "the two sides have no version, cipher or kind of key in common ({why:?}): {AGREE}"
            )
        }
        other => format!(
            "TLS failed ({other}): look at the log of the other side, and at proxies between the two"
        ),
    }
}

fn certificate(error: &CertificateError, trust_store: &str) -> String {
    match error {
        CertificateError::UnknownIssuer => format!(
            "no trusted authority has signed it (UnknownIssuer): add its authority, with CA:TRUE, to {trust_store}, \
             and intermediate certificates to the key store of the other side"
        ),
        CertificateError::BadSignature => format!(
            "a signature is wrong: check that {trust_store} has the authority that signed it and not another of the same name, \
             and that RSA keys have 2048 bits or more"
        ),
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("it or its issuer expired at {}: renew it", date(*not_after))
        }
        CertificateError::NotValidYetContext { not_before, .. } => format!(
            "it or its issuer is valid only from {}: check the clocks",
            date(*not_before)
        ),
        CertificateError::NotValidForNameContext { expected, presented } => {
            // webpki writes a name as `DnsName("host")`.
            let names = presented.iter().map(|it| {
                let name = it.split_once('(').map_or(&**it, |it| it.1);
                name.trim_matches(['"', ')']).escape_debug().to_string()
            });
            format!(
                "it is not valid for name {}, but for [{}]: connect to one of these, or issue a certificate with that subjectAltName",
                expected.to_str(),
                Vec::from_iter(names).join(", ")
            )
        }
        CertificateError::InvalidPurpose => {
            "its extendedKeyUsage does not allow this use: a client needs clientAuth, a server serverAuth, and a node both".to_owned()
        }
        CertificateError::BadEncoding => "it is not valid X.509: issue it again".to_owned(),
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => ALGORITHM.to_owned(),
        CertificateError::Other(other) => match other.0.downcast_ref() {
            Some(cause) => chain(cause),
            None => format!("{other}: issue it again"),
        },
        other => format!("{other}: issue it again"),
    }
}

const ALGORITHM: &str = "it has a weak or unknown algorithm, such as SHA-1 or DSA: issue it with SHA-256, and with RSA, P-256, P-384, P-521 or Ed25519";

fn chain(error: &webpki::Error) -> String {
    use webpki::Error as Cause;
    let sentence = match error {
        Cause::UnsupportedSignatureAlgorithmContext(_)
        | Cause::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => ALGORITHM,
        Cause::EndEntityUsedAsCa | Cause::UnsupportedCertVersion => {
            "its issuer is not an authority: have it signed by a certificate of version 3 with basicConstraints=CA:TRUE"
        }
        Cause::CaUsedAsEndEntity => {
            "it belongs to an authority that may only sign certificates: let that authority issue one for the peer"
        }
        Cause::PathLenConstraintViolated => {
            "its chain is longer than the pathlen of an authority allows: have it signed by an authority nearer to the root"
        }
        Cause::NameConstraintViolation => {
            "its authority may not issue this name: use a name within the authority's nameConstraints"
        }
        Cause::UnsupportedCriticalExtension => {
            "it has a critical extension that Ottla does not know: issue it without that extension"
        }
        other => {
            return format!(
                "it breaks a rule of X.509 ({other}): check it with `openssl verify`, and issue it again"
            );
        }
    };
    sentence.to_owned()
}

fn alerted(alert: AlertDescription) -> String {
    use AlertDescription as Alert;
    let refused = |remedy: &str| {
        format!("the other side refuses this side's certificate ({alert:?}): {remedy}")
    };
    match alert {
        Alert::CertificateRequired => {
            format!("the other side requires a certificate ({alert:?}): set ssl.keystore.location")
        }
        Alert::CertificateExpired => refused("renew it, or check the clocks"),
        Alert::UnknownCA => refused("add its authority to the trust store of the other side"),
        Alert::BadCertificate
        | Alert::CertificateUnknown
        | Alert::UnsupportedCertificate
        | Alert::DecryptError => refused(
            "check that the other side trusts its authority, and that it has the right names and uses",
        ),
        Alert::HandshakeFailure | Alert::ProtocolVersion | Alert::InsufficientSecurity => {
            format!("the other side has ended the handshake ({alert:?}): {AGREE}")
        }
        _ => format!("the other side has ended TLS ({alert:?}): its log says why"),
    }
}

fn date(time: UnixTime) -> String {
    let date = der::DateTime::from_unix_duration(Duration::from_secs(time.as_secs()));
    date.map_or("an impossible date".to_owned(), |it| it.to_string())
}

/// A client's stream. With TLS 1.3, the server refuses a certificate only after the client's handshake.
pub(crate) struct Explaining<S>(pub S);

impl<S: Stream> AsyncRead for Explaining<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0)
            .poll_read(cx, buffer)
            .map_err(
                |error| match error.get_ref().and_then(|it| it.downcast_ref()) {
                    Some(Error::AlertReceived(alert)) => {
                        io::Error::new(error.kind(), alerted(*alert))
                    }
                    _ => error,
                },
            )
    }
}

impl<S: Stream> AsyncWrite for Explaining<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write_vectored(cx, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
