//! Options that producers, consumers and admin clients have in common.

use std::time::Duration;

use env::{Clock, Either, Env, Mono, race};

use crate::{Dialer, Error, Result};

/// The port of addresses that contain none.
const DEFAULT_PORT: u16 = 9092;

/// How a client connects to its cluster.
#[derive(Clone, Debug)]
pub struct ClientOptions {
    /// Brokers for the first connection. One that answers is enough.
    pub bootstrap: Vec<(String, u16)>,
    /// The name of this client in logs, quotas and groups of the broker. Default: `ottla`.
    pub client_id: String,
    /// TLS and SASL. `ottla_pki::dialer` makes it from the settings of Kafka's clients. For OAuth tokens from your own
    /// code, use [`Credentials::oauth`](crate::Credentials::oauth):
    ///
    /// ```
    /// use ottla_client::{Config, Credentials};
    /// # async fn ask_the_provider() -> std::io::Result<String> { Ok(String::new()) }
    ///
    /// let mut config = Config::new("localhost:9092")?;
    /// config.client.security.sasl = Some(Credentials::oauth(ask_the_provider).into());
    /// # Ok::<(), ottla_client::Error>(())
    /// ```
    pub security: Dialer,
    /// How long an operation can take, with all its tries. Default: 30 s.
    pub timeout: Duration,
    /// How long a request can take. Then its connection is closed. Default: 15 s.
    pub request_timeout: Duration,
    /// How long it can take to connect and to exchange versions. Default: 5 s.
    pub connect_timeout: Duration,
    /// The pause before the second try. It doubles with each further try. Default: 50 ms.
    pub backoff: Duration,
    /// The longest pause between tries. Default: 1 s.
    pub backoff_max: Duration,
    /// The age after which metadata are updated. Default: 5 min.
    pub metadata_max_age: Duration,
    /// The largest response to accept, in bytes. Default: 128 MiB.
    pub response_bytes_max: usize,
    /// Whether a leader of Ottla that is cut off from its cluster may tell where its log ends. A successor can
    /// have more records. But tools need this to read from the last node that runs. Default: `false`.
    pub accepts_stale_offsets: bool,
}

impl ClientOptions {
    /// Default timeouts, with the brokers in `bootstrap` (`host:port,host:port`).
    ///
    /// # Errors
    /// [`Error::Invalid`] if `bootstrap` is not valid.
    pub fn new(bootstrap: &str) -> Result<ClientOptions> {
        Ok(ClientOptions {
            bootstrap: parse_bootstrap(bootstrap)?,
            client_id: "ottla".to_owned(),
            security: Dialer::default(),
            timeout: Duration::from_secs(30),
            request_timeout: Duration::from_secs(15),
            connect_timeout: Duration::from_secs(5),
            backoff: Duration::from_millis(50),
            backoff_max: Duration::from_secs(1),
            metadata_max_age: Duration::from_secs(300),
            response_bytes_max: 128 * 1024 * 1024,
            accepts_stale_offsets: false,
        })
    }

    /// Sets the client id.
    #[must_use]
    pub fn client_id(mut self, client_id: impl Into<String>) -> ClientOptions {
        self.client_id = client_id.into();
        self
    }

    /// Sets the timeout of an operation. Requests and connections get no more than this either.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> ClientOptions {
        self.timeout = timeout;
        self.request_timeout = self.request_timeout.min(timeout);
        self.connect_timeout = self.connect_timeout.min(timeout);
        self
    }
}

/// The time at which a call gives up. It does not borrow the environment, so the call can consume its owner.
pub(crate) struct TimeLimit<C>(C, Mono);

impl<C: Clock> TimeLimit<C> {
    pub fn after(env: &impl Env<Clock = C>, timeout: Duration) -> TimeLimit<C> {
        TimeLimit(env.clock().clone(), env.clock().mono().after(timeout))
    }

    /// Cancels `work` at the limit. `what` names it in the error.
    pub async fn on<T>(self, what: &str, work: impl Future<Output = Result<T>>) -> Result<T> {
        match race(work, self.0.sleep_until(self.1)).await {
            Either::First(result) => result,
            Either::Second(()) => Err(Error::timeout(what, true)),
        }
    }
}

/// Parses `host:port,host:port`. IPv6 addresses need brackets if they have a port. The default port
/// is 9092. As in Kafka's clients, a prefix such as `SASL_SSL://` is allowed, and does not choose the protocol.
///
/// # Errors
/// [`Error::Invalid`] if there is no address, or a port is not a number from 1 to 65535.
pub fn parse_bootstrap(text: &str) -> Result<Vec<(String, u16)>> {
    const PROTOCOLS: [&str; 4] = ["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"];
    let mut addresses = Vec::new();
    for part in text.split(',').map(str::trim).filter(|p| !p.is_empty()) {
        let bad = || Error::Invalid(format!("`{part}` is not an address of the form host:port"));
        let is_protocol = |name: &str| PROTOCOLS.iter().any(|it| it.eq_ignore_ascii_case(name));
        let part = match part.split_once("://") {
            Some((name, rest)) if is_protocol(name) && !rest.contains('/') => rest,
            Some(_) => return Err(bad()),
            None => part,
        };
        let (host, port) = if let Some(rest) = part.strip_prefix('[') {
            let (host, after) = rest.split_once(']').ok_or_else(bad)?;
            match after {
                "" => (host, None),
                _ => (host, Some(after.strip_prefix(':').ok_or_else(bad)?)),
            }
        } else {
            match part.rsplit_once(':') {
                // An IPv6 address without a port.
                Some((host, _)) if host.contains(':') => (part, None),
                Some((host, port)) => (host, Some(port)),
                None => (part, None),
            }
        };
        let port = match port {
            Some(port) => port.parse().ok().filter(|p| *p > 0).ok_or_else(bad)?,
            None => DEFAULT_PORT,
        };
        if host.is_empty() {
            return Err(bad());
        }
        addresses.push((host.to_owned(), port));
    }
    if addresses.is_empty() {
        return Err(Error::Invalid(
            "no bootstrap address was given (host:port,host:port)".to_owned(),
        ));
    }
    Ok(addresses)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses() {
        let parsed = parse_bootstrap(" a:1, b ,[::1]:7,fe80::1,").unwrap();
        let expected = [("a", 1), ("b", 9092), ("::1", 7), ("fe80::1", 9092)];
        assert_eq!(parsed, expected.map(|(h, p)| (h.to_owned(), p)));
        assert_eq!(
            parse_bootstrap("SASL_SSL://a:1,ssl://b").unwrap(),
            parsed[..2]
        );
        assert!(parse_bootstrap("https://a:1").is_err());
        for bad in ["", " , ", ":1", "a:0", "a:x", "a:70000", "[::1", "[::1]x"] {
            assert!(parse_bootstrap(bad).is_err(), "{bad:?}");
        }
    }
}
