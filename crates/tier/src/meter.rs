//! Counts the requests to a store, and remembers what is wrong with it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, MutexGuard};

use bytes::Bytes;
use env::objects::{ErrorKind, ObjectError, Page, Refusal, Request};
use env::{Mutex, ObjectStore};

/// So many missing or damaged objects are remembered.
const BROKEN_MAX: usize = 20;

/// The kinds of requests, in the order of [`Readings::requests`].
pub const OPERATIONS: [&str; 4] = ["put", "get", "list", "delete"];
const PUT: usize = 0;
const GET: usize = 1;
const LIST: usize = 2;
const DELETE: usize = 3;

/// All numbers count since the start of the node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Readings {
    pub requests: [Requests; 4],
    /// The objects that reads need and that are missing or damaged, each with the reason.
    pub broken: BTreeMap<String, String>,
    pub deleted_objects: u64,
    /// An object that the last sweep could not delete because it is locked, and the store's reason.
    pub locked: Option<(String, String)>,
    /// As the active controller, the node hears a cluster that was restored from this one.
    pub has_heir: bool,
}

/// The requests of one kind.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Requests {
    pub count: u64,
    pub errors: u64,
    pub bytes: u64,
    /// The error of the last request, if that has failed. A store can allow one kind and refuse another.
    pub failure: Option<String>,
}

#[derive(Debug, Default)]
pub struct Meter(Mutex<Readings>);

impl Meter {
    #[must_use]
    pub fn readings(&self) -> Readings {
        self.lock().clone()
    }

    /// Forgets the failure of each kind of request that has not been sent since the last call, which has
    /// left the counts in `older`. Nothing may ever repeat a request that failed during an outage.
    pub(crate) fn age_failures(&self, older: &mut [u64; 4]) {
        for (requests, count) in self.lock().requests.iter_mut().zip(older) {
            if std::mem::replace(count, requests.count) == requests.count {
                requests.failure = None;
            }
        }
    }

    pub(crate) fn note_broken(&self, key: &str, why: &str) {
        let broken = &mut self.lock().broken;
        if broken.len() == BROKEN_MAX {
            broken.pop_first();
        }
        broken.insert(key.to_owned(), why.to_owned());
    }

    /// Ends the alarm about an object that is back, or that nothing needs any more.
    pub fn note_sound(&self, key: &str) {
        self.lock().broken.remove(key);
    }

    pub(crate) fn note_locked(&self, locked: Option<(String, String)>) {
        self.lock().locked = locked;
    }

    pub(crate) fn note_heir(&self, has_heir: bool) {
        self.lock().has_heir = has_heir;
    }

    /// How many uploads the store has taken.
    #[must_use]
    pub fn uploads_taken(&self) -> u64 {
        let puts = &self.lock().requests[PUT];
        puts.count - puts.errors
    }

    /// Whether the last upload or the last listing has failed.
    #[must_use]
    pub fn is_failing(&self) -> bool {
        let requests = &self.lock().requests;
        requests[PUT].failure.is_some() || requests[LIST].failure.is_some()
    }

    fn lock(&self) -> MutexGuard<'_, Readings> {
        self.0.lock()
    }

    async fn count<T>(
        &self,
        operation: usize,
        request: Request<'_, T>,
        bytes_of: impl FnOnce(&T) -> usize,
    ) -> Result<T, ObjectError> {
        let result = request.await;
        let requests = &mut self.lock().requests[operation];
        requests.count += 1;
        requests.errors += u64::from(result.is_err());
        requests.bytes += result.as_ref().map_or(0, bytes_of) as u64;
        let is_about_one_object = |it: &&ObjectError| {
            matches!(
                it.kind,
                ErrorKind::NotFound | ErrorKind::Refused(Refusal::Archived | Refusal::Locked)
            )
        };
        let failure = result.as_ref().err().filter(|it| !is_about_one_object(it));
        requests.failure = failure.map(ToString::to_string);
        result
    }
}

#[derive(Debug)]
pub(crate) struct Metered {
    pub store: Arc<dyn ObjectStore>,
    pub meter: Arc<Meter>,
}

impl ObjectStore for Metered {
    fn put<'a>(&'a self, key: &'a str, bytes: Bytes) -> Request<'a, ()> {
        let len = bytes.len();
        Box::pin((self.meter).count(PUT, self.store.put(key, bytes), move |()| len))
    }

    fn get<'a>(&'a self, key: &'a str, range: Range<u64>) -> Request<'a, Bytes> {
        Box::pin((self.meter).count(GET, self.store.get(key, range), Bytes::len))
    }

    fn list<'a>(&'a self, prefix: &'a str, page: Option<&'a str>) -> Request<'a, Page> {
        Box::pin((self.meter).count(LIST, self.store.list(prefix, page), |_| 0))
    }

    fn delete<'a>(&'a self, keys: &'a [String]) -> Request<'a, ()> {
        Box::pin(async move {
            (self.meter)
                .count(DELETE, self.store.delete(keys), |()| 0)
                .await?;
            self.meter.lock().deleted_objects += keys.len() as u64;
            Ok(())
        })
    }
}
