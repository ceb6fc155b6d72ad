//! Produce (key 0): append record batches.
//!
//! A request is taken apart by partition. Unless it must be rewritten, a batch is a slice of the request's
//! frame until it lands in the log's tail buffer.
//!
//! | Stage | Module | What it does |
//! |---|---|---|
//! | 1 | `intake` | judges each batch by what needs no state of its partition, with `checks`, `links` and `schemas` |
//! | 2 | `routes` | passes the accepted batches to their shards, to the buffer for the bucket, or to a link |
//! | 3 | `answer` | waits for the replicas, and responds; `gaps` has its rule for sequences |
//!
//! The module before: `dispatch`. The modules after: `records/validate`, `shard`.

mod checks;
mod intake;
mod links;
mod schemas;

mod routes;

mod answer;
mod gaps;

use env::{Clock, Env};
use protocol::ProduceRequest;

use self::answer::Answer;
use self::intake::Intake;
use self::routes::Routes;
use super::Call;
use crate::guard::needs;
use crate::net::answer::Reply;

needs!(ProduceRequest: Write on Topic, Write on TransactionalId);

pub(crate) async fn handle<E: Env>(mut call: Call<'_, E>, mut request: ProduceRequest) -> Reply {
    call.peer.has_produced = true;
    let context = call.context;
    let (image, began) = (context.image(), context.env.clock().mono());
    let mut intake = Intake::new(&call, &image, &request, began);
    let mut answer = Answer::new(&call, &request);
    let mut routes = Routes::default();
    for mut data in std::mem::take(&mut request.topic_data) {
        let topic = intake.topic(&call, &data);
        answer.begin_topic(&mut data);
        for data in data.partition_data {
            let bytes = data
                .records
                .map(protocol::Records::into_bytes)
                .unwrap_or_default();
            match intake.judge(&mut call, topic, data.index, &bytes).await {
                Ok(accepted) => {
                    let is_forwarded = accepted.is_forwarded;
                    let produce = answer.await_result(accepted, bytes.len());
                    match is_forwarded {
                        true => routes.forward(produce),
                        false => routes.add(context, topic.found.ok(), produce),
                    }
                }
                Err(refusal) => answer.refuse(data.index, refusal, bytes.len()),
            }
        }
    }
    let (held, shared) = answer.share_memory(&mut call);
    routes.send(&mut call, &image, shared, began).await;
    Reply::Later(Box::pin(answer.finish(&call, image, held)))
}
