//! Turns records into requests. A value from a record can change neither the host, nor the structure of the
//! path, the query or the headers.

use connect::data::{SchemaCache, write_json};
use connect::{Bytes, Error, EventKind, Result, SinkRecord, Value};
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, percent_encode};
use reqwest::header::{CONTENT_TYPE, HeaderMap, HeaderValue};
use reqwest::{Method, Url};
use sha2::{Digest, Sha256};

use super::settings::{Framing, HEADERS, OnNull, Options, URL};

const ESCAPED_IN_URL: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
const ESCAPED_IN_HEADER: &AsciiSet = &CONTROLS.add(b'%');
/// Most servers refuse a longer URL or header, often by closing the connection, which looks like an outage.
const LINE_BYTES_MAX: usize = 8000;

/// One record as a part of a request.
pub(super) struct Item {
    pub record: SinkRecord,
    pub head: Head,
    pub body: Bytes,
}

/// Records with equal heads can share a request.
#[derive(Clone, PartialEq)]
pub(super) struct Head {
    pub method: Method,
    pub url: Url,
    pub headers: HeaderMap,
}

pub(super) struct Request {
    pub head: Head,
    pub body: Bytes,
}

impl Item {
    /// `None` for a tombstone that is skipped.
    pub fn new(record: &SinkRecord, options: &Options) -> Result<Option<Item>> {
        record.check_whole()?;
        let extended = record.with_texts(&mut SchemaCache::new(1));
        let value = &extended.as_ref().unwrap_or(&record.record.value).value;
        let (method, content) = match (value, options.on_null) {
            (Value::Null, OnNull::Undecided) if record.event.kind == EventKind::Echo => {
                return Ok(None);
            }
            (Value::Null, OnNull::Undecided) => {
                return Err(Error::bad_record(
                    "it is a tombstone, which deletes its key. Set behavior.on.null.values to delete to send DELETE, or to ignore",
                ));
            }
            (Value::Null, OnNull::Ignore) => return Ok(None),
            (Value::Null, OnNull::Fail) => {
                return Err(Error::bad_record(
                    "it is a tombstone, and behavior.on.null.values is fail",
                ));
            }
            (Value::Null, OnNull::Delete) => (Method::DELETE, None),
            (value, _) => (
                options.method.clone(),
                Some(content(value, options.framing)),
            ),
        };
        let mut headers = headers(record, options)?;
        let (content_type, body) = content.unzip();
        if let Some(content_type) = content_type {
            headers
                .entry(CONTENT_TYPE)
                .or_insert(HeaderValue::from_static(content_type));
        }
        let url = url(record, options).map_err(|why| why.context(URL))?;
        Ok(Some(Item {
            record: record.clone(),
            head: Head {
                method,
                url,
                headers,
            },
            body: body.unwrap_or_default(),
        }))
    }
}

fn content(value: &Value, framing: Framing) -> (&'static str, Bytes) {
    let json = || {
        let mut json = Vec::new();
        write_json(&mut json, value);
        json.into()
    };
    match (framing, value) {
        (Framing::Single, Value::String(text)) => {
            ("text/plain; charset=utf-8", text.as_bytes().clone())
        }
        (Framing::Single, Value::Bytes(bytes)) => ("application/octet-stream", bytes.clone()),
        (Framing::Lines, _) => ("application/x-ndjson", json()),
        _ => ("application/json", json()),
    }
}

fn url(record: &SinkRecord, options: &Options) -> Result<Url> {
    let text = options.url.fill(&record.record, |out, value| match value {
        None => Err("is null or missing"),
        // Servers and clients take these for another path, even if they are escaped.
        Some(b"" | b"." | b"..") if !out.contains('?') => Err("is empty, or only one or two dots"),
        Some(value) => {
            out.extend(percent_encode(value, ESCAPED_IN_URL));
            Ok(())
        }
    })?;
    let url = Url::parse(&text)
        .ok()
        .filter(|_| text.len() <= LINE_BYTES_MAX);
    url.ok_or_else(|| {
        Error::bad_record(format_args!("the URL has more than {LINE_BYTES_MAX} bytes"))
    })
}

/// A header is left out if it needs a value that the record lacks.
fn headers(record: &SinkRecord, options: &Options) -> Result<HeaderMap> {
    let mut headers = HeaderMap::new();
    for (name, template) in &options.headers {
        let (mut is_whole, mut inserted_bytes) = (true, 0);
        let text = template.fill(&record.record, |out, value| {
            let before = out.len();
            is_whole &= value.is_some();
            out.extend(percent_encode(value.unwrap_or_default(), ESCAPED_IN_HEADER));
            inserted_bytes += out.len() - before;
            if inserted_bytes <= LINE_BYTES_MAX {
                Ok(())
            } else {
                Err("is too long for a header")
            }
        });
        let text = text.map_err(|why| why.context(format_args!("{HEADERS}{name}")))?;
        if is_whole {
            let mut value = HeaderValue::try_from(text)
                .expect("the template is checked, and its values are escaped");
            value.set_sensitive(true);
            headers.append(name, value);
        }
    }
    Ok(headers)
}

/// The request for items with equal heads.
pub(super) fn build(connector: &str, items: &[Item], options: &Options) -> Request {
    let mut head = items[0].head.clone();
    let bodies = || Vec::from_iter(items.iter().map(|it| &it.body[..]));
    let body = match options.framing {
        _ if head.method == Method::DELETE => Bytes::new(),
        Framing::Single => items[0].body.clone(),
        Framing::Array => [b"[", &bodies().join(&b',')[..], b"]"].concat().into(),
        Framing::Lines => [&bodies().join(&b'\n')[..], b"\n"].concat().into(),
    };
    (head.headers.entry("idempotency-key")).or_insert_with(|| idempotency_key(connector, items));
    Request { head, body }
}

/// A UUID of version 8, because many servers take only UUIDs. It also depends on the content of the records,
/// because a topic that is created again uses the same offsets.
fn idempotency_key(connector: &str, items: &[Item]) -> HeaderValue {
    let mut hash = Sha256::new();
    let mut add = |bytes: &[u8]| {
        hash.update((bytes.len() as u64).to_be_bytes());
        hash.update(bytes);
    };
    add(connector.as_bytes());
    for original in items.iter().map(|it| &it.record.original) {
        add(original.at.topic.as_bytes());
        add(&original.at.partition.to_be_bytes());
        add(&original.offset.0.to_be_bytes());
        add(&original.timestamp.0.to_be_bytes());
        add(original.value.as_deref().unwrap_or_default());
    }
    let mut bytes: [u8; 16] = *hash
        .finalize()
        .first_chunk()
        .expect("the hash has 32 bytes");
    (bytes[6], bytes[8]) = (bytes[6] & 0x0f | 0x80, bytes[8] & 0x3f | 0x80);
    let hex = format!("{:032x}", u128::from_be_bytes(bytes));
    let text = [
        &hex[..8],
        &hex[8..12],
        &hex[12..16],
        &hex[16..20],
        &hex[20..],
    ]
    .join("-");
    text.try_into().expect("a UUID is valid in a header")
}
