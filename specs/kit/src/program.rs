//! The commands of each program of models. `check` and `hunt` print the tables of `specs/README.md`.

use std::process::ExitCode;
use std::time::Instant;

use crate::run::{ALL_SEARCHES, keep_panics_for_transcripts};
use crate::{Models, Outcome, Scenario, Verdict};

const USAGE: &str = "\
Usage: ottla-specs [check [MODEL]...]        find nothing in the shipped cores
       ottla-specs quick [--accept]          the same with the stories and the small models; --accept saves new states
       ottla-specs exhaust MODEL...          the same in every state, without a limit of time or memory
       ottla-specs refine [MODEL]...         check M1 to M4, and compare each step with the specifications
       ottla-specs hunt [MODEL]...           find every planted bug; run it as `cargo xtask plant models`
       ottla-specs guards [TEXT]             remove each guard of the specifications; only the program with all models has this
       ottla-specs explore MODEL [ADDRESS]   step through a model in a browser

MODEL is one of these names, or its beginning:";

const HEADING: &str =
    "| Model | Bounds | States | Depth | Seconds | Result |\n|---|---|--:|--:|--:|---|";

/// Does what the arguments of the process ask for.
pub fn main(models: fn() -> Models) -> ExitCode {
    keep_panics_for_transcripts();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let select_from_all = |names: &[&str]| select(models().scenarios, names);
    let passed = match &arguments[..] {
        [] => Some(check(&models().scenarios)),
        ["check", names @ ..] => select_from_all(names).map(|it| check(&it)),
        ["quick"] => Some(quick(&models(), false)),
        ["quick", "--accept"] => Some(quick(&models(), true)),
        ["refine", names @ ..] => select(models().specified, names).map(|it| check(&it)),
        #[cfg(planted)]
        ["hunt", names @ ..] => select_from_all(names).map(|it| hunt(&it)),
        ["exhaust" | "explore", ..] if !ALL_SEARCHES => {
            eprintln!(
                "Only the program with all models has this command: cargo run --release -p ottla-specs"
            );
            Some(false)
        }
        ["exhaust", names @ ..] if !names.is_empty() => select_from_all(names)
            .map(|it| check(&Vec::from_iter(it.into_iter().map(Scenario::exhaustive)))),
        ["explore", name, address @ ..] if address.len() <= 1 => {
            select_from_all(&[name]).map(|it| {
                let address = address.first().unwrap_or(&"localhost:3000");
                println!("Open http://{address} to explore {}.", it[0].name);
                it[0].explore(address);
                true
            })
        }
        _ => None,
    };
    let Some(passed) = passed else {
        eprintln!("{USAGE}");
        for scenario in models().scenarios {
            eprintln!("  {:26}{}", scenario.name, scenario.bounds());
        }
        return ExitCode::from(2);
    };
    ExitCode::from(u8::from(!passed))
}

/// `None` if a name matches nothing.
fn select(mut all: Vec<Scenario>, names: &[&str]) -> Option<Vec<Scenario>> {
    let matches = |it: &Scenario, name: &str| it.name.starts_with(&name.to_lowercase());
    all.retain(|it| names.is_empty() || names.iter().any(|name| matches(it, name)));
    let unknown = (names.iter()).find(|name| !all.iter().any(|it| matches(it, name)));
    unknown.inspect(|name| eprintln!("There is no model `{name}`.\n"));
    unknown.is_none().then_some(all)
}

/// Ends with the first counterexample, because it is the shortest account of a mistake.
fn quick(models: &Models, accepts: bool) -> bool {
    let (stories, mut failed) = (models.stories(), 0);
    for path in &stories {
        if let Err(problem) = models.check_story(path, accepts) {
            println!("{}: {problem}\n", path.display());
            failed += 1;
        }
    }
    if !stories.is_empty() {
        println!(
            "{} of {} stories pass.\n",
            stories.len() - failed,
            stories.len()
        );
    }
    println!("{HEADING}");
    let mut small = models.scenarios.iter().filter(|it| it.is_small);
    small.all(search) && failed == 0
}

fn check(scenarios: &[Scenario]) -> bool {
    println!("{HEADING}");
    scenarios.iter().filter(|it| !search(it)).count() == 0
}

/// Prints a row of the table, and a counterexample below it.
fn search(scenario: &Scenario) -> bool {
    let started = Instant::now();
    let Outcome {
        states,
        depth,
        verdict,
    } = scenario.run_for_shortest();
    let result = match (&verdict, scenario.walks) {
        (Verdict::Clean, None) => "clean, all states".into(),
        (Verdict::Clean, Some(walks)) => format!("clean, {walks} random runs"),
        (Verdict::Broken { property, .. }, _) => format!("BROKEN: {property}"),
        (Verdict::NeverSeen(situation), _) => format!("NEVER SEEN: {situation}"),
        (Verdict::GaveUp, _) => "TOO LARGE: lower the bounds".into(),
    };
    let (name, bounds, seconds) = (
        scenario.name,
        scenario.bounds(),
        started.elapsed().as_secs_f64(),
    );
    println!("| {name} | {bounds} | {states} | {depth} | {seconds:.1} | {result} |");
    if let Verdict::Broken { script, .. } = &verdict {
        let (text, path) = (
            scenario.counterexample(script),
            format!("failures/{name}.txt"),
        );
        println!("\n{text}");
        match std::fs::create_dir_all("failures").and_then(|()| std::fs::write(&path, text)) {
            Ok(()) => println!(
                "To keep this as a test, move {path} into {}.",
                scenario.stories_folder().display()
            ),
            Err(error) => println!("This cannot be saved as {path}: {error}"),
        }
    }
    verdict == Verdict::Clean
}

#[cfg(planted)]
fn hunt(scenarios: &[Scenario]) -> bool {
    // The table shows panics of a core.
    std::panic::set_hook(Box::new(|_| {}));
    println!("| Bug | Model | Breaks | Steps | States |\n|---|---|---|--:|--:|");
    let mut passed = true;
    for scenario in scenarios {
        for bug in scenario.must_kill {
            switches::activate(&[bug]);
            let outcome = scenario.run();
            let (breaks, steps) = match outcome.verdict {
                Verdict::Broken { property, script } => (property, script.lines().count()),
                _ => {
                    passed = false;
                    ("NOTHING: the bug survives", outcome.depth)
                }
            };
            println!(
                "| {bug} | {} | {breaks} | {steps} | {} |",
                scenario.name, outcome.states
            );
        }
    }
    passed
}
