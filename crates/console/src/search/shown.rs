//! A record as the browser gets it, with the places that match the filter.

use std::borrow::Cow;

use admin::formats::to_base64;
use admin::internal_topics;
use registry::Format;
use serde_json::{Value, json};

use super::filter::{Filter, Part, Scratch, Subject, Term};
use super::reader::Record;
use super::{integer, marks};

/// A row of the table has room for about so many bytes of a value. It shows a later match in an excerpt.
const VISIBLE_BYTES: usize = 64;
/// An excerpt begins so many bytes before its match.
const CONTEXT_BYTES: usize = 20;

/// How much of a record a browser gets.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// Of the key, and of the value.
    bytes: usize,
    headers: usize,
}

impl Limits {
    pub const PREVIEW: Limits = Limits {
        bytes: 400,
        headers: 0,
    };
    pub const WHOLE: Limits = Limits {
        bytes: 2 << 20,
        headers: 200,
    };
    const HEADER_BYTES: usize = 8 << 10;
}

/// A record that is searched and shown. Those of internal topics, and those with a schema, are searched in their decoded form.
pub(crate) struct Shown<'a> {
    record: &'a Record<'a>,
    /// The key and the value as JSON text.
    decoded: Option<(String, Option<String>)>,
    /// For a key and a value that name a schema: the JSON text, or the reason that there is none.
    schemas: [Option<Result<String, String>>; 2],
}

impl<'a> Shown<'a> {
    pub fn new(topic: &str, record: &'a Record<'a>) -> Shown<'a> {
        let decoded = internal_topics::decode(topic, record.view.key, record.view.value);
        let decoded = decoded.and_then(Result::ok);
        let schemas = match record.decoder.filter(|_| decoded.is_none()) {
            Some(decoder) => record.framed().map(|part| part.map(|it| decoder.json(it))),
            None => [None, None],
        };
        Shown {
            record,
            schemas,
            decoded: decoded.map(|it| {
                (
                    it.key.to_string(),
                    (!it.value.is_null()).then(|| it.value.to_string()),
                )
            }),
        }
    }

    fn by_schema(&self, part: usize) -> Option<&[u8]> {
        let json = self.schemas[part].as_ref()?;
        json.as_ref().ok().map(String::as_bytes)
    }

    pub(super) fn subject(&self) -> Subject<'_> {
        let view = &self.record.view;
        let (key, value) = match &self.decoded {
            Some((key, value)) => (Some(key.as_bytes()), value.as_deref().map(str::as_bytes)),
            None => (
                self.by_schema(0).or(view.key),
                self.by_schema(1).or(view.value),
            ),
        };
        Subject {
            key,
            value,
            headers: Some(view),
        }
    }

    pub fn json(&self, partition: i32, filter: &Filter, limits: Limits) -> Value {
        let (Record { view, batch, .. }, subject) = (self.record, self.subject());
        let terms = filter.reasons(&subject, &mut Scratch::default());
        let header = |(key, value), bytes_max| {
            let field = |bytes, name| field(bytes, bytes_max, &terms, Part::Header, name);
            json!({ "key": field(Some(key), None), "value": field(value, Some(key)) })
        };
        let part = |bytes, terms, part| field(bytes, limits.bytes, terms, part, None);
        let headers = view.headers().take(limits.headers);
        let mut answer = json!({
            "partition": partition,
            "offset": self.record.offset,
            "timestamp": self.record.timestamp,
            "key": part(subject.key, &terms[..], Part::Key),
            "value": part(subject.value, &terms[..], Part::Value),
            "headers": Value::from_iter(headers.map(|it| header(it, Limits::HEADER_BYTES))),
            "header_count": view.headers_count,
            "producer": Some(batch.producer_id.0).filter(|it| *it >= 0),
            // A reader of all records corrects this.
            "transaction": batch.attributes.is_transactional().then_some("committed"),
        });
        let is_marked = |bytes, name| {
            let text = text(bytes);
            text.is_some_and(|it| !marks::find(&terms, Part::Header, name, &it).is_empty())
        };
        let mut headers = view.headers().filter(|_| !terms.is_empty());
        if let Some(found) = headers.find(|(key, value)| {
            is_marked(*key, None) || value.is_some_and(|it| is_marked(it, Some(*key)))
        }) {
            answer["matching_header"] = header(found, Limits::PREVIEW.bytes);
        }
        if self.decoded.is_some() {
            answer["decoded"] =
                json!({ "key": answer["key"].take(), "value": answer["value"].take() });
            answer["key"] = part(view.key, &[], Part::Key);
            answer["value"] = part(view.value, &[], Part::Value);
        }
        if self.by_schema(0).or(self.by_schema(1)).is_some() {
            answer["decoded"] = json!({ "key": answer["key"], "value": answer["value"] });
        }
        let parts = [
            ("key", view.key, Part::Key),
            ("value", view.value, Part::Value),
        ];
        let schemas = self.schemas.iter().zip(self.record.framed());
        for ((name, stored, which), (json, framed)) in parts.into_iter().zip(schemas) {
            let (Some(json), Some(framed), Some(decoder)) = (json, framed, self.record.decoder)
            else {
                continue;
            };
            // Most integers begin with a zero byte, as data with a schema do.
            if json.is_err() && stored.and_then(integer::read).is_some() {
                continue;
            }
            answer["schemas"][name] = json!({
                "id": framed.id.to_string(),
                "format": decoder.format(framed.id).map(Format::name),
                "message": decoder.message(framed),
                "error": json.as_ref().err(),
            });
            if json.is_ok() {
                answer[name] = part(stored, &[], which);
            }
        }
        answer
    }
}

/// The digits of an integer, or valid UTF-8.
fn text(bytes: &[u8]) -> Option<Cow<'_, str>> {
    match integer::read(bytes) {
        Some(number) => Some(number.to_string().into()),
        None => std::str::from_utf8(bytes).ok().map(Cow::from),
    }
}

/// It has `text`, `base64`, or for an integer both. `size` is that of the whole.
fn field(
    bytes: Option<&[u8]>,
    bytes_max: usize,
    terms: &[&Term],
    part: Part,
    header: Option<&[u8]>,
) -> Value {
    let Some(bytes) = bytes else {
        return Value::Null;
    };
    let (size, is_integer, text) = (bytes.len(), integer::read(bytes).is_some(), text(bytes));
    let mut field = json!({ "size": size, "is_cut": size > bytes_max, "is_integer": is_integer });
    if is_integer || text.is_none() {
        field["base64"] = to_base64(&bytes[..size.min(bytes_max)]).into();
    }
    let Some(text) = text.as_deref() else {
        return field;
    };
    let shown = 0..text.floor_char_boundary(bytes_max);
    field["text"] = text[shown.clone()].into();
    let found = marks::find(terms, part, header, text);
    if let Some(first) = found.first() {
        field["marks"] = json!(marks::for_browser(&found, text, &shown));
        if first.end > VISIBLE_BYTES && first.start > CONTEXT_BYTES {
            let start = text.floor_char_boundary(first.start - CONTEXT_BYTES);
            let shown = start..text.floor_char_boundary(start + Limits::PREVIEW.bytes);
            let marks = marks::for_browser(&found, text, &shown);
            field["excerpt"] = json!({ "text": text[shown], "marks": marks });
        }
    }
    field
}
