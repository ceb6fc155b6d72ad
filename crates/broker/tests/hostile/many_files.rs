//! A consumer that is behind in many partitions.

use broker::{Limits, OpenFiles};
use env::{Clock, Env};
use protocol::fetch_request::FetchPartition;
use protocol::{FetchRequest, Records, Str};
use world::{DiskProfile, Profile};

use crate::answers::{fetch, produce};
use crate::site::{Site, Wire, limits, pause};

pub const PARTITIONS: i32 = 24;
pub const READ_MS: i64 = 20;

/// Each partition has several pieces. Nobody has read them, so they are only in files.
pub fn filled(open_files: OpenFiles) -> Site {
    filled_with(Limits {
        open_files,
        ..limits()
    })
}

fn filled_with(limits: Limits) -> Site {
    let disk = DiskProfile {
        read_ns: READ_MS as u64 * 1_000_000,
        at_once_ppm: 0,
        ..DiskProfile::calm()
    };
    let limits = Limits {
        read_ahead_piece_bytes: 8_192,
        ..limits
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

/// A fetch without a session, for one batch of each partition. A turn has room for nine.
pub fn fetch_of(partitions: i32) -> FetchRequest {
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
    request
}

/// Fetches the first batch of so many partitions. Returns the time in ms, and the calls of the disk.
fn first_batches(site: &mut Site, partitions: i32) -> (i64, u64) {
    // A turn grows to `min_bytes`.
    let request = FetchRequest {
        min_bytes: 1 << 20,
        ..fetch_of(partitions)
    };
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
    assert!((READ_MS..12 * READ_MS).contains(&ms), "{ms}");
}

/// Each index has three files, and each read takes 300 ms.
#[test]
pub fn a_fetch_loads_several_indexes_at_a_time() {
    let mut site = filled_with(Limits {
        segment_bytes_max: 12_000,
        ..limits()
    });
    site.kill_and_start();
    site.client(|env| async move { pause(&env, 5_000).await });
    *site.descriptors.slow_dir.lock().unwrap() = Some("/data".into());
    let (ms, _) = first_batches(&mut site, PARTITIONS);
    assert!((3_000..12_000).contains(&ms), "{ms}");
}

#[test]
fn a_node_that_is_short_of_descriptors_reads_one_file_at_a_time() {
    let open_files = OpenFiles {
        logs: 2,
        ..limits().open_files
    };
    let (ms, _) = first_batches(&mut filled(open_files), PARTITIONS);
    assert!(ms > 12 * READ_MS, "{ms}");
}

/// Without reading ahead, each file is opened and read once. The node also checks that each log is still there.
#[test]
pub fn only_a_fetch_of_few_files_reads_ahead() {
    let (_, few) = first_batches(&mut filled(limits().open_files), 4);
    let (_, many) = first_batches(&mut filled(limits().open_files), PARTITIONS);
    assert!(few > 3 * 4 && many < 4 * PARTITIONS as u64, "{few} {many}");
}

/// A consumer makes these pauses before its fetches. Returns the partitions with records of each
/// fetch, and whether it has waited for the disk.
fn turns(puts_served_last: bool, pauses_ms: &'static [i64]) -> (Vec<Vec<i32>>, Vec<bool>) {
    let mut request = fetch_of(PARTITIONS);
    filled(limits().open_files).client(|env| async move {
        let (mut wire, mut turns) = (Wire::connect(&env).await, Vec::new());
        for ms in pauses_ms {
            wire.pause(*ms).await;
            let began = env.clock().mono();
            let answer = wire.ask(&request, 12, 60_000).await.expect("an answer");
            let has_waited = env.clock().mono() > began.after_ms(READ_MS / 4);
            let (wanted, mut served) = (&mut request.topics[0].partitions, Vec::new());
            for (wanted, got) in wanted.iter_mut().zip(&answer.responses[0].partitions) {
                assert_eq!((got.error_code, got.high_watermark), (0, 6));
                if got.records.iter().any(|it| !it.is_empty()) {
                    wanted.fetch_offset += 1;
                    served.push(wanted.partition);
                }
            }
            wanted.sort_by_key(|it| puts_served_last && served.contains(&it.partition));
            turns.push((served, has_waited));
        }
        turns.into_iter().unzip()
    })
}

#[test]
pub fn files_take_turns_even_if_the_requests_keep_their_order() {
    let (served, _) = turns(false, &[200; 10]);
    assert_eq!(served[0].len(), 9);
    for fetches in served.windows(3).map(<[_]>::concat) {
        assert!(
            (1..PARTITIONS).all(|it| fetches.contains(&it)),
            "{served:?}"
        );
    }
}

/// The first three fetches open the files. A rare delay of the simulator looks like a wait, too.
#[test]
pub fn the_next_turn_is_read_while_the_consumer_is_busy() {
    let (_, waits) = turns(true, &[200; 10]);
    assert!(waits.iter().filter(|it| **it).count() <= 5, "{waits:?}");
}

/// librdkafka does that when its queue is full.
#[test]
pub fn a_consumer_that_has_paused_gets_whole_answers() {
    let (served, _) = turns(true, &[0, 0, 1_000, 0]);
    assert_eq!(Vec::from_iter(served.iter().map(Vec::len)), [9, 9, 24, 24]);
}

#[test]
fn a_session_serves_the_later_turns_without_being_asked_again() {
    let mut request = fetch_of(PARTITIONS);
    let mut served = filled(limits().open_files).client(|env| async move {
        let (mut wire, mut served) = (Wire::connect(&env).await, Vec::new());
        for epoch in 0..3 {
            request.session_epoch = epoch;
            let answer = wire.ask(&request, 12, 60_000).await.expect("an answer");
            (request.session_id, request.topics) = (answer.session_id, Vec::new());
            let partitions = answer.responses[0].partitions.iter();
            let with_records = partitions.filter(|it| it.records.iter().any(|it| !it.is_empty()));
            served.extend(with_records.map(|it| it.partition_index));
        }
        served
    });
    assert_eq!(served.len(), 3 * 9);
    served.truncate(PARTITIONS as usize);
    assert_eq!(served, Vec::from_iter(0..PARTITIONS));
}
