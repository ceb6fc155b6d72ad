//! The client's side of TLS.

use std::io;
use std::sync::Arc;

use anyhow::{Context as _, Result};
use channel::{Handshake, Stream, TlsConnector};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};

use crate::Properties;
use crate::reloading::Reloading;
use crate::stores::{Stores, handshake_error, provider};

#[derive(Debug)]
pub struct Connector {
    pub(crate) config: Reloading<ClientConfig>,
}

impl Connector {
    /// Without a trust store, it trusts the authorities of the operating system.
    pub fn new(properties: &Properties) -> Result<Connector> {
        let checks_name = properties.get("ssl.endpoint.identification.algorithm") != Some("");
        let provider = provider(properties)?;
        let config = Stores::follow(properties, move |stores| {
            let roots = stores.roots()?.unwrap_or_else(|| {
                let mut roots = RootCertStore::empty();
                roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
                roots
            });
            let builder = ClientConfig::builder_with_provider(provider.clone())
                .with_safe_default_protocol_versions()?;
            let algorithms = provider.signature_verification_algorithms;
            let builder = match checks_name {
                true => builder.with_root_certificates(roots),
                false => builder
                    .dangerous()
                    .with_custom_certificate_verifier(Arc::new(AnyName { roots, algorithms })),
            };
            match stores.identity()? {
                Some((chain, key)) => builder
                    .with_client_auth_cert(chain, key)
                    .context("the key store"),
                None => Ok(builder.with_no_client_auth()),
            }
        })?;
        Ok(Connector { config })
    }
}

impl TlsConnector for Connector {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        socket: Box<dyn Stream>,
    ) -> Handshake<'a, Box<dyn Stream>> {
        Box::pin(async move {
            let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
            let connected =
                tokio_rustls::TlsConnector::from(self.config.get()).connect(name, socket);
            Ok(Box::new(connected.await.map_err(handshake_error)?) as Box<dyn Stream>)
        })
    }
}

/// Checks all of a certificate but the name in it.
#[derive(Debug)]
struct AnyName {
    roots: RootCertStore,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        verify_server_cert_signed_by_trust_anchor(
            &certificate.try_into()?,
            &self.roots,
            chain,
            now,
            self.algorithms.all,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
