//! Runs the smallest scenarios. `cargo xtask ci` runs all of them, optimised, and hunts the bugs.

use ottla_specs::{Scenario, Verdict};

#[test]
fn small_scenarios_are_clean() {
    let all = Scenario::all();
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
