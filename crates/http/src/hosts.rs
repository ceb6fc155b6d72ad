//! The names under which a port without a login responds.
//!
//! A web page can make its own name resolve to the address of this port (DNS rebinding). The browser then lets the page
//! read the responses, behind any firewall. But such a request has the page's name in the header `Host`. A page cannot
//! rebind an IP address or `localhost`, so those always pass.

use std::collections::BTreeSet;
use std::net::IpAddr;

use axum::http::header::HOST;
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use serde_json::json;

/// The default lets only IP addresses and `localhost` pass.
#[derive(Clone, Debug, Default)]
pub struct Hosts {
    is_unchecked: bool,
    names: BTreeSet<String>,
    probes: &'static [&'static str],
    setting: Option<&'static str>,
}

impl Hosts {
    /// For a port that asks for a login. A foreign page has none.
    #[must_use]
    pub fn any() -> Hosts {
        Hosts {
            is_unchecked: true,
            ..Hosts::default()
        }
    }

    /// `setting` is the one with which the operator adds names.
    #[must_use]
    pub fn named_by(setting: &'static str) -> Hosts {
        Hosts {
            setting: Some(setting),
            ..Hosts::default()
        }
    }

    /// Lets these names pass, and the first label of each, which is the same machine within its domain.
    #[must_use]
    pub fn with_names(mut self, names: impl IntoIterator<Item: AsRef<str>>) -> Hosts {
        for name in names {
            let name = name.as_ref().trim_end_matches('.').to_ascii_lowercase();
            if !name.is_empty() && !is_fixed(&name) {
                (self.names).extend(name.split('.').next().map(str::to_owned));
                self.names.insert(name);
            }
        }
        self
    }

    /// Lets these paths pass under any name, because load balancers send names of their own. They must tell no secret.
    #[must_use]
    pub fn with_probes(self, probes: &'static [&'static str]) -> Hosts {
        Hosts { probes, ..self }
    }

    /// Checks a name that the operator has written.
    ///
    /// # Errors
    /// No request could match it.
    pub fn parse_name(text: &str) -> Result<String, &'static str> {
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-._".contains(it);
        match is_fixed(text) || (!text.is_empty() && text.chars().all(is_plain)) {
            true => Ok(text.to_ascii_lowercase()),
            false => Err("write a name or an address, without `https://`, a port or `*`"),
        }
    }

    pub(crate) fn refusal(&self, path: &str, headers: &HeaderMap) -> Option<Response> {
        // Browsers always send the header.
        if self.is_unchecked || !headers.contains_key(HOST) || self.probes.contains(&path) {
            return None;
        }
        let host = host(headers);
        if is_fixed(&host) || self.names.contains(host.trim_end_matches('.')) {
            return None;
        }
        let mut message =
            "This port does not know the name in the header Host. Use an IP address or localhost"
                .to_owned();
        message.extend(self.setting.map(|it| format!(", or add the name to {it}")));
        // The clients of the schema registry and of Connect show the message of such a body.
        let body = json!({ "error_code": 403, "message": message + "." });
        Some(crate::json(StatusCode::FORBIDDEN, &body))
    }
}

/// The name by which the sender knows this server: in lower case, and without a port or brackets.
pub fn host(headers: &HeaderMap) -> String {
    let whole = headers.get(HOST).and_then(|it| it.to_str().ok());
    let whole = whole.unwrap_or_default();
    let host = match whole.rsplit_once(':') {
        Some((host, port)) if port.parse::<u16>().is_ok() => host,
        _ => whole,
    };
    host.trim_matches(['[', ']']).to_ascii_lowercase()
}

/// Whether no name server decides where this host is.
pub(crate) fn is_fixed(host: &str) -> bool {
    // An IPv6 address can have a zone, as in fe80::1%eth0.
    let address = match host.split_once('%') {
        Some((address, _)) if address.contains(':') => address,
        _ => host,
    };
    host == "localhost" || address.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn passes(hosts: &Hosts, path: &str, host: &str) -> bool {
        let value = HeaderValue::from_bytes(host.as_bytes()).unwrap();
        (hosts.refusal(path, &HeaderMap::from_iter([(HOST, value)]))).is_none()
    }

    #[test]
    fn addresses_known_names_and_probes_pass() {
        let hosts = Hosts::named_by("hosts").with_probes(&["/livez"]);
        let hosts = hosts.with_names(["Node-1.example.com", "", "10.0.0.7"]);
        for host in [
            "localhost:9404",
            "192.0.2.1",
            "[::1]",
            "[fe80::1%25eth0]:9404",
            "node-1.EXAMPLE.com:80",
            "node-1.example.com.",
            "node-1:9404",
        ] {
            assert!(passes(&hosts, "/metrics", host), "{host}");
        }
        for host in [
            "example.com",
            "node-1.example.org",
            "node-1.example.com.example.org",
            "localhost.example.org",
            "127.0.0.1.example.org",
            "10",
            "nöde",
            "",
        ] {
            assert!(!passes(&hosts, "/metrics", host), "{host}");
            assert!(!passes(&hosts, "/livez/../metrics", host), "{host}");
            assert!(passes(&hosts, "/livez", host), "{host}");
            assert!(passes(&Hosts::any(), "/metrics", host), "{host}");
        }
        assert!(hosts.refusal("/metrics", &HeaderMap::new()).is_none());
    }

    #[test]
    fn a_name_that_no_request_could_have_is_refused() {
        for name in ["https://a", "a:9404", "*.example.com", "a b", ""] {
            assert!(Hosts::parse_name(name).is_err(), "{name}");
        }
        for name in ["A_1.example.com", "::1"] {
            assert_eq!(Hosts::parse_name(name), Ok(name.to_lowercase()));
        }
    }
}
