//! Decides deletions. A soft deletion hides a version but keeps its id readable. A permanent
//! deletion must follow a soft one, and removes the version.

use std::collections::{BTreeMap, BTreeSet};

use schema::wire::SchemaId;

use super::Decision;
use super::problem::{Code, Problem};
use super::records::{Change, Key};
use super::state::{Place, Slot, State};
use crate::Version;

/// Deletes the versions of a subject, and its settings. The result lists the versions.
pub(super) fn subject(state: &State, subject: &str, permanent: bool) -> Decision<Vec<i32>> {
    state.version(subject, Version::Latest, true)?;
    state.check_writable(Some(subject))?;
    let is_live = state.versions(subject, false).next().is_some();
    if permanent && is_live {
        return Err(Code::SubjectNotSoftDeleted.because(format!(
            "Subject '{subject}' must be deleted without permanent=true first"
        )));
    } else if !permanent && !is_live {
        return Err(Code::SubjectSoftDeleted.because(format!(
            "Subject '{subject}' is soft deleted. Set permanent=true to delete it permanently"
        )));
    }
    let versions: BTreeMap<i32, &Slot> = state.versions(subject, permanent).collect();
    let mut changes = delete(state, subject, &versions, permanent)?;
    if state.own_config(Some(subject)).is_some() {
        changes.push(Change::remove(Key::Config(Some(subject.to_owned()))));
    }
    if state.own_mode(Some(subject)).is_some() {
        changes.push(Change::remove(Key::Mode(Some(subject.to_owned()))));
    }
    Ok((changes, versions.into_keys().collect()))
}

pub(super) fn version(
    state: &State,
    subject: &str,
    version: Version,
    permanent: bool,
) -> Decision<i32> {
    let deleted = permanent || version != Version::Latest;
    let (number, slot) = state.version(subject, version, deleted)?;
    state.check_writable(Some(subject))?;
    if permanent && !slot.is_deleted {
        return Err(Code::VersionNotSoftDeleted.because(format!(
            "Version {number} of the subject '{subject}' must be deleted without permanent=true first"
        )));
    } else if !permanent && slot.is_deleted {
        return Err(Code::VersionSoftDeleted.because(format!(
            "Version {number} of the subject '{subject}' is soft deleted. Set permanent=true to \
             delete it permanently"
        )));
    }
    let versions = BTreeMap::from([(number, slot)]);
    Ok((delete(state, subject, &versions, permanent)?, number))
}

fn delete(
    state: &State,
    subject: &str,
    versions: &BTreeMap<i32, &Slot>,
    permanent: bool,
) -> Result<Vec<Change>, Problem> {
    let stays = |(name, number): &Place| name != subject || !versions.contains_key(number);
    let (mut changes, mut retired) = (Vec::new(), BTreeSet::new());
    for (&number, slot) in versions {
        let mut importers = state.importers(subject, number);
        // Records with the id of a soft deleted schema are still read, and need its references.
        let importer = importers.find(|(at, it)| stays(at) && (permanent || !it.is_deleted));
        if let Some((_, importer)) = importer {
            let how = if permanent { " permanently" } else { "" };
            return Err(Code::Referenced.because(format!(
                "Schema {} has a reference to version {number} of the subject '{subject}'. Delete \
                 that schema{how} first",
                importer.schema.id
            )));
        }
        if !permanent {
            changes.push(Change::version(subject, number, &slot.schema, true));
            continue;
        }
        let id = slot.schema.id;
        let is_last_use = !state.uses(SchemaId::Id(id)).any(|(place, _)| stays(place));
        if is_last_use && retired.insert(id) {
            changes.push(Change::retire(id, slot.schema.fingerprint));
        }
        changes.push(Change::remove(Key::Schema(subject.to_owned(), number)));
    }
    Ok(changes)
}
