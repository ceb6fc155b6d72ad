//! Runs the smallest scenarios. `cargo xtask ci` runs all of them, optimised, and hunts the bugs.

use kit::Verdict;

#[test]
fn small_scenarios_are_clean() {
    let all = ottla_specs::models().scenarios;
    for name in [
        "single-acks-1",
        "m1-late-metadata",
        "m13-few-files",
        "m14-sweeps",
        "m15-rises",
        "m16-promotion",
    ] {
        let scenario = all.iter().find(|it| it.name == name).expect("it exists");
        assert_eq!(scenario.run().verdict, Verdict::Clean, "{name}");
    }
}
