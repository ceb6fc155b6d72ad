//! Parses and compares schemas. That can take a second, so it runs on a thread of its own, and on a
//! copy of the part of the state that it depends on.

use std::collections::BTreeMap;
use std::sync::Arc;

use client::table::Table;
use env::{Env, Spawner};
use schema::{
    DEPTH_MAX, Format, Identity, Import, Incompatibility, Level, Likeness, Policy, Schema,
};

use super::cache::{Cache, Purpose};
use super::problem::Problem;
use super::records::Config;
use super::state::{Slot, State, Stored};
use super::submission::Submission;
use super::{Service, contract};
use crate::{Definition, Version};

/// No further version is compared after this many conflicts.
const CONFLICTS_MAX: usize = 100;
/// A level that is not transitive looks for altered values in so many versions before the latest.
const HISTORY_MAX: usize = 100;

/// Everything in the state that the analysis of a new schema depends on.
#[derive(Clone, PartialEq)]
pub(super) struct Basis {
    /// The version and the schema of each reference.
    references: Vec<(i32, Arc<Stored>)>,
    /// The subject's versions, with those that are soft deleted.
    pub versions: Vec<(i32, Slot)>,
    pub config: Config,
}

impl Basis {
    /// `deleted` allows references to versions that are soft deleted.
    pub fn of(
        state: &State,
        subject: &str,
        definition: &Definition,
        deleted: bool,
    ) -> Result<Basis, Problem> {
        let references = definition.references.iter().map(|reference| {
            let found = match reference.version {
                -1 => state.version(&reference.subject, Version::Latest, false),
                number => state.version(&reference.subject, Version::Number(number), deleted),
            };
            let (number, slot) = found.map_err(|_| {
                Problem::invalid_schema(format_args!(
                    "the reference '{}' names version {} of the subject '{}', which does not \
                     exist. Register that first",
                    reference.name, reference.version, reference.subject
                ))
            })?;
            Ok((number, slot.schema.clone()))
        });
        let versions = state.versions(subject, true);
        Ok(Basis {
            references: references.collect::<Result<_, Problem>>()?,
            versions: versions.map(|(at, slot)| (at, slot.clone())).collect(),
            config: state.config(Some(subject)),
        })
    }

    /// Gives each reference the number of its version.
    pub fn with_versions(&self, given: &Definition) -> Definition {
        let mut definition = given.clone();
        for (reference, (number, _)) in definition.references.iter_mut().zip(&self.references) {
            reference.version = *number;
        }
        definition
    }

    /// The latest live version that has exactly this text.
    pub fn exactly(&self, new: &Submission) -> Option<(i32, Slot)> {
        let found = self
            .live_versions()
            .rfind(|it| new.is_exactly(&it.1.schema));
        found.cloned()
    }

    pub fn latest(&self) -> Option<&Stored> {
        self.live_versions().next_back().map(|it| &*it.1.schema)
    }

    pub fn live_versions(&self) -> impl DoubleEndedIterator<Item = &(i32, Slot)> + Clone {
        self.versions.iter().filter(|(_, slot)| !slot.is_deleted)
    }
}

/// A new schema, parsed.
pub(super) struct Candidate {
    /// It has the text to store, a number in each reference, and the metadata that it would inherit.
    pub definition: Definition,
    pub schema: Schema,
    /// How far a version may differ that a registration takes for this schema.
    pub likeness: Likeness,
    /// See [`Schema::ambiguous_layout`]. The normal form can have another order.
    ambiguous_layout: Option<String>,
}

/// Parses schemas with their references.
pub(super) struct Parser<E: Env> {
    table: Table<E, State>,
    cache: Arc<Cache>,
    purpose: Purpose,
}

impl<E: Env> Service<E> {
    pub(super) async fn analyze<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Parser<E>) -> T + Send + 'static,
    ) -> T {
        let parser = self.parser(Purpose::Requests);
        let spawner = self.env.spawner();
        spawner.offload("schemas", move || work(&parser)).await
    }

    pub(super) fn parser(&self, purpose: Purpose) -> Parser<E> {
        Parser {
            table: self.table.clone(),
            cache: self.cache.clone(),
            purpose,
        }
    }
}

impl<E: Env> Parser<E> {
    /// `is_lenient` accepts what other registries have accepted, such as invalid Avro defaults.
    pub fn candidate(
        &self,
        new: &Submission,
        basis: &Basis,
        is_lenient: bool,
    ) -> Result<Candidate, Problem> {
        let mut definition = basis.with_versions(&new.definition);
        let mut schema = self.parse_new(&definition, basis, is_lenient)?;
        let ambiguous_layout = schema.ambiguous_layout().map(str::to_owned);
        let mut likeness = Likeness::Printed;
        if new.skips_map_entries() {
            schema = schema.without_map_entries()?;
        }
        if new.normalize || basis.config.normalize == Some(true) {
            (schema, likeness) = (schema.normalized()?, Likeness::Normal);
        }
        definition.text = schema.text().to_owned();
        let latest = basis
            .latest()
            .and_then(|it| it.definition.metadata.as_ref());
        definition.metadata = contract::inherit(definition.metadata.as_ref(), latest);
        Ok(Candidate {
            definition,
            schema,
            likeness,
            ambiguous_layout,
        })
    }

    pub fn parse_new(
        &self,
        new: &Definition,
        basis: &Basis,
        is_lenient: bool,
    ) -> Result<Schema, Problem> {
        let (mut imports, mut parsed) = (Vec::new(), BTreeMap::new());
        for (reference, (_, stored)) in new.references.iter().zip(&basis.references) {
            let schema = self.parse_at(stored, 0, &mut parsed);
            imports.push(Import {
                name: reference.name.clone(),
                schema: schema.map_err(|why| unusable(stored, &why))?,
            });
        }
        Ok(match is_lenient {
            true => Schema::parse_stored(new.format, &new.text, &imports)?,
            false => Schema::parse(new.format, &new.text, &imports)?,
        })
    }

    /// The latest version with this schema. One that is not deleted comes first, and then one with
    /// the same text.
    pub fn find(
        &self,
        new: &Submission,
        candidate: &Candidate,
        basis: &Basis,
        likeness: Likeness,
    ) -> Option<(i32, Slot)> {
        let own = &candidate.definition;
        let has_same_references = |old: &Definition| {
            own.references.len() == old.references.len()
                && own.references.iter().all(|it| old.references.contains(it))
        };
        // A generated class has Avro's references written out, and knows no subjects.
        let ignores_subjects = likeness == Likeness::Generated
            || (own.format == Format::Avro && own.references.is_empty());
        let is_equal = |stored: &Arc<Stored>| {
            (ignores_subjects || has_same_references(&stored.definition))
                && (candidate.schema.identity().ok().zip(self.identity(stored)))
                    .is_some_and(|(new, old)| new.matches(&old, likeness))
        };
        let has_same_text = |old: &Definition| own.text == old.text && has_same_references(old);
        let found = [false, true].into_iter().find_map(|is_deleted| {
            let mut versions = (basis.versions.iter().rev())
                .filter(|(_, it)| it.is_deleted == is_deleted && new.could_be(&it.schema));
            let same = versions
                .clone()
                .find(|it| has_same_text(&it.1.schema.definition));
            same.or_else(|| versions.find(|it| is_equal(&it.1.schema)))
        });
        found.cloned()
    }

    pub fn identity(&self, stored: &Arc<Stored>) -> Option<Identity> {
        if let Some(known) = stored.identity.get() {
            return Some(**known);
        }
        let identity = self.parse(stored).ok()?.identity().ok()?;
        Some(**stored.identity.get_or_init(|| Box::new(identity)))
    }

    /// Says why the subject's level refuses the candidate.
    pub fn conflicts(&self, candidate: &Candidate, basis: &Basis) -> Result<Vec<String>, Problem> {
        let (config, new) = (&basis.config, &candidate.definition);
        let mut conflicts = Vec::new();
        if config.validates_fields == Some(true) {
            let latest = basis.latest().map(|it| &it.definition);
            conflicts = contract::field_conflicts(new, &candidate.schema, latest);
        }
        let (level, policy) = (
            config.level.unwrap_or_default(),
            config.policy.unwrap_or_default(),
        );
        if level != Level::None {
            conflicts.extend(candidate.ambiguous_layout.clone());
        }
        let count = match level {
            Level::None => 0,
            _ if level.is_transitive() => usize::MAX,
            _ => 1,
        };
        let versions = basis.live_versions().rev().filter(|(_, slot)| {
            let old = &slot.schema.definition;
            let group = config.group.as_deref();
            group.is_none_or(|it| contract::property(old, it) == contract::property(new, it))
        });
        // One version at a time is parsed, because all of them may not fit into memory.
        for (number, slot) in versions.clone().take(count) {
            let old = self.parse(&slot.schema).map_err(|problem| Problem {
                message: format!(
                    "{}. So version {number} cannot be compared; delete it, or set the subject's \
                     compatibility to NONE",
                    problem.message
                ),
                ..problem
            })?;
            match schema::check(level, policy, &candidate.schema, &[old]) {
                Ok(found) => {
                    conflicts.extend(found.iter().map(|it| format!("version {number}: {it}")))
                }
                Err(error) if conflicts.is_empty() => return Err(error.into()),
                Err(_) => break,
            }
            if conflicts.len() >= CONFLICTS_MAX {
                break;
            }
        }
        if count == 1 && conflicts.is_empty() {
            conflicts = self.altered_values(level, policy, &candidate.schema, versions);
        }
        Ok(conflicts)
    }

    /// A field can leave with one version, and return with another meaning in a later one. A level that is not
    /// transitive lets the reader fail on older records, but not misread them. What the latest version misreads too was
    /// accepted before, under the level `NONE` or by an import. `versions` begins with the latest.
    fn altered_values<'a>(
        &self,
        level: Level,
        policy: Policy,
        new: &Schema,
        mut versions: impl Iterator<Item = &'a (i32, Slot)>,
    ) -> Vec<String> {
        let Some(Ok(latest)) = versions.next().map(|it| self.parse(&it.1.schema)) else {
            return Vec::new();
        };
        let place = |it: &Incompatibility| (it.rule, it.direction, it.path.clone());
        for (number, slot) in versions.take(HISTORY_MAX) {
            let Ok(old) = self.parse(&slot.schema).map(|it| [it]) else {
                continue;
            };
            // Each further comparison could use up its budget too.
            let Ok(mut found) = schema::check(level, policy, new, &old) else {
                break;
            };
            found.retain(Incompatibility::alters_values);
            if !found.is_empty() {
                let accepted = schema::check(level, policy, &latest, &old).unwrap_or_default();
                let accepted = Vec::from_iter(accepted.iter().map(place));
                found.retain(|it| !accepted.contains(&place(it)));
            }
            if !found.is_empty() {
                let text = |it| {
                    format!(
                        "version {number}: {it} If no record has this version any more, delete it."
                    )
                };
                return found.iter().map(text).collect();
            }
        }
        Vec::new()
    }

    /// The result can be kept, because a stored schema's references cannot be deleted or replaced.
    pub fn parse(&self, stored: &Arc<Stored>) -> Result<Schema, Problem> {
        let parsed = self.parse_at(stored, 0, &mut BTreeMap::new());
        parsed.map_err(|why| unusable(stored, &why))
    }

    /// `parsed` has the references so far, which the cache may have evicted already.
    fn parse_at(
        &self,
        stored: &Arc<Stored>,
        depth: usize,
        parsed: &mut BTreeMap<i32, Schema>,
    ) -> Result<Schema, String> {
        let known = parsed.get(&stored.id).cloned();
        if let Some(schema) = known.or_else(|| self.cache.find(self.purpose, stored)) {
            return Ok(schema);
        }
        if depth > DEPTH_MAX {
            return Err(format!("it has more than {DEPTH_MAX} levels of references"));
        }
        let mut imports = Vec::new();
        for reference in &stored.definition.references {
            let (subject, version) = (&reference.subject, reference.version);
            let slot = self
                .table
                .read(|state| state.slot(subject, version).cloned());
            let missing = || format!("version {version} of the subject '{subject}' is missing");
            imports.push(Import {
                name: reference.name.clone(),
                schema: self.parse_at(&slot.ok_or_else(missing)?.schema, depth + 1, parsed)?,
            });
        }
        let Definition { format, text, .. } = &stored.definition;
        let schema = Schema::parse_stored(*format, text, &imports).map_err(|it| it.to_string())?;
        self.cache.keep(self.purpose, stored, &schema);
        parsed.insert(stored.id, schema.clone());
        Ok(schema)
    }
}

fn unusable(stored: &Stored, why: &str) -> Problem {
    let id = stored.id;
    Problem::invalid_schema(format_args!("the stored schema {id} is unusable: {why}"))
}
