//! Which change of the catalog leads to which snapshot or doubt.

use super::super::fixtures::{
    DEBEZIUM, TABLE, column, entry, leaf, options, shape, survey, verdict,
};
use super::*;
use crate::pgoutput::Column;

const REPLACED: &str = "truncation and rows";
const PARTITION: u32 = TABLE + 1;

/// A source that has surveyed and written `public.t`.
struct Source {
    ledger: Ledger,
    offset: Offset,
    options: Options,
    probes: Probes,
}

impl Source {
    fn new(settings: &str, shape: Shape) -> Source {
        let (mut ledger, mut offset, options) = (
            Ledger::new(&"p".into()),
            Offset::default(),
            options(settings),
        );
        adopt(
            &mut ledger,
            &mut offset,
            &options,
            &survey(&[(TABLE, "t", shape)]),
        );
        ledger.edit(TABLE, |it| it.written = entry().written);
        let probes = Probes::default();
        Source {
            ledger,
            offset,
            options,
            probes,
        }
    }

    fn see(&mut self, survey: &Survey, oid: u32) -> String {
        reconcile(
            &mut self.ledger,
            &mut self.offset,
            &self.options,
            survey,
            &self.probes,
        );
        compare_topics(&mut self.ledger, &self.options);
        verdict(self.ledger.get(oid).unwrap())
    }
}

/// The verdicts about a change with the source's own class, with Debezium's, and without snapshots.
fn verdicts(before: &Shape, change: impl Fn(&mut Shape)) -> [String; 3] {
    let mut after = before.clone();
    change(&mut after);
    let survey = survey(&[(TABLE, "t", after)]);
    ["", DEBEZIUM, "snapshot.mode=no_data"]
        .map(|it| Source::new(it, before.clone()).see(&survey, TABLE))
}

fn partitioned() -> Shape {
    Shape {
        leaves: BTreeMap::from([(PARTITION, leaf(1)), (PARTITION + 1, leaf(2))]),
        ..shape()
    }
}

fn rewrite(shape: &mut Shape, position: usize) {
    shape.leaves.values_mut().for_each(|it| it.file += 100);
    shape.columns[position].xmin += 1;
}

fn add_column(shape: &mut Shape, name: &str, has_missing: bool) {
    shape.newest_column += 1;
    let column = column(shape.newest_column, name);
    shape.columns.push(Attribute {
        has_missing,
        ..column
    });
}

#[test]
fn a_change_that_keeps_the_values_needs_nothing() {
    let changes: [fn(&mut Shape); 4] = [
        |_| {},
        |it| add_column(it, "note", false),
        |it| it.columns.truncate(1),
        |it| it.columns[1].labels += "abcdef",
    ];
    for change in changes {
        assert_eq!(verdicts(&shape(), change), ["", "", ""]);
    }
}

#[test]
fn other_values_in_old_rows_need_a_snapshot_or_are_named() {
    let changes: [fn(&mut Shape); 4] = [
        |it| add_column(it, "paid", true),
        |it| it.columns[1].name = "count".to_owned(),
        |it| rewrite(it, 1),
        |it| {
            it.columns.truncate(1);
            add_column(it, "n", false)
        },
    ];
    for change in changes {
        assert_eq!(verdicts(&shape(), change), ["rows", "rows", "missing"]);
    }
}

#[test]
fn another_key_replaces_the_rows_also_if_it_is_only_wider() {
    assert_eq!(
        verdicts(&shape(), |it| it.key = vec![2]),
        [REPLACED, "surplus", "surplus"]
    );
    let widen = |it: &mut Shape| {
        rewrite(it, 0);
        (it.columns[0].type_oid, it.key_index) = (20, 10);
    };
    assert_eq!(
        verdicts(&shape(), widen),
        [REPLACED, "rows, surplus", "missing, surplus"]
    );
}

#[test]
fn a_time_outside_the_publication_replaces_the_rows() {
    let found = verdicts(&shape(), |it| it.ties = vec!["8".to_owned()]);
    assert_eq!(found, [REPLACED, "rows, surplus", "missing, surplus"]);
    for (version, expected) in [("2 1 a", REPLACED), ("1 2 a", REPLACED), ("1 2 b", "")] {
        let mut survey = survey(&[(TABLE, "t", shape())]);
        survey.publication.version = version.to_owned();
        assert_eq!(
            Source::new("", shape()).see(&survey, TABLE),
            expected,
            "{version}"
        );
    }
}

#[test]
fn a_lost_partition_replaces_the_rows_unless_the_user_accepts_removals() {
    let drop = |it: &mut Shape| it.leaves.retain(|oid, _| *oid == PARTITION);
    assert_eq!(
        verdicts(&partitioned(), drop),
        [REPLACED, "surplus", "surplus"]
    );
    let mut after = partitioned();
    drop(&mut after);
    let survey = survey(&[(TABLE, "t", after)]);
    assert_eq!(
        Source::new("skipped.operations=t", partitioned()).see(&survey, TABLE),
        ""
    );
    assert_eq!(
        Source::new("snapshot.repeat.mode=never", partitioned()).see(&survey, TABLE),
        "surplus"
    );
}

#[test]
fn an_attached_partition_needs_only_its_rows() {
    let mut after = partitioned();
    after
        .leaves
        .extend([(PARTITION + 2, leaf(3)), (PARTITION + 3, leaf(4))]);
    let mut source = Source::new("", partitioned());
    source.probes.empty.insert(PARTITION + 2);
    source
        .probes
        .bounds
        .insert(PARTITION + 3, "id > 9".to_owned());
    assert_eq!(
        source.see(&survey(&[(TABLE, "t", after)]), TABLE),
        "rows where id > 9"
    );
}

#[test]
fn a_new_file_is_suspect_unless_it_has_old_rows() {
    let mut after = partitioned();
    after.leaves.insert(PARTITION, leaf(3));
    let survey = survey(&[(TABLE, "t", after)]);
    let mut vacuumed = Source::new("", partitioned());
    vacuumed.probes.intact.insert(PARTITION);
    assert_eq!(vacuumed.see(&survey, TABLE), "");
    let mut truncated = Source::new("", partitioned());
    assert_eq!(truncated.see(&survey, TABLE), "suspect");
    truncated
        .ledger
        .edit(TABLE, |it| confirm_suspicion(it, &truncated.options));
    assert_eq!(truncated.see(&survey, TABLE), REPLACED);
}

#[test]
fn a_rewrite_of_partitions_can_hide_a_truncation() {
    let found = verdicts(&partitioned(), |it| rewrite(it, 1));
    assert_eq!(found, [REPLACED, "rows, surplus", "missing, surplus"]);
}

#[test]
fn a_table_that_takes_over_a_topic_replaces_its_rows() {
    let (heir, mut source) = (TABLE + 9, Source::new("", shape()));
    assert_eq!(source.see(&survey(&[]), TABLE), "surplus");
    assert_eq!(source.see(&survey(&[(heir, "t", shape())]), heir), REPLACED);
    assert!(!source.ledger.get(TABLE).unwrap().is_in_doubt());
    forget_gone(&mut source.ledger);
    assert_eq!(source.ledger.select(|_| true), [heir]);
}

#[test]
fn a_renamed_table_fills_its_new_topic_and_clears_an_old_one() {
    let mut source = Source::new("", shape());
    assert_eq!(source.see(&survey(&[(TABLE, "u", shape())]), TABLE), "rows");
    assert_eq!(
        source.see(&survey(&[(TABLE, "t", shape())]), TABLE),
        REPLACED
    );
}

#[test]
fn a_new_table_needs_its_rows_unless_the_stream_has_had_all() {
    let new = TABLE + 9;
    let found = |settings, is_born_published| {
        let mut survey = survey(&[(TABLE, "t", shape()), (new, "u", shape())]);
        survey.tables.get_mut(&new).unwrap().is_born_published = is_born_published;
        Source::new(settings, shape()).see(&survey, new)
    };
    assert_eq!(
        [found("", false), found("snapshot.mode=no_data", false)],
        ["rows", "rows"]
    );
    assert_eq!(
        [found("", true), found(DEBEZIUM, true)],
        ["rows where false", ""]
    );
}

#[test]
fn the_stream_shows_what_was_undone_between_two_surveys() {
    let found = |name, columns: &[(&'static str, u32)]| {
        let column = |&(name, type_oid): &_| Column {
            is_identity: name == "id",
            name,
            type_oid,
            modifier: -1,
        };
        let relation = Relation {
            oid: TABLE,
            schema: "public",
            name,
            replica_identity: b'd',
            columns: columns.iter().map(column).collect(),
        };
        let mut entry = entry();
        let agrees = agrees(&entry, &relation);
        inspect(
            &mut entry,
            &options("table.exclude.list=public.hidden"),
            &relation,
        );
        (agrees, verdict(&entry))
    };
    let same = [("id", 23), ("n", 23)];
    assert_eq!(found("t", &same), (true, String::new()));
    assert_eq!(
        found("t", &[("id", 23), ("n", 25)]),
        (false, "rows".to_owned())
    );
    assert_eq!(
        found("t", &[("n", 23), ("id", 23)]),
        (false, "rows".to_owned())
    );
    assert_eq!(found("other", &same), (false, REPLACED.to_owned()));
    assert_eq!(found("hidden", &same), (false, REPLACED.to_owned()));
}

#[test]
fn a_truncation_without_an_event_is_named_unless_the_user_has_chosen_that() {
    let found = [
        DEBEZIUM,
        "transforms=row",
        "skipped.operations=t",
        "truncate.handling.mode=skip",
    ]
    .map(|settings| {
        let (mut entry, options) = (entry(), options(settings));
        assert!(options.skips("t"));
        note_skipped_truncation(&mut entry, &options);
        verdict(&entry)
    });
    assert_eq!(found, ["surplus", "surplus", "", ""]);
    assert!(!options("").skips("t"));
}
