//! M15: which shared objects of diskless topics a sweep may delete.
//!
//! The real rules of [`metadata::floors`] decide which pointer is appended, when a floor rises, which tail a
//! new leader cuts off, and what is garbage. Each of two replicas learns of the metadata at any later time,
//! so both can lead at once. Any of them can be elected, also uncleanly. An upload can take for ever, so a
//! pointer can have any stamp that its node has known. A request can arrive at any later time, and repeatedly.
//!
//! A sweep can judge by any committed state. So **no leader may need an object that was ever garbage**. More
//! partitions only lower the lowest floor, so one is enough.

use kit::Scenario;
use metadata::bucket::{Head, HeadChange, IndexRef, ObjectId, Spaces};
use metadata::floors::{Phase, Rise};
use stateright::{Model, Property};
use types::{LeaderEpoch, NextOffset, Offset};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Floors {
    appends: u8,
    promises: u8,
    elections: u8,
    /// Of `diskless.enable`, which is on at first.
    switches: u8,
    /// New versions for other reasons, such as the upload of another partition.
    versions: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Metadata {
    last_version: i64,
    head: Head,
    leader: usize,
    epoch: LeaderEpoch,
}

/// A batch of one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Entry {
    epoch: LeaderEpoch,
    /// `None` unless it is a pointer.
    stamp: Option<i64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Node {
    /// What it knows, as long as it believes that it leads.
    view: Option<Metadata>,
    /// From offset 0 on.
    log: Vec<Entry>,
    promised: i64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    now: Metadata,
    nodes: [Node; 2],
    requests: Vec<Rise>,
    /// The objects with lower stamps have been garbage.
    swept: i64,
    used: Floors,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Learn(usize),
    /// A batch comes back from an upload with this stamp.
    Append(usize, i64),
    /// This node takes the log of the other.
    Replicate(usize),
    /// The leader uploads its next record as a chunk.
    Merge,
    /// The leader deletes its next record.
    Trim,
    /// A node promises to append no older pointers, and asks for that floor.
    Promise(usize),
    /// The controller gets the request with this number.
    Rise(usize),
    Elect(usize),
    Switch,
    Version,
}

impl Node {
    /// What a leader does with its log whenever it gets metadata.
    fn agree_with_bucket(&mut self, head: &Head) {
        let (end, epoch_at) = (head.settled_end().0 as usize, |at: usize| {
            self.log.get(at).map(|it| it.epoch)
        });
        let has_others = head.has_records()
            && (epoch_at(end - 1) != Some(head.last_epoch)
                || epoch_at(end).is_some_and(|it| it < head.last_epoch));
        if self.log.len() < end || has_others {
            let (epoch, stamp) = (head.last_epoch, None);
            self.log = vec![Entry { epoch, stamp }; end];
        } else if epoch_at(end).is_some_and(|it| head.outdates(it)) {
            self.log.truncate(end);
        }
    }
}

impl State {
    /// The elected node, once it knows that.
    fn leader(&self) -> Option<&Node> {
        Some(&self.nodes[self.now.leader])
            .filter(|it| it.view.is_some_and(|view| view.epoch == self.now.epoch))
    }

    /// The offsets and stamps of the pointers that the leader serves from shared objects.
    fn needed(&self) -> impl Iterator<Item = (Offset, i64)> {
        let log = self.leader().into_iter().flat_map(|it| &it.log);
        let pointers = (0..)
            .zip(log)
            .filter_map(|(at, it)| Some((Offset(at), it.stamp?)));
        pointers.filter(|(offset, _)| *offset >= self.now.head.local_start_min())
    }

    fn change(&mut self, change: HeadChange) -> Option<()> {
        let head = self.now.head.after(&change, self.now.last_version + 1)?;
        self.commit(head);
        Some(())
    }

    fn commit(&mut self, head: Head) {
        self.now.head = head;
        self.now.last_version = self.now.last_version.max(head.version);
        let spaces = Spaces {
            last_version: self.now.last_version,
            ..Spaces::default()
        };
        let floor = spaces.lowest_floor([&head].into_iter());
        let is_garbage = |stamp: &i64| {
            let id = ObjectId {
                stamp: *stamp,
                ..ObjectId::default()
            };
            spaces.is_shared_garbage(id, floor, false)
        };
        let garbage = (0..=spaces.last_version).filter(is_garbage).max();
        self.swept = self.swept.max(garbage.map_or(0, |it| it + 1));
    }

    fn merge(&mut self) -> Option<()> {
        let (head, next) = (self.now.head, self.now.head.settled_end());
        let id = ObjectId {
            stamp: head.version,
            ..ObjectId::default()
        };
        self.change(HeadChange::Extend(Head {
            manifest: Some(IndexRef {
                id,
                ..IndexRef::default()
            }),
            end: next.next(),
            last_epoch: self.leader()?.log.get(next.0 as usize)?.epoch,
            ..head
        }))
    }
}

pub(crate) fn scenarios() -> Vec<Scenario> {
    let bounds = |appends, promises, elections, switches, versions| Floors {
        appends,
        promises,
        elections,
        switches,
        versions,
    };
    vec![
        Scenario::new("m15-floors", bounds(2, 1, 2, 0, 1)).kills(&[
            "diskless-pointer-below-promised-floor",
            "diskless-floor-rises-before-merge",
            "diskless-leader-keeps-stale-tail",
            "diskless-pointer-below-floor",
            "diskless-reads-merged-pointers",
            "diskless-sweeps-above-floor",
        ]),
        Scenario::new("m15-switches", bounds(2, 1, 0, 3, 0))
            .kills(&["diskless-pointer-after-switch"]),
        Scenario::new("m15-both", bounds(1, 1, 2, 2, 0)),
        Scenario::new("m15-rises", bounds(2, 2, 1, 0, 0)),
    ]
}

impl std::fmt::Display for Floors {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} appends, {} rises, {} elections, {} switches",
            self.appends, self.promises, self.elections, self.switches
        )
    }
}

/// Counts one use. `None` beyond the bound.
fn spend(used: &mut u8, bound: u8) -> Option<()> {
    *used += 1;
    (*used <= bound).then_some(())
}

impl Model for Floors {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let now = Metadata {
            last_version: 1,
            head: Head::empty(0).switched(true, 1).expect("it was off"),
            leader: 0,
            epoch: LeaderEpoch(0),
        };
        let node = |view| Node {
            view,
            log: Vec::new(),
            promised: 0,
        };
        vec![State {
            now,
            nodes: [node(Some(now)), node(None)],
            requests: Vec::new(),
            swept: 1,
            used: Floors::default(),
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        for (me, node) in state.nodes.iter().enumerate() {
            actions.extend([Action::Learn(me), Action::Elect(me)]);
            let Some(view) = node.view else { continue };
            // All stamps of garbage are alike.
            let stamps = (state.swept - 1).min(view.last_version).max(1)..=view.last_version;
            actions.extend(stamps.map(|it| Action::Append(me, it)));
            actions.push(Action::Promise(me));
            // The log of a follower matters only if it can be elected.
            let may_lead = state.used.elections < self.elections || state.now.leader != me;
            if may_lead && state.nodes[1 - me].view.is_none() {
                actions.push(Action::Replicate(1 - me));
            }
        }
        actions.extend((0..state.requests.len()).map(Action::Rise));
        actions.extend([Action::Merge, Action::Trim, Action::Switch, Action::Version]);
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let (mut state, now) = (before.clone(), before.now);
        match action {
            Action::Learn(me) => {
                let node = &mut state.nodes[me];
                node.view = Some(now).filter(|it| it.leader == me);
                if node.view.is_some() {
                    node.agree_with_bucket(&now.head);
                }
            }
            Action::Append(me, stamp) => {
                spend(&mut state.used.appends, self.appends)?;
                let node = &mut state.nodes[me];
                let Metadata { head, epoch, .. } = node.view?;
                let stamp = head.takes_pointer(stamp, node.promised).then_some(stamp);
                node.log.push(Entry { epoch, stamp });
            }
            Action::Replicate(me) => state.nodes[me].log = before.nodes[1 - me].log.clone(),
            Action::Merge => state.merge()?,
            Action::Trim => {
                let next = now.head.settled_end();
                before.leader()?.log.get(next.0 as usize)?;
                state.change(HeadChange::delete_before(next.plus(1)))?;
            }
            Action::Promise(me) => {
                spend(&mut state.used.promises, self.promises)?;
                let node = &mut state.nodes[me];
                let view = node.view.filter(|it| it.epoch == now.epoch)?;
                node.promised = view.last_version;
                state.requests.push(Rise {
                    stamp: node.promised,
                    epoch: view.epoch,
                    log_end: NextOffset(node.log.len() as i64),
                });
            }
            Action::Rise(at) => state.change(HeadChange::Floor(before.requests[at]))?,
            Action::Elect(me) => {
                spend(&mut state.used.elections, self.elections)?;
                (state.now.leader, state.now.epoch) = (me, LeaderEpoch(now.epoch.0 + 1));
                // The controller refuses the requests of earlier epochs.
                state.requests.clear();
            }
            Action::Switch => {
                spend(&mut state.used.switches, self.switches)?;
                let is_diskless = state.used.switches.is_multiple_of(2);
                state.commit(now.head.switched(is_diskless, now.last_version + 1)?);
            }
            Action::Version => {
                spend(&mut state.used.versions, self.versions)?;
                state.now.last_version += 1;
                state.commit(now.head);
            }
        }
        (state != *before).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("garbage is never needed", |_: &Floors, state: &State| {
                state.needed().all(|(_, stamp)| stamp >= state.swept)
            }),
            Property::always(
                "a closed floor leaves no pointer",
                |_: &Floors, state: &State| {
                    let head = state.now.head;
                    head.open_floor().is_some() || state.needed().next().is_none()
                },
            ),
            Property::sometimes(
                "an object goes while a later one is needed",
                |model: &Floors, state: &State| {
                    let is_gone = |it: &Entry| it.stamp.is_some_and(|it| it < state.swept);
                    state.leader().is_some_and(|it| it.log.iter().any(is_gone))
                        && (model.appends == 1 || state.needed().next().is_some())
                },
            ),
            Property::sometimes(
                "a topic that is no longer diskless holds nothing back",
                |model: &Floors, state: &State| {
                    let phase = state.now.head.floor.map(|it| it.phase);
                    model.switches == 0
                        || matches!(phase, Some(Phase::Closed { end }) if end > Offset(0))
                },
            ),
        ]
    }
}
