//! Restored records are decoded with the schemas that they were written with.

use std::process::Command;

use super::site::{Site, expect_said, small};
use crate::common::{Node, Ran, TempDir};

const FUNCTIONS: &str = r#"
    register() { echo '{"type": "record", "name": "'$2'", "fields": [{"name": "'$3'", "type": "'$4'"}]}' > schema.avsc
        ottla schema register $1 schema.avsc "${@:5}" > /dev/null; }
    subjects() { ottla schema list --output jsonl | cut -d '"' -f 4; }
    eventually subjects"#;
const ORDER: &str = "{\"sum\":{\"cents\":7}}\n";

fn with_registry(command: &mut Command) {
    small(command);
    command.arg("--schemas=127.0.0.1:0");
}

fn run(site: &Site, node: &Node, script: &str) -> Ran {
    let url = node.ready["schemas"].as_str().unwrap();
    let start = format!("export OTTLA_SCHEMAS={url}{FUNCTIONS} > /dev/null");
    site.run(node, &format!("{start}\n{script}"))
}

/// The ids are 1 for `other-value`, 2 for `money`, and 3 for `orders-value`, which refers to it.
fn shop() -> Site {
    let site = Site {
        old: Node::start_with(with_registry),
        new: Node::start_with(with_registry),
        dir: TempDir::new(),
    };
    let script = format!(
        "ottla topic create orders other
        register other-value Other a int; register money Money cents int
        register orders-value Order sum Money --reference Money=money:1
        printf '{ORDER}' | ottla produce orders --schema orders-value
        echo '{{\"a\": 1}}' | ottla produce other --schema other-value
        ottla backup create all; ottla backup create one --topic orders"
    );
    run(&site, &site.old, &script).expect(0);
    site
}

#[test]
fn one_topic_brings_its_schemas_and_their_references_into_a_running_registry() {
    let site = shop();
    let on_new = |script| run(&site, &site.new, script).expect(0);
    on_new("register mine Mine b long; ottla backup restore one --dry-run");
    assert_eq!(on_new("subjects"), "mine\n");
    on_new("ottla backup restore one; ottla backup restore all --topic orders=again");
    assert_eq!(on_new("subjects"), "mine\nmoney\norders-value\n");
    for script in [
        "ottla consume orders --until-end",
        "ottla consume again --until-end",
    ] {
        assert_eq!(on_new(script), ORDER);
    }
    for arguments in ["all", "all --topic other"] {
        let refused = site.run(&site.new, &format!("ottla backup restore {arguments}"));
        expect_said(refused, 7, "than the backup for the id 1,");
    }
    assert!(!on_new("ottla topic list").contains("other"));
    on_new(
        "ottla backup restore all --skip schemas; register next Next c int; ottla schema show --id 4 | grep Next",
    );
}

#[test]
fn a_later_backup_brings_the_changes_of_the_registry_since_a_rehearsal() {
    let site = shop();
    site.on_new("ottla backup restore all; ottla backup restore all");
    let change = "ottla schema delete other-value --yes; register later Later c int; ottla backup create all";
    run(&site, &site.old, change).expect(0);
    site.on_new("ottla backup restore all");
    let subjects = run(&site, &site.new, "subjects").expect(0);
    assert_eq!(subjects, "later\nmoney\norders-value\n");
    // The registry that the backup was made of loses nothing.
    let again = "register newest Newest d int; ottla backup restore all --topic _schemas; subjects | grep newest";
    run(&site, &site.old, again).expect(0);
}

#[test]
fn a_subject_that_was_begun_again_keeps_its_latest_version() {
    let site = shop();
    let on_new = |script| run(&site, &site.new, script).expect(0);
    on_new(
        "register orders-value Newer b long; ottla backup restore one; ottla backup restore one",
    );
    assert_eq!(on_new("ottla consume orders --until-end"), ORDER);
    on_new("ottla schema show orders-value | grep Newer");
}

#[test]
fn a_reference_that_means_another_schema_and_an_unsaved_id_are_refused() {
    let site = shop();
    run(&site, &site.new, "register money Money euros long").expect(0);
    let restore = |arguments| site.run(&site.new, &format!("ottla backup restore {arguments}"));
    expect_said(restore("one"), 7, "version 1 of the subject money");
    site.on_old("ottla backup create bare --topic other --skip schemas");
    expect_said(restore("bare"), 7, "the backup lacks these schemas");
    restore("bare --skip schemas").expect(0);
}
