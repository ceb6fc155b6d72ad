//! Creates and deletes the topics of the workloads.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use bytes::Bytes;
use protocol::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::{
    CreateTopicsRequest, DeleteTopicsRequest, ListOffsetsRequest, MetadataRequest, Request, Str,
    decode_response, encode_request,
};
use types::ErrorCode;

use crate::peer::Peer;

pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

fn ask<R: Request>(address: SocketAddr, request: &R, version: i16) -> Result<R::Response> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    let frame = encode_request(1, Some("ottla-bench"), request, version)?.concat();
    stream.write_all(&frame)?;
    let mut size = [0; 4];
    stream.read_exact(&mut size)?;
    let mut answer = vec![0; usize::try_from(i32::from_be_bytes(size))?];
    stream.read_exact(&mut answer)?;
    Ok(decode_response::<R>(Bytes::from(answer), version)?.1)
}

/// How many brokers a node knows. Zero if it does not answer.
pub(crate) fn brokers(address: SocketAddr) -> usize {
    ask(address, &MetadataRequest::default(), 8).map_or(0, |answer| answer.brokers.len())
}

/// Creates a topic with a replica on each node, and waits until all partitions have a leader. Returns its name.
pub(crate) fn create_topic(
    peer: &Peer,
    name: &str,
    partitions: i32,
    settings: &[(&str, &str)],
) -> Result<String> {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let topic = format!("{name}.{}.{number}", std::process::id());
    let configs = settings.iter().map(|(name, value)| CreatableTopicConfig {
        name: Str::from(*name),
        value: Some(Str::from(*value)),
    });
    let mut new = CreatableTopic {
        name: Str::from(&*topic),
        num_partitions: partitions,
        replication_factor: 1,
        configs: configs.collect(),
        ..Default::default()
    };
    let nodes = peer.nodes();
    if nodes > 1 {
        let assign = |partition_index| CreatableReplicaAssignment {
            partition_index,
            broker_ids: (0..nodes)
                .map(|step| (partition_index + step) % nodes + 1)
                .collect(),
        };
        new.assignments = (0..partitions).map(assign).collect();
        (new.num_partitions, new.replication_factor) = (-1, -1);
        new.configs.push(CreatableTopicConfig {
            name: Str::from("min.insync.replicas"),
            value: Some(Str::from("2")),
        });
    }
    let request = CreateTopicsRequest {
        topics: vec![new],
        timeout_ms: 30_000,
        validate_only: false,
    };
    let answer = ask(peer.leader(0), &request, 4)?;
    let result = answer.topics.first().context("an answer for the topic")?;
    if result.error_code != 0 {
        bail!("{topic}: {}", ErrorCode(result.error_code));
    }
    // The leaders in the metadata may not know the topic yet, so ask them directly.
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: Str::from(&*topic),
            partitions: (0..partitions)
                .map(|partition_index| ListOffsetsPartition {
                    partition_index,
                    current_leader_epoch: -1,
                    timestamp: -1,
                })
                .collect(),
        }],
        ..Default::default()
    };
    let started = Instant::now();
    loop {
        let mut led = 0;
        for node in 0..nodes {
            let answer = ask(peer.leader(node), &request, 5)?;
            let answers = answer.topics.iter().flat_map(|topic| &topic.partitions);
            led += answers
                .filter(|partition| partition.error_code == 0)
                .count();
        }
        if led == usize::try_from(partitions)? {
            return Ok(topic);
        }
        if started.elapsed() > PATIENCE {
            bail!("{topic} has no leaders");
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

pub(crate) fn delete_topic(address: SocketAddr, topic: &str) -> Result<()> {
    let request = DeleteTopicsRequest {
        topic_names: vec![Str::from(topic)],
        timeout_ms: 30_000,
        ..Default::default()
    };
    let answer = ask(address, &request, 3)?;
    match answer.responses.first().map(|result| result.error_code) {
        Some(0) => Ok(()),
        other => bail!("{topic} was not deleted: {other:?}"),
    }
}
