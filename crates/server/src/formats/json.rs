//! Records as JSON objects.

use bytes::Bytes;
use client::{ConsumerRecord, ProducerRecord};
use records::Header;
use serde_json::{Map, Value};
use types::TimestampMs;

use super::{from_base64, to_base64};
use crate::output::{Time, rows};

rows! {
    /// A record.
    struct JsonRecord {
        /// Name of the topic.
        topic: String,
        /// Number of the partition.
        partition: i32,
        /// Offset of the record.
        offset: i64,
        /// Timestamp of the record.
        timestamp: Time,
        /// The key, if it is valid UTF-8.
        key: Option<String>,
        /// The key in base64, if it is not valid UTF-8.
        key_base64: Option<String>,
        /// The value, if it is valid UTF-8.
        value: Option<String>,
        /// The value in base64, if it is not valid UTF-8.
        value_base64: Option<String>,
        /// The headers.
        headers: Vec<JsonHeader>,
    }
    /// A header of a record.
    struct JsonHeader {
        /// The key.
        key: String,
        /// The value, if it is valid UTF-8.
        value: Option<String>,
        /// The value in base64, if it is not valid UTF-8.
        value_base64: Option<String>,
    }
}

/// Valid UTF-8 as text, everything else in base64.
fn split(bytes: Option<&Bytes>) -> (Option<String>, Option<String>) {
    match bytes.map(|bytes| (std::str::from_utf8(bytes), bytes)) {
        None => (None, None),
        Some((Ok(text), _)) => (Some(text.to_owned()), None),
        Some((Err(_), bytes)) => (None, Some(to_base64(bytes))),
    }
}

pub(crate) fn of(record: &ConsumerRecord) -> JsonRecord {
    let (key, key_base64) = split(record.key.as_ref());
    let (value, value_base64) = split(record.value.as_ref());
    let header = |header: &Header| {
        let (value, value_base64) = split(header.value.as_ref());
        JsonHeader {
            key: String::from_utf8_lossy(&header.key).into_owned(),
            value,
            value_base64,
        }
    };
    JsonRecord {
        topic: record.at.topic.to_string(),
        partition: record.at.partition,
        offset: record.offset.0,
        timestamp: Time(record.timestamp.0),
        key,
        key_base64,
        value,
        value_base64,
        headers: record.headers.iter().map(header).collect(),
    }
}

/// Parses a record to produce. It may have the fields of a consumed record; the offset is ignored.
pub(crate) fn parse(line: &[u8]) -> Result<ProducerRecord, String> {
    let value: Value =
        serde_json::from_slice(line).map_err(|error| format!("invalid JSON: {error}"))?;
    let Value::Object(object) = value else {
        return Err("not a JSON object".to_owned());
    };
    const KNOWN: &[&str] = &[
        "topic",
        "partition",
        "offset",
        "timestamp",
        "key",
        "key_base64",
        "value",
        "value_base64",
        "headers",
        "delivery_count",
        "decoded",
    ];
    if let Some(unknown) = object.keys().find(|key| !KNOWN.contains(&key.as_str())) {
        return Err(format!(
            "unknown field `{unknown}`: the fields are {}",
            KNOWN.join(", ")
        ));
    }
    let mut record = ProducerRecord {
        key: bytes(&object, "key")?,
        value: bytes(&object, "value")?,
        ..ProducerRecord::default()
    };
    match object.get("topic") {
        None | Some(Value::Null) => {}
        Some(Value::String(topic)) => record.topic = topic.as_str().into(),
        Some(_) => return Err("`topic` must be a string".to_owned()),
    }
    match object.get("partition") {
        None | Some(Value::Null) => {}
        Some(number) => {
            let number = number.as_i64().and_then(|n| i32::try_from(n).ok());
            record.partition = Some(number.ok_or("`partition` must be a number")?);
        }
    }
    record.timestamp = match object.get("timestamp") {
        None | Some(Value::Null) => None,
        Some(Value::Number(ms)) => Some(
            ms.as_i64()
                .ok_or("`timestamp` must be a whole number of milliseconds")?,
        ),
        Some(Value::String(text)) => {
            let parsed = text.parse::<jiff::Timestamp>();
            Some(
                parsed
                    .map_err(|e| format!("`timestamp`: {e}"))?
                    .as_millisecond(),
            )
        }
        Some(_) => return Err("`timestamp` must be milliseconds or RFC 3339".to_owned()),
    }
    .map(TimestampMs);
    match object.get("headers") {
        None | Some(Value::Null) => {}
        Some(Value::Array(headers)) => {
            for header in headers {
                let header = header.as_object().ok_or("a header must be an object")?;
                let key = header
                    .get("key")
                    .and_then(Value::as_str)
                    .ok_or("a header needs a `key`")?;
                let value = bytes(header, "value")?;
                record
                    .headers
                    .push(Header::new(Bytes::copy_from_slice(key.as_bytes()), value));
            }
        }
        Some(_) => return Err("`headers` must be an array".to_owned()),
    }
    Ok(record)
}

/// The bytes of a key or value. A number, object or array becomes its JSON text.
fn bytes(object: &Map<String, Value>, name: &str) -> Result<Option<Bytes>, String> {
    match (object.get(name), object.get(&format!("{name}_base64"))) {
        (None | Some(Value::Null), Some(Value::String(text))) => {
            let decoded =
                from_base64(text.as_bytes()).map_err(|e| format!("`{name}_base64` {e}"))?;
            Ok(Some(Bytes::from(decoded)))
        }
        (_, Some(other)) if !other.is_null() => Err(format!(
            "`{name}_base64` must be a string, and `{name}` must not be set as well"
        )),
        (None | Some(Value::Null), _) => Ok(None),
        (Some(Value::String(text)), _) => Ok(Some(Bytes::copy_from_slice(text.as_bytes()))),
        (Some(other), _) => Ok(Some(Bytes::from(other.to_string()))),
    }
}

#[cfg(test)]
mod tests {
    use super::super::write::tests::record;
    use super::*;

    #[test]
    fn produce_reads_what_consume_prints() {
        let mut consumed = record();
        consumed.value = Some(Bytes::from_static(b"\xff\0"));
        let line = serde_json::to_vec(&of(&consumed)).unwrap();
        let produced = parse(&line).unwrap();
        assert_eq!(produced.topic, consumed.at.topic);
        assert_eq!(produced.partition, Some(consumed.at.partition));
        assert_eq!(produced.timestamp, Some(consumed.timestamp));
        assert_eq!(produced.key, consumed.key);
        assert_eq!(produced.value, consumed.value);
        assert_eq!(produced.headers, consumed.headers);
    }

    #[test]
    fn values_may_be_json_themselves() {
        let record = parse(br#"{"value":{"a":[1,null]},"key":7,"timestamp":5}"#).unwrap();
        assert_eq!(
            record.value.as_deref(),
            Some(br#"{"a":[1,null]}"#.as_slice())
        );
        assert_eq!(record.key.as_deref(), Some(b"7".as_slice()));
        assert_eq!(record.timestamp, Some(TimestampMs(5)));
        assert_eq!(parse(b"{}").unwrap(), ProducerRecord::default());
    }

    #[test]
    fn invalid_records_are_refused() {
        for bad in [
            "",
            "[]",
            "{",
            r#"{"vallue":1}"#,
            r#"{"partition":"x"}"#,
            r#"{"value":"a","value_base64":"YQ=="}"#,
            r#"{"key_base64":"?"}"#,
            r#"{"headers":[{"value":"x"}]}"#,
            r#"{"timestamp":"noon"}"#,
        ] {
            assert!(parse(bad.as_bytes()).is_err(), "{bad}");
        }
    }
}
