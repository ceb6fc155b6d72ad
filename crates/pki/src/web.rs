//! An HTTP client that trusts the certificates of this machine.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ureq::http::Uri;
use ureq::tls::{Certificate, TlsConfig};

/// A client for the server of `uri`. It follows no redirects, and the caller checks the status.
#[must_use]
pub fn web_client(uri: &Uri, timeout: Duration) -> ureq::Agent {
    let roots = rustls_native_certs::load_native_certs().certs;
    let roots = roots.iter().map(|it| Certificate::from_der(it).to_owned());
    let tls = TlsConfig::builder()
        .unversioned_rustls_crypto_provider(Arc::new(crate::stores::ring_provider()))
        .root_certs(roots.into());
    let config = ureq::Agent::config_builder()
        .tls_config(tls.build())
        .max_redirects(0)
        .http_status_as_error(false)
        .timeout_global(Some(timeout));
    let config = match is_local(uri) {
        true => config.proxy(None),
        false => config,
    };
    config.build().new_agent()
}

pub(crate) fn is_local(uri: &Uri) -> bool {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback())
}
