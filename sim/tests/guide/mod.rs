//! The code of `docs/using/testing.md` runs, and needs only the crates that the page names.

mod service;

use std::collections::BTreeSet;

const PAGE: &str = include_str!("../../../docs/using/testing.md");

fn blocks(language: &str) -> impl Iterator<Item = &'static str> {
    let blocks = PAGE.split("```").skip(1).step_by(2);
    blocks.filter_map(move |it| it.strip_prefix(language))
}

/// The first parts of all paths, except those that start with a type.
fn crates_in(code: &str) -> impl Iterator<Item = &str> {
    let words = code.split(|it: char| !(it.is_alphanumeric() || "_:.".contains(it)));
    let roots = words.filter_map(|it| Some(it.split_once("::")?.0));
    roots.filter(|it| it.starts_with(char::is_lowercase) && !it.contains('.'))
}

#[test]
fn the_service_is_that_of_the_page() {
    let code = blocks("rust").next().unwrap();
    assert!(include_str!("service.rs").ends_with(code));
}

#[test]
fn the_page_names_exactly_the_crates_that_its_code_uses() {
    let manifest: toml::Table = blocks("toml").next().unwrap().parse().unwrap();
    let tables = manifest.values().map(|it| it.as_table().unwrap());
    let names = tables.flat_map(|it| it.keys());
    let named: BTreeSet<_> = names.map(|it| it.replace('-', "_")).collect();
    let examples = [
        include_str!("../examples/duplicates.rs"),
        include_str!("../examples/lost_update.rs"),
        include_str!("../examples/zombie.rs"),
    ];
    let used = blocks("rust").chain(examples).flat_map(crates_in);
    let used = used.filter(|it| !["std", "super"].contains(it));
    assert_eq!(used.map(str::to_owned).collect::<BTreeSet<_>>(), named);
}
