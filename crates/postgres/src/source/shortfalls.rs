//! Says which rows and changes the topics lack at present, and which tables refuse statements because they are
//! published. Each trouble ends with its cause. It does no I/O.

use std::collections::BTreeSet;

use connect::{Settings, Trouble};

use super::options::Options;
use super::publication::{self, Failures, is_chosen};
use super::settings::{AUTOCREATE, IDENTITIES, SIGNALS, TABLES, VIA_ROOT};
use super::survey::{Class, Survey};
use crate::wire::identifier;

pub(super) const GUARDRAIL: &str = "guardrail.collections.max";
const EXCLUDE: &str = "leave it out with table.exclude.list";

pub(super) fn find(
    settings: &Settings,
    options: &Options,
    survey: &Survey,
    failures: &Failures,
) -> Vec<Trouble> {
    let review = Review {
        options,
        survey,
        failures,
        is_managed: publication::is_managed(settings, survey),
        is_users_choice: settings.string(AUTOCREATE) == "disabled" || !options.streams,
        expects_all: publication::expects_all(settings, options, survey),
        read_parents: survey
            .tables
            .keys()
            .map(|it| survey.classes[it].parent)
            .collect(),
    };
    let mut troubles = review.publication();
    for (oid, class) in &survey.classes {
        troubles.extend(review.membership(*oid, class));
        troubles.extend(review.identity(*oid, class));
        troubles.extend(review.heir(*oid, class));
    }
    troubles.extend(review.foreign_tables());
    troubles.extend(review.withheld_columns());
    troubles.extend(review.large_objects());
    troubles.extend(review.unmatched_names());
    let (count, limit) = (survey.tables.len(), settings.int(GUARDRAIL) as usize);
    if (1..count).contains(&limit) {
        let cause = format!("The source reads {count} tables, which is more than {limit}.");
        troubles.push(Trouble::warning(
            GUARDRAIL,
            cause,
            "Narrow the filters, or raise the limit.",
        ));
    }
    troubles
}

struct Review<'a> {
    options: &'a Options,
    survey: &'a Survey,
    failures: &'a Failures,
    is_managed: bool,
    /// Whether the user alone answers for what the publication does to the application.
    is_users_choice: bool,
    /// See [`publication::expects_all`].
    expects_all: bool,
    /// The partitioned tables of which some partition is read.
    read_parents: BTreeSet<u32>,
}

impl Review<'_> {
    fn publication(&self) -> Vec<Trouble> {
        let (publication, mut troubles) = (&self.survey.publication, Vec::new());
        let subject = format!("the publication {}", self.options.publication);
        let words = [
            ("c", "insert"),
            ("u", "update"),
            ("d", "delete"),
            ("t", "truncate"),
        ];
        let lacking = (words.iter()).filter(|(code, _)| {
            !self.options.skips(code) && !publication.operations.contains(code)
        });
        if let words @ [_, ..] = &Vec::from_iter(lacking.map(|(_, word)| *word))[..] {
            troubles.push(Trouble::warning(
                &subject,
                format_args!(
                    "It does not publish {}, so the topics of all tables miss those changes.",
                    words.join(", ")
                ),
                "Alter its option publish, or name those operations in skipped.operations.",
            ));
        }
        if publication.has_all
            && publication.operations.contains(['u', 'd'])
            && !self.is_users_choice
        {
            troubles.push(Trouble::warning(
                &subject,
                "It is FOR ALL TABLES, so PostgreSQL refuses updates and deletes in each new table without a primary key.",
                format_args!(
                    "Set {AUTOCREATE}=filtered, and drop it and create it without tables in one transaction. All tables are \
                     then copied again. To keep it, set {AUTOCREATE}=disabled."
                ),
            ));
        }
        troubles
    }

    /// A table that should be published and is not, or the reverse.
    fn membership(&self, oid: u32, class: &Class) -> Option<Trouble> {
        let (options, survey, name) = (self.options, self.survey, &self.options.publication);
        let (table, failure) = (class.full_name(), self.failures.members.get(&oid));
        if survey.covers(oid) {
            let is_named = !self.is_users_choice
                && survey.is_publishable(class)
                && survey.without_identity(oid).is_some();
            let (what, remedy) = is_named.then(|| publication::harm(survey, oid))??;
            let attempt = failure
                .map(|why| format!(" The source cannot take it out. {why}"))
                .unwrap_or_default();
            let cause = format!(
                "{what}, and is in the publication {name}. So PostgreSQL refuses its updates and deletes.{attempt}"
            );
            return Some(Trouble::warning(table, cause, remedy));
        }
        let is_expected = is_chosen(options, class)
            && survey.is_publishable(class)
            && (self.expects_all
                || options.has_signals_in(&class.schema, &class.name)
                || class.parent != 0 && self.read_parents.contains(&class.parent));
        if !class.is_logged {
            let is_part = survey
                .lineage(oid)
                .any(|it| survey.tables.contains_key(&it));
            let remedy = format!("Run ALTER TABLE ... SET LOGGED, or {EXCLUDE}.");
            return (is_expected || is_part).then(|| {
                Trouble::stall(
                    table,
                    "It is unlogged, so the WAL lacks its changes.",
                    remedy,
                )
            });
        }
        if !is_expected {
            return None;
        }
        let (cause, remedy) = match (publication::harm(survey, oid), failure) {
            (Some((what, remedy)), _) if self.is_managed => (
                format!(
                    "{what}. It is not read, because PostgreSQL would refuse updates and deletes once it is published."
                ),
                format!("{remedy} It then gets a snapshot. Or {EXCLUDE}."),
            ),
            (_, Some(why)) => (
                format!("The source cannot add it to the publication {name}. {why}"),
                "Remove that cause, or add it yourself. It then gets a snapshot.".to_owned(),
            ),
            (harm, None) => (
                format!("It is not in the publication {name}, so it is not read."),
                format!(
                    "{}Run ALTER PUBLICATION {} ADD TABLE {}, or {EXCLUDE}.",
                    harm.map(|(_, remedy)| format!("{remedy} "))
                        .unwrap_or_default(),
                    identifier(name),
                    class.only()
                ),
            ),
        };
        Some(Trouble::stall(table, cause, remedy))
    }

    fn identity(&self, oid: u32, class: &Class) -> Option<Trouble> {
        if let Some(why) = self.failures.identities.get(&oid) {
            return Some(Trouble::warning(
                class.full_name(),
                format_args!("The source cannot set its replica identity. {why}"),
                format_args!("Remove that cause, or change {IDENTITIES}."),
            ));
        }
        let leaf = self
            .survey
            .tables
            .get(&oid)
            .and_then(|_| self.survey.with_other_identity(oid))?;
        Some(Trouble::warning(
            class.full_name(),
            format_args!(
                "The replica identity of its partition {} lacks columns of its key. So a delete there does not say which \
                 row is gone, and a changed key leaves its old row in the topic.",
                leaf.full_name()
            ),
            "Give that partition REPLICA IDENTITY FULL, or DEFAULT if the partitioned table has a primary key.",
        ))
    }

    /// A query of a table also shows the rows of the tables that inherit from it.
    fn heir(&self, oid: u32, class: &Class) -> Option<Trouble> {
        if class.bases.is_empty()
            || self.survey.tables.contains_key(&oid)
            || is_chosen(self.options, class) && self.expects_all
            || self.is_excluded(&class.schema, &class.name)
        {
            return None;
        }
        let (survey, mut bases) = (self.survey, class.bases.clone());
        let base = loop {
            let oid = bases.pop()?;
            let Some(base) = survey.classes.get(&oid) else {
                continue;
            };
            if survey.tables.contains_key(&oid) {
                break base;
            }
            bases.extend(&base.bases);
        };
        Some(Trouble::warning(
            class.full_name(),
            format_args!(
                "It inherits from {}, whose topic lacks its rows, and is not read itself.",
                base.full_name()
            ),
            format_args!(
                "Add it to the filters and the publication, which gives it a topic of its own, or {EXCLUDE}."
            ),
        ))
    }

    fn foreign_tables(&self) -> impl Iterator<Item = Trouble> {
        let (options, survey) = (self.options, self.survey);
        let is_expected = move |parent: u32| {
            survey.classes.contains_key(&parent)
                && survey
                    .lineage(parent)
                    .any(|it| survey.tables.contains_key(&it))
        };
        let named = survey.foreign.iter().filter(move |(it, parent)| {
            self.expects_all && options.reads(&it.schema, &it.name)
                || is_expected(*parent) && !self.is_excluded(&it.schema, &it.name)
        });
        named.map(|(it, _)| {
            Trouble::stall(
                it.full_name(),
                "It is a foreign table, so the WAL lacks its changes.",
                format_args!("Read it from its own server, and {EXCLUDE}."),
            )
        })
    }

    fn withheld_columns(&self) -> impl Iterator<Item = Trouble> {
        let tables = self
            .survey
            .tables
            .iter()
            .filter(|(_, it)| !it.withheld.is_empty());
        tables.map(|(oid, table)| Trouble::warning(
            self.survey.classes[oid].full_name(),
            format_args!("Its events lack the generated columns {}, which are not published.", table.withheld.join(", ")),
            "Name them in column.exclude.list. PostgreSQL 18 publishes stored ones with publish_generated_columns = stored.",
        ))
    }

    fn large_objects(&self) -> impl Iterator<Item = Trouble> {
        let survey = self.survey;
        let cause =
            "can refer to large objects. The events have their numbers, but not their content.";
        let remedy = "Store that content as bytea. Or copy it with pg_dump, and name the columns in column.exclude.list.";
        survey.tables.iter().filter_map(move |(oid, table)| {
            let columns = table.shape.columns.iter();
            let columns =
                columns.filter(|it| it.is_read && survey.large_object_types.contains(&it.type_oid));
            let names = Vec::from_iter(columns.map(|it| it.name.as_str())).join(", ");
            (!names.is_empty()).then(|| {
                Trouble::warning(
                    survey.classes[oid].full_name(),
                    format!("Its columns {names} {cause}"),
                    remedy,
                )
            })
        })
    }

    fn unmatched_names(&self) -> Vec<Trouble> {
        let (options, survey, mut troubles) = (self.options, self.survey, Vec::new());
        let shown = (survey.classes.iter())
            .filter(|(oid, it)| survey.is_publishable(it) || survey.tables.contains_key(oid));
        let foreign = survey.foreign.iter().map(|(it, _)| it.full_name());
        let names = Vec::from_iter(shown.map(|(_, it)| it.full_name()).chain(foreign));
        for pattern in (options.tables.included.iter())
            .filter(|it| !names.iter().any(|name| it.is_match(name)))
        {
            let text = pattern
                .as_str()
                .strip_prefix("^(?:")
                .and_then(|it| it.strip_suffix(")$"));
            troubles.push(Trouble::warning(
                text.unwrap_or_default(),
                format_args!("This pattern in {TABLES} matches no table."),
                format_args!("A pattern must match all of SCHEMA.TABLE, and a partitioned table needs {VIA_ROOT}."),
            ));
        }
        if let Some(table) = options.signals.as_ref().filter(|it| !names.contains(it)) {
            troubles.push(Trouble::warning(
                table,
                format_args!("This table of {SIGNALS} does not exist."),
                "Create it with the text columns id, type and data, and id as its primary key.",
            ));
        }
        troubles
    }

    fn is_excluded(&self, schema: &str, table: &str) -> bool {
        self.options.schemas.excludes(schema)
            || self.options.tables.excludes(&format!("{schema}.{table}"))
    }
}
