//! The files of a log that has entries in the journal.

use std::borrow::Cow;
use std::sync::{Arc, Weak};

use env::{Disk, IoClass};
use futures_util::future::BoxFuture;
use tokio::sync::OwnedSemaphorePermit;

use crate::format::claims::Claim;
use crate::write::deferred::Deferred;
use crate::write::directory::Directory;
use crate::write::failure::Failure;
use crate::write::job::{sync_both, write_claim};

/// What the journal does with the files of a log. It hides the type of the disk.
pub(crate) trait LogFiles: Send + Sync {
    /// Gives the segment its [deferred](crate::write::deferred) writes, if the log is still open.
    fn write(&self) -> BoxFuture<'_, Result<(), Failure>>;

    /// Writes the deferred blocks and the newest claim, and syncs both files.
    fn sync(&self) -> BoxFuture<'_, Result<(), Failure>>;
}

/// The files at the time of an entry. They stay open even if the log closes its own handles.
pub(crate) struct OpenFiles<D: Disk> {
    pub(crate) data: D::File,
    pub(crate) claims: D::File,
    pub(crate) _permit: Arc<OwnedSemaphorePermit>,
    pub(crate) claim: Claim,
    pub(crate) seed: u32,
    pub(crate) deferred: Arc<Deferred<D>>,
    /// The log must be able to open again before it has settled.
    pub(crate) dir: Weak<Directory<D>>,
}

impl<D: Disk> LogFiles for OpenFiles<D> {
    fn write(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            match self.dir.upgrade() {
                // The log may be open again, and have other batches at this place.
                None => Ok(()),
                Some(dir) => self.deferred.write(Some(&dir)).await,
            }
        })
    }

    fn sync(&self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(async move {
            // A log that opens again waits for this.
            self.deferred.write(self.dir.upgrade().as_deref()).await?;
            let mut claim = Cow::Borrowed(&self.claim);
            if claim.lacks_digests() {
                sync_both(self.data.clone(), self.claims.clone(), IoClass::Background).await?;
                claim.to_mut().confirmed = claim.intended;
            }
            write_claim(&self.claims, &claim, self.seed).await?;
            sync_both(self.data.clone(), self.claims.clone(), IoClass::Background).await
        })
    }
}
