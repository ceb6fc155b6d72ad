//! A member of a group stands still for longer than its session, and another member takes over its
//! records. When the first goes on, it commits a transaction with the same records.
//!
//! A transaction alone does not prevent that. It must also contain the offsets: then the group
//! refuses those of the zombie, and its transaction is aborted.

use std::error::Error;

use ottla_client::{Client, ConsumerRecord, Env, ProducerRecord};
use ottla_sim::rig::Rig;

async fn service(client: Client<impl Env>, id: &str, is_fixed: bool) -> Result<(), Box<dyn Error>> {
    let mut out = client.transactional_producer(id).await?;
    let group = client.group("payouts").from_earliest().manual_commit();
    let mut claims = group.read_committed().subscribe(["claims"])?;
    loop {
        let batch = claims.next().await?;
        let transaction = out.begin().await?;
        for claim in batch.iter() {
            transaction.send(payout(claim)).await?;
        }
        if is_fixed {
            batch.commit_in(transaction).await?;
        } else {
            transaction.commit().await?;
            batch.commit().await?;
        }
    }
}

fn payout(claim: &ConsumerRecord) -> ProducerRecord {
    ProducerRecord::new("payouts", claim.value.clone().unwrap_or_default())
}

fn each_claim_is_paid_once(w: &mut Rig, is_fixed: bool) {
    w.broker().topic("claims", 2).topic("payouts", 1).start();
    for id in ["cashier-a", "cashier-b"] {
        let cashier = w.service(id, move |env| {
            service(Client::new(&env, "broker:9092").unwrap(), id, is_fixed)
        });
        w.faults().pause(cashier);
    }
    let sent = w.produce("claims", 120);
    w.heal_and_drain();
    sent.assert_each_once_in(&w.read_all("payouts"), payout);
}

#[test]
fn the_mistake_is_found_and_the_fix_passes() {
    super::fails_until_fixed(each_claim_is_paid_once, "the output repeats");
}
