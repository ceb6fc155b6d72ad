//! When a table is copied, and what becomes of its changes meanwhile.

use super::super::fixtures::{DEBEZIUM, TABLE, entry, options, verdict};
use super::super::offset::Progress;
use super::*;

fn keyless() -> Entry {
    let mut entry = entry();
    entry.shape.key.clear();
    entry
}

fn at(lsn: u64) -> Offset {
    Offset {
        position: (Lsn(lsn), 0),
        ..Offset::default()
    }
}

/// Routes the first change of a transaction, and moves the offset behind it.
fn pass(offset: &mut Offset, ledger: &mut Ledger, oid: u32, lsn: u64) -> Route {
    let found = route(offset, ledger.get(oid), (Lsn(lsn), 1), lsn as u32);
    offset.advance((Lsn(lsn), 1));
    finish(offset, ledger);
    found
}

fn ledger(entries: impl IntoIterator<Item = Entry>) -> Ledger {
    let mut ledger = Ledger::new(&"p".into());
    for (oid, entry) in (TABLE..).zip(entries) {
        ledger.edit(oid, |it| *it = entry);
    }
    ledger
}

fn copying(entry: Entry) -> Entry {
    Entry {
        copying: Some(Want::first()),
        ..entry
    }
}

#[test]
fn changes_pass_while_a_table_is_copied_by_its_key() {
    let (mut offset, mut ledger) = (at(10), ledger([copying(entry())]));
    offset.snapshot = Some(Progress::default());
    let routes = [(TABLE, 9), (TABLE, 11), (TABLE + 1, 12)]
        .map(|(oid, lsn)| pass(&mut offset, &mut ledger, oid, lsn));
    assert_eq!(routes, [Route::Count, Route::Emit, Route::Skip]);
    assert_eq!(offset.floor(), Lsn(12));
}

#[test]
fn deferred_changes_come_once_and_behind_the_rows() {
    let (mut offset, mut ledger) = (at(10), ledger([copying(keyless()), entry()]));
    offset.snapshot = Some(Progress::default());
    ledger.edit(TABLE, |it| defer(it, &"12:12:".parse().unwrap(), Lsn(12)));
    let changes = [(TABLE, 11), (TABLE, 12), (TABLE + 1, 13), (TABLE, 14)];
    let routes = changes.map(|(oid, lsn)| pass(&mut offset, &mut ledger, oid, lsn));
    assert_eq!(routes, [Route::Skip, Route::Skip, Route::Emit, Route::Skip]);
    assert_eq!(offset.floor(), Lsn(12));

    offset.snapshot = None;
    ledger.edit(TABLE, |it| it.copying = None);
    let routes = changes.map(|(oid, lsn)| pass(&mut offset, &mut ledger, oid, lsn));
    assert_eq!(
        routes,
        [Route::Skip, Route::Replay, Route::Count, Route::Replay]
    );
    assert_eq!(offset.deferred, None);
    assert_eq!(pass(&mut offset, &mut ledger, TABLE, 15), Route::Emit);
}

#[test]
fn a_new_task_goes_on_behind_the_committed_key() {
    let key = vec![("id".to_owned(), 23, "7".to_owned())];
    let (mut offset, mut ledger) = (at(10), ledger([(); 3].map(|()| copying(entry()))));
    offset.snapshot = Some(Progress {
        table: TABLE + 1,
        key: key.clone(),
    });
    offset.deferred = Some((Lsn(5), 0));
    resume(&mut offset, &mut ledger);
    let done = Vec::from_iter(
        ledger
            .iter()
            .map(|(_, it)| it.wanted.as_ref().map(|it| it.done.clone())),
    );
    assert_eq!(done, [None, Some(Some(key)), Some(None)]);
    assert!(ledger.iter().all(|(_, it)| it.copying.is_none()));
    assert_eq!(pass(&mut offset, &mut ledger, TABLE, 6), Route::Replay);
}

#[test]
fn a_snapshot_begins_again_if_the_offset_lacks_its_progress() {
    let (mut offset, mut ledger) = (at(10), ledger([copying(entry())]));
    resume(&mut offset, &mut ledger);
    assert_eq!(
        ledger.get(TABLE).unwrap().wanted.as_ref().unwrap().done,
        Some(Vec::new())
    );
}

#[test]
fn a_snapshot_clears_a_topic_whose_rows_it_would_repeat_or_leave() {
    let found = |settings, mut entry: Entry, condition: Option<&str>| {
        entry.want(Want::ordered("Why.", condition.map(str::to_owned)));
        begin(&mut entry, &options(settings));
        entry.wanted = entry.copying.take();
        verdict(&entry)
    };
    let doubted = || Entry {
        surplus: "Why.".to_owned(),
        ..entry()
    };
    assert_eq!(found("", entry(), None), "rows");
    assert_eq!(found("", doubted(), None), "truncation and rows, surplus");
    assert_eq!(found("", doubted(), Some("a")), "rows where a, surplus");
    assert_eq!(found("", keyless(), Some("a")), "truncation and rows");
    assert_eq!(found(DEBEZIUM, keyless(), None), "rows, surplus");
    assert_eq!(
        found(
            "",
            Entry {
                written: Vec::new(),
                ..keyless()
            },
            None
        ),
        "rows"
    );
}

#[test]
fn only_a_snapshot_that_nobody_has_asked_for_is_declined() {
    let found = |settings, mut entry: Entry, want| {
        entry.want(want);
        decline(&mut entry, &options(settings));
        verdict(&entry)
    };
    let (never, needed) = ("snapshot.repeat.mode=never", || Want::needed("Why.", None));
    assert_eq!(
        [found("", entry(), needed()), found("", keyless(), needed())],
        ["rows", "rows"]
    );
    assert_eq!(
        [
            found(never, entry(), needed()),
            found(never, entry(), Want::first())
        ],
        ["missing", "rows"]
    );
    assert_eq!(found(DEBEZIUM, keyless(), needed()), "surplus");
}

#[test]
fn on_a_standby_a_table_waits_for_all_transactions_that_were_open_at_first() {
    let mut waiting = Waiting::new(Lsn(0), Mono(0));
    let found = [(5, 8), (7, 12), (8, 12), (9, 20)]
        .map(|(oldest, next)| waiting.blocker_on_primary(Replayed { oldest, next }));
    assert_eq!(found, [Some(5), Some(7), None, None]);
}

#[test]
fn a_table_waits_only_for_the_writers_that_it_had_at_first() {
    let writer = |id: &str| Writer {
        who: id.to_owned(),
        id: id.to_owned(),
        is_prepared: id == "prepared",
    };
    let mut waiting = Waiting::new(Lsn(0), Mono(0));
    let found = [
        &["a", "b"][..],
        &["c", "b"],
        &["c", "prepared"],
        &["c"],
        &["prepared"],
    ]
    .map(|ids| {
        let present = Vec::from_iter(ids.iter().map(|it| writer(it)));
        waiting
            .blocker(present.iter())
            .map(|it| it.who.clone())
            .unwrap_or_default()
    });
    assert_eq!(found, ["a", "b", "prepared", "", ""]);
}
