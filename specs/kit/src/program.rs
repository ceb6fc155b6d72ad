//! Runs the models and prints the tables of `specs/README.md`.

use std::process::ExitCode;
use std::time::Instant;

use crate::{Models, Scenario, Verdict};

const USAGE: &str = "\
Usage: ottla-specs [check [MODEL]...]        find nothing in the shipped cores
       ottla-specs exhaust MODEL...          the same in every state, without a limit of time or memory
       ottla-specs refine [MODEL]...         check M1 to M4, and compare each step with the specifications
       ottla-specs hunt [MODEL]...           find every planted bug; run it as `cargo xtask plant models`
       ottla-specs explore MODEL [ADDRESS]   step through a model in a browser

MODEL is one of these names, or its beginning:";

/// Does what the arguments of the process ask for.
pub fn main(models: fn() -> Models) -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let passed = match &arguments[..] {
        [] => Some(check(&models().scenarios)),
        ["check", names @ ..] => select(models().scenarios, names).map(|it| check(&it)),
        ["refine", names @ ..] => select(models().specified, names).map(|it| check(&it)),
        #[cfg(planted)]
        ["hunt", names @ ..] => select(models().scenarios, names).map(|it| hunt(&it)),
        ["exhaust", names @ ..] if !names.is_empty() => select(models().scenarios, names)
            .map(|it| check(&Vec::from_iter(it.into_iter().map(Scenario::exhaustive)))),
        ["explore", name, address @ ..] if address.len() <= 1 => {
            select(models().scenarios, &[name]).map(|it| {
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
            eprintln!("  {:22}{}", scenario.name, scenario.bounds());
        }
        return ExitCode::from(2);
    };
    ExitCode::from(u8::from(!passed))
}

/// `None` if a name matches nothing.
fn select(mut all: Vec<Scenario>, names: &[&str]) -> Option<Vec<Scenario>> {
    let matches = |it: &Scenario, name: &str| it.name.starts_with(&name.to_lowercase());
    all.retain(|it| names.is_empty() || names.iter().any(|name| matches(it, name)));
    let are_known = names
        .iter()
        .all(|name| all.iter().any(|it| matches(it, name)));
    are_known.then_some(all)
}

fn check(scenarios: &[Scenario]) -> bool {
    println!("| Model | Bounds | States | Depth | Seconds | Result |\n|---|---|--:|--:|--:|---|");
    let mut passed = true;
    for scenario in scenarios {
        let started = Instant::now();
        let outcome = scenario.run();
        passed &= outcome.verdict == Verdict::Clean;
        let result = match (outcome.verdict, scenario.walks) {
            (Verdict::Clean, None) => "clean, all states".into(),
            (Verdict::Clean, Some(walks)) => format!("clean, {walks} random runs"),
            (Verdict::Broken { property, actions }, _) => {
                format!("BROKEN: {property}, after {}", actions.join(", "))
            }
            (Verdict::NeverSeen(situation), _) => format!("NEVER SEEN: {situation}"),
            (Verdict::GaveUp, _) => "TOO LARGE: lower the bounds".into(),
        };
        let (name, bounds, states, depth) = (
            scenario.name,
            scenario.bounds(),
            outcome.states,
            outcome.depth,
        );
        let seconds = started.elapsed().as_secs_f64();
        println!("| {name} | {bounds} | {states} | {depth} | {seconds:.1} | {result} |");
    }
    passed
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
                Verdict::Broken { property, actions } => (property, actions.len()),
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
