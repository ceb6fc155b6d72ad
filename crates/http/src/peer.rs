//! Who has sent a request.

use std::net::{IpAddr, SocketAddr};

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use security::Principal;

use crate::hosts::{host, is_fixed};

/// The other end of a request's connection. A handler takes it as an argument.
#[derive(Clone, Debug)]
pub struct Peer {
    pub address: SocketAddr,
    pub is_encrypted: bool,
    /// Who the client's certificate says it is. Without a certificate, the client is anonymous.
    pub principal: Principal,
}

impl Peer {
    /// A peer without TLS.
    pub fn plain(address: SocketAddr) -> Peer {
        Peer {
            address,
            is_encrypted: false,
            principal: Principal::ANONYMOUS,
        }
    }

    /// Whether a request comes from this machine, and not through a proxy.
    pub fn is_direct(&self, headers: &HeaderMap) -> bool {
        let is_proxied = ["forwarded", "x-forwarded-for", "x-real-ip", "via"]
            .iter()
            .any(|it| headers.contains_key(*it));
        self.address.ip().is_loopback() && !is_proxied
    }

    /// Whether a request is direct, and for `localhost` or an IP address. Under another name, it can come from a foreign
    /// page in a browser, or through a proxy that does not say so.
    pub fn is_local(&self, headers: &HeaderMap) -> bool {
        self.is_direct(headers) && is_fixed(&host(headers))
    }

    /// The address for the audit log: that of the peer, or the one that a proxy on this machine has added.
    pub fn sender(&self, headers: &HeaderMap) -> IpAddr {
        let added = || {
            let list = headers.get_all("x-forwarded-for").iter().next_back()?;
            let list = String::from_utf8_lossy(list.as_bytes());
            list.rsplit(',').next()?.trim().parse().ok()
        };
        let own = self.address.ip();
        added().filter(|_| own.is_loopback()).unwrap_or(own)
    }
}

impl<S: Sync> FromRequestParts<S> for Peer {
    type Rejection = (StatusCode, &'static str);

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Peer, Self::Rejection> {
        let why = "the request has no peer, because `http::serve` has not received it";
        (parts.extensions.get().cloned()).ok_or((StatusCode::INTERNAL_SERVER_ERROR, why))
    }
}

#[cfg(test)]
mod tests {
    use axum::http::header::HOST;

    use super::*;

    fn peer(address: &str) -> Peer {
        Peer::plain(SocketAddr::new(address.parse().unwrap(), 1))
    }

    #[test]
    fn both_the_peer_and_the_name_must_be_local() {
        for (address, host, expected) in [
            ("127.0.0.1", "localhost:9404", true),
            ("::1", "[::1]", true),
            ("::1", "[::1]:9404", true),
            ("127.0.0.1", "localhost.example.org:9404", false),
            ("127.0.0.1", "", false),
            ("10.0.0.7", "localhost:9404", false),
        ] {
            let headers = HeaderMap::from_iter([(HOST, host.parse().unwrap())]);
            let is_local = peer(address).is_local(&headers);
            assert_eq!(is_local, expected, "{address} {host}");
        }
    }

    #[test]
    fn only_a_proxy_on_this_machine_can_name_the_sender() {
        let mut headers = HeaderMap::new();
        for list in ["10.0.0.1", "10.0.0.2, 10.0.0.3"] {
            headers.append("x-forwarded-for", list.parse().unwrap());
        }
        let sender = |address| peer(address).sender(&headers).to_string();
        assert_eq!(sender("127.0.0.1"), "10.0.0.3");
        assert_eq!(sender("10.0.0.7"), "10.0.0.7");
    }
}
