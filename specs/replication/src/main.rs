//! The program that `cargo xtask check replication` runs.

fn main() -> std::process::ExitCode {
    kit::main(ottla_specs_replication::models)
}
