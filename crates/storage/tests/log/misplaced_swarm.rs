//! Random logs get blocks of a twin: another log with the same offsets, and often with batches of
//! the same sizes. Whatever happens next, a read returns the written batches or reports damage.

use ottla_storage::{LogConfig, ReadAhead, ReadError};
use types::Offset;

use crate::common::ten::Batches;
use crate::common::{
    Draw, Log, MemDisk, SECTOR, append, batch, config, create, dir, flush, now, open,
};

const SEEDS: u64 = 300;

struct Case {
    seed: u64,
    draw: Draw,
    config: LogConfig,
    disk: MemDisk,
    log: Log<MemDisk>,
    written: Batches,
}

impl Case {
    /// `shape` decides the sizes of the batches, `seed` everything else.
    fn new(seed: u64, shape: u64) -> Case {
        let (disk, mut shape) = (MemDisk::default(), Draw(shape));
        let config = LogConfig {
            segment_bytes: [2048, 1 << 20][shape.below(2)],
            index_interval_bytes: [0, 512, 4096][shape.below(3)],
            preallocate: false,
            ..config()
        };
        let (mut log, mut written) = (create(&disk, &config), Batches::new());
        for number in 0..20 {
            let bytes = batch(
                seed << 8 | number,
                1 + shape.below(3),
                8 + shape.below(150),
                100,
            );
            written.push(append(&mut log, &bytes, 0));
            if shape.below(3) > 0 {
                flush(&mut log, shape.below(2) == 0);
            }
        }
        flush(&mut log, true);
        Case {
            seed,
            draw: Draw(seed),
            config,
            disk,
            log,
            written,
        }
    }

    /// The block begins and ends at sectors, or at batches.
    fn misplace(&mut self, twin: &Case) {
        let mut names = self.disk.names(&dir());
        names.retain(|name| name.ends_with(".log"));
        let Some(name) = names.get(self.draw.below(names.len().max(1))) else {
            return;
        };
        let path = dir().join(name);
        let Some(source) = twin.disk.read(&path) else {
            return;
        };
        let mut edges = vec![0];
        for batch in records::Batches::new(source.clone().into()).map_while(Result::ok) {
            edges.push(edges[edges.len() - 1] + batch.bytes().len());
        }
        edges.extend((0..edges[edges.len() - 1]).step_by(SECTOR));
        edges.sort_unstable();
        let first = self.draw.below(edges.len());
        let last = (first + 1 + self.draw.below(6)).min(edges.len() - 1);
        self.disk.damage(&path, |bytes| {
            // Only synced records have a proof.
            let end = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
            let block = edges[first].min(end)..edges[last].min(end);
            bytes[block.clone()].copy_from_slice(&source[block]);
        });
    }

    fn restart(&mut self, is_clean: bool, lost: Option<&str>) {
        if is_clean {
            now(self.log.take().close()).unwrap();
        }
        for name in self.disk.names(&dir()) {
            if lost.is_some_and(|lost| name.ends_with(lost)) {
                self.disk.remove(&dir().join(name));
            }
        }
        self.log = open(&self.disk, &self.config).unwrap().0;
    }

    fn truncate(&mut self) {
        self.written
            .truncate(1 + self.draw.below(self.written.len()));
        let to = self.written.last().unwrap().1;
        self.log = now(self.log.take().truncate(to)).unwrap().0;
    }

    /// Reads from each batch on. Returns the number of reads that succeed.
    fn check(&mut self) -> usize {
        let (seed, end) = (self.seed, self.written.last().unwrap().1);
        assert_eq!(self.log.log_end_offset(), end, "seed {seed}");
        let all = self
            .written
            .iter()
            .map(|it| &it.2[..])
            .collect::<Vec<_>>()
            .concat();
        let (ahead, mut position, mut served) = (ReadAhead::new(1 << 20, 1024), 0, 0);
        for (base, next, stored) in &self.written {
            let at = Offset(base.0 + self.draw.below((next.0 - base.0) as usize) as i64);
            let plan = self.log.reads().read(at, end, self.draw.below(1000), true);
            match plan.and_then(|plan| now(plan.run_ahead(&ahead))) {
                Ok(read) => {
                    let is_right = all[position..].starts_with(&read.chunks.concat());
                    assert!(is_right, "seed {seed}: wrong batches at {at}");
                    assert!(read.bytes > 0, "seed {seed}: nothing at {at}");
                    served += 1;
                }
                Err(ReadError::Faulty { from, to, .. }) if from <= at && at.is_before(to) => {
                    if self.draw.below(4) == 0 {
                        self.log.mark_faulty(from, to);
                    }
                }
                Err(error) => panic!("seed {seed}, offset {at}: {error}"),
            }
            position += stored.len();
        }
        served
    }
}

#[test]
fn no_batch_of_a_twin_is_served() {
    let (mut reads, mut served) = (0, 0);
    for seed in 0..SEEDS {
        let mut case = Case::new(seed, seed);
        let twin = Case::new(seed + SEEDS, seed + u64::from(seed % 3 == 0));
        // Each of these has a proof that another file has, too.
        let lost = ["log-state", ".tags", ".index"][case.draw.below(3)];
        case.misplace(&twin);
        for _ in 0..4 {
            let is_clean = case.draw.below(2) == 0;
            match case.draw.below(5) {
                0 => case.misplace(&twin),
                1 => case.truncate(),
                2 => case.restart(is_clean, Some(lost)),
                _ => case.restart(is_clean, None),
            }
            served += case.check();
            reads += case.written.len();
        }
    }
    assert!(
        reads / 2 < served && served < reads * 9 / 10,
        "{served} of {reads}"
    );
}
