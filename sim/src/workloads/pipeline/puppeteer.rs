//! Plays all members of a group, in a random order. Real consumers answer within milliseconds, so
//! they seldom meet a second change in the middle of the first. Puppets do that all the time.
//!
//! After an error, a request may still be under way. So the puppeteer takes a new group.

use std::collections::{BTreeMap, BTreeSet};

use client::{Result, TopicPartition as Place};
use env::Either;
use protocol::{ConsumerGroupDescribeRequest, DescribeGroupsRequest, Str};
use types::ErrorCode;
use world::seed::Draw;

use super::puppet::{Puppet, Seat};
use super::wire::{VERSION_RETENTION, Wire, is_accepted, offset_commit};
use super::{Actor, INPUT};

/// The steps in one group, and in all groups.
const STEPS: usize = 70;
const ALL_STEPS: usize = 490;
const ENOUGH_STEPS: usize = 350;
/// After this time, the next puppet moves while a classic one waits for its answer.
const TURN_MS: u64 = 15;

pub(super) async fn run(actor: &mut Actor<'_>) {
    let mut steps = 0;
    while steps < ALL_STEPS && actor.goes_on(steps, ENOUGH_STEPS) {
        if let Err(error) = play(actor, &mut steps).await {
            steps += 1;
            actor.back_off(&error).await;
        }
    }
}

struct Play<'a> {
    group: Str,
    wire: Wire<'a>,
    puppets: Vec<Puppet>,
    /// The id and the epoch that a puppet had before its restart.
    replaced: BTreeMap<usize, (Str, i32)>,
    classic_ppm: u32,
}

async fn play(actor: &mut Actor<'_>, steps: &mut usize) -> Result<()> {
    let (group, mut wire) = (
        Str::from(format!("puppets-{}", actor.new_value())),
        Wire::new(actor),
    );
    let deadline = wire.cluster.deadline();
    wire.cluster.leader(&Place::new(INPUT, 0), deadline).await?;
    let topic_id = wire
        .cluster
        .metadata()
        .topic(INPUT)
        .expect("it has a leader")
        .id;
    // An empty group without offsets would be deleted, and its epochs would start again.
    wire.commit(offset_commit(&group, 0, &[0]), 9).await?;
    let (classic_ppm, is_static) = (
        [0, 0, 300_000, 600_000, 1_000_000, 1_000_000][actor.dice.index(6)],
        actor.dice.coin(),
    );
    let mut puppets = Vec::new();
    // A small group gets one puppet too many.
    let is_small = actor.client.scenario.cluster.number("group.max.size") == Some(2);
    for index in 0..2 + u32::from(actor.dice.coin() || (is_small && classic_ppm > 0)) {
        let seat = Seat {
            group: group.clone(),
            topic_id,
            instance_id: is_static.then(|| format!("seat-{index}").into()),
            connection: Wire::new(actor).group_coordinator(&group).await?,
        };
        puppets.push(Puppet::new(actor, seat, classic_ppm > 0));
    }
    let mut play = Play {
        group,
        wire,
        puppets,
        replaced: BTreeMap::new(),
        classic_ppm,
    };
    for _ in 0..STEPS {
        play.step(actor).await?;
        *steps += 1;
    }
    play.check_expiry(actor).await?;
    for puppet in play.puppets.iter_mut().filter(|it| it.waiting.is_none()) {
        puppet.stop(actor).await?;
    }
    actor.client.history.exercised("puppets-played");
    play.check_description(actor).await
}

impl Play<'_> {
    async fn step(&mut self, actor: &mut Actor<'_>) -> Result<()> {
        let index = actor.dice.index(self.puppets.len());
        // Changes are more frequent in the middle of another change.
        let is_calm = self.puppets.iter().all(Puppet::is_calm);
        let puppet = &mut self.puppets[index];
        match actor.dice.below(if is_calm { 20 } else { 8 }) {
            _ if puppet.waiting.is_some() => {}
            0 | 19 => {
                puppet.stop(actor).await?;
                self.replaced
                    .insert(index, (puppet.id.clone(), puppet.epoch));
                let is_classic = actor.dice.chance(self.classic_ppm);
                *puppet = Puppet::new(actor, puppet.seat.clone(), is_classic);
            }
            1..3 => puppet.is_subscribed = !puppet.is_subscribed,
            3..6 => puppet.owned.clone_from(&puppet.assigned),
            8 if !puppet.is_classic => puppet.give_up(),
            9..15 => puppet.is_subscribed = true,
            _ => {}
        }
        if puppet.waiting.is_none() {
            puppet.send(actor);
        }
        let waiting = puppet.waiting.as_mut().expect("it has sent a request");
        let Either::First(answer) = env::race(waiting, actor.client.sleep_ms(TURN_MS)).await else {
            if self.replaced.contains_key(&index) {
                self.check_seats(actor).await?;
            }
            return Ok(());
        };
        let (epoch, owned) = (puppet.epoch, puppet.owned.clone());
        puppet.waiting = None;
        puppet.receive(actor, answer?)?;
        let (id, gained) = (puppet.id.clone(), &puppet.owned - &owned);
        if !gained.is_empty() {
            puppet.fetch_offsets(actor).await?;
        }
        let foreign = (0..actor.spec.partitions).find(|it| !puppet.owned.contains(it));
        let has_advanced = !puppet.is_classic
            && (1..puppet.epoch).contains(&epoch)
            && puppet.owned == puppet.assigned;
        if let Some(partition) = foreign.filter(|_| has_advanced) {
            let is_taken = self.can_commit(&(id.clone(), epoch), partition).await?;
            actor.judge("G4", !is_taken, || format!("{id} does not own partition {partition}, and committed with its old epoch {epoch}"));
        }
        if let Some(former) = self
            .replaced
            .remove(&index)
            .filter(|_| self.puppets[index].epoch > 0)
        {
            self.check_seats(actor).await?;
            let is_taken = self.can_commit(&former, 0).await?;
            actor.judge("G8", !is_taken, || {
                format!("{id} has replaced {former:?}, which can still commit")
            });
        }
        for partition in gained {
            self.check_owners(actor, partition).await?;
        }
        Ok(())
    }

    /// A classic group of static members has at most one member for each instance id, and no others.
    async fn check_seats(&mut self, actor: &Actor<'_>) -> Result<()> {
        if self.classic_ppm == 0 || self.puppets[0].seat.instance_id.is_none() {
            return Ok(());
        }
        let request = DescribeGroupsRequest {
            groups: vec![self.group.clone()],
            ..Default::default()
        };
        let to = self.wire.group_coordinator(&self.group).await?;
        let answer = self
            .wire
            .call(to, request, 5, |it| it.groups[0].error_code)
            .await?;
        let members = &answer.groups[0].members;
        let seats: BTreeSet<_> = members
            .iter()
            .filter_map(|it| it.group_instance_id.as_ref())
            .collect();
        actor.judge("G8", seats.len() == members.len(), || {
            format!("{} has kept a replaced member: {members:?}", self.group)
        });
        Ok(())
    }

    /// A member can be removed without knowing it. What counts is whose commits the group takes.
    async fn check_owners(&mut self, actor: &Actor<'_>, partition: i32) -> Result<()> {
        let owners = self
            .puppets
            .iter()
            .filter(|it| it.owned.contains(&partition));
        let owners: Vec<_> = owners.map(|it| (it.id.clone(), it.epoch)).collect();
        let mut committers = 0;
        if owners.len() > 1 {
            for owner in &owners {
                committers += usize::from(self.can_commit(owner, partition).await?);
            }
        }
        actor.judge("G11", committers <= 1, || {
            format!(
                "{owners:?} own partition {partition} in {}, and can commit",
                self.group
            )
        });
        Ok(())
    }

    async fn can_commit(&mut self, member: &(Str, i32), partition: i32) -> Result<bool> {
        let mut request = offset_commit(&self.group, partition, &[0]);
        (request.member_id, request.generation_id_or_member_epoch) = member.clone();
        let refusals = [
            ErrorCode::UNKNOWN_MEMBER_ID,
            ErrorCode::ILLEGAL_GENERATION,
            ErrorCode::STALE_MEMBER_EPOCH,
            ErrorCode::REBALANCE_IN_PROGRESS,
        ];
        is_accepted(self.wire.commit(request, 9).await, &refusals)
    }

    /// While a classic group rebalances, its next topics are unknown. So no offset expires.
    async fn check_expiry(&mut self, actor: &Actor<'_>) -> Result<()> {
        let (client, scenario) = (actor.client, &actor.client.scenario);
        let idle = self.puppets.iter_mut().find(|it| it.waiting.is_none());
        let interval_ms = scenario
            .cluster
            .number("offsets.retention.check.interval.ms");
        let (Some(puppet), Some(interval_ms), 1_000_000) = (idle, interval_ms, self.classic_ppm)
        else {
            return Ok(());
        };
        if !puppet.is_awaited(actor).await? {
            return Ok(());
        }
        let at = [Place::new(scenario.topics[0].name.as_str(), 0)];
        let mut request = offset_commit(&self.group, 0, &[0]);
        (request.member_id, request.generation_id_or_member_epoch) =
            (puppet.id.clone(), puppet.epoch);
        (request.topics[0].name, request.retention_time_ms) = (at[0].topic.clone(), 1);
        let load = client.history.coordinator_load();
        self.wire.commit(request, VERSION_RETENTION).await?;
        client.sleep_ms(interval_ms as u64).await;
        let deadline = self.wire.cluster.deadline();
        let found = self
            .wire
            .cluster
            .fetch_offsets(&self.group, Some(&at), false, deadline)
            .await?;
        if puppet.is_awaited(actor).await? && client.history.coordinator_was_current(load) {
            actor.judge("G7", !found.is_empty(), || {
                format!("an offset of {} expired during a rebalance", self.group)
            });
        }
        Ok(())
    }

    async fn check_description(&mut self, actor: &Actor<'_>) -> Result<()> {
        let request = ConsumerGroupDescribeRequest {
            group_ids: vec![self.group.clone()],
            ..Default::default()
        };
        let to = self.wire.group_coordinator(&self.group).await?;
        let answer = self
            .wire
            .call(to, request, 0, |it| it.groups[0].error_code)
            .await?;
        let (group, mut seen) = (&answer.groups[0], BTreeSet::new());
        let mut instances = group
            .members
            .iter()
            .filter_map(|it| it.instance_id.as_ref());
        actor.judge("G8", instances.all(|it| seen.insert(it)), || {
            format!("{group:?}")
        });
        // An empty group has no member whose heartbeat could make its assignment catch up.
        let is_in_order = match group.members.iter().map(|it| it.member_epoch).max() {
            Some(epoch) => (epoch..=group.group_epoch).contains(&group.assignment_epoch),
            None => group.assignment_epoch == group.group_epoch,
        };
        actor.judge("G3", is_in_order, || format!("{group:?}"));
        Ok(())
    }
}
