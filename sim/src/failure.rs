//! A failure: its description, and its files.

use std::fmt::{self, Write as _};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::cli::{SimError, planted, program};
use crate::faults::Target;
use crate::oracles::{NO_PANIC, Violation, name_of};
use crate::recording::plain;
use crate::scenario::{Ending, Role, Scenario};
use crate::shrink::{Gain, Shrunk, Size};
use crate::view::Explained;

/// So many words of a violation tell its kind.
const KIND_WORDS: usize = 10;
/// In a file, the name of the planted bug follows this.
const PLANTED: &str = "Planted bug: ";

/// A scenario that failed.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Failed {
    /// The seed.
    pub seed: u64,
    /// The id of the broken invariant.
    pub invariant: String,
    /// What happened.
    pub detail: String,
    /// The commit of the sources. A run is the same only on the same commit.
    pub commit: String,
    /// The cluster, the faults of the simulated environment, and the ending.
    pub scenario: String,
    /// The size before and after shrinking.
    pub shrunk: Option<Gain>,
    /// The remaining faults.
    pub faults: Vec<String>,
    /// The file for `ottla sim replay`.
    pub file: Option<String>,
    /// The page of the viewer.
    pub page: Option<String>,
}

impl Failed {
    /// Describes what is left of the `original` scenario.
    #[must_use]
    pub fn new(original: &Scenario, shrunk: &Shrunk) -> Failed {
        let (scenario, violation) = (&shrunk.scenario, &shrunk.failure.violation);
        Failed {
            seed: scenario.seed,
            invariant: violation.invariant.to_owned(),
            detail: shrunk.failure.words.clone(),
            commit: crate::program::commit(),
            scenario: summary(scenario),
            shrunk: (shrunk.runs > 0).then(|| Gain(Size::of(original), Size::of(scenario))),
            faults: (scenario.faults.iter())
                .map(|it| plain(&it.to_string()))
                .collect(),
            file: None,
            page: None,
        }
    }

    /// The content of the scenario's file.
    fn text(&self, scenario: &Scenario) -> String {
        let (invariant, detail) = (&self.invariant, &self.detail);
        // Writing to a String cannot fail.
        let mut head = format!("{invariant} {}: {detail}\n", name_of(invariant));
        let _ = writeln!(head, "Found on commit {}.", self.commit);
        if let Some(bug) = planted() {
            let _ = writeln!(head, "{PLANTED}{bug}");
        }
        if let Some(gain) = self.shrunk {
            let _ = writeln!(head, "Shrunk: {gain}.");
        }
        let head = text::escape::printable_lines(&head);
        let head: String = head.lines().map(|line| format!("# {line}\n")).collect();
        head + &scenario.to_toml()
    }

    /// Writes the scenario to `NAME.toml` in `dir`. If that file has another content, which somebody
    /// may have shrunk or edited, it takes `NAME-2.toml`, and so on.
    pub(crate) fn write_in(
        &mut self,
        dir: &Path,
        name: &str,
        scenario: &Scenario,
    ) -> Result<PathBuf, SimError> {
        let text = self.text(scenario);
        let (mut file, mut number) = (dir.join(format!("{name}.toml")), 1);
        while std::fs::read(&file).is_ok_and(|old| old != text.as_bytes()) {
            number += 1;
            file = dir.join(format!("{name}-{number}.toml"));
        }
        write(&file, &text)?;
        self.file = Some(file.display().to_string());
        Ok(file)
    }

    /// Writes the scenario to `file`, and its page beside it.
    ///
    /// # Errors
    /// A file cannot be written.
    pub fn save(&mut self, scenario: &Scenario, file: &Path) -> Result<(), SimError> {
        self.save_explained(scenario, file).map(drop)
    }

    /// The same. Returns the history of the violation's subject.
    pub(crate) fn save_explained(
        &mut self,
        scenario: &Scenario,
        file: &Path,
    ) -> Result<String, SimError> {
        write(file, &self.text(scenario))?;
        self.file = Some(file.display().to_string());
        let page = file.with_extension("html");
        let explained = Explained::of(scenario, file);
        write(&page, &explained.page())?;
        self.page = Some(page.display().to_string());
        Ok(explained.history())
    }

    /// The report, with the history of the violation's subject.
    pub(crate) fn report(&self, history: &str) -> String {
        fmt::from_fn(|f| self.write_report(f, history)).to_string()
    }

    fn write_report(&self, f: &mut fmt::Formatter<'_>, history: &str) -> fmt::Result {
        let Failed {
            seed,
            invariant,
            detail,
            commit,
            scenario,
            ..
        } = self;
        let name = name_of(invariant);
        writeln!(
            f,
            "FAIL {name} {invariant}  seed {seed:#x}  commit {commit}"
        )?;
        writeln!(f, "  {detail}\n  {scenario}")?;
        if let Some(gain) = self.shrunk {
            writeln!(f, "  shrunk: {gain}")?;
        }
        for (number, fault) in self.faults.iter().enumerate() {
            writeln!(f, "{:>4}  {fault}", number + 1)?;
        }
        f.write_str(history)?;
        if let Some(file) = &self.file {
            writeln!(f, "view:   {} view {file}", program())?;
            writeln!(f, "replay: {} replay {file}", program())?;
        }
        if let Some(page) = &self.page {
            writeln!(f, "open:   {page}")?;
        }
        Ok(())
    }
}

impl fmt::Display for Failed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.write_report(f, "")
    }
}

/// The planted bug with which the scenario in this text was found.
pub(crate) fn planted_in(text: &str) -> Option<&str> {
    (text.lines()).find_map(|line| line.strip_prefix("# ")?.strip_prefix(PLANTED))
}

/// What violations with the same cause probably have in common: the invariant, and the first words
/// without numbers and ids. For a panic it is the place in the code.
#[must_use]
pub fn kind_of(violation: &Violation) -> String {
    let Violation { invariant, detail } = violation;
    if let Some((_, place)) = detail
        .rsplit_once("(at ")
        .filter(|_| *invariant == NO_PANIC)
    {
        return format!("{invariant} {}", place.trim_end_matches(')'));
    }
    let (action, text) = refused_action(detail).unzip();
    // Lists and errors vary with the run.
    let start = text.unwrap_or(detail).split([':', '[', '{']).next();
    let words = (start.unwrap_or_default())
        .split_whitespace()
        .map(|word| word.trim_end_matches(','));
    let words = words.filter(|word| word.chars().all(|letter| letter.is_ascii_lowercase()));
    let words: Vec<_> = [*invariant]
        .into_iter()
        .chain(action)
        .chain(words.take(KIND_WORDS))
        .collect();
    words.join(" ")
}

/// The name of the action that a specification has refused, and the text of its guard.
pub(crate) fn refused_action(detail: &str) -> Option<(&str, &str)> {
    let (_, rest) = detail.split_once(": the action ")?;
    let (action, guard) = rest.split_once(" is not allowed: ")?;
    Some((action.split([' ', '(']).next()?, guard))
}

/// Writes a file, and makes its directory if needed.
pub(crate) fn write(path: &Path, text: &str) -> Result<(), SimError> {
    let made = path.parent().map_or(Ok(()), std::fs::create_dir_all);
    let written = made.and_then(|()| std::fs::write(path, text));
    written.map_err(|error| SimError::File(path.to_path_buf(), error))
}

/// The same, but a process that is killed meanwhile leaves the old file.
pub(crate) fn replace(path: &Path, text: &str) -> Result<(), SimError> {
    let new = path.with_added_extension("new");
    write(&new, text)?;
    std::fs::rename(new, path).map_err(|error| SimError::File(path.to_path_buf(), error))
}

fn summary(scenario: &Scenario) -> String {
    let (cluster, world) = (&scenario.cluster, scenario.world);
    let roles = cluster.nodes.iter().map(|node| match node.role {
        Role::Combined => "combined",
        Role::Controller => "controller",
        Role::Broker => "broker",
        Role::Joiner => "joiner",
    });
    let nodes = match &roles.collect::<Vec<_>>()[..] {
        [_] => "1 node".to_owned(),
        all if all.iter().all(|it| *it == "combined") => format!("{} nodes", all.len()),
        all => format!("{} nodes ({})", all.len(), all.join(", ")),
    };
    let fragile = format!(", node {} is fragile", cluster.fragile + 1);
    let is_hit = world.damage || (scenario.faults.iter()).any(|it| it.on == Target::Fragile);
    let classes = [
        (is_hit && cluster.nodes.len() > 1, fragile.as_str()),
        (world.network, ", network faults"),
        (world.disk_errors, ", disk errors"),
        (world.disk_slow, ", slow disks"),
        (world.clocks, ", wrong clocks"),
        (world.scheduling, ", unfair scheduling"),
        (world.buggify, ", buggify"),
        (world.damage, ", damage"),
        (world.damage_hides, " that hides"),
    ];
    let classes: String = classes
        .iter()
        .filter_map(|(is_on, name)| is_on.then_some(*name))
        .collect();
    format!(
        "{nodes}, replication factor {}, min ISR {}{classes}{}",
        cluster.replicas(),
        cluster.min_isr(),
        ending(scenario)
    )
}

/// What the scenario does to the nodes after the faults. A failure without a fault may need just that.
fn ending(scenario: &Scenario) -> String {
    let ms = scenario.last_jump_ms;
    let jump = format!("the wall clocks jump by {ms:+} ms");
    let last = match scenario.ending {
        Ending::Nothing => None,
        Ending::CleanRestart => Some("each node restarts cleanly"),
        Ending::Kill => Some("each node is killed"),
        Ending::PowerLoss => Some("each node loses power"),
        Ending::AllDisksButOne => Some("all brokers but one get an empty disk, except voters"),
        Ending::FoundedAgain => Some("all voters get an empty disk"),
    };
    let jump = (ms != 0).then_some(jump.as_str());
    let steps: Vec<_> = jump.into_iter().chain(last).collect();
    if steps.is_empty() {
        return String::new();
    }
    format!("; ending: {}", steps.join(", then "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::kinds::{PowerLoss, SlowDisk};
    use crate::faults::{Fault, Planned};

    #[test]
    fn a_failure_reads_like_this() {
        let fault = |at_ms: u64, fault: Fault| {
            let on = Target::Controller;
            Planned { at_ms, on, fault }.to_string()
        };
        let size = |faults, nodes, storm_ms| Size {
            faults,
            nodes,
            partitions: 1,
            records: 20,
            storm_ms,
        };
        let failed = Failed {
            seed: 0x1eb,
            invariant: "R10".to_owned(),
            detail: "partition 1fd2..-3 offset 22 (0/7, Synced) was acknowledged and is gone"
                .to_owned(),
            shrunk: Some(Gain(size(30, 5, 4_000), size(2, 3, 400))),
            commit: "4aa4678".to_owned(),
            scenario: "3 replicas".to_owned(),
            faults: vec![
                fault(188, SlowDisk { factor: 8, ms: 49 }.into()),
                fault(367, PowerLoss { down_ms: 5 }.into()),
            ],
            file: Some("failures/0x1eb.toml".to_owned()),
            page: Some("failures/0x1eb.html".to_owned()),
        };
        insta::assert_snapshot!(failed, @"
        FAIL no-acked-loss R10  seed 0x1eb  commit 4aa4678
          partition 1fd2..-3 offset 22 (0/7, Synced) was acknowledged and is gone
          3 replicas
          shrunk: 30 -> 2 faults, 5 -> 3 nodes, 4000 -> 400 ms
           1     0.188s  the controller has a disk 8 times as slow for 49 ms
           2     0.367s  the controller loses power for 5 ms
        view:   ottla sim view failures/0x1eb.toml
        replay: ottla sim replay failures/0x1eb.toml
        open:   failures/0x1eb.html
        ");
    }

    #[test]
    fn a_summary_names_the_ending() {
        let mut scenario = crate::swarm::draw(0);
        (scenario.ending, scenario.last_jump_ms) = (Ending::Nothing, 0);
        let without = summary(&scenario);
        assert!(!without.contains("ending"), "{without}");
        (scenario.ending, scenario.last_jump_ms) = (Ending::PowerLoss, 5);
        assert_eq!(
            summary(&scenario),
            without + "; ending: the wall clocks jump by +5 ms, then each node loses power"
        );
    }

    #[test]
    fn a_file_with_another_content_is_kept() {
        let dir = std::env::temp_dir().join(format!("ottla-sim-kept-{}", std::process::id()));
        let names = [1, 2, 1].map(|seed| {
            let file = Failed::default().write_in(&dir, "a", &crate::swarm::draw(seed));
            file.expect("it can be written")
        });
        std::fs::remove_dir_all(&dir).expect("it is ours");
        assert_eq!(
            names,
            ["a.toml", "a-2.toml", "a.toml"].map(|it| dir.join(it))
        );
    }

    #[test]
    fn numbers_and_ids_make_no_new_kind() {
        let kind = |invariant, detail: &str| {
            let detail = detail.to_owned();
            kind_of(&Violation { invariant, detail })
        };
        assert_eq!(
            kind(
                "R3",
                "partition abcdef-0 on node 2 is cut to 7, and loses the committed [7..9]"
            ),
            "R3 partition on node is cut to and loses the committed"
        );
        assert_eq!(
            kind(
                "V1",
                "still waiting after 120000 ms without faults: health (timed out)"
            ),
            "V1 still waiting after ms without faults"
        );
        let refusal = refinement::Refusal::Guard {
            action: "Commit { to: 38 }".to_owned(),
            guard: "node 1 must have shown offset 38".to_owned(),
        };
        assert_eq!(
            kind("R20", &format!("partition RMlhwL-0 on node 3: {refusal}")),
            "R20 Commit node must have shown offset"
        );
        assert_eq!(
            kind(
                NO_PANIC,
                "node-2/shard panicked: 3 > 2 (at crates/a.rs:7:9)"
            ),
            "A0 crates/a.rs:7:9"
        );
    }
}
