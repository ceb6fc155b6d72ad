//! Tells the suspects that are wrong from those that were in flight.
//!
//! A round looks at the copy and then at the source, waits until the sink has stored all that the source's tables had at
//! that time, and looks again. A row is wrong only if it still differs, and if its versions prove that no write came
//! between the looks.

use std::collections::{BTreeMap, BTreeSet};

use env::Env;

use super::api::{Key, Row, Rows, Selection};
use super::pace::Pace;
use super::pair::{Identity, Strategy};
use super::walk::{KEYS_MAX, scan};
use super::{Difference, Kind, Run};
use crate::Result;

/// A row that is written in each of these rounds is left undecided.
const ROUNDS: usize = 3;

/// The rows that both sides have for one identity, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Look {
    source: Vec<Row>,
    copy: Vec<Row>,
}

type Looks = BTreeMap<Identity, Look>;

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Equal,
    /// This look shows how.
    Wrong(Look),
    Changing,
}

impl<E: Env> Run<'_, E> {
    /// Decides about all suspects, and `with_tables` also about the tables that the copy lacks.
    pub async fn judge(&mut self, with_tables: bool) {
        let mut open = BTreeMap::new();
        for at in 0..self.pairs.len() {
            let suspects = std::mem::take(&mut self.pairs[at].suspects);
            let is_absent = with_tables && self.pairs[at].strategy == Strategy::Absent;
            if self.pairs[at].is_sound() && (is_absent || !suspects.is_empty()) {
                let looked = self.look(at, &suspects).await;
                let mut looks = self.or_fail(at, looked).await.unwrap_or_default();
                looks.retain(|_, it| !is_same(&it.source, &it.copy));
                open.extend((is_absent || !looks.is_empty()).then_some((at, looks)));
            }
        }
        for _ in 0..ROUNDS {
            let delays = self.catch_up(&Vec::from_iter(open.keys().copied())).await;
            for (at, looks) in std::mem::take(&mut open) {
                let decided = self.decide(at, looks, delays.get(&at)).await;
                let rest = self.or_fail(at, decided).await;
                open.extend(rest.filter(|it| !it.is_empty()).map(|it| (at, it)));
            }
        }
        for (at, looks) in open {
            self.pairs[at].outcome.changing += looks.len() as u64;
        }
    }

    /// Returns the rows that need another round. `delay` says why the connectors have not caught up.
    async fn decide(&mut self, at: usize, before: Looks, delay: Option<&String>) -> Result<Looks> {
        let mut after = self.look(at, &before.keys().cloned().collect()).await?;
        if self.has_changed(at).await? {
            self.pairs[at].is_outdated = true;
            return Ok(Looks::new());
        }
        let (mut wrong, mut rest) = (Vec::new(), Looks::new());
        for (identity, before) in before {
            let after = after.remove(&identity).unwrap_or_default();
            match verdict(&before, &after, matches!(identity, Identity::Key(_))) {
                Verdict::Equal => {}
                Verdict::Wrong(look) => wrong.push((identity, look)),
                Verdict::Changing if delay.is_some() => wrong.push((identity, after)),
                Verdict::Changing => drop(rest.insert(identity, after)),
            }
        }
        // As texts, the key 10 would come before 2.
        wrong.sort_by_cached_key(|(identity, _)| match identity {
            Identity::Key(key) => {
                Vec::from_iter(key.iter().map(|it| (it.parse::<i64>().ok(), it.clone())))
            }
            Identity::Hash(_) => Vec::new(),
        });
        let is_extra = |look: &Look| look.copy.len() > look.source.len();
        if wrong.iter().any(|it| is_extra(&it.1)) && delay.is_none() && self.is_shared(at).await? {
            wrong.retain(|it| !is_extra(&it.1));
        }
        let pair = &mut self.pairs[at];
        let is_absent = pair.strategy == Strategy::Absent;
        if is_absent {
            pair.outcome
                .add(Kind::MissingTable, Vec::new(), delay.is_none());
            pair.wrong_keys = None;
        }
        if let Some(delay) = delay.filter(|_| is_absent || !wrong.is_empty()) {
            pair.outcome.note(format!(
                "The differences may be in flight, because {delay}."
            ));
        }
        self.record(at, wrong, delay.is_none()).await?;
        Ok(rest)
    }

    async fn record(
        &mut self,
        at: usize,
        wrong: Vec<(Identity, Look)>,
        is_confirmed: bool,
    ) -> Result<()> {
        let (pair, mut extra) = (&mut self.pairs[at], Vec::new());
        // For each named row with other values, its place among the differences.
        let mut different = BTreeMap::new();
        for (identity, Look { source, copy }) in &wrong {
            let (kind, rows) = match source.len().cmp(&copy.len()) {
                std::cmp::Ordering::Greater => (Kind::MissingRow, &source[copy.len()..]),
                std::cmp::Ordering::Less => (Kind::ExtraRow, &copy[source.len()..]),
                std::cmp::Ordering::Equal => (Kind::DifferentRow, &source[..]),
            };
            match kind {
                _ if !is_confirmed => {}
                Kind::ExtraRow => extra.extend_from_slice(rows),
                _ => pair.note_wrong(identity),
            }
            for row in rows {
                pair.outcome.count(kind, is_confirmed);
                let differences = &mut pair.outcome.differences;
                if differences.len() < self.options.named_max {
                    if kind == Kind::DifferentRow {
                        different.insert(row.key.clone(), differences.len());
                    }
                    let names = pair.sources[0].selection.key.iter().map(|it| it.0.clone());
                    let names = names.chain(["position".to_owned()]);
                    differences.push(Difference {
                        kind,
                        key: names.zip(row.key.iter().cloned()).collect(),
                        columns: Vec::new(),
                        is_confirmed,
                    });
                }
            }
        }
        self.name_columns(at, &different).await?;
        self.remove(at, &extra).await
    }

    /// Compares some rows again, one column at a time.
    async fn name_columns(&mut self, at: usize, rows: &BTreeMap<Key, usize>) -> Result<()> {
        let (pair, keys) = (&mut self.pairs[at], Vec::from_iter(rows.keys().cloned()));
        for column in (0..pair.copy.selection.columns.len()).filter(|_| !keys.is_empty()) {
            let alone = |all: &Selection| Selection {
                columns: vec![all.columns[column].clone()],
                ..all.clone()
            };
            let (copy, mut own) = (alone(&pair.copy.selection), Vec::new());
            let other = find(&mut self.pace, self.ends.replica.rows(), &copy, &keys).await?;
            for source in pair.sources.iter().map(|it| alone(&it.selection)) {
                own.extend(find(&mut self.pace, self.ends.original.rows(), &source, &keys).await?);
            }
            let own = BTreeMap::from_iter(own.into_iter().map(|it| (it.key, it.hash)));
            for row in other {
                if own.get(&row.key).is_some_and(|it| *it != row.hash)
                    && let Some(place) = rows.get(&row.key)
                {
                    let name = pair.sources[0].selection.columns[column].0.clone();
                    pair.outcome.differences[*place].columns.push(name);
                }
            }
        }
        Ok(())
    }

    /// Reads the copy before the source.
    async fn look(&mut self, at: usize, identities: &BTreeSet<Identity>) -> Result<Looks> {
        let pair = &self.pairs[at];
        let mut looks = Looks::from_iter(identities.iter().map(|it| (it.clone(), Look::default())));
        let keys = Vec::from_iter(identities.iter().filter_map(|it| match it {
            Identity::Key(key) => Some(key.clone()),
            Identity::Hash(_) => None,
        }));
        let parts =
            std::iter::once((&pair.copy, true)).chain(pair.sources.iter().map(|it| (it, false)));
        for (part, is_copy) in parts.filter(|_| !identities.is_empty()) {
            let rows = match is_copy {
                true => self.ends.replica.rows(),
                false => self.ends.original.rows(),
            };
            let mut take = |identity, row| match looks.get_mut(&identity) {
                Some(look) if is_copy => look.copy.push(row),
                Some(look) => look.source.push(row),
                None => {}
            };
            self.pace.reset();
            if keys.is_empty() {
                let mut tick = || (self.show)(&self.progress);
                let take = |it: Row| take(Identity::Hash(it.hash), it);
                scan(&mut self.pace, rows, &part.selection, &mut tick, take).await?;
            } else {
                for row in find(&mut self.pace, rows, &part.selection, &keys).await? {
                    take(Identity::Key(row.key.clone()), row);
                }
            }
        }
        for look in looks.values_mut() {
            // Two keys can find one row, as those of citext do.
            for rows in [&mut look.source, &mut look.copy] {
                rows.sort();
                rows.dedup();
            }
        }
        Ok(looks)
    }

    /// Whether a table has another form than the one for which its comparison was planned.
    async fn has_changed(&mut self, at: usize) -> Result<bool> {
        let pair = &self.pairs[at];
        let copy = self
            .ends
            .replica
            .rows()
            .describe(&pair.copy.selection.table);
        let mut has_changed = copy.await? != pair.copy.form;
        for source in &pair.sources {
            let form = self.ends.original.rows().describe(&source.selection.table);
            has_changed |= form.await? != source.form;
        }
        Ok(has_changed)
    }

    /// An error ends the comparison of its pair. If a migration has caused it, the comparison starts again.
    pub async fn or_fail<T>(&mut self, at: usize, result: Result<T>) -> Option<T> {
        if let Err(error) = &result {
            self.pairs[at].is_outdated |= self.has_changed(at).await.unwrap_or_default();
            self.pairs[at].fail(error);
        }
        result.ok()
    }
}

async fn find<E: Env>(
    pace: &mut Pace<E>,
    rows: &mut dyn Rows,
    selection: &Selection,
    mut keys: &[Key],
) -> Result<Vec<Row>> {
    let mut found = Vec::new();
    while !keys.is_empty() {
        let step = pace.step(async |size| {
            let count = keys.len().min(size.min(KEYS_MAX) as usize);
            Ok((
                (rows.find(selection, &keys[..count]).await?, count),
                count as u64,
            ))
        });
        let (more, count) = step.await?;
        found.extend(more);
        keys = &keys[count..];
    }
    Ok(found)
}

/// Between the two looks, the sink has stored all that the source had at the first.
fn verdict(before: &Look, after: &Look, has_key: bool) -> Verdict {
    if is_same(&after.copy, &before.source) || is_same(&after.copy, &after.source) {
        return Verdict::Equal;
    }
    // A row that is absent twice can have come and gone. Only a row that is there has a version.
    let rests = |before: &[Row], after: &[Row]| has_key && !after.is_empty() && before == after;
    match before == after
        || rests(&before.copy, &after.copy)
        || rests(&before.source, &after.source)
    {
        true => Verdict::Wrong(Look {
            source: before.source.clone(),
            copy: after.copy.clone(),
        }),
        false => Verdict::Changing,
    }
}

fn is_same(one: &[Row], other: &[Row]) -> bool {
    (one.iter().map(|it| it.hash)).eq(other.iter().map(|it| it.hash))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A row is a letter for its values and a digit for its version, or a dash if it is absent.
    fn check(text: &str, has_key: bool) -> &'static str {
        let rows = |it: &str| {
            Vec::from_iter((it != "-").then(|| Row {
                key: Vec::new(),
                hash: it.as_bytes()[0].into(),
                version: it[1..].to_owned(),
            }))
        };
        let parts = Vec::from_iter(text.split(' ').map(rows));
        let look = |at: usize| Look {
            copy: parts[at].clone(),
            source: parts[at + 1].clone(),
        };
        match verdict(&look(0), &look(2), has_key) {
            Verdict::Equal => "equal",
            Verdict::Wrong(_) => "wrong",
            Verdict::Changing => "changing",
        }
    }

    #[test]
    fn only_a_row_that_nobody_writes_is_wrong() {
        // The copy and the source before the wait, and both after it.
        for (text, expected) in [
            ("a1 b1 b2 b1", "equal"),
            ("a1 b1 b2 c2", "equal"),
            ("a1 b1 c2 c2", "equal"),
            ("a1 - - -", "equal"),
            ("a1 b1 a1 b1", "wrong"),
            ("- b1 - b1", "wrong"),
            ("a1 - a1 -", "wrong"),
            ("a1 b1 a1 c2", "wrong"),
            ("a1 b1 c2 b1", "wrong"),
            ("a1 b1 c2 d2", "changing"),
            ("a1 b1 a2 b2", "changing"),
            ("a1 - a2 -", "changing"),
            ("- b1 - b2", "changing"),
        ] {
            assert_eq!(check(text, true), expected, "{text}");
        }
        // The rows with one hash can come and go beside one that stays.
        assert_eq!(check("a1 - a1 b1", false), "changing");
        assert_eq!(check("a1 - a1 -", false), "wrong");
    }
}
