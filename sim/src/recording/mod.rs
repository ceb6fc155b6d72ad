//! Writes down what happens in a run: messages, disk calls, faults, the events of replicas, and
//! log lines.
//!
//! A recording only observes: the run has the same events with and without it. The viewer shows a
//! recording, and [`crate::coverage`] counts what it has reached.

mod batches;
mod disks;
mod evidence;
mod fields;
mod logs;
mod messages;
mod replicas;
mod text;

use std::cell::RefCell;
use std::collections::BTreeMap;

use env::Seen;
use protocol::{ApiKey, MetadataRequest, decode_response};
use types::{TopicPartition, Uuid};
use world::listen::Heard;
use world::{Event, Stop, World};

pub use self::disks::DiskCall;
use self::disks::Disks;
use self::evidence::EVIDENCE;
pub(crate) use self::evidence::{
    Evidence, STORAGE, enter_subject, leave_subject, note_file, watched,
};
pub(crate) use self::fields::Value;
use self::messages::Connections;
pub use self::messages::Message;
pub use self::replicas::{Replica, Replicas};
pub(crate) use self::text::{offsets_in_words, plain};

/// A recorded run.
#[derive(Debug, Default)]
pub struct Recording {
    /// The names of the machines.
    pub machines: Vec<String>,
    /// What happened, in order.
    pub entries: Vec<Entry>,
    /// The names of the topics, as far as they are known.
    pub topics: BTreeMap<Uuid, String>,
    /// The simulated time at the end.
    pub end_ns: u64,
    /// The wall clock of each machine at the end.
    pub wall_ms: Vec<i64>,
}

/// Something that happened.
#[derive(Debug)]
pub struct Entry {
    /// The simulated time.
    pub at_ns: u64,
    /// The index of the machine, unless it concerns all of them.
    pub machine: Option<usize>,
    /// What happened.
    pub what: What,
}

/// What happened.
#[derive(Debug)]
pub enum What {
    /// A request or a response was sent.
    Message(Message),
    /// A replica reported an event.
    Replica(TopicPartition, Seen),
    /// A call that changes the disk was made.
    Disk(DiskCall),
    /// The wall clock has jumped by so many milliseconds.
    ClockJump(i64),
    /// From now on, the clocks run so many millionths fast.
    ClockRate(i64),
    /// A process started. The first on a machine has the number 1.
    Started(u32),
    /// A process ended.
    Stopped(Stop),
    /// A process was paused, or continues.
    Paused(bool),
    /// The link to another machine was cut, or works again.
    #[allow(missing_docs, reason = "the names say it")]
    Link { to: usize, is_cut: bool },
    /// A planned fault was applied: its name, and its description.
    Fault(&'static str, String),
    /// A fault of a disk or a connection had an effect.
    Effect(&'static str),
    /// The faults have ended.
    Healed,
    /// A log line, and its place in the code.
    Log(&'static tracing::Metadata<'static>, String),
    /// The first broken invariant was noticed.
    Violation,
}

#[derive(Default)]
struct Tape {
    entries: Vec<Entry>,
    connections: Connections,
    disks: Disks,
}

thread_local! {
    /// A run has one thread. So faults and checks can reach its recording from anywhere.
    static TAPE: RefCell<Option<Tape>> = const { RefCell::new(None) };
}

/// Adds an entry if the run on this thread is recorded.
pub(crate) fn note(at_ns: u64, machine: Option<usize>, what: impl FnOnce() -> What) {
    if TAPE.with_borrow(Option::is_some) {
        let what = what();
        let entry = Entry {
            at_ns,
            machine,
            what,
        };
        TAPE.with_borrow_mut(|tape| tape.as_mut().map(|tape| tape.entries.push(entry)));
    }
}

/// Marks the moment of a violation, and keeps its subjects. One that is found between polls
/// belongs at the end.
pub(crate) fn note_violation(detail: impl FnOnce() -> String) -> String {
    let detail = evidence::freeze_subjects(detail);
    if let Some((at_ns, machine)) = world::trace::current_poll() {
        note(at_ns, Some(machine), || What::Violation);
    }
    detail
}

/// Records the run on this thread until it is finished or dropped.
pub(crate) struct Recorder {
    _logs: tracing::subscriber::DefaultGuard,
}

impl Recorder {
    pub(crate) fn start(world: &mut World) -> Recorder {
        TAPE.set(Some(Tape::default()));
        world.listen(|heard| {
            TAPE.with_borrow_mut(|tape| tape.as_mut().map(|tape| tape.hear(heard)));
        });
        Recorder {
            _logs: tracing::subscriber::set_default(logs::Lines),
        }
    }

    /// Also collects the evidence for an explanation.
    pub(crate) fn start_with_evidence(world: &mut World) -> Recorder {
        EVIDENCE.set(Some(Evidence::default()));
        Recorder::start(world)
    }

    /// Ends the collection of evidence.
    pub(crate) fn take_evidence() -> Evidence {
        EVIDENCE.take().unwrap_or_default()
    }

    /// If the run has failed, the recording ends with the violation.
    pub(crate) fn finish(self, world: &World, has_failed: bool) -> Recording {
        let mut entries = TAPE.take().unwrap_or_default().entries;
        let mut end_ns = world.now_ns();
        match (entries.iter()).position(|it| matches!(it.what, What::Violation)) {
            Some(place) => {
                entries.truncate(place + 1);
                end_ns = entries[place].at_ns;
            }
            None => entries.extend(has_failed.then_some(Entry {
                at_ns: end_ns,
                machine: None,
                what: What::Violation,
            })),
        }
        let machines = world.nodes().map(|it| world.node_name(it).to_string());
        Recording {
            machines: machines.collect(),
            entries,
            topics: BTreeMap::new(),
            end_ns,
            wall_ms: world.nodes().map(|it| world.wall_ms(it)).collect(),
        }
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        TAPE.set(None);
        EVIDENCE.set(None);
    }
}

impl Tape {
    fn hear(&mut self, heard: Heard<'_>) {
        let what = match heard.event {
            Event::Started { incarnation } => What::Started(incarnation),
            Event::Stopped { how } => What::Stopped(how),
            Event::Paused { paused } => What::Paused(paused),
            Event::Struck { kind } => What::Effect(kind),
            Event::WallJumped { by_ms } => What::ClockJump(by_ms),
            Event::DiskCall { .. } | Event::DiskDone { .. } => {
                heard.bytes.into_iter().for_each(evidence::note_write);
                return self.disks.hear(heard, &mut self.entries);
            }
            Event::Fault { kind, a, .. } => match kind {
                "clock-rate" => What::ClockRate(a as i64),
                "heal" => What::Healed,
                "cut" | "free" => What::Link {
                    to: a as usize,
                    is_cut: kind == "cut",
                },
                _ if kind.starts_with("net-") => What::Effect(kind),
                _ => return,
            },
            Event::Seen(seen) => match crate::oracles::log::partition_in(&seen) {
                Some(at) => What::Replica(at, seen),
                None => return,
            },
            _ => return self.connections.hear(heard, &mut self.entries),
        };
        self.entries.push(Entry {
            at_ns: heard.now_ns,
            machine: heard.node.map(world::NodeId::index),
            what,
        });
    }
}

impl Recording {
    /// Adds the names of the topics that Metadata responses have told.
    pub fn learn_topics(&mut self) {
        for entry in &self.entries {
            if let What::Message(message) = &entry.what
                && (message.api == ApiKey::METADATA && message.request.is_some())
                && let Ok((_, response)) =
                    decode_response::<MetadataRequest>(message.frame.clone(), message.version)
            {
                let known = response
                    .topics
                    .into_iter()
                    .filter(|it| it.topic_id != Uuid::default());
                (self.topics)
                    .extend(known.filter_map(|it| Some((it.topic_id, it.name?.to_string()))));
            }
        }
    }

    /// The name of a partition: `orders-0`.
    #[must_use]
    pub fn name_of(&self, at: TopicPartition) -> String {
        match self.topics.get(&at.topic_id) {
            _ if at.topic_id == Uuid::METADATA_TOPIC => "metadata".to_owned(),
            Some(topic) => format!("{topic}-{}", at.partition.0),
            None => format!("{:.6}-{}", at.topic_id.to_string(), at.partition.0),
        }
    }

    /// The replicas after all entries.
    #[must_use]
    pub fn replicas(&self) -> Replicas {
        let mut replicas = Replicas::new(self);
        for entry in &self.entries {
            replicas.apply(entry);
        }
        replicas
    }
}
