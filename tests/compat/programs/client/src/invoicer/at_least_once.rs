use ottla_client::{Client, ConsumerRecord, Env, ProducerRecord, Result};

pub async fn run(client: Client<impl Env>, stop: impl Future) -> Result<()> {
    let mut stop = std::pin::pin!(stop);
    let out = client.producer()?;
    let group = client.group("invoicer").from_earliest().manual_commit();
    let mut orders = group.subscribe(["orders"])?;
    while let Some(batch) = orders.next_until(&mut stop).await? {
        match out.send_all(batch.iter().map(invoice)).await {
            Ok(_) => batch.commit().await?,
            Err(_) => batch.retry(),
        }
    }
    orders.close().await
}

pub fn invoice(order: &ConsumerRecord) -> ProducerRecord {
    let order = order.value.as_deref().unwrap_or_default();
    ProducerRecord::new("invoices", [b"invoice for ", order].concat())
}
