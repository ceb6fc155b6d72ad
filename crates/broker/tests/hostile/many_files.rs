//! A consumer that is behind in many partitions.

use broker::{Limits, OpenFiles};
use env::{Clock, Env};
use protocol::fetch_request::FetchPartition;
use protocol::{FetchRequest, Records, Str};
use world::{DiskProfile, Profile};

use crate::answers::{fetch, produce};
use crate::site::{Site, Wire, limits};

const PARTITIONS: i32 = 24;
const READ_MS: i64 = 20;

/// Each partition has several pieces. Nobody has read them, so they are only in files.
fn filled(open_files: OpenFiles) -> Site {
    let disk = DiskProfile {
        read_ns: READ_MS as u64 * 1_000_000,
        at_once_ppm: 0,
        ..DiskProfile::calm()
    };
    let limits = Limits {
        read_ahead_piece_bytes: 8_192,
        open_files,
        ..limits()
    };
    let mut site = Site::with(
        Profile {
            disk,
            ..Profile::calm()
        },
        limits,
        &[],
    );
    site.client(|env| async move {
        let (mut wire, topic) = (Wire::connect(&env).await, Str::from("orders"));
        wire.create(&topic, PARTITIONS).await;
        for number in 0..6 * PARTITIONS {
            let mut record = produce(&topic, 5_000);
            record.topic_data[0].partition_data[0].index = number % PARTITIONS;
            wire.ask(&record, 9, 5_000).await.expect("an answer");
        }
    });
    site
}

/// Fetches the first batch of so many partitions. Returns the time in ms, and the calls of the disk.
fn first_batches(site: &mut Site, partitions: i32) -> (i64, u64) {
    let mut request = FetchRequest {
        max_bytes: 1 << 20,
        ..fetch(&Str::from("orders"), 8_000)
    };
    let first = request.topics[0].partitions[0].clone();
    request.topics[0].partitions = (0..partitions)
        .map(|partition| FetchPartition {
            partition,
            ..first.clone()
        })
        .collect();
    let before = site.disk_calls();
    let ms = site.client(|env| async move {
        let mut wire = Wire::connect(&env).await;
        let began = env.clock().mono();
        let answer = wire.ask(&request, 12, 60_000).await.expect("an answer");
        let ms = env.clock().mono().since(began).as_millis() as i64;
        let answers = answer.responses[0].partitions.iter();
        let kb = answers.map(|it| it.records.as_ref().map_or(0, Records::len) / 1_000);
        assert_eq!(kb.collect::<Vec<_>>(), vec![5; partitions as usize]);
        wire.pause(5 * READ_MS).await;
        ms
    });
    (ms, site.disk_calls() - before)
}

#[test]
pub fn a_fetch_reads_several_files_at_a_time() {
    let (ms, _) = first_batches(&mut filled(limits().open_files), PARTITIONS);
    assert!((READ_MS..8 * READ_MS).contains(&ms), "{ms}");
}

#[test]
fn a_node_that_is_short_of_descriptors_reads_one_file_at_a_time() {
    let open_files = OpenFiles {
        logs: 20,
        ..limits().open_files
    };
    let (ms, _) = first_batches(&mut filled(open_files), PARTITIONS);
    assert!(ms > 8 * READ_MS, "{ms}");
}

/// Without reading ahead, each file is opened and read once.
#[test]
pub fn only_a_fetch_of_few_files_reads_ahead() {
    let (_, few) = first_batches(&mut filled(limits().open_files), 4);
    let (_, many) = first_batches(&mut filled(limits().open_files), PARTITIONS);
    assert!(few > 3 * 4 && many < 3 * PARTITIONS as u64, "{few} {many}");
}
