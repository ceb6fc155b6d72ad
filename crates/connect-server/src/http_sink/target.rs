//! Sends one request, and judges its response. Messages show only the origin, because a path can be secret.

use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use connect::{Context, Mistakes};
use env_tokio::TokioEnv;
use reqwest::header::{AUTHORIZATION, HeaderValue, RETRY_AFTER};
use reqwest::{Client, Response};

use super::request::Request;
use super::settings::{AUTHORITIES, BAD_CODES, PASSWORD, TIMEOUT, URL, USER};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// With longer pauses, the group would take the task for dead.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(30);
/// A connection is used again only if its response is read to the end.
const RESPONSE_BYTES_MAX: usize = 64 << 10;
const QUOTED_CHARS_MAX: usize = 300;
/// Shorter words of a request are taken for no secrets.
const SECRET_BYTES_MIN: usize = 8;

pub(super) struct Target {
    client: Client,
    login: Option<HeaderValue>,
    bad_codes: Vec<u16>,
}

pub(super) enum Outcome {
    Stored,
    /// The records are bad.
    Refused(String),
    /// Another try can succeed.
    Unavailable {
        why: String,
        retry_after: Duration,
    },
    /// No request succeeds until an operator acts.
    Misconfigured(String),
}

impl Target {
    /// Sends no request.
    pub fn new(context: &Context<TokioEnv>) -> Result<Target, Mistakes> {
        let settings = context.settings();
        let unusable = |why: String| Mistakes::of(AUTHORITIES, why);
        let path = settings.optional(AUTHORITIES).filter(|it| !it.is_empty());
        let path = path
            .map(|it| context.access().secret_path(it))
            .transpose()
            .map_err(unusable)?;
        let client = pki::web::client(path.as_deref())
            .map_err(|error| unusable(format!("It needs certificates in PEM: {error:#}.")))?
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(Duration::from_millis(settings.int(TIMEOUT) as u64))
            .build();
        let login = settings.optional(USER).map(|user| {
            let pair = format!("{user}:{}", settings.optional(PASSWORD).unwrap_or_default());
            let value = HeaderValue::try_from(format!("Basic {}", BASE64_STANDARD.encode(pair)));
            let mut value = value.expect("Base64 is valid in a header");
            value.set_sensitive(true);
            value
        });
        Ok(Target {
            client: client.map_err(|error| unusable(error.to_string()))?,
            login,
            bad_codes: settings
                .list(BAD_CODES)
                .iter()
                .filter_map(|it| it.parse().ok())
                .collect(),
        })
    }

    pub async fn send(&self, Request { head, body }: &Request) -> Outcome {
        let origin = head.url.origin().ascii_serialization();
        let mut headers = head.headers.clone();
        headers.extend(self.login.iter().map(|it| (AUTHORIZATION, it.clone())));
        let secrets = Vec::from_iter(headers.values().filter(|it| it.is_sensitive()).cloned());
        let request = self.client.request(head.method.clone(), head.url.clone());
        let response = match request.headers(headers).body(body.clone()).send().await {
            Ok(response) => response,
            Err(error) => return of_error(&origin, &error.without_url()),
        };
        let (status, retry_after) = (response.status(), retry_after(&response));
        let (why, text) = (
            format!("{origin} responds with {status}"),
            read(response).await,
        );
        match status.as_u16() {
            200..300 => Outcome::Stored,
            // The deletion can be a repetition.
            404 | 410 if head.method == "DELETE" => Outcome::Stored,
            code if self.bad_codes.contains(&code) => {
                let secrets = secrets.iter().filter_map(|it| it.to_str().ok());
                let secrets =
                    secrets.chain([head.url.path(), head.url.query().unwrap_or_default()]);
                Outcome::Refused(format!("{why}: {:?}", quote(&text, secrets)))
            }
            // 409 says that an earlier request with this idempotency key is still running.
            408 | 409 | 425 | 429 | 500.. => Outcome::Unavailable { why, retry_after },
            300..=399 => Outcome::Misconfigured(format!(
                "{why}; redirects are not followed, so set {URL} to the new address"
            )),
            401 | 403 | 407 => {
                Outcome::Misconfigured(format!("{why}; check the login and the headers"))
            }
            _ => Outcome::Misconfigured(format!(
                "{why}; check {URL} and request.method, or add the code to {BAD_CODES} if it is about one record"
            )),
        }
    }
}

fn of_error(origin: &str, error: &reqwest::Error) -> Outcome {
    match pki::web::explain_tls(error, &format!("the file that {AUTHORITIES} names"))
        .filter(|_| error.is_connect())
    {
        Some(why) => Outcome::Misconfigured(format!("{origin}: {why}")),
        None => Outcome::Unavailable {
            why: format!("{origin}: {}", pki::web::root_cause(error)),
            retry_after: Duration::ZERO,
        },
    }
}

/// Only the form in seconds counts.
fn retry_after(response: &Response) -> Duration {
    let seconds =
        (response.headers().get(RETRY_AFTER)).and_then(|it| it.to_str().ok()?.parse().ok());
    Duration::from_secs(seconds.unwrap_or(0)).min(RETRY_AFTER_MAX)
}

/// The status decides, also if the body does not arrive.
async fn read(mut response: Response) -> String {
    let mut bytes = Vec::new();
    while bytes.len() < RESPONSE_BYTES_MAX
        && let Ok(Some(chunk)) = response.chunk().await
    {
        bytes.extend_from_slice(&chunk);
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The start of a response, which can repeat the secrets of its request.
fn quote<'a>(text: &str, secrets: impl Iterator<Item = &'a str>) -> String {
    let words = secrets.flat_map(|it| it.split([' ', '/', '&', '=']));
    let words = words.filter(|it| it.len() >= SECRET_BYTES_MIN);
    let masked = words.fold(text.to_owned(), |text, word| text.replace(word, "********"));
    masked.trim().chars().take(QUOTED_CHARS_MAX).collect()
}
