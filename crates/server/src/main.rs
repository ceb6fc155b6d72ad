//! The program `ottla`.

#![allow(
    clippy::disallowed_types,
    clippy::disallowed_methods,
    reason = "native: this crate uses the operating system"
)]

mod allocator;
mod shapes;
mod tree;

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    env_tokio::os::use_built_in_resolver();
    let args: Vec<_> = std::env::args_os().collect();
    let code = kafka_scripts::run(&args, tree::run).unwrap_or_else(|| tree::run(args));
    admin::stderr::finish();
    code
}
