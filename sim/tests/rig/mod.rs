//! Each part of the rig acts: its faults, its checks, its history and its report.

mod outage;

use std::convert::Infallible;
use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use ottla_client::admin::NewTopic;
use ottla_client::{
    Client, ConsumerRecord, Delivered, LeaderEpoch, Offset, ProducerRecord, TimestampMs,
    TimestampType, TopicPartition,
};
use ottla_sim::rig::{RecordHistory, Rig, Sent, unchanged};
use ottla_sim::{SimEnv, check, find, panic_message};

const OFTEN: Duration = Duration::from_millis(300);

fn message_of(work: impl FnOnce()) -> String {
    panic_message(&*catch_unwind(AssertUnwindSafe(work)).unwrap_err())
}

/// The faults of a run that passes.
fn faults_of(test: impl Fn(&mut Rig)) -> String {
    let found = find([0], |w| {
        test(w);
        panic!("the test has passed");
    });
    let found = found.unwrap();
    assert!(found.words.starts_with("the test has passed"), "{found}");
    found.faults.join("\n")
}

fn fails_after_a_kill(w: &mut Rig) {
    let broker = w.broker().start();
    let starts = Arc::new(AtomicU32::new(0));
    let count = starts.clone();
    let service = w.service("counter", move |_| {
        count.fetch_add(1, Ordering::Relaxed);
        pending::<()>()
    });
    let faults = w.faults().every(OFTEN);
    faults.kill(service).pause(service).clock_jump(broker);
    w.run_for(Duration::from_secs(5));
    assert!(starts.load(Ordering::Relaxed) == 1, "it was restarted");
}

#[test]
fn a_failure_is_shrunk_to_the_fault_that_it_needs() {
    let message = message_of(|| check([7], fails_after_a_kill));
    let lines: Vec<_> = message.lines().collect();
    assert_eq!(lines.len(), 6, "{message}");
    assert_eq!(lines[0], "FAIL in the test or a service  seed 7");
    assert!(lines[1].contains("it was restarted (at "), "{message}");
    assert!(lines[2].contains("s  counter is killed"), "{message}");
    assert!(!lines[3].starts_with("shrunk: 1 ->"), "{message}");
    assert_eq!(lines[4], "repeat: check([7], ..)");
    let page = lines[5].strip_prefix("open:   ").unwrap();
    std::fs::remove_file(page).unwrap();
}

#[test]
fn the_time_limit_of_shrinking_changes_only_the_list_of_faults() {
    let message = message_of(|| {
        check([7], |w| {
            w.shrink_for(Duration::ZERO);
            fails_after_a_kill(w);
        });
    });
    let found = find([7], fails_after_a_kill).unwrap();
    let count = found.faults.len();
    let start = format!(
        "{found}shrunk: {count} -> {count} faults, until the limit of 0ns; `shrink_for` raises it\n\
         repeat: check([7], ..)\nopen:   "
    );
    let page = message.strip_prefix(&start).expect(&message);
    std::fs::remove_file(page).unwrap();
}

/// The test harness holds back what a test prints, until the test has failed.
#[test]
fn shrinking_is_announced_while_the_test_runs() {
    let name = "rig::the_time_limit_of_shrinking_changes_only_the_list_of_faults";
    let elsewhere = std::path::Path::new(env!("CARGO_TARGET_TMPDIR"));
    let mut test = Command::new(std::env::current_exe().unwrap());
    let output = test.args([name, "--exact"]).current_dir(elsewhere).output();
    let stderr = String::from_utf8(output.unwrap().stderr).unwrap();
    assert!(stderr.starts_with("seed 7 fails with "), "{stderr}");
    assert!(stderr.contains("shrinking for up to 0ns"), "{stderr}");
}

#[test]
fn a_panic_of_a_service_is_not_blamed_on_the_brokers() {
    let found = find([0], |w| {
        w.broker().start();
        w.service("clumsy", |_| async { panic!("a mistake") });
        w.run_for(OFTEN);
    });
    let found = found.unwrap();
    assert_eq!(found.invariant(), None);
    assert!(found.words.contains("on clumsy panicked: a mistake"));
}

async fn worker(
    client: Client<SimEnv>,
    history: RecordHistory,
) -> ottla_client::Result<Infallible> {
    let group = client.group("workers").from_earliest().manual_commit();
    let mut jobs = group.subscribe(["jobs"])?;
    loop {
        let batch = jobs.next().await?;
        for job in batch.iter() {
            history.note_processed(job);
        }
        batch.commit().await?;
    }
}

#[test]
fn a_service_has_the_faults_of_a_machine() {
    let faults = faults_of(|w| {
        w.broker().topic("jobs", 1).start();
        let (bootstrap, history) = (w.bootstrap(), w.history());
        let service = w.service("worker", move |env| {
            worker(Client::new(&env, &bootstrap).unwrap(), history.clone())
        });
        assert!(!w.has_lost_power(service));
        w.faults().every(OFTEN).only_short().all_of(service);
        let sent = w.produce("jobs", 150);
        w.heal_and_drain();
        sent.assert_each_in(&w.history().processed("jobs"), unchanged);
        assert!(w.has_lost_power(service));
    });
    for words in [
        "loses power",
        "is cut off",
        "has a stalled disk",
        "has a full disk",
    ] {
        assert!(
            faults.contains(&format!("worker {words}")),
            "{words}:\n{faults}"
        );
    }
}

#[test]
fn a_cluster_and_a_consumer_survive_each_fault() {
    let faults = faults_of(|w| {
        let brokers = w.broker().topic("jobs", 2).start_nodes(3);
        let (bootstrap, history) = (w.bootstrap(), w.history());
        let service = w.service("worker", move |env| {
            worker(Client::new(&env, &bootstrap).unwrap(), history.clone())
        });
        let faults = w.faults().every(OFTEN).leader_change().bad_network();
        faults.kill(service).kill(brokers[0]).pause(brokers[1]);
        faults.power_loss(brokers[2]).partition(brokers[0]);
        faults.full_disk(brokers[1]).slow_disk(brokers[2]);
        faults.clock_jump(brokers[0]).only_short();
        w.produce("jobs", 100);
        w.heal_and_drain();
        let (sent, done) = (
            w.history().acknowledged("jobs"),
            w.history().processed("jobs"),
        );
        assert_eq!(sent.0.len(), 100);
        sent.assert_each_in(&done, unchanged);
        sent.assert_in_order_in(&done, unchanged);
        assert!(done.iter().any(|it| it.leader_epoch.0 > 0));
    });
    for words in [
        "the leader of a partition is stopped cleanly",
        "has no link to worker",
        "node 1 is killed",
        "node 2 is paused",
        "node 3 loses power",
        "node 1 is cut off from all machines",
        "node 2 has a full disk",
        "node 3 has a ",
        "node 1 has its wall clock moved",
    ] {
        assert!(faults.contains(words), "{words}:\n{faults}");
    }
}

fn start_with(w: &mut Rig, durability: &str) -> ottla_sim::NodeId {
    let topic = NewTopic::new("jobs").config("ottla.durability", durability);
    w.broker().topic_with(topic).start()
}

#[test]
fn all_faults_are_those_that_the_settings_survive() {
    for (durability, loses_power) in [("synced", true), ("replicated", false)] {
        let faults = faults_of(|w| {
            start_with(w, durability);
            w.faults().all().every(OFTEN);
            w.produce("jobs", 100);
            w.heal_and_drain();
        });
        assert_eq!(faults.contains("loses power"), loses_power, "{faults}");
    }
}

#[test]
fn a_loss_that_the_settings_allow_fails_the_test_without_an_invariant() {
    let found = find(0..5, |w| {
        let broker = start_with(w, "replicated");
        w.produce("jobs", 20);
        w.faults().power_loss(broker).every(OFTEN);
        w.run_for(Duration::from_secs(2));
        w.heal_and_drain();
    });
    let found = found.unwrap();
    assert_eq!(found.invariant(), None, "{found}");
    assert!(found.words.contains("settings allow that"), "{found}");
}

#[test]
fn an_acknowledged_record_must_be_at_its_offset() {
    for (offset, invariant) in [(1, "P9"), (2, "R10")] {
        let found = find([0], |w| {
            start_with(w, "synced");
            w.produce("jobs", 2);
            let delivered = Delivered {
                partition: 0,
                offset: Some(Offset(offset)),
                timestamp: TimestampMs(0),
                was_throttled: false,
            };
            let record = ProducerRecord::new("jobs", "never sent");
            w.history().note_acknowledged(record, &delivered);
            w.heal_and_drain();
        });
        assert_eq!(found.unwrap().invariant(), Some(invariant));
    }
}

/// Each letter is the value of a record.
fn records(topic: &str, values: &str) -> Vec<ConsumerRecord> {
    let record = |(offset, value): (i64, char)| ConsumerRecord {
        at: TopicPartition::new(topic, 0),
        offset: Offset(offset),
        timestamp: TimestampMs(0),
        timestamp_type: TimestampType::CreateTime,
        leader_epoch: LeaderEpoch(0),
        key: None,
        value: Some(value.to_string().into()),
        headers: Vec::new(),
    };
    (0..).zip(values.chars()).map(record).collect()
}

#[test]
fn the_first_wrong_record_is_named() {
    let (sent, out) = (Sent(records("in", "cba")), |values| records("out", values));
    sent.assert_each_in(&out("abxcb"), unchanged);
    sent.assert_each_once_in(&out("abc"), unchanged);
    sent.assert_in_order_in(&out("cbcba"), unchanged);
    assert_eq!(
        message_of(|| sent.assert_each_in(&out("c"), unchanged)),
        r#"the output lacks the record for in-0 offset 1: key null, value "b"; it lacks 2 of 3"#
    );
    assert_eq!(
        message_of(|| sent.assert_each_once_in(&out("cbbaa"), unchanged)),
        r#"the output repeats the record for in-0 offset 1, at out-0 offset 2: key null, value "b"; it has 2 too many"#
    );
    assert_eq!(
        message_of(|| sent.assert_in_order_in(&out("cab"), unchanged)),
        r#"the output has the record for in-0 offset 1 after that for offset 2, at out-0 offset 2: key null, value "b""#
    );
    let message = message_of(|| sent.assert_each_once_in(&out("cbxa"), unchanged));
    assert!(message.contains("no input explains, at out-0 offset 2"));
    let alike = Sent(records("in", "aa"));
    let message = message_of(|| alike.assert_in_order_in(&out("aa"), unchanged));
    assert!(message.contains("their order cannot be seen"));
}
