//! Finds the groups in the file of a journal. Only those that logs may need stay in memory, and beyond a limit
//! only the places of their [batches](super::batches).
//!
//! A group begins only when the one before is durable, so only the newest can be torn. If parity
//! cannot complete it, its sectors decide how the journal [ends](End). Any other incomplete group is
//! damaged, and so is one before the [stored position](super::position). Its intact entries still count.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use env::{Disk, File, OpenOptions};
use types::{Uuid, sometimes};

use crate::error::is_starved;
use crate::format::files::BLOCK;
use crate::format::names::JOURNAL_PREFIX;
use crate::write::journal::batches::{Batches, OldEntries, Place};
use crate::write::journal::format::{Entries, Entry, HEADER, Header, group_len, id_of};
use crate::write::journal::loss::Cause;
use crate::write::journal::position::Position;
use crate::write::journal::sectors::{Found, Key, SECTOR, Stamp};
use crate::write::journal::tables::Table;
use crate::write::journal::two_rings;

const PIECE_BYTES: u64 = 1 << 20;
/// A file with unreadable blocks is read again, until the same ones fail twice.
const READINGS_MAX: usize = 4;
/// The header of an entry has at most so many bytes.
const ENTRY_HEADER_MAX: usize = 512;

/// What follows the last complete group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum End {
    /// No later group has begun.
    #[default]
    Clean,
    /// A sector of the next group was never written, so no log got an answer for that group.
    Torn,
    /// The next group is damaged. A power loss can do that to an unfinished write, but the group may
    /// also have been durable.
    Uncertain,
}

/// What a journal has, and what it lacks.
#[derive(Default)]
pub(super) struct Reading {
    /// The entries that logs may need, in the order of their groups.
    pub(super) entries: OldEntries,
    pub(super) end: End,
    /// The logs of all groups before this position have settled.
    pub(super) settled: u64,
    /// Why entries are missing that were durable.
    pub(super) cause: Option<Cause>,
    /// Unknown entries are missing, the last of them before this index of `entries`.
    pub(super) last_hole: Option<usize>,
}

impl Reading {
    pub(super) fn nothing(cause: Cause) -> Reading {
        let mut reading = Reading::default();
        reading.lose_end(cause);
        reading
    }

    fn extend(&mut self, entries: Entries) {
        let in_memory = |(entry, batches)| (entry, Batches::InMemory(batches));
        self.entries.extend(entries.into_iter().map(in_memory));
    }

    /// Unknown entries are missing after those so far.
    pub(super) fn lose_end(&mut self, cause: Cause) {
        (self.cause, self.last_hole) = (Some(cause), Some(self.entries.len()));
    }
}

/// Reads a journal. If it `is_needed`, logs have got answers from it. Its log directory has the `stored` position.
/// The batches of intact groups take at most `memory` bytes.
pub(super) async fn read_entries<D: Disk>(
    disk: &D,
    path: &Path,
    id: Uuid,
    is_needed: bool,
    stored: Option<&Position>,
    memory: usize,
) -> io::Result<Reading> {
    let (mut content, mut unreadable) = (Content::new(path, id, memory), BTreeSet::new());
    for _ in 0..READINGS_MAX {
        content = Content::new(path, id, memory);
        let failed = read_pieces(disk, path, |piece| content.search(piece)).await?;
        if failed.is_empty() || std::mem::replace(&mut unreadable, failed) == unreadable {
            break;
        }
    }
    if !content.has_two_rings {
        return Ok(content.reading(is_needed, stored));
    }
    let (content, mut reading) = (
        two_rings::Content::read(disk, path, id).await?,
        Reading::default(),
    );
    match content.entries(is_needed) {
        Some(entries) => reading.extend(entries),
        None => {
            reading.extend(content.intact_entries());
            reading.lose_end(Cause::Damaged);
        }
    }
    Ok(reading)
}

/// Gives the bytes of a file to `take`, with zeros for the blocks that cannot be read. Returns their
/// places.
pub(crate) async fn read_pieces<D: Disk>(
    disk: &D,
    path: &Path,
    mut take: impl FnMut(&[u8]),
) -> io::Result<BTreeSet<u64>> {
    let file = disk.open(path, OpenOptions::READ).await?;
    let (len, mut unreadable) = (file.len().await?, BTreeSet::new());
    // After an error, the piece is read block by block.
    let (mut at, mut careful_to) = (0, 0);
    while at < len {
        let piece = match at < careful_to {
            true => u64::from(BLOCK),
            false => PIECE_BYTES,
        };
        let read = match file.read_at(at, piece as usize).await {
            Ok(read) => read,
            Err(error) if is_starved(&error) => return Err(error),
            Err(_) if at >= careful_to => {
                careful_to = at + PIECE_BYTES;
                continue;
            }
            Err(_) => {
                unreadable.insert(at);
                Bytes::new()
            }
        };
        let missing = (piece.min(len - at) as usize).saturating_sub(read.len());
        take(&read);
        take(&vec![0; missing]);
        at += piece;
    }
    Ok(unreadable)
}

/// Whether recovery would find all groups that it needs in the file with this name and these bytes.
#[must_use]
pub fn has_needed_groups(file_name: &str, bytes: &[u8]) -> bool {
    id_of(JOURNAL_PREFIX, file_name).is_some_and(|id| {
        let mut content = Content::new(file_name.as_ref(), id, usize::MAX);
        content.search(bytes);
        content.reading(false, None).cause.is_none()
    })
}

struct Content {
    path: Arc<Path>,
    id: Uuid,
    /// So many more bytes of batches may stay in memory.
    memory: usize,
    /// For each sector that was searched.
    is_valid: Vec<bool>,
    /// The groups that are not complete, by position.
    groups: BTreeMap<u64, Group>,
    complete: BTreeMap<u64, Complete>,
    /// The highest [`Header::settled`].
    settled: Option<u64>,
    has_two_rings: bool,
    /// The tables of the groups that are not complete, by position.
    tables: BTreeMap<u64, Table>,
}

struct Group {
    found: Found,
    /// Where each copy begins in the file, and how many of its sectors are there.
    copies: BTreeMap<u64, usize>,
}

impl Content {
    fn new(path: &Path, id: Uuid, memory: usize) -> Content {
        Content {
            path: path.into(),
            id,
            memory,
            complete: BTreeMap::new(),
            is_valid: Vec::new(),
            groups: BTreeMap::new(),
            settled: None,
            has_two_rings: false,
            tables: BTreeMap::new(),
        }
    }

    /// Searches the next bytes of the file.
    fn search(&mut self, bytes: &[u8]) {
        let key = Key::of(self.id);
        for bytes in bytes.as_chunks().0 {
            let at = (self.is_valid.len() * SECTOR) as u64;
            let stamp = key.stamp(at, bytes);
            self.is_valid.push(stamp.is_some());
            match stamp {
                None => self.has_two_rings |= bytes.starts_with(&self.id.0),
                Some(Stamp::Group {
                    position,
                    blocks,
                    sector,
                }) if Some(position) >= self.settled && !self.complete.contains_key(&position) => {
                    let group = self.groups.entry(position).or_insert_with(|| Group {
                        found: Found::new(blocks),
                        copies: BTreeMap::new(),
                    });
                    group.found.add(sector, bytes);
                    let start = at.saturating_sub((sector * SECTOR) as u64);
                    let count = group.copies.entry(start).or_default();
                    *count += 1;
                    if (*count * SECTOR) as u64 == group.found.len() {
                        self.try_to_complete(position, Some(start));
                    }
                    if sector == 0 {
                        self.note(Header::decode(bytes));
                    }
                }
                Some(_) => {}
            }
        }
    }

    /// The logs have settled, even if the group that says so is torn.
    fn note(&mut self, header: Header) {
        if Some(header.settled) > self.settled {
            self.settled = Some(header.settled);
            self.groups = self.groups.split_off(&header.settled);
            self.tables = self.tables.split_off(&header.settled);
            let needed = self.complete.split_off(&header.settled);
            let settled = std::mem::replace(&mut self.complete, needed);
            self.memory += settled.values().map(|it| it.memory).sum::<usize>();
        }
    }

    fn reading(mut self, is_needed: bool, stored: Option<&Position>) -> Reading {
        // The newest header can be one that only parity has.
        let mut groups = self.groups.values_mut().rev();
        if let Some(header) = groups.find_map(|it| it.found.repaired().map(Header::decode)) {
            self.note(header);
        }
        // Without any header, the stored position says where the needed groups begin.
        let Some(settled) = self.settled.or(stored.map(|it| it.settled)) else {
            return match is_needed {
                true => Reading::nothing(Cause::Damaged),
                false => Reading::default(),
            };
        };
        for position in Vec::from_iter(self.groups.keys().copied()) {
            self.try_to_complete(position, None);
        }
        if let Some(stored) = stored {
            self.add_tables(stored.tables.clone());
        }
        let mut complete = std::mem::take(&mut self.complete);
        let mut reading = Reading {
            settled,
            ..Reading::default()
        };
        let (unneeded, head) = stored.map_or((0, 0), |it| (it.settled, it.head));
        let (mut position, mut next_at) = (settled, None);
        loop {
            if let Some(group) = complete.remove(&position) {
                reading.entries.extend(group.entries);
                (position, next_at) = (position + group.len, Some(group.next_at));
                continue;
            }
            let later = [
                complete.range(position + 1..).next().map(|it| *it.0),
                self.groups.range(position + 1..).next().map(|it| *it.0),
            ];
            match later.into_iter().flatten().min() {
                // The logs of these groups have settled, although no group says so yet.
                Some(later) if position < unneeded => {
                    (position, next_at) = (later.min(unneeded), None);
                }
                Some(later) => {
                    (position, next_at) = (self.salvage(position, later, &mut reading), None);
                }
                None => break,
            }
        }
        match self.end(position, next_at) {
            // Without a marker, no log has got an answer, or all have settled.
            _ if !is_needed => {}
            // The place had blanks or older groups, so the file was cut.
            None => reading.lose_end(Cause::Damaged),
            Some(End::Clean | End::Torn) if position < head => reading.lose_end(Cause::Outdated),
            Some(end) => {
                reading.end = end;
                while position < head {
                    position = self.salvage(position, head, &mut reading);
                }
            }
        }
        reading
    }

    /// Decodes a group, if parity can complete it. The file may have an `intact` copy that begins there.
    fn try_to_complete(&mut self, position: u64, intact: Option<u64>) {
        let Some(Group { found, .. }) = self.groups.get_mut(&position) else {
            return;
        };
        let len = found.len();
        let Some((header, mut bytes, tables)) = found.repaired().and_then(Header::split) else {
            return;
        };
        let place = intact.filter(|_| bytes.len() > self.memory).map(|at| {
            Arc::new(Place {
                path: self.path.clone(),
                key: Key::of(self.id),
                position,
                bytes: at..at + len,
            })
        });
        let memory = place.as_ref().map_or(bytes.len().min(self.memory), |_| 0);
        let mut entries = Vec::new();
        while let Some((entry, batches)) = Entry::decode(&mut bytes) {
            let end = HEADER as u32 + header.entry_bytes - bytes.len() as u32;
            let batches = match &place {
                Some(place) => Batches::InFile(place.clone(), end - batches.len() as u32..end),
                None => Batches::InMemory(batches),
            };
            entries.push((entry, batches));
        }
        entries.shrink_to_fit();
        let group = Complete {
            len,
            next_at: header.next_at,
            entries,
            memory,
        };
        self.memory -= memory;
        self.groups.remove(&position);
        self.tables.remove(&position);
        self.complete.insert(position, group);
        self.add_tables(tables);
    }

    fn add_tables(&mut self, mut bytes: Bytes) {
        let tables = std::iter::from_fn(|| Table::decode(&mut bytes));
        let is_needed = |at: &u64| Some(*at) >= self.settled && !self.complete.contains_key(at);
        (self.tables).extend(tables.filter(|(position, _)| is_needed(position)));
    }

    /// Adds what is known of the damaged group at `position`. Returns the position of the next group of
    /// which anything is known, which is `later` at most.
    fn salvage(&self, position: u64, later: u64, reading: &mut Reading) -> u64 {
        sometimes!(Rare: "a durable group of a journal is damaged");
        let found = self.groups.get(&position).map(|it| &it.found);
        let intact =
            |at: usize, len: usize| Some(Bytes::copy_from_slice(found?.intact(at..at + len)?));
        let batches = |at, len| Batches::InMemory(intact(at, len).unwrap_or_default());
        let mut at = HEADER;
        if let Some(table) = self.tables.get(&position) {
            reading.cause = Some(Cause::Damaged);
            for (entry, len) in table.entries() {
                let start = at + entry.header_len();
                (reading.entries).push((entry, batches(start, len)));
                at = start + len;
            }
            return position + table.len;
        }
        // A log has one entry in a group, so those that follow here are later than all that it has lost.
        reading.lose_end(Cause::Damaged);
        let Some(found) = found else {
            let tables = self.tables.range(position + 1..later);
            return tables.map(|it| *it.0).next().unwrap_or(later);
        };
        let end =
            intact(0, HEADER).map_or(0, |it| HEADER + Header::decode(&it).entry_bytes as usize);
        while at < end
            && let Some(mut header) = intact(at, ENTRY_HEADER_MAX.min(end - at))
            && let Some((entry, len)) = Entry::decode_header(&mut header)
        {
            let start = at + entry.header_len();
            (reading.entries).push((entry, batches(start, len)));
            at = start + len;
        }
        position + found.len()
    }

    /// How the journal ends, if the group at `position` is not complete, and no later one has begun. It would
    /// begin at `next_at` in the file. `None` if the file ends before.
    fn end(&self, position: u64, next_at: Option<u64>) -> Option<End> {
        let (copies, len, end) = match self.groups.get(&position) {
            Some(group) => (group.copies.clone(), group.found.len(), End::Torn),
            // The smallest group would be there.
            None => ([(next_at?, 0)].into(), group_len(0), End::Clean),
        };
        let places = copies.into_iter().filter_map(|(at, own)| {
            let sectors = self.is_valid.get(at as usize / SECTOR..)?;
            Some((sectors.get(..len as usize / SECTOR)?, own))
        });
        let has_older =
            |(sectors, own): (&[bool], _)| sectors.iter().filter(|it| **it).count() > own;
        if places.map(has_older).max()? {
            return Some(end);
        }
        sometimes!(Rare: "the newest group of a journal is uncertain");
        Some(End::Uncertain)
    }
}

struct Complete {
    /// Its size in the file.
    len: u64,
    next_at: u64,
    entries: OldEntries,
    /// What it has taken of [`Content::memory`].
    memory: usize,
}
