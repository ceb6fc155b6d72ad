//! Removes one guard at a time. The search must then find a counterexample, unless the guard says why it cannot.
//!
//! A guard is known by its line. It says that in a comment directly above it, which begins with one of [`REASONS`].

use std::cell::Cell;

use kit::{Scenario, Verdict};

const REASONS: [&str; 3] = ["Only for progress:", "Implied:", "Beyond the search:"];

thread_local! {
    static REMOVED: Cell<Option<u32>> = const { Cell::new(None) };
}

/// From now on, this thread ignores the guard in this line.
pub(crate) fn remove(line: Option<u32>) {
    REMOVED.set(line);
}

pub(crate) fn is_removed(line: u32) -> bool {
    REMOVED.get() == Some(line)
}

pub(crate) fn is_any_removed() -> bool {
    REMOVED.get().is_some()
}

pub struct Removal {
    specification: &'static str,
    line: u32,
    /// The message of the guard.
    text: &'static str,
    reason: Option<String>,
    scenarios: fn(Option<u32>) -> Vec<Scenario>,
}

impl Removal {
    pub(crate) fn all(
        specification: &'static str,
        source: &'static str,
        scenarios: fn(Option<u32>) -> Vec<Scenario>,
    ) -> Vec<Removal> {
        let removal = |(at, _)| {
            let (before, guard) = source.split_at(at);
            let above = before.lines().rev().skip(1);
            let mut comment = Vec::from_iter(above.map_while(|it| it.trim().strip_prefix("// ")));
            comment.reverse();
            Removal {
                specification,
                line: before.lines().count() as u32,
                text: guard.split('"').nth(1).expect("a guard has a message"),
                reason: Some(comment.join(" "))
                    .filter(|it| REASONS.iter().any(|start| it.starts_with(start))),
                scenarios,
            }
        };
        source.match_indices("guard!(").map(removal).collect()
    }

    #[must_use]
    pub fn name(&self) -> String {
        format!("{}:{}: {}", self.specification, self.line, self.text)
    }

    /// Searches the scenarios in their order without this guard, and says what happens. A guard with a reason gets only the
    /// first, because each search that finds nothing visits all states.
    ///
    /// # Errors
    /// There is neither a counterexample nor a reason, or both.
    pub fn check(&self) -> Result<String, String> {
        let scenarios = (self.scenarios)(Some(self.line));
        let count = if self.reason.is_some() { 1 } else { usize::MAX };
        let mut found = None;
        for it in scenarios.iter().take(count) {
            match it.run().verdict {
                Verdict::Broken { property, script } => {
                    found = Some((it, property, script));
                    break;
                }
                // Another scenario can still show that a guard is needed, but none that it is not.
                Verdict::GaveUp if self.reason.is_some() => {
                    return Err(format!(
                        "without it, {} is too large: lower its bounds",
                        it.name
                    ));
                }
                _ => {}
            }
        }
        match (found, &self.reason) {
            (Some((it, property, script)), None) => Ok(format!(
                "{} breaks \"{property}\" in {} steps",
                it.name,
                script.lines().count()
            )),
            (None, Some(reason)) => Ok(reason.clone()),
            (Some((it, _, script)), Some(_)) => Err(format!(
                "it is needed, so delete the reason above it:\n{}",
                it.counterexample(&script)
            )),
            (None, None) => Err(format!(
                "nothing breaks. Let the search try the action that it refuses, or begin a comment above it with one of {REASONS:?}"
            )),
        }
    }
}
