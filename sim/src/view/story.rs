//! Picks the few entries that lead to a violation: the faults, the ending, and the turning points
//! of the partition and the offset that the violation names.

use std::collections::BTreeSet;

use env::Seen;
use tracing::Level;
use types::TopicPartition;

use crate::history::METADATA;
use crate::oracles::log::show;
use crate::recording::{Entry, Recording, What};

/// How many of the last warnings belong to a story.
const WARNINGS: usize = 3;

/// What led to the end of a run.
#[derive(Debug)]
pub(super) struct Story {
    /// The partition that the violation is about.
    pub partition: Option<TopicPartition>,
    /// The offset that it names.
    pub offset: Option<i64>,
    /// The indexes of the entries, in order.
    pub entries: Vec<usize>,
}

impl Story {
    /// `detail` is the text of the violation, or empty.
    pub(super) fn of(recording: &Recording, detail: &str) -> Story {
        let partition = subject(recording, detail);
        let mut story = Story {
            partition,
            offset: partition.and_then(|_| offset_in(detail)),
            entries: Vec::new(),
        };
        let (mut told, mut warnings) = (BTreeSet::new(), Vec::new());
        let (mut last_isr, mut restarted) = (None, BTreeSet::new());
        let mut is_healed = false;
        for (index, entry) in recording.entries.iter().enumerate() {
            let is_told = match &entry.what {
                What::Fault(..) | What::Healed => {
                    is_healed = matches!(entry.what, What::Healed);
                    true
                }
                What::Violation => true,
                What::Started(2..) => {
                    restarted.insert(entry.machine);
                    true
                }
                // A fault tells its own crashes and jumps. Those of the ending have no fault.
                What::Stopped(how) => is_healed || *how == world::Stop::Exited,
                What::ClockJump(_) => is_healed,
                What::Effect(kind) => {
                    !kind.starts_with("net-") && told.insert((entry.machine, *kind))
                }
                What::Log(site, _) => {
                    warnings.extend((*site.level() <= Level::WARN).then_some(index));
                    false
                }
                What::Replica(at, seen) if *at == partition.unwrap_or(METADATA) => match *seen {
                    Seen::Assigned {
                        partition_epoch, ..
                    } => {
                        let is_news = last_isr < Some(partition_epoch);
                        last_isr = last_isr.max(Some(partition_epoch));
                        is_news
                    }
                    Seen::HighWatermark { high_watermark, .. } => {
                        story.offset.is_some_and(|it| it < high_watermark.0)
                            && told.insert((None, "commit"))
                    }
                    // A log is also opened when it is made, and after a truncation.
                    Seen::LogOpened { .. } => restarted.remove(&entry.machine),
                    _ => story.is_turning_point(seen),
                },
                _ => false,
            };
            story.entries.extend(is_told.then_some(index));
        }
        if !detail.is_empty() {
            story.entries.extend(warnings.iter().rev().take(WARNINGS));
            story.entries.extend(last_step(recording, partition));
        }
        story.entries.sort_unstable();
        story.entries.dedup();
        story
    }

    fn is_turning_point(&self, seen: &Seen) -> bool {
        match *seen {
            Seen::Appended {
                base_offset,
                next_offset,
                ..
            }
            | Seen::Acked {
                base_offset,
                next_offset,
                ..
            } => (self.offset).is_some_and(|it| (base_offset.0..next_offset.0).contains(&it)),
            Seen::Synced { .. } | Seen::LogStart { .. } => false,
            _ => true,
        }
    }
}

/// What the machine that broke the invariant did last with the partition.
fn last_step(recording: &Recording, partition: Option<TopicPartition>) -> Option<usize> {
    let machine = recording.entries.last()?.machine;
    recording.entries.iter().rposition(|entry: &Entry| {
        entry.machine == machine
            && matches!(entry.what, What::Replica(at, _) if Some(at) == partition)
    })
}

/// The partition that the text names first.
fn subject(recording: &Recording, detail: &str) -> Option<TopicPartition> {
    let partitions = recording.entries.iter().filter_map(|it| match it.what {
        What::Replica(at, _) => Some(at),
        _ => None,
    });
    let place = |name: String| {
        let is_whole = |at: &usize| !detail[at + name.len()..].starts_with(char::is_numeric);
        detail.match_indices(&name).map(|it| it.0).find(is_whole)
    };
    let places = partitions
        .collect::<BTreeSet<_>>()
        .into_iter()
        .filter_map(|at| {
            let name = (at != METADATA).then(|| recording.name_of(at));
            let by_id = place(show(at)).or_else(|| place(format!("{at:?}")));
            Some((by_id.or_else(|| place(name?))?, at))
        });
    places.min().map(|(_, at)| at)
}

fn offset_in(detail: &str) -> Option<i64> {
    let after = |word: &str| {
        let mut rests = detail.split(word).skip(1);
        rests.find_map(|rest| {
            rest.split(|it: char| !it.is_ascii_digit())
                .next()?
                .parse()
                .ok()
        })
    };
    // These name the end of a range.
    let last = ["before ", "up to ", "watermark ", "NextOffset("]
        .into_iter()
        .find_map(after);
    let first = ["offset ", "offsets ", "cut to ", "with end ", " at "]
        .into_iter()
        .find_map(after);
    let before = |end: i64| (end - 1).max(0);
    // A follower shows the end of its log.
    let shown = after("shown offset ").map(before);
    shown.or(first).or(last.map(before))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_is_found_however_a_check_prints_it() {
        let [first, second] =
            [0, 1].map(|it| crate::history::partition_of(types::Uuid([7; 16]), it));
        let entry = |partition| Entry {
            at_ns: 0,
            machine: Some(0),
            what: What::Replica(partition, Seen::WentOffline { partition }),
        };
        let recording = Recording {
            entries: vec![entry(first), entry(second)],
            topics: [(first.topic_id, "orders".to_owned())].into(),
            ..Recording::default()
        };
        for name in [show(second), format!("{second:?}"), "orders-1".to_owned()] {
            let found = subject(&recording, &format!("{name} lacks a batch"));
            assert_eq!(found, Some(second), "{name}");
        }
    }

    #[test]
    fn a_crash_is_told_if_no_fault_tells_it() {
        let crash = || What::Stopped(world::Stop::PowerLost);
        let fault = What::Fault("power-loss", String::new());
        let entries = [fault, crash(), What::Healed, crash()].map(|what| Entry {
            at_ns: 0,
            machine: Some(0),
            what,
        });
        let recording = Recording {
            entries: entries.into(),
            ..Recording::default()
        };
        assert_eq!(Story::of(&recording, "").entries, [0, 2, 3]);
    }

    #[test]
    fn the_offset_of_a_violation() {
        assert_eq!(
            offset_in("offset 22 (0/7) was acknowledged and is gone"),
            Some(22)
        );
        assert_eq!(
            offset_in("node 2 could be elected, but lacks records before 52"),
            Some(51)
        );
        assert_eq!(
            offset_in("node 2 is cut to 7, and loses the committed 7..9"),
            Some(7)
        );
        assert_eq!(offset_in("it must have shown offset 49"), Some(48));
        assert_eq!(offset_in("still waiting after 30000 ms"), None);
    }
}
