//! Prepares the queue, writes tasks until the last fault, and waits until the group has passed them.

use client::admin::{ConfigChange, NewTopic, Resource, ResourceKind};
use client::{Admin, Error, Lane, Result};
use protocol::ProduceRequest;
use protocol::produce_request::{PartitionProduceData, TopicProduceData};
use records::{BatchBuilder, Codec};
use types::{ErrorCode, Offset, TimestampMs};
use world::SimEnv;
use world::seed::Draw;

use super::{Actor, GROUP, LETTERS, PREPARED, RETRY_MS, TASKS, tasks};
use crate::history::partition_of;

/// The workers must be able to finish so many after the last fault, one after the other.
const TASKS_MAX: i64 = 60;

pub(super) async fn run(mut actor: Actor<'_>) {
    let (client, partitions) = (actor.client, actor.spec.partitions);
    let mut admin = Admin::new(&client.env, client.options());
    // An internal topic that is made before all brokers have registered gets fewer replicas.
    client.topic(&client.scenario.topics[0].name).await;
    while client.history.count_of(PREPARED) == 0 {
        match prepare(&actor, &mut admin).await {
            Ok(()) => client.history.exercised(PREPARED),
            Err(error) => actor.back_off(&error).await,
        }
    }
    let mut ends = vec![0; partitions as usize];
    while !client.history.is_draining() {
        let place = actor.dice.index(ends.len());
        if actor.spec.deletes && actor.dice.chance(150_000) {
            let before = ends[place] - actor.dice.below(4) as i64;
            delete(&actor, &mut admin, place as i32, before).await;
        } else if ends.iter().sum::<i64>() < TASKS_MAX {
            ends[place] = produce(&mut actor, place as i32).await;
        }
        client.pause(&mut actor.dice, actor.spec.pause_ms_max).await;
    }
    while let Err(error) = create(&mut admin, letters_topic()).await {
        actor.back_off(&error).await;
    }
    for partition in 0..partitions {
        ends[partition as usize] = produce(&mut actor, partition).await;
    }
    loop {
        match actor.start_offsets().await {
            Ok(starts) if starts.iter().zip(&ends).all(|(start, end)| start >= end) => {
                return actor.note(|queue, _| queue.ends = Some(starts));
            }
            Ok(starts) => {
                let waiting = format!("the group is at {starts:?} of {ends:?}");
                client.history.met(&client.name, &waiting);
                client.sleep_ms(2 * RETRY_MS).await;
            }
            Err(error) => actor.back_off(&error).await,
        }
    }
}

/// The settings come first, so each node that knows the topics knows them, too.
async fn prepare(actor: &Actor<'_>, admin: &mut Admin<SimEnv>) -> Result<()> {
    let spec = actor.spec;
    let settings = [
        ("share.auto.offset.reset", "earliest".to_owned()),
        (
            "share.delivery.count.limit",
            spec.delivery_limit.to_string(),
        ),
        ("share.record.lock.duration.ms", spec.lock_ms.to_string()),
        ("ottla.share.backoff.ms", spec.backoff_ms.to_string()),
    ];
    let optional = [
        (spec.by_key, "ottla.share.order", "key"),
        (
            spec.dead_letters,
            "errors.deadletterqueue.topic.name",
            LETTERS,
        ),
        (
            spec.dead_letters,
            "errors.deadletterqueue.copy.record.enable",
            "true",
        ),
    ];
    let optional = (optional.into_iter().filter(|it| it.0)).map(|it| (it.1, it.2.to_owned()));
    let changes = (settings.into_iter().chain(optional))
        .map(|(name, value)| (name.to_owned(), ConfigChange::Set(value)));
    let group = Resource {
        kind: ResourceKind::Group,
        name: GROUP,
    };
    for (_, result) in admin
        .alter_configs(&[(group, changes.collect())], false)
        .await?
    {
        result?;
    }
    if !spec.letters_wait {
        create(admin, letters_topic()).await?;
    }
    create(admin, NewTopic::new(TASKS).partitions(spec.partitions)).await
}

fn letters_topic() -> NewTopic {
    let topic = NewTopic::new(LETTERS).partitions(1);
    topic.config("errors.deadletterqueue.group.enable", "true")
}

async fn create(admin: &mut Admin<SimEnv>, topic: NewTopic) -> Result<()> {
    // Clocks differ by days.
    let topic = topic
        .config("retention.ms", "-1")
        .config("message.timestamp.type", "LogAppendTime");
    for (_, result) in admin.create_topics(&[topic], false).await? {
        match result {
            Err(error) if error.code() != Some(ErrorCode::TOPIC_ALREADY_EXISTS) => {
                return Err(error);
            }
            _ => {}
        }
    }
    Ok(())
}

/// Writes a batch, at least once. Returns the offset after it.
async fn produce(actor: &mut Actor<'_>, partition: i32) -> i64 {
    let mut batch = BatchBuilder::new([Codec::None, Codec::Lz4][actor.dice.index(2)]);
    let count = actor.dice.magnitude(1, 6) as i64;
    for _ in 0..count {
        let key = [actor.dice.below(3) as u8];
        batch.append(TimestampMs(-1), Some(&key), Some(b"task"), &[]);
    }
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 1_500,
        topic_data: vec![TopicProduceData {
            name: TASKS.into(),
            partition_data: vec![PartitionProduceData {
                index: partition,
                records: Some(batch.build().into()),
            }],
            ..Default::default()
        }],
    };
    let at = tasks(partition);
    loop {
        let (deadline, cluster) = (actor.cluster.deadline(), &mut actor.cluster);
        let sent = async {
            let (leader, _) = cluster.leader(&at, deadline).await?;
            let leader = cluster.node(Lane::Main, leader, deadline).await?;
            let answer = leader.send(&request, 12)?.answer(deadline).await?;
            let answer = &answer.responses[0].partition_responses[0];
            Error::check(answer.error_code, None).map(|()| answer.base_offset)
        };
        match sent.await {
            Ok(first) => {
                let offsets = first..first + count;
                actor.note(|queue, _| offsets.for_each(|it| queue.produced((partition, it))));
                return first + count;
            }
            Err(error) => {
                actor.cluster.metadata_mut().forget_leader(&at);
                actor.back_off(&error).await;
            }
        }
    }
}

async fn delete(actor: &Actor<'_>, admin: &mut Admin<SimEnv>, partition: i32, before: i64) {
    let Some(topic) = actor.cluster.metadata().topic(TASKS).filter(|_| before > 0) else {
        return;
    };
    let history = &actor.client.history;
    history.deleting_records(partition_of(topic.id, partition), before);
    actor.note(|queue, _| queue.deleting((partition, before)));
    let asked = [(tasks(partition), Some(Offset(before)))].into();
    for result in admin.delete_records(asked).await.into_values() {
        match result {
            Ok(_) => history.exercised("tasks-deleted"),
            Err(error) => actor.client.judge(&error),
        }
    }
}
