//! Makes a topology and its input from a seed. The input is in the order of its timestamps.
//!
//! Timestamps are even, and gaps and limits are odd, so no record is exactly at a deadline. Where
//! results can have equal timestamps, no later operator depends on their order.

use std::collections::BTreeMap;

use client::{Bytes, ProducerRecord, TimestampMs};
use env::entropy::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};
use topology::{
    Every, Hopping, Long, MILLISECOND, Plan, Session, Sliding, Stream, Topology, Tumbling,
    TypedTopic, Utf8, Windowed, Within,
};

const RECORDS: usize = 60;
const KEYS: u32 = 5;
const TEXT: (Utf8, Utf8, Utf8) = (Utf8, Utf8, Utf8);

type Texts = Stream<String, String>;
pub type Row = (Option<Bytes>, Option<Bytes>);

pub struct Case {
    pub plan: Plan,
    pub input: Vec<ProducerRecord>,
    pub output: String,
    /// Whether the output has the updates of a table, of which only the last ones count.
    is_table: bool,
}

impl Case {
    /// The names of the application and of its topics start with `name`.
    pub fn new(seed: u64, name: &str) -> Case {
        let mut it = Builder {
            t: Topology::new(name),
            name,
            dice: ChaCha8Rng::seed_from_u64(seed),
            inputs: Vec::new(),
            names: 0,
            has_ties: false,
        };
        let mut stream = it.source();
        for _ in 0..2 + it.below(4) {
            if it.below(3) > 0 {
                stream = rekeyed(&stream);
            }
            stream = it.operator(&stream).with_formats(Utf8, Utf8);
        }
        let (output, is_table) = (format!("{name}.out"), it.below(3) == 0);
        it.end(&stream, &output, is_table);
        Case {
            input: it.records(),
            plan: it.t.build().unwrap(),
            output,
            is_table,
        }
    }

    /// What must be equal in all runs.
    pub fn final_results(&self, rows: impl Iterator<Item = Row>) -> Vec<Row> {
        let mut rows = match self.is_table {
            true => Vec::from_iter(BTreeMap::from_iter(rows)),
            false => Vec::from_iter(rows),
        };
        rows.sort();
        rows
    }
}

struct Builder<'a> {
    t: Topology,
    name: &'a str,
    dice: ChaCha8Rng,
    inputs: Vec<String>,
    names: usize,
    has_ties: bool,
}

impl Builder<'_> {
    fn below(&mut self, end: u32) -> u32 {
        self.dice.next_u32() % end
    }

    fn name(&mut self) -> String {
        self.names += 1;
        format!("n{}", self.names)
    }

    fn odd(&mut self, end: u32) -> std::time::Duration {
        (1 + 2 * self.below(end / 2)) * MILLISECOND
    }

    fn source(&mut self) -> Texts {
        let topic = format!("{}.in{}", self.name, self.inputs.len());
        self.inputs.push(topic.clone());
        self.t.stream(text(&topic)).drop_null_keys()
    }

    /// Another input, which may come through a repartition.
    fn side(&mut self) -> Texts {
        let source = self.source();
        if self.below(2) == 0 {
            source
        } else {
            rekeyed(&source)
        }
    }

    fn operator(&mut self, stream: &Texts) -> Texts {
        let (name, size) = (self.name(), (200 + 2 * self.below(400)) * MILLISECOND);
        let kinds = if self.has_ties { 8 } else { 17 };
        match self.below(kinds) {
            0 => stream.filter(|_, value| !digest(value).is_multiple_of(4)),
            1 => {
                let side = self.side();
                stream.merge(&side).repartition(&name, Utf8, Utf8)
            }
            2 => {
                let table = self.side().to_table(&format!("{name}-rows"), Utf8, Utf8);
                stream.left_join(&name, &table, |value, row| mix(&value, row))
            }
            3 => {
                let (side, within) = (self.side(), Within::of(size).before(self.odd(600)));
                self.has_ties = true;
                match self.below(3) {
                    0 => stream.join_stream(&name, &side, within, TEXT, |a, b| mix(a, b)),
                    1 => stream.left_join_stream(&name, &side, within, TEXT, |a, b| mix(a, b)),
                    _ => stream.outer_join_stream(&name, &side, within, TEXT, |a, b| mix(&a, b)),
                }
            }
            4..=6 => self.windows(stream, &name, size),
            7 => {
                let topic = text(&format!("{}.{name}", self.name));
                stream.to(topic.clone());
                self.t.stream(topic).drop_null_keys()
            }
            8 => (stream.group_by_key(&name, Utf8, Utf8))
                .reduce(&name, |a, b| mix(&a, b))
                .updates(),
            9 => {
                let table = stream.to_table(&format!("{name}-rows"), Utf8, Utf8);
                table.suppress(&name, self.odd(800)).updates()
            }
            10 => {
                let counts = stream.group_by_key(&name, Utf8, Utf8).count(&name);
                let table = counts.cached().map_values(|it| it.to_string());
                self.side()
                    .left_join(&format!("{name}-join"), &table, |value, row| {
                        mix(&value, row)
                    })
            }
            11 => self.deduplicate(stream, &name),
            12 => self.batches(stream, &name, size),
            13 => stream.map_async(3, |value| async move { Ok::<_, String>(mix(&value, 0)) }),
            14 | 15 => self.foreign_join(stream, &name),
            _ => {
                let totals = stream.group_by(&name, Utf8, Utf8, |key, _| key.clone());
                let totals = totals
                    .window(Tumbling::of(size))
                    .reduce(&name, |a, b| mix(&a, b));
                let table = totals.on_close().map(|it, value| (it.key, value));
                let table = table.to_table(&format!("{name}-rows"), Utf8, Utf8);
                self.side()
                    .left_join(&format!("{name}-join"), &table, |value, row| {
                        mix(&value, row)
                    })
            }
        }
    }

    fn windows(&mut self, stream: &Texts, name: &str, size: std::time::Duration) -> Texts {
        let (grouped, grace) = (stream.group_by_key(name, Utf8, Utf8), self.below(2) * size);
        let windows = match self.below(4) {
            0 => Tumbling::of(size),
            1 => Hopping::of(2 * size, size),
            2 => Sliding::of(size),
            _ => {
                let sessions = grouped.sessions(Session::with_gap(self.odd(600)).grace(grace));
                return finals(&sessions.count(name).on_close());
            }
        };
        let windows = grouped.window(windows.grace(grace));
        let finals = match self.has_ties || self.below(2) == 0 {
            true => finals(&windows.count(name).on_close()),
            false => finals(&windows.reduce(name, |a, b| mix(&a, b)).on_close()),
        };
        // A record can be the last one of several windows.
        self.has_ties = true;
        finals
    }

    /// Some rows have no foreign key, some have one without a row, and both tables have deletions.
    fn foreign_join(&mut self, stream: &Texts, name: &str) -> Texts {
        let rows = |stream: &Texts, side: &str| {
            let table = stream.to_table(&format!("{name}-{side}"), Utf8, Utf8);
            table.filter(|_, value| !digest(value).is_multiple_of(5))
        };
        let (left, right) = (rows(stream, "left"), rows(&self.side(), "right"));
        let foreign = |value: &String| match digest(value) % 7 {
            6 => None,
            key => Some(format!("k{}", key % 3 * 3)),
        };
        let joined = match self.below(3) {
            0 => left.left_join_foreign(name, &right, foreign, Utf8, |a, b| mix(a, b)),
            _ => left.join_foreign(name, &right, foreign, Utf8, |a, b| mix(a, b)),
        };
        if self.below(2) == 0 {
            self.has_ties = true;
            return joined.to_stream().map_values(|it| mix(&it, 0));
        }
        let look_up = |value, row: Option<String>| mix(&value, row);
        (self.side()).left_join(&format!("{name}-join"), &joined, look_up)
    }

    fn deduplicate(&mut self, stream: &Texts, name: &str) -> Texts {
        let ttl = self.odd(600);
        let seen = self.t.expiring_store(name, Utf8, Utf8, ttl);
        let first = stream.process(name, &[&seen.clone()], move |cx, key, value| {
            if cx.get(&seen, &key)?.is_some() {
                return Ok(());
            }
            cx.put(&seen, &key, &value)?;
            cx.forward(key, value)
        });
        Stream::clone(&first)
    }

    /// Collects the values of each key, and passes them on at each tick.
    fn batches(&mut self, stream: &Texts, name: &str, interval: std::time::Duration) -> Texts {
        let store = self.t.store(name, Utf8, Utf8);
        let all = store.clone();
        let collected = stream.process(name, &[&store.clone()], move |cx, key, value| {
            let before = cx.get(&store, &key)?;
            cx.put(&store, &key, &mix(&value, before))
        });
        let batches = collected.punctuate(Every::stream_time(interval), move |cx, _| {
            for (key, value) in cx.range(&all, ..)? {
                cx.delete(&all, &key)?;
                cx.forward(key, value)?;
            }
            Ok(())
        });
        self.has_ties = true;
        Stream::clone(&batches)
    }

    /// The last operator waits for all earlier ones, so no window is open only in some runs.
    fn end(&mut self, stream: &Texts, output: &str, is_table: bool) {
        let grouped = rekeyed(stream).group_by_key("last", Utf8, Utf8);
        if is_table {
            let counts = grouped
                .window(Tumbling::of(500 * MILLISECOND))
                .count("last");
            let counts = counts
                .to_stream()
                .map(|it, count| (format!("{}@{}", it.key, it.start), count));
            return counts.to(TypedTopic::new(output, Utf8, Long));
        }
        // A sum is the same in any order, but its updates are not.
        let sums = match self.has_ties {
            true => grouped.aggregate("last", Utf8, String::new, |_, _, all| mix(&all, 0)),
            false => grouped.reduce("last", |a, b| mix(&a, b)),
        };
        sums.to(text(output));
    }

    /// Some keys are rare, so their partitions are often quiet.
    fn records(&mut self) -> Vec<ProducerRecord> {
        let mut time = 1_000;
        let record = |number| {
            time += 2 + 2 * i64::from(if number == RECORDS {
                5_000
            } else {
                self.below(80)
            });
            let input = self.below(self.inputs.len() as u32) as usize;
            let key = self.below(KEYS).min(self.below(KEYS));
            ProducerRecord {
                timestamp: Some(TimestampMs(time)),
                ..ProducerRecord::new(self.inputs[input].as_str(), format!("v{number}"))
                    .key(format!("k{key}"))
            }
        };
        (1..=RECORDS).map(record).collect()
    }
}

fn text(topic: &str) -> TypedTopic<Utf8, Utf8> {
    TypedTopic::new(topic, Utf8, Utf8)
}

fn rekeyed(stream: &Texts) -> Texts {
    let moved = stream.select_key(|_, value| format!("k{}", digest(value) % u64::from(KEYS)));
    moved.with_formats(Utf8, Utf8)
}

fn finals<V: topology::Data + std::fmt::Debug>(stream: &Stream<Windowed<String>, V>) -> Texts {
    stream.map(|it, value| (it.key, mix(&(it.start, it.end), value)))
}

fn digest(text: &str) -> u64 {
    types::fnv1a(text) >> 20
}

/// It depends on both values, and on their order.
fn mix(one: &impl std::fmt::Debug, other: impl std::fmt::Debug) -> String {
    format!("{:x}", digest(&format!("{one:?} {other:?}")))
}
