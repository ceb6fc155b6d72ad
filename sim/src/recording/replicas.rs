//! The state of all replicas at some point of a recording.

use std::collections::BTreeMap;
use std::ops::Range;

use env::Seen;
use types::TopicPartition;

use super::{Entry, Recording, What};

/// What a replica has reported about itself.
#[derive(Clone, Debug, Default)]
pub struct Replica {
    /// The offsets of its log, by leader epoch.
    pub epochs: Vec<(i32, Range<i64>)>,
    /// The log end offset.
    pub end: i64,
    /// The end of the durable log.
    pub synced: i64,
    /// The high watermark.
    pub high_watermark: i64,
    /// The epoch in which it believes that it leads.
    pub leads: Option<i32>,
    /// Whether its process runs and has opened the log.
    pub is_open: bool,
    /// Whether it knows of a replica outside the ISR.
    pub is_under_replicated: bool,
}

/// All replicas, by partition and machine.
#[derive(Debug)]
pub struct Replicas {
    /// The replicas.
    pub all: BTreeMap<(TopicPartition, usize), Replica>,
    /// The name of a node's machine ends with its id. Otherwise it is the only node.
    ids: Vec<i32>,
}

impl Replicas {
    /// The state before the first entry.
    #[must_use]
    pub fn new(recording: &Recording) -> Replicas {
        let id = |name: &String| name.rsplit('-').next()?.parse().ok();
        let ids = recording.machines.iter().map(|it| id(it).unwrap_or(1));
        Replicas {
            all: BTreeMap::new(),
            ids: ids.collect(),
        }
    }

    /// The replicas on a machine.
    pub fn on(&self, machine: usize) -> impl Iterator<Item = (TopicPartition, &Replica)> {
        let here = self.all.iter().filter(move |((_, on), _)| *on == machine);
        here.map(|((at, _), replica)| (*at, replica))
    }

    /// Follows the next entry.
    pub fn apply(&mut self, entry: &Entry) {
        let Some(machine) = entry.machine else { return };
        match &entry.what {
            What::Replica(at, seen) => {
                let replica = self.all.entry((*at, machine)).or_default();
                replica.apply(seen, self.ids[machine]);
            }
            What::Stopped(_) => {
                for (_, replica) in self.all.iter_mut().filter(|((_, on), _)| *on == machine) {
                    (replica.is_open, replica.leads) = (false, None);
                }
            }
            _ => {}
        }
    }
}

impl Replica {
    fn apply(&mut self, seen: &Seen, id: i32) {
        match *seen {
            Seen::LogOpened { log_end, .. } => {
                self.cut(log_end.0);
                (self.synced, self.is_open) = (log_end.0, true);
            }
            Seen::Appended {
                leader_epoch,
                base_offset,
                next_offset,
                ..
            } => {
                self.cut(base_offset.0);
                self.end = next_offset.0;
                self.leads.take_if(|epoch| *epoch < leader_epoch.0);
                match self.epochs.last_mut() {
                    Some((epoch, offsets)) if *epoch == leader_epoch.0 => offsets.end = self.end,
                    _ => self.epochs.push((leader_epoch.0, base_offset.0..self.end)),
                }
            }
            Seen::Synced { upto, .. } => self.synced = upto.0,
            Seen::HighWatermark { high_watermark, .. } => self.high_watermark = high_watermark.0,
            Seen::BecameLeader { leader_epoch, .. } => self.leads = Some(leader_epoch.0),
            Seen::Assigned {
                leader,
                replicas,
                isr,
                ..
            } => {
                self.leads.take_if(|_| leader.0 != id);
                self.is_under_replicated = isr.iter().count() < replicas;
            }
            Seen::Truncated { to, .. } => {
                self.cut(to.0);
                self.leads = None;
            }
            Seen::WentOffline { .. } => (self.is_open, self.leads) = (false, None),
            _ => {}
        }
    }

    fn cut(&mut self, end: i64) {
        self.epochs.retain(|(_, offsets)| offsets.start < end);
        if let Some((_, offsets)) = self.epochs.last_mut() {
            offsets.end = offsets.end.min(end);
        }
        self.end = end;
        self.synced = self.synced.min(end);
        self.high_watermark = self.high_watermark.min(end);
    }
}
