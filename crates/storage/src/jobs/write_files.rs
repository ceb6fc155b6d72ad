//! The files that jobs of a log write to. They stay open between jobs. Also chooses between
//! buffered and direct I/O.

use std::sync::Arc;

use env::{Disk, OpenMode};
use tokio::sync::OwnedSemaphorePermit;

use crate::config::LogConfig;
use crate::jobs::write_sizes::Sizes;
use crate::read::late_readers::LateReaders;
use crate::write::file_budget::FileBudget;
use crate::write::job::Writer;

pub(crate) struct WriteFiles<D: Disk> {
    writer: Option<Writer<D>>,
    claims: Option<D::File>,
    /// Allows the two files to stay open.
    permit: Option<Arc<OwnedSemaphorePermit>>,
    sizes: Sizes,
    pub(crate) late_readers: LateReaders,
}

impl<D: Disk> WriteFiles<D> {
    pub(crate) fn new() -> WriteFiles<D> {
        WriteFiles {
            writer: None,
            claims: None,
            permit: None,
            sizes: Sizes::default(),
            late_readers: LateReaders::default(),
        }
    }

    /// Whether the files may stay open after the next job.
    pub(crate) fn may_stay_open(&mut self, budget: &FileBudget) -> bool {
        self.permit = self
            .permit
            .take()
            .or_else(|| budget.keep_writer().map(Arc::new));
        self.permit.is_some()
    }

    /// The open file of the active segment.
    pub(crate) fn writer(&self) -> Option<&Writer<D>> {
        self.writer.as_ref()
    }

    pub(crate) fn claims(&self) -> Option<&D::File> {
        self.claims.as_ref()
    }

    /// The open files with their permit, for somebody who keeps them open longer.
    pub(crate) fn share(&self) -> Option<(D::File, D::File, Arc<OwnedSemaphorePermit>)> {
        let data = self.writer.as_ref()?.file.clone();
        Some((data, self.claims.clone()?, self.permit.clone()?))
    }

    pub(crate) fn set_writer(&mut self, writer: Option<Writer<D>>) {
        self.writer = writer;
    }

    pub(crate) fn set_claims(&mut self, claims: Option<D::File>) {
        self.claims = claims;
    }

    /// Whether the next job can use the open file.
    pub(crate) fn is_open(&self, segment: i64, bytes: usize, config: &LogConfig) -> bool {
        let mode = self.mode(bytes, config);
        let writer = self.writer.as_ref();
        writer.is_some_and(|writer| writer.segment == segment && writer.mode == mode)
    }

    /// The I/O mode for a job of this size. Direct I/O is faster only for large jobs.
    fn mode(&self, bytes: usize, config: &LogConfig) -> OpenMode {
        match self.sizes.with(bytes, config.direct_bytes_min).are_large {
            true => self.mode_of_large_writes(config),
            false => OpenMode::Buffered,
        }
    }

    pub(crate) fn mode_of_large_writes(&self, config: &LogConfig) -> OpenMode {
        match self.late_readers.need_page_cache() {
            true => OpenMode::Buffered,
            false => config.mode,
        }
    }

    /// See [`Sizes::counted`].
    pub(crate) fn counted(&self, bytes: usize, batches: usize) -> usize {
        self.sizes.counted(bytes, batches)
    }

    /// The I/O mode for the job that starts now. Only a job that runs alone can change it, because
    /// that opens the file again.
    pub(crate) fn mode_for_job(
        &mut self,
        bytes: usize,
        is_alone: bool,
        config: &LogConfig,
    ) -> OpenMode {
        let mode = match &self.writer {
            Some(writer) if !is_alone => writer.mode,
            _ => self.mode(bytes, config),
        };
        self.sizes = self.sizes.with(bytes, config.direct_bytes_min);
        mode
    }

    /// Closes the files. Returns how many were open.
    pub(crate) fn close(&mut self) -> usize {
        self.permit = None;
        let (writer, claims) = (self.writer.take(), self.claims.take());
        usize::from(writer.is_some()) + usize::from(claims.is_some())
    }
}
