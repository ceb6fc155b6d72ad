//! Changes the one offset of a group without members: with and without a transaction, by expiry,
//! and by deleting the group. The last write in the log that is committed counts.
//!
//! After an error, a request may still be under way. So the bookkeeper takes a new group, and
//! checks then and in the audit that an old one has one of the offsets that were possible.

use std::collections::BTreeSet;

use client::{Cluster, Result, TopicPartition as Place};
use futures_util::future::join;
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::{DeleteGroupsRequest, Str, TxnOffsetCommitRequest};
use types::ErrorCode;
use world::SimEnv;
use world::seed::Draw;

use super::wire::{Epoch, VERSION_RETENTION, Wire, is_accepted, offset_commit};
use super::{Actor, INPUT};
use crate::oracles::about;

const NO_OFFSET: i64 = -1;
const ENOUGH_STEPS: usize = 60;

pub(super) async fn run(actor: &mut Actor<'_>) {
    let mut steps = 0;
    while actor.goes_on(steps, ENOUGH_STEPS) {
        if let Err(error) = keep_a_book(actor, &mut steps).await {
            steps += 1;
            actor.back_off(&error).await;
        }
    }
}

pub(super) async fn audit(actor: &Actor<'_>, cluster: &mut Cluster<SimEnv>) {
    let books = actor.client.history.lock().journal.books.clone();
    for (group, possible) in books {
        while let Err(error) = read(actor, cluster, &group.as_str().into(), false, &possible).await
        {
            actor.back_off(&error).await;
        }
    }
}

struct Book<'a> {
    group: Str,
    wire: Wire<'a>,
    reader: Cluster<SimEnv>,
    producer: Epoch,
    /// What a read may return: the last write, and no offset if that can expire.
    visible: BTreeSet<i64>,
    /// The offset of the open transaction, unless a later write has replaced it.
    pending: Option<i64>,
    is_open: bool,
}

async fn keep_a_book(actor: &mut Actor<'_>, steps: &mut usize) -> Result<()> {
    let (client, mut wire) = (actor.client, Wire::new(actor));
    wire.is_v2 = true;
    let mut book = Book {
        group: format!("book-{}", actor.new_value()).into(),
        producer: wire.init(10_000, None).await?,
        wire,
        reader: Cluster::new(&client.env, client.options()),
        visible: [NO_OFFSET].into(),
        pending: None,
        is_open: false,
    };
    let books = client.history.lock().journal.books.clone();
    if let Some((group, possible)) = books.iter().cycle().nth(actor.dice.index(12)) {
        read(
            actor,
            &mut book.reader,
            &group.as_str().into(),
            false,
            possible,
        )
        .await?;
    }
    while actor.goes_on(*steps, ENOUGH_STEPS) {
        *steps += 1;
        match actor.dice.below(10) {
            0..3 | 9 if book.is_open => book.end(actor).await?,
            0..4 => book.stage(actor).await?,
            4 => book.delete(actor).await?,
            5 if book.is_open => book.delete(actor).await?,
            _ => book.commit(actor).await?,
        }
        book.note(actor, &[]);
        read(
            actor,
            &mut book.reader,
            &book.group,
            !book.is_open,
            &book.visible,
        )
        .await?;
        // Offsets must get the time to expire, above all beside a pending one.
        if actor.dice.chance(if book.pending.is_some() {
            600_000
        } else {
            200_000
        }) {
            client.sleep_ms(actor.dice.between(50, 300)).await;
        }
    }
    Ok(())
}

impl Book<'_> {
    /// Tells the audit what is possible while these offsets are being written.
    fn note(&self, actor: &Actor<'_>, written: &[i64]) -> BTreeSet<i64> {
        let possible: BTreeSet<_> = self.visible.iter().chain(written).copied().collect();
        let books = &mut actor.client.history.lock().journal.books;
        books.insert(self.group.to_string(), possible.clone());
        possible
    }

    async fn commit(&mut self, actor: &mut Actor<'_>) -> Result<()> {
        let offsets = [(); 2].map(|()| actor.new_value() as i64);
        let mut request = offset_commit(&self.group, 0, &offsets[actor.dice.index(2)..]);
        let mut written = vec![offsets[1]];
        if actor.dice.chance(400_000) {
            request.retention_time_ms = actor.dice.magnitude(1, 200) as i64;
            written.push(NO_OFFSET);
        }
        let (possible, delay_ms) = (self.note(actor, &written), actor.dice.magnitude(1, 30));
        let look = async {
            actor.client.sleep_ms(delay_ms).await;
            read(actor, &mut self.reader, &self.group, false, &possible).await
        };
        let (result, seen) = join(self.wire.commit(request, VERSION_RETENTION), look).await;
        // What somebody has read is as certain as what was acknowledged.
        if result.is_ok() || seen.is_ok_and(|it| it == offsets[1]) {
            (self.visible, self.pending) = (written.into_iter().collect(), None);
            self.note(actor, &[]);
        }
        result
    }

    async fn stage(&mut self, actor: &mut Actor<'_>) -> Result<()> {
        let (committed_offset, is_zombie) = (actor.new_value() as i64, actor.dice.chance(100_000));
        let partitions = vec![TxnOffsetCommitRequestPartition {
            committed_offset,
            ..Default::default()
        }];
        let mut request = TxnOffsetCommitRequest {
            transactional_id: actor.client.name.as_str().into(),
            group_id: self.group.clone(),
            producer_id: self.producer.producer_id,
            producer_epoch: self.producer.number,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: INPUT.into(),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        };
        if is_zombie {
            (request.member_id, request.generation_id_or_member_epoch) = ("gone".into(), 1);
        }
        let to = self.wire.group_coordinator(&self.group).await?;
        let answer = self
            .wire
            .call(to, request, 5, |it| it.topics[0].partitions[0].error_code);
        if is_accepted(
            answer.await,
            &[ErrorCode::UNKNOWN_MEMBER_ID, ErrorCode::ILLEGAL_GENERATION],
        )? {
            actor.judge("G4", !is_zombie, || {
                let _about = about::group(&self.group);
                format!("{} has no members, and took the offset of one", self.group)
            });
            (self.pending, self.is_open) = (Some(committed_offset), true);
        }
        Ok(())
    }

    async fn end(&mut self, actor: &mut Actor<'_>) -> Result<()> {
        let commits = actor.dice.chance(700_000);
        let written = self.pending.take().filter(|_| commits);
        self.note(actor, written.as_slice());
        let next = self.wire.end(self.producer.clone(), commits).await?;
        (self.producer, self.is_open) = (next.expect("it uses version 2"), false);
        if let Some(offset) = written {
            self.visible = [offset].into();
            // The audit does not wait for markers, so it learns of the offset only after this.
            read(actor, &mut self.reader, &self.group, true, &self.visible).await?;
        }
        Ok(())
    }

    async fn delete(&mut self, actor: &Actor<'_>) -> Result<()> {
        self.note(actor, &[NO_OFFSET]);
        let request = DeleteGroupsRequest {
            groups_names: vec![self.group.clone()],
        };
        let to = self.wire.group_coordinator(&self.group).await?;
        let answer = self
            .wire
            .call(to, request, 2, |it| it.results[0].error_code);
        if is_accepted(answer.await, &[ErrorCode::GROUP_ID_NOT_FOUND])? {
            (self.visible, self.pending) = ([NO_OFFSET].into(), None);
        }
        Ok(())
    }
}

async fn read(
    actor: &Actor<'_>,
    cluster: &mut Cluster<SimEnv>,
    group: &Str,
    require_stable: bool,
    possible: &BTreeSet<i64>,
) -> Result<i64> {
    let (history, at) = (&actor.client.history, [Place::new(INPUT, 0)]);
    let (load, deadline) = (history.coordinator_load(), cluster.deadline());
    let mut answer = cluster
        .fetch_offsets(group, Some(&at), require_stable, deadline)
        .await?;
    let offset = answer
        .remove(&at[0])
        .transpose()?
        .map_or(NO_OFFSET, |it| it.offset.0);
    let is_possible = possible.contains(&offset)
        || offset == NO_OFFSET && history.lock().groups.may_any_have_expired();
    if is_possible || history.coordinator_was_current(load) {
        actor.judge("G5", is_possible, || {
            let _about = about::group(group);
            format!("{group} has the offset {offset}, and should have one of {possible:?}")
        });
        return Ok(offset);
    }
    // A replaced coordinator may have answered.
    Err(client::Error::server(ErrorCode::NOT_COORDINATOR))
}
