//! The position of the source, and its JSON in the offsets topic.

use connect::{Error, Json, Result};
use serde::{Deserialize, Serialize};

use super::history::History;
use crate::pgoutput::Lsn;

/// All transactions that commit before the LSN are done, and so are that many changes of the one that commits
/// there. The LSN of a change would not do, because transactions overlap in the WAL. The count includes changes
/// that get no event, so it does not depend on the filters.
pub(super) type Position = (Lsn, u64);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Offset {
    pub position: Position,
    /// It is there while a table is copied.
    pub snapshot: Option<Progress>,
    /// The position of the tables whose changes are deferred, if it is behind that of the others. See [`super::repeat`].
    pub deferred: Option<Position>,
    /// The server to which the position belongs. Without it, the next one is accepted.
    pub history: Option<History>,
    /// The position and the time of the newest commit that was read. It tells two futures of one disk apart.
    pub last_commit: Option<(Lsn, i64)>,
    /// The stream has shown no commit from here to the position. A server that has one there was restored.
    pub quiet_from: Option<Lsn>,
    /// Why the position may not belong to the server. The task fails until an operator removes it.
    pub doubt: Option<String>,
    /// The highest OID of a table at the last survey.
    pub newest_table: Option<u32>,
    /// The version of the publication at the last survey.
    pub publication: Option<String>,
    /// The oldest transaction that was running at the last survey.
    pub surveyed_xid: Option<u32>,
}

/// The key of a row. Each column has its name, its type and its value.
pub(super) type Key = Vec<(String, u32, String)>;

/// How far the snapshot of a table is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub table: u32,
    /// The rows up to this key are done. Without one, a new task begins with the first row.
    pub key: Key,
}

/// Java's offsets have no nested values.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Flat {
    commit_lsn: u64,
    index: u64,
    snapshot_table: Option<u32>,
    snapshot_key: Option<String>,
    /// A [`Progress`] or null, and the deferred position.
    repeat: Option<String>,
    system: Option<String>,
    timeline: Option<u32>,
    timeline_start: Option<u64>,
    last_commit_lsn: Option<u64>,
    last_commit_us: Option<i64>,
    quiet_from: Option<u64>,
    /// It differs from `commit_lsn` if an operator has moved the position.
    quiet_to: Option<u64>,
    doubt: Option<String>,
    newest_table: Option<u32>,
    publication: Option<String>,
    surveyed_xid: Option<u32>,
}

impl Offset {
    pub fn parse(json: &Json) -> Result<Offset> {
        let parse = || -> serde_json::Result<Offset> {
            let flat = Flat::deserialize(json)?;
            let key = serde_json::from_str(flat.snapshot_key.as_deref().unwrap_or("[]"))?;
            let (progress, deferred): (Option<Progress>, Option<(u64, u64)>) =
                serde_json::from_str(flat.repeat.as_deref().unwrap_or("[null,null]"))?;
            let is_unmoved = flat.quiet_to == Some(flat.commit_lsn);
            Ok(Offset {
                position: (Lsn(flat.commit_lsn), flat.index),
                snapshot: progress.or(flat.snapshot_table.map(|table| Progress { table, key })),
                deferred: deferred.map(|(lsn, index)| (Lsn(lsn), index)),
                quiet_from: flat.quiet_from.filter(|_| is_unmoved).map(Lsn),
                history: flat
                    .system
                    .zip(flat.timeline)
                    .map(|(system, timeline)| History {
                        system,
                        timeline,
                        start: Lsn(flat.timeline_start.unwrap_or_default()),
                    }),
                last_commit: flat.last_commit_lsn.map(Lsn).zip(flat.last_commit_us),
                doubt: flat.doubt,
                newest_table: flat.newest_table,
                publication: flat.publication,
                surveyed_xid: flat.surveyed_xid,
            })
        };
        parse().map_err(|error| {
            Error::fatal(format_args!(
                "the offset is invalid: {error}. It must be like {{\"commit_lsn\": 23456789, \"index\": 0}}. \
                 Debezium's offsets cannot be used"
            ))
        })
    }

    pub fn to_json(&self) -> Json {
        let (snapshot, history) = (self.snapshot.as_ref(), self.history.as_ref());
        let key = snapshot.map(|it| &it.key).filter(|it| !it.is_empty());
        let repeat = |(lsn, index): Position| format!("[null,[{},{index}]]", lsn.0);
        let mut json = serde_json::json!(Flat {
            commit_lsn: self.position.0.0,
            index: self.position.1,
            snapshot_table: snapshot.map(|it| it.table),
            snapshot_key: key.map(|it| serde_json::json!(it).to_string()),
            repeat: self.deferred.map(repeat),
            quiet_from: self.quiet_from.map(|it| it.0),
            quiet_to: self.quiet_from.map(|_| self.position.0.0),
            system: history.map(|it| it.system.clone()),
            timeline: history.map(|it| it.timeline),
            timeline_start: history.map(|it| it.start.0),
            last_commit_lsn: self.last_commit.map(|(lsn, _)| lsn.0),
            last_commit_us: self.last_commit.map(|(_, us)| us),
            doubt: self.doubt.clone(),
            newest_table: self.newest_table,
            publication: self.publication.clone(),
            surveyed_xid: self.surveyed_xid,
        });
        if let Json::Object(fields) = &mut json {
            fields.retain(|_, it| !it.is_null());
        }
        json
    }

    /// The slot must keep the transactions that commit here or later.
    pub fn floor(&self) -> Lsn {
        self.deferred
            .map_or(self.position, |it| it.min(self.position))
            .0
    }

    /// Notes that the stream has passed `position`.
    pub fn advance(&mut self, position: Position) {
        self.position = self.position.max(position);
        if let (None, Some(deferred)) = (&self.snapshot, &mut self.deferred) {
            *deferred = position.max(*deferred);
        }
    }

    /// Whether the position is behind a commit that the stream has never shown.
    pub fn has_skipped(&self, commit_lsn: Lsn) -> bool {
        (self.quiet_from).is_some_and(|from| (from..self.position.0).contains(&commit_lsn))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use connect::Offsets;

    use super::super::ledger::{Entry, Ledger};
    use super::super::repeat;
    use super::*;

    #[test]
    #[allow(clippy::disallowed_methods, reason = "the test reads its records")]
    fn recorded_offsets_open_whole() {
        let data = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/compat/data");
        for (folder, tables) in [
            ("9d595287", 0),
            ("postgres-ledger", 1),
            ("postgres-deferred", 1),
            ("postgres-chunks", 1),
        ] {
            let text = std::fs::read(format!("{data}/{folder}/postgres-offsets.json")).unwrap();
            let recorded: BTreeMap<String, Vec<Json>> = serde_json::from_slice(&text).unwrap();
            for (name, list) in recorded {
                let mut offsets = Offsets::default();
                for item in &list {
                    offsets.set(item["partition"].clone(), item["offset"].clone());
                }
                let position = list.iter().find(|it| it["partition"]["server"] == name);
                let json = &position.unwrap()["offset"];
                let mut offset = Offset::parse(json).unwrap();
                assert_eq!(Offset::parse(&offset.to_json()).unwrap(), offset);
                assert!(name == "deferred" || offset.to_json() == *json);
                assert_eq!(offset.snapshot.is_some(), name != "streaming");
                assert_eq!(offset.floor() < offset.position.0, name == "deferred");
                let mut ledger = Ledger::parse(&name.as_str().into(), &offsets).unwrap();
                repeat::resume(&mut offset, &mut ledger);
                let is_whole = |it: &Entry| {
                    let goes_on = it
                        .wanted
                        .as_ref()
                        .is_some_and(|it| it.done.as_ref().is_some_and(|key| key.len() == 1));
                    it.name == "public.t"
                        && it.has_key()
                        && !it.written.is_empty()
                        && (goes_on, it.is_deferred) == (name != "streaming", name == "deferred")
                };
                assert_eq!(ledger.select(is_whole).len(), tables, "{folder} {name}");
            }
        }
    }

    #[test]
    fn an_offset_without_a_history_keeps_its_form() {
        let json = serde_json::json!({"commit_lsn": 9, "index": 2, "snapshot_table": 5, "snapshot_key": "[[\"id\",23,\"7\"]]"});
        let mut offset = Offset::parse(&json).unwrap();
        assert_eq!(offset.to_json(), json);
        offset.deferred = Some((Lsn(4), 1));
        assert_eq!(
            (offset.floor(), Offset::parse(&offset.to_json()).unwrap()),
            (Lsn(4), offset)
        );
    }

    #[test]
    fn a_commit_in_a_quiet_stretch_was_skipped_unless_an_operator_has_moved_the_offset() {
        let mut json =
            serde_json::json!({"commit_lsn": 9, "index": 0, "quiet_from": 5, "quiet_to": 9});
        let skipped =
            |json: &Json| [4, 5, 8, 9].map(|it| Offset::parse(json).unwrap().has_skipped(Lsn(it)));
        assert_eq!(skipped(&json), [false, true, true, false]);
        json["commit_lsn"] = 20.into();
        assert_eq!(skipped(&json), [false; 4]);
    }
}
