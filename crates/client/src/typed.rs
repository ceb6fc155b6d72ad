//! Keys and values as Rust types.
//!
//! Types belong to a topic, not to a producer or a consumer. So one transaction can write topics of
//! different types, and a record that cannot be read does not stop a poll.
//!
//! ```
//! use ottla_client::typed::{Json, Long, TypedTopic, Utf8};
//! use ottla_client::{Batch, Env, Producer};
//!
//! #[derive(serde::Serialize, serde::Deserialize)]
//! struct Order {
//!     cents: i64,
//! }
//!
//! async fn bill<E: Env>(batch: Batch<'_, E>, out: &Producer<E>) -> Result<(), Box<dyn std::error::Error>> {
//!     let orders = TypedTopic::new("orders", Utf8, Json::<Order>::default());
//!     let bills = TypedTopic::new("bills", Utf8, Long);
//!     let mut records = Vec::new();
//!     for record in batch.iter() {
//!         if let (Some(customer), Some(order)) = (orders.key(record)?, orders.value(record)?) {
//!             records.push(bills.record(Some(&customer), Some(&order.cents))?);
//!         }
//!     }
//!     out.send_all(records).await?;
//!     Ok(batch.commit().await?)
//! }
//! ```

use std::convert::Infallible;
use std::fmt::Display;
use std::marker::PhantomData;

use crate::{Bytes, ConsumerRecord, Error, ProducerRecord, Result, Str};

/// Converts between a type and bytes.
pub trait Serde {
    /// The type.
    type Item;
    /// Why a conversion fails.
    type Error: Display;

    /// # Errors
    /// The format cannot express the item.
    fn serialize(&self, item: &Self::Item) -> Converted<Bytes, Self>;

    /// # Errors
    /// The bytes do not have the format.
    fn deserialize(&self, bytes: &Bytes) -> Converted<Self::Item, Self>;
}

/// The result of a conversion by `S`.
pub type Converted<T, S> = std::result::Result<T, <S as Serde>::Error>;

/// A topic with the formats of its keys and values. `None` stands for Kafka's null.
#[derive(Clone, Debug)]
pub struct TypedTopic<K, V> {
    name: Str,
    keys: K,
    values: V,
}

impl<K: Serde, V: Serde> TypedTopic<K, V> {
    /// Does not create the topic.
    pub fn new(name: impl Into<Str>, keys: K, values: V) -> TypedTopic<K, V> {
        TypedTopic {
            name: name.into(),
            keys,
            values,
        }
    }

    /// The name, to subscribe to it.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// A record for a producer or a transaction.
    ///
    /// # Errors
    /// The key or the value cannot be serialized.
    pub fn record(&self, key: Option<&K::Item>, value: Option<&V::Item>) -> Result<ProducerRecord> {
        Ok(ProducerRecord {
            topic: self.name.clone(),
            key: self.write("key", &self.keys, key)?,
            value: self.write("value", &self.values, value)?,
            ..ProducerRecord::default()
        })
    }

    /// The key of a consumed record.
    ///
    /// # Errors
    /// It cannot be deserialized, or the record is from another topic. The error names the record.
    pub fn key(&self, record: &ConsumerRecord) -> Result<Option<K::Item>> {
        self.read("key", &self.keys, record, record.key.as_ref())
    }

    /// The value of a consumed record.
    ///
    /// # Errors
    /// As [`TypedTopic::key`].
    pub fn value(&self, record: &ConsumerRecord) -> Result<Option<V::Item>> {
        self.read("value", &self.values, record, record.value.as_ref())
    }

    fn write<S: Serde>(
        &self,
        part: &str,
        serde: &S,
        item: Option<&S::Item>,
    ) -> Result<Option<Bytes>> {
        let bytes = item.map(|item| serde.serialize(item)).transpose();
        let topic = self.name();
        bytes.map_err(|why| Error::Invalid(format!("cannot write a {part} for {topic}: {why}")))
    }

    fn read<S: Serde>(
        &self,
        part: &str,
        serde: &S,
        record: &ConsumerRecord,
        bytes: Option<&Bytes>,
    ) -> Result<Option<S::Item>> {
        let (at, offset) = (&record.at, record.offset.0);
        let invalid = |why: &dyn Display| {
            Error::Invalid(format!(
                "cannot read the {part} at offset {offset} of {at}: {why}"
            ))
        };
        if at.topic != self.name {
            return Err(invalid(&format_args!("it is not in {}", self.name())));
        }
        let item = bytes.map(|bytes| serde.deserialize(bytes)).transpose();
        item.map_err(|why| invalid(&why))
    }
}

/// Leaves the bytes as they are.
#[derive(Clone, Copy, Debug)]
pub struct Raw;

impl Serde for Raw {
    type Item = Bytes;
    type Error = Infallible;

    fn serialize(&self, item: &Bytes) -> Converted<Bytes, Self> {
        Ok(item.clone())
    }

    fn deserialize(&self, bytes: &Bytes) -> Converted<Bytes, Self> {
        Ok(bytes.clone())
    }
}

/// Text, as Java's `StringSerializer` writes it.
#[derive(Clone, Copy, Debug)]
pub struct Utf8;

impl Serde for Utf8 {
    type Item = String;
    type Error = std::str::Utf8Error;

    fn serialize(&self, item: &String) -> Converted<Bytes, Self> {
        Ok(Bytes::copy_from_slice(item.as_bytes()))
    }

    fn deserialize(&self, bytes: &Bytes) -> Converted<String, Self> {
        str::from_utf8(bytes).map(str::to_owned)
    }
}

/// A number in eight bytes, as Java's `LongSerializer` writes it.
#[derive(Clone, Copy, Debug)]
pub struct Long;

impl Serde for Long {
    type Item = i64;
    type Error = String;

    fn serialize(&self, item: &i64) -> Converted<Bytes, Self> {
        Ok(Bytes::copy_from_slice(&item.to_be_bytes()))
    }

    fn deserialize(&self, bytes: &Bytes) -> Converted<i64, Self> {
        let number = bytes[..].try_into().map(i64::from_be_bytes);
        number.map_err(|_| format!("it has {} bytes instead of 8", bytes.len()))
    }
}

/// JSON, for every type that the crate `serde` can convert.
#[derive(Clone, Debug)]
pub struct Json<T>(PhantomData<fn() -> T>);

impl<T> Default for Json<T> {
    fn default() -> Json<T> {
        Json(PhantomData)
    }
}

impl<T: serde::Serialize + serde::de::DeserializeOwned> Serde for Json<T> {
    type Item = T;
    type Error = serde_json::Error;

    fn serialize(&self, item: &T) -> Converted<Bytes, Self> {
        serde_json::to_vec(item).map(Bytes::from)
    }

    fn deserialize(&self, bytes: &Bytes) -> Converted<T, Self> {
        serde_json::from_slice(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{LeaderEpoch, Offset, TimestampMs, TimestampType, TopicPartition};

    fn consumed(record: ProducerRecord) -> ConsumerRecord {
        ConsumerRecord {
            at: TopicPartition {
                topic: record.topic,
                partition: 2,
            },
            offset: Offset(7),
            timestamp: TimestampMs(0),
            timestamp_type: TimestampType::CreateTime,
            leader_epoch: LeaderEpoch(0),
            key: record.key,
            value: record.value,
            headers: record.headers,
        }
    }

    #[test]
    fn items_and_nulls_come_back() {
        let topic = TypedTopic::new("t", Long, Json::<Vec<u8>>::default());
        let record = consumed(topic.record(Some(&258), Some(&vec![1, 2])).unwrap());
        assert_eq!(record.key.as_deref().unwrap(), [0, 0, 0, 0, 0, 0, 1, 2]);
        assert_eq!(record.value.as_deref().unwrap(), b"[1,2]");
        assert_eq!(topic.key(&record), Ok(Some(258)));
        assert_eq!(topic.value(&record), Ok(Some(vec![1, 2])));
        let topic = TypedTopic::new("t", Utf8, Raw);
        let tombstone = consumed(topic.record(Some(&"é".to_owned()), None).unwrap());
        assert_eq!(topic.key(&tombstone).unwrap().unwrap(), "é");
        assert_eq!(topic.value(&tombstone), Ok(None));
    }

    #[test]
    fn an_error_names_the_record() {
        let record = consumed(ProducerRecord::new("t", "abc"));
        let error = |name| {
            TypedTopic::new(name, Raw, Long)
                .value(&record)
                .unwrap_err()
                .to_string()
        };
        assert_eq!(
            error("t"),
            "cannot read the value at offset 7 of t-2: it has 3 bytes instead of 8"
        );
        assert!(error("other").ends_with("it is not in other"));
    }
}
