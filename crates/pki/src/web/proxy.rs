//! Chooses the proxy for a URL from the usual variables, as curl does.
//!
//! reqwest's own choice fails the tests below: it sends `localhost` to the proxy, and knows no ports in `NO_PROXY`.

use std::net::IpAddr;
use std::sync::Once;

use reqwest::Url;

use super::{host, is_local};

pub(super) fn of_environment(url: &Url) -> Option<Url> {
    static WARNING: Once = Once::new();
    let (name, value) = choose(url, |name| std::env::var(name).ok())?;
    let proxy = parse(&value);
    if proxy.is_none() {
        // The value can contain a password.
        WARNING.call_once(|| {
            tracing::warn!(
                event = "config_warning",
                "{name} is ignored, and the connection is direct: write the proxy as http://HOST:PORT"
            );
        });
    }
    proxy
}

fn parse(value: &str) -> Option<Url> {
    let scheme = if value.contains("://") { "" } else { "http://" };
    let proxy = Url::parse(&format!("{scheme}{value}")).ok();
    proxy.filter(|it| matches!(it.scheme(), "http" | "https"))
}

/// The variable that applies, and its value.
fn choose(url: &Url, variable: impl Fn(&str) -> Option<String>) -> Option<(String, String)> {
    let either_case = |name: &str| {
        [name.to_owned(), name.to_uppercase()]
            .into_iter()
            .find_map(|name| {
                let value = variable(&name)?.trim().to_owned();
                (!value.is_empty()).then_some((name, value))
            })
    };
    let (_, exceptions) = either_case("no_proxy").unwrap_or_default();
    let mut exceptions = exceptions.split([',', ' ']).filter(|it| !it.is_empty());
    if is_local(url) || exceptions.any(|it| covers(it, url)) {
        return None;
    }
    either_case(&format!("{}_proxy", url.scheme())).or_else(|| either_case("all_proxy"))
}

/// An exception is `*`, a network, or an address or a domain with an optional port.
fn covers(exception: &str, url: &Url) -> bool {
    let host = host(url).trim_end_matches('.').to_lowercase();
    let address = |text: &str| text.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    if let Some((network, bits)) = exception.split_once('/') {
        let (different, width) = match (address(network), address(&host)) {
            (Some(IpAddr::V4(a)), Some(IpAddr::V4(b))) => {
                (u128::from(a.to_bits() ^ b.to_bits()), 32)
            }
            (Some(IpAddr::V6(a)), Some(IpAddr::V6(b))) => (a.to_bits() ^ b.to_bits(), 128),
            _ => return false,
        };
        let equal_bits = different.leading_zeros() - (128 - width);
        return bits.parse().is_ok_and(|bits: u32| bits <= equal_bits);
    }
    let name = match exception
        .rsplit_once(':')
        .filter(|_| address(exception).is_none())
    {
        Some((name, port)) if port.parse().ok() == url.port_or_known_default() => name,
        Some(_) => return false,
        None => exception,
    };
    if name == "*" {
        return true;
    }
    if let Some(own) = address(&host) {
        return address(name) == Some(own);
    }
    let domain = name
        .trim_start_matches('*')
        .trim_matches('.')
        .to_lowercase();
    host == domain || host.ends_with(&format!(".{domain}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(url: &str, variables: &[(&str, &str)]) -> Option<String> {
        let variable = |name: &str| Some(variables.iter().find(|it| it.0 == name)?.1.to_owned());
        choose(&url.parse().unwrap(), variable).map(|it| it.1)
    }

    #[test]
    fn the_scheme_chooses_the_variable() {
        let all = [
            ("HTTP_PROXY", "plain"),
            ("https_proxy", "secure"),
            ("ALL_PROXY", "any"),
        ];
        assert_eq!(chosen("http://a.example", &all).unwrap(), "plain");
        assert_eq!(chosen("https://a.example", &all).unwrap(), "secure");
        assert_eq!(chosen("http://a.example", &all[1..]).unwrap(), "any");
        assert_eq!(chosen("https://a.example", &all[..1]), None);
        assert_eq!(chosen("http://localhost:1", &all), None);
    }

    #[test]
    fn a_proxy_speaks_http() {
        let parsed = |value| parse(value).map(String::from);
        assert_eq!(parsed("u:p@proxy:1").unwrap(), "http://u:p@proxy:1/");
        assert_eq!(parsed("https://proxy").unwrap(), "https://proxy/");
        assert_eq!(parsed("socks5://proxy"), None);
    }

    #[test]
    fn exceptions_cover_subdomains_networks_and_ports() {
        let list = "corp.example, .b.example ,*.c.example,10.0.0.0/8,fd00::/8,192.0.2.1,d.example:9000,[2001:db8::1]:443,2.7";
        let is_direct = |host: &str, list| {
            chosen(
                &format!("https://{host}"),
                &[("ALL_PROXY", "p"), ("NO_PROXY", list)],
            )
            .is_none()
        };
        let direct = "corp.example s3.CORP.example b.example x.c.example 10.9.8.7 [fd12::1] 192.0.2.1:1 d.example:9000 [2001:db8::1]";
        for host in direct.split(' ') {
            assert!(is_direct(host, list), "{host}");
        }
        for host in
            "notcorp.example 11.0.0.1 [fe00::1] 192.0.2.7 d.example [2001:db8::1]:1".split(' ')
        {
            assert!(!is_direct(host, list) && is_direct(host, "*"), "{host}");
        }
    }
}
