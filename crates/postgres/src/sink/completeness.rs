//! Knows whether each copy has the beginning of its table, and everything since. [`super::recovery`] acts if not.
//!
//! A copy is a table that the sink keeps with upserts from change events. It is incomplete if its topic has a gap, if
//! somebody else has dropped or emptied it, or if a change needs a row that it lacks. The registry then has a [`Need`],
//! the source is asked for a snapshot, and the need ends where that snapshot begins.

use connect::{Assignment, Env, Error, EventKind, Gap, GapCause, Result, SinkRecord, Trouble};

use super::change::{Intent, Operation};
use super::registry::{Entry, Need, REGISTRY_TABLE};
use super::settings::{InsertMode, TABLE_NAME};
use super::table::Table;
use super::{PostgresSink, needs};
use crate::source;
use crate::wire::{identifier, literal};

const NO_SOURCE: &str = "The copy would be incomplete, and these workers have no source that repeats this table's snapshot. \
    Empty the copy, and let its source take a new snapshot. Then, or to go on with the copy as it is";

/// What has become of a table since the sink has written to it.
#[derive(Debug, PartialEq, Eq)]
enum Fate {
    Same,
    /// It has other files, after a truncation or a rewrite.
    Moved,
    /// It was restored together with the registry.
    Restored,
    /// It is missing, or another table has its name.
    Lost,
}

impl<E: Env> PostgresSink<E> {
    /// Reads the registry, and follows what has changed while no task ran.
    pub(super) async fn take_stock(&mut self, assignment: &Assignment) -> Result<()> {
        self.registry.load(&mut self.session, None).await?;
        let (registry, requests) = (&self.registry, self.context.snapshot_requests());
        let mut sql = String::new();
        for (name, topic) in &registry.topics {
            // The workers have lost the request.
            if topic.asked > requests.get(name).copied() {
                sql += &registry.set_topic(name, &[("asked", "NULL")]);
            }
            let id = assignment.topic(name).and_then(|it| it.id.as_deref());
            for entry in &topic.entries {
                if let Some(id) = id.filter(|it| entry.topic_id.as_deref() != Some(it)) {
                    sql += &registry.update(
                        name,
                        &entry.target,
                        &format!("topic_id = {}", literal(id)),
                    );
                    // A user has set the offsets, but cannot know what the old topic had behind them.
                    if entry.is_copy && entry.topic_id.is_some() && self.can_ask(name) {
                        sql += &registry.set_need(name, Some(Need::Replacement));
                    }
                }
                let source = entry.source.each_ref().map(String::as_str);
                if let Ok(now) = self
                    .options
                    .naming
                    .table(&Intent::of_table(&entry.route, source))
                    && now.quoted != entry.target
                {
                    sql += &format!(
                        "UPDATE {} SET target = {}, is_written = false WHERE {} AND (route, source) = ({}, {});",
                        registry.table,
                        literal(&now.quoted),
                        registry.rows_of(name),
                        literal(&entry.route),
                        literal(&connect::Json::from_iter(source).to_string()),
                    );
                }
            }
        }
        self.session.query(&sql).await?;
        self.inspect(None).await
    }

    /// Reads the registry again, for one topic or for all, and looks for copies that somebody has dropped or emptied.
    pub(super) async fn inspect(&mut self, only: Option<&str>) -> Result<()> {
        self.registry.load(&mut self.session, only).await?;
        let mut changed = Vec::new();
        for (name, topic) in &self.registry.topics {
            let entries = topic
                .entries
                .iter()
                .filter(|_| only.is_none_or(|it| it == name));
            let entries = entries.filter(|it| it.is_copy && it.mark != it.found);
            changed.extend(entries.map(|it| (name.clone(), it.clone())));
        }
        for (topic, entry) in changed {
            let is_lost = match fate(entry.mark.as_deref(), entry.found.as_deref()) {
                Fate::Same => false,
                Fate::Moved => !self.has_kept_rows(&entry.target).await?,
                Fate::Restored => !self.has_rows(&entry.target).await?,
                Fate::Lost => true,
            };
            if is_lost {
                return Err(self.read_again(&topic, &entry).await?);
            }
            let mark = entry.found.as_deref().map_or("NULL".to_owned(), literal);
            let sql = self
                .registry
                .update(&topic, &entry.target, &format!("mark = {mark}"));
            self.change_registry(&topic, &sql).await?;
        }
        Ok(())
    }

    /// Runs statements in one transaction, and reads the topic's rows again.
    pub(super) async fn change_registry(&mut self, topic: &str, sql: &str) -> Result<()> {
        self.session.query(sql).await?;
        self.registry.load(&mut self.session, Some(topic)).await?;
        Ok(())
    }

    pub(super) async fn has_rows(&mut self, target: &str) -> Result<bool> {
        self.has_row_that(target, "true").await
    }

    /// Whether a table with new files still has its rows. `VACUUM FULL` keeps their transactions, and a rewrite alters a
    /// column. The rows that were loaded behind a truncation are no older than the files.
    async fn has_kept_rows(&mut self, target: &str) -> Result<bool> {
        let is_kept = format!(
            "(SELECT relkind <> 'r' OR age(stored.xmin) NOT BETWEEN 0 AND age(c.xmin) \
               OR EXISTS (SELECT FROM pg_attribute a WHERE attrelid = c.oid AND attnum > 0 AND a.xmin = c.xmin) \
             FROM pg_class c WHERE c.oid = to_regclass({}))",
            literal(target)
        );
        self.has_row_that(target, &is_kept).await
    }

    /// Whether the table has a first row, and that meets `condition`.
    async fn has_row_that(&mut self, target: &str, condition: &str) -> Result<bool> {
        let table = Table::read(&mut self.session, target).await?;
        if !table.exists {
            return Ok(false);
        }
        let sql = format!(
            "SELECT {condition} FROM {}{target} AS stored LIMIT 1",
            table.only()
        );
        let rows = self.session.query(&sql).await;
        let rows = rows.map_err(|it| needs(it, format_args!("needs SELECT on {target}")))?;
        Ok(rows.first().is_some_and(|it| it.is_true(0)))
    }

    pub(super) fn can_ask(&self, topic: &str) -> bool {
        self.registry.lack.is_none() && self.context.snapshot_source(topic).is_some()
    }

    /// Whether the tables of a topic are copies, as far as that is known without a record.
    fn has_copies(&self, topic: &str) -> bool {
        self.options.keeps_rows()
            && (self.registry.topics[topic]
                .entries
                .iter()
                .any(|it| it.is_copy)
                || self.context.snapshot_source(topic).is_some())
    }

    /// Notes that the record's topic fills `target`. Returns whether that is a copy.
    pub(super) async fn register(
        &mut self,
        intent: &Intent<'_>,
        record: &SinkRecord,
        target: &str,
    ) -> Result<bool> {
        let (topic, event) = (intent.original_topic, &record.event);
        let is_event = event.kind != EventKind::Plain || event.begin.is_some();
        let is_copy = is_event && self.options.keeps_rows() || self.has_copies(topic);
        let is_own = |it: &Entry| {
            it.route == intent.topic && it.source == intent.source && it.is_copy >= is_copy
        };
        // A tombstone has no source.
        let is_anonymous = intent.operation == Operation::Delete && intent.source == [""; 4];
        if is_anonymous || self.registry.entries(topic, target).any(is_own) {
            return Ok(is_copy);
        }
        self.refuse_own_source(intent, target).await?;
        self.registry.load(&mut self.session, Some(topic)).await?;
        let known = &self.registry.topics[topic];
        let is_under_way = known.entries.is_empty()
            && known.need.is_none()
            && !known.is_accepted
            && self.offsets.has_stored(&record.original.at);
        let is_new_copy =
            is_copy && !is_under_way && self.registry.entries(topic, target).next().is_none();
        // A router has sent the table's earlier rows elsewhere.
        let is_rerouted = is_new_copy
            && event.begin.is_none()
            && (known.entries.iter()).any(|it| it.is_written && it.source == intent.source);
        let (need, is_accepted) = (known.need, known.is_accepted);
        let is_inherited =
            is_new_copy && !is_accepted && self.inherits_rows(intent, target).await?;
        let entry = Entry {
            route: intent.topic.to_owned(),
            source: intent.source.map(str::to_owned),
            target: target.to_owned(),
            is_copy,
            is_written: is_under_way || is_inherited,
            topic_id: self.facts[topic].id.clone(),
            ..Entry::default()
        };
        let mut sql = self.registry.add(topic, &entry);
        if is_rerouted {
            sql += &self.note_new_route(topic, target, need);
        } else if is_inherited && need == Some(Need::Rows) {
            // The snapshot that was asked for serves this need too.
            let word = literal(Need::Replacement.word());
            sql += &self.registry.set_topic(topic, &[("needs", &word)]);
        }
        self.change_registry(topic, &sql).await?;
        let is_missing = self
            .registry
            .entries(topic, target)
            .all(|it| it.found.is_none());
        // The offset comes from a sink that had no registry, and its table is gone.
        if is_copy
            && is_under_way
            && is_missing
            && event.begin.is_none()
            && !self.options.starts_at_end
        {
            return Err(self.read_again(topic, &entry).await?);
        }
        if let Some(grant) = self.registry.lack.as_ref().filter(|_| is_copy) {
            let cause = "The role cannot use this table, so the sink stops where it could ask for a snapshot, and does not notice \
                         a copy that is emptied while it does not run.";
            let trouble = Trouble::warning(
                REGISTRY_TABLE,
                cause,
                format!("Run this, and restart the task: {grant}"),
            );
            self.context.raise(REGISTRY_TABLE, trouble);
        }
        Ok(is_copy)
    }

    /// A sink with its source's host would overwrite the application's rows with older ones, without end. A copy can have
    /// the source's names and even its publication, but not its slot.
    async fn refuse_own_source(&mut self, intent: &Intent<'_>, target: &str) -> Result<()> {
        let [schema, table, database, prefix] = intent.source;
        if target != format!("{}.{}", identifier(schema), identifier(table)) {
            return Ok(());
        }
        let sql = format!(
            "SELECT FROM pg_replication_slots WHERE database = current_database() AND (database, slot_name) = ({}, {})",
            literal(database),
            literal(&source::default_name(prefix))
        );
        match self.session.query(&sql).await?.is_empty() {
            true => Ok(()),
            false => Err(Error::fatal(format_args!(
                "{target} is the table from which these events come, because its database has the source's slot. Change the \
                 sink's database or {TABLE_NAME}. If this server is a clone, drop the slot in it"
            ))),
        }
    }

    /// The statement that gets a snapshot for a table to which a router has turned. A router that follows the time does
    /// that on purpose, so it is no reason to stop.
    fn note_new_route(&self, topic: &str, target: &str, need: Option<Need>) -> String {
        if self.can_ask(topic) {
            return self.registry.set_need(topic, need.max(Some(Need::Rows)));
        }
        let cause = "Earlier rows of its topic have gone to another table, and the sink cannot ask for a snapshot.";
        let remedy = "If this table shall have all rows, truncate it, so that the sink reads the topic again.";
        (self.context).raise(
            format!("route of {topic}"),
            Trouble::loss(target, cause, remedy),
        );
        String::new()
    }

    /// Whether a new copy has rows that a connector with another name has taken from the same topic. The sink replaces
    /// those. It does not know where any other rows come from, so it only warns of them.
    async fn inherits_rows(&mut self, intent: &Intent<'_>, target: &str) -> Result<bool> {
        // Each writer is in the registry before its first row is in the table.
        if !self.follows_deletes() || self.options.starts_at_end || !self.has_rows(target).await? {
            return Ok(false);
        }
        let writers = self.registry.writers(&mut self.session, target).await?;
        if writers.is_empty() {
            let cause = "This table had rows before the sink wrote to it. So it can have rows that its source has deleted, \
                         and without a key it can have rows twice.";
            let remedy = "Find such rows with ottla-connect verify, or truncate the table, so that the sink fills it again.";
            (self.context).raise(
                format!("surplus in {target}"),
                Trouble::loss(target, cause, remedy),
            );
        }
        Ok(writers
            .iter()
            .any(|it| !it.is_own && it.topic == intent.original_topic))
    }

    /// A fixed name merges topics on purpose. A placeholder suggests that each should have its own table.
    pub(super) async fn warn_of_sharing(&mut self, target: &str) -> Result<()> {
        if self.options.mode == InsertMode::Insert || self.options.naming.format.is_fixed() {
            return Ok(());
        }
        let mut writers = self.registry.writers(&mut self.session, target).await?;
        writers.retain(|it| it.is_own);
        if let [one, .., other] = &writers[..]
            && one.route != other.route
        {
            let cause = format!(
                "The topics {} and {} both go to this table, so rows with equal keys replace each other.",
                one.route, other.route
            );
            let remedy = format!(
                "Change {TABLE_NAME}, or give them one name with the transform RegexRouter if they belong together. \
                 If one is not in use, delete its row from {REGISTRY_TABLE}, and restart the task."
            );
            (self.context).raise(
                format!("writers of {target}"),
                Trouble::warning(target, cause, remedy),
            );
        }
        Ok(())
    }

    /// A copy goes on behind a gap only if it will get a snapshot.
    pub(super) async fn pass(&mut self, gap: &Gap) -> Result<()> {
        let topic = gap.at.topic.as_str();
        let is_late = gap.cause == GapCause::LateStart;
        let known = &self.registry.topics[topic];
        let need = match (gap.cause, self.has_copies(topic)) {
            // The table of offsets has the ids of the topics, and has been compared.
            (GapCause::Replaced, _) => return Ok(()),
            (_, false) => {
                gap.stop_at_loss()?;
                (is_late && self.options.keeps_rows()).then_some(Need::Unknown)
            }
            _ if !self.can_ask(topic) => return Err(gap.stop(self.why_not_asked())),
            _ if is_late && !known.entries.iter().any(|it| it.is_written) => Some(Need::Rows),
            _ => Some(Need::Replacement),
        };
        let need = need.max(known.need);
        if self.is_divided(topic) && need > Some(Need::Unknown) {
            return Err(self
                .restart(topic, need == Some(Need::Replacement), gap)
                .await?);
        }
        let note = need.map_or(String::new(), |_| self.registry.set_need(topic, need));
        self.offsets
            .commit(&mut self.session, &gap.at, gap.next, &note)
            .await?;
        self.registry.load(&mut self.session, Some(topic)).await?;
        Ok(())
    }

    /// The first record behind a late start shows whether the beginning is needed.
    pub(super) async fn judge_late_start(
        &mut self,
        intent: &Intent<'_>,
        record: &SinkRecord,
    ) -> Result<()> {
        let topic = intent.original_topic;
        let is_copy = record.event.kind != EventKind::Plain || self.has_copies(topic);
        let need = match is_copy {
            false if intent.operation == Operation::Delete => return Ok(()),
            true if self.can_ask(topic) => Some(Need::Rows),
            true if !self.registry.topics[topic].is_accepted => {
                let gap = Gap::late_start(record.original.at.clone(), record.original.offset);
                return Err(gap.stop(self.why_not_asked()));
            }
            _ => None,
        };
        self.change_registry(topic, &self.registry.set_need(topic, need))
            .await
    }

    fn why_not_asked(&self) -> String {
        match &self.registry.lack {
            Some(grant) => format!(
                "The copy would be incomplete. So that the sink can ask for a new snapshot, run: {grant}. To go on with the copy as it is"
            ),
            None => NO_SOURCE.to_owned(),
        }
    }

    /// Asks for the snapshots that are needed, and shows what is missing.
    pub(super) async fn follow_needs(&mut self) -> Result<()> {
        let unasked = self
            .registry
            .topics
            .iter()
            .filter(|(_, it)| it.need > Some(Need::Unknown) && it.asked.is_none());
        for name in Vec::from_iter(unasked.map(|(name, _)| name.clone())) {
            let topic = &self.registry.topics[&name];
            if !self.can_ask(&name) && topic.is_accepted {
                self.change_registry(&name, &self.registry.set_need(&name, None))
                    .await?;
            } else if !self.can_ask(&name) {
                return Err(Error::fatal(format_args!(
                    "topic {name}: {NO_SOURCE}, stop the connector, send the response of GET /connectors/NAME/offsets to \
                     PATCH /connectors/NAME/offsets, and resume it."
                )));
            } else if self.is_divided(&name) && topic.need == Some(Need::Replacement) {
                return Err(self
                    .restart(&name, true, format!("The topic {name} is another one."))
                    .await?);
            } else {
                let number = self.context.request_snapshot(&name).await?.to_string();
                self.change_registry(
                    &name,
                    &self.registry.set_topic(&name, &[("asked", &number)]),
                )
                .await?;
            }
        }
        self.report_needs();
        Ok(())
    }

    fn report_needs(&self) {
        for (name, topic) in &self.registry.topics {
            let key = format!("snapshot of {name}");
            if topic.need > Some(Need::Unknown) {
                let cause = "The copy is incomplete, because the topic no longer has all that it needs. \
                             The sink has asked the source for a new snapshot.";
                let remedy = "This warning ends when that snapshot begins. If it stays, look at the source's status.";
                self.context
                    .raise(key, Trouble::warning(name, cause, remedy));
            } else {
                self.context.resolve(&key);
            }
            for entry in &topic.entries {
                let key = format!("displaced rows of {}", entry.target);
                if entry.displaced > 0 {
                    let cause = "Rows are missing, because newer rows conflict with them in a unique index or an exclusion constraint. \
                                 They return with their next change.";
                    let remedy = "If this warning stays after the sink has caught up, the source's table lacks that index. \
                                  Then drop the index and truncate this table, so that the sink fills it again.";
                    self.context
                        .raise(key, Trouble::warning(&entry.target, cause, remedy));
                } else {
                    self.context.resolve(&key);
                }
            }
        }
    }
}

/// See [`Registry::mark`](super::registry::Registry::mark).
fn fate(mark: Option<&str>, found: Option<&str>) -> Fate {
    let (old, new) = match (mark, found) {
        (None, _) => return Fate::Same,
        (_, None) => return Fate::Lost,
        (Some(old), Some(new)) => (old.split('/'), new.split('/')),
    };
    match old.zip(new).position(|(old, new)| old != new) {
        None => Fate::Same,
        Some(0) => Fate::Restored,
        Some(1) => Fate::Lost,
        Some(_) => Fate::Moved,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_table_is_no_loss_if_the_registry_is_new_too() {
        let found = [
            Some("1/2/3"),
            Some("1/2/9"),
            Some("1/8/9"),
            Some("7/8/9"),
            None,
        ];
        let fates = [
            Fate::Same,
            Fate::Moved,
            Fate::Lost,
            Fate::Restored,
            Fate::Lost,
        ];
        assert_eq!(found.map(|it| fate(Some("1/2/3"), it)), fates);
        assert_eq!(fate(None, Some("1/2/3")), Fate::Same);
    }
}
