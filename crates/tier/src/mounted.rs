//! Guards a bucket that is a folder. When its disk is unmounted, the same path leads to an empty folder, which would
//! take objects, report others as missing, and acknowledge deletions.
//!
//! From its first heartbeat on, a cluster's space is never empty. So each request whose result depends on the folder
//! also looks for the space. [`crate::identity`] checks more, but only every few seconds, as the price of a cloud's
//! requests demands.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use env::ObjectStore;
use env::objects::{ErrorKind, ObjectError, Page, Request};
use metadata::Image;
use metadata::custody::Doubt;
use types::Uuid;

use crate::key::{self, Key};

const IS_ABSENT: &str =
    "the folder of the bucket is missing or empty, although this cluster has written to it";
const REMEDY: &str = "mount its disk, or check ottla.objects.url; if its objects are lost for good, run `ottla objects claim`";

/// A store that fails while the cluster's folder is absent.
pub struct Mounted {
    store: Arc<dyn ObjectStore>,
    image: Box<dyn Fn() -> Arc<Image> + Send + Sync>,
}

impl Mounted {
    pub fn new(
        store: Arc<dyn ObjectStore>,
        image: impl Fn() -> Arc<Image> + Send + Sync + 'static,
    ) -> Mounted {
        let image = Box::new(image);
        Mounted { store, image }
    }

    /// The space that the folder must have, unless it is new or an operator has accepted its loss.
    fn space(&self) -> Option<Uuid> {
        let image = (self.image)();
        let is_known =
            image.custody().stored_end.is_some() && image.doubt() != Some(Doubt::Claimed);
        image.spaces().map(|it| it.own).filter(|_| is_known)
    }

    /// Fails unless the space has an object. The heartbeats are few, so they come first.
    async fn check(&self) -> Result<(), ObjectError> {
        match self.check_heartbeats().await {
            Err(error) if is_absent(&error) => self.check_prefix(key::folder_of).await,
            checked => checked,
        }
    }

    async fn check_heartbeats(&self) -> Result<(), ObjectError> {
        self.check_prefix(key::heartbeats_of).await
    }

    async fn check_prefix(&self, prefix: fn(Uuid) -> String) -> Result<(), ObjectError> {
        let Some(space) = self.space() else {
            return Ok(());
        };
        let (prefix, mut cursor) = (prefix(space), Some(None::<String>));
        while let Some(page) = cursor {
            let page = self.store.list(&prefix, page.as_deref()).await?;
            if has_own_key(&page) {
                return Ok(());
            }
            cursor = page.next.map(Some);
        }
        Err(ObjectError::new(ErrorKind::OutcomeUnknown, IS_ABSENT).with_remedy(REMEDY))
    }
}

impl ObjectStore for Mounted {
    fn put<'a>(&'a self, key: &'a str, bytes: Bytes) -> Request<'a, ()> {
        Box::pin(async move {
            self.check().await?;
            self.store.put(key, bytes).await?;
            // If the disk has gone meanwhile, the space has only this object.
            self.check_heartbeats().await
        })
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> Request<'a, Bytes> {
        Box::pin(async move {
            match self.store.get(key, range.clone()).await {
                Err(error) if error.kind == ErrorKind::NotFound => {
                    self.check().await?;
                    // The disk can have come back just before the check.
                    self.store.get(key, range).await
                }
                read => read,
            }
        })
    }

    fn list<'a>(&'a self, prefix: &'a str, page: Option<&'a str>) -> Request<'a, Page> {
        Box::pin(async move {
            let listed = self.store.list(prefix, page).await?;
            // With these two listings, a node finds out whose store this is.
            let is_probe =
                |it| [key::heartbeats_of(it), key::snapshots_of(it)].contains(&prefix.to_owned());
            if !has_own_key(&listed) && !self.space().is_some_and(is_probe) {
                self.check().await?;
            }
            Ok(listed)
        })
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> Request<'a, ()> {
        Box::pin(async move {
            self.check().await?;
            self.store.delete(keys).await?;
            self.check().await
        })
    }
}

impl fmt::Debug for Mounted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.store.fmt(f)
    }
}

/// A foreign key can also be in the folder on which the disk is mounted.
fn has_own_key(page: &Page) -> bool {
    page.objects.iter().any(|it| Key::parse(&it.key).is_some())
}

pub(crate) fn is_absent(error: &ObjectError) -> bool {
    error.message == IS_ABSENT
}
