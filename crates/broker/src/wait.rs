//! Pauses and timeouts.

use env::{Clock, Either, Env, race};
use types::Mono;

use crate::memory::Account;

/// How often a waiting fetch checks whether its connection blocks others, if the connection uses the pool of memory.
const CHECK_MS: i64 = 100;
/// The same if it does not. A later request of the connection can change that.
const CHECK_MS_WITHOUT_POOL: i64 = 1_000;

pub(crate) async fn pause<E: Env>(env: &E, ms: i64) {
    if ms > 0 {
        let clock = env.clock();
        clock.sleep_until(clock.mono().after_ms(ms)).await;
    }
}

/// Without a deadline, it never returns.
pub(crate) async fn until<E: Env>(env: &E, deadline: Option<Mono>) {
    match deadline {
        Some(deadline) => env.clock().sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Pauses if the simulator takes the rare path at `site`.
pub(crate) async fn rare_pause<E: Env>(env: &E, site: &str, ms: i64) {
    if env.buggify(site) {
        pause(env, ms).await;
    }
}

/// The result of `work`, or `None` if it takes longer than `ms`.
pub(crate) async fn within<E: Env, T>(
    env: &E,
    ms: i64,
    work: impl Future<Output = T>,
) -> Option<T> {
    match race(work, pause(env, ms)).await {
        Either::First(result) => Some(result),
        Either::Second(()) => None,
    }
}

/// The wait of a fetch: until `deadline`, or until its connection blocks others.
pub(crate) async fn waited_enough<E: Env>(env: &E, account: &Account, deadline: Mono) {
    let clock = env.clock();
    while clock.mono() < deadline && !account.blocks_others() && !account.is_over_limit() {
        let check_ms = match account.uses_pool() {
            true => CHECK_MS,
            false => CHECK_MS_WITHOUT_POOL,
        };
        let next_check = clock.mono().after_ms(check_ms);
        clock.sleep_until(deadline.min(next_check)).await;
    }
}
