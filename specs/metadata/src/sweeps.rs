//! M14: which objects of a tiered partition a sweep may delete.
//!
//! The real [`Head::after`] decides each change, and the real [`Spaces::is_garbage`] judges each object.
//! A leader can build on any state that was ever committed, because it can be replaced or behind, and its
//! request can arrive at any later time, and repeatedly. Fencing by leader epochs is left out, so the
//! rule does not depend on it.
//!
//! A sweep can judge by any committed state, and its delete can arrive at any later time. So the model
//! needs no sweeper: **no state may need an object that an earlier one calls garbage**, whether the
//! object was uploaded by then or not.

use std::collections::BTreeSet;

use kit::Scenario;
use metadata::bucket::{Head, HeadChange, IndexRef, ObjectId, Spaces};
use stateright::{Model, Property};
use types::{NextOffset, Offset, Uuid};

#[derive(Clone, Copy, Debug)]
pub struct Sweeps {
    uploads: usize,
    /// Retention and DeleteRecords.
    trims: u8,
    /// Tiering is switched on or off, or its uploads are.
    switches: u8,
    /// Restores, and forced recoveries of the quorum.
    branches: u8,
}

/// A committed state of the metadata.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Metadata {
    spaces: Spaces,
    head: Option<Head>,
}

/// A chunk of one record, and a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Upload {
    head: Head,
    /// What the manifest names, each with its end. One of them is new.
    chunks: Vec<(ObjectId, NextOffset)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct State {
    /// The oldest first.
    history: Vec<Metadata>,
    uploads: Vec<Upload>,
    trims: u8,
    switches: u8,
    branches: u8,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// A leader uploads, on the state with this number.
    Upload(usize),
    /// The same for a compaction, which replaces the first chunk.
    Rewrite(usize),
    /// The controller gets the request for the upload with this number.
    Commit(usize),
    Trim(i64),
    SwitchTiering,
    SwitchUploads,
    /// The states after the one with this number are lost, and a new history begins.
    Branch(usize),
}

impl Upload {
    fn manifest(&self) -> ObjectId {
        self.head.manifest.expect("an upload has a manifest").id
    }
}

impl State {
    fn now(&self) -> &Metadata {
        self.history.last().expect("there is a first state")
    }

    /// The chunks with records from the start of the head on.
    fn chunks(&self, head: &Head) -> Vec<(ObjectId, NextOffset)> {
        let uploads = self
            .uploads
            .iter()
            .filter(|it| it.head.manifest == head.manifest);
        let chunks = uploads.flat_map(|it| it.chunks.iter().copied());
        chunks
            .filter(|(_, end)| head.start.is_before(*end))
            .collect()
    }

    fn needed(&self, state: &Metadata) -> BTreeSet<ObjectId> {
        let Some(head) = &state.head else {
            return BTreeSet::new();
        };
        let chunks = self.chunks(head).into_iter().map(|(id, _)| id);
        chunks.chain(head.manifest.map(|it| it.id)).collect()
    }

    fn objects(&self) -> impl Iterator<Item = ObjectId> {
        let uploads = self.uploads.iter();
        uploads.flat_map(|it| it.chunks.iter().map(|(id, _)| *id).chain([it.manifest()]))
    }

    fn garbage(&self, state: &Metadata, adopts: bool) -> BTreeSet<ObjectId> {
        let needed = self.needed(state);
        let is_garbage = |id: &ObjectId| {
            (state.spaces).is_garbage(*id, state.head.as_ref(), needed.contains(id), adopts)
        };
        self.objects().filter(is_garbage).collect()
    }

    fn commit(&mut self, head: Option<Head>) {
        let mut spaces = self.now().spaces.clone();
        spaces.last_version = spaces.last_version.max(head.map_or(0, |it| it.version));
        if head != self.now().head {
            self.history.push(Metadata { spaces, head });
        }
    }

    fn upload(&mut self, base: &Metadata, rewrites: bool) -> Option<()> {
        let head = base.head?;
        let id = |nonce| ObjectId {
            space: base.spaces.own,
            stamp: head.version,
            nonce: 2 * self.uploads.len() as u64 + nonce,
        };
        let mut chunks = self.chunks(&head);
        match rewrites {
            true => chunks.first_mut()?.0 = id(0),
            false => chunks.push((id(0), head.next_upload(Offset(0))?.next())),
        }
        let end = chunks.last()?.1;
        let manifest = Some(IndexRef {
            id: id(1),
            bytes: 1,
            crc: 0,
        });
        let head = Head {
            manifest,
            end,
            ..head
        };
        self.uploads.push(Upload { head, chunks });
        Some(())
    }
}

pub(crate) fn scenarios() -> Vec<Scenario> {
    let bounds = |uploads, trims, switches, branches| Sweeps {
        uploads,
        trims,
        switches,
        branches,
    };
    vec![
        Scenario::new("m14-sweeps", bounds(3, 1, 3, 0)).kills(&[
            "tier-accepts-stale-manifest",
            "tier-sweeps-uncommitted-uploads",
            "tier-sweeps-new-topics",
        ]),
        Scenario::new("m14-restore", bounds(3, 1, 1, 1)),
    ]
}

impl std::fmt::Display for Sweeps {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "{} uploads, {} trim, {} switches, {} restore",
            self.uploads, self.trims, self.switches, self.branches
        )
    }
}

impl Model for Sweeps {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        let first = Metadata {
            spaces: Spaces::default(),
            head: None,
        };
        vec![State {
            history: vec![first],
            uploads: Vec::new(),
            trims: 0,
            switches: 0,
            branches: 0,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        let (states, now) = (0..state.history.len(), state.now());
        if state.uploads.len() < self.uploads {
            actions.extend(states.clone().map(Action::Upload));
            actions.extend(states.clone().map(Action::Rewrite));
        }
        // A new history has other broker epochs, so no older request reaches it.
        let is_own = |at: &usize| state.uploads[*at].manifest().space == now.spaces.own;
        actions.extend((0..state.uploads.len()).filter(is_own).map(Action::Commit));
        if let Some(head) = now.head.filter(|_| state.trims < self.trims) {
            actions.extend((head.start.0 + 1..=head.end.0 + 1).map(Action::Trim));
        }
        if state.switches < self.switches {
            actions.extend([Action::SwitchTiering, Action::SwitchUploads]);
        }
        if state.branches < self.branches {
            actions.extend(states.map(Action::Branch));
        }
    }

    fn next_state(&self, before: &State, action: Action) -> Option<State> {
        let (mut state, Metadata { spaces, head }) = (before.clone(), before.now());
        let version = spaces.last_version + 1;
        match action {
            Action::Upload(at) => state.upload(&before.history[at], false)?,
            Action::Rewrite(at) => state.upload(&before.history[at], true)?,
            Action::Commit(at) => {
                let change = HeadChange::Extend(state.uploads[at].head);
                state.commit(Some((*head)?.after(&change, version)?));
            }
            Action::Trim(start) => {
                let change = HeadChange::delete_before(Offset(start));
                state.trims += 1;
                state.commit((*head)?.after(&change, version));
            }
            Action::SwitchTiering => {
                state.switches += 1;
                state.commit(head.is_none().then(|| Head::empty(version)));
            }
            Action::SwitchUploads => {
                state.switches += 1;
                state.commit(Some(Head {
                    version,
                    ..(*head)?
                }));
            }
            Action::Branch(at) => {
                state.branches += 1;
                let Metadata { spaces, head } = &before.history[at];
                state.history = vec![Metadata {
                    spaces: spaces.branch(Uuid([state.branches; 16])),
                    head: *head,
                }];
            }
        }
        // A planted bug can accept one request again and again.
        (state.history.len() <= 12).then_some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(
                "garbage is never needed again",
                |_: &Sweeps, state: &State| {
                    let needed = state.needed(state.now());
                    (state.history.iter()).all(|it| state.garbage(it, true).is_disjoint(&needed))
                },
            ),
            Property::always(
                "the chunks have all retained records",
                |_: &Sweeps, state: &State| {
                    state.now().head.is_none_or(|head| {
                        let ends = state.chunks(&head).into_iter().map(|(_, end)| end.0);
                        ends.eq(head.start.0 + 1..=head.end.0)
                    })
                },
            ),
            Property::always(
                "only an adoption deletes in another space",
                |_: &Sweeps, state: &State| {
                    let now = state.now();
                    (state.garbage(now, false).iter()).all(|id| id.space == now.spaces.own)
                },
            ),
            Property::always(
                "what is neither needed nor can be committed is garbage",
                |_: &Sweeps, state: &State| {
                    let now = state.now();
                    let (needed, garbage) = (state.needed(now), state.garbage(now, true));
                    let can_commit = |id: &ObjectId| {
                        id.space == now.spaces.own
                            && now.head.is_some_and(|it| it.version == id.stamp)
                    };
                    (state.objects())
                        .all(|id| needed.contains(&id) || can_commit(&id) || garbage.contains(&id))
                },
            ),
            Property::sometimes(
                "a chunk goes while a later one stays",
                |_: &Sweeps, state: &State| {
                    let now = state.now();
                    let last = state
                        .uploads
                        .iter()
                        .find(|it| Some(it.head.manifest) == now.head.map(|it| it.manifest));
                    last.is_some_and(|it| {
                        state.garbage(now, false).contains(&it.chunks[0].0)
                            && state.needed(now).len() > 1
                    })
                },
            ),
        ]
    }
}
