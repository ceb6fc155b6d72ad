//! Finds everything that would stop a copy, before the copy writes anything.

use std::collections::{BTreeMap, BTreeSet};

use admin::exit::{Exit, Failure};
use admin::output::{counted, indented, tell};
use admin::schemas::Doing as _;
use registry::schema::{Identity, Import, Likeness};
use registry::service::{BODY_BYTES_MAX, check_setting, check_subject};
use registry::{Mode, Registry, Schema, SchemaId};

use super::contents::{Contents, Entry, Ids, versions};

const LISTED_MAX: usize = 20;
/// A stored record has some fields that its request lacks.
const ENTRY_BYTES_MAX: usize = BODY_BYTES_MAX - 8192;

/// Contents that agree with themselves.
pub(super) struct Source<'a> {
    pub contents: &'a Contents,
    /// Each version comes after those that it imports. It has no identity if it cannot be parsed.
    ordered: Vec<(&'a Entry, Option<Identity>)>,
}

/// What a copy has to write.
pub(super) struct Plan<'a> {
    /// The versions that the destination lacks, or has without their deletion.
    pub versions: Vec<&'a Entry>,
    /// Whether the destination is Ottla, which reserves ids and imports deletions.
    pub is_ottla: bool,
}

impl<'a> Source<'a> {
    pub fn check(contents: &'a Contents) -> Result<Source<'a>, Failure> {
        let (mut problems, mut places, mut ids) = (Vec::new(), BTreeSet::new(), BTreeMap::new());
        for entry in &contents.versions {
            let it = &entry.registered;
            let why = if let Err(why) = check_subject(&it.subject) {
                why
            } else if it.id < 1 || it.version < 1 {
                "its id and its version must be 1 or higher".to_owned()
            } else if !places.insert(entry.place()) {
                "it is listed twice".to_owned()
            } else if it.definition.text.trim().is_empty() {
                "its schema is empty".to_owned()
            } else if entry.body(true).to_string().len() > ENTRY_BYTES_MAX {
                format!("it has more than {ENTRY_BYTES_MAX} bytes")
            } else {
                continue;
            };
            problems.push(format!("{entry}: {why}"));
        }
        for (subject, config) in contents.configs() {
            let settings = config
                .iter()
                .map(|(name, value)| check_setting(name, value));
            let owner = subject.unwrap_or("the registry");
            let wrong = settings
                .chain(subject.map(check_subject))
                .filter_map(Result::err);
            problems.extend(wrong.map(|why| format!("the settings of {owner}: {why}")));
        }
        let ordered = parse(in_order(&contents.versions, &mut problems));
        for (entry, identity) in &ordered {
            for name in entry.names() {
                let (first, first_identity) = *ids.entry(name).or_insert((*entry, *identity));
                if !is_same((entry, *identity), (first, first_identity)) {
                    problems.push(format!(
                        "{entry}: the id {name} means another schema in {first}"
                    ));
                }
            }
        }
        let next = "correct the source; `ottla schema export` saves it as a file that you can edit";
        refuse(Exit::Failed, &problems, next)?;
        Ok(Source { contents, ordered })
    }

    /// `may_add` allows a destination that has other schemas.
    pub async fn plan(&self, destination: &Registry, may_add: bool) -> Result<Plan<'a>, Failure> {
        let present = versions(destination, "the destination").await?;
        let ids = Ids::fetch(destination).await?;
        let by_place: BTreeMap<_, _> = present.iter().map(|it| (it.place(), it)).collect();
        let by_name = present
            .iter()
            .flat_map(|it| it.names().map(move |name| (name, it)));
        let by_name: BTreeMap<_, _> = by_name.collect();
        let own: BTreeSet<_> = self.ordered.iter().map(|it| it.0.place()).collect();
        if !may_add
            && present
                .iter()
                .any(|it| !it.deleted && !own.contains(&it.place()))
        {
            return Err(Failure::new(
                Exit::Precondition,
                "the destination has other schemas already",
            )
            .next("`--force` adds to them, unless an id means another schema there"));
        }
        let (mut problems, mut versions) = (Vec::new(), Vec::new());
        for &(entry, identity) in &self.ordered {
            let it = &entry.registered;
            for holder in entry.names().filter_map(|name| by_name.get(&name)) {
                if let Some(why) = conflict(destination, (entry, identity), holder).await? {
                    problems.push(format!("{entry}: {why}"));
                    break;
                }
            }
            let retired = ids.as_ref().and_then(|ids| ids.retired.get(&it.id));
            let is_free = !by_name.contains_key(&SchemaId::Id(it.id));
            if is_free && retired.is_some_and(|old| *old != it.definition.fingerprint()) {
                problems.push(format!(
                    "{entry}: the id {} meant another schema before a deletion",
                    it.id
                ));
            }
            match by_place.get(&entry.place()) {
                Some(old) if old.registered.id != it.id => problems.push(format!(
                    "{entry}: it has the id {} in the destination, and {} in the source",
                    old.registered.id, it.id
                )),
                Some(old) if old.deleted && !entry.deleted => {
                    note(format!("{entry} stays deleted"))
                }
                Some(old) if old.deleted == entry.deleted => {}
                _ => versions.push(entry),
            }
        }
        let written = versions.iter().map(|it| it.place().0);
        let configured = self.contents.configs().filter_map(|it| it.0);
        let written: BTreeSet<_> = written.collect();
        for subject in written
            .iter()
            .copied()
            .chain(configured)
            .collect::<BTreeSet<_>>()
        {
            let mode = destination.mode(Some(subject)).await;
            match mode.doing("reading the modes of the destination")? {
                None | Some(Mode::Import) => {}
                Some(Mode::ReadWrite) if !written.contains(subject) => {}
                Some(mode) => problems.push(format!(
                    "{subject} has the mode {mode}, which `ottla schema mode SUBJECT --unset` removes"
                )),
            }
        }
        let next =
            "an id never gets another meaning, so copy into a registry that has not used these";
        refuse(Exit::Precondition, &problems, next)?;
        Ok(Plan {
            versions,
            is_ottla: ids.is_some(),
        })
    }
}

/// Says why a version cannot share its id or its GUID with one in the destination.
async fn conflict(
    destination: &Registry,
    (entry, identity): (&Entry, Option<Identity>),
    holder: &Entry,
) -> Result<Option<String>, Failure> {
    let (new, old) = (&entry.registered, &holder.registered);
    let old_identity = match new.definition.text == old.definition.text {
        true => identity,
        false => match destination.parse(&old.definition).await {
            Err(registry::Error::Invalid(_)) => None,
            parsed => parsed.doing("reading the destination")?.identity().ok(),
        },
    };
    if !is_same((entry, identity), (holder, old_identity)) {
        let why = format!(
            "its id {} or its GUID means another schema in the destination: {holder}",
            new.id
        );
        return Ok(Some(why));
    }
    let Some(guid) = new.guid.filter(|it| old.guid.is_some_and(|old| old != *it)) else {
        return Ok(None);
    };
    match destination.definition(SchemaId::Guid(guid)).await {
        Err(error) if error.is_not_found() => Ok(Some(format!(
            "its id {} has another GUID in the destination",
            new.id
        ))),
        found => found.doing("reading the destination").map(|_| None),
    }
}

fn is_same(new: (&Entry, Option<Identity>), old: (&Entry, Option<Identity>)) -> bool {
    let (a, b) = (&new.0.registered.definition, &old.0.registered.definition);
    let is_equal = |(a, b): (Identity, Identity)| a.matches(&b, Likeness::Printed);
    (a.format, &a.references, &a.metadata) == (b.format, &b.references, &b.metadata)
        && new.0.rule_set == old.0.rule_set
        && (a.text == b.text || new.1.zip(old.1).is_some_and(is_equal))
}

/// Ids need not be in the order of the references after an earlier import.
fn in_order<'a>(entries: &'a [Entry], problems: &mut Vec<String>) -> Vec<&'a Entry> {
    let places: BTreeSet<_> = entries.iter().map(Entry::place).collect();
    let mut waiting: Vec<&Entry> = entries.iter().collect();
    waiting.sort_by_key(|it| (it.registered.version, it.registered.id));
    let (mut ordered, mut done) = (Vec::new(), BTreeSet::new());
    for entry in &waiting {
        // Confluent's registry lets a deleted version lose its references.
        let lost = entry
            .imported()
            .find(|it| !entry.deleted && !places.contains(it));
        problems.extend(lost.map(|(subject, version)| {
            format!(
                "{entry}: it imports version {version} of {subject}, which the source lacks or \
                 hides from this user"
            )
        }));
    }
    loop {
        let count = ordered.len();
        waiting.retain(|entry| {
            let waits = entry
                .imported()
                .any(|it| places.contains(&it) && !done.contains(&it));
            if !waits {
                done.insert(entry.place());
                ordered.push(*entry);
            }
            waits
        });
        if ordered.len() == count {
            problems.extend(
                waiting
                    .iter()
                    .map(|it| format!("{it}: its references form a circle")),
            );
            return ordered;
        }
    }
}

/// Tells the user which schemas Ottla cannot use. They are copied all the same.
fn parse(ordered: Vec<&Entry>) -> Vec<(&Entry, Option<Identity>)> {
    let imported: BTreeSet<_> = ordered.iter().flat_map(|it| it.imported()).collect();
    let mut parsed = BTreeMap::<_, Schema>::new();
    let with_rules = ordered.iter().filter(|it| it.rule_set.is_some()).count();
    if with_rules > 0 {
        note(format!(
            "the rule sets of {} are copied; only clients apply rules, and Ottla stores no encryption keys",
            counted(with_rules, "version")
        ));
    }
    let identities = ordered.into_iter().map(|entry| {
        let definition = &entry.registered.definition;
        let references = definition.references.iter().zip(entry.imported());
        let imports = references.map(|(reference, place)| {
            let name = reference.name.clone();
            let schema = parsed.get(&place).cloned();
            let schema = schema.ok_or(format!("its reference {name} is missing or unusable"))?;
            Ok(Import { name, schema })
        });
        let schema = imports
            .collect::<Result<Vec<_>, String>>()
            .and_then(|imports| {
                Schema::parse_stored(definition.format, &definition.text, &imports)
                    .map_err(|it| it.to_string())
            });
        let schema = schema.inspect_err(|why| {
            note(format!(
                "clients get {entry} as it is, but Ottla cannot decode or compare with it: {why}"
            ));
        });
        let identity = schema.as_ref().ok().and_then(|it| it.identity().ok());
        parsed.extend(
            schema
                .ok()
                .filter(|_| imported.contains(&entry.place()))
                .map(|it| (entry.place(), it)),
        );
        (entry, identity)
    });
    identities.collect()
}

pub(super) fn note(text: String) {
    tell!("note: {text}");
}

fn refuse(exit: Exit, problems: &[String], next: &str) -> Result<(), Failure> {
    if problems.is_empty() {
        return Ok(());
    }
    let text = format!(
        "nothing is copied, because of {}:{}",
        counted(problems.len(), "problem"),
        indented(problems.iter().take(LISTED_MAX))
    );
    Err(Failure::lines(exit, text).next(next))
}
