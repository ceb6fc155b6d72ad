//! Each planted bug has a short scene with one broker. The checks must pass. In the copy with the
//! bugs, they must also fail with it. A search with random faults would take minutes for each.

use std::sync::Arc;

use client::{ProducerRecord, TransactionalProducer};
use env::entropy::ChaCha8Rng;
use env::{Entropy, Env};
use futures_util::future::{join, join_all};
use ottla_registry::service::{TOPIC, TRANSACTIONAL_ID};
use serde_json::json;
use sim::SimEnv;
use sim::rig::Rig;

use super::{Seen, brokers, ids, races, records, references};
use crate::site::{Site, record};

const BOOTSTRAP: &str = "broker:9092";

#[track_caller]
fn is_found<F>(bug: &str, invariant: &str, scene: impl Fn(Site, Arc<Seen>) -> F)
where
    F: Future<Output = ()> + Send + 'static,
{
    let test = |rig: &mut Rig| {
        brokers(rig, BOOTSTRAP).start();
        rig.run(|env| scene(Site::start(&env, BOOTSTRAP), Arc::default()));
    };
    if let Some(failure) = sim::find([0], test) {
        panic!("{invariant}, without {bug}: {failure}");
    }
    #[cfg(planted)]
    match switches::with(bug, || sim::find(0..30, test)) {
        Some(found) => assert!(found.words.contains(invariant), "{found}"),
        None => panic!("no seed finds {bug}"),
    }
}

fn dice(site: &Site, id: u64) -> ChaCha8Rng {
    site.client.env().entropy().stream("scene", id)
}

async fn writer(site: &Site, id: &str) -> TransactionalProducer<SimEnv> {
    site.client.transactional_producer(id).await.unwrap()
}

/// What another node writes when it gives the id 1 to the schema `Rival`.
fn rival_record() -> ProducerRecord {
    let key = json!({ "keytype": "SCHEMA", "subject": "Rival", "version": 1, "magic": 1 });
    let value = json!({ "id": 1, "schema": record("Rival", &[]).text });
    ProducerRecord {
        key: Some(key.to_string().into()),
        ..ProducerRecord::new(TOPIC, value.to_string())
    }
}

/// In an open transaction, it hides later commits from readers, as a late marker does.
fn blocking_record() -> ProducerRecord {
    ProducerRecord {
        key: Some(r#"{"keytype":"NOOP","magic":0}"#.into()),
        ..ProducerRecord::new(TOPIC, "{}")
    }
}

#[test]
fn sr1_finds_an_id_that_compaction_frees() {
    let bug = "registry-lets-compaction-free-an-id";
    is_found(bug, "SR1", |site, seen| async move {
        ids::check_at_the_end(site.client.env(), BOOTSTRAP, &seen).await;
    });
}

#[test]
fn sr1_finds_a_decision_on_an_old_state() {
    let bug = "table-decides-before-it-has-read-to-the-end";
    is_found(bug, "SR1", |site, seen| async move {
        site.gives("GET /subjects", json!([])).await;
        let mut blocker = writer(&site, "blocker").await;
        let mut rival = writer(&site, TRANSACTIONAL_ID).await;
        let open = blocker.begin().await.unwrap();
        // The first change of a cluster waits for the group coordinator before it takes the id.
        let overtake = async {
            site.sleep_ms(10).await;
            open.send(blocking_record()).await.unwrap().await.unwrap();
            let change = rival.begin().await.unwrap();
            if change.send(rival_record()).await.is_ok() && change.commit().await.is_ok() {
                ids::note(&seen, 1, &record("Rival", &[]));
            }
        };
        join(ids::keep(&site, &seen), overtake).await;
    });
}

#[test]
fn sr1_finds_a_reader_of_aborted_records() {
    let bug = "table-reads-aborted-records";
    is_found(bug, "SR1", |site, seen| async move {
        ids::keep(&site, &seen).await;
        let mut rival = writer(&site, TRANSACTIONAL_ID).await;
        let change = rival.begin().await.unwrap();
        change.send(rival_record()).await.unwrap().await.unwrap();
        change.abort().await.unwrap();
        ids::check_all(&site, &seen).await;
    });
}

#[test]
fn sr2_finds_an_answer_from_stale_memory() {
    let bug = "registry-answers-from-stale-memory";
    is_found(bug, "SR2", |site, seen| async move {
        ids::keep(&site, &seen).await;
        ids::find_the_last(&site.another(), &seen).await;
    });
}

#[test]
fn sr2_finds_a_fenced_write_that_is_acknowledged() {
    let bug = "table-acknowledges-a-fenced-write";
    is_found(bug, "SR2", |site, seen| async move {
        ids::keep(&site, &seen).await;
        let _rival = writer(&site, TRANSACTIONAL_ID).await;
        ids::keep(&site, &seen).await;
        ids::find_the_last(&site, &seen).await;
    });
}

#[test]
fn sr2_finds_a_reader_that_stops_before_an_open_transaction() {
    let bug = "table-reads-only-to-the-last-stable-offset";
    is_found(bug, "SR2", |site, seen| async move {
        ids::keep(&site, &seen).await;
        let mut blocker = writer(&site, "blocker").await;
        let open = blocker.begin().await.unwrap();
        open.send(blocking_record()).await.unwrap().await.unwrap();
        ids::keep(&site, &seen).await;
        ids::find_the_last(&site, &seen).await;
    });
}

#[test]
fn sr3_finds_an_outdated_compatibility_check() {
    let bug = "registry-reuses-an-outdated-check";
    is_found(bug, "SR3", |site, seen| async move {
        let mut clients: Vec<_> = (0..4).map(|id| dice(&site, id)).collect();
        for _ in 0..6 {
            join_all(clients.iter_mut().map(|it| races::step(&site, &seen, it))).await;
        }
        races::check(&seen);
    });
}

#[test]
fn sr4_finds_a_dangling_reference() {
    let bug = "registry-forgets-references-of-deleted-versions";
    is_found(bug, "SR4", |site, seen| async move {
        let mut dice = dice(&site, 0);
        for _ in 0..20 {
            references::step(&site, &seen, &mut dice).await;
        }
    });
}

#[test]
fn sr5_finds_a_refusal_from_stale_memory() {
    let bug = "validation-refuses-before-it-has-caught-up";
    is_found(bug, "SR5", |site, seen| async move {
        let producer = site.client.producer().unwrap();
        records::step(&site, &seen, &producer, &mut dice(&site, 0)).await;
    });
}
