//! The output of an operator, which calls the operators after it with typed keys and values.

use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use super::place::Place;
use crate::data::Data;
use crate::error::{Flow, guarded};
use crate::task::work::Cx;

#[derive(Clone)]
pub(crate) struct Port<K, V>(Arc<Children<K, V>>);

/// The first record moves the children from `added` to `fixed`, which needs no lock.
struct Children<K, V> {
    added: Mutex<Vec<Child<K, V>>>,
    fixed: OnceLock<Vec<Child<K, V>>>,
}

struct Child<K, V> {
    name: Arc<str>,
    run: Box<dyn Fn(&mut Cx<'_>, K, V) -> Flow + Send + Sync>,
}

impl<K, V> Child<K, V> {
    fn call(&self, cx: &mut Cx<'_>, key: K, value: V) -> Flow {
        guarded(|| (self.run)(cx, key, value)).map_err(|fault| fault.at(&self.name))
    }
}

impl<K: Data, V: Data> Port<K, V> {
    pub fn new() -> Port<K, V> {
        Port(Arc::new(Children {
            added: Mutex::new(Vec::new()),
            fixed: OnceLock::new(),
        }))
    }

    /// Adds the operator at `place`. Operators get each record in the order in which they are added.
    pub fn attach(
        &self,
        place: &Place,
        run: impl Fn(&mut Cx<'_>, K, V) -> Flow + Send + Sync + 'static,
    ) {
        let mut added = self.0.added.lock().unwrap_or_else(PoisonError::into_inner);
        added.push(Child {
            name: place.name.clone(),
            run: Box::new(run),
        });
    }

    /// Adds an operator, and returns its output.
    pub fn then<K2: Data, V2: Data>(
        &self,
        place: &Place,
        run: impl Fn(&mut Cx<'_>, &Port<K2, V2>, K, V) -> Flow + Send + Sync + 'static,
    ) -> Port<K2, V2> {
        let port = Port::new();
        let out = port.clone();
        self.attach(place, move |cx, key, value| run(cx, &out, key, value));
        port
    }

    pub fn is_used(&self) -> bool {
        !self.children().is_empty()
    }

    pub fn send(&self, cx: &mut Cx<'_>, key: K, value: V) -> Flow {
        let Some((last, others)) = self.children().split_last() else {
            return Ok(());
        };
        for child in others {
            child.call(cx, key.clone(), value.clone())?;
        }
        last.call(cx, key, value)
    }

    /// Sends a record with another timestamp than the current one.
    pub fn send_at(&self, cx: &mut Cx<'_>, key: K, value: V, timestamp: i64) -> Flow {
        let current = std::mem::replace(&mut cx.work.timestamp, timestamp);
        let result = self.send(cx, key, value);
        cx.work.timestamp = current;
        result
    }

    /// As [`Port::send_at`], for a timestamp that the user has chosen.
    pub fn send_shifted(&self, cx: &mut Cx<'_>, key: K, value: V, timestamp: i64) -> Flow {
        let had_shift = cx.work.has_shift;
        cx.work.has_shift |= timestamp != cx.timestamp();
        let result = self.send_at(cx, key, value, timestamp);
        cx.work.has_shift = had_shift;
        result
    }

    fn children(&self) -> &[Child<K, V>] {
        self.0.fixed.get_or_init(|| {
            std::mem::take(&mut *self.0.added.lock().unwrap_or_else(PoisonError::into_inner))
        })
    }
}
