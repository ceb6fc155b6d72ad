//! A process that runs trials. A planted bug is on for a whole process, so each thread needs its own.
//!
//! The worker is this program with the same arguments and `--child`. It reads a line of JSON for each
//! job, answers with one, and ends with its input. So it does not outlive its parent by more than a seed.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, ChildStdout, Command, Stdio};

use super::trial::{self, Job, Trial};
use crate::cli::SimError;
use crate::swarm::Choices;

pub(super) struct Worker {
    program: PathBuf,
    process: Child,
    answers: BufReader<ChildStdout>,
}

impl Worker {
    pub fn start() -> Result<Worker, SimError> {
        let program = crate::program::path()?;
        let mut command = Command::new(&program);
        command.args(std::env::args_os().skip(1)).arg("--child");
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        // Ctrl-C must reach only the parent, which waits for the seeds that are under way.
        let started = command.process_group(0).spawn();
        let mut process = started.map_err(|error| SimError::File(program.clone(), error))?;
        let answers = BufReader::new(process.stdout.take().expect("it is piped"));
        Ok(Worker {
            program,
            process,
            answers,
        })
    }

    pub fn run(&mut self, job: &Job) -> Result<Trial, SimError> {
        self.ask(job).map_err(|error| {
            let text = format!(
                "its child process gave no result for seed {:#x} ({error}). Run the command again to go on. \
                 If a bug ends the process again, find it with `--start {0:#x} --seeds 1 --only TEXT`",
                job.seed
            );
            SimError::File(self.program.clone(), io::Error::other(text))
        })
    }

    fn ask(&mut self, job: &Job) -> io::Result<Trial> {
        let jobs = self.process.stdin.as_mut().expect("it is piped");
        writeln!(jobs, "{}", serde_json::to_string(job)?)?;
        let mut line = String::new();
        if self.answers.read_line(&mut line)? == 0 {
            return Err(io::Error::other(self.process.wait()?.to_string()));
        }
        Ok(serde_json::from_str(&line)?)
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.process.wait();
    }
}

/// The child's side.
pub(super) fn serve(choices: &Choices, screens: bool) {
    let lines = io::stdin().lines().map_while(Result::ok);
    for job in lines.map_while(|line| serde_json::from_str(&line).ok()) {
        let answer = serde_json::to_string(&trial::run(&job, choices, screens));
        if writeln!(io::stdout(), "{}", answer.expect("maps and strings")).is_err() {
            return;
        }
    }
}
