//! Turns a recording into steps. A step knows what it is about, and how much its kind usually matters.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use env::Seen;
use protocol::ApiKey;
use tracing::Level;
use types::{BrokerId, TopicPartition};

use super::contents::{Contents, internal_records};
use super::tags::{Scope, Tag, Tags, machine_of};
use super::words::states_in;
use crate::history::METADATA;
use crate::recording::{Entry, Message, Recording, Replica, Replicas, STORAGE, Value, What};
use crate::view::ROUTINE;

/// The weights of the kinds of steps.
const FAULT: f64 = 4.0;
const LOSS: f64 = 3.0;
const TURN: f64 = 2.0;
const CHANGE: f64 = 1.5;
const USUAL: f64 = 1.0;
pub(super) const TRAFFIC: f64 = 0.6;
pub(super) const IDLE: f64 = 0.25;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Family {
    Exchange,
    Append,
    Replica,
    Log,
    Machine,
}

#[derive(Debug)]
pub(super) struct Step {
    /// The index of its entry. An exchange has that of its response, if there is one.
    pub entry: usize,
    pub at_ns: u64,
    pub family: Family,
    /// Steps of one kind say much the same.
    pub kind: String,
    pub weight: f64,
    pub tags: Tags,
    /// For the first append of a batch: the name of its partition, and its offsets.
    pub batch: Option<(String, Range<i64>)>,
    /// The offsets that a replica loses in this step.
    pub removed: Range<i64>,
}

pub(super) fn of(recording: &Recording, contents: &Contents) -> Vec<Step> {
    let requests = recording.entries.iter().filter_map(|it| match &it.what {
        What::Message(message) => message.request,
        _ => None,
    });
    let mut reader = Reader {
        recording,
        contents,
        steps: Vec::new(),
        answered: requests.collect(),
        nodes: recording.replicas().all.keys().map(|it| it.1).collect(),
        appended: BTreeSet::new(),
        in_transaction: BTreeMap::new(),
        partition_epochs: BTreeMap::new(),
        is_healed: false,
    };
    let mut replicas = Replicas::new(recording);
    for (index, entry) in recording.entries.iter().enumerate() {
        let mut step = Step {
            entry: index,
            at_ns: entry.at_ns,
            family: Family::Machine,
            kind: entry.what.kind().to_owned(),
            weight: 0.0,
            tags: Tags::default(),
            batch: None,
            removed: 0..0,
        };
        match &entry.what {
            What::Message(message) => reader.exchange(&mut step, message),
            What::Replica(at, seen) => {
                let before = entry.machine.and_then(|it| replicas.all.get(&(*at, it)));
                reader.replica(&mut step, *at, seen, before.unwrap_or(&Replica::default()));
            }
            What::Log(site, text) => reader.log_line(&mut step, entry, site, text),
            _ => reader.machine(&mut step, entry),
        }
        replicas.apply(entry);
        reader.steps.extend((step.weight > 0.0).then_some(step));
    }
    reader.steps
}

/// The request of an exchange, and its response.
pub(super) fn sides<'a>(
    recording: &'a Recording,
    message: &'a Message,
) -> (&'a Message, Option<&'a Message>) {
    match message.request.map(|it| &recording.entries[it].what) {
        Some(What::Message(request)) => (request, Some(message)),
        _ => (message, None),
    }
}

struct Reader<'a> {
    recording: &'a Recording,
    contents: &'a Contents,
    steps: Vec<Step>,
    /// The entries of the requests that have a response.
    answered: BTreeSet<usize>,
    /// The machines with replicas.
    nodes: BTreeSet<usize>,
    /// The partition, offset, epoch and checksum of each batch. A second append is a copy.
    appended: BTreeSet<(TopicPartition, i64, i32, u32)>,
    /// What a producer has written to a partition since its last marker.
    in_transaction: BTreeMap<(TopicPartition, i64), Tags>,
    partition_epochs: BTreeMap<TopicPartition, i32>,
    is_healed: bool,
}

impl Reader<'_> {
    fn exchange(&self, step: &mut Step, message: &Message) {
        if self.answered.contains(&step.entry) || message.api == ApiKey::API_VERSIONS {
            return;
        }
        let (request, response) = sides(self.recording, message);
        let (mut states, mut has_errors, mut has_news) = (BTreeSet::new(), false, false);
        for side in [Some(request), response].into_iter().flatten() {
            let text = side.fields_with_batches().unwrap_or_default();
            let (fields, errors) = (Value::parse(&text), Message::errors_in(&text));
            step.tags.read(self.recording, &fields, &Scope::default());
            states.extend(errors.iter().map(|it| it.name()));
            states_in(&fields, &mut states);
            has_errors |= !errors.is_empty();
            has_news |= text.contains("Records { ");
        }
        let asked = &self.recording.entries[message.request.unwrap_or(step.entry)];
        step.tags.names.extend(asked.machine.map(Tag::Sender));
        let is_node = asked.machine.is_some_and(|it| self.nodes.contains(&it));
        let is_lost = response.is_none_or(|it| it.arrived_ns.is_none());
        step.family = Family::Exchange;
        step.kind = format!("{} {states:?} {is_lost} {has_news}", message.api.name());
        step.weight = match message.api {
            ApiKey::METADATA | ApiKey::FIND_COORDINATOR => IDLE / 2.0,
            _ if has_errors && !ROUTINE.contains(&message.api) => TURN,
            _ if has_errors => USUAL,
            // The append of a follower says the same.
            ApiKey::FETCH if has_news && states.is_empty() && is_node => IDLE,
            _ if has_news && states.is_empty() => TRAFFIC,
            ApiKey::SHARE_FETCH | ApiKey::LIST_OFFSETS if states.is_empty() => TRAFFIC,
            api if ROUTINE.contains(&api) && states.is_empty() => IDLE,
            _ => CHANGE,
        };
    }

    fn replica(&mut self, step: &mut Step, at: TopicPartition, seen: &Seen, before: &Replica) {
        let name = self.recording.name_of(at);
        let (mut offsets, is_leader) = (0..0, before.leads.is_some());
        step.family = Family::Replica;
        step.weight = match *seen {
            Seen::Appended {
                leader_epoch,
                base_offset,
                next_offset,
                crc,
                ..
            } => {
                offsets = base_offset.0..next_offset.0;
                if (self.appended).insert((at, offsets.start, leader_epoch.0, crc)) {
                    step.batch = Some((name, offsets));
                    return self.append(step, at, crc);
                }
                TRAFFIC
            }
            Seen::Synced { upto, .. } => {
                offsets = before.synced..upto.0;
                IDLE
            }
            Seen::HighWatermark { high_watermark, .. } => {
                offsets = before.high_watermark..high_watermark.0;
                if is_leader { USUAL } else { IDLE }
            }
            Seen::Acked {
                base_offset,
                next_offset,
                ..
            } => {
                offsets = base_offset.0..next_offset.0;
                TRAFFIC
            }
            Seen::Truncated { to: end, .. } | Seen::LogOpened { log_end: end, .. }
                if end.0 < before.end =>
            {
                step.removed = end.0..before.end;
                LOSS
            }
            Seen::LogOpened { log_end, .. } if log_end.0 == 0 => IDLE,
            Seen::LogOpened { .. } | Seen::Truncated { .. } | Seen::LogStart { .. } => CHANGE,
            Seen::Assigned {
                partition_epoch, ..
            } => {
                let known = self.partition_epochs.entry(at).or_insert(-1);
                let is_news =
                    std::mem::replace(known, partition_epoch.max(*known)) < partition_epoch;
                if is_news || is_leader { USUAL } else { IDLE }
            }
            Seen::BecameLeader { .. } => TURN,
            Seen::Faulty { from, to, .. } => {
                offsets = from.0..to.0;
                LOSS
            }
            _ => LOSS,
        };
        step.kind = format!("{} {name} {}", step.kind, step.weight);
        if !step.removed.is_empty() {
            offsets = step.removed.clone();
            // The loss of a batch is about all that the batch is about.
            let overlaps = |it: &Range<i64>| it.start < offsets.end && offsets.start < it.end;
            let is_lost = |it: &&Step| {
                it.batch
                    .as_ref()
                    .is_some_and(|it| it.0 == name && overlaps(&it.1))
            };
            (self.steps.iter().filter(is_lost)).for_each(|lost| step.tags.add(&lost.tags));
        }
        step.tags.add_records(&name, offsets);
    }

    /// The tags of an append are those of its contents. Its partition is in [`Step::batch`].
    fn append(&mut self, step: &mut Step, at: TopicPartition, crc: u32) {
        (step.family, step.weight) = (Family::Append, USUAL);
        step.tags.records.extend(step.batch.clone());
        let Some(batch) = self.contents.batch(crc) else {
            return;
        };
        let (mut types, mut states) = (BTreeSet::new(), BTreeSet::new());
        for record in internal_records(self.recording, at, batch) {
            let fields = &record.fields;
            step.tags.read(self.recording, fields, &Scope::default());
            let number = |name| fields.get(name).and_then(Value::number);
            step.tags
                .names
                .extend(match number("broker_id").or(number("id")) {
                    _ if record.name == "ProducerIds" => Some(Tag::ProducerIds),
                    broker => broker
                        .filter(|_| at == METADATA)
                        .map(|id| Tag::Machine(machine_of(self.recording, BrokerId(id as i32)))),
                });
            states_in(fields, &mut states);
            step.weight = step
                .weight
                .max(if record.is_tombstone { LOSS } else { CHANGE });
            types.insert((record.name, record.is_tombstone));
        }
        if at == METADATA
            && step
                .tags
                .names
                .iter()
                .all(|it| matches!(it, Tag::Machine(_)))
        {
            // Each broker registers at each start.
            step.weight = TRAFFIC;
        }
        let (header, producer) = (batch.header(), batch.header().producer_id.0);
        let is_control = header.attributes.is_control();
        step.tags
            .names
            .extend((producer >= 0).then_some(Tag::Producer(producer)));
        if is_control {
            // A marker is about all that it commits or aborts.
            let ended = self.in_transaction.remove(&(at, producer));
            step.tags.add(&ended.unwrap_or_default());
            step.weight = CHANGE;
        } else if header.attributes.is_transactional() {
            let open = self.in_transaction.entry((at, producer)).or_default();
            open.add(&step.tags);
        }
        let is_transactional = header.attributes.is_transactional();
        step.kind = format!("{types:?} {states:?} {is_control} {is_transactional}");
    }

    fn log_line(&self, step: &mut Step, entry: &Entry, site: &tracing::Metadata<'_>, text: &str) {
        let fields = Value::of_log_line(text);
        step.tags.read(self.recording, &fields, &Scope::default());
        let (level, is_storage) = (*site.level(), site.target() == STORAGE);
        if step.tags.names.is_empty() && (level <= Level::INFO || is_storage) {
            step.tags.names.extend(entry.machine.map(Tag::Machine));
        }
        let file = ["path", "object"]
            .iter()
            .find_map(|it| fields.get(it)?.text());
        let file = file.and_then(|it| it.rsplit(['/', '.']).next());
        let file = file.unwrap_or_default().replace(char::is_numeric, "");
        (step.family, step.kind) = (Family::Log, format!("{} {file}", site.name()));
        step.weight = match level {
            Level::ERROR | Level::WARN => TURN,
            Level::INFO => CHANGE,
            _ if fields.get("object").is_some() => USUAL,
            _ if is_storage && text.starts_with("syncs") => IDLE,
            _ => TRAFFIC,
        };
    }

    fn machine(&mut self, step: &mut Step, entry: &Entry) {
        step.weight = match &entry.what {
            What::Fault(name, _) => {
                (self.is_healed, step.kind) = (false, format!("{name} {:?}", entry.machine));
                FAULT
            }
            What::Healed => {
                self.is_healed = true;
                USUAL
            }
            What::Started(2..) => USUAL,
            // A fault tells its own crashes and jumps. Those of the ending have no fault.
            What::Stopped(world::Stop::Exited) => CHANGE,
            What::Stopped(_) | What::ClockJump(_) if self.is_healed => LOSS,
            What::Effect(kind) if !kind.starts_with("net-") => {
                step.kind = (*kind).to_owned();
                CHANGE
            }
            _ => 0.0,
        };
        let machines = (entry.machine).map_or(0..self.recording.machines.len(), |it| it..it + 1);
        if step.weight > 0.0 {
            step.tags.names.extend(machines.map(Tag::Machine));
        }
    }
}
