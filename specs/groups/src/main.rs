//! The program that `cargo xtask check groups` runs.

fn main() -> std::process::ExitCode {
    kit::main(ottla_specs_groups::models)
}
