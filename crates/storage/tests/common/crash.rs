//! Rebuilds a disk from its recorded operations, as a power loss at any point can leave it.

use std::collections::BTreeMap;
use std::path::Path;

use super::disk::{MemDisk, Op, SECTOR, State};

/// The changes that a power loss after the first `ops` operations may keep or lose.
pub struct Crash<'a> {
    ops: &'a [Op],
    base: MemDisk,
    /// Each change: the operation, and for a write the sector.
    pub atoms: Vec<(usize, Option<u64>)>,
}

impl<'a> Crash<'a> {
    /// `base` is the durable content before the first operation.
    pub fn new(base: &MemDisk, ops: &'a [Op]) -> Crash<'a> {
        let mut atoms = Vec::new();
        for (i, op) in ops.iter().enumerate() {
            let later = &ops[i..];
            let synced = |ino: usize| {
                later
                    .iter()
                    .any(|op| matches!(op, Op::Sync { ino: synced } if *synced == ino))
            };
            let dir_synced = |path: &Path| {
                let dir = path.parent().unwrap();
                later
                    .iter()
                    .any(|op| matches!(op, Op::SyncDir { dir: synced } if synced == dir))
            };
            match op {
                Op::Write { ino, offset, data } if !synced(*ino) => {
                    let first = offset / SECTOR as u64;
                    let last = (offset + data.len() as u64).div_ceil(SECTOR as u64);
                    atoms.extend((first..last).map(|sector| (i, Some(sector))));
                }
                Op::SetLen { ino, .. } if !synced(*ino) => atoms.push((i, None)),
                Op::Create { path, .. } | Op::Rename { to: path, .. } | Op::Remove { path }
                    if !dir_synced(path) =>
                {
                    atoms.push((i, None));
                }
                _ => {}
            }
        }
        Crash {
            ops,
            base: base.copy(),
            atoms,
        }
    }

    /// All different disks that this crash can leave. Some subsets of changes give the same disk,
    /// for example if zeros were written over zeros. Each file, and the names, are independent, so
    /// results are counted for each file. Returns `None` if a file has more than `parts_max`
    /// changes or there are more than `outcomes_max` results.
    pub fn outcomes(&self, parts_max: usize, outcomes_max: usize) -> Option<Vec<Vec<bool>>> {
        let mut groups: BTreeMap<Option<usize>, Vec<usize>> = BTreeMap::new();
        for (number, (op, _)) in self.atoms.iter().enumerate() {
            let file = match &self.ops[*op] {
                Op::Write { ino, .. } | Op::SetLen { ino, .. } => Some(*ino),
                _ => None,
            };
            groups.entry(file).or_default().push(number);
        }
        let mut all = vec![vec![false; self.atoms.len()]];
        for (file, numbers) in groups {
            if numbers.len() > parts_max {
                return None;
            }
            let mut different: BTreeMap<_, u64> = BTreeMap::new();
            for mask in 0..1u64 << numbers.len() {
                let kept = |atom: usize| {
                    let at = numbers.binary_search(&atom);
                    at.is_ok_and(|at| mask >> at & 1 == 1)
                };
                let disk = self.rebuild_only(file, kept);
                let outcome = disk.with(|state| match file {
                    Some(ino) => (std::mem::take(&mut state.files[ino]), BTreeMap::new()),
                    None => (Vec::new(), std::mem::take(&mut state.entries)),
                });
                different.entry(outcome).or_insert(mask);
            }
            if all.len() * different.len() > outcomes_max {
                return None;
            }
            let mut product = Vec::with_capacity(all.len() * different.len());
            for kept in &all {
                for mask in different.values() {
                    let mut kept = kept.clone();
                    for (at, atom) in numbers.iter().enumerate() {
                        kept[*atom] = mask >> at & 1 == 1;
                    }
                    product.push(kept);
                }
            }
            all = product;
        }
        Some(all)
    }

    /// Like [`Crash::rebuild`], but only for one file, or for the names.
    fn rebuild_only(&self, file: Option<usize>, kept: impl Fn(usize) -> bool) -> MemDisk {
        let ops = self.ops.iter().map(|op| match op {
            Op::Write { ino, .. } | Op::SetLen { ino, .. } => Some(*ino) == file,
            Op::Create { .. } => true,
            _ => file.is_none(),
        });
        let wanted: Vec<bool> = ops.collect();
        self.rebuild_from(kept, |_| false, |op| wanted[op])
    }

    /// The disk if exactly the changes that `kept` accepts were written.
    pub fn rebuild(&self, kept: impl Fn(usize) -> bool) -> MemDisk {
        self.rebuild_torn(kept, |_| false)
    }

    /// The same, but lost sectors contain garbage if `garbage` says so.
    pub fn rebuild_torn(
        &self,
        kept: impl Fn(usize) -> bool,
        garbage: impl Fn(usize) -> bool,
    ) -> MemDisk {
        self.rebuild_from(kept, garbage, |_| true)
    }

    fn rebuild_from(
        &self,
        kept: impl Fn(usize) -> bool,
        garbage: impl Fn(usize) -> bool,
        wanted: impl Fn(usize) -> bool,
    ) -> MemDisk {
        let mut number: BTreeMap<(usize, Option<u64>), usize> = BTreeMap::new();
        for (i, atom) in self.atoms.iter().enumerate() {
            number.insert(*atom, i);
        }
        let disk = self.base.copy();
        disk.with(|state| {
            let durable =
                |i: usize, sector: Option<u64>| number.get(&(i, sector)).is_none_or(|n| kept(*n));
            for (i, op) in self.ops.iter().enumerate().filter(|(i, _)| wanted(*i)) {
                match op {
                    Op::Write { ino, offset, data } => {
                        let mut at = 0;
                        while at < data.len() {
                            let position = *offset + at as u64;
                            let sector = position / SECTOR as u64;
                            let len = ((sector + 1) * SECTOR as u64 - position) as usize;
                            let len = len.min(data.len() - at);
                            let atom = number.get(&(i, Some(sector)));
                            let data = match atom {
                                Some(n) if !kept(*n) => {
                                    // The whole sector, up to the end of the write or the file.
                                    garbage(*n)
                                        .then(|| (sector * SECTOR as u64, vec![0xa5; SECTOR]))
                                }
                                _ => Some((position, data[at..at + len].to_vec())),
                            };
                            if let Some((offset, data)) = data {
                                let part = Op::Write {
                                    ino: *ino,
                                    offset,
                                    data,
                                };
                                State::apply(&mut state.files, &part);
                            }
                            at += len;
                        }
                    }
                    Op::SetLen { .. } if durable(i, None) => State::apply(&mut state.files, op),
                    Op::Create { path, ino } => {
                        while state.files.len() <= *ino {
                            state.files.push(Vec::new());
                        }
                        if durable(i, None) {
                            state.entries.insert(path.clone(), *ino);
                        }
                    }
                    Op::Rename { from, to } if durable(i, None) => {
                        // The new name can be durable even if the temporary name never was.
                        let ino = state
                            .entries
                            .remove(from)
                            .or_else(|| created(self.ops, i, from));
                        if let Some(ino) = ino {
                            state.entries.insert(to.clone(), ino);
                        }
                    }
                    Op::Remove { path } if durable(i, None) => {
                        state.entries.remove(path);
                    }
                    _ => {}
                }
            }
        });
        disk
    }
}

fn created(ops: &[Op], before: usize, name: &Path) -> Option<usize> {
    ops[..before].iter().rev().find_map(|op| match op {
        Op::Create { path, ino } if path == name => Some(*ino),
        _ => None,
    })
}
