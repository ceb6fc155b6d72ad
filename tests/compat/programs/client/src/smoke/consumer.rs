//! Checks of the consumer without a group.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env_tokio::TokioEnv;
use ottla_client::{
    Consumer, ConsumerOptions, ConsumerRecord, Isolation, OffsetSpec, ProducerOptions,
    ProducerRecord, Reset, Start, TopicPartition,
};
use records::Codec;
use types::{ErrorCode, Offset, TimestampMs};

use crate::{Checked, PARTITIONS, Smoke, text};

impl Smoke {
    async fn read(
        &self,
        consumer: &mut Consumer<TokioEnv>,
        enough: usize,
    ) -> Result<Vec<ConsumerRecord>, String> {
        let mut records = Vec::new();
        let mut empty = 0;
        while records.len() < enough && empty < 5 {
            let polled = consumer.poll(Duration::from_secs(1)).await.map_err(text)?;
            empty += usize::from(polled.is_empty());
            records.extend(polled);
        }
        Ok(records)
    }

    async fn read_all(&self, options: ConsumerOptions) -> Checked {
        let mut consumer = self.consumer(options);
        let start = Start::Place(OffsetSpec::Earliest);
        consumer.assign((0..PARTITIONS).map(|p| (self.at(p), start)));
        let mut expected = 0;
        for p in 0..PARTITIONS {
            expected += self.end(p).await? as usize;
        }
        let records = self.read(&mut consumer, expected).await?;
        ensure!(
            records.len() == expected,
            "{} of {expected} records",
            records.len()
        );
        let mut next: BTreeMap<TopicPartition, i64> = BTreeMap::new();
        for record in &records {
            let next = next.entry(record.at.clone()).or_default();
            ensure!(
                record.offset == Offset(*next),
                "{} not {next}",
                record.offset
            );
            *next += 1;
        }
        let headers: BTreeSet<&[u8]> = records
            .iter()
            .flat_map(|r| &r.headers)
            .map(|h| &h.key[..])
            .collect();
        ensure!(headers.len() == Codec::ALL.len(), "{headers:?}");
        let lag = consumer.log_state(&self.at(0)).ok_or("no log state")?;
        let (position, _) = consumer.position(&self.at(0)).ok_or("no position")?;
        ensure!(lag.high_watermark == position, "{lag:?} {position}");
        let polled = consumer
            .poll(Duration::from_millis(700))
            .await
            .map_err(text)?;
        ensure!(polled.is_empty(), "{} unexpected records", polled.len());
        Ok(format!("{expected} records"))
    }

    pub async fn consume_all(&mut self) -> Checked {
        self.read_all(ConsumerOptions {
            isolation: Isolation::ReadCommitted,
            ..ConsumerOptions::default()
        })
        .await
    }

    pub async fn consume_without_sessions(&mut self) -> Checked {
        self.read_all(ConsumerOptions {
            sessions: false,
            partition_bytes_max: 4096,
            poll_records_max: 37,
            ..ConsumerOptions::default()
        })
        .await
    }

    pub async fn consume_from_places(&mut self) -> Checked {
        let mut consumer = self.consumer(ConsumerOptions::default());
        consumer.assign([(self.at(0), Start::Offset(Offset(5), None))]);
        let records = self.read(&mut consumer, 1).await?;
        ensure!(records[0].offset == Offset(5), "{:?}", records[0].offset);
        consumer
            .seek(&self.at(0), Start::Offset(Offset(2), None))
            .map_err(text)?;
        let records = self.read(&mut consumer, 1).await?;
        ensure!(records[0].offset == Offset(2), "{:?}", records[0].offset);
        let start = Start::Place(OffsetSpec::Timestamp(TimestampMs(0)));
        consumer.seek(&self.at(0), start).map_err(text)?;
        let records = self.read(&mut consumer, 1).await?;
        ensure!(records[0].offset == Offset(0), "{:?}", records[0].offset);
        let start = Start::Place(OffsetSpec::Timestamp(TimestampMs(9_000_000_000_000)));
        consumer.seek(&self.at(0), start).map_err(text)?;
        let none = consumer
            .poll(Duration::from_millis(100))
            .await
            .map_err(text)?;
        ensure!(none.is_empty(), "{} records", none.len());
        // The consumer waits at the end of the log for a new record.
        let producer = self.producer(ProducerOptions::default());
        let record = ProducerRecord::new(self.topic.clone(), "late").partition(0);
        let delivered = producer
            .send(record)
            .await
            .map_err(text)?
            .await
            .map_err(text)?;
        let records = self.read(&mut consumer, 1).await?;
        ensure!(
            Some(records[0].offset) == delivered.offset,
            "{:?}",
            records[0]
        );
        consumer.pause(&self.at(0), true).map_err(text)?;
        Ok(String::new())
    }

    pub async fn consume_out_of_range(&mut self) -> Checked {
        let start = Start::Offset(Offset(1_000_000), None);
        let mut consumer = self.consumer(ConsumerOptions {
            reset: Reset::Fail,
            ..ConsumerOptions::default()
        });
        consumer.assign([(self.at(0), start)]);
        let error = consumer
            .poll(Duration::from_secs(5))
            .await
            .err()
            .ok_or("no error")?;
        ensure!(
            error.code() == Some(ErrorCode::OFFSET_OUT_OF_RANGE),
            "{error:?}"
        );
        let mut consumer = self.consumer(ConsumerOptions {
            reset: Reset::Earliest,
            ..ConsumerOptions::default()
        });
        consumer.assign([(self.at(0), start)]);
        let records = self.read(&mut consumer, 1).await?;
        ensure!(records[0].offset == Offset(0), "{:?}", records[0].offset);
        Ok(text(error))
    }
}
