//! After the ending of the run, the group must still have passed all tasks, each for a reason.

use std::time::Duration;

use client::{Consumer, ConsumerOptions, ConsumerRecord, Start, TopicPartition};
use types::Offset;

use super::{Actor, GROUP, LETTERS, RETRY_MS, TASKS, content};
use crate::oracles::queue::{Cause, Letter};

pub(super) async fn run(mut actor: Actor<'_>) {
    let Some(ends) = actor.note(|queue, _| queue.ends.clone()) else {
        return;
    };
    let starts = loop {
        match actor.look_at_starts().await {
            Ok(Some(starts)) => break starts,
            Ok(None) => actor.client.sleep_ms(RETRY_MS).await,
            Err(error) => actor.back_off(&error).await,
        }
    };
    if actor.spec.dead_letters {
        read_letters(&actor).await;
    }
    let excused = actor.note(|queue, judge| {
        judge.check("SH4", starts.keys().eq(ends.keys()), || {
            format!("the start offsets went from {ends:?} to {starts:?}")
        });
        queue.audit(judge)
    });
    let history = &actor.client.history;
    for is_excused in &excused {
        history.exercised(if *is_excused {
            "task-excused"
        } else {
            "task-audited"
        });
    }
    let is_blind = excused.iter().all(|it| *it);
    history.exercised(if is_blind {
        "queue-excused"
    } else {
        "queue-audited"
    });
}

async fn read_letters(actor: &Actor<'_>) {
    let (client, at) = (actor.client, TopicPartition::new(LETTERS, 0));
    let mut consumer = Consumer::new(&client.env, client.options(), ConsumerOptions::default());
    consumer.assign([(at.clone(), Start::Offset(Offset(0), None))]);
    while consumer.lag(&at) != Some(0) {
        let records = match consumer.poll(Duration::from_millis(200)).await {
            Ok(records) => records,
            Err(error) => {
                actor.back_off(&error).await;
                continue;
            }
        };
        for record in records {
            client.history.exercised("dead-letter");
            actor.note(|queue, judge| {
                let Some(letter) = parse(&record) else {
                    return judge.check("SH10", false, || format!("{record:?} is incomplete"));
                };
                if letter.has_copy {
                    let copy = content(record.key.as_deref(), record.value.as_deref());
                    queue.found(letter.place, copy, judge);
                }
                queue.letter(letter, judge);
            });
        }
    }
}

fn parse(record: &ConsumerRecord) -> Option<Letter> {
    let text = |name: &str| {
        let name = format!("__dlq.errors.{name}");
        let header = record.headers.iter().find(|it| it.key == name)?;
        str::from_utf8(header.value.as_ref()?).ok()
    };
    let letter = Letter {
        place: (
            text("partition")?.parse().ok()?,
            text("offset")?.parse().ok()?,
        ),
        count: text("delivery.count")?.parse().ok()?,
        cause: match text("message")? {
            "Offset rejected by client." => Cause::Rejected,
            "Offset delivery count exceeded the threshold." => Cause::Limit,
            "Offset deleted before the group had finished it." => Cause::Deleted,
            _ => return None,
        },
        has_copy: record.key.is_some() || record.value.is_some(),
    };
    (text("topic")? == TASKS && text("group")? == GROUP.as_str()).then_some(letter)
}
