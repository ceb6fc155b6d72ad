//! The memory allocator of the program.

use std::time::Duration;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const RELEASE_INTERVAL: Duration = Duration::from_secs(2);

/// Gives memory that has been free for a second back to the system, again and again. By itself,
/// mimalloc does that only while the program allocates. So a quiet node would keep its peak.
pub(crate) async fn keep_releasing() {
    loop {
        tokio::time::sleep(RELEASE_INTERVAL).await;
        mimalloc::collect(false);
    }
}
