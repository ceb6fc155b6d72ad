//! Changes a table: takes the transactional id, reads to the end, decides and commits.

use std::time::Duration;

use env::{Clock, Entropy, Env};
use rand_core::Rng;
use types::{Mono, backoff_ms};

use super::{Entry, State, Table, TableError, TableOptions};
use crate::admin::Resource;
use crate::{
    Admin, Client, Config, Error, ErrorCode, Offset, ProducerOptions, ProducerRecord, Str,
    TransactionError, TransactionalProducer,
};

/// The longest pause after the first failed try. It doubles with each further try.
const PAUSE_MS: i64 = 40;
const PAUSE_MS_MAX: i64 = 1000;

/// The part of a table that one change at a time may use.
pub(super) struct Writer<E: Env> {
    client: Client<E>,
    admin: Admin<E>,
    transactional_id: Str,
    /// It has the transactional id, unless another process has taken it since.
    producer: Option<TransactionalProducer<E>>,
    rng: Box<dyn Rng + Send>,
}

impl<E: Env> Writer<E> {
    pub fn new(client: &Client<E>, options: TableOptions) -> Writer<E> {
        let mut config: Config = client.config().clone();
        config.transaction.timeout = options.transaction_timeout;
        config.producer = ProducerOptions {
            request_bytes_max: config.producer.request_bytes_max,
            delivery_timeout: config.client.timeout,
            allow_auto_create: false,
            ..ProducerOptions::default()
        };
        let salt = types::fnv1a(&config.client.client_id);
        Writer {
            rng: Box::new(client.env().entropy().stream("table", salt)),
            client: Client::with_config(client.env(), config),
            admin: client.admin(),
            transactional_id: options.transactional_id,
            producer: None,
        }
    }

    /// Another partition would not be read, and retention would delete the state.
    async fn check_topic(&mut self, name: &Str) -> Result<(), TableError> {
        let (resources, keys) = ([Resource::topic(name.clone())], ["cleanup.policy".into()]);
        let described = self
            .admin
            .describe_configs(&resources, Some(&keys), false, false);
        for (_, entries) in described.await.map_err(TableError::NotDone)? {
            let entries = entries.map_err(TableError::NotDone)?;
            let policy = entries.first().and_then(|entry| entry.value.as_deref());
            if policy != Some("compact") {
                return Err(TableError::Unfit(format!(
                    "the topic {} has cleanup.policy={}, so it can lose records; set it to compact",
                    name.as_str(),
                    policy.unwrap_or_default()
                )));
            }
        }
        let described = self.admin.describe_topics(std::slice::from_ref(name));
        for (_, topic) in described.await.map_err(TableError::NotDone)? {
            let partitions = topic.map_err(TableError::NotDone)?.partitions.len();
            if partitions != 1 {
                return Err(TableError::Unfit(format!(
                    "the topic {} has {partitions} partitions, but it must have one",
                    name.as_str()
                )));
            }
        }
        Ok(())
    }
}

impl<E: Env, S: State> Table<E, S> {
    /// Makes one atomic change. `decide` looks at the state with [`Table::read`], and returns the
    /// entries to write, if any, and the result of the call. It runs again if another writer got in
    /// between. If the call is cancelled, the outcome is unknown.
    ///
    /// # Errors
    /// [`TableError`] tells whether the change may have been stored.
    pub async fn update<T, F>(&self, mut decide: impl FnMut() -> F) -> Result<T, TableError>
    where
        F: Future<Output = (Vec<Entry>, T)>,
    {
        let (clock, deadline) = (self.0.env.clock(), self.deadline());
        let writer = self.until(deadline, self.0.writer.lock()).await;
        let mut writer = writer.map_err(TableError::NotDone)?;
        let mut retries = 0;
        loop {
            let error = match self.try_update(&mut writer, &mut decide, deadline).await {
                Ok((written, result)) => {
                    // The change is committed, even if this process cannot read it yet.
                    let _ = self.until(deadline, self.reach(written)).await;
                    return Ok(result);
                }
                Err(TableError::NotDone(error)) => error,
                // After an unknown outcome the producer stays, and goes on to end its transaction.
                Err(error) => return Err(error),
            };
            writer.producer = None;
            let pause_ms_max = backoff_ms(PAUSE_MS, retries, PAUSE_MS_MAX).cast_unsigned();
            let pause = Duration::from_millis(writer.rng.next_u64() % pause_ms_max);
            let again = clock.mono().after(pause);
            if is_final(&error) || again >= deadline {
                return Err(TableError::NotDone(error));
            }
            clock.sleep_until(again).await;
            retries += 1;
        }
    }

    /// Returns the offset after the written records, and the result of `decide`.
    async fn try_update<T, F>(
        &self,
        writer: &mut Writer<E>,
        decide: &mut impl FnMut() -> F,
        deadline: Mono,
    ) -> Result<(Offset, T), TableError>
    where
        F: Future<Output = (Vec<Entry>, T)>,
    {
        let checked = self.until(deadline, writer.check_topic(&self.0.topic));
        checked.await.map_err(TableError::NotDone)??;
        let prepare = async {
            let producer = match &mut writer.producer {
                Some(producer) => producer,
                none => {
                    let id = writer.transactional_id.clone();
                    none.insert(writer.client.transactional_producer(id).await?)
                }
            };
            let transaction = producer.begin().await.map_err(cause)?;
            self.read_to_end().await?;
            let (entries, result) = decide().await;
            let mut last = None;
            for Entry { key, value } in entries {
                let record = ProducerRecord {
                    topic: self.0.topic.clone(),
                    partition: Some(0),
                    key: Some(key),
                    value,
                    ..ProducerRecord::default()
                };
                last = Some(transaction.send(record).await.map_err(cause)?);
            }
            Ok((transaction, last, result))
        };
        let prepared = self.until(deadline, prepare).await.flatten();
        let (transaction, last, result) = prepared.map_err(TableError::NotDone)?;
        let Some(last) = last else {
            return Ok((Offset(0), result));
        };
        match self.until(deadline, transaction.commit()).await {
            Ok(Ok(())) => {}
            Ok(Err(TransactionError::Unknown(error))) | Err(error) => {
                return Err(TableError::Unknown(error));
            }
            Ok(Err(error)) => return Err(TableError::NotDone(cause(error))),
        }
        let offset = last.await.ok().and_then(|delivered| delivered.offset);
        Ok((offset.map_or(Offset(0), |offset| offset.plus(1)), result))
    }
}

fn cause(error: TransactionError) -> Error {
    error.cause().clone()
}

/// Whether another try would fail in the same way. A fenced writer can see many different codes.
fn is_final(error: &Error) -> bool {
    match error {
        Error::Invalid(_) | Error::Denied { .. } | Error::Unsupported { .. } => true,
        _ => matches!(
            error.code(),
            Some(
                ErrorCode::MESSAGE_TOO_LARGE
                    | ErrorCode::RECORD_LIST_TOO_LARGE
                    | ErrorCode::INVALID_RECORD
                    | ErrorCode::INVALID_TRANSACTION_TIMEOUT
                    | ErrorCode::TOPIC_AUTHORIZATION_FAILED
                    | ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED
            )
        ),
    }
}
