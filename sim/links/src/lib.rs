//! Runs two clusters with a link between them in the simulator. The same seed always gives the same run.
//!
//! Applications write and read at the source. An operator links the target to it, and ends the link in one of
//! several ways. Meanwhile the nodes of both clusters are killed, paused and cut off, above all at each step of a
//! switch. Then all heals, and the oracles compare the logs with what the applications were told.
//!
//! | Module | Contents |
//! |---|---|
//! | `plan` | what a seed chooses |
//! | `sites` | the two clusters |
//! | `faults` | what happens to them |
//! | `ambush` | holds a node at a marked branch, for the next fault |
//! | `operator`, `applications` | the people and programs that use them |
//! | `board` | what those have seen |
//! | `oracles` | LK1 to LK6, which `docs/internals/links.md` states |
//! | `drills` | an operator who rehearses, abandons, fails over and reverses, with LK7 and LK8 |

mod plan;

mod ambush;
mod faults;
mod sites;

mod applications;
mod board;
mod drills;
mod operator;
mod oracles;

use std::fmt;
use std::time::Duration;

use metadata::links::Definition;

use self::board::Shared;
pub use self::plan::{Ending, Plan};
use self::sites::Sites;

/// How long the operator and the applications may take after the last fault.
const HEALING_LIMIT_SECONDS: u64 = 180;

/// What a run has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    pub plan: Plan,
    /// `LK1` to `LK8`, or `run` if a process has panicked, or the work does not end.
    pub invariant: &'static str,
    pub detail: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "seed {}: {}: {} ({:?})",
            self.plan.seed, self.invariant, self.detail, self.plan
        )
    }
}

/// An invariant and a detail.
type Verdict<T = ()> = Result<T, (&'static str, String)>;

/// Runs one seed, and returns a hash of all that has happened.
///
/// # Errors
/// The first invariant that is broken.
pub fn check(seed: u64) -> Result<u64, Violation> {
    let plan = Plan::draw(seed);
    run(plan).map_err(|(invariant, detail)| Violation {
        plan,
        invariant,
        detail,
    })
}

fn run(plan: Plan) -> Verdict<u64> {
    // The first regular expression of a thread seeds its hasher from the system, which no task may do. The seed
    // changes no match.
    drop(Definition::default().with(&["topics=.*".into()]));
    let board = Shared::default();
    let mut sites = Sites::start(plan, &board);
    let user = sites.user(&board);
    match plan.ending {
        Ending::Drills => sites
            .world
            .spawn(sites.users, "operator", drills::run(user.clone())),
        _ => sites
            .world
            .spawn(sites.users, "operator", operator::run(user.clone())),
    };
    faults::storm(&mut sites, &board)?;
    sites.heal();
    for _ in 0..HEALING_LIMIT_SECONDS {
        if board.lock().is_over() {
            break;
        }
        sites.run_for(Duration::from_secs(1))?;
        sites.start_all();
    }
    board.lock().violation.clone().map_or(Ok(()), Err)?;
    if plan.ending == Ending::Drills {
        let board = board.lock();
        oracles::holds("run", board.is_done, || {
            format!("the operator waits for {}", board.waits_for)
        })?;
        return Ok(sites.world.trace_hash());
    }
    let logs = sites.world.block_on(sites.users, oracles::read(user));
    let logs = logs.map_err(|it| ("run", it.to_string()))?;
    oracles::check(&plan, &board.lock(), &logs?)?;
    Ok(sites.world.trace_hash())
}
