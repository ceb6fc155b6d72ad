//! The entries of a recording in words.

use std::fmt::Write as _;

use env::Seen;
use types::Uuid;
use world::Stop;

use super::fields::take;
use super::{DiskCall, Recording, Value, What};
use crate::oracles::{INVARIANTS, NO_PANIC, Violation};

/// Longer texts are cut.
const TEXT_BYTES_MAX: usize = 1_200;

impl What {
    /// One word for the kind of entry.
    #[must_use]
    pub fn kind(&self) -> &'static str {
        match self {
            What::Message(message) if message.request.is_some() => "response",
            What::Message(_) => "request",
            What::Replica(_, seen) => match seen {
                Seen::LogOpened { .. } => "open",
                Seen::Appended { .. } => "append",
                Seen::Synced { .. } => "sync",
                Seen::HighWatermark { .. } => "commit",
                Seen::LogStart { .. } => "log-start",
                Seen::Acked { .. } => "ack",
                Seen::BecameLeader { .. } => "leader",
                Seen::Assigned { .. } => "isr",
                Seen::Truncated { .. } => "truncate",
                Seen::WentOffline { .. } => "offline",
                _ => "damage",
            },
            What::Disk(_) => "disk",
            What::ClockJump(_) | What::ClockRate(_) => "clock",
            What::Started(_) => "start",
            What::Stopped(_) => "stop",
            What::Paused(true) => "pause",
            What::Paused(false) => "resume",
            What::Link { is_cut: true, .. } => "cut",
            What::Link { .. } => "mend",
            What::Fault(..) => "fault",
            What::Effect(_) => "effect",
            What::Healed => "heal",
            What::Log(..) => "log",
            What::Violation => "violation",
        }
    }
}

impl Recording {
    /// What the machine of an entry does. For a message see [`Recording::brief`].
    #[must_use]
    pub fn describe(&self, what: &What) -> String {
        match what {
            What::Message(message) => {
                let (api, to) = (message.api.name(), &self.machines[message.to]);
                match message.request {
                    Some(_) => format!("answers {api} of {to}"),
                    None => format!("sends {api} to {to}"),
                }
            }
            What::Replica(at, seen) => describe_replica(&self.name_of(*at), seen),
            What::Disk(call) => describe_call(call),
            What::ClockJump(ms) => format!("sees its wall clock jump by {ms:+} ms"),
            What::ClockRate(ppm) => format!("has clocks that run {ppm:+} ppm fast"),
            What::Started(1) => "starts".to_owned(),
            What::Started(_) => "starts again".to_owned(),
            What::Stopped(Stop::Exited) => "has stopped".to_owned(),
            What::Stopped(Stop::Killed) => "is killed".to_owned(),
            What::Stopped(Stop::PowerLost) => "loses power".to_owned(),
            What::Paused(true) => "is paused".to_owned(),
            What::Paused(false) => "continues".to_owned(),
            What::Link { to, is_cut: true } => format!("cannot reach {}", self.machines[*to]),
            What::Link { to, .. } => format!("reaches {} again", self.machines[*to]),
            What::Fault(_, text) => plain(text),
            What::Effect("damage-emptied") => "gets an empty disk".to_owned(),
            What::Effect(kind) => kind.replace('-', " "),
            What::Healed => "the faults end, also those that were to last longer".to_owned(),
            What::Log(_, text) => self.with_names(cut(text.trim().to_owned())),
            What::Violation => "an invariant is broken".to_owned(),
        }
    }

    /// The fields of a message without the names of types and without empty values.
    #[must_use]
    pub fn brief(&self, fields: &str) -> String {
        let text = Value::parse(fields).brief();
        let inner = text.strip_prefix('{').and_then(|it| it.strip_suffix('}'));
        cut(self.with_names(inner.unwrap_or(&text).to_owned()))
    }

    /// What happened, with the names of topics. The message of a panic keeps its other words.
    #[must_use]
    pub fn in_words(&self, violation: &Violation) -> String {
        let Violation { invariant, detail } = violation;
        let is_check = *invariant != NO_PANIC && INVARIANTS.iter().any(|it| it.id == *invariant);
        self.with_names(match is_check {
            true => plain(detail),
            false => detail.clone(),
        })
    }

    /// Replaces the ids of topics with their names.
    #[must_use]
    pub fn with_names(&self, mut text: String) -> String {
        let metadata = (&Uuid::METADATA_TOPIC, "metadata");
        let topics = self.topics.iter().map(|(id, name)| (id, name.as_str()));
        for (id, name) in topics.chain([metadata]) {
            let id = id.to_string();
            for (old, new) in [(&id[..], name), (&format!("{id:.6}-"), &format!("{name}-"))] {
                if text.contains(old) {
                    text = text.replace(old, new);
                }
            }
        }
        text
    }
}

/// Types whose names say nothing that the sentence around them does not.
const WRAPPERS: [&str; 10] = [
    "Some",
    "BrokerId",
    "LeaderEpoch",
    "NextOffset",
    "Offset",
    "PartitionEpoch",
    "PartitionIndex",
    "ProducerEpoch",
    "ProducerId",
    "Sequence",
];

/// Rewrites the `Debug` output in a sentence: `Cut { to: Some(0) }` becomes `Cut (to: 0)`.
pub(crate) fn plain(mut rest: &str) -> String {
    // For each open bracket, whether it is left out.
    let (mut text, mut brackets) = (String::new(), Vec::new());
    while !rest.is_empty() {
        let end = rest.find(|it: char| !it.is_alphanumeric());
        let word = take(&mut rest, end.unwrap_or(usize::MAX));
        if word == "TopicPartition"
            && let Some(fields) = rest.strip_prefix(" { topic_id: ")
            && let Some((id, fields)) = fields.split_once(", partition: PartitionIndex(")
            && let Some((index, after)) = fields.split_once(") }")
        {
            let _ = write!(text, "partition {id:.6}-{index}");
            rest = after;
            continue;
        }
        let is_wrapper = WRAPPERS.contains(&word) && rest.starts_with('(');
        text.push_str(match word {
            _ if is_wrapper => "",
            "None" => "none",
            _ => word,
        });
        let long = ["{ ", " }", " ()"].iter().find(|it| rest.starts_with(*it));
        let bytes = long.map_or(rest.ceil_char_boundary(1), |it| it.len());
        text.push_str(match take(&mut rest, bytes) {
            "(" => {
                brackets.push(is_wrapper);
                if is_wrapper { "" } else { "(" }
            }
            ")" if brackets.pop() == Some(true) => "",
            "{ " => "(",
            " }" => ")",
            " ()" => "",
            other => other,
        });
    }
    text
}

pub(crate) fn offsets_in_words(first: i64, end: i64) -> String {
    match end.saturating_sub(first) {
        1 => format!("offset {first}"),
        _ => format!("offsets {first} to {}", end - 1),
    }
}

fn describe_replica(name: &str, seen: &Seen) -> String {
    let offsets = offsets_in_words;
    match *seen {
        Seen::LogOpened { log_end, .. } => format!("opens {name}, which ends at {}", log_end.0),
        Seen::Appended {
            leader_epoch,
            base_offset,
            next_offset,
            ..
        } => {
            let offsets = offsets(base_offset.0, next_offset.0);
            format!("appends {offsets} of epoch {} to {name}", leader_epoch.0)
        }
        Seen::Synced { upto, .. } => format!("has synced {name} up to {}", upto.0),
        Seen::HighWatermark { high_watermark, .. } => {
            format!("moves the high watermark of {name} to {}", high_watermark.0)
        }
        Seen::LogStart { log_start, .. } => format!("moves the start of {name} to {}", log_start.0),
        Seen::Acked {
            base_offset,
            next_offset,
            acks,
            ..
        } => {
            let offsets = offsets(base_offset.0, next_offset.0);
            let acks = if acks == 1 { "1" } else { "all" };
            format!("acknowledges {offsets} of {name} with acks={acks}")
        }
        Seen::BecameLeader {
            leader_epoch,
            log_end,
            ..
        } => format!(
            "leads {name} in epoch {}, from offset {}",
            leader_epoch.0, log_end.0
        ),
        Seen::Assigned {
            leader, isr, elr, ..
        } => {
            let mut text = match leader.0 {
                -1 => format!("learns that {name} has no leader, ISR {isr:?}"),
                id => format!("learns that {name} has leader {id}, ISR {isr:?}"),
            };
            if elr.iter().next().is_some() {
                let _ = write!(text, ", ELR {elr:?}");
            }
            text
        }
        Seen::Truncated { to, .. } => format!("truncates {name} to {}", to.0),
        Seen::WentOffline { .. } => format!("takes {name} offline"),
        Seen::Faulty { from, to, .. } => {
            format!("finds {} of {name} damaged", offsets(from.0, to.0))
        }
        _ => format!("{seen:?}"),
    }
}

fn describe_call(call: &DiskCall) -> String {
    let (file, position, bytes) = (call.file.unwrap_or_default(), call.position, call.bytes);
    match call.name {
        "write" => format!("writes {bytes} bytes at {position} of file {file}"),
        "sync" => format!("syncs file {file}"),
        "sync-dir" => format!("syncs directory {file}"),
        "set-len" => format!("sets the length of file {file} to {bytes}"),
        "rename" => "renames a file".to_owned(),
        _ => "removes a file".to_owned(),
    }
}

fn cut(mut text: String) -> String {
    if text.len() > TEXT_BYTES_MAX {
        text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_shows_only_what_is_set() {
        let fields = r#"FetchResponse { throttle_time_ms: 0, error_code: 0, name: "a\", }", empty: "", id: b"\0", topics: [Topic { topic_id: AAAAAAAAAAAAAAAAAAAAAQ, index: 0, error_code: 6, leader: Leader { id: -1 }, aborted: Some([]), records: Some(Records(61 bytes)) }], nodes: [] }"#;
        insta::assert_snapshot!(
            Recording::default().brief(fields),
            @r#"name: "a\", }", id: (bytes), topics: [{topic_id: metadata, index: 0, error_code: NOT_LEADER_OR_FOLLOWER, records: 61 bytes}]"#
        );
    }

    #[test]
    fn a_violation_has_names_and_no_rust() {
        let at = crate::history::partition_of(Uuid([7; 16]), 2);
        let recording = Recording {
            topics: [(at.topic_id, "orders".to_owned())].into(),
            ..Recording::default()
        };
        let words = |invariant, detail| recording.in_words(&Violation { invariant, detail });
        let action = "Cut { to: Some(NextOffset(0)), asked_in: None } (ISR {1, 2}), health ()";
        assert_eq!(
            words(
                "R20",
                format!("{}: {action}", crate::oracles::log::show(at))
            ),
            "partition orders-2: Cut (to: 0, asked_in: none) (ISR {1, 2}), health"
        );
        assert_eq!(words("P2", format!("{at:?} é")), "partition orders-2 é");
        assert_eq!(words(NO_PANIC, action.to_owned()), action);
    }

    proptest::proptest! {
        #[test]
        fn any_text_is_read_to_an_end(text in r#"[\[\]{}(),:"\\ bé1]{0,30}"#) {
            let _ = Recording::default().brief(&text);
            plain(&text);
        }
    }
}
