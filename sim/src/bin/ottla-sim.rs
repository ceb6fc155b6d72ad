//! The simulator as a program of its own. `ottla sim` does the same.

use mimalloc::MiMalloc;
#[cfg(feature = "tripwire")]
use ottla_sim::tripwire::Unwatched;

#[cfg(not(feature = "tripwire"))]
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

#[cfg(feature = "tripwire")]
#[global_allocator]
static ALLOCATOR: Unwatched<MiMalloc> = Unwatched(MiMalloc);

fn main() -> std::process::ExitCode {
    // The tests of the workspace build `world` with its tripwire, also for this program.
    #[cfg(not(feature = "tripwire"))]
    ottla_sim::tripwire::switch_off();
    std::process::ExitCode::from(ottla_sim::cli::main(std::env::args_os().skip(1)))
}
