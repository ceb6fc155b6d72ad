//! The publication, which tells the server which tables to decode. It must be older than the slot, because
//! the server reads it as it was at the time of each change.
//!
//! PostgreSQL refuses updates and deletes in a published table without a replica identity. So the source publishes
//! tables by name, only those with an identity, and takes out one that loses it.

use std::collections::BTreeMap;

use connect::{Error, Result, Settings};
use regex::Regex;

use super::filter::pattern;
use super::options::Options;
use super::settings::{AUTOCREATE, IDENTITIES, VIA_ROOT};
use super::survey::{Class, OWN_PUBLICATION, Survey};
use crate::database::USER;
use crate::wire::{Connection, Failure, identifier, literal};

/// How long a statement waits for a lock. The application's statements can queue behind it for as long.
const LOCK_WAIT_MS: u32 = 300;
/// The tables for whose locks one round waits. The stream waits meanwhile, and the others only try their locks.
const LOCK_WAITS_MAX: usize = 3;

/// Why the source could not alter tables or the publication.
#[derive(Default)]
pub(super) struct Failures {
    /// By the table that it could not add or take out.
    pub members: BTreeMap<u32, String>,
    pub identities: BTreeMap<u32, String>,
    /// The identities that would make PostgreSQL refuse deletes. Each attempt locks the table, so a task makes only one.
    harmful: BTreeMap<u32, String>,
    lock_waits: usize,
}

/// Creates the publication if it is missing.
pub(super) async fn provide(
    session: &mut Connection,
    settings: &Settings,
    options: &Options,
    has_slot: bool,
) -> Result<()> {
    let (name, mode) = (&options.publication, settings.string(AUTOCREATE));
    if let Some((setting, why)) = objection(session, settings, name).await? {
        return Err(Error::fatal(why).context(setting));
    }
    if publishes_via_root(session, name).await?.is_some() {
        return Ok(());
    }
    if has_slot {
        return Err(lost(options));
    }
    if mode == "disabled" {
        return Err(Error::fatal(format_args!(
            "the publication {name} does not exist. Create it, or change {AUTOCREATE}"
        )));
    }
    let is_18 = session
        .query_one("SELECT current_setting('server_version_num')::int >= 180000")
        .await?
        .is_true(0);
    let generated = if is_18 {
        ", publish_generated_columns = stored"
    } else {
        ""
    };
    let (quoted, via_root) = (identifier(name), settings.boolean(VIA_ROOT));
    let mut sql = format!(
        "CREATE PUBLICATION {quoted} WITH (publish_via_partition_root = {via_root}{generated})"
    );
    if mode != "no_tables" {
        sql += &format!(
            "; COMMENT ON PUBLICATION {quoted} IS {}",
            literal(OWN_PUBLICATION)
        );
    }
    session.query(&sql).await.map(drop).map_err(|failure| match failure.code() {
        // An earlier task has just done the same.
        "42710" | "23505" => Error::retriable(failure),
        "42501" => Error::fatal(format_args!(
            "cannot create the publication {name}: {failure} Run GRANT CREATE ON DATABASE {} TO {}, \
             or create the publication yourself",
            identifier(&options.database),
            identifier(settings.string(USER))
        )),
        _ => Error::from(failure).context(format_args!("cannot create the publication {name}")),
    })
}

pub(super) fn lost(options: &Options) -> Error {
    Error::fatal(format_args!(
        "the publication {} does not exist, or did not at the time of a change that the slot {} has kept. Correct \
         publication.name, or stop the connector, drop the slot, delete the connector's offsets, and resume it",
        options.publication, options.slot
    ))
}

/// Whether the source adds and removes the tables of the publication.
pub(super) fn is_managed(settings: &Settings, survey: &Survey) -> bool {
    let mode = settings.string(AUTOCREATE);
    !survey.publication.has_all
        && (mode == "filtered" || mode == "all_tables" && survey.publication.is_own)
}

/// Whether the filters choose the tables. Otherwise the user's publication does.
pub(super) fn expects_all(settings: &Settings, options: &Options, survey: &Survey) -> bool {
    is_managed(settings, survey)
        || survey.publication.has_all
        || !(options.tables.included.is_empty() && options.schemas.included.is_empty())
}

/// Why publishing a table would make PostgreSQL refuse statements of the application, and what to do about it.
pub(super) fn harm(survey: &Survey, oid: u32) -> Option<(String, &'static str)> {
    let (class, operations) = (&survey.classes[&oid], &survey.publication.operations);
    if !operations.contains(['u', 'd']) {
        return None;
    }
    let keyless_root = class.is_partitioned && !class.has_primary_key && class.grant.is_none();
    let (what, remedy) = match survey.without_identity(oid) {
        _ if keyless_root => (
            "It has no primary key, so its new partitions have no replica identity".to_owned(),
            "Give it a primary key.",
        ),
        None => return None,
        Some(leaf) => {
            let who = match class.is_partitioned {
                true => format!("Its partition {}", leaf.full_name()),
                false => "It".to_owned(),
            };
            match leaf.has_identity {
                true => (
                    format!(
                        "{who} has a generated column in its replica identity that is not published"
                    ),
                    "Give it a primary key without that column, and REPLICA IDENTITY DEFAULT.",
                ),
                false => (
                    format!("{who} has no replica identity"),
                    "Give it a primary key that is not deferrable, or REPLICA IDENTITY FULL.",
                ),
            }
        }
    };
    Some((what, remedy))
}

/// Sets replica identities, adds the chosen tables and takes out those that it would harm, as far as the settings
/// ask for that. Returns the tables that it has altered.
pub(super) async fn maintain(
    session: &mut Connection,
    settings: &Settings,
    options: &Options,
    survey: &Survey,
    failures: &mut Failures,
) -> Result<Vec<u32>> {
    let identities = parse_identities(settings.optional(IDENTITIES).unwrap_or_default())
        .expect("the setting was checked");
    let (name, is_managed) = (
        identifier(&options.publication),
        is_managed(settings, survey),
    );
    *failures = Failures {
        harmful: std::mem::take(&mut failures.harmful),
        ..Failures::default()
    };
    let mut altered = Vec::new();
    for (&oid, class) in &survey.classes {
        let is_chosen = is_chosen(options, class);
        let alter = |verb| format!("ALTER PUBLICATION {name} {verb} TABLE {};", class.only());
        let is_lacking = is_managed
            && is_chosen
            && class.is_logged
            && survey.is_publishable(class)
            && !survey.covers(oid);
        let identity = identities
            .iter()
            .find(|(it, ..)| is_chosen && it.is_match(&class.full_name()));
        if let Some((.., clause)) = identity.filter(|(_, code, _)| *code != class.identity) {
            // PostgreSQL checks the identity against all publications when it plans a delete.
            let sql = format!(
                "ALTER TABLE {table} REPLICA IDENTITY {clause}; {} EXPLAIN DELETE FROM {table}",
                if is_lacking && !class.is_partitioned {
                    alter("ADD")
                } else {
                    String::new()
                },
                table = class.only(),
            );
            if failures.set_identity(session, oid, &sql).await? {
                altered.push(oid);
                continue;
            }
        }
        let may_remove =
            is_managed && class.grant.is_some() && (is_chosen || survey.publication.is_own);
        let sql = match (is_lacking || may_remove).then(|| harm(survey, oid).is_some()) {
            Some(false) if is_lacking => alter("ADD"),
            Some(true) if may_remove => alter("DROP"),
            _ => continue,
        };
        match failures.attempt(session, &sql).await? {
            None => altered.push(oid),
            Some(failure) => drop(failures.members.insert(oid, explain(&failure))),
        }
    }
    Ok(altered)
}

impl Failures {
    /// Returns whether `sql` has succeeded.
    async fn set_identity(
        &mut self,
        session: &mut Connection,
        oid: u32,
        sql: &str,
    ) -> Result<bool> {
        let why = match self.harmful.get(&oid) {
            Some(why) => why.clone(),
            None => match self.attempt(session, sql).await? {
                None => return Ok(true),
                Some(failure) if matches!(failure.code(), "55000" | "42P10") => {
                    let why = format!("Updates and deletes would then fail. {failure}");
                    self.harmful.entry(oid).or_insert(why).clone()
                }
                Some(failure) => explain(&failure),
            },
        };
        self.identities.insert(oid, why);
        Ok(false)
    }

    /// Runs statements in one transaction, and returns the server's refusal.
    async fn attempt(&mut self, session: &mut Connection, sql: &str) -> Result<Option<Failure>> {
        let wait_ms = if self.lock_waits < LOCK_WAITS_MAX {
            LOCK_WAIT_MS
        } else {
            1
        };
        match session
            .query(&format!("SET LOCAL lock_timeout = {wait_ms}; {sql}"))
            .await
        {
            Ok(_) => Ok(None),
            Err(failure) if failure.code().is_empty() => Err(failure.into()),
            Err(failure) => {
                self.lock_waits += usize::from(failure.code() == "55P03");
                Ok(Some(failure))
            }
        }
    }

    /// Whether a lock was in the way, which can end without a change of the catalog.
    pub fn has_met_lock(&self) -> bool {
        self.lock_waits > 0
    }
}

fn explain(failure: &Failure) -> String {
    match failure.code() {
        "42501" => {
            format!("{failure} The role must be the OWNER of the table and of the publication.")
        }
        "55P03" => "Another session has locked the table. See pg_locks.".to_owned(),
        _ => failure.to_string(),
    }
}

pub(super) fn is_chosen(options: &Options, class: &Class) -> bool {
    options.reads(&class.schema, &class.name) || options.has_signals_in(&class.schema, &class.name)
}

/// Each pattern with its identity, as [`Class::identity`] has it and as SQL.
pub(super) fn parse_identities(list: &str) -> Result<Vec<(Regex, String, String)>, String> {
    let entry = |entry: &str| {
        let rule =
            "Each entry must be a pattern, a colon, and DEFAULT, FULL, NOTHING or INDEX name.";
        let (table, identity) = entry.rsplit_once(':').ok_or(rule)?;
        let (kind, index) = identity
            .trim()
            .split_once(' ')
            .unwrap_or((identity.trim(), ""));
        let (kind, index) = (kind.to_uppercase(), index.trim());
        let clause = match (&*kind, index.is_empty()) {
            ("DEFAULT" | "FULL" | "NOTHING", true) => kind.clone(),
            ("INDEX", false) => format!("USING INDEX {}", identifier(index)),
            _ => return Err(rule.to_owned()),
        };
        Ok((pattern(table)?, kind[..1].to_lowercase() + index, clause))
    };
    list.split_terminator(',').map(entry).collect()
}

/// A setting that does not fit the database, and why.
pub(super) async fn objection(
    session: &mut Connection,
    settings: &Settings,
    name: &str,
) -> Result<Option<(&'static str, String)>, Failure> {
    let Some(via_root) = publishes_via_root(session, name).await? else {
        return Ok(None);
    };
    let differs = settings.is_given(VIA_ROOT) && settings.boolean(VIA_ROOT) != via_root;
    let why = format!(
        "The publication {name} exists with publish_via_partition_root = {via_root}. Alter it, or remove this setting."
    );
    Ok(differs.then_some((VIA_ROOT, why)))
}

/// `None` if the publication does not exist.
async fn publishes_via_root(session: &mut Connection, name: &str) -> Result<Option<bool>, Failure> {
    let sql = format!(
        "SELECT pubviaroot FROM pg_publication WHERE pubname = {}",
        literal(name)
    );
    Ok(session.query(&sql).await?.pop().map(|it| it.is_true(0)))
}

pub(super) fn missing_in_trial(options: &Options) -> Error {
    Error::fatal(format_args!(
        "the snapshot has no more rows. A trial shows changes only if the publication {} exists, and does not create it",
        options.publication
    ))
}
