//! Writes a step as one line. Of the fields of messages and records, it keeps those about the subject.

use std::collections::BTreeSet;

use env::Seen;
use records::{Batch, ControlRecord, TransactionResult};
use tier::key::Key;
use types::{ErrorCode, TopicPartition};

use super::contents::{Contents, Internal, internal_records};
use super::focus::Focus;
use super::steps::{Step, sides};
use super::tags::{PARTITION_FIELDS, Scope, TOPIC_FIELDS, Tags, used_fields};
use crate::recording::{Message, Recording, Value, What, offsets_in_words, plain};

/// The most bytes of a request, a response or a batch in a line. A log line gets twice as many.
const PART_BYTES_MAX: usize = 110;
/// Of a list of structs, so many are shown.
const ITEMS_MAX: usize = 2;

/// Fields with one of these in their names explain nothing.
#[rustfmt::skip]
const NOISE: [&str; 33] = [
    "timestamp", "_time_ms", "timeout", "interval", "max_", "min_", "bytes", "host", "port", "rack", "endpoint",
    "end_point", "listener", "cluster_id", "director", "incarnation", "session", "hash", "authorized", "error_message",
    "client_", "protocol", "features", "batch_size", "acquire_mode", "isolation", "ottla_", "log_dirs",
    "current_leader", "snapshot_epoch", "complete_count", "recovery_state", "previous_",
];

/// The names of the values of fields that say what a step does. An empty name is not shown.
#[rustfmt::skip]
const STATES: [(&str, &[&str]); 9] = [
    ("transaction_status", &["empty", "ongoing", "prepare commit", "prepare abort", "committed", "aborted", "dead", "prepare fence"]),
    ("committed", &["abort", "commit"]),
    ("transaction_result", &["abort", "commit"]),
    ("acknowledge_types", &["gap", "accept", "release", "reject", "renew"]),
    ("delivery_state", &["available", "acquired", "acknowledged", "archiving", "archived"]),
    ("vote_granted", &["vote refused", "vote granted"]),
    ("pre_vote", &["", "pre-vote"]),
    ("is_fenced", &["", "fenced"]),
    ("verify_only", &["", "only verify"]),
];

/// What the machine of a step does.
pub(super) fn sentence(
    recording: &Recording,
    contents: &Contents,
    focus: &Focus,
    step: &Step,
) -> String {
    let (writer, what) = (
        Writer { recording, focus },
        &recording.entries[step.entry].what,
    );
    let text = recording.describe(what);
    let text = match what {
        What::Message(message) => writer.exchange(&text, message),
        What::Replica(at, Seen::Appended { crc, .. }) if step.batch.is_some() => {
            let batch = contents.batch(*crc).map(|it| writer.batch(*at, it));
            match batch.filter(|it| !it.is_empty()) {
                Some(batch) => format!("{text}: {batch}"),
                None => text,
            }
        }
        What::Replica(_, Seen::Appended { .. }) => text.replacen("appends", "copies", 1),
        What::Replica(..) if !step.removed.is_empty() => {
            let offsets = offsets_in_words(step.removed.start, step.removed.end);
            format!("{text}, and so loses {offsets}")
        }
        What::Log(..) => {
            let words = text.split(' ').filter(|it| !it.starts_with("event="));
            let words = Vec::from_iter(words.map(|it| writer.log_word(it)));
            cut(plain(&words.join(" ")), 2 * PART_BYTES_MAX)
        }
        _ => text,
    };
    recording.with_names(text).replace('\n', " ")
}

/// Adds the states in these fields, at any depth.
pub(super) fn states_in(value: &Value, states: &mut BTreeSet<&'static str>) {
    for (name, field) in value.fields() {
        for item in field.items() {
            states.extend(state(name, item).filter(|it| !it.is_empty()));
            states.extend(
                (name == "throttle_time_ms" && item.number() > Some(0)).then_some("throttled"),
            );
            let diverges = name == "diverging_epoch" && !item.brief().is_empty();
            states.extend(diverges.then_some("diverging"));
            states_in(item, states);
        }
    }
}

fn state(field: &str, value: &Value) -> Option<&'static str> {
    let (_, names) = STATES.iter().find(|it| it.0 == field)?;
    let number = match value.text()? {
        "false" => 0,
        "true" => 1,
        text => text.parse().ok()?,
    };
    names.get(number).copied()
}

struct Writer<'a> {
    recording: &'a Recording,
    focus: &'a Focus,
}

impl Writer<'_> {
    fn exchange(&self, start: &str, message: &Message) -> String {
        let words = |side: &Message| {
            let fields = Value::parse(&side.fields_with_batches().unwrap_or_default());
            self.words(&fields, &Scope::default())
        };
        let (request, response) = sides(self.recording, message);
        let asked = words(request);
        let text = match asked.is_empty() {
            true => start.to_owned(),
            false => format!("{start} ({})", join(&asked)),
        };
        let Some(response) = response else {
            return format!("{text}: no answer");
        };
        let mut told = words(response);
        told.retain(|it| !asked.contains(it));
        let is_error = |it: &String| !it.contains(|it: char| it.is_lowercase() || it == '-');
        if told.iter().any(is_error) {
            told.retain(is_error);
            told.dedup();
        }
        let told = if told.is_empty() {
            "ok".to_owned()
        } else {
            join(&told)
        };
        let fate = response.arrived_ns.map_or(" (does not arrive)", |_| "");
        format!("{text}: {told}{fate}")
    }

    fn batch(&self, at: TopicPartition, batch: &Batch) -> String {
        let header = batch.header();
        let (id, epoch) = (header.producer_id.0, header.producer_epoch.0);
        let records = internal_records(self.recording, at, batch);
        let closest = self.closest(&records, |it| &it.fields, &Scope::default());
        let mut parts = Vec::from_iter(closest.into_iter().map(|it| self.record(it)));
        let control = header
            .attributes
            .is_control()
            .then(|| ControlRecord::of_batch(batch));
        match control.and_then(Result::ok) {
            Some(ControlRecord::EndTransaction(marker)) => {
                let is_commit = marker.result == TransactionResult::Commit;
                let result = if is_commit { "commit" } else { "abort" };
                parts.push(format!("{result} marker of producer {id}, epoch {epoch}"));
            }
            Some(ControlRecord::LeaderChange(_)) => parts.push("a change of the leader".to_owned()),
            Some(_) => parts.extend(crate::oracles::catalog::voters_in(batch).map(|voters| {
                format!("voters {:?}", Vec::from_iter(voters.iter().map(|it| it.0)))
            })),
            None if header.attributes.is_transactional() => {
                parts.push(format!("in a transaction of producer {id}, epoch {epoch}"));
            }
            None if id >= 0 => {
                let sequence = header.base_sequence.0;
                parts.push(format!("producer {id}, epoch {epoch}, sequence {sequence}"));
            }
            None => {}
        }
        cut(parts.join("; "), 2 * PART_BYTES_MAX)
    }

    fn record(&self, record: &Internal) -> String {
        let deletes = if record.is_tombstone {
            "a tombstone of "
        } else {
            ""
        };
        let words = self.words(&record.fields, &Scope::default());
        format!("{deletes}{} ({})", record.name, join(&words))
    }

    /// The items that are closest to the subject.
    fn closest<'a, T>(
        &self,
        items: &'a [T],
        fields: fn(&T) -> &Value,
        scope: &Scope,
    ) -> Vec<&'a T> {
        let closeness = |it| {
            self.focus
                .closeness(&Tags::of(self.recording, fields(it), scope))
        };
        let rated = Vec::from_iter(items.iter().map(|it| (closeness(it), it)));
        let best = rated.iter().map(|it| it.0).fold(0.0, f64::max);
        let closest = rated.into_iter().filter(|it| it.0 >= best);
        closest.map(|it| it.1).take(ITEMS_MAX).collect()
    }

    /// The fields of a struct and of those in it, such as `["orders-0", "committed offset 7"]`.
    fn words(&self, value: &Value, outer: &Scope) -> Vec<String> {
        let scope = outer.enter(self.recording, value);
        let mut words = Vec::new();
        if scope.partitions != outer.partitions {
            words.extend(scope.partitions.iter().cloned());
        }
        let is_nested = |it: &Value| it.items().iter().any(|it| it.text().is_none());
        let is_leaf = !value.fields().iter().any(|it| is_nested(&it.1));
        let number = |name| value.get(name).and_then(Value::number);
        for (name, field) in used_fields(value) {
            let is_topic = scope.topic.is_some() && TOPIC_FIELDS.contains(&name);
            let is_noise = NOISE.iter().any(|it| name.contains(it))
                && !matches!(name, "throttle_time_ms" | "current_leader_epoch");
            let is_told = name == "last_offset" && number("first_offset").is_some();
            let is_opaque = matches!(name, "" | "records") && !is_nested(field);
            if is_noise || is_told || is_opaque {
                continue;
            }
            if is_nested(field) {
                for item in self.closest(field.items(), |it| it, &scope) {
                    let inner = self.words(item, &scope);
                    let is_named = matches!(name, "diverging_epoch" | "snapshot_id");
                    match is_named && !inner.is_empty() {
                        true => {
                            words.push(format!("{}: {}", name.replace('_', " "), inner.join(" ")))
                        }
                        false => words.extend(inner),
                    }
                }
            } else if let ("first_offset", Some(first), Some(last)) =
                (name, field.number(), number("last_offset"))
            {
                words.push(offsets_in_words(first, last.saturating_add(1)));
            } else if is_topic {
                let is_alone = is_leaf && scope.partitions.is_empty();
                words.extend(
                    scope
                        .topic
                        .iter()
                        .filter(|_| is_alone)
                        .map(|it| format!("topic {it}")),
                );
            } else if scope.partitions.is_empty() || !PARTITION_FIELDS.contains(&name) {
                words.extend(atoms(name, field));
            }
        }
        words.dedup();
        words
    }

    /// Keys of objects and ids of members are shortened.
    fn log_word(&self, word: &str) -> String {
        let (name, value) = word.split_once('=').unwrap_or(("", word));
        let file = value.rsplit('/').next().unwrap_or_default();
        match Key::parse(value) {
            Some(Key::Object(key)) => format!("{}/{file}", self.recording.name_of(key.partition)),
            Some(_) => file.to_owned(),
            None if matches!(name, "" | "path" | "object") => value.replace('"', ""),
            None => format!("{name}={}", short(&value.replace('"', ""))),
        }
    }
}

/// A field that is a number, a string or a list of them.
fn atoms(name: &str, field: &Value) -> Option<String> {
    let states = Vec::from_iter(field.items().iter().filter_map(|it| state(name, it)));
    if !states.is_empty() {
        return Some(states.join(" ")).filter(|it| !it.is_empty());
    }
    let label = match name {
        "transactional_id" | "next_producer_id" => name,
        "current_leader_epoch" => "epoch",
        "groups_names" => "groups",
        _ => name.trim_end_matches("_id"),
    };
    let label = label.replace('_', " ");
    match (field.brief().replace('"', "").as_str(), field.number()) {
        (_, Some(0)) if name.ends_with("error_code") => None,
        (_, Some(code)) if name.ends_with("error_code") => {
            Some(ErrorCode(code as i16).name().to_owned())
        }
        (_, Some(0))
            if matches!(
                name,
                "throttle_time_ms" | "log_start_offset" | "in_controlled_shutdown" | "fenced"
            ) =>
        {
            None
        }
        (_, Some(ms)) if name == "throttle_time_ms" => Some(format!("throttled for {ms} ms")),
        (_, Some(sign)) if name == "fenced" => {
            Some(if sign < 0 { "unfenced" } else { "fenced" }.to_owned())
        }
        (_, Some(1)) if name == "count" => Some("1 record".to_owned()),
        (_, Some(count)) if name == "count" => Some(format!("{count} records")),
        (_, Some(-1)) if matches!(name, "committed_offset" | "leader") => {
            Some(format!("no {label}"))
        }
        // These stand for "not set".
        (_, Some(..0 | 0x7fff_ffff | i64::MAX)) | ("" | "(bytes)", _) => None,
        ("true", _) => Some(label),
        (text, _) => Some(format!("{label} {}", short(text))),
    }
}

/// The id of a member ends with a UUID, whose first digits are enough.
fn short(text: &str) -> &str {
    let uuid = text.len().checked_sub(36).and_then(|it| text.get(it..));
    let is_uuid = |it: &str| it.split('-').map(str::len).eq([8, 4, 4, 4, 12]) && it.is_ascii();
    match uuid.is_some_and(is_uuid) {
        true => &text[..text.len() - 32],
        false => text,
    }
}

fn join(words: &[String]) -> String {
    cut(words.join(", "), PART_BYTES_MAX)
}

fn cut(mut text: String, bytes_max: usize) -> String {
    if text.len() > bytes_max {
        let end = text.floor_char_boundary(bytes_max);
        text.truncate(text[..end].rfind(", ").unwrap_or(end));
        text.push_str(", …");
    }
    text
}
