//! A share partition for stories. Ranges in the texts include their ends, as on the wire.
#![allow(dead_code, reason = "each test file uses a part")]

use std::ops::Range;

use bytes::Bytes;
use ottla_share::partition::{
    AbortedTransaction, Acknowledgements, Demand, Effect, Input, LogRead, Rules, Settings,
    SharePartition,
};
use ottla_share::{Notes, StateBatch};
use protocol::Str;
use records::{BatchBuilder, Codec};
use types::{Mono, Now, Offset, TimestampMs, Wall};

pub const GAP: i8 = 0;
pub const ACCEPT: i8 = 1;
pub const RELEASE: i8 = 2;
pub const REJECT: i8 = 3;
pub const RENEW: i8 = 4;

/// A share partition with its log and its stored state.
pub struct Queue {
    pub core: SharePartition,
    pub ms: i64,
    /// How far the wall clock has jumped.
    pub jump_ms: i64,
    pub log: Vec<Bytes>,
    pub aborted: Vec<AbortedTransaction>,
    pub stored: (Offset, Vec<StateBatch>),
    pub notes: Notes,
    /// Whether a write succeeds at once. Otherwise the test steps its result.
    pub stores_at_once: bool,
}

impl Queue {
    pub fn new(settings: Settings, log: Vec<Bytes>) -> Queue {
        let mut queue = Queue {
            core: SharePartition::load(Now::default(), settings, Offset(0), &[], &Notes::default()),
            ms: 0,
            jump_ms: 0,
            log,
            aborted: Vec::new(),
            stored: (Offset(0), Vec::new()),
            notes: Notes::default(),
            stores_at_once: true,
        };
        assert_eq!(queue.step(Input::Timer), "write from 0");
        queue
    }

    pub fn now(&self) -> Now {
        let (mono, wall) = (Mono(0).after_ms(self.ms), Wall(self.ms + self.jump_ms));
        Now { mono, wall }
    }

    pub fn step(&mut self, input: Input<'_>) -> String {
        let mut effects = Vec::new();
        self.core.step(self.now(), input, &mut effects);
        self.carry_out(effects, Vec::new())
    }

    fn carry_out(&mut self, mut effects: Vec<Effect>, mut lines: Vec<String>) -> String {
        while !effects.is_empty() {
            let effect = effects.remove(0);
            lines.extend(text(&effect));
            if let Effect::Write(write) = effect {
                let batches =
                    ottla_share::merge(&self.stored.1, &write.batches, write.start_offset);
                (self.stored, self.notes) = ((write.start_offset, batches), write.notes);
                if self.stores_at_once {
                    (self.core).step(self.now(), Input::Written(Ok(())), &mut effects);
                }
            }
        }
        lines.join("; ")
    }

    pub fn demand(&mut self, demand: Demand) -> String {
        let Some(from) = self.core.next_offset(demand.from) else {
            return String::new();
        };
        let rules = &self.core.settings().rules;
        let read = LogRead::new(from, &self.log, &self.aborted, rules, 1 << 20);
        let mut effects = Vec::new();
        let acquired = self.core.acquire(self.now(), &demand, &read, &mut effects);
        let each =
            (acquired.deliveries.iter()).map(|it| format!("{}#{}", range(&it.offsets), it.count));
        self.carry_out(effects, vec![each.collect::<Vec<_>>().join(", ")])
    }

    /// At most `records_max` records.
    pub fn take(&mut self, member: &'static str, records_max: i64) -> String {
        self.demand(demand(member, records_max))
    }

    pub fn ack(&mut self, member: &'static str, offsets: (i64, i64), types: &[i8]) -> String {
        let mut acknowledgements = Acknowledgements::default();
        acknowledgements.add(offsets, types, true).expect("valid");
        self.step(Input::Acknowledge {
            token: 0,
            member: &Str::from_static(member),
            acknowledgements: &acknowledgements,
        })
    }

    /// Retention is about to delete the records before `before`.
    pub fn expire(&mut self, before: i64) -> String {
        let before = Offset(before);
        let Some(from) = self.core.next_to_expire(before) else {
            return String::new();
        };
        let read = &LogRead::new(
            from,
            &self.log,
            &self.aborted,
            &Rules::with_offsets(),
            1 << 20,
        );
        self.step(Input::Expire { before, read })
    }

    /// The stored counts of the records that were given up.
    pub fn losses(&self) -> String {
        let counts = self.notes.losses.counts().filter(|it| it.1 > 0);
        Vec::from_iter(counts.map(|(cause, count)| format!("{count} {}", cause.name()))).join(", ")
    }

    pub fn at(&mut self, ms: i64) -> String {
        self.ms = ms;
        self.step(Input::Timer)
    }

    pub fn fail_over(&mut self) -> String {
        let settings = self.core.settings().clone();
        self.core = SharePartition::load(
            self.now(),
            settings,
            self.stored.0,
            &self.stored.1,
            &self.notes,
        );
        self.step(Input::Timer)
    }
}

pub fn demand(member: &'static str, records_max: i64) -> Demand {
    Demand {
        member: Str::from_static(member),
        from: Offset(0),
        records_max,
        is_exact: true,
        batch_size: 500,
        bytes_max: usize::MAX,
        min_one: true,
    }
}

fn range(offsets: &Range<i64>) -> String {
    format!("{}-{}", offsets.start, offsets.end - 1)
}

fn text(effect: &Effect) -> Option<String> {
    let parts: Vec<String> = match effect {
        Effect::GaveUp(_) => return None,
        Effect::Answer(_, Ok(())) => vec!["ok".to_owned()],
        Effect::Answer(_, Err(refusal)) => vec![refusal.error.name().to_owned()],
        Effect::WriteDeadLetters(letters) => (letters.iter())
            .map(|it| format!("letter {} {:?}", range(&it.offsets), it.cause))
            .collect(),
        Effect::Write(write) => {
            let batches = write.batches.iter().map(|it| {
                let (state, count) = (it.delivery_state, it.delivery_count);
                format!("{}-{} {state:?}#{count}", it.first_offset, it.last_offset)
            });
            let complete = write.delivery_complete_count;
            let complete = (complete > 0).then(|| format!("{complete} complete"));
            let start = format!("write from {}", write.start_offset);
            [start].into_iter().chain(batches).chain(complete).collect()
        }
    };
    Some(parts.join(", "))
}

/// A batch with one record for each letter of `keys`. A dot is a record without a key.
pub fn keyed(builder: BatchBuilder, first: i64, keys: &str) -> Bytes {
    let mut builder = builder.base_offset(Offset(first));
    for key in keys.as_bytes().chunks(1) {
        let key = Some(key).filter(|key| *key != b".");
        builder.append(TimestampMs(0), key, Some(b"task"), &[]);
    }
    builder.build()
}

pub fn batch(offsets: Range<i64>) -> Bytes {
    let keys = ".".repeat(offsets.clone().count());
    keyed(BatchBuilder::new(Codec::None), offsets.start, &keys)
}

pub fn queue_of(records: i64, change: impl FnOnce(&mut Settings)) -> Queue {
    let mut settings = Settings::default();
    change(&mut settings);
    Queue::new(settings, vec![batch(0..records)])
}
