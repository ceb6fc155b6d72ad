//! A name that a client chooses stays text in every output. The names that try to run a command only create the file
//! `marker` in the test's directory.

use std::fs::{self, File};
use std::path::Path;

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::{Config, TestRunner};
use serde_json::Value;
use text::escape::{self, Insertion};

use crate::common::{AtTerminal, Node, Ran, TempDir, shell};

/// What shells, terminals and spreadsheets obey.
const HOSTILE: &[&str] = &[
    ";touch marker;",
    "$(touch marker)",
    "`touch marker`",
    "';touch marker;'",
    "\";touch marker;\"",
    "\\';touch marker;#",
    " >marker ",
    "!!",
    "*",
    "~",
    "{a,b}",
    "a:b=c@d",
    "\\",
    " ",
    "--yes",
    "=1+1",
    "'=1",
    ",\"",
    "ü",
    "\t",
    "\nFORGED",
    "\rFORGED",
    "\n",
    "\x1b[2J",
    "\u{9b}2J",
    "\u{202e}",
    "\u{2028}",
];

/// A name cannot have a zero byte here, because it is passed as an argument.
fn names() -> impl Strategy<Value = String> {
    let piece = prop_oneof![6 => select(HOSTILE).prop_map(String::from), 1 => "[^\\x00]"];
    prop::collection::vec(piece, 1..4).prop_map(|pieces| pieces.concat())
}

/// Checks some fixed names, and then `cases` random ones.
fn for_names(cases: u32, check: impl Fn(&str)) {
    check("billing;touch marker");
    check("-y $(touch marker) * 'a:b' \\");
    check("=a\nFORGED\x1b[2J\u{202e}`touch marker`,\"\n");
    let config = Config {
        cases,
        max_shrink_iters: 8,
        failure_persistence: None,
        ..Config::default()
    };
    let checked = TestRunner::new(config).run(&names(), |name| {
        check(&name);
        Ok(())
    });
    checked.unwrap();
}

#[track_caller]
fn assert_is_text(output: &str) {
    let obeyed = ['\x1b', '\r', '\u{9b}', '\u{202e}', '\u{2028}'];
    assert!(!output.contains(obeyed), "{output:?}");
    assert!(!output.contains("\nFORGED"), "{output:?}");
}

#[test]
fn a_shell_reads_advice_as_the_name() {
    let dir = TempDir::new();
    let has = |program: &&str| {
        !stdout_of(&format!("command -v {program} || true"), dir.path()).is_empty()
    };
    let shells = Vec::from_iter(["bash", "zsh", "fish", "dash"].into_iter().filter(has));
    for_names(60, |name| {
        let advice = escape::command_line("printf %s/ --group={} last", &[&name]);
        assert_is_text(&advice);
        for program in &shells {
            let mut command = shell(&format!("exec {program} -c \"$0\""), dir.path());
            let printed = command.arg(&advice).output().unwrap().stdout;
            assert!(!dir.join("marker").exists(), "{program}: {advice}");
            if ["bash", "zsh"].contains(program) || !advice.contains("$'") {
                let printed = String::from_utf8(printed).unwrap();
                assert_eq!(
                    printed,
                    format!("--group={name}/last/"),
                    "{program}: {advice}"
                );
            }
        }
    });
}

/// Commands whose advice has only numbers, words of the program, or paths that the operator has chosen.
const WITHOUT_NAMES: &[&str] = &[
    "cluster remove",
    "cluster undrain",
    "config unset",
    "explain",
    "log repair",
    "objects restore-groups",
    "schema show --id",
];

#[test]
fn no_advice_formats_a_name_without_quoting_it() {
    let crates = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let sources = stdout_of("find */src -name '*.rs' ! -name tests.rs", &crates);
    assert!(sources.lines().count() > 100, "{sources}");
    for path in sources.lines() {
        let source = fs::read_to_string(crates.join(path)).unwrap();
        let code = source.split("#[cfg(test)]\nmod tests").next().unwrap();
        for advice in code.split("`ottla ").skip(1) {
            let advice = advice.split('`').next().unwrap();
            // A constant is the program's own word.
            let is_variable =
                |rest: &str| rest.starts_with(|it: char| it.is_lowercase() || "}0".contains(it));
            assert!(
                !advice.split('{').skip(1).any(is_variable)
                    || WITHOUT_NAMES.iter().any(|it| advice.starts_with(it)),
                "{path}: write `ottla {advice}` with command!"
            );
        }
    }
}

#[test]
fn the_name_of_a_group_stays_text_in_every_output() {
    let logs = TempDir::new();
    let node = Node::start_with(|command| {
        command.arg("-Xgroup.initial.rebalance.delay.ms=0");
        command.stderr(File::create(logs.join("log")).unwrap());
    });
    node.ask(&["topic", "create", "orders", "--partitions=1"])
        .expect(0);
    node.ask_with(&["produce", "orders"], b"one\n").expect(0);
    node.ask(&["config", "set", "--loggers=1", "root=info"])
        .expect(0);
    for_names(8, |name| {
        let group = Group::create(&node, name);
        group.check_messages();
        group.check_advice();
        group.check_completion();
        group.check_csv();
        let log = fs::read_to_string(logs.join("log")).unwrap();
        assert_is_text(&log);
        assert!(log.contains("billing;touch marker"), "{log}");
        assert!(!group.dir.join("marker").exists());
    });
}

#[test]
fn records_are_exact_in_a_pipe_and_text_at_a_terminal() {
    let node = Node::start();
    let (dir, value) = (TempDir::new(), "a\x1b[2J\u{202e}b\n");
    node.ask(&["topic", "create", "orders"]).expect(0);
    node.ask_with(&["produce", "orders"], value.as_bytes())
        .expect(0);
    let consume = format!("ottla consume orders -o :end -b {}", node.bootstrap);
    assert_eq!(stdout_of(&consume, dir.path()), value);
    let shown = |options: &str| {
        AtTerminal::of(shell(&format!("{consume} {options}"), dir.path()))
            .end()
            .stderr
    };
    assert!(shown("").contains(r"a\u{1b}[2J\u{202e}b"));
    assert!(shown("--output json").contains(r"a\u001b[2J\u202eb"));
}

fn stdout_of(script: &str, dir: &Path) -> String {
    let output = shell(script, dir).output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// The only group of a node.
struct Group<'a> {
    node: &'a Node,
    name: &'a str,
    dir: TempDir,
}

impl<'a> Group<'a> {
    fn create(node: &'a Node, name: &'a str) -> Group<'a> {
        node.ask(&["consume", "orders", "-n1", &format!("--group={name}")])
            .expect(0);
        let dir = TempDir::new();
        Group { node, name, dir }
    }

    /// Runs a command with the name as its last word.
    fn run(&self, words: &str) -> Ran {
        let options = ["-b", &self.node.bootstrap, "--timeout=60s", "--", self.name];
        crate::common::run(&Vec::from_iter(words.split(' ').chain(options)))
    }

    /// Runs a script in which `groups` is Kafka's script.
    fn script(&self, script: &str) -> String {
        let start = format!(
            "export OTTLA_BOOTSTRAP={}
             groups() {{ (exec -a kafka-consumer-groups.sh ottla --bootstrap-server $OTTLA_BOOTSTRAP \"$@\"); }}",
            self.node.bootstrap
        );
        stdout_of(&format!("{start}\n{script}"), self.dir.path())
    }

    #[track_caller]
    fn assert_is_described(&self, json: &str) {
        let described: Value = serde_json::from_str(json).unwrap();
        assert_eq!(described[0]["group"], self.name);
    }

    fn check_messages(&self) {
        for words in [
            "group describe",
            "group delete",
            "group seek --to start",
            "group share describe",
        ] {
            let ran = self.run(words);
            let output = ran.stdout + &ran.stderr;
            assert_is_text(&output);
            assert!(
                output.contains(escape::printable(self.name).trim()),
                "{output}"
            );
        }
        assert_is_text(&self.script(
            "ottla group list --timeout 60s; ottla top -n 1 --interval 100ms; groups --list; groups --describe --all-groups",
        ));
    }

    fn check_advice(&self) {
        let refusal = self.run("group share describe").stderr;
        let (_, next) = refusal.rsplit_once("\nnext: ").unwrap();
        let advice = next.split('`').nth(1).unwrap();
        let in_json = "ottla() { command ottla --output json --timeout 60s \"$@\"; }";
        self.assert_is_described(&self.script(&format!("{in_json}\n{advice}")));
    }

    fn check_completion(&self) {
        for (typed, insertion) in [("", Insertion::Bash), ("'", Insertion::BashInQuotes)] {
            let mut bash = shell("exec bash --norc --noprofile -i", self.dir.path());
            bash.env("TERM", "dumb").env("LC_ALL", "C.UTF-8");
            bash.env("OTTLA_BOOTSTRAP", &self.node.bootstrap);
            let mut bash = AtTerminal::of(bash);
            let is_offered = escape::completion(self.name, insertion).is_some();
            let closing = if is_offered { "" } else { typed };
            // The terminal must not see the Tab before the shell reads keys again.
            bash.press("source <(ottla completions bash); PS1=$((6 * 7))x\n");
            bash.await_text("42x");
            bash.press(&format!(
                "ottla group describe --output json --timeout 60s -- {typed}\t{closing} >found; exit\n"
            ));
            assert_is_text(&bash.end().stderr.replace('\r', ""));
            if is_offered {
                self.assert_is_described(&fs::read_to_string(self.dir.join("found")).unwrap());
            }
        }
    }

    fn check_csv(&self) {
        let reset = "groups --reset-offsets --all-groups --export --dry-run";
        let exported = self.script(&format!(
            "{reset} --all-topics --to-earliest | tee plan.csv"
        ));
        let mut reader = csv::ReaderBuilder::new()
            .has_headers(false)
            .from_reader(exported.as_bytes());
        let [row] = &Vec::from_iter(reader.records().map(Result::unwrap))[..] else {
            panic!("{exported:?} is not one row");
        };
        assert!(!row[0].trim().starts_with(['=', '+', '-', '@']), "{row:?}");
        assert_eq!(escape::from_csv(&row[0]), self.name);
        assert_eq!(
            self.script(&format!("{reset} --from-file plan.csv")),
            exported
        );
    }
}

impl Drop for Group<'_> {
    fn drop(&mut self) {
        self.run("group delete --yes");
    }
}
