//! Surveys the catalog whenever it can have changed, and keeps the ledger and the status up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use connect::{Env, Error, Result, Trouble};
use env::Mono;

use super::drift::{self, Probes};
use super::ledger::{Ledger, Want};
use super::publication::Failures;
use super::survey::{Place, Survey};
use super::visibility::{self, Visibility};
use super::{Task, publication, shortfalls};
use crate::pgoutput::Lsn;
use crate::wire::{Connection, Row};

/// The pause after a survey is at least this long, and [`PAUSE_FACTOR`] times as long as the survey.
const PAUSE_MIN: Duration = Duration::from_millis(1500);
const PAUSE_FACTOR: u32 = 30;
/// The pause if no transaction has ended. Only a failure that has passed can be new then.
const PAUSE_IDLE: Duration = Duration::from_secs(30);
/// The rows among which a probe looks for an old one.
const PROBED_ROWS: u32 = 10_000;

#[derive(Default)]
pub(super) struct Watch {
    /// What the last survey has seen.
    pub visibility: Visibility,
    /// The names that it has seen.
    pub places: BTreeMap<u32, Place>,
    /// The partitioned tables that have got other names. PostgreSQL does not describe them again in the stream.
    pub renamed_roots: Vec<u32>,
    /// Whether the next tick takes a survey, however recent the last one is.
    pub is_due: bool,
    surveyed_at: Option<(Mono, Lsn)>,
    pause: Duration,
    /// For each table, the end of the WAL at the survey that has found its last change.
    changed_at: BTreeMap<u32, Lsn>,
    /// For each suspect table, a position before which its truncation has committed. It is set a tick later,
    /// because an asynchronous commit is visible before it is flushed.
    suspects: BTreeMap<u32, Option<Lsn>>,
    /// The keys of the troubles that the last survey has raised.
    raised: BTreeSet<String>,
    failures: Failures,
}

impl Watch {
    /// The position that the stream must pass before the table is copied. Its older changes can have other values.
    pub fn changed_at(&self, oid: u32) -> Lsn {
        self.changed_at.get(&oid).copied().unwrap_or_default()
    }

    /// Runs about once a second, with the server's present state.
    pub async fn tick<E: Env>(
        &mut self,
        task: &mut Task<E>,
        session: &mut Connection,
        visibility: &Visibility,
        wal_end: Lsn,
    ) -> Result<()> {
        let position = task.offset.position.0;
        let suspects = task.ledger.select(|it| it.is_suspect);
        self.suspects.retain(|oid, _| suspects.contains(oid));
        for oid in suspects {
            match self.suspects.get_mut(&oid) {
                None => drop(self.suspects.insert(oid, None)),
                Some(end) => {
                    if position >= *end.get_or_insert(wal_end) {
                        task.ledger
                            .edit(oid, |it| drift::confirm_suspicion(it, &task.options));
                    }
                }
            }
        }
        if task.offset.deferred.is_none() {
            for oid in task.ledger.select(|it| {
                it.copying.is_none()
                    && it
                        .covered
                        .as_ref()
                        .is_some_and(|(_, end)| position.0 > *end)
            }) {
                task.ledger.edit(oid, |it| it.covered = None);
            }
        }
        drift::compare_topics(&mut task.ledger, &task.options);
        if task.offset.deferred.is_none()
            && task.offset.snapshot.is_none()
            && self.surveyed_at.is_some_and(|(_, end)| position >= end)
        {
            drift::forget_gone(&mut task.ledger);
        }
        let pause = if *visibility == self.visibility && !self.failures.has_met_lock() {
            self.pause.max(PAUSE_IDLE)
        } else {
            self.pause
        };
        if self.is_due
            || self
                .surveyed_at
                .is_none_or(|(at, _)| task.now().since(at) >= pause)
        {
            self.survey(task, session, false).await?;
        }
        Ok(())
    }

    /// Maintains the publication, and compares the catalog with the ledger.
    pub async fn survey<E: Env>(
        &mut self,
        task: &mut Task<E>,
        session: &mut Connection,
        is_start: bool,
    ) -> Result<()> {
        let (survey, added) = self.maintain(task, session).await?;
        if task.offset.newest_table.is_none() && task.ledger.iter().next().is_none() {
            // An offset without a ledger says nothing about the tables, except for those that were just added.
            drift::adopt(&mut task.ledger, &mut task.offset, &task.options, &survey);
            for oid in added
                .into_iter()
                .filter(|it| survey.tables.contains_key(it))
            {
                task.ledger.edit(oid, |entry| {
                    let want = Want::ordered("It has joined the publication.", None);
                    entry.wanted = task.options.copies(&entry.name).then_some(want);
                });
            }
        }
        let probes = probe(session, &task.ledger, &survey, task.offset.surveyed_xid).await?;
        let changed = drift::reconcile(
            &mut task.ledger,
            &mut task.offset,
            &task.options,
            &survey,
            &probes,
        );
        let changed = if is_start {
            task.ledger.select(|_| true)
        } else {
            changed
        };
        self.changed_at
            .retain(|oid, _| survey.tables.contains_key(oid));
        for oid in changed {
            self.changed_at.insert(oid, survey.wal_end);
            self.suspects.remove(&oid);
        }
        self.report(task, &survey)
    }

    /// Returns a survey after the publication was altered as the settings ask, and the tables that have joined it.
    pub async fn maintain<E: Env>(
        &mut self,
        task: &Task<E>,
        session: &mut Connection,
    ) -> Result<(Survey, Vec<u32>)> {
        let start = task.now();
        let before = take(task, session).await?;
        self.pause = PAUSE_MIN.max(task.now().since(start) * PAUSE_FACTOR);
        if task.only_reads() {
            return Ok((before, Vec::new()));
        }
        if before.publication.oid == 0 {
            return Err(publication::lost(&task.options));
        }
        let settings = task.context.settings();
        let mut altered = publication::maintain(
            session,
            settings,
            &task.options,
            &before,
            &mut self.failures,
        )
        .await?;
        if altered.is_empty() {
            return Ok((before, altered));
        }
        altered.retain(|it| !before.tables.contains_key(it));
        Ok((take(task, session).await?, altered))
    }

    /// Shows what is wrong at present, and ends the troubles that have passed.
    pub fn report<E: Env>(&mut self, task: &mut Task<E>, survey: &Survey) -> Result<()> {
        self.visibility = survey.visibility.clone();
        self.surveyed_at = Some((task.now(), survey.wal_end));
        self.is_due = false;
        let places = survey.classes.iter().map(|(oid, it)| (*oid, it.place()));
        let earlier = std::mem::replace(&mut self.places, places.collect());
        let renamed = (self.places.iter())
            .filter(|(oid, it)| it.is_partitioned && earlier.get(oid) != Some(it));
        self.renamed_roots.extend(renamed.map(|(oid, _)| *oid));
        if task.context.is_trial() {
            return Ok(());
        }
        let mut troubles = shortfalls::find(
            task.context.settings(),
            &task.options,
            survey,
            &self.failures,
        );
        if task
            .context
            .settings()
            .string("guardrail.collections.limit.action")
            == "fail"
            && let Some(trouble) = troubles
                .iter()
                .find(|it| it.subject == shortfalls::GUARDRAIL)
        {
            return Err(Error::fatal(trouble));
        }
        for pair in drift::compare_topics(&mut task.ledger, &task.options) {
            let [first, second] = <[u32; 2]>::from(pair)
                .map(|it| task.ledger.get(it).expect("the pair is from the ledger"));
            troubles.push(Trouble::warning(
                &second.name,
                format_args!("It shares the topic {} with {}, so their rows can overwrite each other.", first.topic, first.name),
                "Rename or exclude one of them, or set topic.naming.strategy=io.debezium.schema.SchemaUnicodeTopicNamingStrategy.",
            ));
        }
        let earlier = std::mem::take(&mut self.raised);
        for trouble in troubles {
            let key = format!("survey {trouble}");
            task.context.raise(&key, trouble);
            self.raised.insert(key);
        }
        earlier
            .difference(&self.raised)
            .for_each(|it| task.context.resolve(it));
        Ok(())
    }
}

/// A survey of the present.
pub(super) async fn take<E: Env>(task: &Task<E>, session: &mut Connection) -> Result<Survey> {
    let visibility = visibility::begin(session).await?.visibility;
    let survey = task.survey(session).await?;
    session.query("COMMIT").await?;
    Ok(Survey {
        visibility,
        ..survey
    })
}

/// Looks into the leaves that have new files or are newly attached. `VACUUM FULL` and `CLUSTER` keep the ids of the
/// transactions in the rows, and `TRUNCATE` and `SET LOGGED` leave none from before the last survey.
async fn probe(
    session: &mut Connection,
    ledger: &Ledger,
    survey: &Survey,
    surveyed_xid: Option<u32>,
) -> Result<Probes> {
    let mut probes = Probes::default();
    for (root, table) in &survey.tables {
        let Some(entry) = ledger.get(*root) else {
            continue;
        };
        for (&oid, leaf) in &table.shape.leaves {
            match entry.shape.leaves.get(&oid) {
                Some(old) if old.file == leaf.file => continue,
                None if survey.is_born_in(oid, *root) => continue,
                _ => {}
            }
            let sql = format!(
                "SELECT pg_relation_size(oid) = 0, pg_get_partition_constraintdef(oid), reltuples = 0 FROM pg_class WHERE oid = {oid}"
            );
            let Some(row) = attempt(session, &sql).await? else {
                continue;
            };
            probes.empty.extend(row.is_true(0).then_some(oid));
            probes
                .vacuumed
                .extend((row.is_true(0) && row.is_true(2)).then_some(oid));
            probes
                .bounds
                .extend(row.optional(1).map(|it| (oid, it.to_owned())));
            let Some(xid) = surveyed_xid.filter(|_| entry.shape.leaves.contains_key(&oid)) else {
                continue;
            };
            // The role may have the privilege only for the partitioned table.
            let sql = format!(
                "SELECT FROM (SELECT xmin FROM {} WHERE tableoid = {oid} AND ({}) LIMIT {PROBED_ROWS}) probed \
                 WHERE age(xmin) NOT BETWEEN 0 AND age('{xid}'::xid) LIMIT 1",
                survey.classes[root].only(),
                row.optional(1).unwrap_or("true"),
            );
            probes
                .intact
                .extend(attempt(session, &sql).await?.map(|_| oid));
        }
    }
    Ok(probes)
}

/// The row of a query, or `None` if a lock, a privilege or a newer change of the table prevents it. A migration
/// waits for the query, so it has less than a second.
async fn attempt(session: &mut Connection, sql: &str) -> Result<Option<Row>> {
    match session
        .query(&format!("SET LOCAL statement_timeout = '900ms'; {sql}"))
        .await
    {
        Ok(mut rows) => Ok(rows.pop()),
        Err(failure) if failure.code().is_empty() => Err(failure.into()),
        Err(_) => Ok(None),
    }
}
