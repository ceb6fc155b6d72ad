//! Directories that are missing although the node has used them. Each test follows the advice that the node gives.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests of the program: processes, files and pipes of the operating system"
)]

use crate::common::{TempDir, shell};

/// `$options` configure the node, which writes to the file `log`.
const FUNCTIONS: &str = r#"
serve() {
    exec ottla serve --listen 127.0.0.1:0 --output json -X ottla.disk.reserve.bytes=0 -X ottla.http.listener=off \
        -X offsets.topic.num.partitions=1 $options >ready 2>log
}
wait_for() { for _ in $(seq 1200); do "$@" && return; sleep 0.1; done; echo "in vain: $*"; false; }
up() {
    rm -f ready; serve & node=$!
    wait_for test -s ready
    export OTTLA_BOOTSTRAP=$(grep -o '127.0.0.1:[0-9]*' ready | head -1)
}
down() { kill $node; wait $node; }
has_answered() { test -s ready || ! kill -0 $node 2>/dev/null; }
refuses() { rm -f ready; serve & node=$!; wait_for has_answered; test ! -s ready; }
follow() { eval "$(grep -o "\`$1[^\`]*" log | head -1 | cut -c2-) $2"; }
has_no_leader() { ottla cluster partitions list "$1" --output json | grep -qE '"leader": ?(-1|null)'; }
trap 'status=$?; kill -9 ${node:-} 2>/dev/null || true; [ $status = 0 ] || cat log' EXIT
set -o xtrace
"#;

fn check(script: &str) {
    let dir = TempDir::new();
    let ran = shell(&format!("{FUNCTIONS}{script}"), dir.path())
        .output()
        .unwrap();
    let [out, trace] = [ran.stdout, ran.stderr].map(|it| String::from_utf8(it).unwrap());
    assert!(ran.status.success(), "{trace}\n{out}");
}

#[test]
fn a_new_disk_needs_no_command_and_a_lost_one_does() {
    check(
        r#"
        options="-X log.dirs=first"; up; ottla topic create a; down
        options="-X log.dirs=first,second"; up; ottla topic create b; echo old | ottla produce b; down
        mv first unmounted; refuses; grep -q 'mount its disk' log; test ! -e first/meta.properties; rm -rf first; mv unmounted first
        rm -r second/*; up; grep -q log_dir_absent log; test ! -e second/meta.properties; down
        follow 'ottla format'
        up; wait_for has_no_leader b; wait_for grep -q log_missing log
        follow 'ottla cluster partitions elect b --unclean' --yes
        echo new | ottla produce b; test "$(ottla consume b -o :end)" = new; down
        "#,
    );
}

#[test]
fn a_mark_shows_that_an_empty_data_directory_is_no_first_start() {
    check(
        r#"
        options="--data data -X ottla.data.marks.dir=marks"; up
        mv data unmounted; if wait $node; then false; fi; grep -q 'unmounted or replaced' log
        refuses; refuses; test ! -e data/meta.properties
        follow 'ottla format'; up
        until cp -a data copy; do rm -rf copy; done; mv data original; mv copy data; if wait $node; then false; fi; up; down
        test "$(grep cluster.id data/meta.properties)" = "$(grep cluster.id unmounted/meta.properties)"
        "#,
    );
}

#[test]
fn a_bucket_takes_nothing_while_its_folder_is_absent() {
    check(
        r#"
        options="--data data -X ottla.objects.url=file://$PWD/bucket -X ottla.objects.snapshot.interval.ms=200"; up
        ottla topic create a -c diskless.enable=true; echo 1 | ottla produce a; ottla objects flush
        mv bucket unmounted; mkdir bucket
        wait_for grep -q 'ottla objects claim' log
        if echo 2 | ottla produce a --timeout 1s; then false; fi
        test -z "$(find bucket -name '*.batches')"
        follow 'ottla objects claim' --yes
        echo 3 | ottla produce a; test -n "$(find bucket -name '*.batches')"; down
        "#,
    );
}
