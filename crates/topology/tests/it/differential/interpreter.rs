//! Builds the topology of a case. The functions equal those in `Differential.java`.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_topology::{
    BuildError, Cogrouped, Context, Data, Every, Fault, Format, GlobalTable, Grouped, Hopping,
    Plan, Session, SessionWindowed, Sliding, Source, Store, Stream, Table, TimeWindowed,
    TimeWindows, Topology, TypedTopic, Utf8, Windowed, WindowedTable, Within,
};
use serde::Deserialize;

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Operator {
    op: String,
    from: Vec<usize>,
    how: String,
    fold: String,
    regroup: bool,
    r#final: bool,
    rekeyed: bool,
    keyed: bool,
    cached: bool,
    own_time: bool,
    size: u64,
    advance: u64,
    grace: u64,
    before: u64,
    after: u64,
    stream_interval: u64,
    clock_interval: u64,
}

type Text = Option<String>;
type Texts = Stream<Text, Text>;
type Rows = Table<String, String>;

enum Node {
    Stream(Texts),
    Table(Rows),
    Global(GlobalTable<String, String>),
    Sink,
}

struct Interpreter {
    t: Topology,
    nodes: Vec<Node>,
    topics: BTreeSet<String>,
    other_branch: Option<Texts>,
}

/// `topics` are the inputs of Java's subtopologies.
pub fn build(operators: &[Operator], topics: BTreeSet<String>) -> Result<Plan, BuildError> {
    let mut it = Interpreter {
        t: Topology::new("app"),
        nodes: Vec::new(),
        other_branch: None,
        topics,
    };
    for operator in operators {
        let node = it.add(operator);
        it.nodes.push(node);
    }
    it.t.build()
}

impl Interpreter {
    fn add(&mut self, it: &Operator) -> Node {
        let name = &format!("n{}", self.nodes.len());
        let table = |index| self.table(it.from[index]);
        Node::Table(match it.op.as_str() {
            "table" => self.t.table(name, self.topic("in", Utf8)),
            "global" => return Node::Global(self.t.global_table(name, self.topic("in", Utf8))),
            "to_table" => self.stream(it.from[0]).to_table(name, Utf8, Utf8),
            "fold" if it.fold == "reduce" => {
                group(self.stream(it.from[0]), it, name).reduce(name, plus)
            }
            "fold" if it.fold == "aggregate" => {
                group(self.stream(it.from[0]), it, name).aggregate(name, Utf8, zero, add)
            }
            "filter_rows" => table(0).filter(|key, value| keep(Some(key), Some(value))),
            "map_rows" => {
                let keyed = it.keyed;
                table(0).map_values_with_key(move |key, value| {
                    glue(Some(&value), "m", Some(if keyed { key } else { "" }))
                })
            }
            "cogroup" if it.how == "table" => self.cogroup(it, name).aggregate(name, Utf8, zero),
            "route" => {
                let sink = self.topic("out", Utf8);
                let prefix = sink.name().to_owned();
                self.stream(it.from[0]).to_each(sink, move |_, value| {
                    format!("{prefix}-{}", hash(value.as_deref()) % 2)
                });
                return Node::Sink;
            }
            "materialize" => table(0).materialize(name, Utf8),
            "regroup" => {
                let groups = table(0).group_by(name, Utf8, Utf8, |key, value| {
                    (key_of(Some(value)), glue(Some(key), ":", Some(value)))
                });
                let minus = |sum: String, value: String| glue(Some(&sum), "-", Some(&value));
                match it.fold.as_str() {
                    "count" => groups.count(name).map_values(|count| count.to_string()),
                    "reduce" => groups.reduce(name, plus, minus),
                    _ => groups.aggregate(name, Utf8, zero, add, move |_, value, sum| {
                        minus(sum, value)
                    }),
                }
            }
            "join_rows" => match it.how.as_str() {
                "inner" => table(0).join(table(1), inner),
                "left" => table(0).left_join(table(1), left),
                _ => table(0).outer_join(table(1), outer),
            },
            "join_foreign" => match it.how.as_str() {
                "inner" => {
                    table(0).join_foreign(name, table(1), |value| key_of(Some(value)), Utf8, inner)
                }
                _ => table(0).left_join_foreign(
                    name,
                    table(1),
                    |value| key_of(Some(value)),
                    Utf8,
                    left,
                ),
            },
            "write_stream" => {
                self.stream(it.from[0]).to(self.topic("out", Utf8));
                return Node::Sink;
            }
            "write_table" => {
                table(0).to(self.topic("out", Utf8));
                return Node::Sink;
            }
            "branch" => {
                let (first, other) = self
                    .stream(it.from[0])
                    .branch(|key, value| keep(key.as_deref(), value.as_deref()));
                self.other_branch = Some(other);
                return Node::Stream(first);
            }
            _ => return Node::Stream(self.add_stream(it, name).with_formats(Utf8, Utf8)),
        })
    }

    fn add_stream(&self, it: &Operator, name: &str) -> Texts {
        let stream = |index| self.stream(it.from[index]);
        let keyed = it.keyed;
        let with_key = move |key: Option<&String>, value: String| match keyed {
            true => Some(glue(key.map(String::as_str), "/", Some(&value))),
            false => Some(value),
        };
        match it.op.as_str() {
            "stream" => self.t.stream_with_nulls(self.topic("in", Utf8)),
            "stream_without_nulls" if it.own_time => {
                let source = Source::new(self.topic("in", Utf8));
                self.t
                    .stream(source.with_timestamp(|_, value| hash(Some(value)) as i64 % 23))
                    .map_values(Some)
            }
            "map_with_key" => stream(0).map_values_with_key(|key, value| {
                Some(glue(key.as_deref(), "/", value.as_deref()))
            }),
            "flat_map_with_key" => stream(0).flat_map_values_with_key(|key, value| {
                copies(Some(glue(key.as_deref(), "/", value.as_deref())))
            }),
            "stamp" => stream(0)
                .process(name, &[], |cx, key, value: Text| {
                    let place = cx
                        .topic()
                        .zip(cx.offset())
                        .map(|(topic, offset)| format!("{topic}{offset}"));
                    cx.forward(key, Some(glue(value.as_deref(), "^", place.as_deref())))
                })
                .assume_partitioned(),
            "suppress" => nullable_keys(
                &self
                    .table(it.from[0])
                    .suppress(&format!("{name}-buffer"), ms(it.size))
                    .to_stream(),
            ),
            "cogroup" => self.cogroup_in_windows(it, name),
            "stream_without_nulls" => self.t.stream(self.topic("in", Utf8)).map_values(Some),
            "filter" => stream(0).filter(|key, value| keep(key.as_deref(), value.as_deref())),
            "map_values" => stream(0).map_values(|value| {
                (hash(value.as_deref()) % 7 != 1).then(|| glue(value.as_deref(), "m", Some("")))
            }),
            "select_key" => stream(0).select_key(|_, value| key_of(value.as_deref())),
            "map" => stream(0).map(|key, value| {
                (
                    key_of(value.as_deref()),
                    Some(glue(key.as_deref(), ":", value.as_deref())),
                )
            }),
            "flat_map_values" => stream(0).flat_map_values(copies),
            "flat_map" => stream(0)
                .flat_map(|_, value| copies(value).map(|copy| (key_of(copy.as_deref()), copy))),
            "shift_time" => {
                let shifted = stream(0).process(name, &[], |cx, key, value: Text| {
                    let time = cx.timestamp() + hash(value.as_deref()) as i64 % 5;
                    cx.forward_at(key, value, time)
                });
                if it.rekeyed {
                    Texts::clone(&shifted)
                } else {
                    shifted.assume_partitioned()
                }
            }
            "other_branch" => self.other_branch.clone().unwrap(),
            "merge" => stream(0).merge(stream(1)),
            "repartition" => stream(0).repartition(name, Utf8, Utf8),
            "fold" => {
                let counts = group(stream(0), it, name).count(name);
                let counts = if it.cached { counts.cached() } else { counts };
                nullable_keys(&counts.updates().map_values(|count| Some(count.to_string())))
            }
            "window" | "sliding" => self.window(it, name),
            "session" => self.session(it, name),
            "join_table" => {
                let table = self.table(it.from[1]);
                let join = move |key: Option<&String>, value: Text, row: Text| {
                    value.map(|value| with_key(key, left(&value, row.as_ref())))
                };
                // Java does not repartition a stream that feeds its own table.
                let stream = match self.topics.contains(&format!("{name}-repartition")) {
                    true => stream(0).clone(),
                    false => stream(0).assume_partitioned(),
                };
                // Java's joins drop null values.
                match it.how.as_str() {
                    "inner" => nullable_keys(
                        &stream
                            .join_with_key(name, table, move |key, value, row| {
                                join(Some(key), value, Some(row))
                            })
                            .drop_null_values(),
                    ),
                    _ => stream
                        .left_join_with_key(name, table, move |key, value, row| {
                            join(key.as_ref(), value, row)
                        })
                        .drop_null_values(),
                }
            }
            "join_global" => {
                let Node::Global(table) = &self.nodes[it.from[1]] else {
                    panic!("the input is no global table");
                };
                let (values, key) = (stream(0).drop_null_values(), |_: &Text, value: &String| {
                    key_of(Some(value))
                });
                match it.how.as_str() {
                    "inner" => values.join_global_with_key(table, key, move |key, value, row| {
                        with_key(key.as_ref(), inner(&value, &row))
                    }),
                    _ => values.left_join_global_with_key(table, key, move |key, value, row| {
                        with_key(key.as_ref(), left(&value, row.as_ref()))
                    }),
                }
            }
            "join_stream" => {
                let within = Within::of(ms(it.before))
                    .after(ms(it.after))
                    .grace(ms(it.grace));
                let (this, other, formats) = (stream(0), stream(1), (Utf8, Utf8, Utf8));
                match it.how.as_str() {
                    "inner" => nullable_keys(&this.join_stream_with_key(
                        name,
                        other,
                        within,
                        formats,
                        move |key, a, b| with_key(Some(key), inner(a, b)),
                    )),
                    "left" => this.left_join_stream_with_key(
                        name,
                        other,
                        within,
                        formats,
                        move |key, a, b| with_key(key.as_ref(), left(a, b)),
                    ),
                    _ => this.outer_join_stream_with_key(
                        name,
                        other,
                        within,
                        formats,
                        move |key, a, b| with_key(key.as_ref(), outer(a, b)),
                    ),
                }
            }
            "to_stream" => nullable_keys(&self.table(it.from[0]).to_stream()),
            "process" => self.process(it, name),
            other => panic!("unknown operator {other}"),
        }
    }

    fn window(&self, it: &Operator, name: &str) -> Texts {
        let grouped =
            group(&without_null_values(self.stream(it.from[0])), it, name).window(windows(it));
        let keys = TimeWindowed::new(Utf8, ms(it.size));
        match it.fold.as_str() {
            "count" => self.results(&grouped.count(name), it, keys),
            "reduce" => self.results(&grouped.reduce(name, plus), it, keys),
            _ => self.results(&grouped.aggregate(name, Utf8, zero, add), it, keys),
        }
    }

    fn cogroup(&self, it: &Operator, name: &str) -> Cogrouped<String, String> {
        let mut all: Option<Cogrouped<String, String>> = None;
        for (index, from) in it.from.iter().enumerate() {
            let grouped = group(
                &without_null_values(self.stream(*from)),
                it,
                &format!("{name}-{index}"),
            );
            let add = move |_: &String, value: String, sum: String| {
                glue(Some(&sum), &format!("<{index}"), Some(&value))
            };
            all = Some(match all {
                Some(all) => all.cogroup(&grouped, add),
                None => grouped.cogroup(add),
            });
        }
        all.unwrap()
    }

    fn cogroup_in_windows(&self, it: &Operator, name: &str) -> Texts {
        let all = self.cogroup(it, name);
        if it.how == "session" {
            let sessions = all.sessions(Session::with_gap(ms(it.size)).grace(ms(it.grace)));
            let table = sessions.aggregate(name, Utf8, zero, |_, sum, other| {
                glue(Some(&sum), "|", Some(&other))
            });
            return self.results(&table, it, SessionWindowed(Utf8));
        }
        let table = all.window(windows(it)).aggregate(name, Utf8, zero);
        self.results(&table, it, TimeWindowed::new(Utf8, ms(it.size)))
    }

    fn session(&self, it: &Operator, name: &str) -> Texts {
        let session = Session::with_gap(ms(it.size)).grace(ms(it.grace));
        let grouped =
            group(&without_null_values(self.stream(it.from[0])), it, name).sessions(session);
        let merge = |_: &String, sum: String, other: String| glue(Some(&sum), "|", Some(&other));
        let keys = SessionWindowed(Utf8);
        match it.fold.as_str() {
            "count" => self.results(&grouped.count(name), it, keys),
            "reduce" => self.results(&grouped.reduce(name, plus), it, keys),
            _ => self.results(&grouped.aggregate(name, Utf8, zero, add, merge), it, keys),
        }
    }

    fn results<V: Data + ToString>(
        &self,
        table: &WindowedTable<String, V>,
        it: &Operator,
        keys: impl Format<Item = Windowed<String>>,
    ) -> Texts {
        let results = if it.r#final {
            table.on_close().map_values(Some)
        } else {
            table.to_stream()
        };
        let texts = results.map_values(|value| value.map(|value| value.to_string()));
        texts.to(self.topic("out", keys));
        texts.map(|key, value| {
            let window = format!("{}-{}", key.start % 100, key.end % 100);
            (
                Some(key.key),
                value.map(|value| glue(Some(&value), "@", Some(&window))),
            )
        })
    }

    fn process(&self, it: &Operator, name: &str) -> Texts {
        let store = self.t.store(name, Utf8, Utf8);
        let own = store.clone();
        let mut processed =
            self.stream(it.from[0])
                .process(name, &[&store], move |cx, key, value| {
                    let Some(key) = key else {
                        return Ok(());
                    };
                    let old = cx.get(&own, &key)?;
                    match value {
                        Some(value) => {
                            cx.put(&own, &key, &glue(old.as_deref(), ",", Some(&value)))?
                        }
                        None => cx.delete(&own, &key)?,
                    }
                    cx.forward(Some(key), old)
                });
        let (by_stream, by_clock) = (it.stream_interval, it.clock_interval);
        for (interval, every) in [
            (by_stream, Every::stream_time(ms(by_stream))),
            (by_clock, Every::wall_clock(ms(by_clock))),
        ] {
            if interval > 0 {
                let store = store.clone();
                processed = processed.punctuate(every, move |cx, _| thin_out(cx, &store));
            }
        }
        Texts::clone(&processed)
    }

    fn topic<K: Format>(&self, prefix: &str, keys: K) -> TypedTopic<K, Utf8> {
        TypedTopic::new(format!("{prefix}{}", self.nodes.len()), keys, Utf8)
    }

    fn stream(&self, index: usize) -> &Texts {
        match &self.nodes[index] {
            Node::Stream(stream) => stream,
            _ => panic!("the input {index} is no stream"),
        }
    }

    fn table(&self, index: usize) -> &Rows {
        match &self.nodes[index] {
            Node::Table(table) => table,
            _ => panic!("the input {index} is no table"),
        }
    }
}

fn group(stream: &Texts, it: &Operator, name: &str) -> Grouped<String, String> {
    match it.regroup {
        true => stream.group_by(name, Utf8, Utf8, |_, value| key_of(value.as_deref())),
        false => stream.group_by_key(name, Utf8, Utf8),
    }
}

fn windows(it: &Operator) -> TimeWindows {
    let windows = match it.op == "sliding" || it.how == "sliding" {
        true => Sliding::of(ms(it.size)),
        false => Hopping::of(ms(it.size), ms(it.advance)),
    };
    windows.grace(ms(it.grace))
}

fn without_null_values(stream: &Texts) -> Texts {
    stream.filter(|_, value| value.is_some())
}

fn nullable_keys(stream: &Stream<String, Text>) -> Texts {
    stream
        .map(|key, value| (Some(key), value))
        .assume_partitioned()
}

fn thin_out(cx: &mut Context<'_, Text, Text>, store: &Store<String, String>) -> Result<(), Fault> {
    for (key, value) in cx.range(store, ..)? {
        if hash(Some(&value)).is_multiple_of(2) {
            cx.delete(store, &key)?;
        }
        cx.forward(Some(key), Some(value))?;
    }
    Ok(())
}

fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn hash(text: Option<&str>) -> usize {
    text.unwrap_or_default().bytes().map(usize::from).sum()
}

fn key_of(text: Option<&str>) -> Text {
    ["a", "b", "ab", "c", "a", "b"]
        .get(hash(text) % 7)
        .map(|key| (*key).to_owned())
}

fn glue(left: Option<&str>, sign: &str, right: Option<&str>) -> String {
    let text = [left.unwrap_or("_"), sign, right.unwrap_or("_")].concat();
    text[text.len().saturating_sub(40)..].to_owned()
}

fn keep(key: Option<&str>, value: Option<&str>) -> bool {
    !(hash(key) + hash(value)).is_multiple_of(3)
}

fn copies(value: Text) -> impl Iterator<Item = Text> {
    (0..hash(value.as_deref()) % 3)
        .map(move |i| Some(glue(value.as_deref(), "#", Some(&i.to_string()))))
}

fn zero() -> String {
    "0".to_owned()
}

fn plus(sum: String, value: String) -> String {
    glue(Some(&sum), "+", Some(&value))
}

#[allow(clippy::ptr_arg, reason = "the operator passes a `&String`")]
fn add(key: &String, value: String, sum: String) -> String {
    glue(Some(&sum), key, Some(&value))
}

fn inner(this: &String, other: &String) -> String {
    outer(Some(this), Some(other))
}

fn left(this: &String, other: Option<&String>) -> String {
    outer(Some(this), other)
}

fn outer(this: Option<&String>, other: Option<&String>) -> String {
    glue(this.map(String::as_str), "&", other.map(String::as_str))
}
