//! Backups with a key file.

use super::site::{Site, expect_said};

fn encrypted() -> Site {
    let site = Site::new();
    site.on_old(
        "head -c 32 /dev/urandom | base64 > key; head -c 32 /dev/urandom > other
        ottla topic create patients; seq -f secret-%g 100 | ottla produce patients; ottla backup create b --key-file key",
    );
    site
}

#[test]
fn all_commands_work_with_the_key_and_the_files_show_nothing() {
    let site = encrypted();
    site.on_old(r"printf '\xef\xbb\xbf%s\r\n' $(cat key) > from-windows");
    let again = "ottla backup create b --key-file from-windows --output json";
    assert_eq!(site.run(&site.old, again).json()["written_bytes"], 0);
    site.on_old(
        "ottla topic trim patients --before 50 --yes; ottla backup create b --key-file key
        ottla backup prune b --keep 1 --yes --key-file key; ottla backup verify b --key-file key",
    );
    assert_eq!(site.files("records").len(), 1);
    site.run(&site.old, "grep -r -e secret -e patients b")
        .expect(1);
    site.on_new("ottla backup restore b --key-file key");
    assert_eq!(site.expect_same_records("patients"), 50);
}

#[test]
fn no_command_works_without_the_right_key() {
    let site = encrypted();
    site.on_old(
        "ottla backup create b --key-file key; ottla backup create plain; echo secret > short",
    );
    let before = site.on_old("find b plain -type f | sort");
    for command in [
        "create --full",
        "list",
        "verify",
        "restore",
        "prune --keep 1 --yes",
    ] {
        for (arguments, code, part) in [
            ("b", 5, "add `--key-file FILE`"),
            ("b --key-file other", 5, "another key"),
            ("plain --key-file key", 5, "it is not encrypted"),
            ("b --key-file short", 2, "fewer than 32 characters"),
            ("b --key-file none", 4, "cannot read the key file"),
        ] {
            let script = format!("command ottla backup {command} {arguments}");
            expect_said(site.run(&site.old, &script), code, part);
        }
    }
    assert_eq!(site.on_old("find b plain -type f | sort"), before);
}

#[test]
fn an_old_manifest_cannot_pass_for_the_newest() {
    let site = encrypted();
    site.on_old("cd b/backups; name=$(ls); cp $name 2999${name:4}");
    let restored = site.run(&site.new, "ottla backup restore b --key-file key");
    expect_said(restored, 5, "somebody has changed it");
}
