//! The program that `cargo xtask check quorum` runs.

fn main() -> std::process::ExitCode {
    kit::main(ottla_specs_quorum::models)
}
