//! Backups in a folder, between real nodes. `tests/backup` has object storage and a failing cluster.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests of the program: processes, files and pipes of the operating system"
)]

mod common;
#[path = "backup/losses.rs"]
mod losses;

use std::fs;
use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread;

use client::{Client, ProducerRecord};
use common::{Node, Ran, TempDir, shell};
use env_tokio::{Runtime, RuntimeOptions};
use protocol::ApiKey;

/// Everything about a record but its offset.
const CONTENT: &str =
    r"ottla consume --until-end --read-committed -f '%p %d %K %k %V %v %h{%k=%v,}\n'";

fn small(command: &mut Command) {
    command.args([
        "-Xottla.disk.reserve.bytes=0",
        "-Xottla.http.listener=off",
        "-Xoffsets.topic.num.partitions=1",
        "-Xtransaction.state.log.num.partitions=1",
        "-Xgroup.initial.rebalance.delay.ms=0",
        "-Xlog.cleaner.backoff.ms=10",
        "-Xauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "-Xsuper.users=User:ANONYMOUS",
    ]);
}

/// Two clusters, and the folder in which scripts run.
struct Site {
    old: Node,
    new: Node,
    dir: TempDir,
}

impl Site {
    fn new() -> Site {
        Site {
            old: Node::start_with(small),
            new: Node::start_with(small),
            dir: TempDir::new(),
        }
    }

    /// `eventually COMMAND` repeats a command until it succeeds.
    fn run(&self, node: &Node, script: &str) -> Ran {
        let functions = r#"
            ottla() { command ottla "$@" $(case $1-$2 in backup-verify|backup-prune) ;; *) echo --timeout 60s;; esac); }
            eventually() { until eval "$1"; do test $SECONDS -lt 200; sleep 0.05; done; }"#;
        let mut command = shell(&format!("{functions}\n{script}"), self.dir.path());
        let ended = command
            .env("OTTLA_BOOTSTRAP", &node.bootstrap)
            .output()
            .unwrap();
        Ran {
            code: ended.status.code().unwrap(),
            stdout: String::from_utf8(ended.stdout).unwrap(),
            stderr: String::from_utf8(ended.stderr).unwrap(),
        }
    }

    #[track_caller]
    fn on_old(&self, script: &str) -> String {
        self.run(&self.old, script).expect(0)
    }

    #[track_caller]
    fn on_new(&self, script: &str) -> String {
        self.run(&self.new, script).expect(0)
    }

    /// Returns what both print.
    #[track_caller]
    fn expect_same(&self, script: &str) -> String {
        let printed = self.on_old(script);
        assert_eq!(self.on_new(script), printed, "{script}");
        printed
    }

    /// Returns the number of records.
    #[track_caller]
    fn expect_same_records(&self, topic: &str) -> usize {
        let printed = self.expect_same(&format!("{CONTENT} {topic} | sort -s -k 1,1"));
        printed.lines().count()
    }

    /// Returns the bytes that were written.
    fn back_up(&self) -> u64 {
        let created = self.run(&self.old, "ottla backup create b --output json");
        created.json()["written_bytes"].as_u64().unwrap()
    }

    fn files(&self, folder: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.dir.join("b").join(folder)).unwrap();
        entries.map(|it| it.unwrap().path()).collect()
    }
}

/// A proxy before the old node. It stops `backup create` at a chosen request, while the cluster changes.
struct Gate {
    /// The APIs that have yet to be seen, in this order, and whom to tell then.
    awaited: Arc<Mutex<(Vec<ApiKey>, Sender<Sender<()>>)>>,
    stopped: Receiver<Sender<()>>,
}

impl Gate {
    fn new() -> (Site, Gate) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut old = Node::start_with(|command| {
            small(command);
            command.arg(format!("-Xadvertised.listeners=PLAINTEXT://{address}"));
        });
        let behind = std::mem::replace(&mut old.bootstrap, address);
        let (tell, stopped) = channel();
        let awaited = Arc::new(Mutex::new((Vec::new(), tell)));
        let gate = Gate {
            awaited: awaited.clone(),
            stopped,
        };
        thread::spawn(move || {
            for mut client in listener.incoming().flatten() {
                let Ok(mut node) = TcpStream::connect(&behind) else {
                    return;
                };
                let (mut answers, mut back) =
                    (node.try_clone().unwrap(), client.try_clone().unwrap());
                thread::spawn(move || {
                    (
                        io::copy(&mut answers, &mut back),
                        back.shutdown(Shutdown::Both),
                    )
                });
                let awaited = awaited.clone();
                thread::spawn(move || {
                    while let Ok(request) = read_request(&mut client) {
                        if request[14..].starts_with(b"gated") {
                            let (apis, tell) = &mut *awaited.lock().unwrap();
                            let is_it = |api: &mut ApiKey| request[4..6] == api.0.to_be_bytes();
                            if apis.pop_if(is_it).is_some() && apis.is_empty() {
                                let (go, wait) = channel();
                                tell.send(go).unwrap();
                                let _ = wait.recv();
                            }
                        }
                        let _ = node.write_all(&request);
                    }
                    node.shutdown(Shutdown::Both)
                });
            }
        });
        let (new, dir) = (Node::start_with(small), TempDir::new());
        (Site { old, new, dir }, gate)
    }

    /// Makes a backup, and runs `script` just before the last of these requests.
    #[track_caller]
    fn back_up(&self, site: &Site, apis: &[ApiKey], script: &str) -> Ran {
        self.awaited.lock().unwrap().0 = apis.iter().rev().copied().collect();
        thread::scope(|scope| {
            let created =
                scope.spawn(|| site.run(&site.old, "ottla backup create b --client-id gated"));
            let go = self
                .stopped
                .recv_timeout(std::time::Duration::from_secs(200))
                .unwrap();
            site.on_old(script);
            drop(go);
            created.join().unwrap()
        })
    }
}

/// With its size.
fn read_request(client: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut size = [0; 4];
    client.read_exact(&mut size)?;
    let mut request = size.to_vec();
    request.resize(4 + u32::from_be_bytes(size) as usize, 0);
    client.read_exact(&mut request[4..])?;
    Ok(request)
}

#[track_caller]
fn expect_said(ran: Ran, code: i32, part: &str) {
    assert!(ran.stderr.contains(part), "{part}: {}", ran.stderr);
    ran.expect(code);
}

const FIRST_FETCH: &[ApiKey] = &[ApiKey::LIST_GROUPS, ApiKey::FETCH];
/// Compacts as soon as a later record arrives.
const EAGER: &str = "cleanup.policy=compact segment.ms=1 min.cleanable.dirty.ratio=0";

#[test]
fn a_restore_brings_back_records_groups_settings_and_rights() {
    let site = Site::new();
    site.on_old(
        r"ottla topic create orders -p 3 -c retention.ms=30d
        ottla topic create stamped -c message.timestamp.type=LogAppendTime
        ottla topic create empty
        for codec in none gzip snappy lz4 zstd; do
            seq 200 | sed 's/.*/k& &/' | ottla produce orders -f '%k %v\n' -z $codec -H codec:$codec
        done
        echo | ottla produce orders -k gone --tombstone
        head -c 1000000 /dev/zero | tr '\0' x | ottla produce orders
        ottla topic alter orders --set max.message.bytes=2000
        seq 5 | ottla produce stamped
        ottla group seek billing --to +7 --topic orders --yes
        ottla config set --group billing consumer.session.timeout.ms=50000
        ottla config set --all-brokers log.cleaner.threads=2
        ottla user create alice
        ottla acl create alice read topic:orders
        ottla quota set --user alice producer_byte_rate=1000
        ottla backup create b
        ottla backup verify b",
    );
    site.on_new("ottla backup restore b --dry-run");
    assert_eq!(site.on_new("ottla topic list --output json"), "[]\n");
    let restored = site.run(&site.new, "ottla backup restore b --output json");
    assert!(
        restored.stderr.contains("unless they exist: alice"),
        "{}",
        restored.stderr
    );
    assert_eq!(restored.json()[1]["same_offsets"], true);
    assert_eq!(site.expect_same_records("orders"), 1002);
    assert_eq!(site.expect_same_records("stamped"), 5);
    for (script, part) in [
        ("ottla topic list", "empty"),
        ("ottla topic offsets orders", "orders"),
        ("ottla group describe billing", "981"),
        ("ottla config get --topic orders retention.ms", "2592000000"),
        (
            "ottla config get --topic stamped message.timestamp.type",
            "LogAppendTime",
        ),
        ("ottla config get --group billing", "50000"),
        ("ottla config get --all-brokers", "log.cleaner.threads"),
        ("ottla acl list", "alice"),
        ("ottla quota describe", "1000"),
    ] {
        let printed = site.expect_same(script);
        assert!(printed.contains(part), "{script}: {printed}");
    }
    // A second restore takes nothing back.
    site.on_new("ottla group seek billing --to end --topic orders --yes");
    let before = site.on_new("ottla group describe billing");
    site.on_new("ottla backup restore b");
    assert_eq!(site.on_new("ottla group describe billing"), before);
    assert_eq!(site.expect_same_records("orders"), 1002);
}

#[test]
fn aborted_and_open_transactions_stay_out_and_groups_keep_their_place() {
    let site = Site::new();
    site.on_old(
        "ottla topic create t; seq 0 3 | ottla produce t; ottla topic trim t --before 2 --yes",
    );
    let runtime = Runtime::new(&RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let client = Client::new(runtime.env(), &site.old.bootstrap).unwrap();
        let mut producer = client.transactional_producer("p").await.unwrap();
        for value in ["aborted", "committed", "open"] {
            let transaction = producer.begin().await.unwrap();
            let sent = transaction.send(ProducerRecord::new("t", value)).await;
            sent.unwrap().await.unwrap();
            match value {
                "aborted" => transaction.abort().await.unwrap(),
                "committed" => transaction.commit().await.unwrap(),
                _ => {
                    // Offset 5 is the marker of the aborted transaction.
                    site.on_old("ottla group seek g --to 5 --topic t --yes");
                    let created = site.run(&site.old, "ottla backup create b --wait 1ms");
                    assert!(
                        created.stderr.contains("records of t-0"),
                        "{}",
                        created.stderr
                    );
                    created.expect(3);
                    transaction.commit().await.unwrap();
                }
            }
        }
    });
    let restored = site.run(
        &site.new,
        "ottla backup restore b --offset-map map.csv --output json",
    );
    assert!(
        restored.stdout.contains(r#""same_offsets": false"#),
        "{}",
        restored.stdout
    );
    expect_said(restored, 3, "records of t-0");
    let all = r"ottla consume t --until-end -f '%o %v\n'";
    assert_eq!(site.on_new(all), "0 2\n1 3\n2 committed\n");
    assert_eq!(site.on_new("ottla consume t -g g -n 1"), "committed\n");
    assert_eq!(
        site.on_new("cat map.csv"),
        "topic,partition,old_offset,new_offset,records\nt,0,2,0,2\nt,0,6,2,1\n"
    );
    // The next backup has the transaction that was open, and its restore adds only that.
    site.on_old("eventually 'ottla consume t --until-end --read-committed | grep open'");
    site.back_up();
    site.on_new("ottla backup restore b");
    assert_eq!(site.expect_same_records("t"), 4);
}

#[test]
fn a_backup_waits_for_results_that_lie_behind_an_open_transaction() {
    let site = Site::new();
    site.on_old("ottla topic create in out; seq 5 | ottla produce in");
    let runtime = Runtime::new(&RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let client = Client::new(runtime.env(), &site.old.bootstrap).unwrap();
        let mut producer = client.transactional_producer("other").await.unwrap();
        let transaction = producer.begin().await.unwrap();
        let sent = transaction.send(ProducerRecord::new("out", "open")).await;
        sent.unwrap().await.unwrap();
        site.on_old(
            "seq 5 | ottla produce out; ottla group seek app --to end --topic in --yes
            (ottla backup create b; touch done) &> said &
            eventually 'grep waiting said || test -e done'",
        );
        transaction.abort().await.unwrap();
    });
    site.on_new("eventually 'test -e done'; ottla backup restore b");
    assert_eq!(site.expect_same_records("out"), 5);
}

#[test]
fn a_backup_waits_for_groups_that_have_no_coordinator() {
    let three = Node::start_with(|command| {
        small(command);
        command.args(["--nodes=3", "-Xoffsets.topic.replication.factor=1"]);
    });
    let dir = TempDir::new();
    let pids = three.ready["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["pid"].to_string());
    // The node of the only coordinator stops, and is started again some seconds later.
    let script = format!(
        "pids=(none {})
        ottla topic create t -r 3 --timeout 60s
        ottla group seek g --to start --topic t --yes --timeout 60s
        node=$(ottla cluster partitions list __consumer_offsets --timeout 60s | awk 'NR == 2 {{ print $3 }}')
        kill ${{pids[node]}}
        while kill -0 ${{pids[node]}}; do sleep 0.05; done 2> /dev/null
        ottla backup create b --timeout 120s",
        pids.collect::<Vec<_>>().join(" ")
    );
    let mut command = shell(&script, dir.path());
    let ended = command
        .env("OTTLA_BOOTSTRAP", &three.bootstrap)
        .output()
        .unwrap();
    assert!(
        String::from_utf8_lossy(&ended.stdout).contains(", 1 group"),
        "{ended:?}"
    );
}

#[test]
fn a_restored_topic_keeps_its_retention_and_a_restore_can_be_finished_after_it() {
    let site = Site::new();
    site.on_old(
        "ottla topic create t; seq 5 | ottla produce t; ottla group seek g --to 2 --topic t --yes
        ottla backup create b; ottla topic trim t --before 5 --yes",
    );
    site.on_new(
        "ottla config set --all-brokers log.retention.ms=1; ottla backup restore b --skip groups",
    );
    site.on_new("ottla config get --topic t retention.ms | grep 604800000");
    site.on_new("ottla topic trim t --before 5 --yes");
    let again = site.run(&site.new, "ottla backup restore b");
    for part in [
        "has deleted 5 records",
        "none is written",
        "restored group g",
    ] {
        assert!(again.stderr.contains(part), "{}", again.stderr);
    }
    again.expect(0);
    // The topic of the backup looks the same, but it has not been restored.
    site.run(&site.old, "ottla backup restore b").expect(7);
}

#[test]
fn an_empty_cluster_does_not_displace_the_backups_of_a_lost_one() {
    let site = Site::new();
    site.on_old("ottla topic create t; ottla backup create b; ottla topic delete t --yes");
    site.on_old("eventually 'test -z \"$(ottla topic list --output jsonl)\"'");
    for (node, part) in [
        (&site.new, "is of cluster"),
        (&site.old, "none of the topics"),
    ] {
        let refused = site.run(node, "ottla backup create b --full");
        assert!(refused.stderr.contains(part), "{}", refused.stderr);
        refused.expect(7);
    }
    site.on_new(
        "ottla backup restore b; ottla backup create b --new-cluster; ottla backup create b",
    );
}

#[test]
fn a_key_whose_tombstone_came_and_went_between_two_backups_stays_deleted() {
    let site = Site::new();
    site.on_old(
        r"ottla topic create t -c cleanup.policy=compact -c delete.retention.ms=0 -c segment.ms=1 \
            -c min.cleanable.dirty.ratio=0
        # In one batch, compaction would change the checksum by which a backup recognises its log.
        echo 1 | ottla produce t -k gone; echo 2 | ottla produce t -k kept
        ottla backup create b
        echo | ottla produce t -k gone --tombstone
        eventually 'echo 3 | ottla produce t -k tick; test -z $(ottla consume t --until-end -f %k | grep gone)'
        ottla config set --topic t cleanup.policy=delete
        ottla backup create b",
    );
    site.on_new("ottla backup restore b");
    let keys = site.on_new(r"ottla consume t --until-end -f '%k\n' | uniq");
    assert_eq!(keys, "kept\ntick\n");
}

#[test]
fn a_later_backup_copies_only_what_is_new_and_prune_keeps_what_it_needs() {
    let site = Site::new();
    site.on_old("ottla topic create t; seq 5000 | ottla produce t");
    let first = site.back_up();
    assert_eq!(site.back_up(), 0);
    assert!(site.on_old("command ottla backup list b").contains(" KiB "));
    site.on_old("seq 5001 5100 | ottla produce t");
    assert!((1..first / 10).contains(&site.back_up()));
    site.on_old("ottla topic trim t --before 4990 --yes");
    assert!((1..first / 10).contains(&site.back_up()));
    site.on_new(
        "ottla backup restore b --topic t=first --id $(ls b/backups | sed -n '1s/.json//p')",
    );
    assert_eq!(
        site.on_new("ottla consume first --until-end"),
        site.on_new("seq 5000")
    );
    site.run(&site.old, "ottla backup prune b --keep 1")
        .expect(7);
    // An old manifest is damaged, and an interrupted backup has left a file.
    site.on_old(
        "echo >> b/backups/$(ls b/backups | sed -n 1p); touch b/records/$(printf %064d 0).1-1.tmp b/records/mine
        ottla backup prune b --keep 1 --yes; ottla backup verify b; rm b/records/mine",
    );
    assert_eq!(
        (site.files("backups").len(), site.files("records").len()),
        (1, 2)
    );
    site.on_new("ottla backup restore b");
    assert_eq!(site.expect_same_records("t"), 110);
}

#[test]
fn a_log_that_was_replaced_is_copied_again() {
    let mut site = Site::new();
    site.on_old("ottla topic create t again; seq 3 | ottla produce t; seq 3 | ottla produce again");
    let (_, data) = site.old.stop();
    let mut copy = shell(
        &format!("cp -r {}/data .", data.path().display()),
        site.dir.path(),
    );
    assert!(copy.status().unwrap().success());
    site.old = Node::start_in(data, small);
    site.on_old("echo lost | ottla produce t");
    site.back_up();
    // The node goes back in time, as after an unclean election.
    let (_, data) = site.old.stop();
    fs::remove_dir_all(data.join("data")).unwrap();
    fs::rename(site.dir.join("data"), data.join("data")).unwrap();
    site.old = Node::start_in(data, small);
    site.on_old(
        "seq 4 6 | ottla produce t
        ottla topic delete again --yes; ottla topic create again; seq 11 15 | ottla produce again",
    );
    expect_said(
        site.run(&site.old, "ottla backup create b"),
        0,
        "topic again was deleted",
    );
    site.run(&site.new, "ottla backup restore b").expect(0);
    assert_eq!(site.expect_same_records("t"), 6);
    assert_eq!(site.expect_same_records("again"), 5);
}

#[test]
fn damage_is_found_and_never_restored() {
    let site = Site::new();
    site.on_old("ottla topic create t; seq 100 | ottla produce t; ottla backup create b");
    let damage = |file: &PathBuf| {
        let mut bytes = fs::read(file).unwrap();
        bytes[7] ^= 1;
        fs::write(file, bytes).unwrap();
    };
    let expect_failure = |script, part| {
        let ran = site.run(&site.new, script);
        assert!(ran.code == 1 && ran.stderr.contains(part), "{}", ran.stderr);
    };
    let chunk = site.files("records").remove(0);
    damage(&chunk);
    expect_failure("ottla backup verify b", "t-0, offsets 0 to 99");
    expect_failure("ottla backup restore b", "the checksum is wrong");
    assert_eq!(site.on_new("ottla consume t --until-end"), "");
    let unfinished = site.run(&site.new, "ottla backup create other");
    assert!(
        unfinished.stderr.contains("is not complete"),
        "{}",
        unfinished.stderr
    );
    unfinished.expect(7);
    site.on_old("ottla backup create b --full; ottla backup verify b");
    fs::remove_file(&chunk).unwrap();
    expect_failure("ottla backup verify b", "cannot read");
    expect_failure("ottla backup restore b --dry-run", "is missing");
    assert!(site.back_up() > 0);
    site.on_new("ottla backup restore b");
    assert_eq!(site.expect_same_records("t"), 100);
    site.expect_same("ottla config get --topic t max.message.bytes");
    site.files("backups").iter().for_each(damage);
    expect_failure("ottla backup verify b", "its manifest is damaged");
}

#[test]
fn a_restore_that_does_not_fit_changes_nothing() {
    let site = Site::new();
    site.on_old(
        r"ottla topic create a t; seq 3 | ottla produce t
        echo 1000000000000 old | ottla produce a -f '%d %v\n'
        ottla backup create b",
    );
    site.on_new("ottla topic create t; ottla topic create wide -p 2; echo mine | ottla produce t");
    let state = "ottla topic list; ottla config get --topic t; ottla consume t --until-end";
    let before = site.on_new(state);
    for (arguments, code, part) in [
        ("b", 7, "topic t has other records"),
        ("b -t t=wide", 7, "has 2 partitions"),
        ("b -t a -r 3", 1, "--replicas N"),
        ("b -t a --set retention=1", 1, "--set KEY="),
        ("b -t a --dry-run", 0, "older than its retention.ms"),
        ("b -t a -t t=a", 2, "twice"),
        ("b -t nothing", 4, "no topic `nothing`"),
        ("b --id ../x", 4, "no backup ../x"),
        ("nowhere", 4, "the folder does not exist"),
        ("gs://bucket", 2, "not supported"),
    ] {
        let ran = site.run(&site.new, &format!("ottla backup restore {arguments}"));
        assert!(
            ran.code == code && ran.stderr.contains(part),
            "{arguments}: {} {}",
            ran.code,
            ran.stderr
        );
    }
    assert_eq!(site.on_new(state), before);
}

#[test]
fn a_restore_leaves_the_settings_of_an_intact_topic() {
    Site::new().on_old(
        "ottla topic create live lost; seq 3 | ottla produce live; ottla backup create b
        ottla config set --topic live retention.ms=123456789012; ottla topic delete lost --yes
        ottla backup restore b
        ottla topic describe lost
        ottla config get --topic live retention.ms | grep 123456789012",
    );
}

/// As the source connectors of Kafka Connect do it.
#[test]
fn a_position_in_a_compacted_topic_is_not_ahead_of_its_data() {
    let (site, gate) = Gate::new();
    let write =
        |row| format!("echo {row} | ottla produce data; echo {row} | ottla produce positions -k k");
    site.on_old("ottla topic create data; ottla topic create positions -c cleanup.policy=compact");
    site.on_old(&write(1));
    let restored = || {
        site.on_new(
            "ottla backup restore b > /dev/null
            for topic in data positions; do ottla consume $topic --until-end | tail -n 1; done",
        )
    };
    gate.back_up(&site, FIRST_FETCH, &write(2)).expect(0);
    assert_eq!(restored(), "1\n1\n");
    // Between the ends of the two topics.
    let mut between = [ApiKey::LIST_OFFSETS; 4];
    between[0] = ApiKey::LIST_GROUPS;
    gate.back_up(&site, &between, &write(3)).expect(0);
    assert_eq!(restored(), "3\n2\n");
}

#[test]
fn compaction_under_the_copy_loses_no_key() {
    let (site, gate) = Gate::new();
    site.on_old(&format!(
        "ottla topic create t; ottla config set --topic t {EAGER}; echo old | ottla produce t -k k"
    ));
    let replace = "echo new | ottla produce t -k k
        eventually 'echo - | ottla produce t -k tick; test -z $(ottla consume t --until-end | grep old)'";
    expect_said(
        gate.back_up(&site, FIRST_FETCH, replace),
        3,
        "t-0 was compacted during",
    );
    site.run(&site.new, "ottla backup restore b").expect(3);
    site.on_new("ottla consume t --until-end | grep new");
}

#[test]
fn results_in_a_topic_that_is_made_while_the_backup_begins_are_in_it() {
    let (site, gate) = Gate::new();
    site.on_old("ottla topic create in; seq 5 | ottla produce in; ottla group seek app --to 0 --topic in --yes");
    let work = "ottla topic create out; seq 5 | ottla produce out; ottla group seek app --to 5 --topic in --yes";
    gate.back_up(&site, &[ApiKey::LIST_GROUPS], work).expect(0);
    site.on_new("ottla backup restore b");
    assert_eq!(site.expect_same_records("out"), 5);
    // The offset 5 is read, and then belongs to a topic that is gone.
    let again = "ottla topic delete in --yes; ottla topic create in; seq 9 | ottla produce in";
    let created = gate.back_up(
        &site,
        &[ApiKey::OFFSET_FETCH, ApiKey::DESCRIBE_CONFIGS],
        again,
    );
    assert!(created.stdout.contains("14 records of 2 topics, 0 groups"));
    expect_said(
        created,
        3,
        "the offsets of group app in topic in are left out",
    );
}

#[test]
fn a_topic_that_is_deleted_meanwhile_is_left_out_unless_it_is_the_last() {
    let (site, gate) = Gate::new();
    site.on_old(
        "ottla topic create kept; ottla topic create gone -p 9; seq 3 | ottla produce kept
        seq 50 | ottla produce gone; ottla group seek g --to start --topic gone --yes",
    );
    let created = gate.back_up(&site, FIRST_FETCH, "ottla topic delete gone --yes");
    assert!(
        created.stdout.contains("3 records of 1 topic, 0 groups"),
        "{}",
        created.stderr
    );
    expect_said(created, 3, "topic gone was deleted during");
    let created = gate.back_up(&site, FIRST_FETCH, "ottla topic delete kept --yes");
    expect_said(created, 1, "no backup was made");
}

#[test]
fn only_the_records_of_aborted_transactions_stay_out() {
    let site = Site::new();
    site.on_old("ottla topic create t");
    let runtime = Runtime::new(&RuntimeOptions::default()).unwrap();
    runtime.block_on(async {
        let client = Client::new(runtime.env(), &site.old.bootstrap).unwrap();
        let mut producers = Vec::new();
        for id in ["a", "b", "c"] {
            producers.push(client.transactional_producer(id).await.unwrap());
        }
        for _ in 0..2 {
            let mut open = Vec::new();
            for (producer, value) in producers.iter_mut().zip(["aborted", "kept", "aborted"]) {
                let transaction = producer.begin().await.unwrap();
                let sent = transaction.send(ProducerRecord::new("t", value)).await;
                sent.unwrap().await.unwrap();
                open.push(transaction);
            }
            open.pop().unwrap().abort().await.unwrap();
            open.pop().unwrap().commit().await.unwrap();
            open.pop().unwrap().abort().await.unwrap();
        }
    });
    site.back_up();
    site.on_new("ottla backup restore b");
    assert_eq!(site.on_new("ottla consume t --until-end"), "kept\nkept\n");
}

#[test]
fn restored_defaults_do_not_reach_other_topics() {
    let site = Site::new();
    site.on_old("ottla config set --all-brokers log.retention.ms=3600000; ottla topic create mine; ottla backup create b");
    let restore = |more| site.run(&site.new, &format!("ottla backup restore b {more}"));
    site.on_new("ottla topic create theirs");
    expect_said(
        restore(""),
        3,
        "config set --all-brokers log.retention.ms=3600000",
    );
    site.on_new("ottla config get --topic theirs retention.ms | grep 604800000; ottla topic delete theirs --yes");
    expect_said(
        restore("--dry-run"),
        0,
        "all brokers: log.retention.ms=3600000",
    );
    expect_said(
        restore(""),
        0,
        "restored the defaults of all brokers (log.retention.ms=3600000)",
    );
    // The original has no retention of its own.
    site.on_old("ottla config unset --all-brokers log.retention.ms");
    expect_said(
        site.run(&site.old, "ottla backup restore b"),
        3,
        "they can change mine",
    );
}

#[test]
fn acls_come_last_and_can_be_restored_without_topics() {
    let mut site = Site::new();
    site.on_old(
        "ottla topic create t; ottla group seek g --to start --topic t --yes; ottla acl create alice read group:g
        ottla backup create b; ottla acl delete alice read group:g --yes; seq 3 | ottla produce t
        ottla backup restore b --skip topics; eventually 'ottla acl list | grep alice'",
    );
    // Here the ACL takes the group away from this client.
    site.new = Node::start_with(|command| {
        small(command);
        command.args([
            "-Xsuper.users=User:admin",
            "-Xallow.everyone.if.no.acl.found=true",
        ]);
    });
    expect_said(
        site.run(&site.new, "ottla backup restore b"),
        0,
        "restored group g",
    );
}

#[test]
fn a_topic_that_compaction_has_emptied_does_not_count_as_whole() {
    let site = Site::new();
    site.on_old(&format!(
        "ottla topic create t -c segment.ms=1
        for i in 1 2 3; do echo $i | ottla produce t -k k; done; ottla backup create b
        ottla config set --topic t {EAGER}
        eventually 'test -z $(ottla consume t --until-end | grep 1)'
        ottla config set --topic t cleanup.policy=delete"
    ));
    expect_said(
        site.run(&site.old, "ottla backup restore b"),
        7,
        "has deleted records",
    );
}

#[test]
fn an_empty_topic_gets_the_settings_of_the_backup_and_a_restored_one_keeps_its_own() {
    let site = Site::new();
    site.on_old("ottla topic create t -c segment.ms=7654321; seq 3 | ottla produce t; ottla backup create b");
    site.on_new(
        "ottla topic create t -c delete.retention.ms=0 -c segment.ms=1234567
        ottla backup restore b --set segment.ms= --set retention.ms=-1
        ottla config get --topic t delete.retention.ms | grep 86400000
        ottla config get --topic t segment.ms | grep 604800000
        ottla backup restore b
        ottla config get --topic t retention.ms | grep -e ' -1 '",
    );
}

#[test]
fn a_file_that_full_has_left_behind_is_not_trusted_again() {
    Site::new().on_old(
        "ottla topic create t; seq 5 | ottla produce t; ottla backup create b; first=$(ls b/records)
        seq 6 10 | ottla produce t; ottla backup create b
        echo damage >> b/records/$(ls b/records | grep -v $first)
        ottla backup create b --full; ottla topic trim t --before 5 --yes
        ottla backup create b; ottla backup verify b",
    );
}

#[test]
fn the_newest_backup_is_the_last_one_made() {
    let site = Site::new();
    site.on_old("ottla topic create t; ottla backup create b");
    // A wrong clock has made the first backup.
    let created = site.run(
        &site.old,
        "cd b/backups; name=$(ls); mv $name 2999${name:4}; cd ../..; seq 3 | ottla produce t; ottla backup create b",
    );
    expect_said(created, 0, "check the clocks");
    site.on_old("touch b/backups/{2020-db,notes}.json; ottla backup prune b --keep 1 --yes; rm b/backups/{2020-db,notes}.json");
    site.on_new("ottla backup restore b");
    assert_eq!(site.expect_same_records("t"), 3);
    // `--full` passes only a damaged backup: one that cannot be read may be of another cluster.
    let created = site.run(
        &site.old,
        r#"echo '{"format": 2}' > later; mv later b/backups/30000101T000000.000Z-$(sha256sum < later | cut -c 1-8).json
        ottla backup create b --full"#,
    );
    expect_said(created, 1, "needs a newer version");
}

#[test]
fn restored_defaults_do_not_reach_a_mirrored_topic() {
    let site = Site::new();
    let write = r"ottla topic create t; echo 4000000000 x | ottla produce t -f '%d %v\n'";
    let keep = "ottla config set --all-brokers log.retention.ms=-1";
    site.on_old(&format!("{keep}; {write}; ottla backup create b"));
    site.on_new(&write.replace("create t", "create t -c retention.ms=-1"));
    let restored = site.run(&site.new, "ottla backup restore b");
    expect_said(restored, 3, "they can change t");
}

#[test]
fn a_compacted_topic_keeps_its_history_under_other_defaults() {
    let site = Site::new();
    site.on_old(
        "ottla config set --all-brokers log.cleaner.min.compaction.lag.ms=7654321 log.cleaner.delete.retention.ms=987654321
        ottla topic create t -c cleanup.policy=compact; ottla backup create b",
    );
    site.on_new(
        "ottla backup restore b --topic t
        ottla config get --topic t min.compaction.lag.ms | grep 7654321
        ottla config get --topic t delete.retention.ms | grep 987654321",
    );
}

#[test]
fn prune_keeps_the_last_backup_that_has_all_its_files() {
    let site = Site::new();
    site.on_old(
        "ottla topic create t; seq 5 | ottla produce t; ottla backup create b; first=$(ls b/records)
        seq 6 10 | ottla produce t; ottla backup create b; rm b/records/$(ls b/records | grep -v $first)",
    );
    let pruned = site.run(&site.old, "ottla backup prune b --keep 1 --yes");
    expect_said(pruned, 1, "lacks a file");
    assert_eq!(site.files("backups").len(), 2);
}

#[test]
fn a_restore_does_not_silently_give_fewer_replicas() {
    let site = Site {
        old: Node::start_with(small),
        new: Node::start_three(),
        dir: TempDir::new(),
    };
    site.on_old("ottla topic create t; seq 3 | ottla produce t; ottla backup create b");
    let restore = |more| site.run(&site.new, &format!("ottla backup restore b {more}"));
    expect_said(restore("--dry-run"), 0, "add `--replicas 3`");
    site.on_new(
        "ottla topic create t -r 1
        for node in ${OTTLA_BOOTSTRAP//,/ }; do eventually \"ottla topic describe t -b $node\"; done",
    );
    expect_said(restore("-r 3"), 7, "has 1 of the 3 replicas");
}

/// A controller, and the brokers 2 and 3.
fn two_brokers() -> (Node, Site) {
    let controller = Node::start_with(|command| {
        small(command);
        command.arg("-Xprocess.roles=controller");
    });
    let broker = |id| {
        Node::start_with(|command| {
            small(command);
            command.args(["-Xprocess.roles=broker", "--node-id", id]);
            command.args(["--join", &controller.bootstrap]);
            command.arg("-Xoffsets.topic.replication.factor=2");
        })
    };
    let site = Site {
        old: broker("2"),
        new: broker("3"),
        dir: TempDir::new(),
    };
    (controller, site)
}

#[test]
fn a_broker_that_is_behind_does_not_give_an_old_backup() {
    let (controller, site) = two_brokers();
    let (controller, behind, address) = (controller.pid(), site.new.pid(), &site.new.bootstrap);
    // The first change answers the fetch that broker 3 has sent. It gets no later one, such as the topic on broker 2.
    let created = site.on_old(&format!(
        "kill -STOP {behind}
        trap 'kill -CONT {controller} {behind}' EXIT
        ottla config set --all-brokers log.retention.ms=-1
        for n in $(seq 99); do
            ottla topic create t$n -r 1
            ottla cluster partitions list t$n | awk 'NR == 2 {{ exit $3 != 2 }}' && break
        done
        seq 7 | ottla produce t$n
        kill -STOP {controller}; kill -CONT {behind}
        ottla backup create b --topic t$n -b {address}"
    ));
    assert!(created.contains("7 records of 1 topic"), "{created}");
}

#[test]
fn a_coordinator_that_is_behind_does_not_give_a_backup_without_its_groups() {
    let (controller, site) = two_brokers();
    let (controller, behind) = (controller.pid(), site.new.pid());
    // As above, broker 3 gets the first change, but not the one that makes it the coordinator.
    let script = format!(
        r#"leader() {{ ottla cluster partitions list $1 | awk 'NR == 2 {{ print $3 }}'; }}
        for n in $(seq 99); do ottla topic create t$n -r 1; test $(leader t$n) = 2 && break; done
        ottla group seek g --to start --topic t$n --yes
        ottla cluster partitions move __consumer_offsets --to 2,3 --yes
        eventually 'test $(leader __consumer_offsets) = 2'
        ottla backup create b --topic t$n | grep ', 1 group'
        kill -STOP {behind}
        trap 'kill -CONT {controller} {behind}' EXIT
        ottla config set --all-brokers log.retention.ms=-1
        ottla cluster partitions move __consumer_offsets --to 3,2 --yes
        eventually 'test $(leader __consumer_offsets) = 3'
        kill -STOP {controller}; kill -CONT {behind}
        command ottla backup create b --topic t$n --timeout 1s || true
        ls b/backups | wc -l; grep -l '"g"' b/backups/* | wc -l"#
    );
    let printed = site.on_old(&script);
    let counts: Vec<_> = printed.lines().rev().take(2).collect();
    assert_eq!(counts[0], counts[1], "each backup has the group: {printed}");
}
