//! A member of the group that reads the input. It leaves, vanishes, stalls, changes its
//! subscription, and returns with either group protocol.

use std::collections::BTreeSet;
use std::time::Duration;

use checker::{Step, Type};
use client::{
    Assignor, ConsumerRecord, GroupConsumer, GroupOptions, GroupProtocol, Polled,
    TopicPartition as Place,
};
use world::SimEnv;
use world::seed::Draw;

use super::transaction::{Plan, Transactions};
use super::{Actor, GROUP, INPUT, Members, OUTPUT, POLL, Role, decode, keys};

/// Takes part until the group has committed all of the input.
pub(super) async fn run(actor: &mut Actor<'_>) {
    let (client, spec) = (
        actor.client,
        actor.spec.group.as_ref().expect("a member has a group"),
    );
    loop {
        let mut member = Member::new(actor, spec);
        let is_done = member.live(actor).await;
        if (is_done || actor.dice.chance(700_000))
            && let Err(error) = member.consumer.close().await
        {
            client.judge(&error);
        }
        if is_done {
            return;
        }
    }
}

/// Joins the group after all other members have ended, and waits until it owns all partitions.
pub(super) async fn take_over(actor: &mut Actor<'_>) {
    let Some(spec) = &actor.spec.group else {
        return;
    };
    let mut member = Member::new(actor, spec);
    while member.consumer.consumer().assignment().count() < actor.spec.inputs().len() {
        if let Err(error) = member.consumer.poll(POLL).await {
            actor.back_off(&error).await;
            if !error.is_retriable() {
                member = Member::new(actor, spec);
            }
        }
    }
}

struct Member<'a> {
    spec: &'a Members,
    consumer: GroupConsumer<SimEnv>,
    transactions: Transactions,
    is_classic: bool,
    is_subscribed: bool,
    owned: BTreeSet<Place>,
}

impl<'a> Member<'a> {
    fn new(actor: &mut Actor<'_>, spec: &'a Members) -> Member<'a> {
        let (client, session) = (actor.client, Duration::from_millis(spec.session_ms));
        let is_classic = actor.dice.chance(spec.classic_ppm);
        // Sometimes it takes the place of a member that still runs.
        let is_twin = !actor.is_draining() && actor.dice.chance(150_000);
        let instance = if is_twin { "member-0" } else { &client.name };
        let options = GroupOptions {
            protocol: if is_classic {
                GroupProtocol::Classic
            } else {
                GroupProtocol::Consumer
            },
            server_assignor: (!is_classic && actor.dice.chance(300_000)).then(|| "range".into()),
            instance_id: spec.fixed.then(|| instance.into()),
            session_timeout: session,
            rebalance_timeout: session,
            heartbeat_interval: session / 5,
            assignors: vec![if spec.cooperative {
                Assignor::CooperativeSticky
            } else {
                Assignor::Range
            }],
            auto_commit: None,
            ..GroupOptions::new(GROUP)
        };
        tracing::debug!(?options, "new member");
        let consumer = GroupConsumer::new(
            &client.env,
            client.options(),
            actor.reading(),
            options,
            [INPUT.into()],
        );
        actor.note(
            Type::Ok,
            &[
                Step::Crash,
                Step::Subscribe {
                    keys: keys(&actor.spec.inputs()),
                },
            ],
        );
        Member {
            spec,
            consumer: consumer.expect("options that agree"),
            // With another id than before, only the group fences the old transaction (KIP-447).
            transactions: Transactions::new(format!("{}/{}", client.name, actor.dice.below(2))),
            is_classic,
            is_subscribed: true,
            owned: BTreeSet::new(),
        }
    }

    /// Returns whether the work is done. Otherwise the member wants to start again.
    async fn live(&mut self, actor: &mut Actor<'_>) -> bool {
        let client = actor.client;
        client.pause(&mut actor.dice, 200).await;
        loop {
            if let Err(error) = self.poll(actor).await {
                actor.back_off(&error).await;
                if !error.is_retriable() {
                    return false;
                }
            }
            if !self.is_subscribed && actor.dice.coin() {
                self.is_subscribed = true;
                self.consumer.subscribe([INPUT.into()]);
            }
            if actor.is_draining() {
                if self.consumer.generation() >= 0 && has_consumed_all(actor) {
                    return true;
                }
            } else if actor.dice.chance(self.spec.churn_ppm) {
                match actor.dice.below(6) {
                    0 => {
                        client
                            .pause(&mut actor.dice, 2 * self.spec.session_ms)
                            .await
                    }
                    1 if !self.is_classic => self.consumer.subscribe_pattern("in.*t"),
                    // As in Kafka, a static classic member that restarts with another subscription
                    // keeps its assignment.
                    2 if !(self.spec.fixed && self.spec.classic_ppm > 0) => {
                        self.is_subscribed = false;
                        self.consumer.subscribe(["nothing".into()]);
                    }
                    _ => return false,
                }
            }
        }
    }

    async fn poll(&mut self, actor: &mut Actor<'_>) -> client::Result<()> {
        let history = &actor.client.history;
        let gone = match self.consumer.poll(POLL).await? {
            Polled::Records(records) => {
                if let Some(error) = self.consumer.trouble() {
                    actor.client.judge(&error);
                }
                if !records.is_empty() || actor.dice.chance(300_000) {
                    self.process(actor, &records).await;
                }
                return Ok(());
            }
            Polled::Assigned(places) => {
                history.exercised(if self.is_classic {
                    "classic-member-assigned"
                } else {
                    "new-member-assigned"
                });
                actor.note(
                    Type::Ok,
                    &[Step::Assigned {
                        keys: keys(&places),
                    }],
                );
                self.owned.extend(places);
                return Ok(());
            }
            Polled::Revoked(places) => {
                // The partitions are still its own. Nobody else may get them meanwhile.
                let ms = actor.dice.magnitude(1, self.spec.session_ms);
                actor.client.pause(&mut actor.dice, ms).await;
                self.process(actor, &[]).await;
                places
            }
            Polled::Lost(places) => {
                history.exercised("member-fenced");
                places
            }
        };
        self.owned.retain(|at| !gone.contains(at));
        actor.note(Type::Ok, &[Step::Revoked { keys: keys(&gone) }]);
        Ok(())
    }

    /// Commits the positions. A member that copies does so together with the copies.
    async fn process(&mut self, actor: &mut Actor<'_>, records: &[ConsumerRecord]) {
        let mut positions = self.consumer.positions();
        positions.retain(|at, _| self.owned.contains(at));
        if positions.is_empty() && records.is_empty() {
            return;
        }
        let mut plan = Plan::default();
        plan.steps = actor.polled(self.consumer.consumer(), records);
        plan.commit(GROUP, positions.clone(), self.consumer.metadata());
        if self.spec.copies {
            for record in records {
                let source = (record.at.to_string(), decode(record.value.as_deref()));
                plan.send(&Place::new(OUTPUT, 0), actor.new_value(), Some(source));
            }
            if !self.transactions.run(actor, plan).await {
                self.consumer.rewind_to_committed();
            }
            return;
        }
        if !actor.is_draining() && actor.dice.chance(self.spec.churn_ppm / 2) {
            actor
                .client
                .pause(&mut actor.dice, 2 * self.spec.session_ms)
                .await;
        }
        actor.note(Type::Invoke, &plan.steps);
        let result = self
            .consumer
            .commit(&positions)
            .await
            .inspect_err(|error| actor.client.judge(error));
        actor.note(result.map_or(Type::Info, |()| Type::Ok), &plan.steps);
    }
}

fn has_consumed_all(actor: &Actor<'_>) -> bool {
    let (history, spec) = (&actor.client.history, actor.spec);
    let unfinished = history.unfinished();
    let mut writers = spec
        .clients()
        .filter(|(_, role)| matches!(role, Role::Writer | Role::Straggler));
    writers.all(|(name, _)| !unfinished.contains(&name))
        && keys(&spec.inputs())
            .into_iter()
            .all(|key| history.lock().journal.has_consumed(GROUP, key))
}
