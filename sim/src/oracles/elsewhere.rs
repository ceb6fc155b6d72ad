//! What checks the invariants that have no oracle of their own, and each rule of `docs/guarantees.md`.
//!
//! The tests fail if an id that the sources cite is in neither this list nor [`INVARIANTS`], or if a
//! guarantee has no row.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{INVARIANTS, name_of};

/// An id, the invariants whose oracles stand for it, and why that is enough.
#[rustfmt::skip]
const ELSEWHERE: &[(&str, &str, &str)] = &[
    ("L7", "R14 K8", "a truncation keeps what is committed"),
    ("R6", "R20", "a guard: a commit waits for each replica that the controller can elect"),
    ("R11", "R20 R12", "a guard: only a fetch of this epoch and process counts"),
    ("R18", "R9 R13 W8", "a read from a follower is judged like any other"),
    ("R25", "R24 R26", "only by its effects; model M2 checks that a fuller replica is not cut"),
    ("K2", "K23", "a guard: epochs only rise"),
    ("K7", "K23 K10", "a guard: a commit ends in the leader's epoch"),
    ("K9", "K23", "a guard: the high watermark only rises"),
    ("K11", "K23", "a guard: one change of the voters at a time"),
    ("K12", "K23", "a guard: the last voters in the log count"),
    ("K14", "K23", "a guard: a pre-vote changes nothing"),
    ("K16", "K23", "a guard: only a follower takes a snapshot"),
    ("K17", "C6 K5", "a controller with old metadata would write records that do not apply"),
    ("K18", "", "does not apply: the quorum has no read index, and metadata can be stale"),
    ("K20", "K23 K10", "a guard: a fetch counts for what was compared"),
    ("K21", "K1", "an epoch belongs to one process"),
    ("K22", "K3 K23", "votes and claims are durable first"),
    ("C1", "K6 V5", "all nodes have the committed log, and end with the same metadata"),
    ("C7", "R20", "a guard: a replica never goes back to older metadata"),
    ("C8", "L6 R20", "a log that is deleted without a reason breaks these when it opens"),
    ("C12", "C9 V5", "a replica in a lost directory leaves the ISR, and returns to it"),
    ("C13", "", "needs nodes of two builds; tests of `controller` and `tests/compat` check it"),
    ("T16", "T9", "a guard: no producer gets the last epoch"),
    ("T18", "T4 T7 T9", "a write without a valid verification is late, or becomes visible"),
    ("G12", "", "the order of callbacks is no step of a node; tests of `client` check it"),
    ("G13", "G17 G11 T17", "a conversion keeps the members, and gives no partition two owners"),
    ("G15", "A0", "a seed must repeat byte for byte"),
    ("SH1", "SH2 SH3 SH4", "clients see a wrong state of a record as one of these"),
    ("SH5", "SH4", "an acknowledgement that was not stored lets its record return"),
    ("SH7", "SH4", "only by its effects; model M10 checks each write"),
    ("SH8", "", "clients cannot see the window; model M10 checks it"),
    ("SH9", "SH3 SH4 SH6", "only by its effects on the next leader"),
    ("X5", "X1 X4", "a marker with a key replaces a record, or is replaced"),
    ("X8", "X1 X2 L6", "these are checked under crashes"),
    ("X12", "X1 X2 L6", "these are checked under truncation and retention"),
    ("TS1", "O2", "chunks have only committed batches"),
    ("TS2", "O1 O2", "the two tiers leave no gap"),
    ("TS3", "O1", "local records go only after their upload"),
    ("TS4", "O2 L11", "chunks have the committed batches"),
    ("TS5", "O2 O3", "each head is compared with the bucket"),
    ("TS6", "O3 O7", "needed objects stay"),
    ("TS7", "O5", "a new log gets its producers"),
    ("TS8", "O2", "the head of a replaced leader would leave a gap or an overlap"),
    ("TS9", "L4 R17", "look-ups are judged in both tiers"),
    ("TS10", "O8", "no garbage stays"),
    ("Q2", "V1", "each tenant must finish"),
    ("Q3", "P9 A2", "a throttled client is judged like any other"),
    ("Q4", "W5", "a throttled consumer would miss acknowledged records"),
    ("Q5", "V1 Q1", "a connection that stays muted never finishes"),
    ("Q6", "Q1 V1", "these are checked under jumps of the clock"),
    ("V2", "V5", "a controller must answer"),
    ("V3", "V5", "each partition must take a record"),
    ("V4", "V5", "each ISR must be full"),
    ("V6", "V1 W2", "each client must finish"),
    ("V8", "V5 G18", "each group must have its assignment"),
    ("V9", "V1", "the audit reads each offset"),
    ("V10", "V5", "each coordinator must answer"),
    ("V11", "V5", "all brokers must have the same metadata"),
    ("V12", "V1", "each consumer must reach the end"),
    ("V13", "V5", "each ISR must be full"),
    ("V16", "V5 R13", "a damaged replica must return to its ISR"),
    ("V17", "O8", "uploads and deletions end"),
    ("V18", "V5", "a quorum that stays in a change serves no client"),
    ("V20", "V1 V5", "a deadlock ends the run, and each node must serve again"),
];

/// The words of each guarantee in bold, and its invariants.
#[rustfmt::skip]
const GUARANTEES: &[(&str, &str)] = &[
    ("An acknowledged record is not lost", "R10 R2 L6 L9"),
    ("A record that a consumer has read keeps its offset and content", "R9 R13 R14"),
    ("A disk that [returns from a snapshot](operating/snapshots.md) does not win against a running replica", "R24 R26"),
    ("A retry writes no duplicate", "P1 P2 P3 P4 P7"),
    ("A transaction is visible completely or not at all", "T1 T6 T7 T9 T10"),
    ("A committed offset is as safe as an acknowledged record", "G5 G7 G14 G17 G19"),
    ("These guarantees also hold for [tiered and diskless topics](operating/object-storage.md)", "O1 O2 O3 O5 R10"),
    ("The end offset from ListOffsets includes every record that was acknowledged before the request", "R8 W4"),
    ("Corrupt records are not served", "L11"),
    ("Clients continue when one node fails", "V5 C14 C18 R23"),
];

const FAMILIES: [&str; 14] = [
    "L", "R", "K", "C", "P", "T", "G", "SH", "X", "TS", "Q", "W", "V", "O",
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn assert_checked(ids: &str) {
    for id in ids.split_whitespace() {
        assert_ne!(name_of(id), "unknown", "{id}");
    }
}

/// Calls `each` with the path and the text of all Rust and Markdown files.
fn walk(path: &Path, each: &mut dyn FnMut(&Path, &str)) {
    if path.is_dir() && !path.ends_with("target") {
        for entry in std::fs::read_dir(path).unwrap() {
            walk(&entry.unwrap().path(), each);
        }
    } else if path.extension().is_some_and(|it| it == "rs" || it == "md") {
        each(path, &std::fs::read_to_string(path).unwrap());
    }
}

#[test]
fn each_invariant_is_in_one_list_and_has_a_check() {
    let mut sources = String::new();
    walk(&root().join("sim/src"), &mut |path, text| {
        let is_list = ["invariants.rs", "elsewhere.rs"]
            .iter()
            .any(|it| path.ends_with(it));
        if !is_list {
            sources.push_str(text);
        }
    });
    let mut ids = BTreeSet::new();
    for it in INVARIANTS.iter().filter(|it| it.id != super::NO_PANIC) {
        assert!(ids.insert(it.id), "{} is listed twice", it.id);
        assert!(
            sources.contains(&format!("\"{}\"", it.id)),
            "nothing checks {}",
            it.id
        );
    }
    for (id, stand_ins, why) in ELSEWHERE {
        assert!(ids.insert(id), "{id} has an oracle");
        assert!(!why.is_empty());
        assert_checked(stand_ins);
    }
}

/// Only comments, pages and the labels of the models count. The crates for clients use such names for other things.
#[test]
fn each_cited_id_is_known() {
    let mut unknown = BTreeSet::new();
    let crates = "broker controller flow group metadata partition quorum raft security shard share state-machine storage tier txn";
    let crates = crates.split(' ').map(|it| format!("crates/{it}"));
    for dir in crates.chain(["sim/src", "specs", "docs/internals"].map(String::from)) {
        walk(&root().join(dir), &mut |path, text| {
            let is_prose = path.extension() == Some("md".as_ref());
            let lines = text.lines().filter(|it| {
                is_prose || it.contains("// ") || it.contains("//!") || it.contains(": &str = ")
            });
            for word in
                lines.flat_map(|it| it.split(|c: char| !c.is_ascii_alphanumeric() && c != '-'))
            {
                let family = word.trim_end_matches(|c: char| c.is_ascii_digit());
                let is_id =
                    FAMILIES.contains(&family) && (1..=2).contains(&(word.len() - family.len()));
                if is_id && name_of(word) == "unknown" && ELSEWHERE.iter().all(|it| it.0 != word) {
                    unknown.insert(format!("{word} in {}", path.display()));
                }
            }
        });
    }
    assert_eq!(unknown, BTreeSet::new());
}

#[test]
fn each_guarantee_has_its_invariants() {
    let page = std::fs::read_to_string(root().join("docs/guarantees.md")).unwrap();
    let bold = page
        .lines()
        .filter_map(|it| it.strip_prefix("| **")?.split("**").next());
    let stated = Vec::from_iter(bold.map(|it| it.trim_end_matches(['.', ','])));
    assert_eq!(stated, Vec::from_iter(GUARANTEES.iter().map(|it| it.0)));
    GUARANTEES.iter().for_each(|(_, ids)| assert_checked(ids));
}
