//! After the ending of the run, the group must still have passed all tasks, each for a reason.

use std::time::Duration;

use client::{Consumer, ConsumerOptions, ConsumerRecord, Start, TopicPartition};
use types::Offset;

use super::{Actor, LETTERS};

pub(super) async fn run(mut actor: Actor<'_>) {
    let Some(ends) = actor.note(|queue, _| queue.ends.clone()) else {
        return;
    };
    let starts = loop {
        match actor.start_offsets().await {
            Ok(starts) => break starts,
            Err(error) => actor.back_off(&error).await,
        }
    };
    if actor.spec.dead_letters {
        read_letters(&actor).await;
    }
    let (limit, has_letters) = (actor.spec.delivery_limit, actor.spec.dead_letters);
    actor.note(|queue, judge| {
        for ((partition, start), end) in (0..).zip(starts).zip(ends) {
            judge.check("SH4", start >= end, || {
                format!("the start offset of partition {partition} went from {end} to {start}")
            });
            queue.passed((partition, 0..end), limit, has_letters, judge);
        }
    });
}

async fn read_letters(actor: &Actor<'_>) {
    let (client, at) = (actor.client, TopicPartition::new(LETTERS, 0));
    let mut consumer = Consumer::new(&client.env, client.options(), ConsumerOptions::default());
    consumer.assign([(at.clone(), Start::Offset(Offset(0), None))]);
    while consumer.lag(&at) != Some(0) {
        let letters = match consumer.poll(Duration::from_millis(200)).await {
            Ok(letters) => letters,
            Err(error) => {
                actor.back_off(&error).await;
                continue;
            }
        };
        for letter in letters {
            client.history.exercised("dead-letter");
            let place = number(&letter, "partition").zip(number(&letter, "offset"));
            let is_copy = letter.value.as_deref() == Some(b"task");
            actor.note(|queue, judge| match place {
                Some((partition, offset))
                    if is_copy || queue.may_be_deleted((partition as i32, offset)) =>
                {
                    queue.letter((partition as i32, offset), actor.spec.delivery_limit, judge);
                }
                _ => judge.check("SH10", false, || format!("{letter:?} is incomplete")),
            });
        }
    }
}

fn number(letter: &ConsumerRecord, name: &str) -> Option<i64> {
    let name = format!("__dlq.errors.{name}");
    let header = letter.headers.iter().find(|it| it.key == name)?;
    str::from_utf8(header.value.as_ref()?).ok()?.parse().ok()
}
