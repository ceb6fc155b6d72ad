//! Keeps a reserve of inodes, as empty files in the folder `spare-inodes`.
//!
//! A deletion of records first replaces `log-state`, which needs an inode for a moment. So when the
//! file system has none, the node deletes some of these files. It creates them again as soon as
//! nothing fails any more, before another program takes the inodes.
//!
//! The only way to learn whether inodes are left is to create files. The numbers that `statvfs`
//! reports know no quota, and XFS estimates them.

use std::io;
use std::path::{Path, PathBuf};

use env::{Disk, OpenOptions};

use crate::error::is_full;
use crate::format::files;

pub const FOLDER: &str = "spare-inodes";
/// Closing a segment needs fewer than this at a time.
const NEEDED: usize = 8;
/// The metadata log opens with so many.
const NEEDED_BY_START: usize = 2;
/// Only a start gets the last ones.
const KEPT_FOR_STARTS: usize = 4;
/// The shortage is over when so many are free besides the reserve.
const MARGIN: usize = 16;
/// After so many looks without a failure, the reserve is filled again.
const LOOKS_TO_REFILL: u64 = 2;
/// Once in so many looks, the node checks whether another program has taken all inodes.
const LOOKS_TO_CHECK: u64 = 5;

#[derive(Debug)]
pub(crate) struct SpareInodes<D> {
    disk: D,
    dir: PathBuf,
    wanted: usize,
    /// The names of the files, in ascending order.
    held: Vec<u32>,
    has_folder: bool,
    is_short: bool,
    quiet_looks: u64,
}

impl<D: Disk> SpareInodes<D> {
    pub(crate) fn new(disk: D, dir: &Path, wanted: usize) -> SpareInodes<D> {
        SpareInodes {
            disk,
            dir: dir.to_path_buf(),
            wanted,
            held: Vec::new(),
            has_folder: false,
            is_short: false,
            quiet_looks: 0,
        }
    }

    /// Finds the files, and frees half of them if the start needs that. The first look creates missing ones.
    pub(crate) async fn start(&mut self) -> io::Result<()> {
        let entries = match self.disk.list(&self.dir.join(FOLDER)).await {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            entries => entries?,
        };
        self.has_folder = true;
        self.held = Vec::from_iter(entries.iter().filter_map(|it| it.name.parse().ok()));
        self.held.sort_unstable();
        self.shrink_to(self.wanted).await?;
        if self.wanted > 0 && !self.are_free(NEEDED_BY_START).await? {
            self.is_short = true;
            self.shrink_to(self.held.len() / 2).await?;
        }
        Ok(())
    }

    pub(crate) fn is_short(&self) -> bool {
        self.is_short
    }

    /// `ran_out` means that a write has failed for lack of space. Returns whether inodes were the cause.
    pub(crate) async fn look(&mut self, ran_out: bool) -> io::Result<bool> {
        if self.wanted == 0 {
            return Ok(false);
        }
        if ran_out {
            self.quiet_looks = 0;
            let is_cause = !self.are_free(NEEDED).await?;
            // After the first failure, the writers that would keep an inode have yet to stop.
            if is_cause && std::mem::replace(&mut self.is_short, true) {
                let kept = (self.held.len() / 2).max(KEPT_FOR_STARTS);
                self.shrink_to(kept).await?;
            }
            return Ok(is_cause);
        }
        self.quiet_looks += 1;
        if !self.is_short {
            let checks = self.quiet_looks.is_multiple_of(LOOKS_TO_CHECK);
            self.is_short =
                !self.grow_to(self.wanted).await? || (checks && !self.are_free(1).await?);
        } else if self.quiet_looks >= LOOKS_TO_REFILL && self.grow_to(self.wanted + MARGIN).await? {
            self.shrink_to(self.wanted).await?;
            self.is_short = false;
        }
        Ok(false)
    }

    async fn are_free(&mut self, count: usize) -> io::Result<bool> {
        let held = self.held.len();
        let are_free = self.grow_to(held + count).await;
        self.shrink_to(held).await?;
        are_free
    }

    /// Keeps the files that it gets. Returns whether these are all.
    async fn grow_to(&mut self, count: usize) -> io::Result<bool> {
        while self.held.len() < count {
            match self.add().await {
                Err(error) if is_full(&error) => return Ok(false),
                added => added?,
            }
        }
        Ok(true)
    }

    /// Nothing is synced, because the next start counts the files.
    async fn add(&mut self) -> io::Result<()> {
        if !self.has_folder {
            // A log directory that has vanished must not be created again.
            self.disk.list(&self.dir).await?;
            self.disk.create_dir_all(&self.dir.join(FOLDER)).await?;
            self.has_folder = true;
        }
        let name = self.held.last().map_or(0, |it| it.saturating_add(1));
        let created = self.disk.open(&self.path(name), OpenOptions::CREATE).await;
        if (created.as_ref()).is_err_and(|it| it.kind() == io::ErrorKind::NotFound) {
            // Somebody has deleted the folder.
            (self.has_folder, self.held) = (false, Vec::new());
        }
        created.map(|_| self.held.push(name))
    }

    async fn shrink_to(&mut self, count: usize) -> io::Result<()> {
        while let Some(name) = self.held.last().filter(|_| self.held.len() > count) {
            files::remove(&self.disk, &self.path(*name)).await?;
            self.held.pop();
        }
        Ok(())
    }

    fn path(&self, name: u32) -> PathBuf {
        self.dir.join(FOLDER).join(name.to_string())
    }
}
