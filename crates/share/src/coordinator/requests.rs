//! The requests to a share coordinator. All but [`List`] concern one share partition.

use metadata::names::SHARE_GROUP_ID_BYTES_MAX;
use state_machine::{Ask, ReplyTo, With};
use types::{BrokerId, ErrorCode, LeaderEpoch, NextOffset, Now, Offset, sometimes};

use super::{NO_START, Out, Progress, Record, ShareCoordinator, Snapshot};
use crate::Notes;
use crate::state::{ShareKey, StateBatch, merge, truncate};

/// A snapshot with so many batches still fits a record batch of 1 MB.
const BATCHES_MAX: usize = 40_000;
/// A request with this state epoch is never fenced.
const ANY_EPOCH: i32 = -1;

state_machine::requests! {
    ShareCoordinator:
    Initialize(Initialize),
    Read(Read),
    Write(Write),
    Delete(Delete),
    Summarize(Summarize),
    List(List),
    => Prune(Offset),
}

macro_rules! answers {
    ($($request:ty => $value:ty,)*) => {$(
        impl Ask<ShareCoordinator> for $request {
            type Answer = Result<$value, ErrorCode>;

            fn decide(self, with: With<'_, ShareCoordinator>, to: ReplyTo<Self>) {
                let answer = self.apply(with.core, with.now, with.out);
                with.out.answer(to, answer);
            }
        }
    )*};
}

answers! {
    Initialize => (),
    Read => State,
    Write => (),
    Delete => (),
    Summarize => Summary,
    List => Vec<Listed>,
}

/// Starts a share partition anew. A repeated request changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Initialize {
    pub key: ShareKey,
    pub state_epoch: i32,
    /// With [`NO_START`], the leader of the partition chooses it.
    pub start_offset: Offset,
}

impl Initialize {
    fn apply(self, core: &ShareCoordinator, now: Now, out: &mut Out) -> Result<(), ErrorCode> {
        core.check_partition(&self.key)?;
        if self.start_offset < NO_START {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        let stored = core.stored(&self.key);
        match stored.filter(|_| self.state_epoch != ANY_EPOCH) {
            Some(it) if self.state_epoch < it.state_epoch => {
                sometimes!(Rare: "a late initialization of share state is fenced");
                return Err(ErrorCode::FENCED_STATE_EPOCH);
            }
            Some(it) if self.state_epoch == it.state_epoch => return Ok(()),
            _ => {}
        }
        let snapshot = Snapshot {
            snapshot_epoch: stored.map_or(0, |it| it.snapshot_epoch.wrapping_add(1)),
            state_epoch: self.state_epoch,
            created: now.wall.into(),
            written: now.wall.into(),
            progress: Progress {
                leader_epoch: stored.map_or(LeaderEpoch(0), |it| it.progress.leader_epoch),
                start_offset: self.start_offset,
                delivery_complete_count: if self.start_offset == NO_START { -1 } else { 0 },
                batches: Vec::new(),
                notes: Notes {
                    losses: stored
                        .map(|it| it.progress.notes.losses)
                        .unwrap_or_default(),
                    ..Notes::default()
                },
            },
        };
        // The key is kept for long, and must not keep the frame of its request.
        let key = ShareKey {
            group_id: self.key.group_id.detached(),
            ..self.key
        };
        out.record(Record::Snapshot(key, Some(snapshot)));
        Ok(())
    }
}

/// The leader of the partition loads the state, and fences earlier leaders.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Read {
    pub key: ShareKey,
    pub leader_epoch: LeaderEpoch,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    pub state_epoch: i32,
    pub start_offset: Offset,
    pub batches: Vec<StateBatch>,
    pub notes: Notes,
}

impl State {
    /// Forgets the offsets from `end` on, which the log has lost. Returns whether that changes anything.
    /// Then the coordinator must learn it, too: see [`Write::valid_end`].
    pub fn truncate(&mut self, end: Offset) -> bool {
        truncate(
            end,
            &mut self.start_offset,
            &mut self.batches,
            &mut self.notes,
        )
    }
}

impl Read {
    fn apply(self, core: &ShareCoordinator, now: Now, out: &mut Out) -> Result<State, ErrorCode> {
        core.check_partition(&self.key)?;
        let stored = core.stored(&self.key).ok_or(ErrorCode::INVALID_REQUEST)?;
        let progress = &stored.progress;
        check_leader(progress, self.leader_epoch)?;
        if self.leader_epoch > progress.leader_epoch {
            sometimes!(Uncommon: "a new leader reads share state");
            let update = Progress {
                leader_epoch: self.leader_epoch,
                batches: Vec::new(),
                ..*progress
            };
            out.record(core.record_of(&self.key, update, now));
        }
        Ok(State {
            state_epoch: stored.state_epoch,
            start_offset: progress.start_offset,
            batches: progress.batches.clone(),
            notes: progress.notes,
        })
    }
}

/// The leader of the partition stores what has changed. See [`merge`].
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Write {
    pub key: ShareKey,
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    pub start_offset: Offset,
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
    pub notes: Notes,
    /// What earlier leaders have stored holds only before this offset, because the log was truncated.
    pub valid_end: Option<Offset>,
}

impl Write {
    fn apply(self, core: &ShareCoordinator, now: Now, out: &mut Out) -> Result<(), ErrorCode> {
        core.check_partition(&self.key)?;
        // The writer has read this state, so it was deleted since.
        let stored = (core.stored(&self.key)).ok_or(ErrorCode::FENCED_STATE_EPOCH)?;
        check_leader(&stored.progress, self.leader_epoch)?;
        if ![ANY_EPOCH, stored.state_epoch].contains(&self.state_epoch) {
            sometimes!(Uncommon: "a write of share state has an old state epoch");
            return Err(ErrorCode::FENCED_STATE_EPOCH);
        }
        let update = Progress {
            leader_epoch: self.leader_epoch.max(stored.progress.leader_epoch),
            start_offset: self.start_offset,
            delivery_complete_count: self.delivery_complete_count,
            batches: merge(&[], &self.batches, self.start_offset),
            notes: self.notes,
        };
        // A new batch can split an old one.
        let at_most = stored.progress.batches.len() + 2 * update.batches.len();
        let count = || (stored.progress.with(&update).batches.len()).max(update.batches.len());
        if at_most > BATCHES_MAX && count() > BATCHES_MAX {
            return Err(ErrorCode::INVALID_REQUEST);
        }
        // A late copy of the first write must not undo the later ones.
        let writer = stored.progress.notes.writer;
        let is_first = writer.is_none_or(|it| it.epoch < self.leader_epoch);
        out.record(match self.valid_end.filter(|_| is_first) {
            Some(end) => {
                let mut kept = stored.progress.clone();
                let end = end.max(Offset(0));
                truncate(
                    end,
                    &mut kept.start_offset,
                    &mut kept.batches,
                    &mut kept.notes,
                );
                core.snapshot_of(&self.key, kept.with(&update), now)
            }
            None => core.record_of(&self.key, update, now),
        });
        Ok(())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Delete {
    pub key: ShareKey,
    /// State with a higher epoch is newer than this request, and stays. Kafka has no such field.
    pub state_epoch: i32,
}

impl Delete {
    fn apply(self, core: &ShareCoordinator, _: Now, out: &mut Out) -> Result<(), ErrorCode> {
        let Some(stored) = core.stored(&self.key) else {
            return core.check_partition(&self.key);
        };
        if self.state_epoch != ANY_EPOCH && self.state_epoch < stored.state_epoch {
            sometimes!(Rare: "a late deletion of share state is fenced");
            return Err(ErrorCode::FENCED_STATE_EPOCH);
        }
        out.record(Record::Snapshot(self.key, None));
        Ok(())
    }
}

/// Reads how far the group is, and fences nobody.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Summarize {
    pub key: ShareKey,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Summary {
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    pub start_offset: Offset,
    pub delivery_complete_count: i32,
    pub notes: Notes,
}

impl Summarize {
    fn apply(self, core: &ShareCoordinator, _: Now, _: &mut Out) -> Result<Summary, ErrorCode> {
        core.check_partition(&self.key)?;
        Ok(match core.stored(&self.key) {
            Some(it) => Summary {
                state_epoch: it.state_epoch,
                leader_epoch: it.progress.leader_epoch,
                start_offset: it.progress.start_offset,
                delivery_complete_count: it.progress.delivery_complete_count,
                notes: it.progress.notes,
            },
            None => Summary {
                start_offset: NO_START,
                delivery_complete_count: -1,
                ..Summary::default()
            },
        })
    }
}

/// A broker asks which groups have begun to read the partitions that it leads.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct List {
    pub leader: BrokerId,
    /// The end of its metadata. With older ones, the coordinator could leave a partition out.
    pub metadata_end: NextOffset,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Listed {
    pub key: ShareKey,
    pub state_epoch: i32,
    pub start_offset: Offset,
    /// The epoch of [`Notes::writer`], or [`LeaderEpoch::NONE`].
    pub written_epoch: LeaderEpoch,
}

impl List {
    fn apply(self, core: &ShareCoordinator, _: Now, _: &mut Out) -> Result<Vec<Listed>, ErrorCode> {
        if core.image.position().0 < self.metadata_end {
            return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        let listed = core.partitions().filter_map(|(key, stored)| {
            let (topic, progress) = (
                core.image.topic_by_id(key.partition.topic_id)?,
                &stored.progress,
            );
            let is_led = topic.partition(key.partition.partition.0)?.leader == self.leader;
            (is_led && progress.start_offset != NO_START).then(|| Listed {
                key: key.clone(),
                state_epoch: stored.state_epoch,
                start_offset: progress.start_offset,
                written_epoch: (progress.notes.writer).map_or(LeaderEpoch::NONE, |it| it.epoch),
            })
        });
        Ok(listed.collect())
    }
}

fn check_leader(stored: &Progress, leader_epoch: LeaderEpoch) -> Result<(), ErrorCode> {
    sometimes!(Rare: "a replaced leader uses share state"
        if (LeaderEpoch(0)..stored.leader_epoch).contains(&leader_epoch));
    match leader_epoch != LeaderEpoch::NONE && leader_epoch < stored.leader_epoch {
        true => Err(ErrorCode::FENCED_LEADER_EPOCH),
        false => Ok(()),
    }
}

impl ShareCoordinator {
    fn check_partition(&self, key: &ShareKey) -> Result<(), ErrorCode> {
        let is_valid = (1..=SHARE_GROUP_ID_BYTES_MAX).contains(&key.group_id.len());
        if !is_valid || key.partition.partition.0 < 0 {
            Err(ErrorCode::INVALID_REQUEST)
        } else if self.image.has_partition(key.partition) {
            Ok(())
        } else {
            Err(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
        }
    }

    /// An update of a stored share partition, or its snapshot if it has had enough updates.
    fn record_of(&self, key: &ShareKey, update: Progress, now: Now) -> Record {
        let (key, (stored, updates)) = (self.partitions.get_key_value(key)).expect("it is stored");
        if *updates < self.updates_per_snapshot {
            return Record::Update {
                key: key.clone(),
                snapshot_epoch: stored.snapshot_epoch,
                update,
            };
        }
        sometimes!(Uncommon: "the share coordinator writes a snapshot");
        self.snapshot_of(key, stored.progress.with(&update), now)
    }

    fn snapshot_of(&self, key: &ShareKey, progress: Progress, now: Now) -> Record {
        let (key, (stored, _)) = (self.partitions.get_key_value(key)).expect("it is stored");
        let snapshot = Snapshot {
            snapshot_epoch: stored.snapshot_epoch.wrapping_add(1),
            state_epoch: stored.state_epoch,
            created: now.wall.into(),
            written: now.wall.into(),
            progress,
        };
        Record::Snapshot(key.clone(), Some(snapshot))
    }
}
