//! `prune` runs beside other commands.

use protocol::ApiKey;

use super::gate::{FIRST_FETCH, Gate};
use super::site::{Site, expect_said};

#[test]
fn prune_spares_the_files_of_a_running_create() {
    let (site, gate) = Gate::new();
    // A compacted topic is copied before the gate stops the command.
    site.on_old(
        "ottla topic create t; ottla topic create table -c cleanup.policy=compact
        for n in 1 2; do echo $n | ottla produce t; ottla backup create b; done; echo 1 | ottla produce table -k k",
    );
    let meanwhile = "ottla backup create b --full; ottla backup prune b --keep 1 --yes 2> said
        grep 'a running command uses it' said; grep 'deleted 1 backup' said";
    gate.back_up(&site, FIRST_FETCH, meanwhile).expect(0);
    assert_eq!(site.files("backups").len(), 3);
    site.on_old("for id in $(ls b/backups); do ottla backup verify b --id ${id%.json}; done");
    assert_eq!(site.files("running").len(), 0);
}

#[test]
fn prune_spares_the_backup_of_a_running_restore() {
    let (site, gate) = Gate::new();
    site.on_old("ottla topic create t; seq 3 | ottla produce t; ottla backup create b");
    let meanwhile = "ottla backup create b --full; ottla backup prune b --keep 1 --yes";
    let restore = "backup restore b --topic t=copy";
    gate.interrupt(&site, restore, &[ApiKey::INIT_PRODUCER_ID], meanwhile)
        .expect(0);
    assert_eq!(site.on_old("ottla consume copy --until-end"), "1\n2\n3\n");
}

#[test]
fn a_create_that_prune_has_given_up_makes_no_backup() {
    let (site, gate) = Gate::new();
    site.on_old("ottla topic create t; seq 3 | ottla produce t; ottla backup create b");
    let created = gate.back_up(&site, FIRST_FETCH, "rm b/running/*.uses-*");
    expect_said(created, 1, "has taken it for killed");
    assert_eq!(site.files("backups").len(), 1);
}

#[test]
fn prune_deletes_what_a_killed_create_has_left_and_no_foreign_file() {
    let site = Site::new();
    site.on_old(
        "ottla topic create t; seq 3 | ottla produce t; ottla backup create b; run=$(printf %032d 7)
        touch b/running/{$run.uses-,notes} b/records/$run$run.{log,log.bak}
        ottla backup prune b --keep 1 --yes; rm b/running/notes b/records/$run$run.log.bak; ottla backup verify b",
    );
    let counts = ["running", "records"].map(|it| site.files(it).len());
    assert_eq!(counts, [0, 1]);
}

#[test]
fn a_file_that_the_store_has_cut_short_is_not_used_again() {
    let site = Site::new();
    site.on_old(
        "ottla topic create t; seq 3 | ottla produce t; ottla backup create b; truncate -s 9 b/records/*
        ottla backup create b; ottla backup verify b",
    );
}
