//! An item is deleted while a command looks at it.

use protocol::ApiKey;

use crate::backup::gate::Gate;
use crate::backup::site::expect_said;

#[test]
fn only_a_named_item_must_still_exist() {
    let (site, gate) = Gate::new();
    let group = |name| format!("ottla group seek {name} --topic kept --to 0 --yes");
    site.on_old(&format!("ottla topic create kept; {}", group("kept")));
    let kinds = [
        ("group", group("gone"), ApiKey::DESCRIBE_GROUPS),
        (
            "topic",
            "ottla topic create gone".to_owned(),
            ApiKey::DESCRIBE_CONFIGS,
        ),
    ];
    for (kind, create, api) in kinds {
        let describe = |names| {
            site.on_old(&create);
            let words = format!("{kind} describe {names} --output json");
            gate.interrupt(
                &site,
                &words,
                &[api],
                &format!("ottla {kind} delete gone --yes"),
            )
        };
        let all = describe("");
        assert!(all.stderr.contains("no longer exists"), "{}", all.stderr);
        let all = all.json();
        let names = Vec::from_iter(all.as_array().unwrap().iter().map(|it| &it[kind]));
        assert_eq!(names, ["kept"]);
        expect_said(describe("gone"), 4, &format!("{kind} gone"));
    }
}
