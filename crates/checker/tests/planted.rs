//! Plants each anomaly in a history. The checker must find exactly the listed ones.
//!
//! A history is written as `PROCESS TYPE STEP, STEP; ...`, and a record as `VALUE@OFFSET`.

#![allow(clippy::unwrap_used, reason = "a test")]

use ottla_checker::{History, Kind, Malformed, check};
use serde_json::{Value, json};

#[rustfmt::skip]
const PLANTED: &[(&str, &str)] = &[
    ("phantom-read", "a info send y 1; b ok poll x 1@0"),
    ("inconsistent-offsets", "a ok send x 1@0; b ok send x 2@0; c ok poll x 1@0; d ok poll x 2@0"),
    ("duplicate", "a ok send x 1@0; b ok poll x 1@1"),
    ("duplicate", "a ok send x 1@0; b ok poll x 1@0; c fail poll x 1@1"),
    ("wrong-outcome", "a fail send x 1; b ok marker x commit 1"),
    ("wrong-outcome unseen", "a ok send x 1; b ok marker x abort 1"),
    ("wrong-outcome", "a info send x 1, send y 2; b ok marker x commit 1, marker y abort 2"),
    ("G1a", "a fail send x 1; b ok poll x 1@0"),
    ("G1a", "a PRODUCER_FENCED send x 1; b ok poll x 1@0"),
    ("G1a", "a info send x 1; b ok poll x 1@0, marker x abort 1"),
    ("precommitted-read", "a ok send x 1@0, poll x 1@0"),
    ("torn-transaction", "a invoke send x 1, send y 2; b ok poll x 1@0"),
    ("torn-transaction lost-write", "a info send x 1, send y 2@0; b ok send y 3; c ok poll x 1@0, poll y 3@1"),
    ("lost-write", "a ok send x 1@0; a ok send x 2@1; b ok poll x 2@1"),
    ("unseen", "a ok send x 1@0; a ok send x 2@1; b ok poll x 1@0"),
    ("int-poll-skip", "THREE; b ok poll x 1@0, poll x 3@4"),
    ("int-nonmonotonic-poll", "THREE; b ok poll x 1@0 1@0"),
    ("poll-skip", "THREE; b ok poll x 1@0; b ok assign x y; b ok poll x 3@4"),
    ("poll-skip", "THREE; b ok poll x 1@0; b fail poll x 2@2; b ok poll x 3@4"),
    ("nonmonotonic-poll", "THREE; b ok poll x 2@2; b ok poll x 1@0"),
    ("int-nonmonotonic-send", "a ok send x 1, send x 2; b ok poll x 2@0 1@1"),
    ("nonmonotonic-send G0-process", "a ok send x 1; a ok send x 2; b ok poll x 2@0 1@1"),
    ("G1c", "a invoke; b ok send x 1, poll y 2@0; a ok send y 2, poll x 1@0"),
    ("G1c-process", "a ok poll x 1@0; a ok send x 1"),
    ("G1c-realtime", "a ok poll x 1@0; b ok send x 1"),
    ("double-owner", "a ok assigned x; b ok assigned x; b ok commit x 0; a ok commit x 0"),
    ("double-owner", "a ok assigned x; b ok assigned x; a ok commit x 0; b ok commit x 0"),
    ("phantom-offset", "a fail commit x 5; b ok committed x 5"),
    ("phantom-offset", "b ok committed x 5; a ok commit x 5"),
    ("phantom-offset", "a info send y 1, commit x 5; b ok committed x 5, marker y abort 1"),
    ("stale-offset", "a ok commit x 5; b ok committed x none"),
    ("stale-offset", "a ok commit x 5; a ok commit x 3; b ok committed x 5"),
    ("stale-offset", "a ok commit x 5; a info commit x 6; b ok committed x 6; c ok committed x 5"),
    ("stale-offset", "a info send y 1, commit x 5; b ok poll y 1@0; b ok committed x none"),
    ("committed-too-far", "THREE; b ok assigned x; b ok poll x 1@0, commit x 3; b ok poll x 2@2"),
    ("nonmonotonic-bound", "a ok list-offset x 5; b ok list-offset x 4"),
    ("copied-twice", "THREE; b ok copy 1 11, copy 2 12, copy 3 13; c info copy 3 14; d ok poll y 11@0 12@1 13@2 14@3"),
    ("not-copied", "THREE; b ok copy 1 11, copy 2 12; b info copy 3 13; d ok poll y 11@0 12@1"),
    ("copied-out-of-order", "THREE; b ok copy 1 11, copy 3 13, copy 2 12; d ok poll y 11@0 13@1 12@2"),
    ("int-send-skip G0", "a invoke; b ok send x 2; a ok send x 1, send x 3; c ok poll x 1@0 2@1 3@2"),
    ("group-poll-skip", "THREE; b ok subscribe x; b ok poll x 1@0; b ok poll x 3@4"),
    ("group-nonmonotonic-poll", "THREE; b ok subscribe x; b ok poll x 1@0; b ok poll x 1@0"),
    ("G0-realtime", "a ok send x 1; b ok send x 2; c ok poll x 2@0 1@1"),
    ("G1c-ww", "a invoke; b ok send x 2, send y 3; a ok send x 1, poll y 3@0; c ok poll x 1@0 2@1"),
    ("G-single", "THREE; a ok send x 4, send y 5; b ok poll-to-end x 3@4, poll y 5@0; c ok poll x 4@5"),
    ("G2", "a ok send x 1, send y 2; b ok poll-to-end x 1@0, send y 3; c ok poll-to-end y 2@0, send x 4; d ok poll x 4@1, poll y 3@1"),
];

/// Histories that are close to an anomaly.
const CLEAN: &[&str] = &[
    "THREE",
    "a info send x 1@0; b ok send x 2@0; c ok poll x 2@0",
    "a NOT_LEADER_OR_FOLLOWER send x 1; b ok poll x 1@0",
    "a invoke send x 1; b ok poll x 1@0; a ok",
    "a invoke send x 1; a invoke send x 2; a ok; b ok poll x 2@0 1@1",
    "THREE; b ok poll x 1@0; b fail poll x 2@2; b ok poll x 2@2",
    "THREE; b ok poll x 1@0, revoked x, assigned x, poll x 3@4",
    "THREE; b ok poll x 2@2; b fail seek x; b ok poll x 1@0; b ok crash; b ok poll x 3@4",
    "THREE; b ok poll x 2@2; b ok assign y; b ok assign x; b ok poll x 1@0",
    "THREE; b ok assigned x; b ok poll x 2@2, commit x 4",
    "THREE; b fail copy 1 10; b ok copy 1 11, copy 2 12, copy 3 13; d ok poll y 11@2 12@3 13@4",
    "a ok assigned x; a ok commit x 0; b ok assigned x; b ok commit x 0; a fail commit x 0",
    "a ok assigned x; a invoke commit x 0; b ok assigned x; b ok commit x 0; a ok",
    "a ok commit x 5; b invoke; a ok commit x 6; b ok committed x 5",
    "a info commit x 5; b ok commit x 6; b ok committed x 6; b ok committed x 5",
    "b invoke; a ok list-offset x 5; b ok list-offset x 4",
];

/// Three values with gaps between them, which somebody has read.
const THREE: &str = "w ok send x 1@0, send x 2@2, send x 3@4; r ok poll x 1@0 2@2 3@4";

#[test]
fn each_planted_anomaly_is_found() {
    for (expected, history) in PLANTED {
        assert_eq!(anomalies(history).unwrap(), *expected, "{history}");
    }
}

#[test]
fn each_kind_is_planted_and_documented() {
    let page = include_str!("../../../docs/using/histories.md");
    for kind in Kind::ALL {
        let mut planted = PLANTED.iter().flat_map(|(names, _)| names.split(' '));
        assert!(planted.any(|name| name == kind.name()), "{kind:?}");
        let row = format!("| `{}` | {} |", kind.name(), kind.about());
        assert!(page.contains(&row), "{row}");
    }
}

#[test]
fn clean_histories_have_none() {
    for history in CLEAN {
        assert_eq!(anomalies(history).unwrap(), "", "{history}");
    }
}

#[test]
fn a_malformed_history_names_its_line() {
    assert_eq!(
        anomalies("a fail send x 1; a ok send x 1")
            .unwrap_err()
            .line,
        2
    );
    assert_eq!(anomalies("THREE; a ok jump x").unwrap_err().line, 3);
    let misspelt = r#"{"process": "a", "type": "ok", "step": []}"#;
    assert!(History::default().push_line(misspelt).is_err());
}

#[test]
fn a_cycle_through_a_long_history_is_found() {
    let idle = "b ok; ".repeat(30_000);
    let history = format!("a ok poll x 1@0; {idle}c ok send x 1");
    assert_eq!(anomalies(&history).unwrap(), "G1c-realtime");
}

fn anomalies(text: &str) -> Result<String, Malformed> {
    let mut history = History::default();
    for event in text.replace("THREE", THREE).split("; ") {
        let mut parts = event.splitn(3, ' ');
        let (process, word) = (parts.next(), parts.next().unwrap());
        let steps: Vec<_> = parts.flat_map(|it| it.split(", ")).map(step).collect();
        let (kind, error) = if word.contains('_') {
            ("error", Some(word))
        } else {
            (word, None)
        };
        let line = json!({"process": process, "type": kind, "error": error, "steps": steps});
        history.push_line(&line.to_string())?;
    }
    let names: Vec<_> = check(&history)?.iter().map(|it| it.kind.name()).collect();
    Ok(names.join(" "))
}

fn step(text: &str) -> Value {
    let number = |word: &str| word.parse::<u64>().ok();
    let record = |word: &str| {
        let (value, offset) = word.split_once('@').unwrap_or((word, ""));
        (number(offset), number(value))
    };
    let words: Vec<_> = text.split(' ').collect();
    let f = words[0];
    match words[..] {
        ["send", key, it] => {
            json!({"f": f, "key": key, "offset": record(it).0, "value": record(it).1})
        }
        ["copy", from, to] => {
            json!({"f": "send", "key": "y", "value": number(to), "source": ["x", number(from)]})
        }
        ["poll" | "poll-to-end", key, ref records @ ..] => {
            let records: Vec<_> = records.iter().copied().map(record).collect();
            json!({"f": "poll", "key": key, "records": records, "to_end": f != "poll"})
        }
        ["commit" | "committed", key, it] => {
            json!({"f": f, "group": "g", "key": key, "offset": number(it)})
        }
        ["list-offset", key, it] => {
            json!({"f": f, "key": key, "bound": "last-stable", "offset": number(it)})
        }
        ["marker", key, end, it] => {
            json!({"f": f, "key": key, "values": [number(it)], "commit": end == "commit"})
        }
        ["crash"] => json!({"f": f}),
        _ => json!({"f": f, "keys": words[1..]}),
    }
}
