//! The workers of a restored queue get its unfinished tasks.

use super::site::{Site, expect_said};

#[test]
fn a_share_group_goes_on_at_its_first_unfinished_task() {
    let site = Site::new();
    site.on_old(
        "ottla topic create tasks other; ottla group share seek workers --to start --topic tasks --yes
        ottla config set --group workers share.delivery.count.limit=3
        seq 5 | ottla produce tasks; ottla consume tasks --share-group workers -n 5
        seq 6 9 | ottla produce tasks; ottla topic trim tasks --before 2 --yes
        ottla backup create b",
    );
    site.on_new("ottla backup restore b --topic tasks; ottla backup restore b");
    let limit = site.expect_same("ottla config get --group workers share.delivery.count.limit");
    assert!(limit.contains(" 3 "), "{limit}");
    let work = "ottla consume tasks --share-group workers -n 4";
    assert_eq!(site.on_new(work), "6\n7\n8\n9\n");
    // That was a rehearsal, and its workers have finished tasks that are open in the old cluster.
    site.on_old("echo 10 | ottla produce tasks; ottla backup create b");
    let restored = site.run(&site.new, "ottla backup restore b");
    expect_said(restored, 3, "tasks-0 (7; the backup says 3)");
    site.on_new("ottla group delete workers --yes; ottla backup restore b");
    assert_eq!(site.on_new(work), "6\n7\n8\n9\n");
}

#[test]
fn a_queue_whose_workers_have_never_run_keeps_its_tasks() {
    let site = Site::new();
    site.on_old(
        "ottla topic create tasks; ottla config set --group workers share.auto.offset.reset=earliest
        seq 3 | ottla produce tasks; ottla backup create b --topic tasks",
    );
    site.on_new("ottla backup restore b --topic tasks");
    let tasks = site.on_new("timeout 60 ottla consume tasks --share-group workers -n 3");
    assert_eq!(tasks, "1\n2\n3\n");
}

#[test]
fn a_dead_letter_names_the_same_task_after_a_restore() {
    let site = Site::new();
    site.on_old(
        "ottla topic create tasks; ottla topic create dlq.tasks -c errors.deadletterqueue.group.enable=true
        seq 0 9 | ottla produce tasks; ottla topic trim tasks --before 3 --yes
        for offset in 1 5; do
            echo | ottla produce dlq.tasks --tombstone \
                -H __dlq.errors.topic:tasks -H __dlq.errors.partition:0 -H __dlq.errors.offset:$offset
        done
        ottla backup create b",
    );
    site.on_new("ottla backup restore b; ottla backup restore b");
    let redriven = site.run(&site.new, "ottla topic redrive dlq.tasks --yes");
    let said = redriven.stderr;
    assert!(said.contains("no longer has the record"), "{said}");
    site.on_new("ottla topic trim dlq.tasks --before 1 --yes; ottla topic redrive dlq.tasks --yes");
    let tasks = site.on_new("ottla consume tasks --until-end");
    assert_eq!(tasks, "3\n4\n5\n6\n7\n8\n9\n5\n");
}
