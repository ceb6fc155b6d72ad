//! Finds the changes of rows that the WAL does not show, by comparing the ledger with a survey and with the
//! descriptions of tables in the stream. It does no I/O.
//!
//! Rows that a topic lacks, or has with other values, get a snapshot. The keys of rows that a topic has and the
//! table lacks are gone, so a truncation comes before that snapshot. Where the settings allow none, they become a
//! doubt. Where the catalog leaves it open what has happened, the worse case counts.

use std::collections::{BTreeMap, BTreeSet};

use super::ledger::{Entry, Ledger, Want};
use super::offset::Offset;
use super::options::Options;
use super::survey::{Attribute, Published, Shape, Survey};
use crate::pgoutput::Relation;

/// The ledger keeps this many tables that are gone, to notice a new table that takes over a topic.
const GONE_MAX: usize = 1000;
const NAMES_MAX: usize = 200;
const TEXTS: [u32; 2] = [25, 1043];
pub(super) const KEY_CHANGED: &str =
    "Its key has changed, so the topic keeps the old rows under their old keys.";
const ACCEPT: &str = "Setting skipped.operations=t accepts that for all tables.";

/// What queries of the tables add to a survey.
#[derive(Default)]
pub(super) struct Probes {
    /// The leaves with new files that still have rows from before the last survey, as after `VACUUM FULL`.
    pub intact: BTreeSet<u32>,
    /// The leaves with new files and without rows that `VACUUM FULL`, or a later `ANALYZE`, has counted.
    pub vacuumed: BTreeSet<u32>,
    /// The attached leaves without rows.
    pub empty: BTreeSet<u32>,
    /// The condition for the rows of each attached leaf.
    pub bounds: BTreeMap<u32, String>,
}

/// Makes the ledger describe `survey`, without asking how the tables got there.
pub(super) fn adopt(ledger: &mut Ledger, offset: &mut Offset, options: &Options, survey: &Survey) {
    for oid in ledger.select(|_| true) {
        ledger.edit(oid, |it| it.is_gone = !survey.tables.contains_key(&oid));
    }
    for (oid, table) in &survey.tables {
        ledger.edit(*oid, |entry| {
            describe(entry, options, survey, *oid, table);
            (entry.wanted, entry.copying) = (None, None);
        });
    }
    note_survey(offset, survey);
}

/// Makes the ledger describe `survey`, and notes what the topics miss. Returns the tables that have changed.
pub(super) fn reconcile(
    ledger: &mut Ledger,
    offset: &mut Offset,
    options: &Options,
    survey: &Survey,
    probes: &Probes,
) -> Vec<u32> {
    let gap = offset
        .publication
        .as_deref()
        .and_then(|it| publication_gap(it, &survey.publication.version));
    if gap.is_some() {
        (offset.last_commit, offset.quiet_from) = (None, None);
    }
    for oid in ledger.select(|it| !it.is_gone) {
        if !survey.tables.contains_key(&oid) {
            ledger.edit(oid, |entry| leave(entry, options, survey, oid));
        }
    }
    let mut changed = Vec::new();
    for (&oid, table) in &survey.tables {
        let is_known = ledger.get(oid).is_some_and(|it| !it.is_early);
        let is_new = offset.newest_table.is_some_and(|it| oid > it);
        let differs = ledger.edit(oid, |entry| {
            let (before, topic, was_gone) = (entry.shape.clone(), entry.topic.clone(), entry.is_gone);
            describe(entry, options, survey, oid, table);
            if !is_known {
                let is_complete = is_new && table.is_born_published && gap.is_none();
                // The rows of a new table are changes, which also a connector without snapshots must read.
                if !is_complete && (is_new || options.copies(&entry.name)) {
                    entry.want(Want::ordered("It has joined the tables that are read.", None));
                } else if is_complete && options.can_clear(&entry.name) {
                    entry.want(Want::announcement());
                }
                return;
            }
            if was_gone {
                entry.surplus.clear();
                entry.note_gap(options, "It was not read for a while.");
            } else if let Some(cause) = gap {
                entry.note_gap(options, cause);
            } else if !before.ties.iter().any(|it| table.shape.ties.contains(it)) {
                entry.note_gap(options, "It has left the publication for a while, or got another filter there.");
            }
            if topic != entry.topic {
                note_other_topic(entry, options, "It has returned to an earlier topic, which keeps the rows that were deleted meanwhile.");
            }
            let is_rewritten = compare_columns(entry, options, &before);
            compare_leaves(entry, options, &before, (survey, oid), probes, is_rewritten);
        });
        changed.extend(differs.then_some(oid));
    }
    note_survey(offset, survey);
    changed
}

/// Compares a table as it was at a change with its entry, which must not be older than that change.
/// It finds what was done and undone between two surveys.
pub(super) fn inspect(entry: &mut Entry, options: &Options, relation: &Relation<'_>) {
    if entry.is_gone {
        return;
    }
    if !options.reads(relation.schema, relation.name) {
        return entry.note_gap(options, "It has had a name that the filters leave out.");
    }
    if options.names.topic(relation.schema, relation.name) != entry.topic {
        note_other_topic(
            entry,
            options,
            "It has had another name for a while, and its topic keeps the rows that were deleted in that time.",
        );
    }
    let (columns, mut last) = (entry.shape.columns.clone(), 0);
    for old in &relation.columns {
        let is_same = match columns.iter().find(|it| it.name == old.name) {
            Some(new) if new.is_read => {
                std::mem::replace(&mut last, new.number) < new.number
                    && keeps_values(old.type_oid, new.type_oid)
            }
            None if options.columns.shows(&entry.name, old.name) => !retire(entry, 0, old.name),
            _ => true,
        };
        if !is_same {
            entry.refresh(options, &format!("Its column {} was altered.", old.name));
        }
    }
    for new in columns.iter().filter(|it| it.is_read && it.has_missing) {
        if relation.columns.iter().all(|it| it.name != new.name) {
            entry.refresh(
                options,
                &format!("Its column {} was added with a default.", new.name),
            );
        }
    }
}

/// Whether [`inspect`] would find the table as the entry describes it.
pub(super) fn agrees(entry: &Entry, relation: &Relation<'_>) -> bool {
    let Shape { columns, key, .. } = &entry.shape;
    let has_key = matches!(relation.replica_identity, b'd' | b'i');
    !entry.is_gone
        && entry.name == format!("{}.{}", relation.schema, relation.name)
        && columns.len() == relation.columns.len()
        && columns.iter().zip(&relation.columns).all(|(new, old)| {
            (&*new.name, new.type_oid) == (old.name, old.type_oid)
                && (!has_key || old.is_identity == key.contains(&new.number))
        })
}

/// Notes a table that the stream shows and no survey has seen. It is gone if one has seen its transaction.
pub(super) fn note_passed(
    entry: &mut Entry,
    options: &Options,
    relation: &Relation<'_>,
    is_surveyed: bool,
) {
    entry.name = format!("{}.{}", relation.schema, relation.name);
    (entry.is_gone, entry.is_early) = (true, !is_surveyed);
    if is_surveyed {
        note_removal(entry, options, "It was dropped, or is no longer read");
    }
}

/// Notes a `TRUNCATE` that gets no event.
pub(super) fn note_skipped_truncation(entry: &mut Entry, options: &Options) {
    if !options.accepts_removals {
        entry.keep_surplus(
            options,
            "It was truncated, and its topic keeps the old rows. With skipped.operations=none, a truncation gets an event. \
             Setting skipped.operations=t accepts that it gets none.",
        );
    }
}

/// Notes that all rows of a leaf were replaced, and that the stream has not shown why.
pub(super) fn confirm_suspicion(entry: &mut Entry, options: &Options) {
    entry.is_suspect = false;
    if !options.accepts_removals {
        entry.keep_surplus(options, "It or one of its partitions was truncated outside the publication, or was unlogged for a while. The topic keeps the rows that were removed.");
    }
    entry.refresh(options, "Its rows were replaced outside the WAL.");
}

/// Finds the tables whose topics have the rows of an earlier table. Returns those that share one at present.
pub(super) fn compare_topics(ledger: &mut Ledger, options: &Options) -> Vec<(u32, u32)> {
    let (mut owners, mut shared, mut inherited) = (BTreeMap::new(), Vec::new(), Vec::new());
    for (oid, entry) in ledger.iter().filter(|(_, it)| !it.is_gone) {
        shared.extend(owners.insert(&entry.topic, oid).map(|first| (first, oid)));
    }
    for (oid, entry) in ledger.iter() {
        for topic in entry
            .written
            .iter()
            .filter(|it| entry.is_gone || **it != entry.topic)
        {
            let heir = owners.get(topic).filter(|it| **it != oid);
            inherited.extend(heir.map(|heir| (oid, *heir, topic.clone())));
        }
    }
    for (earlier, heir, topic) in inherited {
        ledger.edit(earlier, |it| it.written.retain(|it| *it != topic));
        ledger.edit(heir, |it| {
            it.expect_surplus(
                options,
                &format!("Its topic {topic} also has the rows of an earlier table."),
            )
        });
    }
    shared
}

/// Forgets tables that are gone. The stream must have passed their last changes.
pub(super) fn forget_gone(ledger: &mut Ledger) {
    let gone = ledger.iter().rev().filter(|(_, it)| it.is_gone);
    let (unused, used): (Vec<_>, Vec<_>) = gone.partition(|(_, it)| it.written.is_empty());
    for oid in Vec::from_iter(
        unused
            .iter()
            .chain(used.iter().skip(GONE_MAX))
            .map(|(oid, _)| *oid),
    ) {
        ledger.remove(oid);
    }
}

/// `surplus` is the cause if the table's present topic has older records of it.
fn note_other_topic(entry: &mut Entry, options: &Options, surplus: &str) {
    if options.copies(&entry.name) {
        entry.want(Want::needed("It has a new topic.", None));
    }
    if entry.has_written_topic() {
        entry.keep_surplus(options, surplus);
    }
}

fn note_survey(offset: &mut Offset, survey: &Survey) {
    offset.newest_table = Some(
        survey
            .classes
            .keys()
            .next_back()
            .copied()
            .unwrap_or_default(),
    );
    offset.publication = Some(survey.publication.version.clone());
    offset.surveyed_xid = Some(survey.visibility.xmin());
}

fn describe(entry: &mut Entry, options: &Options, survey: &Survey, oid: u32, table: &Published) {
    let class = &survey.classes[&oid];
    (entry.name, entry.topic) = (
        class.full_name(),
        options.names.topic(&class.schema, &class.name),
    );
    (entry.shape, entry.is_gone, entry.is_early) = (table.shape.clone(), false, false);
}

fn publication_gap(before: &str, now: &str) -> Option<&'static str> {
    let [before, now] = [before, now].map(|it| Vec::from_iter(it.split(' ')));
    if before.first() != now.first() {
        return Some("The publication was replaced, so changes may be missing.");
    }
    (before.get(1) != now.get(1) && before.get(2) == now.get(2))
        .then_some("The publication was altered, so changes may be missing.")
}

fn leave(entry: &mut Entry, options: &Options, survey: &Survey, oid: u32) {
    (entry.is_gone, entry.is_suspect) = (true, false);
    (entry.wanted, entry.copying) = (None, None);
    entry.missing.clear();
    entry.surplus.clear();
    match survey.classes.get(&oid) {
        // The user has changed the filters.
        _ if entry
            .name
            .split_once('.')
            .is_some_and(|(schema, name)| !options.reads(schema, name)) => {}
        None => note_removal(entry, options, "It was dropped"),
        Some(class) if !options.reads(&class.schema, &class.name) => note_removal(
            entry,
            options,
            &format!(
                "It was renamed to {}, which the filters leave out",
                class.full_name()
            ),
        ),
        Some(_) => entry.doubt(
            "It is no longer published under its own name, so its topic gets no more changes.",
        ),
    }
}

fn note_removal(entry: &mut Entry, options: &Options, what: &str) {
    if !options.accepts_removals {
        entry.doubt(&format!("{what}, and the topic keeps its rows. {ACCEPT}"));
    }
}

/// Whether all leaves have new files, as after a command for the whole table.
fn has_new_files(before: &Shape, now: &Shape) -> bool {
    let mut kept = now
        .leaves
        .iter()
        .filter_map(|(oid, it)| Some(before.leaves.get(oid)?.file != it.file))
        .peekable();
    kept.peek().is_some() && kept.all(|is_new| is_new)
}

/// Returns whether an altered column explains new files.
fn compare_columns(entry: &mut Entry, options: &Options, before: &Shape) -> bool {
    let now = entry.shape.clone();
    let has_new_file = has_new_files(before, &now);
    let find = |shape: &Shape, number| shape.columns.iter().find(|it| it.number == number).cloned();
    for old in &before.columns {
        if find(&now, old.number).is_none_or(|it| it.name != old.name || old.is_read && !it.is_read)
        {
            retire(entry, old.number, &old.name);
        }
    }
    let has_unseen =
        (before.newest_column + 1..=now.newest_column).any(|it| find(&now, it).is_none());
    let mut is_rewritten = false;
    for new in &now.columns {
        let old = find(before, new.number);
        let is_altered = has_new_file && old.as_ref().is_none_or(|it| it.xmin != new.xmin);
        is_rewritten |= is_altered;
        let has_used_name = has_unseen || entry.former.iter().any(|(_, name)| *name == new.name);
        let what = match &old {
            _ if !new.is_read => continue,
            None if new.number <= before.newest_column => "is read from now on",
            None if new.has_missing || is_altered => "was added with a default",
            None if has_used_name => "has the name of an earlier one",
            None => continue,
            Some(old) if !old.is_read => "is read from now on",
            Some(old) if old.name != new.name => "was renamed",
            Some(old) if is_altered || !keeps_values(old.type_oid, new.type_oid) => "was altered",
            Some(old) if !new.labels.starts_with(&old.labels) => "has a type that was altered",
            Some(_) => continue,
        };
        entry.refresh(options, &format!("Its column {} {what}.", new.name));
        let is_retyped = is_altered && before.key_index != now.key_index;
        if now.key.contains(&new.number)
            && old.is_some_and(|old| !keeps_keys(&old, new, is_retyped))
        {
            entry.keep_surplus(options, KEY_CHANGED);
        }
    }
    if before.key != now.key {
        entry.keep_surplus(options, KEY_CHANGED);
    }
    is_rewritten
}

fn compare_leaves(
    entry: &mut Entry,
    options: &Options,
    before: &Shape,
    (survey, table): (&Survey, u32),
    probes: &Probes,
    is_rewritten: bool,
) {
    let leaves = entry.shape.leaves.clone();
    let is_detached = before.parent.0 != 0 && before.parent.0 != entry.shape.parent.0;
    if is_detached && !options.accepts_removals && !entry.written.is_empty() {
        entry.doubt(&format!(
            "It was detached, and a copy of its partitioned table keeps its rows. {ACCEPT}"
        ));
    }
    let is_truncated = std::mem::take(&mut entry.is_truncated);
    // The stream would show a truncation of the whole table.
    let is_whole =
        has_new_files(before, &entry.shape) && survey.publication.operations.contains('t');
    for (oid, old) in &before.leaves {
        match leaves.get(oid) {
            None if options.accepts_removals => {}
            None => entry.keep_surplus(options, &format!("One of its partitions was dropped or detached, and the topic keeps those rows. {ACCEPT}")),
            Some(new) if new.path != old.path => entry.note_gap(options, "One of its partitions was detached for a while."),
            Some(new) if new.file != old.file => {
                // PostgreSQL makes no table unlogged that a publication lists, and gives any other a new TOAST table then.
                let stayed_logged = survey.classes[oid].grant.is_some() || new.toast != 0 && new.toast == old.toast;
                let is_vacuumed = probes.vacuumed.contains(oid) || *oid == table && stayed_logged;
                let is_intact = probes.intact.contains(oid) || is_whole && is_vacuumed;
                entry.is_suspect |= !(is_truncated || is_rewritten || is_intact);
                // A rewrite gives all rows a new file and a new transaction, and so hides what has happened before it.
                let cause = "It was rewritten, which can hide an earlier truncation. The topic then keeps the rows that were removed.";
                let shows_truncation = *oid == table && survey.publication.operations.contains('t');
                match (is_rewritten && !options.accepts_removals, shows_truncation) {
                    (true, false) => entry.keep_surplus(options, cause),
                    (true, true) if !stayed_logged => _ = entry.replace(options, cause),
                    _ => {}
                }
            }
            Some(_) => {}
        }
    }
    for oid in leaves.keys().filter(|it| !before.leaves.contains_key(it)) {
        if !survey.is_born_in(*oid, table) && !probes.empty.contains(oid) {
            let cause = format!(
                "The partition {} was attached with rows.",
                survey.classes[oid].full_name()
            );
            entry.repair(options, &cause, probes.bounds.get(oid).cloned());
        }
    }
}

/// Notes a name that a column no longer has. Returns false if it was known.
fn retire(entry: &mut Entry, number: i16, name: &str) -> bool {
    let is_new = !entry
        .former
        .iter()
        .any(|it| it.1 == name && (number == 0 || it.0 == number));
    if is_new {
        entry
            .former
            .drain(..entry.former.len().saturating_sub(NAMES_MAX));
        entry.former.push((number, name.to_owned()));
    }
    is_new
}

fn keeps_values(old_type: u32, new_type: u32) -> bool {
    old_type == new_type || TEXTS.contains(&old_type) && TEXTS.contains(&new_type)
}

/// A wider key counts as another one, because `USING` can have changed its values too.
fn keeps_keys(old: &Attribute, new: &Attribute, is_retyped: bool) -> bool {
    !is_retyped && keeps_values(old.type_oid, new.type_oid) && new.labels.starts_with(&old.labels)
}

#[cfg(test)]
mod tests;
