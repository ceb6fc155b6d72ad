//! The program `ottla`.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    clippy::disallowed_macros,
    reason = "native: this crate uses the operating system"
)]
#![deny(
    clippy::print_stderr,
    clippy::print_stdout,
    reason = "these macros panic if the pipe is closed: use `tell!`, or `writeln!`"
)]

mod allocator;
mod cli;
mod commands;
mod completion;
mod confirm;
mod connect;
mod exit;
mod formats;
mod http;
mod internal_topics;
mod logging;
mod output;
mod progress;
mod range;
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
mod resolver;
mod scripts;
mod settings;
mod shapes;
mod text_file;
mod traces;
mod usage;
mod when;

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    resolver::use_built_in_sources();
    let args: Vec<_> = std::env::args_os().collect();
    let code = scripts::run(&args).unwrap_or_else(|| cli::run(args));
    logging::finish();
    code
}
