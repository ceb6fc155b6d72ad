//! The levels of the log, which users can change while a worker runs. A change ends with the process.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::{Clock, Env, Mutex, Wall};
use serde::{Deserialize, Serialize};

use crate::worker::Shared;

const ROOT: &str = "root";

/// How much a logger writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[allow(missing_docs, reason = "the names are those of Log4j")]
pub enum LogLevel {
    Off,
    Fatal,
    Error,
    Warn,
    Info,
    Debug,
    Trace,
    All,
}

/// The loggers of a program. A name with dots includes the names that continue it, and `root` includes all.
#[derive(Clone)]
pub struct Loggers {
    entries: Arc<Mutex<BTreeMap<String, Entry>>>,
    apply: Arc<dyn Fn(&[(&str, LogLevel)]) + Send + Sync>,
}

#[derive(Clone, Copy)]
pub(crate) struct Entry {
    pub level: LogLevel,
    pub modified: Option<Wall>,
}

impl Loggers {
    /// `root` and `names`, all at `level`. After each change, `apply` gets all loggers with their levels.
    pub fn new(
        names: &[&str],
        level: LogLevel,
        apply: impl Fn(&[(&str, LogLevel)]) + Send + Sync + 'static,
    ) -> Loggers {
        let modified = None;
        let all =
            (names.iter().chain([&ROOT])).map(|it| (it.to_string(), Entry { level, modified }));
        Loggers {
            entries: Arc::new(Mutex::new(all.collect())),
            apply: Arc::new(apply),
        }
    }

    pub(crate) fn all(&self) -> BTreeMap<String, Entry> {
        self.entries.lock().clone()
    }

    /// Returns the names of the loggers that `name` includes.
    pub(crate) fn set(&self, name: &str, level: LogLevel, now: Wall) -> Vec<String> {
        let name = if name.eq_ignore_ascii_case(ROOT) {
            ROOT
        } else {
            name
        };
        let (mut entries, mut included) = (self.entries.lock(), Vec::new());
        let modified = Some(now);
        (entries.entry(name.to_owned())).or_insert(Entry { level, modified });
        for (other, entry) in entries.iter_mut() {
            let rest = other.strip_prefix(name);
            if name == ROOT || rest.is_some_and(|it| it.is_empty() || it.starts_with('.')) {
                included.push(other.clone());
                if entry.level != level {
                    *entry = Entry { level, modified };
                }
            }
        }
        let levels = entries.iter().map(|(name, it)| (name.as_str(), it.level));
        (self.apply)(&Vec::from_iter(levels));
        included
    }
}

impl Default for Loggers {
    /// Only `root`, whose level has no effect.
    fn default() -> Loggers {
        Loggers::new(&[], LogLevel::Info, |_| {})
    }
}

/// Applies the levels that users set for all workers after this one has started. It never ends.
pub(crate) async fn follow<E: Env>(shared: Arc<Shared<E>>) {
    let (mut position, mut applied) = (shared.configs.position(), None);
    loop {
        if position.borrow_and_update().is_some() {
            let mut levels = Vec::from_iter(shared.configs.read(|it| it.log_levels.clone()));
            levels.sort_by_key(|(_, (offset, _))| *offset);
            for (name, (offset, level)) in &levels {
                if applied.is_some_and(|it| it < *offset) {
                    (shared.worker.loggers).set(name, *level, shared.env.clock().wall());
                }
            }
            applied = Some(levels.last().map_or(-1, |(_, (offset, _))| *offset));
        }
        if position.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}
