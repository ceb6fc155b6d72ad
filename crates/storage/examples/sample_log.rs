//! Writes a small log with all codecs, several segments and two leader epochs, and closes it. For
//! tools that read Kafka's files.
//!
//! `cargo run -p ottla-storage --example sample_log -- DIR [direct]`

#![allow(
    clippy::disallowed_methods,
    reason = "a program of its own: it reads its arguments"
)]

use std::path::PathBuf;

use env::{Env, OpenMode, Wall};
use env_tokio::{Runtime, RuntimeOptions};
use ottla_storage::{Goal, Log, LogConfig, LogIdentity, format::batch_meta};
use partition::LogState;
use records::{BatchBuilder, BatchHeader, Codec};
use types::{
    LeaderEpoch, Mono, PartitionIndex, ProducerEpoch, ProducerId, Sequence, TimestampMs, Uuid,
};

fn main() {
    let mut args = std::env::args().skip(1);
    let dir = PathBuf::from(args.next().expect("a directory"));
    let direct = args.next().as_deref() == Some("direct");
    let mode = if direct {
        OpenMode::Direct
    } else {
        OpenMode::Buffered
    };
    let runtime = Runtime::new(&RuntimeOptions::default()).expect("a runtime");
    let disk = runtime.env().disk().clone();
    let identity = LogIdentity {
        cluster_id: None,
        topic_id: Uuid([7; 16]),
        topic: "sample".to_owned(),
        partition: PartitionIndex(0),
    };
    let path = dir.join(identity.dir_name());
    let config = LogConfig {
        segment_bytes: 32 << 10,
        index_interval_bytes: 1024,
        mode,
        direct_bytes_min: 0,
        ..LogConfig::default()
    };
    runtime.block_on(async move {
        let log = Log::create(disk, path, identity, config, Wall(0)).await;
        let mut log = log.expect("a new log");
        let codecs = [
            Codec::None,
            Codec::Gzip,
            Codec::Snappy,
            Codec::Lz4,
            Codec::Zstd,
        ];
        let (mut state, mut sequence) = (LogState::default(), 0);
        for i in 0..400_i64 {
            let mut builder = BatchBuilder::new(codecs[i as usize % codecs.len()]);
            let (id, epoch) = (ProducerId(1), ProducerEpoch(0));
            builder = builder.producer(id, epoch, Sequence(sequence));
            for record in 0..1 + i % 4 {
                let key = format!("key-{record}");
                let value = format!("value {record} of batch {i}").repeat(3);
                let time = TimestampMs(1_700_000_000_000 + 10 * i + record);
                builder.append(time, Some(key.as_bytes()), Some(value.as_bytes()), &[]);
                sequence += 1;
            }
            let bytes = builder.build();
            let header = BatchHeader::parse(&bytes).expect("a batch");
            let base = log.log_end_offset().position();
            let epoch = LeaderEpoch((i / 200) as i32);
            if log.must_roll(&header, Wall(0)) {
                log.roll(&state, Wall(0));
            }
            state.apply(Mono(0), epoch, base, &batch_meta::of_header(&header));
            log.append(&bytes, &header, base, epoch, None, Wall(0))
                .expect("room");
            if i % 7 == 0
                && let Some(job) =
                    log.jobs()
                        .start_job(if i % 2 == 0 { Goal::Sync } else { Goal::Write })
            {
                let done = job.await;
                assert_eq!(log.jobs().finish_job(done).error, None);
            }
        }
        log.close(&state).await.expect("closed in order");
    });
}
