//! Finds out where the tables and columns of a source end up, by passing an example through both connectors.
//!
//! Each column of the example has a text of its own. A column of the copy that gets this text is its copy, whatever
//! the transforms have done to its name. A column whose text is lost or changed cannot be compared.

use std::collections::{BTreeMap, BTreeSet};

use client::{LeaderEpoch, TimestampMs, TimestampType};
use env::Env;
use text::pattern::Pattern;

use super::api::{Listed, Name, Place, Reading, Selection, Table};
use super::pair::{Pair, Part, Strategy};
use super::{Ends, Kind, Outcome};
use crate::pipeline::Failure;
use crate::{
    ConsumerRecord, ErrorKind, Event, Offset, Record, Result, SinkRecord, Str, TopicPartition,
    Value,
};

/// The name of an example table. No sink changes its letters.
const ANY_TABLE: &str = "zq7anytable";

/// Where the rows of one table go.
pub(super) struct Route {
    pub table: Listed,
    topic: Str,
    pub place: Place,
    /// The source's name of each column that arrives unchanged, and the copy's.
    columns: Vec<(String, String)>,
    /// Whether a row that the source deletes leaves the copy.
    follows_deletes: bool,
}

/// The routes to each table of the copy.
pub(super) type Routes = BTreeMap<Name, Vec<Route>>;

/// What the connectors do with all tables.
pub(super) struct Mapping {
    pub routes: Routes,
    /// The tables of either side that have no counterpart.
    pub others: Vec<Outcome>,
}

impl<E: Env> Ends<'_, E> {
    /// `wanted` names the source's tables. Without any, it also finds the leftover tables.
    pub async fn map(&mut self, wanted: &[String]) -> Result<Mapping> {
        // In this order, a table that is just being created is no leftover.
        let copies = self.replica.tables().await?;
        let tables = self.original.tables().await?;
        let wanted = BTreeSet::from_iter(wanted);
        let (mut routes, mut others) = (Routes::new(), Vec::new());
        for table in &tables {
            let is_named = wanted.contains(&table.name.to_string());
            let mut outcome = Outcome {
                tables: vec![table.name.to_string()],
                ..Outcome::default()
            };
            match &table.reading {
                Reading::LeftOut if !is_named => continue,
                Reading::LeftOut => outcome.note("The source's settings leave it out.".to_owned()),
                Reading::Unread(why) if self.is_awaited(&table.name).await? => {
                    outcome.error = Some(format!(
                        "the source does not read it, because {why}. Follow the advice in the source's status"
                    ));
                }
                Reading::Unread(why) | Reading::Unchosen(why) => {
                    outcome.note(format!("The source does not read it: {why}."))
                }
                Reading::Read => match self.route(table).await {
                    Ok(Some(route)) => {
                        let routes = routes.entry(route.place.table.clone()).or_default();
                        routes.push(route);
                        continue;
                    }
                    Ok(None) => outcome.note("The sink does not read its records.".to_owned()),
                    Err(error) if error.kind() == ErrorKind::Retriable => return Err(error),
                    Err(error) => outcome.error = Some(error.to_string()),
                },
            }
            others.extend((wanted.is_empty() || is_named).then_some(outcome));
        }
        if wanted.is_empty() {
            let unused = Vec::from_iter(copies.into_iter().filter(|it| !routes.contains_key(it)));
            for copy in self.leftovers(&tables, &unused).await? {
                let mut outcome = Outcome {
                    copy: Some(copy.to_string()),
                    ..Outcome::default()
                };
                outcome.add(Kind::LeftoverTable, Vec::new(), true);
                others.push(outcome);
            }
            for (name, why) in self.replica.omissions().await? {
                others.push(Outcome {
                    tables: vec![name.to_string()],
                    notes: vec![why],
                    ..Outcome::default()
                });
            }
        } else {
            let is_wanted = |it: &Route| wanted.contains(&it.table.name.to_string());
            routes.retain(|_, routes| routes.iter().any(is_wanted));
        }
        Ok(Mapping { routes, others })
    }

    /// Decides how to compare a table of the copy with the tables that go there.
    pub async fn pair(&mut self, copy: &Name, routes: &[Route]) -> Pair {
        let mut pair = Pair::new(copy, routes.iter().map(|it| &it.table.name));
        pair.topics = routes.iter().map(|it| it.topic.clone()).collect();
        pair.upserts = routes.iter().all(|it| it.place.upserts);
        pair.follows_deletes = routes.iter().all(|it| it.follows_deletes);
        if let Err(error) = self.select(&mut pair, routes).await {
            pair.fail(&error);
        }
        pair
    }

    async fn select(&mut self, pair: &mut Pair, routes: &[Route]) -> Result<()> {
        let mut forms = Vec::new();
        for route in routes {
            let form = self.original.rows().describe(&route.table.name).await?;
            pair.is_outdated |= form.is_none();
            forms.push(form.unwrap_or_default());
        }
        let found = self.replica.rows().describe(&pair.copy.selection.table);
        let copy = found.await?;
        let absent = Table::default();
        let (is_there, copy) = (copy.is_some(), copy.as_ref().unwrap_or(&absent));
        // For each column of the copy, the name that it has in each table of the source.
        let mut columns = BTreeMap::<&str, Vec<&str>>::new();
        for (own, copied) in routes.iter().flat_map(|it| &it.columns) {
            columns.entry(copied).or_default().push(own);
        }
        columns.retain(|_, own| own.len() == routes.len());
        let key = self.common_key(&forms, copy, &columns);
        let all = Vec::from_iter(columns.keys().copied());
        let has_fast_hash =
            copy.fast_hash.is_some() && forms.iter().all(|it| it.fast_hash == copy.fast_hash);
        for (at, (route, form)) in routes.iter().zip(&forms).enumerate() {
            let pairing = |copied: &&str| {
                let own = columns[copied][at];
                let other = kind(copy, copied).or_else(|| kind(form, own));
                (own.to_owned(), other.unwrap_or_default())
            };
            let selection = Selection {
                table: route.table.name.clone(),
                columns: all.iter().map(pairing).collect(),
                key: key.iter().map(pairing).collect(),
                has_fast_hash,
            };
            let is_left_out = |name: &&String| selection.columns.iter().all(|it| it.0 != **name);
            let left_out = Vec::from_iter(route.table.columns.iter().filter(is_left_out).cloned());
            if !left_out.is_empty() {
                pair.outcome.note(format!(
                    "These columns are not compared, because the connectors hide or change them: {}.",
                    left_out.join(", ")
                ));
            }
            let form = Some(form.clone());
            pair.sources.push(Part { selection, form });
        }
        if !is_there {
            return Ok(());
        }
        let pairing = |copied: &&str| {
            let other = kind(&forms[0], columns[copied][0]);
            ((*copied).to_owned(), other.unwrap_or_default())
        };
        pair.copy.form = Some(copy.clone());
        pair.copy.selection.columns = all.iter().map(pairing).collect();
        pair.copy.selection.key = key.iter().map(pairing).collect();
        pair.copy.selection.has_fast_hash = has_fast_hash;
        pair.strategy = match &pair.sources[..] {
            _ if key.is_empty() => Strategy::Hashes,
            [source] if source.order().is_some() && source.order() == pair.copy.order() => {
                Strategy::Ranges
            }
            _ => Strategy::Lookups,
        };
        if key.is_empty() && !forms[0].keys.is_empty() {
            let note = "Rows are named by their positions, because the copy has no unique index on the source's key.";
            pair.outcome.note(note.to_owned());
        }
        for column in &copy.columns {
            let written = routes
                .iter()
                .flat_map(|it| &it.place.values)
                .map(|it| &it.0);
            let namesakes = forms.iter().flat_map(|it| &it.columns).map(|it| &it.name);
            if written.chain(namesakes).all(|it| *it != column.name) {
                pair.outcome
                    .add(Kind::LeftoverColumn, vec![column.name.clone()], true);
            }
        }
        Ok(())
    }

    /// The copy's columns of the best key by which all tables can find their rows. It is empty if there is none.
    fn common_key<'a>(
        &mut self,
        forms: &[Table],
        copy: &Table,
        columns: &BTreeMap<&'a str, Vec<&str>>,
    ) -> Vec<&'a str> {
        let has_index = |table: &Table, key: &[&str]| {
            let key = BTreeSet::from_iter(key.iter().copied());
            (table.keys.iter()).any(|it| BTreeSet::from_iter(it.iter().map(String::as_str)) == key)
        };
        let mut fits = |key: &[&str], (at, form): (usize, &Table)| {
            let own = Vec::from_iter(key.iter().map(|it| columns[it][at]));
            let can_find = |(own, copied): (&&str, &&str)| {
                (kind(form, own).zip(kind(copy, copied))).is_some_and(|(own, copied)| {
                    self.original.rows().can_find(&own, &copied)
                        && self.replica.rows().can_find(&copied, &own)
                })
            };
            has_index(form, &own) && own.iter().zip(key).all(can_find)
        };
        let copied = |own: &String| Some(*columns.iter().find(|(_, it)| it[0] == own)?.0);
        let mut keys = (forms[0].keys.iter())
            .filter_map(|it| it.iter().map(copied).collect::<Option<Vec<_>>>());
        let key = keys
            .find(|key| has_index(copy, key) && forms.iter().enumerate().all(|it| fits(key, it)));
        key.unwrap_or_default()
    }

    async fn route(&mut self, table: &Listed) -> Result<Option<Route>> {
        let text = |at: usize| Value::from((7_000_000 + at).to_string());
        let mut values = Vec::from_iter((0..table.columns.len()).map(text));
        if self.transform(table, &values, false).is_err() {
            // A transform that converts a column can refuse its text, and passes a null on.
            let nulls = vec![Value::Null; values.len()];
            for (at, value) in values.iter_mut().enumerate() {
                let mut alone = nulls.clone();
                alone[at] = value.clone();
                if self.transform(table, &alone, false).is_err() {
                    *value = Value::Null;
                }
            }
        }
        let Some((topic, place)) = self.place(table, &values, false).await? else {
            return Ok(None);
        };
        if !self.is_subscribed(&topic) {
            return Ok(None);
        }
        let copied = |(own, value): (&String, &Value)| {
            let is_it =
                |it: &&(String, Value)| !value.is_null() && it.1.to_text() == value.to_text();
            Some((own.clone(), place.values.iter().find(is_it)?.0.clone()))
        };
        let columns = table.columns.iter().zip(&values).filter_map(copied);
        let columns = columns.collect();
        let deletion = self.place(table, &values, true).await;
        Ok(Some(Route {
            table: table.clone(),
            topic,
            place,
            columns,
            follows_deletes: self.original.reports_removals()
                && deletion.is_ok_and(|it| it.is_some_and(|(_, place)| place.deletes)),
        }))
    }

    /// The tables among `unused` that would get the rows of a table that the source no longer reads.
    async fn leftovers(&mut self, tables: &[Listed], unused: &[Name]) -> Result<BTreeSet<Name>> {
        let stored = self.replica.progress().await?.offsets;
        let written = BTreeSet::from_iter(stored.into_keys().map(|it| it.topic));
        let existing = BTreeSet::from_iter(tables.iter().map(|it| &it.name.table));
        let schemas = tables
            .iter()
            .map(|it| &it.name)
            .chain(unused)
            .map(|it| &it.schema);
        let mut leftovers = BTreeSet::new();
        for schema in BTreeSet::from_iter(schemas) {
            let name = |table: &str| Name {
                schema: schema.clone(),
                table: table.to_owned(),
            };
            let Some((_, pattern)) = self.copy_of(name(ANY_TABLE)).await? else {
                continue;
            };
            let Some((start, end)) = pattern.table.split_once(ANY_TABLE) else {
                continue;
            };
            for copy in unused.iter().filter(|it| it.schema == pattern.schema) {
                let table = copy.table.strip_prefix(start);
                if let Some(table) = table.and_then(|it| it.strip_suffix(end)).map(name)
                    && let Some((topic, found)) = self.copy_of(table.clone()).await?
                    && found == *copy
                    && self.is_subscribed(&topic)
                    && (written.contains(&topic) || !existing.contains(&table.table))
                {
                    leftovers.insert(found);
                }
            }
        }
        Ok(leftovers)
    }

    /// Whether the sink would copy a table with this name.
    async fn is_awaited(&mut self, name: &Name) -> Result<bool> {
        let copy = self.copy_of(name.clone()).await?;
        Ok(copy.is_some_and(|(topic, _)| self.is_subscribed(&topic)))
    }

    /// The topic and the copy that a table with this name would have.
    async fn copy_of(&mut self, name: Name) -> Result<Option<(Str, Name)>> {
        let table = Listed {
            name,
            reading: Reading::Read,
            columns: vec!["id".to_owned()],
            key: vec![0],
        };
        match self.place(&table, &[Value::from("1")], false).await {
            Err(error) if error.kind() == ErrorKind::Retriable => Err(error),
            placed => Ok(placed.ok().flatten().map(|(topic, it)| (topic, it.table))),
        }
    }

    async fn place(
        &mut self,
        table: &Listed,
        values: &[Value],
        is_deleted: bool,
    ) -> Result<Option<(Str, Place)>> {
        let Some(record) = self.transform(table, values, is_deleted)? else {
            return Ok(None);
        };
        let place = self.replica.place(&record).await;
        // An example of a topic that the sink does not read need not suit the sink.
        let topic = record.original.at.topic.clone();
        match place {
            Err(_) if !self.is_subscribed(&topic) => Ok(None),
            place => Ok(place?.map(|it| (topic, it))),
        }
    }

    /// The converters are left out, because they could register the example's schema.
    fn transform(
        &mut self,
        table: &Listed,
        values: &[Value],
        is_deleted: bool,
    ) -> Result<Option<SinkRecord>> {
        let refused = |it: Failure| {
            it.error
                .context("a transform refuses an example of its rows")
        };
        let example = self.original.example(table, values, is_deleted);
        let Some(record) = self.source.pipeline.transform(example).map_err(refused)? else {
            return Ok(None);
        };
        let original = ConsumerRecord {
            at: TopicPartition::new(record.topic.clone(), 0),
            offset: Offset(0),
            timestamp: TimestampMs(0),
            timestamp_type: TimestampType::CreateTime,
            leader_epoch: LeaderEpoch(0),
            key: None,
            value: None,
            headers: Vec::new(),
        };
        let record = Record {
            partition: Some(0),
            offset: Some(0),
            timestamp: Some(0),
            ..record
        };
        let is_subscribed = self.is_subscribed(&original.at.topic);
        match self.deliver(record, original) {
            Err(_) if !is_subscribed => Ok(None),
            record => record.map_err(refused),
        }
    }

    /// A decoded record as the sink gets it.
    pub fn deliver(
        &mut self,
        record: Record,
        original: ConsumerRecord,
    ) -> Result<Option<SinkRecord>, Failure> {
        let event = Event::of(&record, &original);
        let record = self.sink.pipeline.transform(record)?;
        Ok(record.map(|record| SinkRecord {
            record,
            original,
            event,
        }))
    }

    fn is_subscribed(&self, topic: &str) -> bool {
        let settings = self.sink.context.settings();
        let pattern = settings
            .optional("topics.regex")
            .filter(|it| !it.is_empty());
        match pattern.map(Pattern::new) {
            Some(pattern) => pattern.is_ok_and(|it| it.matches(topic)),
            None => settings.list("topics").contains(&topic),
        }
    }
}

fn kind(table: &Table, name: &str) -> Option<String> {
    let column = table.columns.iter().find(|it| it.name == name);
    column.map(|it| it.kind.clone())
}
