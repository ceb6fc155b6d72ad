//! The service of `docs/using/testing.md`. After the module below, it equals the code of that page.

/// Runs only the first seed, and saves the time of its long fault.
mod ottla_sim {
    pub fn check(seeds: std::ops::Range<u64>, test: impl Fn(&mut ::ottla_sim::rig::Rig)) {
        ::ottla_sim::check(seeds.take(1), |w| {
            w.faults().only_short();
            test(w);
        });
    }
}

use std::time::Duration;

use ottla_client::{Client, Clock, ConsumerRecord, Env, ProducerRecord};

async fn invoicer(client: Client<impl Env>) -> Result<(), Box<dyn std::error::Error>> {
    let (out, clock) = (client.producer()?, client.env().clock());
    let group = client.group("invoicer").from_earliest().manual_commit();
    let mut orders = group.subscribe(["orders"])?;
    loop {
        let batch = orders.next().await?;
        // This stands for the work on the orders.
        let done = clock.mono().after(Duration::from_millis(20));
        clock.sleep_until(done).await;
        out.send_all(batch.iter().map(invoice)).await?;
        batch.commit().await?;
    }
}

fn invoice(order: &ConsumerRecord) -> ProducerRecord {
    let order = order.value.as_deref().unwrap_or_default();
    ProducerRecord::new("invoices", [b"invoice for ", order].concat())
}

#[test]
fn no_order_is_lost() {
    ottla_sim::check(0..100, |w| {
        let cluster = w.broker().topic("orders", 3).topic("invoices", 1);
        let brokers = cluster.start_nodes(3);
        let bootstrap = w.bootstrap();
        let service = w.service("invoicer", move |env| {
            invoicer(Client::new(&env, &bootstrap).unwrap())
        });
        w.faults().power_loss(brokers[0]).bad_network();
        w.faults().kill(service).pause(service);
        let sent = w.produce("orders", 200);
        w.heal_and_drain();
        sent.assert_each_in(&w.read_all("invoices"), invoice);
    });
}
