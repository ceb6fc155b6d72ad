//! The simulator as a program of its own. `ottla sim` does the same.

// mimalloc reads the clock, and the tripwire would report that.
#[cfg(not(feature = "tripwire"))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    // The tests of the workspace build `world` with its tripwire, also for this program.
    #[cfg(not(feature = "tripwire"))]
    ottla_sim::tripwire::switch_off();
    std::process::ExitCode::from(ottla_sim::cli::main(std::env::args_os().skip(1)))
}
