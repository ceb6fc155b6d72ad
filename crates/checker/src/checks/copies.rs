//! If a key is copied, each of its visible values has one visible copy, and the order is kept.

use std::collections::{BTreeMap, BTreeSet};

use crate::anomaly::Found;
use crate::logs::Logs;
use crate::{Kind, Step};

pub(super) fn exactly_once(logs: &Logs<'_>, found: &mut Found) {
    let (mut sources, mut copiers, mut copies) = (BTreeSet::new(), BTreeMap::new(), Vec::new());
    for (_, copier, step) in logs.steps() {
        let Step::Send {
            key,
            value,
            source: Some((from, original)),
            ..
        } = step
        else {
            continue;
        };
        let from = from.as_str();
        sources.insert(from);
        if !logs.is_visible(key, *value) {
            continue;
        }
        match copiers.insert((from, *original), copier) {
            Some(other) => found.add_about(
                Kind::CopiedTwice,
                (key, logs.offset(key, *value), None),
                || format!("{other} and {copier} both copied {original} of {from}"),
            ),
            None => copies.push(((from, key), logs.index(key, *value), *original)),
        }
    }
    for (from, log) in logs.keys.iter().filter(|(key, _)| sources.contains(*key)) {
        for value in log
            .order
            .iter()
            .filter(|value| logs.is_visible(from, **value))
        {
            if !copiers.contains_key(&(*from, *value)) {
                found.add_about(
                    Kind::NotCopied,
                    (from, logs.offset(from, *value), None),
                    || format!("{value} of {from} has no copy"),
                );
            }
        }
    }
    copies.sort_unstable();
    for pair in copies.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
        let (((from, to), _, first), (_, _, second)) = (pair[0], pair[1]);
        if logs
            .index(from, first)
            .zip(logs.index(from, second))
            .is_some_and(|(a, b)| a > b)
        {
            found.add_about(Kind::CopiedOutOfOrder, (from, logs.offset(from, first), None), || format!("{from} has {second} before {first}, and {to} has their copies the other way round"));
        }
    }
}
