//! An operator who rehearses, abandons, fails over and reverses, several times in a run, with ACLs.
//!
//! The source is the primary, and the target its standby. After each drill both are as they were before it.
//!
//! | Module | Contents |
//! |---|---|
//! | `commands` | the operator's commands, each repeated until it works |
//! | `programs` | a bank that writes transfers, and two groups that read them |
//! | `oracles` | LK7 and LK8 |

mod commands;
mod oracles;
mod programs;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use client::admin::NewTopic;
use metadata::Image;
use metadata::links::{Action, ItemKind, ItemState, Lockout, Phase};

use self::commands::{BACK, FORTH, groups, topics};
use self::programs::{AUDIT, CREDITS, Crew, TOPICS};
use crate::Verdict;
use crate::board::{Blow, Board, Stage, User};
use crate::sites::Side::{self, Source as Primary, Target as Standby};

const ROUNDS: usize = 3;

/// The part of the board for drills.
#[derive(Default)]
pub(crate) struct Notes {
    /// The newest metadata of each cluster.
    images: [Option<Arc<Image>>; 2],
    /// The programs that are to run, by the number of their crew, and how many of each still do.
    wanted: BTreeSet<u64>,
    running: BTreeMap<u64, usize>,
    crews: u64,
    transfers: usize,
    /// The committed transfers that no failover can have lost, and the others of the running crew.
    safe: BTreeSet<usize>,
    recent: BTreeSet<usize>,
    audited: BTreeSet<usize>,
    /// The offset that `audit` has last committed.
    audit_offset: i64,
}

pub(crate) fn see(board: &mut Board, side: Side, image: Arc<Image>) {
    let known = &mut board.drills.images[side as usize];
    if known
        .as_ref()
        .is_none_or(|it| it.position().0 < image.position().0)
    {
        let phases = |image: &Image| {
            [FORTH, BACK].map(|name| Vec::from_iter(topics(image, name).map(|(_, it)| it.phase)))
        };
        board.has_new_phase |= known
            .as_ref()
            .is_some_and(|it| phases(it) != phases(&image));
        *known = Some(image);
    }
}

pub(crate) async fn run(user: User) {
    let verdict = drill(&user).await;
    let mut board = user.board.lock();
    (board.is_done, board.stage) = (true, Stage::Quiet);
    board.violation = board.violation.take().or(verdict.err());
}

async fn drill(user: &User) -> Verdict {
    let mut below = user.dice("operator", 0);
    user.create_topics(
        &TOPICS.map(|(name, partitions)| NewTopic::new(name).partitions(partitions)),
    )
    .await;
    user.grant().await;
    let mut crews = [Crew::bank(user, Primary), Crew::audit(user, Primary)];
    user.protect().await;
    for _ in 0..ROUNDS {
        user.sleep(below(4_000)).await;
        match below(if user.plan.is_like_kafka { 2 } else { 4 }) {
            0 => rehearse(user, below(2) == 0).await?,
            1 => abandon(user, &mut crews[1]).await?,
            _ => {
                lose_primary(user, &mut crews, &mut below).await?;
                reverse(user, &mut crews).await;
            }
        }
        oracles::no_lockout_remains(user).await?;
    }
    user.board.lock().stage = Stage::Quiet;
    oracles::books_balance(user).await
}

/// Production goes on, while `audit` also runs on the standby.
async fn rehearse(user: &User, takes_all: bool) -> Verdict {
    user.order_link(Standby, FORTH, Action::FailOver, |it| {
        it.is_unfenced = true;
        it.items.extend((!takes_all).then(|| CREDITS.into()));
    })
    .await;
    let trial = Crew::trial(user, Standby);
    user.see(Standby, "the rehearsed group", |it| {
        groups(it, FORTH).any(|it| it == (AUDIT, ItemState::Moved))
    })
    .await;
    user.sleep(4_000).await;
    trial.stop().await;
    oracles::no_lockout_remains(user).await?;
    user.clear_standby().await;
    user.protect().await;
    Ok(())
}

/// `audit` moves to the standby, and comes back.
async fn abandon(user: &User, audit: &mut Crew) -> Verdict {
    user.order_link(Standby, FORTH, Action::Alter, |it| {
        it.settings = vec!["forward=true".into()]
    })
    .await;
    audit.stop().await;
    *audit = Crew::audit(user, Standby);
    user.see(Standby, "the group to move", |it| {
        groups(it, FORTH).any(|it| it == (AUDIT, ItemState::Moved))
    })
    .await;
    user.sleep(2_000).await;
    audit.stop().await;
    user.order_link(Standby, FORTH, Action::Abandon, |_| {})
        .await;
    user.see(Standby, "the group to return", |image| {
        let link = image.links().named(FORTH);
        let is_open = |kind| {
            link.is_some_and(|it| {
                !it.definition.forwards && image.links().items_of(it.id, kind).next().is_none()
            })
        };
        groups(image, FORTH).all(|it| it.1 == ItemState::Held)
            && is_open(ItemKind::GroupSeal)
            && is_open(ItemKind::GroupAcl)
    })
    .await;
    oracles::offsets_are_back(user).await?;
    *audit = Crew::audit(user, Primary);
    Ok(())
}

async fn lose_primary(
    user: &User,
    crews: &mut [Crew; 2],
    below: &mut impl FnMut(u64) -> u64,
) -> Verdict {
    let is_cut = below(2) == 0;
    user.strike(if is_cut {
        Blow::CutSites
    } else {
        Blow::KillSource
    })
    .await;
    user.sleep(below(3_000)).await;
    user.order_link(Standby, FORTH, Action::FailOver, |it| it.is_forced = true)
        .await;
    user.see(Standby, "the failover", |it| {
        topics(it, FORTH).all(|(_, it)| it.phase == Phase::FailedOver)
            && groups(it, FORTH).all(|it| it.1 == ItemState::Moved)
    })
    .await;
    for crew in &*crews {
        crew.stop().await;
    }
    user.board.lock().drills.recent.clear();
    oracles::failover_is_whole(user).await?;
    *crews = [Crew::bank(user, Standby), Crew::audit(user, Standby)];
    user.sleep(below(4_000)).await;
    user.strike(if is_cut {
        Blow::JoinSites
    } else {
        Blow::ReviveSource
    })
    .await;
    Ok(())
}

/// The steps of `ottla link reverse`.
async fn reverse(user: &User, crews: &mut [Crew; 2]) {
    user.see(Standby, "the lockout", |it| {
        topics(it, FORTH).all(|(_, it)| it.lockout == Lockout::Seal)
    })
    .await;
    user.turn((Standby, FORTH), (Primary, BACK)).await;
    user.sleep(2_000).await;
    for crew in &*crews {
        crew.stop().await;
    }
    user.take_back().await;
    user.turn((Primary, BACK), (Standby, FORTH)).await;
    user.order_link(Primary, BACK, Action::Delete, |_| {}).await;
    user.await_offsets().await;
    {
        let notes = &mut user.board.lock().drills;
        notes.safe.append(&mut notes.recent);
    }
    *crews = [Crew::bank(user, Primary), Crew::audit(user, Primary)];
}
