//! Readers that are behind the end of a log get their records from memory where they can.

use storage::{LogConfig, ReadAhead};
use types::Offset;

use super::{Log, MemDisk, append, batch, config, create, flush, now, read_all, storage};

/// Each batch has one record, and about 1,000 bytes.
struct Topic {
    disk: MemDisk,
    log: Log<MemDisk>,
}

impl Topic {
    /// Reads count from 3,200 bytes on. Then at least 100 batches go through the page cache.
    fn with(batches: usize) -> Topic {
        let (disk, config) = (
            MemDisk::default(),
            LogConfig {
                segment_bytes: 8 << 20,
                mode: env::OpenMode::Direct,
                direct_bytes_min: 100,
                ..config()
            },
        );
        let log = create(&disk, &config);
        let mut topic = Topic { disk, log };
        topic.write(batches, true);
        topic
    }

    fn write(&mut self, batches: usize, is_affordable: bool) {
        for _ in 0..batches {
            append(&mut self.log, &batch(1, 1, 930, 100), 0);
            self.log.serve_late_readers(1_000, is_affordable);
            flush(&mut self.log, false);
        }
    }

    /// Fetches these batches, and returns how many reads have bypassed the page cache.
    fn direct_reads(&self, offsets: impl IntoIterator<Item = i64>) -> u64 {
        let (before, ahead) = (self.disk.direct_reads(), ReadAhead::new(0, 1 << 20));
        for offset in offsets {
            let plan = self
                .log
                .reads()
                .read(Offset(offset), self.log.log_end_offset(), 1, true);
            assert!(now(plan.unwrap().run_among_many(&ahead)).unwrap().bytes > 930);
        }
        self.disk.direct_reads() - before
    }
}

pub fn a_log_uses_the_page_cache_in_proportion_to_its_reads() {
    for (read, is_affordable, cached) in [
        (3, true, 0),
        (4, true, 103),
        (80, true, 160),
        (80, false, 0),
    ] {
        let mut topic = Topic::with(100);
        assert_eq!(topic.direct_reads(0..read), read as u64);
        topic.write(200, is_affordable);
        assert_eq!(200 - topic.direct_reads(100..300), cached, "{read}");
        assert!(
            read_all(&topic.log, Offset(0), 9_000)
                == read_all(&Topic::with(300).log, Offset(0), 9_000)
        );
    }
}

pub fn a_log_uses_the_page_cache_while_its_consumers_pause() {
    let mut topic = Topic::with(100);
    // It is awaited for 160 batches.
    topic.log.note_consumer(10_000);
    topic.write(300, true);
    let direct_reads = [102, 105, 350, 370].map(|it| topic.direct_reads([it]));
    assert_eq!(direct_reads, [1, 0, 0, 1]);
}

pub fn reads_that_jump_change_no_write() {
    let mut topic = Topic::with(100);
    topic.direct_reads((5..100).step_by(5));
    topic.write(10, true);
    assert_eq!(topic.direct_reads(100..110), 10);
}

pub fn a_burst_soon_bypasses_the_page_cache_again() {
    let mut topic = Topic::with(200);
    topic.direct_reads(0..200);
    topic.write(1, true);
    topic.write(150, false);
    assert_eq!(topic.direct_reads(310..350), 40);
}

pub fn a_segment_keeps_its_history_while_it_is_read() {
    for (checks, direct_reads) in [(1, 0), (2, 5)] {
        let mut topic = Topic::with(10);
        topic.direct_reads(0..5);
        (0..checks).for_each(|_| topic.log.release_readers());
        assert_eq!(topic.direct_reads(0..5), direct_reads);
    }
}

pub fn readers_in_step_share_the_page_cache() {
    let in_step = (0..100).flat_map(|offset| [offset; 3]);
    assert!(Topic::with(100).direct_reads(in_step) < 10);
}

pub fn a_batch_that_is_larger_than_the_cache_stays_for_a_while() {
    let config = LogConfig {
        segment_bytes: 8 << 20,
        tail_cache_bytes: 100_000,
        ..config()
    };
    let mut log = create(&MemDisk::default(), &config);
    let is_in_memory = [10, 500_000, 10, 700_000].map(|bytes| {
        append(&mut log, &batch(1, 1, bytes, 100), 0);
        flush(&mut log, true);
        !log.reads()
            .read(Offset(1), log.log_end_offset(), 1, true)
            .unwrap()
            .reads_file()
    });
    assert_eq!(is_in_memory, [true, true, true, false]);
}
