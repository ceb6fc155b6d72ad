//! Checks the specifications, and builds no core.

fn main() -> std::process::ExitCode {
    ottla_specs_guards::main(ottla_specs_guards::models)
}
