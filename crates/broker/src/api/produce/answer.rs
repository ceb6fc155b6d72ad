//! Collects the results of the batches of one request, and responds.

use std::sync::Arc;

use env::Env;
use flow::memory::{Held, PRIVATE_BYTES, SharedHeld};
use flow::wait::rare_pause;
use metadata::Image;
use protocol::produce_request::TopicProduceData;
use protocol::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse,
    TopicProduceResponse,
};
use protocol::{ProduceRequest, ProduceResponse, Str};
use security::quota;
use shard::{Produce, Produced};
use tokio::sync::oneshot;
use types::{ErrorCode, TopicPartition};

use super::checks::Refusal;
use super::gaps;
use super::intake::Accepted;
use crate::api::Call;
use crate::api::leader_hints::LeaderHints;
use crate::guard::rejections::{Closing, Reason};
use crate::monitor::Producing;
use crate::net::answer::Outcome;

/// The indices of a topic and of its partition in the response.
type Place = (usize, usize);
type Pending = oneshot::Receiver<Result<Produced, ErrorCode>>;

pub(super) struct Answer {
    response: ProduceResponse,
    waiting: Vec<(TopicPartition, Place, Pending)>,
    counted: Option<Producing>,
    /// Whether the client reads no response (`acks=0`).
    is_silent: bool,
    timeout_ms: i32,
    /// The part of the request's memory that the response keeps.
    kept_bytes: usize,
    was_over_limit: bool,
    /// Otherwise the frames that wait for a dead follower would take the memory of all clients.
    frees_frame: bool,
}

impl Answer {
    pub fn new<E: Env>(call: &Call<'_, E>, request: &ProduceRequest) -> Answer {
        let (context, was_over_limit) = (call.context, call.held.is_over_limit());
        Answer {
            counted: (context.telemetry.counters).begin_produce(context.env.clock()),
            response: ProduceResponse {
                throttle_time_ms: (call.meter).spend(quota::Kind::Produce, call.frame_bytes as f64),
                responses: Vec::with_capacity(request.topic_data.len()),
                ..Default::default()
            },
            waiting: Vec::new(),
            is_silent: request.acks == 0,
            timeout_ms: request.timeout_ms,
            kept_bytes: call.held.bytes(),
            was_over_limit,
            frees_frame: call.frame_bytes > PRIVATE_BYTES && !was_over_limit,
        }
    }

    /// The next partitions belong to this topic. A topic without any is left out.
    pub fn begin_topic(&mut self, data: &mut TopicProduceData) {
        let name = std::mem::take(&mut data.name);
        if !data.partition_data.is_empty() {
            self.response.responses.push(TopicProduceResponse {
                name: if self.frees_frame {
                    name.detached()
                } else {
                    name
                },
                topic_id: data.topic_id,
                partition_responses: Vec::with_capacity(data.partition_data.len()),
            });
        }
    }

    /// Returns the message for the shard. `sent_bytes` is the size of the batch in the request.
    pub fn await_result(&mut self, accepted: Accepted, sent_bytes: usize) -> Produce {
        let Accepted {
            partition,
            batch,
            writer,
            client,
            acks,
            ..
        } = accepted;
        let (place, _) = self.add_partition(partition.partition.0, sent_bytes);
        if let Some(counted) = &mut self.counted {
            counted.add(place, batch.bytes.len(), &batch.header);
        }
        let (reply, result) = oneshot::channel();
        self.waiting.push((partition, place, result));
        Produce {
            partition,
            batch,
            writer,
            client,
            acks,
            timeout_ms: self.timeout_ms,
            held: None,
            credit: None,
            stored: None,
            reply,
        }
    }

    pub fn refuse(&mut self, index: i32, refusal: Refusal, sent_bytes: usize) {
        let (_, out) = self.add_partition(index, sent_bytes);
        let errors = refusal.record_errors.into_iter();
        out.error_code = refusal.code.0;
        out.error_message = refusal.message.map(Str::from);
        out.record_errors = errors
            .map(|(index, message)| BatchIndexAndErrorMessage {
                batch_index: index,
                batch_index_error_message: Some(Str::from(message)),
            })
            .collect();
    }

    fn add_partition(
        &mut self,
        index: i32,
        sent_bytes: usize,
    ) -> (Place, &mut PartitionProduceResponse) {
        if self.frees_frame {
            self.kept_bytes = self.kept_bytes.saturating_sub(sent_bytes);
        }
        let topic = self.response.responses.len() - 1;
        let partitions = &mut self.response.responses[topic].partition_responses;
        let at = partitions.len();
        partitions.push(PartitionProduceResponse {
            index,
            base_offset: -1,
            log_append_time_ms: -1,
            log_start_offset: -1,
            ..Default::default()
        });
        ((topic, at), &mut partitions[at])
    }

    /// Splits the memory of the request into that of the response and that of the batches.
    pub fn share_memory<E: Env>(&self, call: &mut Call<'_, E>) -> (Arc<Held>, SharedHeld) {
        call.held.take().share(self.kept_bytes, self.was_over_limit)
    }

    /// Waits for the results. `image` is the one by which the batches were judged.
    pub fn finish<E: Env>(
        self,
        call: &Call<'_, E>,
        image: Arc<Image>,
        held: Arc<Held>,
    ) -> impl Future<Output = Outcome> + Send + use<E> {
        let (to, context, listener) = (call.to, call.context.clone(), call.peer.listener);
        let span = call.peer.span.clone();
        let Answer {
            mut response,
            waiting,
            counted,
            is_silent,
            ..
        } = self;
        async move {
            // The answer's names can lie in the request's frame.
            let _held = held;
            let mut hints = LeaderHints::new(&context, listener);
            let mut gaps = Vec::new();
            let mut answer = |partition, (topic, index): Place, result| {
                let out = &mut response.responses[topic].partition_responses[index];
                place_result(out, result);
                if to.version >= 10
                    && let Some((id, epoch)) = hints.after(ErrorCode(out.error_code), partition)
                {
                    out.current_leader = LeaderIdAndEpoch {
                        leader_id: id.0,
                        leader_epoch: epoch.0,
                    };
                }
            };
            for (partition, place, result) in waiting {
                // Only a connection that ends says neither that the batch is appended nor that it is not.
                let Ok(result) = result.await else {
                    let why = "a shard is gone, and nobody knows what became of a batch";
                    return Outcome::Close(Closing::internal(why));
                };
                if matches!(result, Err(ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER)) {
                    gaps.push((partition, place));
                }
                answer(partition, place, result);
            }
            if !gaps.is_empty() {
                for (partition, place) in
                    Box::pin(gaps::doubtful(&context.cluster, &image, gaps)).await
                {
                    answer(partition, place, Err(ErrorCode::NOT_LEADER_OR_FOLLOWER));
                }
            }
            let nodes = hints.nodes.into_iter().map(|(node_id, node)| NodeEndpoint {
                node_id,
                host: node.host,
                port: node.port,
                rack: node.rack,
            });
            response.node_endpoints = nodes.collect();
            if let Some(counted) = counted {
                counted.finish(&context.telemetry.counters, &context.cluster, &response);
            }
            if let Some(span) = span {
                span.produced(&context.image(), &response);
            }
            rare_pause(&context.env, "answer to produce is late", 3).await;
            match is_silent {
                true => without_response(&response),
                false => to.frame(&response),
            }
        }
    }
}

/// With `acks=0`, only a closed connection can tell the client of a failure.
fn without_response(response: &ProduceResponse) -> Outcome {
    let mut partitions = response
        .responses
        .iter()
        .flat_map(|it| &it.partition_responses);
    let Some(failed) = partitions.find(|it| it.error_code != 0) else {
        return Outcome::Nothing;
    };
    let error = ErrorCode(failed.error_code);
    let why = format!("a produce request with acks=0 failed: {error}");
    Outcome::Close(Closing::new(Reason::UnansweredProduce, why))
}

fn place_result(out: &mut PartitionProduceResponse, result: Result<Produced, ErrorCode>) {
    match result {
        Ok(Produced {
            appended,
            log_start,
        }) => {
            out.base_offset = appended.base_offset.0;
            out.log_append_time_ms = appended.log_append_time.0;
            out.log_start_offset = log_start.0;
        }
        Err(error) => {
            out.error_code = error.0;
            out.error_message = (error == ErrorCode::THROTTLING_QUOTA_EXCEEDED)
                .then_some(Str::from_static(state_machine::NO_ROOM));
        }
    }
}
