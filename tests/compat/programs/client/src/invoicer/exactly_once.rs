use std::error::Error;

use ottla_client::{Client, Env, ProducerRecord, TransactionError};

pub async fn run(
    client: Client<impl Env>,
    id: &str,
    stop: impl Future,
) -> Result<(), Box<dyn Error>> {
    let mut stop = std::pin::pin!(stop);
    let mut out = client.transactional_producer(id).await?;
    let group = client.group("invoicer").from_earliest().manual_commit();
    let mut orders = group.read_committed().subscribe(["orders"])?;
    while let Some(batch) = orders.next_until(&mut stop).await? {
        let transaction = out.begin().await?;
        for order in batch.iter().filter_map(|order| order.value.as_deref()) {
            let invoice = ProducerRecord::new("invoices", [b"invoice for ", order].concat());
            if transaction.send(invoice).await.is_err() {
                break; // The commit reports it.
            }
        }
        match batch.commit_in(transaction).await {
            Ok(()) => {}
            Err(error @ TransactionError::Fenced(_)) => return Err(error.into()),
            // The next batch starts behind the last transaction that did commit.
            Err(error) => tracing::warn!(%error, "trying again"),
        }
    }
    out.close().await?;
    Ok(orders.close().await?)
}
