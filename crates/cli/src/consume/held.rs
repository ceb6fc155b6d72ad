//! Tells the user when an open transaction keeps `ottla consume` from reading on.

use std::collections::BTreeMap;
use std::time::Duration;

use admin::output::{counted, tell};
use admin::range::{self, Ends};
use anyhow::Result;
use client::{Admin, Consumer, Isolation, TopicPartition};
use env::{Clock, Env};
use env_tokio::TokioEnv;
use types::Mono;

use super::Consume;

/// A transaction that ends within this time is waited for, and not mentioned.
const PATIENCE: Duration = Duration::from_secs(2);
/// One transaction can be open in thousands of partitions.
const NOTES_MAX: usize = 5;

/// The ends of what the command can read, given those of all `written` records.
pub(super) async fn readable(
    admin: &mut Admin<TokioEnv>,
    args: &Consume,
    written: &BTreeMap<TopicPartition, Ends>,
) -> Result<BTreeMap<TopicPartition, Ends>> {
    match args.isolation() {
        Isolation::ReadCommitted => range::stable(admin, written, PATIENCE).await,
        Isolation::ReadUncommitted => Ok(written.clone()),
    }
}

#[derive(Default)]
pub(super) struct Held {
    /// The offset at which each partition waits, and when to say so. `None` once that is done.
    waiting: BTreeMap<TopicPartition, (i64, Option<Mono>)>,
    /// The number of notes since no partition was waiting.
    notes: usize,
}

impl Held {
    /// The offsets from `first` to `end` cannot be read.
    pub fn tell(&mut self, at: &TopicPartition, first: i64, end: i64) {
        self.notes += 1;
        if self.notes <= NOTES_MAX {
            let count = counted(end - first, "record");
            tell!("ottla: an open transaction holds back {count} of {at}, from offset {first} on");
        }
        if self.notes == 1 {
            tell!(
                "next: `ottla txn list --state Ongoing` shows it; `--read-uncommitted` also prints its records"
            );
        } else if self.notes == NOTES_MAX + 1 {
            tell!("ottla: further partitions are held back, too");
        }
    }

    /// Call it after each poll.
    pub fn watch(&mut self, env: &TokioEnv, consumer: &Consumer<TokioEnv>) {
        if consumer.options().isolation == Isolation::ReadUncommitted {
            return;
        }
        let (now, before) = (env.clock().mono(), std::mem::take(&mut self.waiting));
        for at in consumer.assignment() {
            let Some((log, (position, _))) = consumer.log_state(at).zip(consumer.position(at))
            else {
                continue;
            };
            let (first, end) = (log.last_stable.0, log.high_watermark.0);
            if !(first..end).contains(&position.0) {
                continue;
            }
            let same = before.get(at).filter(|it| it.0 == first);
            let mut due = same.map_or(Some(now.after(PATIENCE)), |it| it.1);
            if due.take_if(|due| *due <= now).is_some() {
                self.tell(at, first, end);
            }
            self.waiting.insert(at.clone(), (first, due));
        }
        if self.waiting.is_empty() {
            self.notes = 0;
        }
    }
}
