//! What only the explanation of a failure needs: its subjects, the bytes that were written, the names
//! of files, and the requests to the bucket. Other runs collect none of it, also if they are recorded.

use std::cell::RefCell;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use env::ObjectStore;
use env::objects::{Page, Request};
use world::World;
use world::tap::Tapped;

use crate::oracles::about::Subject;

/// The target of the log lines about files and objects.
pub(crate) const STORAGE: &str = "storage";

#[derive(Debug, Default)]
pub(crate) struct Evidence {
    /// The subjects of the current check, the innermost last. A violation freezes them.
    pub subjects: Vec<Subject>,
    /// The bytes of each write to a disk.
    pub writes: Vec<Bytes>,
    verdict: Verdict,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    #[default]
    Open,
    /// A check is writing the detail of the first violation, and can still name subjects.
    Described,
    Given,
}

thread_local! {
    pub(super) static EVIDENCE: RefCell<Option<Evidence>> = const { RefCell::new(None) };
}

fn collect<T>(add: impl FnOnce(&mut Evidence) -> Option<T>) -> Option<T> {
    EVIDENCE.with_borrow_mut(|it| it.as_mut().and_then(add))
}

fn is_collected() -> bool {
    EVIDENCE.with_borrow(Option::is_some)
}

/// Makes a subject the innermost one. Returns whether it is kept.
pub(crate) fn enter_subject(subject: impl FnOnce() -> Subject) -> bool {
    collect(|it| (it.verdict != Verdict::Given).then(|| it.subjects.push(subject()))).is_some()
}

/// Ends the innermost subject, unless a violation is about it.
pub(crate) fn leave_subject() {
    collect(|it| it.subjects.pop_if(|_| it.verdict == Verdict::Open));
}

/// Keeps the current subjects, and those that `detail` names.
pub(super) fn freeze_subjects(detail: impl FnOnce() -> String) -> String {
    let advance = |to| collect(|it| (it.verdict < to).then(|| it.verdict = to));
    advance(Verdict::Described);
    let detail = detail();
    advance(Verdict::Given);
    detail
}

pub(super) fn note_write(bytes: &Bytes) {
    EVIDENCE.with_borrow_mut(|it| it.as_mut().map(|it| it.writes.push(bytes.clone())));
}

/// Logs the path of a file that a node renames, deletes or syncs.
pub(crate) fn note_file(world: &World, tapped: &Tapped) {
    if !is_collected() {
        return;
    }
    match tapped {
        Tapped::Renamed(_, path) => {
            tracing::debug!(target: STORAGE, path = %path.display(), "renames a file to");
        }
        Tapped::Removed(_, path) => {
            tracing::debug!(target: STORAGE, path = %path.display(), "deletes");
        }
        Tapped::Syncing(node, file) => {
            if let Some(path) = world.path_of(*node, *file) {
                tracing::debug!(target: STORAGE, %path, "syncs");
            }
        }
        _ => {}
    }
}

/// The same store, which logs its requests if evidence is collected.
pub(crate) fn watched(store: Arc<dyn ObjectStore>) -> Arc<dyn ObjectStore> {
    match is_collected() {
        true => Arc::new(Logged(store)),
        false => store,
    }
}

/// A write is logged when it is sent, because it can arrive after the end of its process.
#[derive(Debug)]
struct Logged(Arc<dyn ObjectStore>);

fn with_failure<'a, T: 'a>(object: &'a str, request: Request<'a, T>) -> Request<'a, T> {
    Box::pin(async move {
        request.await.inspect_err(|error| {
            tracing::debug!(target: STORAGE, %object, %error, "gets an error from the bucket");
        })
    })
}

impl ObjectStore for Logged {
    fn put<'a>(&'a self, object: &'a str, bytes: Bytes) -> Request<'a, ()> {
        tracing::debug!(target: STORAGE, %object, bytes = bytes.len(), "uploads");
        with_failure(object, self.0.put(object, bytes))
    }

    fn get<'a>(&'a self, object: &'a str, range: Range<u64>) -> Request<'a, Bytes> {
        tracing::debug!(target: STORAGE, %object, bytes = ?range, "downloads");
        with_failure(object, self.0.get(object, range))
    }

    fn list<'a>(&'a self, prefix: &'a str, page: Option<&'a str>) -> Request<'a, Page> {
        self.0.list(prefix, page)
    }

    fn delete<'a>(&'a self, objects: &'a [String]) -> Request<'a, ()> {
        for object in objects {
            tracing::debug!(target: STORAGE, %object, "deletes from the bucket");
        }
        let first = objects.first().map_or("", String::as_str);
        with_failure(first, self.0.delete(objects))
    }
}
