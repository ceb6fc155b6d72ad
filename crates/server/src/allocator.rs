//! The memory allocator of the program.

use std::time::Duration;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const RELEASE_INTERVAL: Duration = Duration::from_secs(2);

#[allow(unsafe_code, reason = "the crate does not export this function")]
// SAFETY: this is the signature in mimalloc.h, and any thread can call it at any time.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
}

/// Gives memory that has been free for a second back to the system, again and again. By itself,
/// mimalloc does that only while the program allocates. So a quiet node would keep its peak.
pub(crate) async fn keep_releasing() {
    loop {
        tokio::time::sleep(RELEASE_INTERVAL).await;
        mi_collect(false);
    }
}
