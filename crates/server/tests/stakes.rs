//! Commands that destroy records ask first, needed topics stay, and transactions are read and aborted as a whole.

use std::process::{Command, Stdio};

use crate::common::{AtTerminal, Node, TempDir, shell, watchdog};

/// * `says CODE TEXT COMMAND...` expects an exit code, and a text in the output.
/// * `asks TEXT ARGUMENT...` expects that `ottla` shows the text, and needs `--yes`.
/// * `begin ID` leaves a transaction open in topic `t`, until `commit` ends its input.
const FUNCTIONS: &str = r#"
    trap 'kill $(jobs -p) 2> /dev/null || true' EXIT
    ottla() { env ottla "$@" --timeout 60s; }
    eventually() { until eval "$1"; do test $SECONDS -lt 100; sleep 0.05; done; }
    says() {
        local code=0
        "${@:3}" > said 2>&1 < /dev/null || code=$?
        test $code = $1 && grep -qF -- "$2" said || { echo "${*:3}: $code: $(cat said)" >&2; exit 1; }
    }
    asks() { says 7 "$1" ottla "${@:2}"; grep -q 'needs confirmation' said; }
    count() { ottla consume "$@" --until-end | wc -l; }
    old() { seq 10 | sed "s/.*/$((($(date +%s) - 7200) * 1000)) k &/" | ottla produce $1 -f '%d %k %v\n'; }
    begin() {
        mkfifo $1
        env ottla produce t --txn $1 --txn-timeout 10m < $1 > $1.log 2>&1 &
        writer=$!
        exec 3> $1
        echo $1 >&3
        eventually "ottla consume t --until-end --read-uncommitted | grep $1"
    }
    commit() { exec 3>&-; wait $writer; }
"#;

fn small(command: &mut Command) {
    command.args([
        "-Xottla.disk.reserve.bytes=0",
        "-Xottla.http.listener=off",
        "-Xoffsets.topic.num.partitions=1",
        "-Xtransaction.state.log.num.partitions=2",
        "-Xgroup.initial.rebalance.delay.ms=0",
        "-Xlog.retention.hours=1",
        "-Xlog.retention.check.interval.ms=3600000",
    ]);
}

/// An ACL for somebody else takes a resource from the user of the commands.
fn with_acls(command: &mut Command) {
    small(command);
    command.args([
        "-Xauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "-Xallow.everyone.if.no.acl.found=true",
    ]);
}

#[track_caller]
fn run(node: &Node, script: &str) {
    let mut command = shell(&format!("{FUNCTIONS}\n{script}"), node.dir.path());
    command.env("OTTLA_BOOTSTRAP", &node.bootstrap);
    let mut child = command.stdout(Stdio::null()).spawn().unwrap();
    let _watchdog = watchdog(&child);
    assert!(child.wait().unwrap().success());
}

#[test]
fn a_setting_of_a_topic_asks_only_if_it_deletes_records() {
    run(
        &Node::start_with(small),
        r"ottla topic create t empty -p 1 -c retention.ms=-1; old t; seq 5 | ottla produce t -k k
        asks 't: up to 15 records, because retention keeps records for 7ms' topic alter t --set retention.ms=7
        asks 't: up to 10 records' config set --topic t retention.ms=90m
        asks 't: up to 10 records, because retention keeps records for 1h' config unset --topic t retention.ms
        asks 't: about 15 records' topic alter t --set retention.bytes=1
        asks 'newest record of each key' topic alter t --set cleanup.policy=compact
        says 0 'up to 15 records' ottla topic alter t --set retention.ms=7 --dry-run
        says 1 INVALID_CONFIG ottla topic alter t --set retention.ms=7 --set segment.ms=0
        ottla config get --topic t retention.ms | grep -e ' -1 '
        ottla topic alter t --set retention.ms=3h --set retention.bytes=1000000 --set delete.retention.ms=1
        ottla topic alter empty --set retention.ms=7 --set cleanup.policy=compact,delete
        ottla topic trim t --before start
        says 0 'up to 15 records' ottla topic alter t --set retention.ms=7 --yes

        ottla topic create c -c cleanup.policy=compact -c min.compaction.lag.ms=1d; old c
        ottla topic alter c --set retention.ms=7 --set min.compaction.lag.ms=3h
        asks 'c: up to 10 records, because retention' topic alter c --set cleanup.policy=delete
        asks 'c: up to 10 records, because compaction' topic alter c --unset min.compaction.lag.ms
        asks 'c: up to 10 records, because tombstones' topic alter c --set delete.retention.ms=1h",
    );
}

#[test]
fn a_default_asks_for_the_topics_that_follow_it() {
    run(
        &Node::start_with(with_acls),
        r"ottla config set --all-brokers log.retention.ms=-1
        ottla topic create t; ottla topic create own -c retention.ms=-1; old t; old own
        asks 't: up to 10 records' config set --all-brokers log.retention.ms=1h
        test -z $(grep own: said)
        asks 't: up to 10 records' config set --broker 1 log.retention.ms=1h
        asks 't: up to 10 records' config unset --all-brokers log.retention.ms
        asks 'own: up to 10 records' config set --all-brokers log.cleanup.policy=compact
        ottla config set --broker 1 log.retention.ms=1d
        ottla config set --all-brokers log.retention.ms=1

        ottla acl create bob read topic:t
        asks 'topics that you may not see: an unknown number' config unset --broker 1 log.retention.ms
        ottla config set --broker 1 log.retention.ms=2d",
    );
}

#[test]
fn turning_tiering_off_asks() {
    let dir = TempDir::new();
    let bucket = format!(
        "-Xottla.objects.url=file://{}",
        dir.join("bucket").display()
    );
    let node = Node::start_in(dir, |command| {
        small(command);
        command.arg(bucket);
    });
    run(
        &node,
        r"ottla topic create t -c remote.storage.enable=true; seq 5 | ottla produce t; ottla objects flush
        ottla topic alter t --set local.retention.ms=0 --set remote.log.delete.on.disable=true
        asks 't: up to 5 records, because the bucket' topic alter t --set remote.storage.enable=false",
    );
}

#[test]
fn a_person_confirms_at_the_terminal() {
    let node = Node::start_with(small);
    run(&node, "ottla topic create t; seq 3 | ottla produce t");
    for (answer, code) in [("n\n", 7), ("y\n", 0)] {
        let alter = [
            "topic",
            "alter",
            "t",
            "-c",
            "retention.ms=7",
            "-b",
            &node.bootstrap,
        ];
        let mut asked = AtTerminal::start(&alter);
        asked.await_text("Continue?");
        asked.press(answer);
        assert_eq!(asked.end().code, code);
    }
}

#[test]
fn needed_topics_are_not_deleted_by_accident() {
    run(
        &Node::start_with(small),
        r#"ottla topic create in shop-sums-changelog shop-status dlq.in work-configs work-status
        ottla topic create _schemas -c cleanup.policy=compact; echo 1 | ottla produce shop-sums-changelog
        ottla config set --group workers errors.deadletterqueue.topic.name=dlq.in
        for group in shop work; do env ottla consume in --group $group & done
        eventually 'test $(ottla group list | grep -c Stable) = 2'
        for topic in _schemas __consumer_offsets shop-sums-changelog dlq.in work-configs work-status; do
            says 7 "nothing was changed: topic $topic" ottla topic delete shop-status $topic --yes
        done
        says 7 'running stream application shop' ottla topic trim shop-sums-changelog --before end --yes
        says 7 'running stream application shop' ottla config set --all-brokers log.retention.ms=1 --yes
        says 7 'schemas' ottla topic alter _schemas --set cleanup.policy=delete --yes
        env ottla compat install bin
        says 0 'Not deleted: topic dlq.in' bin/kafka-topics.sh --bootstrap-server $OTTLA_BOOTSTRAP --delete --topic '[^i].*'
        test $(ottla topic list --internal --output jsonl | wc -l) = 7

        says 0 'warning: topic work-status' ottla topic delete work-status --yes --force
        ottla config unset --group workers errors.deadletterqueue.topic.name
        kill $(jobs -p); wait
        ottla topic delete dlq.in work-configs --yes
        says 7 'shop-sums-changelog: 1 record' ottla group reset-streams shop
        ottla group reset-streams shop --yes"#,
    );
}

#[test]
fn the_copies_of_a_link_are_counted_and_kept() {
    let source = Node::start_with(small);
    run(&source, "ottla topic create t -c retention.ms=-1; old t");
    let script = r"--topics t --topic-config retention.ms=86400000; ottla link status old --wait
        eventually 'test $(count t) = 10'
        says 7 'the link old' ottla topic delete t --yes
        asks 't: up to 10 records' link alter old --topic-config retention.ms=1000
        asks 't: up to 10 records' link alter old --unset topic.retention.ms
        ottla link alter old --throttle 10
        asks 't: 10 records' link delete old --with-copies";
    let create = format!("ottla link create old --source {}", source.bootstrap);
    run(&Node::start_with(small), &format!("{create} {script}"));
}

#[test]
fn consume_reads_committed_records_and_names_an_open_transaction() {
    run(
        &Node::start_with(small),
        r#"ottla topic create t copy -p 1; echo first | ottla produce t --txn first
        test $(count t) = 1
        begin aborted; kill $writer; commit || true
        ottla consume t -o :end -f json | ottla produce copy -f json
        test $(count copy) = 1; test $(count t --read-uncommitted) = 2
        begin open; echo later | ottla produce t
        for end in '-o :end' '-o 0:6' '--until-end -g g'; do
            says 0 'an open transaction holds back 2 records of t-0, from offset 4 on' ottla consume t $end
            test -z $(grep -x -e aborted -e open -e later said)
        done
        env ottla consume t --from-beginning > tail 2>&1 3>&- &
        eventually 'grep "holds back" tail'
        commit; eventually 'grep -x later tail'"#,
    );
}

#[test]
fn a_transaction_that_the_user_may_not_see_does_not_hang() {
    run(
        &Node::start_with(with_acls),
        r"ottla topic create t -p 1; begin live
        says 0 '' ottla txn hanging --older-than 0s
        ottla txn abort live --dry-run --output json | grep 'records_max.: 1,'
        ottla acl create bob write transactional-id:live
        says 5 '1 open transaction may be live or hanging' ottla txn hanging --older-than 0s
        says 5 'nothing to abort' ottla txn abort --hanging --older-than 0s --yes
        ottla acl delete bob --yes
        commit; test $(count t) = 1",
    );
}

/// With three ids, the coordinator is seldom always the leader of the partition.
#[test]
fn a_producer_cannot_commit_after_an_abort_in_one_partition() {
    run(
        &Node::start_three(),
        r#"ottla topic create t -p 1; env ottla compat install bin
        for id in one two three; do
            begin $id
            offset=$(ottla txn producers t --open --output json | grep -o '"open_from": [0-9]*' | cut -d ' ' -f 2)
            bin/kafka-transactions.sh --bootstrap-server $OTTLA_BOOTSTRAP abort --topic t --partition 0 --start-offset $offset
            if commit; then exit 1; fi
        done
        test $(count t) = 0"#,
    );
}
