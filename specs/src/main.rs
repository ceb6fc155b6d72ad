//! Runs any of the models.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    ottla_specs_guards::main(ottla_specs::models)
}
