//! The disk in memory passes the contract tests of `env::Disk`, like the real and the simulated
//! disk.

use std::path::Path;
use std::time::Duration;

use env::{Disk, Env, WithDisk};
use env_tokio::{Runtime, RuntimeOptions, Workers};

use crate::common::MemDisk;

#[test]
fn it_keeps_the_contract() {
    let runtime = Runtime::new(&RuntimeOptions {
        workers: Workers::Count(2),
        ..RuntimeOptions::default()
    })
    .unwrap();
    // The disk in memory. Everything else is real.
    let env = WithDisk::new(runtime.env().clone(), MemDisk::default());
    let done = env.clone();
    runtime.block_on(async move {
        let dir = Path::new("/contract");
        env.disk().create_dir_all(dir).await.unwrap();
        env::contract::disk::all(&env, dir).await;
    });
    runtime.shutdown(Duration::from_secs(5));
    assert!(done.disk().op_count() > 100, "it was this disk");
}
