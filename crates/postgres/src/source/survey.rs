//! Reads from the catalog which tables are published, and all about them that can change their rows outside the WAL.
//!
//! A survey takes no lock on any table, so a migration does not hold it up. That is why it follows the grants of
//! the publication by itself: the view `pg_publication_tables` locks each table.

use std::collections::{BTreeMap, BTreeSet};

use connect::Result;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use super::options::Options;
use super::slot::WAL_END;
use super::visibility::Visibility;
use crate::pgoutput::{Lsn, Malformed};
use crate::wire::{Connection, identifier, literal};

/// The comment of a publication that the source has created.
pub(super) const OWN_PUBLICATION: &str =
    "Ottla Connect adds and removes the tables of this publication.";
pub(super) const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";

pub(super) struct Survey {
    pub visibility: Visibility,
    pub wal_end: Lsn,
    pub publication: Publication,
    /// All tables of the users, except for temporary ones.
    pub classes: BTreeMap<u32, Class>,
    /// The published tables that pass the filters.
    pub tables: BTreeMap<u32, Published>,
    /// The foreign tables, each with the table of which it is a partition or an heir, or 0.
    pub foreign: Vec<(Place, u32)>,
    /// The type `oid` and its domains, if the database has large objects.
    pub large_object_types: Vec<u32>,
}

/// How a query names a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    pub schema: String,
    pub name: String,
    pub is_partitioned: bool,
}

#[derive(Default)]
pub(super) struct Publication {
    /// It is 0 if the publication does not exist.
    pub oid: u32,
    /// Its OID, the transaction that has altered it last, and what can be altered without a gap.
    pub version: String,
    /// Whether it has the comment [`OWN_PUBLICATION`].
    pub is_own: bool,
    pub has_all: bool,
    pub via_root: bool,
    /// The codes of the operations that it publishes.
    pub operations: String,
    has_generated: bool,
    can_list_generated: bool,
}

/// A row of `pg_class`.
#[derive(Default)]
pub(super) struct Class {
    pub schema: String,
    pub name: String,
    pub is_partitioned: bool,
    pub is_logged: bool,
    /// The table of which this is a partition, or 0.
    pub parent: u32,
    /// The row of `pg_publication_rel`.
    pub grant: Option<u32>,
    /// The tables from which it inherits, unless it is a partition.
    pub bases: Vec<u32>,
    /// Whether it has a replica identity.
    pub has_identity: bool,
    /// Whether it has a primary key that is not deferrable. Its new partitions get that as their identity.
    pub has_primary_key: bool,
    /// `s` if its identity has a stored generated column, and `v` for a virtual one.
    generated_identity: String,
    /// `d`, `f` or `n`, or `i` and the name of an index.
    pub identity: String,
    pub file: u32,
    toast: u32,
    attached_by: u32,
    /// Whether it was created as a partition, and not attached later.
    pub is_born_partition: bool,
    column_list: Option<Vec<i16>>,
    schema_grant: Option<u32>,
    moved_by: u32,
    is_born_in_schema: bool,
    key: Vec<i16>,
    /// The numbers of columns differ between partitions.
    key_names: Vec<Option<String>>,
    key_index: u32,
    newest_column: i16,
    partitions: Vec<u32>,
}

pub(super) struct Published {
    pub shape: Shape,
    /// Whether the WAL has had all its rows as they are, because it was published when it was created.
    pub is_born_published: bool,
    /// The row of `pg_publication_rel` whose row filter applies.
    pub filter: Option<u32>,
    /// The generated columns that the filters choose, and that are not published.
    pub withheld: Vec<String>,
}

/// What the next survey is compared with.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Shape {
    /// One for each reason why the table is published. It differs if that reason was absent meanwhile.
    pub ties: Vec<String>,
    /// The table of which this is a partition, and the transaction that has attached it.
    pub parent: (u32, u32),
    pub columns: Vec<Attribute>,
    /// The highest number of a column, including dropped ones.
    pub newest_column: i16,
    pub key: Vec<i16>,
    /// The OID of the key's index. A new type for a column of the key changes it, and other rewrites do not.
    pub key_index: u32,
    /// The tables that store the rows: the table itself, or its partitions.
    pub leaves: BTreeMap<u32, Leaf>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Leaf {
    /// A rewrite or a truncation changes it.
    pub file: u32,
    /// The OID of its TOAST table, or 0. `VACUUM FULL` and `TRUNCATE` keep it.
    pub toast: u32,
    /// The transactions that have attached it, and its ancestors up to the published table.
    pub path: Vec<u32>,
}

/// A published column.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Attribute {
    pub number: i16,
    pub name: String,
    pub type_oid: u32,
    /// The transaction that has altered it last.
    pub xmin: u32,
    /// Whether it is in the key or passes the filters.
    pub is_read: bool,
    /// Whether it was added with a default that the older rows do not store.
    pub has_missing: bool,
    /// Short hashes of the labels of its enum, from the oldest, or of the fields of its composite type.
    pub labels: String,
}

impl Survey {
    /// `session` must be in a transaction of [`BEGIN`]. If the publication is missing and `assumed_via_root` is
    /// there, all tables count as published.
    pub async fn take(
        session: &mut Connection,
        options: &Options,
        assumed_via_root: Option<bool>,
    ) -> Result<Survey> {
        let sql = format!(
            "SELECT pg_current_snapshot(), {WAL_END}, p.oid, \
               concat_ws(' ', p.oid, p.xmin, concat(pubowner, pubviaroot, to_json(p)->>'pubgencols')), puballtables, pubviaroot, \
               repeat('c', pubinsert::int) || repeat('u', pubupdate::int) || repeat('d', pubdelete::int) || repeat('t', pubtruncate::int), \
               to_json(p)->>'pubgencols', obj_description(p.oid, 'pg_publication'), \
               (SELECT string_agg(oid::text, ' ') FROM pg_type WHERE 'oid'::regtype IN (oid, typbasetype) \
                 AND EXISTS (SELECT FROM pg_largeobject_metadata)) \
             FROM (SELECT) one LEFT JOIN pg_publication p ON pubname = {}",
            literal(&options.publication)
        );
        let row = session.query_one(&sql).await?;
        let publication = match row.optional(2) {
            Some(_) => Publication {
                oid: row.get(2)?,
                version: row.get(3)?,
                is_own: row.optional(8) == Some(OWN_PUBLICATION),
                has_all: row.is_true(4),
                via_root: row.is_true(5),
                operations: row.get(6)?,
                has_generated: row.optional(7) == Some("s"),
                can_list_generated: row.optional(7).is_some(),
            },
            None => Publication {
                has_all: assumed_via_root.is_some(),
                via_root: assumed_via_root == Some(true),
                operations: "cudt".to_owned(),
                ..Publication::default()
            },
        };
        let mut survey = Survey {
            visibility: row.get(0)?,
            wal_end: row.get(1)?,
            classes: classes(session, publication.oid).await?,
            publication,
            tables: BTreeMap::new(),
            foreign: foreign(session).await?,
            large_object_types: (row.optional(9).unwrap_or_default().split(' '))
                .filter_map(|it| it.parse().ok())
                .collect(),
        };
        let chosen = survey
            .classes
            .iter()
            .filter(|(_, it)| options.reads(&it.schema, &it.name));
        survey.tables = chosen
            .filter_map(|(oid, _)| Some((*oid, survey.published(*oid)?)))
            .collect();
        survey.add_columns(session, options).await?;
        Ok(survey)
    }

    /// Whether the publication has the changes of a table, under its name or under that of an ancestor.
    pub fn covers(&self, oid: u32) -> bool {
        self.classes[&oid].is_logged && self.lineage(oid).any(|it| self.is_granted(it))
    }

    /// Whether a publication of all tables would show this one under its own name.
    pub fn is_publishable(&self, class: &Class) -> bool {
        match self.publication.via_root {
            true => class.parent == 0,
            false => !class.is_partitioned,
        }
    }

    /// The table, or the first of its partitions, in which PostgreSQL refuses updates and deletes once they are published.
    pub fn without_identity(&self, oid: u32) -> Option<&Class> {
        let Publication {
            has_generated,
            can_list_generated,
            ..
        } = self.publication;
        self.leaves(oid).find(|it| {
            // Since version 18, all columns of the identity must be published.
            let generated = &it.generated_identity;
            let is_withheld = generated.contains('v')
                || generated.contains('s') && !has_generated && it.column_list.is_none();
            it.is_logged && (!it.has_identity || can_list_generated && is_withheld)
        })
    }

    /// The first partition whose old rows lack columns that the events of the partitioned table need.
    pub fn with_other_identity(&self, oid: u32) -> Option<&Class> {
        let key = &self.classes[&oid].key_names;
        let has_key =
            |leaf: &Class| !key.is_empty() && key.iter().all(|it| leaf.key_names.contains(it));
        let mut partitions = self
            .leaves(oid)
            .filter(|_| self.classes[&oid].is_partitioned);
        partitions.find(|it| it.has_identity && it.identity != "f" && !has_key(it))
    }

    /// Whether a partition was a part of `root` from its creation, and still has its first file.
    pub fn is_born_in(&self, leaf: u32, root: u32) -> bool {
        self.classes[&leaf].file == leaf
            && (self.lineage(leaf).take_while(|it| *it != root))
                .all(|it| self.classes[&it].is_born_partition)
    }

    fn leaves(&self, oid: u32) -> impl Iterator<Item = &Class> {
        let mut waiting = vec![oid];
        let next = move || {
            let class = &self.classes[&waiting.pop()?];
            waiting.extend(&class.partitions);
            Some(class)
        };
        std::iter::from_fn(next).filter(|it| !it.is_partitioned)
    }

    /// The table and its ancestors.
    pub fn lineage(&self, oid: u32) -> impl Iterator<Item = u32> {
        let parent =
            |it: &u32| Some(self.classes[it].parent).filter(|it| self.classes.contains_key(it));
        std::iter::successors(Some(oid), parent)
    }

    fn is_granted(&self, oid: u32) -> bool {
        let class = &self.classes[&oid];
        self.publication.has_all || class.grant.or(class.schema_grant).is_some()
    }

    fn published(&self, oid: u32) -> Option<Published> {
        let (class, publication) = (&self.classes[&oid], &self.publication);
        let is_shown = match publication.via_root {
            true => self.lineage(oid).filter(|it| self.is_granted(*it)).last() == Some(oid),
            false => !class.is_partitioned,
        };
        if !is_shown || !self.covers(oid) {
            return None;
        }
        // All OIDs come from one counter, so a grant with a lower one is older than the table.
        let (mut ties, mut is_born_published) = (Vec::new(), publication.has_all);
        ties.extend(publication.has_all.then(|| "all".to_owned()));
        let (mut path, mut is_born_here) = (String::new(), true);
        for ancestor in self.lineage(oid).map(|it| &self.classes[&it]) {
            if let Some(grant) = ancestor.grant {
                ties.push(format!("{grant}{path}"));
                is_born_published |= is_born_here && grant < oid;
            }
            if let Some(grant) = ancestor.schema_grant {
                ties.push(format!("{grant}.{}{path}", ancestor.moved_by));
                is_born_published |= is_born_here && ancestor.is_born_in_schema && grant < oid;
            }
            path += &format!("/{}", ancestor.attached_by);
            is_born_here &= ancestor.is_born_partition;
        }
        let (mut leaves, mut waiting) = (BTreeMap::new(), vec![(oid, Vec::new())]);
        while let Some((next, path)) = waiting.pop() {
            let next_class = &self.classes[&next];
            let step = |it: &u32| (*it, [&path[..], &[self.classes[it].attached_by]].concat());
            waiting.extend(next_class.partitions.iter().map(step));
            if !next_class.is_partitioned {
                is_born_published &= self.is_born_in(next, oid);
                leaves.insert(
                    next,
                    Leaf {
                        file: next_class.file,
                        toast: next_class.toast,
                        path,
                    },
                );
            }
        }
        Some(Published {
            shape: Shape {
                ties,
                parent: (class.parent, class.attached_by),
                columns: Vec::new(),
                newest_column: class.newest_column,
                key: class.key.clone(),
                key_index: class.key_index,
                leaves,
            },
            is_born_published,
            filter: class.grant.filter(|_| class.schema_grant.is_none()),
            withheld: Vec::new(),
        })
    }

    async fn add_columns(&mut self, session: &mut Connection, options: &Options) -> Result<()> {
        let sql =
            "SELECT attrelid, attname FROM pg_attribute WHERE atthasmissing AND NOT attisdropped";
        let mut missing = BTreeSet::new();
        for row in session.query(sql).await? {
            let (leaf, name): (u32, String) = (row.get(0)?, row.get(1)?);
            if self.classes.contains_key(&leaf) {
                missing.extend(self.lineage(leaf).map(|it| (it, name.clone())));
            }
        }
        let oids = Vec::from_iter(self.tables.keys().map(u32::to_string)).join(",");
        let sql = format!(
            "WITH RECURSIVE parts(whole, part) AS (SELECT DISTINCT atttypid, atttypid FROM pg_attribute \
               WHERE attrelid = ANY('{{{oids}}}') AND atttypid >= 16384 \
               UNION SELECT whole, next FROM parts JOIN pg_type t ON t.oid = part, LATERAL (VALUES (typbasetype), (typelem) \
                 UNION SELECT atttypid FROM pg_attribute WHERE attrelid = typrelid) more(next) WHERE next >= 16384), \
             labels(whole, oid, label, xmin) AS (SELECT whole, e.oid, enumlabel::text, e.xmin FROM parts JOIN pg_enum e ON enumtypid = part \
               UNION ALL SELECT whole, t.oid, (SELECT string_agg(attnum::text, ' ' ORDER BY attnum) FROM pg_attribute \
                 WHERE attrelid = typrelid AND attnum > 0 AND NOT attisdropped), t.xmin FROM parts JOIN pg_type t ON t.oid = part AND typtype = 'c'), \
             lists AS (SELECT whole, array_agg(label ORDER BY oid) AS list, min(age(xmin)) AS age FROM labels GROUP BY 1) \
             SELECT attrelid, attnum, attname, atttypid, a.xmin, attgenerated, list, age < age(a.xmin) \
             FROM pg_attribute a LEFT JOIN lists ON whole = atttypid \
             WHERE attrelid = ANY('{{{oids}}}') AND attnum > 0 AND NOT attisdropped ORDER BY 1, 2"
        );
        for row in session.query(&sql).await? {
            let (oid, number, name): (u32, i16, String) = (row.get(0)?, row.get(1)?, row.get(2)?);
            let (table, class) = (
                self.tables.get_mut(&oid).ok_or(Malformed)?,
                &self.classes[&oid],
            );
            let list = class
                .column_list
                .as_ref()
                .filter(|_| table.filter.is_some());
            let is_read =
                class.key.contains(&number) || options.columns.shows(&class.full_name(), &name);
            let is_listed = list.is_none_or(|it| it.contains(&number));
            let is_published = match (row.optional(5), list) {
                (Some(""), _) => is_listed,
                (_, Some(_)) => is_listed && self.publication.can_list_generated,
                (kind, None) => kind == Some("s") && self.publication.has_generated,
            };
            // The WAL has the label that a row had at its time.
            table.is_born_published &= !row.is_true(7);
            if !is_published {
                table
                    .withheld
                    .extend((is_read && is_listed).then_some(name));
                continue;
            }
            table.shape.columns.push(Attribute {
                number,
                type_oid: row.get(3)?,
                xmin: row.get(4)?,
                is_read,
                has_missing: missing.contains(&(oid, name.clone())),
                labels: row.optional(6).map(hash_labels).unwrap_or_default(),
                name,
            });
        }
        for table in self.tables.values_mut() {
            let Shape {
                key,
                columns,
                newest_column,
                ..
            } = &mut table.shape;
            // A part of a key is not unique.
            if !key
                .iter()
                .all(|number| columns.iter().any(|it| it.number == *number))
            {
                key.clear();
            }
            // A dropped column can have left its name to another.
            table.is_born_published &=
                columns.len() + table.withheld.len() == *newest_column as usize;
        }
        Ok(())
    }
}

impl Class {
    pub fn full_name(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    pub fn place(&self) -> Place {
        Place {
            schema: self.schema.clone(),
            name: self.name.clone(),
            is_partitioned: self.is_partitioned,
        }
    }

    /// See [`Place::only`].
    pub fn only(&self) -> String {
        self.place().only()
    }
}

impl Place {
    pub fn full_name(&self) -> String {
        format!("{}.{}", self.schema, self.name)
    }

    /// The table for a `FROM` clause. It includes partitions, but not tables that inherit from it.
    pub fn only(&self) -> String {
        let only = if self.is_partitioned { "" } else { "ONLY " };
        format!(
            "{only}{}.{}",
            identifier(&self.schema),
            identifier(&self.name)
        )
    }
}

fn hash_labels(list: &str) -> String {
    let labels = crate::text::array::parse(list).unwrap_or_default();
    let hashes = labels
        .iter()
        .map(|it| Sha256::digest(it.as_deref().unwrap_or_default()));
    hashes
        .map(|it| format!("{:02x}{:02x}{:02x}", it[0], it[1], it[2]))
        .collect()
}

/// The row of the system column `ctid` in `pg_attribute` is never updated. So a row of the catalog with the same
/// `xmin` and `cmin` is as the command has left it that created the table. `ATTACH PARTITION` updates all columns.
async fn classes(session: &mut Connection, publication: u32) -> Result<BTreeMap<u32, Class>> {
    let sql = format!(
        "SELECT c.oid, nspname, relname, relkind = 'p', relpersistence = 'p', coalesce(inhparent, 0), r.oid, \
           relreplident = 'f' OR indimmediate AND (indisreplident OR relreplident = 'd'), \
           concat(relreplident, (SELECT relname FROM pg_class WHERE oid = indexrelid AND indisreplident)), \
           reltoastrelid, relfilenode, coalesce(i.xmin, '0'), \
           relispartition AND EXISTS (SELECT FROM pg_attribute a WHERE attrelid = c.oid AND attnum > 0 AND a.xmin = birth.xmin AND a.cmin = birth.cmin), \
           prattrs, s.oid, coalesce(d.xmin, '0'), d.xmin = birth.xmin AND d.cmin = birth.cmin, \
           array_to_string(indkey[:indnkeyatts - 1], ' '), relnatts, coalesce(indexrelid, 0), \
           (SELECT string_agg(inhparent::text, ' ') FROM pg_inherits WHERE inhrelid = c.oid AND NOT relispartition), \
           EXISTS (SELECT FROM pg_index own WHERE own.indrelid = c.oid AND own.indisprimary AND own.indimmediate), \
           (SELECT string_agg(attgenerated::text, '') FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0 AND NOT attisdropped \
             AND (relreplident = 'f' OR attnum = ANY(indkey[:indnkeyatts - 1]))), \
           CASE WHEN relispartition OR relkind = 'p' THEN \
             (SELECT array_agg(attname) FROM pg_attribute WHERE attrelid = c.oid AND attnum = ANY(indkey[:indnkeyatts - 1])) END \
         FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace \
         JOIN pg_attribute birth ON (birth.attrelid, birth.attnum) = (c.oid, -1) \
         LEFT JOIN pg_inherits i ON inhrelid = c.oid AND relispartition \
         LEFT JOIN pg_publication_rel r ON (prpubid, prrelid) = ({publication}, c.oid) \
         LEFT JOIN pg_publication_namespace s ON (pnpubid, pnnspid) = ({publication}, n.oid) \
         LEFT JOIN pg_depend d ON s.oid IS NOT NULL AND (classid, objid, refclassid) = ('pg_class'::regclass, c.oid, 'pg_namespace'::regclass) \
         LEFT JOIN LATERAL (SELECT * FROM pg_index WHERE indrelid = c.oid AND (indisprimary OR indisreplident) \
           ORDER BY indisreplident DESC LIMIT 1) key ON true \
         WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND c.oid >= 16384"
    );
    let numbers = |text: &str| Vec::from_iter(text.split(' ').filter_map(|it| it.parse().ok()));
    let mut classes = BTreeMap::new();
    for row in session.query(&sql).await? {
        let class = Class {
            schema: row.get(1)?,
            name: row.get(2)?,
            is_partitioned: row.is_true(3),
            is_logged: row.is_true(4),
            parent: row.get(5)?,
            grant: row.get(6).ok(),
            has_identity: row.is_true(7),
            identity: row.get(8)?,
            toast: row.get(9)?,
            file: row.get(10)?,
            attached_by: row.get(11)?,
            is_born_partition: row.is_true(12),
            column_list: row.optional(13).map(numbers),
            schema_grant: row.get(14).ok(),
            moved_by: row.get(15)?,
            is_born_in_schema: row.is_true(16),
            key: row.optional(17).map(numbers).unwrap_or_default(),
            newest_column: row.get(18)?,
            key_index: row.get(19)?,
            bases: (row.optional(20).unwrap_or_default().split(' '))
                .filter_map(|it| it.parse().ok())
                .collect(),
            has_primary_key: row.is_true(21),
            generated_identity: row.get(22).unwrap_or_default(),
            key_names: (row
                .optional(23)
                .and_then(crate::text::array::parse)
                .into_iter()
                .flatten())
            .map(|it| it.map(Into::into))
            .collect(),
            partitions: Vec::new(),
        };
        classes.insert(row.get(0)?, class);
    }
    for (oid, parent) in Vec::from_iter(classes.iter().map(|(oid, it)| (*oid, it.parent))) {
        if let Some(parent) = classes.get_mut(&parent) {
            parent.partitions.push(oid);
        }
    }
    Ok(classes)
}

async fn foreign(session: &mut Connection) -> Result<Vec<(Place, u32)>> {
    let sql = "SELECT nspname, relname, coalesce((SELECT min(inhparent) FROM pg_inherits WHERE inhrelid = c.oid), 0) \
        FROM pg_foreign_table JOIN pg_class c ON c.oid = ftrelid JOIN pg_namespace n ON n.oid = relnamespace";
    let mut tables = Vec::new();
    for row in session.query(sql).await? {
        let place = Place {
            schema: row.get(0)?,
            name: row.get(1)?,
            is_partitioned: false,
        };
        tables.push((place, row.get(2)?));
    }
    Ok(tables)
}
