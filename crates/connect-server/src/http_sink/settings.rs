//! The settings of the HTTP sink. Where Confluent's sink has the same, they have its names.

use connect::data::Template;
use connect::{Definition, Mistakes, Reach, Setting, Settings};
use reqwest::header::{HeaderName, HeaderValue};
use reqwest::{Method, Url};

pub(super) const URL: &str = "http.api.url";
pub(super) const HEADERS: &str = "headers.";
pub(super) const USER: &str = "connection.user";
pub(super) const PASSWORD: &str = "connection.password";
pub(super) const AUTHORITIES: &str = "https.ssl.truststore.location";
pub(super) const TIMEOUT: &str = "http.request.timeout.ms";
pub(super) const BAD_CODES: &str = "bad.record.status.codes";
pub(super) const POLL_RECORDS: &str = "consumer.override.max.poll.records";
const BATCH_RECORDS: &str = "batch.max.size";
const ON_NULL: &str = "behavior.on.null.values";
/// They say where a request goes or ends, which is the client's job.
const RESERVED_HEADERS: [&str; 5] = [
    "host",
    "content-length",
    "transfer-encoding",
    "connection",
    "upgrade",
];

pub(super) fn definition() -> Definition {
    Definition::new([
        Setting::string(URL, "The URL. Its path and its query can have placeholders such as ${topic}, ${key} and ${value.FIELD}.")
            .required()
            .reaches(Reach::Url)
            .login()
            .check(check_url),
        Setting::string("request.method", "The method of the requests.")
            .one_of(&["POST", "PUT", "PATCH"])
            .default("POST"),
        Setting::password(HEADERS, "A header of each request, such as headers.Authorization. It can have placeholders.")
            .check(check_header_value),
        Setting::string(USER, "The user for HTTP Basic.").login(),
        Setting::password(PASSWORD, "The password of that user."),
        Setting::string(AUTHORITIES, "A PEM file with the authorities to trust. The default is those of the machine.")
            .certificate_file(),
        Setting::string(ON_NULL, "Whether a tombstone is skipped, becomes a DELETE, or is a bad record. Without this setting, it is skipped only behind a delete event.")
            .one_of(&["ignore", "delete", "fail"]),
        Setting::int(BATCH_RECORDS, "The most records in a request. Above 1, each body is a batch.")
            .range(1, 1_000_000)
            .default(1),
        Setting::int("batch.max.bytes", "The most bytes in a batch, unless one record has more.")
            .range(1, 1 << 30)
            .default(1 << 20),
        Setting::string("batch.format", "Whether a batch is a JSON array, or has a JSON value on each line.")
            .one_of(&["array", "lines"])
            .default("array"),
        Setting::int("max.in.flight.requests", "The most requests of a task at a time. Each partition has at most one.")
            .range(1, 1000)
            .default(8),
        Setting::int(TIMEOUT, "How long a request may take.").range(1, 120_000).default(30_000),
        Setting::list(BAD_CODES, "The status codes that refuse a record for good.")
            .default("400,413,422")
            .check(check_codes),
    ])
    .lacks(&["headers", "header.separator"], "Write each header as headers.NAME.")
    .lacks(&["auth.type"], "Set connection.user and connection.password, or headers.Authorization.")
    .lacks(&["oauth2."], "Put a token into headers.Authorization.")
    .lacks(&["max.retries", "retry.backoff.ms", "retry.on.status.codes"], "A target that is down is always tried again.")
    .lacks(&["behavior.on.error", "reporter."], "Use errors.tolerance.")
    .lacks(&["batch.json.as.array", "batch.prefix", "batch.suffix", "batch.separator"], "Use batch.format.")
    .lacks(&["request.body.format"], "The converter decides: text and bytes are sent as they are, and other values as JSON.")
}

fn check_url(text: &str) -> Result<(), String> {
    let url = Url::parse(&Template::parse(text)?.example("x")).ok();
    let url = url.filter(|it| matches!(it.scheme(), "http" | "https") && it.fragment().is_none());
    let (Some(url), Some((_, rest))) = (url, text.split_once("://")) else {
        return Err("Write it as https://HOST/PATH, without a #.".to_owned());
    };
    if rest
        .split(['/', '?'])
        .next()
        .is_some_and(|it| it.is_empty() || it.contains("${"))
    {
        return Err("It needs a host and a port without placeholders.".to_owned());
    }
    match url.username().is_empty() && url.password().is_none() {
        true => Ok(()),
        false => Err(format!("Put the login into {USER} and {PASSWORD}.")),
    }
}

fn check_header_value(text: &str) -> Result<(), String> {
    let value = HeaderValue::from_str(&Template::parse(text)?.example("x"));
    value
        .map(drop)
        .map_err(|_| "It must be one line without control characters.".to_owned())
}

/// A target that is down or busy must never cause a dead letter.
fn check_codes(text: &str) -> Result<(), String> {
    let is_final = |code: &str| {
        matches!(code.parse(), Ok(400..500)) && !matches!(code.parse(), Ok(408 | 425 | 429))
    };
    match text.split_terminator(',').all(is_final) {
        true => Ok(()),
        false => Err("Each must be from 400 to 499, and not 408, 425 or 429.".to_owned()),
    }
}

pub(super) struct Options {
    pub url: Template,
    pub method: Method,
    pub headers: Vec<(HeaderName, Template)>,
    pub on_null: OnNull,
    pub framing: Framing,
    pub batch_records_max: usize,
    pub batch_bytes_max: usize,
    pub requests_max: usize,
}

#[derive(Clone, Copy)]
pub(super) enum OnNull {
    Undecided,
    Ignore,
    Delete,
    Fail,
}

/// How records make a body.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Framing {
    Single,
    Array,
    Lines,
}

impl Options {
    pub fn new(settings: &Settings) -> Result<Options, Mistakes> {
        const CHECKED: &str = "the worker has checked each setting";
        let (mut mistakes, mut headers) = (Mistakes::default(), Vec::new());
        let has_login = settings.is_given(USER);
        for (name, value) in settings.family(HEADERS) {
            let setting = format!("{HEADERS}{name}");
            match HeaderName::try_from(name) {
                Ok(name) if RESERVED_HEADERS.contains(&name.as_str()) => {
                    mistakes.add(setting, "The sink sets this header.")
                }
                Ok(name) if name == "authorization" && has_login => {
                    mistakes.add(setting, format_args!("{USER} sets this header."))
                }
                Ok(name) => headers.push((name, Template::parse(value).expect(CHECKED))),
                Err(_) => mistakes.add(setting, "This is not a valid name for a header."),
            }
        }
        if settings.is_given(PASSWORD) && !has_login {
            mistakes.add(PASSWORD, format_args!("This setting needs {USER}."));
        }
        let batch_records_max = settings.int(BATCH_RECORDS);
        if batch_records_max > settings.int(POLL_RECORDS) {
            mistakes.add(
                BATCH_RECORDS,
                format_args!("It exceeds {POLL_RECORDS}. Raise that setting, too."),
            );
        }
        for name in ["batch.format", "batch.max.bytes"] {
            if batch_records_max == 1 && settings.is_given(name) {
                mistakes.add(
                    name,
                    format_args!("This setting needs a {BATCH_RECORDS} above 1."),
                );
            }
        }
        mistakes.or(Options {
            url: Template::parse(settings.string(URL)).expect(CHECKED),
            method: settings.string("request.method").parse().expect(CHECKED),
            headers,
            on_null: match settings.optional(ON_NULL) {
                None => OnNull::Undecided,
                Some("ignore") => OnNull::Ignore,
                Some("delete") => OnNull::Delete,
                _ => OnNull::Fail,
            },
            framing: match settings.string("batch.format") {
                _ if batch_records_max == 1 => Framing::Single,
                "array" => Framing::Array,
                _ => Framing::Lines,
            },
            batch_records_max: batch_records_max as usize,
            batch_bytes_max: settings.int("batch.max.bytes") as usize,
            requests_max: settings.int("max.in.flight.requests") as usize,
        })
    }
}
