//! Reads all topics with `read_committed` during the faults. It jumps back into the middle of
//! transactions, and asks for last stable offsets and committed offsets.

use checker::{Bound, Step, Type};
use client::{Cluster, Consumer, Isolation, OffsetSpec, Result, Start, TopicPartition as Place};
use types::Offset;
use world::SimEnv;
use world::seed::Draw;

use super::{Actor, POLL};

pub(super) async fn run(actor: &mut Actor<'_>) {
    let (client, places) = (actor.client, actor.spec.places());
    let mut consumer = Consumer::new(&client.env, client.options(), actor.reading());
    let mut cluster = Cluster::new(&client.env, client.options());
    consumer.assign(
        places
            .iter()
            .map(|at| (at.clone(), Start::Offset(Offset(0), None))),
    );
    while !actor.is_draining() {
        let at = &places[actor.dice.index(places.len())];
        let result = match actor.dice.below(12) {
            0 => {
                let position = consumer.position(at).map_or(0, |(offset, _)| offset.0);
                let offset = Offset((position - actor.dice.magnitude(1, 50) as i64).max(0));
                actor.note(
                    Type::Ok,
                    &[Step::Seek {
                        keys: vec![at.to_string()],
                    }],
                );
                consumer.seek(at, Start::Offset(offset, None))
            }
            1 => read_last_stable(actor, &mut cluster, at).await,
            _ => consumer
                .poll(POLL)
                .await
                .map(|records| actor.note(Type::Ok, &actor.polled(&consumer, &records))),
        };
        if let Err(error) = result {
            actor.back_off(&error).await;
        }
    }
}

async fn read_last_stable(
    actor: &Actor<'_>,
    cluster: &mut Cluster<SimEnv>,
    at: &Place,
) -> Result<()> {
    let read = async {
        let (asked, deadline) = (
            [(at.clone(), OffsetSpec::Latest)].into(),
            cluster.deadline(),
        );
        let mut answer = cluster
            .list_offsets(asked, Isolation::ReadCommitted, deadline)
            .await;
        let offset = answer.remove(at).transpose()?.and_then(|it| it.offset);
        let step = |it: Offset| Step::ListOffset {
            key: at.to_string(),
            bound: Bound::LastStable,
            offset: it.0,
        };
        Ok(offset.map(step).into_iter().collect())
    };
    note_if_current(actor, read).await
}

/// Reads the stable offsets of a group.
pub(super) async fn read_commits(
    actor: &Actor<'_>,
    cluster: &mut Cluster<SimEnv>,
    group: &str,
) -> Result<()> {
    let read = async {
        let (inputs, deadline) = (actor.spec.inputs(), cluster.deadline());
        let mut answer = cluster
            .fetch_offsets(&group.into(), Some(&inputs), true, deadline)
            .await?;
        let step = |at: &Place| {
            let offset = answer.remove(at).transpose()?.map(|it| it.offset.0);
            Ok(Step::Committed {
                group: group.to_owned(),
                key: at.to_string(),
                offset,
            })
        };
        let may_have_expired = actor.client.history.lock().groups.may_any_have_expired();
        let is_telling = |it: &Result<Step>| {
            !(may_have_expired && matches!(it, Ok(Step::Committed { offset: None, .. })))
        };
        inputs.iter().map(step).filter(is_telling).collect()
    };
    note_if_current(actor, read).await
}

/// A replaced leader answers with old offsets until it learns of its successor, as in Kafka.
async fn note_if_current(
    actor: &Actor<'_>,
    read: impl Future<Output = Result<Vec<Step>>>,
) -> Result<()> {
    let history = &actor.client.history;
    let load = history.coordinator_load();
    actor.note(Type::Invoke, &[]);
    let result = read.await;
    match &result {
        Ok(steps) if history.coordinator_was_current(load) => actor.note(Type::Ok, steps),
        _ => actor.note(Type::Fail, &[]),
    }
    result.map(drop)
}
