//! Checks of the producer.

use std::time::Duration;

use bytes::Bytes;
use ottla_client::{Acks, Outcome, ProducerOptions, ProducerRecord};
use records::{Codec, Header};
use types::{ErrorCode, Offset, TimestampMs};

use crate::{Checked, PARTITIONS, Smoke, text};

impl Smoke {
    pub async fn produce_idempotent(&mut self) -> Checked {
        let producer = self.producer(ProducerOptions::default());
        let mut pending = Vec::new();
        for i in 0..3000i32 {
            let record = ProducerRecord::new(self.topic.clone(), format!("value {i}"))
                .key(format!("key {}", i % 10))
                .partition(i % PARTITIONS);
            pending.push((i % PARTITIONS, producer.send(record).await.map_err(text)?));
        }
        let mut next = [0i64; PARTITIONS as usize];
        for (partition, delivery) in pending {
            let delivered = delivery.await.map_err(text)?;
            ensure!(delivered.partition == partition, "{delivered:?}");
            let expected = &mut next[partition as usize];
            ensure!(
                delivered.offset == Some(Offset(*expected)),
                "{delivered:?} not {expected}"
            );
            *expected += 1;
        }
        // The Java client must choose the same partitions for records with keys.
        for i in 0..20 {
            let key = format!("key {i}");
            let record = ProducerRecord::new(self.topic.clone(), "keyed").key(key.clone());
            let delivered = producer.send(record).await.map_err(text)?;
            let keyless = ProducerRecord::new(self.topic.clone(), "keyless");
            let anywhere = producer.send(keyless).await.map_err(text)?;
            producer
                .flush(Duration::from_secs(10))
                .await
                .map_err(text)?;
            let delivered = delivered.await.map_err(text)?;
            let of_key =
                ottla_client::producer::partitioner::partition_of_key(key.as_bytes(), PARTITIONS);
            ensure!(delivered.partition == of_key, "{delivered:?}");
            anywhere.await.map_err(text)?;
        }
        producer
            .close(Duration::from_secs(10))
            .await
            .map_err(text)?;
        Ok(format!("{next:?}"))
    }

    pub async fn produce_codecs(&mut self) -> Checked {
        for codec in Codec::ALL {
            let producer = self.producer(ProducerOptions {
                codec,
                ..ProducerOptions::default()
            });
            let before = self.end(0).await?;
            let mut pending = Vec::new();
            for i in 0..200 {
                let mut record =
                    ProducerRecord::new(self.topic.clone(), "x".repeat(i)).partition(0);
                record.headers = vec![Header::new(codec.name(), Some(Bytes::from("h")))];
                record.timestamp = Some(TimestampMs(1_700_000_000_000 + i as i64));
                record.key = (i % 2 == 0).then(|| Bytes::from(vec![i as u8; 300]));
                pending.push(producer.send(record).await.map_err(text)?);
            }
            for (delivery, i) in pending.into_iter().zip(0..) {
                let delivered = delivery
                    .await
                    .map_err(|e| format!("{}: {e}", codec.name()))?;
                ensure!(
                    delivered.offset == Some(Offset(before + i)),
                    "{delivered:?}"
                );
            }
            producer
                .close(Duration::from_secs(10))
                .await
                .map_err(text)?;
        }
        Ok(String::new())
    }

    pub async fn produce_other_acks(&mut self) -> Checked {
        let before = self.end(1).await?;
        for (acks, count) in [(Acks::Leader, 10), (Acks::None, 10)] {
            let producer = self.producer(ProducerOptions {
                acks,
                idempotent: false,
                ..ProducerOptions::default()
            });
            for _ in 0..count {
                let record = ProducerRecord::new(self.topic.clone(), "v").partition(1);
                let delivery = producer.send(record).await.map_err(text)?;
                let delivered = delivery.await.map_err(text)?;
                ensure!(
                    delivered.offset.is_some() == (acks == Acks::Leader),
                    "{delivered:?}"
                );
            }
            producer
                .close(Duration::from_secs(10))
                .await
                .map_err(text)?;
        }
        for _ in 0..100 {
            if self.end(1).await? == before + 20 {
                return Ok(String::new());
            }
            self.pause(20).await;
        }
        Err(format!(
            "{} records came, 20 were sent",
            self.end(1).await? - before
        ))
    }

    pub async fn produce_refusals(&mut self) -> Checked {
        let producer = self.producer(ProducerOptions {
            request_bytes_max: 8 << 20,
            allow_auto_create: false,
            ..ProducerOptions::default()
        });
        let outcome = async |record: ProducerRecord| {
            let delivery = producer.send(record).await.map_err(text)?;
            delivery
                .await
                .err()
                .ok_or_else(|| "the record was written".to_owned())
        };
        let before = self.end(2).await?;
        let large = ProducerRecord::new(self.topic.clone(), vec![0u8; 2 << 20]).partition(2);
        let error = outcome(large).await?;
        ensure!(error.outcome == Outcome::NotDone, "{error:?}");
        ensure!(
            error.error.code() == Some(ErrorCode::MESSAGE_TOO_LARGE),
            "{error:?}"
        );
        // The refused batch leaves no gap in the sequence.
        let record = ProducerRecord::new(self.topic.clone(), "after").partition(2);
        let delivered = producer
            .send(record)
            .await
            .map_err(text)?
            .await
            .map_err(text)?;
        ensure!(delivered.offset == Some(Offset(before)), "{delivered:?}");
        let nowhere = ProducerRecord::new(self.topic.clone(), "x").partition(99);
        let error = outcome(nowhere).await?;
        ensure!(error.outcome == Outcome::NotDone, "{error:?}");
        let code = error.error.code();
        ensure!(
            code == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
            "{error:?}"
        );
        let bad = outcome(ProducerRecord::new("no topic", "x")).await?;
        ensure!(
            bad.error.code() == Some(ErrorCode::INVALID_TOPIC_EXCEPTION),
            "{bad:?}"
        );
        producer
            .close(Duration::from_secs(10))
            .await
            .map_err(text)?;
        Ok(text(error))
    }
}
