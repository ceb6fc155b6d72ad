//! An answer about an offset is not older than what anybody knew before the question.

use std::collections::BTreeMap;

use crate::anomaly::Found;
use crate::logs::Logs;
use crate::{Kind, Step};

/// The committed offset of one group and key.
#[derive(Default)]
struct Register {
    /// For each offset: the operations that may have committed it.
    commits: BTreeMap<i64, Vec<usize>>,
    /// The latest start of a commit that has taken effect. It has replaced all that were done by then.
    newest: Highest<usize>,
}

pub(super) fn commits_are_kept(logs: &Logs<'_>, found: &mut Found) {
    let mut registers: BTreeMap<_, Register> = BTreeMap::new();
    for (number, operation, step) in logs.steps().filter(|it| !logs.is_aborted[it.0]) {
        if let Step::Commit { group, key, offset } = step {
            let register = registers.entry((group, key)).or_default();
            register.commits.entry(*offset).or_default().push(number);
            if let Some(line) = logs.committed_by[number] {
                register.newest.learn(line, operation.started);
            }
        }
    }
    for (_, reader, step) in logs.steps().filter(|it| it.1.is_ok()) {
        let Step::Committed { group, key, offset } = step else {
            continue;
        };
        let register = registers.entry((group, key)).or_default();
        let read = || {
            let offset = offset.map_or("no offset".to_owned(), |it| format!("offset {it}"));
            format!("{reader} read {offset} for {key} in group {group}")
        };
        let commits = offset
            .and_then(|it| register.commits.get(&it))
            .map_or(&[][..], Vec::as_slice);
        let commits =
            &commits[..commits.partition_point(|it| logs.operations[*it].started <= reader.ended)];
        if offset.is_some() && commits.is_empty() {
            found.add_about(Kind::PhantomOffset, (key, None, Some(group)), read);
            continue;
        }
        let newest = register.newest.before(reader.started);
        let is_current =
            |commit: &&usize| logs.committed_by[**commit].is_none_or(|line| Some(line) >= newest);
        match (commits.iter().find(is_current), newest) {
            (Some(commit), _) => register
                .newest
                .learn(reader.ended, logs.operations[*commit].started),
            (None, Some(line)) => {
                found.add_about(Kind::StaleOffset, (key, None, Some(group)), || {
                    format!("{}, after the commit of line {line}", read())
                })
            }
            (None, None) => {}
        }
    }
}

pub(super) fn bounds_only_grow(logs: &Logs<'_>, found: &mut Found) {
    let mut bounds: BTreeMap<_, Highest<i64>> = BTreeMap::new();
    for (_, reader, step) in logs.steps().filter(|it| it.1.is_ok()) {
        if let Step::ListOffset { key, bound, offset } = step {
            let highest = bounds.entry((key, bound)).or_default();
            if let Some(known) = highest
                .before(reader.started)
                .filter(|known| known > offset)
            {
                found.add_about(Kind::NonmonotonicBound, (key, Some(*offset), None), || {
                    format!("{reader} got {offset} as {bound:?} of {key}, which had been {known}")
                });
            }
            highest.learn(reader.ended, *offset);
        }
    }
}

/// The highest of some values, each of which is known from some line on.
#[derive(Default)]
struct Highest<T> {
    known: Option<T>,
    later: BTreeMap<usize, T>,
}

impl<T: Copy + Ord> Highest<T> {
    fn learn(&mut self, line: usize, value: T) {
        let known = self.later.entry(line).or_insert(value);
        *known = value.max(*known);
    }

    /// `line` must not be lower than in the last call.
    fn before(&mut self, line: usize) -> Option<T> {
        while let Some(next) = self.later.first_entry().filter(|next| *next.key() < line) {
            self.known = self.known.max(Some(next.remove()));
        }
        self.known
    }
}
