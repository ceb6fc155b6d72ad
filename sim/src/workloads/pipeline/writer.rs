//! Writes transactions over several partitions, a compacted table, and the offsets of a group
//! without members that has the writer's name.

use client::{Cluster, CommittedOffset, GroupMetadata, ProducerRecord};
use types::Offset;
use world::seed::Draw;

use super::transaction::{Plan, Transactions};
use super::{Actor, TABLE, encode, reader};

/// Writes until a transaction commits after the last fault.
pub(super) async fn run(actor: &mut Actor<'_>) {
    let client = actor.client;
    let mut transactions = Transactions::new(client.name.clone());
    let mut cluster = Cluster::new(&client.env, client.options());
    loop {
        let is_last = actor.is_draining();
        let plan = plan(actor, is_last);
        if transactions.run(actor, plan).await && is_last {
            return;
        }
        if actor.dice.chance(200_000)
            && let Err(error) = reader::read_commits(actor, &mut cluster, &client.name).await
        {
            client.judge(&error);
        }
        if actor.dice.coin() {
            client.pause(&mut actor.dice, actor.spec.pause_ms_max).await;
        }
    }
}

/// Commits a transaction with the transactional id of the first writer.
pub(super) async fn commit_once(actor: &mut Actor<'_>) {
    let mut transactions = Transactions::new("writer-0".to_owned());
    loop {
        let plan = plan(actor, true);
        if transactions.run(actor, plan).await {
            return;
        }
    }
}

/// The last transaction writes to all partitions, so that the group knows where they end.
fn plan(actor: &mut Actor<'_>, is_last: bool) -> Plan {
    let (name, inputs, mut plan) = (&actor.client.name, actor.spec.inputs(), Plan::default());
    let some = (0..1 + actor.dice.below(4)).map(|_| &inputs[actor.dice.index(inputs.len())]);
    let places: Vec<_> = if is_last {
        inputs.iter().collect()
    } else {
        some.collect()
    };
    for at in &places {
        let value = actor.new_value();
        plan.send(at, value, None);
        if actor.spec.table_retention_ms.is_some() && actor.dice.chance(700_000) {
            let row = match actor.dice.magnitude(1, 12) {
                // The key of a commit marker.
                2 if name == "writer-0" => "\0\0\0\x01".to_owned(),
                // Rows come to rest, so that no later update hides what compaction did to them.
                number => format!("{name}/{}/{}", value / 48, number % 2),
            };
            // Transactions must span segments.
            let padded = encode(value) + &" ".repeat(actor.dice.index(1_000));
            plan.records
                .push((ProducerRecord::new(TABLE, padded).key(row.clone()), None));
            actor
                .client
                .history
                .lock()
                .journal
                .sent_to_table(value, row);
        }
    }
    if actor.dice.chance(400_000) {
        let offset = CommittedOffset::new(Offset(actor.new_value() as i64), None);
        plan.commit(
            name,
            [(places[0].clone(), offset)].into(),
            GroupMetadata::standalone(name.as_str()),
        );
    }
    plan
}
