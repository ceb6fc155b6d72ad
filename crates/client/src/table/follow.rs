//! The two tasks of a table: one applies the topic's records, and one looks up where it ends.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use env::{Clock, Either, Env, Spawner, race, watch};
use tokio::sync::{mpsc, oneshot};

use super::{Shared, State};
use crate::admin::NewTopic;
use crate::{
    Admin, Client, Cluster, Consumer, ConsumerOptions, ConsumerRecord, Error, ErrorCode, Isolation,
    Offset, OffsetSpec, Reset, Result, Start, Str, TopicPartition, Uuid,
};

const IDLE_POLL: Duration = Duration::from_secs(1);
/// A poll does not return early for an aborted transaction, although the position moves. So polls
/// are short while a caller waits.
const URGENT_POLL: Duration = Duration::from_millis(5);
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Keeps the state up to date. After an error, it loads the topic again from its start.
pub(super) async fn records<E: Env, S: State>(
    client: Client<E>,
    topic: NewTopic,
    shared: Arc<Shared<S>>,
    mut wanted: watch::Receiver<Offset>,
) {
    let clock = client.env().clock();
    loop {
        let Err(error) = follow(&client, &topic, &shared, &mut wanted).await;
        tracing::debug!(topic = topic.name.as_str(), %error, "a table cannot be read");
        shared.position.send_replace(None);
        shared.wanted.send_replace(Offset(0));
        shared.trouble.send_replace(Some(error));
        clock.sleep_until(clock.mono().after(RETRY_PAUSE)).await;
    }
}

async fn follow<E: Env, S: State>(
    client: &Client<E>,
    topic: &NewTopic,
    shared: &Shared<S>,
    wanted: &mut watch::Receiver<Offset>,
) -> Result<Infallible> {
    let topic_id = find_or_create(&mut client.admin(), topic).await?;
    let at = TopicPartition::new(topic.name.clone(), 0);
    let mut consumer = consumer(client, &at);
    // A leader that is cut off serves fetches, and the state must not go back to what it has.
    let first_end = high_watermark(consumer.cluster(), &at).await?;
    let mut pending = Vec::new();
    loop {
        let applied = *shared.position.borrow();
        if applied < Some(*wanted.borrow_and_update()) {
            pending.extend(consumer.poll(URGENT_POLL).await?);
        } else if let Either::First(polled) = race(consumer.poll(IDLE_POLL), wanted.changed()).await
        {
            pending.extend(polled?);
        }
        check_identity(&mut consumer, &topic.name, topic_id)?;
        shared.trouble.send_replace(consumer.trouble(&at).cloned());
        // A fetch can end inside a transaction, but the last stable offset cannot.
        let position = consumer.position(&at).map(|(offset, _)| offset);
        if consumer.lag(&at) != Some(0) || position == applied || position < Some(first_end) {
            continue;
        }
        let records = std::mem::take(&mut pending);
        let lock = || shared.state.write().unwrap_or_else(PoisonError::into_inner);
        if applied.is_some() {
            apply(&mut *lock(), &records);
        } else {
            let loaded = client.env().spawner().offload("table", move || {
                let mut state = S::default();
                apply(&mut state, &records);
                state
            });
            let state = loaded.await;
            *lock() = state;
        }
        shared.position.send_replace(position);
    }
}

fn apply<S: State>(state: &mut S, records: &[ConsumerRecord]) {
    records.iter().for_each(|record| state.apply(record));
}

fn consumer<E: Env>(client: &Client<E>, at: &TopicPartition) -> Consumer<E> {
    let options = ConsumerOptions {
        isolation: Isolation::ReadCommitted,
        reset: Reset::Fail,
        poll_records_max: usize::MAX,
        ..ConsumerOptions::default()
    };
    let mut consumer = Consumer::new(client.env(), client.config().client.clone(), options);
    consumer.assign([(at.clone(), Start::Place(OffsetSpec::Earliest))]);
    consumer
}

async fn find_or_create<E: Env>(admin: &mut Admin<E>, topic: &NewTopic) -> Result<Uuid> {
    let missing = Error::server(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
    let name = std::slice::from_ref(&topic.name);
    match admin.describe_topics(name).await?.pop() {
        Some((_, Ok(found))) => return Ok(found.id),
        Some((_, Err(error))) if error.code() != missing.code() => return Err(error),
        _ => {}
    }
    let created = admin.create_topics(std::slice::from_ref(topic), false);
    let (_, created) = created.await?.pop().ok_or(missing)?;
    Ok(created?.id)
}

/// Fails if the topic was deleted or replaced.
fn check_identity<E: Env>(consumer: &mut Consumer<E>, name: &Str, id: Uuid) -> Result<()> {
    let metadata = consumer.cluster().metadata();
    let missing = ErrorCode::UNKNOWN_TOPIC_OR_PARTITION;
    let is_other = |found: Uuid| found != id && found != Uuid::ZERO && id != Uuid::ZERO;
    let is_replaced = metadata.topic(name).is_some_and(|it| is_other(it.id));
    if is_replaced || metadata.topic_error(name) == Some(missing) {
        return Err(Error::server(missing));
    }
    Ok(())
}

/// Looks up the high watermark once for all callers that wait.
pub(super) async fn ends<E: Env, S>(
    mut admin: Admin<E>,
    topic: Str,
    shared: Arc<Shared<S>>,
    mut requests: mpsc::UnboundedReceiver<oneshot::Sender<Result<Offset>>>,
) {
    let at = TopicPartition::new(topic, 0);
    let mut replies = Vec::new();
    while requests.recv_many(&mut replies, usize::MAX).await > 0 {
        let before = *shared.position.borrow();
        let end = match high_watermark(admin.cluster(), &at).await {
            // This end belongs to a new topic, which is not loaded yet.
            Ok(end) if Some(end) < before => Err(Error::server(ErrorCode::OFFSET_NOT_AVAILABLE)),
            end => end,
        };
        if let Ok(end) = end
            && Some(end) > *shared.position.borrow()
        {
            shared.wanted.send_replace(end);
        }
        for reply in replies.drain(..) {
            // The caller may have stopped waiting.
            let _ = reply.send(end.clone());
        }
    }
}

async fn high_watermark<E: Env>(cluster: &mut Cluster<E>, at: &TopicPartition) -> Result<Offset> {
    let isolation = Isolation::ReadUncommitted;
    cluster.require_current_offsets();
    let places = BTreeMap::from([(at.clone(), OffsetSpec::Latest)]);
    let deadline = cluster.deadline();
    let mut found = cluster.list_offsets(places, isolation, deadline).await;
    let found = found.remove(at).transpose().map_err(Error::only_asked)?;
    let end = found.and_then(|found| found.offset);
    end.ok_or_else(|| Error::server(ErrorCode::OFFSET_NOT_AVAILABLE))
}
