//! The programs that use the source, and move to the target.
//!
//! | Program | Work |
//! |---|---|
//! | writers | write to `input` and to the compacted `table`, with and without idempotence |
//! | scripts | write one record each to `input`, with a new producer, on both sides while the target forwards |
//! | a teller | writes to `ledger` in slow transactions, and aborts some |
//! | the group `copier` | copies `input` to `output`, exactly once in most runs |
//! | the group `audit` | reads `input`; its member at the target starts before that at the source stops |

use client::{Producer, ProducerRecord, TopicPartition};
use env::{Env, Spawner};
use metadata::links::ItemState;
use world::SimEnv;

use crate::Ending;
use crate::board::{Sent, Stage, User};
use crate::sites::Side;

pub(crate) const INPUT: &str = "input";
pub(crate) const OUTPUT: &str = "output";
pub(crate) const LEDGER: &str = "ledger";
pub(crate) const TABLE: &str = "table";
/// Each with its number of partitions.
pub(crate) const TOPICS: [(&str, i32); 4] = [(INPUT, 2), (OUTPUT, 2), (LEDGER, 1), (TABLE, 1)];
pub(crate) const AUDIT: &str = "audit";
const WRITERS: u64 = 3;

pub(crate) fn start(user: &User) {
    let spawner = user.env.spawner();
    user.board.lock().writers = WRITERS as usize + 1;
    for id in 0..WRITERS {
        spawner.spawn("writer", write(user.clone(), id));
    }
    spawner.spawn("teller", tell(user.clone()));
    if user.plan.has_scripts {
        user.board.lock().writers += 1;
        spawner.spawn("scripts", run_scripts(user.clone()));
    }
    if matches!(user.plan.ending, Ending::Promotion | Ending::Failover) {
        for side in [Side::Source, Side::Target] {
            match user.plan.copies_plainly {
                true => spawner.spawn("copier", copy_plainly(user.clone(), side)),
                false => spawner.spawn("copier", copy(user.clone(), side)),
            };
            spawner.spawn("audit", audit(user.clone(), side));
        }
    }
}

pub(crate) fn number(value: Option<&[u8]>) -> usize {
    let text = std::str::from_utf8(value.unwrap_or_default()).unwrap_or_default();
    text.trim().parse().expect("each value is a number")
}

impl User {
    /// Where a program writes that cannot be forwarded, or is not. `None` while it is stopped for the switch.
    fn side_without_forwarding(&self) -> Option<Side> {
        match self.stage() {
            Stage::Copying | Stage::Forwarding => Some(Side::Source),
            Stage::Switching => (self.plan.has_stragglers || self.plan.ending == Ending::Failover)
                .then_some(Side::Source),
            Stage::Switched | Stage::Quiet => Some(Side::Target),
        }
    }

    /// A new record, and its value.
    fn record(
        &self,
        side: Side,
        at: TopicPartition,
        key: u64,
        is_idempotent: bool,
    ) -> (usize, ProducerRecord) {
        let mut board = self.board.lock();
        let value = board.sent.len();
        let record = ProducerRecord::new(at.topic.clone(), format!("{value:60}"))
            .key(key.to_string())
            .partition(at.partition);
        board.sent.push(Sent {
            side,
            at,
            key,
            is_idempotent,
            offset: None,
            is_aborted: false,
        });
        (value, record)
    }
}

async fn write(user: User, id: u64) {
    let (mut below, mut open) = (user.dice("writer", id), None::<(Side, Producer<SimEnv>)>);
    let (is_idempotent, mut has_moved) = (id != 1, false);
    while user.stage() < Stage::Quiet {
        user.sleep(below(300)).await;
        // The last writer also tries the target before that forwards anything.
        let may_move = user.plan.forwards
            && user.stage() >= Stage::Forwarding
            && (id != 0 || !user.plan.has_stragglers);
        has_moved |= may_move && (below(8) == 0 || user.stage() >= Stage::Switching);
        let is_early = id == WRITERS - 1 && below(40) == 0 && !user.board.lock().linked.is_empty();
        let Some(side) = (has_moved || is_early)
            .then_some(Side::Target)
            .or(user.side_without_forwarding())
        else {
            continue;
        };
        open.take_if(|(known, _)| *known != side);
        let (_, producer) = open.get_or_insert_with(|| {
            let client = user.client_with(side, |it| it.producer.idempotent = is_idempotent);
            (side, client.producer().expect("the options are valid"))
        });
        let mut deliveries = Vec::new();
        for _ in 0..=below(4) {
            let at = match below(4) {
                0 => TopicPartition::new(TABLE, 0),
                it => TopicPartition::new(INPUT, it as i32 % 2),
            };
            let (value, record) = user.record(side, at, below(5), is_idempotent);
            deliveries.extend(producer.send(record).await.map(|it| (value, it)));
            user.sleep(below(8)).await;
        }
        for (value, delivery) in deliveries {
            match delivery.await {
                Ok(it) => user.board.lock().sent[value].offset = it.offset.map(|it| it.0),
                Err(_) => open = None,
            }
        }
    }
    user.board.lock().writers -= 1;
}

/// Each new producer begins with sequence 0. So if two have the same id, the source takes the record of the second one
/// for a retry. The scripts at the target come first, and use up more ids than the source has given out.
async fn run_scripts(user: User) {
    user.until(|it| it.stage >= Stage::Forwarding).await;
    for (side, count) in [(Side::Target, 16), (Side::Source, 4)] {
        let scripts = (0..count).map(async |_| {
            let producer = user.client(side).producer().expect("the options are valid");
            let (value, record) = user.record(side, TopicPartition::new(INPUT, 0), 0, true);
            if let Ok(delivery) = producer.send(record).await
                && let Ok(delivered) = delivery.await
            {
                user.board.lock().sent[value].offset = delivered.offset.map(|it| it.0);
            }
        });
        if user.stage() == Stage::Forwarding {
            futures_util::future::join_all(Vec::from_iter(scripts)).await;
        }
    }
    user.board.lock().writers -= 1;
}

async fn tell(user: User) {
    let mut below = user.dice("teller", 0);
    while user.stage() < Stage::Quiet {
        user.sleep(200).await;
        let Some(side) = user.side_without_forwarding() else {
            continue;
        };
        let Ok(mut producer) = user.client(side).transactional_producer("teller").await else {
            continue;
        };
        while user.side_without_forwarding() == Some(side) && user.stage() < Stage::Quiet {
            let Ok(transaction) = producer.begin().await else {
                break;
            };
            let (value, record) = user.record(side, TopicPartition::new(LEDGER, 0), 0, true);
            let offset = match transaction.send(record).await {
                Ok(delivery) => delivery.await.ok().and_then(|it| it.offset),
                Err(_) => None,
            };
            user.sleep(below(500) << below(4)).await;
            if below(3) == 0 {
                user.board.lock().sent[value].is_aborted = true;
                drop(transaction.abort().await);
            } else if transaction.commit().await.is_ok() {
                user.board.lock().sent[value].offset = offset.map(|it| it.0);
            }
        }
    }
    user.board.lock().writers -= 1;
}

async fn copy(user: User, side: Side) {
    user.until(|it| side == Side::Source || it.stage >= Stage::Switched)
        .await;
    let is_over = |user: &User| user.side_without_forwarding() != Some(side);
    while !is_over(&user) {
        user.sleep(200).await;
        let client = user.client(side);
        let Ok(mut producer) = client.transactional_producer("copier").await else {
            continue;
        };
        let group = client.group("copier").from_earliest().manual_commit();
        let mut member = group.subscribe([INPUT]).expect("the options are valid");
        while !is_over(&user) {
            user.sleep(150).await;
            let batch = match member.next_until(user.sleep(500)).await {
                Ok(Some(batch)) => batch,
                Ok(None) => continue,
                Err(_) => break,
            };
            let Ok(transaction) = producer.begin().await else {
                break;
            };
            for it in batch.iter() {
                user.board.lock().copied.insert(number(it.value.as_deref()));
                let result = ProducerRecord::new(OUTPUT, it.value.clone().unwrap_or_default());
                drop(
                    transaction
                        .send(result.partition(it.offset.0 as i32 % 2))
                        .await,
                );
            }
            if batch.commit_in(transaction).await.is_err() {
                break;
            }
        }
        drop(member.close().await);
    }
}

async fn copy_plainly(user: User, side: Side) {
    user.until(|it| side == Side::Source || it.stage >= Stage::Switched)
        .await;
    let is_over = |user: &User| user.side_without_forwarding() != Some(side);
    while !is_over(&user) {
        user.sleep(200).await;
        let client = user.client(side);
        let producer = client.producer().expect("the options are valid");
        let group = client.group("copier").from_earliest().manual_commit();
        let mut member = group.subscribe([INPUT]).expect("the options are valid");
        'member: while !is_over(&user) {
            let records = match member.next_until(user.sleep(500)).await {
                Ok(Some(batch)) => batch.to_vec(),
                Ok(None) => continue,
                Err(_) => break,
            };
            let mut deliveries = Vec::new();
            for it in &records {
                let result = ProducerRecord::new(OUTPUT, it.value.clone().unwrap_or_default());
                deliveries.push(
                    producer
                        .send(result.partition(it.offset.0 as i32 % 2))
                        .await,
                );
            }
            for (delivery, it) in deliveries.into_iter().zip(&records) {
                let Ok(delivery) = delivery else {
                    break 'member;
                };
                if delivery.await.is_err() {
                    break 'member;
                }
                user.board.lock().copied.insert(number(it.value.as_deref()));
            }
            drop(member.member().commit_positions().await);
        }
        drop(member.close().await);
    }
}

async fn audit(user: User, side: Side) {
    let moves_at = if user.plan.forwards {
        Stage::Forwarding
    } else {
        Stage::Switched
    };
    user.until(|it| side == Side::Source || it.stage >= moves_at)
        .await;
    let (mut below, mut rounds_left) = (user.dice("audit", 0), 0);
    let mut is_over = || {
        rounds_left = if user.stage() < moves_at {
            below(20)
        } else {
            rounds_left.saturating_sub(1)
        };
        side == Side::Source && user.stage() >= moves_at && rounds_left == 0
    };
    while !is_over() {
        let group = user
            .client(side)
            .group(AUDIT)
            .from_earliest()
            .manual_commit();
        let mut member = group.subscribe([INPUT]).expect("the options are valid");
        while !is_over() {
            user.sleep(150).await;
            let records = match member.next_until(user.sleep(500)).await {
                Ok(Some(batch)) => batch.to_vec(),
                Ok(None) => continue,
                Err(_) => break,
            };
            for it in &records {
                let mut board = user.board.lock();
                board.audited.insert(number(it.value.as_deref()));
                if side == Side::Target {
                    board
                        .audited_from
                        .entry(it.at.partition)
                        .or_insert(it.offset.0);
                }
            }
            if member.member().commit_positions().await.is_ok() && side == Side::Source {
                let mut board = user.board.lock();
                let first = usize::from(board.audit >= Some(ItemState::Sealed));
                for commits in &mut board.audit_commits[first..] {
                    commits.extend(records.iter().map(|it| (it.at.partition, it.offset.0 + 1)));
                }
            }
        }
        drop(member.close().await);
    }
}
