//! The program `ottla-connect`.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    env_tokio::os::use_built_in_resolver();
    #[cfg(target_os = "linux")]
    avoid_huge_pages();
    ottla_connect_server::Worker::standard().run()
}

/// mimalloc asks for huge pages, and a worker leaves so much of them unused that they almost double its memory.
#[cfg(target_os = "linux")]
#[allow(unsafe_code, reason = "the standard library lacks this call")]
fn avoid_huge_pages() {
    let (on, unused): (libc::c_ulong, libc::c_ulong) = (1, 0);
    // SAFETY: the call takes only numbers, and sets a flag of the process. If it fails, nothing changes.
    unsafe { libc::prctl(libc::PR_SET_THP_DISABLE, on, unused, unused, unused) };
}
