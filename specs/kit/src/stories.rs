//! Stories: [transcripts](crate::transcript) in the folder `stories` of a model's crate. Each is a test.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use crate::scenario::Models;
use crate::transcript::SCENARIO;

impl Models {
    /// The files of all stories.
    #[must_use]
    pub fn stories(&self) -> BTreeSet<PathBuf> {
        let folders = BTreeSet::from_iter(self.scenarios.iter().map(|it| it.stories_folder()));
        // Not every subject has stories.
        let entries = folders.iter().flat_map(fs::read_dir).flatten();
        let paths = entries.map(|it| it.expect("the folder can be read").path());
        paths
            .filter(|it| it.extension().is_some_and(|it| it == "txt"))
            .collect()
    }

    /// Takes the steps of a story again. If it `accepts`, other states replace those in the file.
    ///
    /// # Errors
    /// An invariant breaks, a step cannot happen, or a state differs.
    pub fn check_story(&self, path: &Path, accepts: bool) -> Result<(), String> {
        let saved = fs::read_to_string(path).map_err(|error| error.to_string())?;
        let saved = saved.trim_start_matches('\u{feff}');
        let name = saved
            .lines()
            .find_map(|it| it.trim_end().strip_prefix(SCENARIO));
        let name = name.ok_or(
            "it names no scenario. Begin it with `scenario NAME`; specs/README.md has the names",
        )?;
        let scenario = self.scenarios.iter().find(|it| it.name == name);
        let scenario = scenario.ok_or_else(|| {
            format!("there is no scenario `{name}`; specs/README.md has the names")
        })?;
        let told = scenario.tell(saved);
        let step = first_other_step(saved, &told.text);
        match (told.failure, step) {
            (Some(failure), _) => Err(format!(
                "{failure}\n{}",
                steps(&told.text)
                    .rfind(|it| it.len() > 1)
                    .unwrap_or_default()
                    .join("\n")
            )),
            (None, None) => Ok(()),
            (None, Some(_)) if accepts => {
                fs::write(path, told.text).map_err(|error| error.to_string())
            }
            (None, Some((was, is))) => Err(format!(
                "a state differs. If the new one is right, `cargo xtask check SUBJECT --accept` saves it.\n\
                 -- saved\n{was}\n-- now\n{is}"
            )),
        }
    }
}

/// The lines of each step with its state.
fn steps(text: &str) -> impl DoubleEndedIterator<Item = Vec<&str>> {
    let lines = Vec::from_iter(text.lines().map(str::trim_end));
    let steps = lines.chunk_by(|_, next| next.starts_with(' '));
    Vec::from_iter(steps.map(<[_]>::to_vec)).into_iter()
}

/// Both texts have the same steps.
fn first_other_step(saved: &str, told: &str) -> Option<(String, String)> {
    let (was, is) = steps(saved).zip(steps(told)).find(|(was, is)| was != is)?;
    Some((was.join("\n"), is.join("\n")))
}

#[cfg(test)]
mod tests {
    use std::fmt;

    use stateright::{Model, Property};

    use super::*;
    use crate::{Scenario, Told, Verdict};

    /// It must stay below 3. Both of its steps have the same name.
    #[derive(Clone)]
    struct Counter {
        stops_at: u8,
    }

    impl fmt::Display for Counter {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            write!(f, "up to {}", self.stops_at)
        }
    }

    impl Model for Counter {
        type State = u8;
        type Action = u8;

        fn init_states(&self) -> Vec<u8> {
            vec![0]
        }

        fn actions(&self, _: &u8, actions: &mut Vec<u8>) {
            actions.extend([0, 2]);
        }

        fn next_state(&self, count: &u8, step: u8) -> Option<u8> {
            Some((count + step).min(self.stops_at))
        }

        fn properties(&self) -> Vec<Property<Self>> {
            vec![Property::always("below 3", |_, count| *count < 3)]
        }
    }

    impl Told for Counter {
        fn say(_: &u8, _: &u8) -> String {
            "add".to_owned()
        }

        fn show(count: &u8) -> Vec<String> {
            vec![format!("count {count}")]
        }

        fn unbounded(&self) -> Counter {
            self.clone()
        }
    }

    #[test]
    fn a_saved_counterexample_fails_until_the_bug_is_fixed_and_the_new_states_are_accepted() {
        let models =
            |stops_at| Models::new("", [vec![Scenario::told("counter", Counter { stops_at })]]);
        let (wrong, fixed) = (models(9), models(2));
        let Verdict::Broken { script, .. } = wrong.scenarios[0].run_for_shortest().verdict else {
            panic!("the search misses the bug");
        };
        let text = wrong.scenarios[0].counterexample(&script);
        assert_eq!(
            text,
            "scenario counter\n    count 0\nadd (2)\n  * count 2\nadd (2)\n  * count 4\n    BROKEN below 3\n"
        );

        let path = std::env::temp_dir().join(format!("ottla-story-{}.txt", std::process::id()));
        fs::write(&path, format!("# Why.\n{text}")).unwrap();
        let problem = |models: &Models, accepts| models.check_story(&path, accepts).unwrap_err();
        assert!(problem(&wrong, true).starts_with("`add (2)` breaks below 3"));
        assert!(problem(&fixed, false).starts_with("a state differs"));
        assert_eq!(fixed.check_story(&path, true), Ok(()));
        assert_eq!(fixed.check_story(&path, false), Ok(()));
        assert!(fs::read_to_string(&path).unwrap().starts_with("# Why.\n"));

        for (text, expected) in [
            ("scenario counter\nsubtract\n", "`subtract` cannot happen"),
            ("scenario counter\n  add\n", "`add` is indented"),
            ("scenario counter\n  # Why.\n", "`# Why.` is indented"),
            (
                "scenario counter\nscenario counter\n",
                "`scenario counter` cannot happen",
            ),
            ("scenario countre\n", "there is no scenario `countre`"),
        ] {
            fs::write(&path, text).unwrap();
            assert!(problem(&fixed, true).starts_with(expected), "{text}");
        }
        fs::write(&path, "\u{feff}# Why.\r\nscenario counter \r\nadd \r\n").unwrap();
        assert_eq!(fixed.check_story(&path, true), Ok(()));
        fs::remove_file(path).unwrap();
    }
}
