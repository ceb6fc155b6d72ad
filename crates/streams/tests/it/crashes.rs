//! What every backend must keep after `kill -9`, and after damage.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use super::*;

/// Makes the test program the writer, with the index of its kind and its directory.
const WRITER: &str = "OTTLA_STREAMS_TEST_WRITER";

#[tokio::test]
async fn a_killed_process_leaves_all_flushed_batches() {
    if let Ok(order) = std::env::var(WRITER) {
        let (kind, directory) = order.split_once(' ').unwrap();
        let kind = KINDS[kind.parse::<usize>().unwrap()];
        let backend = kind.open(Path::new(directory)).await.unwrap();
        for number in count_batches(&*backend)..u64::MAX {
            write(&*backend, number..number + 1).await;
            println!("\nflushed {number}");
        }
    }
    for (index, kind) in KINDS.into_iter().enumerate() {
        let directory = kind.directory("kill");
        for batches in [1, 30, 45, 7, 90, 33] {
            let mut writer = Command::new(std::env::current_exe().unwrap())
                .args(["a_killed_process_leaves", "--nocapture"])
                .env(WRITER, format!("{index} {}", directory.display()))
                .stdout(Stdio::piped())
                .spawn()
                .unwrap();
            let lines = BufReader::new(writer.stdout.take().unwrap()).lines();
            let mut flushed = lines
                .filter_map(|line| line.unwrap().strip_prefix("flushed ")?.parse::<u64>().ok());
            let seen = flushed.nth(batches);
            writer.kill().unwrap();
            writer.wait().unwrap();
            let last = flushed.max().unwrap_or(seen.expect("the writer runs"));
            let backend = kind.open(&directory).await.unwrap();
            assert!(count_batches(&*backend) > last, "{kind:?}");
            backend.close().await.unwrap();
        }
    }
}

#[tokio::test]
async fn a_damaged_journal_leaves_whole_batches() {
    for (kind, file) in KINDS.into_iter().zip(["journal", "fjall/0.jnl"]) {
        for (offset, is_cut) in [(0, false), (9, false), (7_000, false), (20_000, true)] {
            let directory = kind.directory("damage");
            let backend = kind.open(&directory).await.unwrap();
            write(&*backend, 0..10).await;
            backend.close().await.unwrap();
            let file = std::fs::File::options()
                .write(true)
                .open(directory.join(file));
            match is_cut {
                true => file.unwrap().set_len(offset).unwrap(),
                false => {
                    std::os::unix::fs::FileExt::write_all_at(&file.unwrap(), b"damage", offset)
                        .unwrap()
                }
            }
            let backend = kind.open(&directory).await.unwrap();
            let count = count_batches(&*backend);
            assert!(count < 10, "{kind:?} {offset}");
            write(&*backend, count..12).await;
            backend.close().await.unwrap();
            assert_eq!(count_batches(&*kind.open(&directory).await.unwrap()), 12);
        }
    }
}
