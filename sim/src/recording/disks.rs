//! Finds the calls that change a disk, and when each returns.

use std::collections::BTreeMap;

use world::Event;
use world::listen::Heard;

use super::{Entry, What};

/// Reads, and calls that only look or reserve, are left out.
const RECORDED: [&str; 6] = [
    "write",
    "sync",
    "sync-dir",
    "set-len",
    "rename",
    "remove-file",
];

/// A call that changes a disk. Its time is when it was made.
#[derive(Debug)]
pub struct DiskCall {
    /// The name of the call, such as `write` or `sync`.
    pub name: &'static str,
    /// The inode of the file or the directory, unless the call takes a path.
    pub file: Option<u64>,
    /// Where a write begins.
    pub position: u64,
    /// The bytes of a write, or the new length of a file.
    pub bytes: u64,
    /// When it returned, if ever.
    pub returned_ns: Option<u64>,
    /// Whether it returned an error.
    pub has_failed: bool,
}

/// The entries of the calls that have not returned, by machine and number of the call.
#[derive(Default)]
pub(super) struct Disks(BTreeMap<(usize, u32), usize>);

impl Disks {
    pub(super) fn hear(&mut self, heard: Heard<'_>, entries: &mut Vec<Entry>) {
        match (heard.event, heard.node.map(world::NodeId::index)) {
            (
                Event::DiskCall {
                    op,
                    call,
                    what,
                    offset,
                    len,
                },
                Some(machine),
            ) => {
                // A crash can end a call, and then another call gets its number.
                self.0.remove(&(machine, op));
                if !RECORDED.contains(&call) {
                    return;
                }
                self.0.insert((machine, op), entries.len());
                entries.push(Entry {
                    at_ns: heard.now_ns,
                    machine: Some(machine),
                    what: What::Disk(DiskCall {
                        name: call,
                        file: (!matches!(call, "rename" | "remove-file")).then_some(what),
                        position: if call == "write" { offset } else { 0 },
                        bytes: len,
                        returned_ns: None,
                        has_failed: false,
                    }),
                });
            }
            (Event::DiskDone { op, ok, .. }, Some(machine)) => {
                if let Some(entry) = self.0.remove(&(machine, op))
                    && let What::Disk(call) = &mut entries[entry].what
                {
                    (call.returned_ns, call.has_failed) = (Some(heard.now_ns), !ok);
                }
            }
            _ => {}
        }
    }
}
