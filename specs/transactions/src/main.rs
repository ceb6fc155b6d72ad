//! The program that `cargo xtask check transactions` runs.

fn main() -> std::process::ExitCode {
    kit::main(ottla_specs_transactions::models)
}
