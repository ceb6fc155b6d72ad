//! Runs the stories and the smallest scenarios. `.ci/run all` runs all scenarios, optimized, and hunts the bugs.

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
        "spec-isr-alone",
        "spec-quorum-small",
    ] {
        let scenario = all.iter().find(|it| it.name == name).expect("it exists");
        assert_eq!(scenario.run().verdict, Verdict::Clean, "{name}");
    }
}

#[test]
fn each_story_goes_as_it_is_saved() {
    let models = ottla_specs::models();
    assert!(models.stories().len() > 10);
    for path in models.stories() {
        if let Err(problem) = models.check_story(&path, false) {
            panic!("{}: {problem}", path.display());
        }
    }
}

#[test]
fn a_specification_without_a_needed_guard_loses_a_record() {
    for text in [
        "node {node} is in the ISR or proposed",
        "must have synced the records",
    ] {
        let mut removals = ottla_specs_guards::removals().into_iter();
        let removal = removals
            .find(|it| it.name().contains(text))
            .expect("it exists");
        assert!(
            removal.check().unwrap().contains("every committed record"),
            "{text}"
        );
    }
}
