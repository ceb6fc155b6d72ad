//! Runs the built program.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "tests of the program: processes, files and pipes of the operating system"
)]
#![allow(dead_code, reason = "each test program uses its part")]

use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use serde_json::Value;

/// A directory that is deleted with the value.
pub struct TempDir(PathBuf);

impl TempDir {
    pub fn new() -> TempDir {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name = format!(
            "ottla-program-{}-{}",
            std::process::id(),
            NEXT.fetch_add(1, Ordering::Relaxed)
        );
        let path = std::env::temp_dir().join(name);
        let _ = std::fs::remove_dir_all(&path);
        std::fs::create_dir_all(&path).unwrap();
        TempDir(path)
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    pub fn join(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// The result of a run.
pub struct Ran {
    pub code: i32,
    pub stdout: String,
    pub stderr: String,
}

impl Ran {
    /// The stdout of a run that must have ended with this code.
    #[track_caller]
    pub fn expect(self, code: i32) -> String {
        assert_eq!(
            self.code, code,
            "stdout: {}\nstderr: {}",
            self.stdout, self.stderr
        );
        self.stdout
    }

    #[track_caller]
    pub fn json(self) -> Value {
        let out = self.expect(0);
        serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}"))
    }
}

/// The program, without settings from the environment.
pub fn command() -> Command {
    without_settings(Command::new(env!("CARGO_BIN_EXE_ottla")))
}

/// A script for bash that finds the program, in this directory.
pub fn shell(script: &str, dir: &Path) -> Command {
    let program = Path::new(env!("CARGO_BIN_EXE_ottla")).parent().unwrap();
    let path = std::env::var("PATH").unwrap_or_default();
    let mut command = without_settings(Command::new("bash"));
    command
        .args(["-o", "errexit", "-o", "pipefail", "-c", script])
        .env("PATH", format!("{}:{path}", program.display()))
        .env("HOME", dir)
        .current_dir(dir);
    command
}

fn without_settings(mut command: Command) -> Command {
    for (name, _) in std::env::vars_os() {
        let name = name.to_string_lossy().into_owned();
        let prefixes = ["OTTLA_", "KAFKA_", "OTEL_"];
        if prefixes.iter().any(|it| name.starts_with(it)) || name == "CLUSTER_ID" {
            command.env_remove(name);
        }
    }
    // The profiles of the person who runs the tests are neither read nor changed.
    command.env_remove("XDG_CONFIG_HOME");
    command.env("HOME", Path::new(env!("CARGO_TARGET_TMPDIR")).join("home"));
    command.env("TZ", "UTC");
    command
}

/// Runs the program with this input.
pub fn run_with(args: &[&str], input: &[u8], set: impl FnOnce(&mut Command)) -> Ran {
    let mut command = command();
    command.args(args);
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    set(&mut command);
    let mut child = command.spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let input = input.to_vec();
    let writer = std::thread::spawn(move || {
        // A program that has failed does not read its input.
        let _ = stdin.write_all(&input);
    });
    let output = child.wait_with_output().unwrap();
    writer.join().unwrap();
    Ran {
        code: output.status.code().unwrap_or(-1),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

/// Runs the program.
pub fn run(args: &[&str]) -> Ran {
    run_with(args, b"", |_| {})
}

/// The commands without subcommands, `topic create` and so on, in the order of the help.
pub fn leaves() -> Vec<String> {
    let mut leaves = Vec::new();
    find_leaves(&mut Vec::new(), &mut leaves);
    leaves
}

fn find_leaves(path: &mut Vec<String>, leaves: &mut Vec<String>) {
    let args: Vec<&str> = path.iter().map(String::as_str).chain(["--help"]).collect();
    let help = run(&args).expect(0);
    let Some((_, commands)) = help.split_once("\nCommands:\n") else {
        leaves.push(path.join(" "));
        return;
    };
    for line in commands.lines().take_while(|line| !line.is_empty()) {
        // Lines with more indentation continue a description.
        let name = line
            .strip_prefix("  ")
            .and_then(|line| line.split(' ').next());
        if let Some(name) = name.filter(|name| !["", "help"].contains(name)) {
            path.push(name.to_owned());
            find_leaves(path, leaves);
            path.pop();
        }
    }
}

/// A program at a terminal.
pub struct AtTerminal {
    _watchdog: Watchdog,
    child: Child,
    terminal: File,
    /// What the terminal shows.
    pub shown: String,
}

impl AtTerminal {
    /// Starts `ottla` with stdin and stderr at the terminal. Its stdout is a pipe.
    pub fn start(args: &[&str]) -> AtTerminal {
        let mut command = command();
        command.args(args);
        AtTerminal::spawn(command, false)
    }

    /// Starts a program with stdin, stdout and stderr at the terminal.
    pub fn of(command: Command) -> AtTerminal {
        AtTerminal::spawn(command, true)
    }

    fn spawn(mut command: Command, with_stdout: bool) -> AtTerminal {
        use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
        let ours = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
        grantpt(&ours).unwrap();
        unlockpt(&ours).unwrap();
        let name = ptsname(&ours, Vec::new()).unwrap();
        // Only the child keeps its side: when it has ended, nothing more can be read from ours.
        let theirs = || {
            let path = Path::new(name.to_str().unwrap());
            let mut options = File::options();
            Stdio::from(options.read(true).write(true).open(path).unwrap())
        };
        let stdout = if with_stdout {
            theirs()
        } else {
            Stdio::piped()
        };
        command.stdin(theirs()).stderr(theirs()).stdout(stdout);
        let child = command.spawn().unwrap();
        // The command holds the other side open.
        drop(command);
        AtTerminal {
            _watchdog: watchdog(&child),
            child,
            terminal: File::from(ours),
            shown: String::new(),
        }
    }

    /// Waits until the terminal shows this. False if the program ends before.
    pub fn shows(&mut self, text: &str) -> bool {
        while !self.shown.contains(text) {
            if !self.read() {
                return false;
            }
        }
        true
    }

    #[track_caller]
    pub fn await_text(&mut self, text: &str) {
        assert!(self.shows(text), "no `{text}`: {}", self.shown);
    }

    fn read(&mut self) -> bool {
        let mut bytes = [0; 4096];
        // The end of the child is an error here, EIO.
        let count = self.terminal.read(&mut bytes).unwrap_or(0);
        self.shown
            .push_str(&String::from_utf8_lossy(&bytes[..count]));
        count > 0
    }

    pub fn press(&mut self, keys: &str) {
        self.terminal.write_all(keys.as_bytes()).unwrap();
    }

    /// Sends SIGINT, as a terminal does for Ctrl-C.
    pub fn interrupt(&self) {
        interrupt(&self.child);
    }

    /// Waits for the end. `stderr` is everything that the terminal has shown.
    pub fn end(mut self) -> Ran {
        while self.read() {}
        let output = self.child.wait_with_output().unwrap();
        Ran {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8(output.stdout).unwrap(),
            stderr: self.shown,
        }
    }
}

/// Kills a program that hangs, so that its test fails.
pub struct Watchdog(Sender<()>);

pub fn watchdog(child: &Child) -> Watchdog {
    let pid = child.id().to_string();
    let (alive, ended) = channel();
    std::thread::spawn(move || {
        if ended.recv_timeout(Duration::from_secs(300)) == Err(RecvTimeoutError::Timeout) {
            let _ = Command::new("kill").args(["-KILL", &pid]).status();
        }
    });
    Watchdog(alive)
}

/// Reads the first byte of a child's stdout.
pub fn take_first_byte(child: &mut Child) {
    let mut first = [0];
    let out = child.stdout.as_mut().unwrap();
    out.read_exact(&mut first).unwrap();
}

/// Sends SIGINT.
pub fn interrupt(child: &Child) {
    let pid = child.id().to_string();
    let killed = Command::new("kill").args(["-INT", &pid]).status().unwrap();
    assert!(killed.success());
}

/// A node in a directory of its own.
pub struct Node {
    child: Child,
    pub ready: Value,
    pub bootstrap: String,
    pub dir: TempDir,
}

impl Node {
    pub fn start() -> Node {
        Node::start_with(|_| {})
    }

    pub fn start_with(set: impl FnOnce(&mut Command)) -> Node {
        Node::start_in(TempDir::new(), set)
    }

    /// Three nodes under `ottla serve --nodes`.
    pub fn start_three() -> Node {
        Node::start_with(|command| {
            command.args(["--nodes=3", "-Xottla.disk.reserve.bytes=0"]);
        })
    }

    /// A node on the data of another one that was stopped.
    pub fn start_in(dir: TempDir, set: impl FnOnce(&mut Command)) -> Node {
        Node::spawn(command(), dir, set)
    }

    /// The same, after a command of the shell.
    pub fn start_under(first: &str, dir: TempDir) -> Node {
        let mut command = shell(&format!("{first}; exec ottla \"$@\""), dir.path());
        command.arg("ottla");
        Node::spawn(command, dir, |_| {})
    }

    fn spawn(mut command: Command, dir: TempDir, set: impl FnOnce(&mut Command)) -> Node {
        command.args(["serve", "--listen", "127.0.0.1:0"]);
        set(&mut command);
        let mut child = command
            .args(["--output", "json", "--log", "warn", "--data"])
            .arg(dir.join("data"))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut line = String::new();
        BufReader::new(child.stdout.take().unwrap())
            .read_line(&mut line)
            .unwrap();
        let ready: Value =
            serde_json::from_str(&line).unwrap_or_else(|error| panic!("{error}: {line}"));
        let bootstrap = ready.get("bootstrap").unwrap_or(&ready["listeners"][0]);
        let bootstrap = bootstrap.as_str().unwrap().to_owned();
        Node {
            child,
            ready,
            bootstrap,
            dir,
        }
    }

    pub fn pid(&self) -> String {
        self.child.id().to_string()
    }

    /// Runs a command with this node. The long timeout is for slow machines.
    pub fn ask_with(&self, args: &[&str], input: &[u8]) -> Ran {
        run_with(args, input, |command| {
            command
                .env("OTTLA_BOOTSTRAP", &self.bootstrap)
                .args(["--timeout", "60s"]);
        })
    }

    pub fn ask(&self, args: &[&str]) -> Ran {
        self.ask_with(args, b"")
    }

    /// Ends the node as a crash does.
    pub fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Stops the node cleanly.
    pub fn stop(self) -> (i32, TempDir) {
        let killed = Command::new("kill").args(["-TERM", &self.pid()]).status();
        assert!(killed.unwrap().success());
        self.ended()
    }

    /// Waits for the end of a node that was sent a signal.
    pub fn ended(mut self) -> (i32, TempDir) {
        let _watchdog = watchdog(&self.child);
        let status = self.child.wait().unwrap();
        let dir = std::mem::replace(&mut self.dir, TempDir(PathBuf::new()));
        (status.code().unwrap_or(-1), dir)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
