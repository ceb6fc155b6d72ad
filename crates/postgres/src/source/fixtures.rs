//! Settings, surveys and entries for the tests of the source's decisions.

use std::collections::BTreeMap;

use connect::{Config, Setting};

use super::ledger::Entry;
use super::options::Options;
use super::settings;
use super::survey::{Attribute, Class, Leaf, Publication, Published, Shape, Survey};
use crate::pgoutput::Lsn;

/// The OID of `public.t`.
pub(super) const TABLE: u32 = 20_000;
/// The class with which truncations get no events.
pub(super) const DEBEZIUM: &str =
    "connector.class=io.debezium.connector.postgresql.PostgresConnector";

/// `pairs` is like `a=1 b=2`.
pub(super) fn options(pairs: &str) -> Options {
    let all = format!(
        "connector.class=PostgresSource topic.prefix=p database.hostname=h database.dbname=d database.user=u {pairs}"
    );
    let pairs = all.split_whitespace().filter_map(|it| it.split_once('='));
    let config: Config = pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    let workers = [
        Setting::string("connector.class", ""),
        Setting::list("transforms", ""),
    ];
    Options::new(&settings::definition().with(workers).parse(&config).unwrap())
}

pub(super) fn column(number: i16, name: &str) -> Attribute {
    Attribute {
        number,
        name: name.to_owned(),
        type_oid: 23,
        is_read: true,
        ..Attribute::default()
    }
}

pub(super) fn leaf(file: u32) -> Leaf {
    Leaf {
        file,
        ..Leaf::default()
    }
}

/// The shape of `public.t (id int PRIMARY KEY, n int)`.
pub(super) fn shape() -> Shape {
    Shape {
        ties: vec!["7".to_owned()],
        columns: vec![column(1, "id"), column(2, "n")],
        newest_column: 2,
        key: vec![1],
        key_index: 9,
        leaves: BTreeMap::from([(TABLE, leaf(TABLE))]),
        ..Shape::default()
    }
}

/// The entry of that table, whose topic has records.
pub(super) fn entry() -> Entry {
    Entry {
        name: "public.t".to_owned(),
        topic: "p.public.t".to_owned(),
        written: vec!["p.public.t".to_owned()],
        shape: shape(),
        ..Entry::default()
    }
}

/// A survey of tables that are published by name. Each has its OID, its name and its shape.
pub(super) fn survey(tables: &[(u32, &str, Shape)]) -> Survey {
    let mut publication = Publication::default();
    (publication.version, publication.operations) = ("1 1 a".to_owned(), "cudt".to_owned());
    let mut survey = Survey {
        visibility: "5:5:".parse().unwrap(),
        wal_end: Lsn(100),
        publication,
        classes: BTreeMap::new(),
        tables: BTreeMap::new(),
        foreign: Vec::new(),
        large_object_types: Vec::new(),
    };
    for (oid, name, shape) in tables {
        for part in shape.leaves.keys().chain([oid]) {
            let mut class = Class::default();
            (class.schema, class.name) = ("public".to_owned(), (*name).to_owned());
            (class.grant, class.parent) = if part == oid {
                (Some(7), 0)
            } else {
                (None, *oid)
            };
            survey.classes.insert(*part, class);
        }
        let table = Published {
            shape: shape.clone(),
            is_born_published: false,
            filter: None,
            withheld: Vec::new(),
        };
        survey.tables.insert(*oid, table);
    }
    survey
}

/// What an entry needs, and its doubts, in a few words.
pub(super) fn verdict(entry: &Entry) -> String {
    let want = entry
        .wanted
        .as_ref()
        .map(|it| match (&it.condition, it.clears) {
            (_, true) => "truncation and rows".to_owned(),
            (Some(condition), _) => format!("rows where {condition}"),
            (None, _) => "rows".to_owned(),
        });
    let flags = [
        (!entry.missing.is_empty(), "missing"),
        (!entry.surplus.is_empty(), "surplus"),
        (entry.is_suspect, "suspect"),
    ];
    let flags = flags
        .into_iter()
        .filter(|it| it.0)
        .map(|it| it.1.to_owned());
    Vec::from_iter(want.into_iter().chain(flags)).join(", ")
}
