//! Pauses and timeouts.

use env::{Clock, Either, Env, race};

pub(crate) async fn pause<E: Env>(env: &E, ms: i64) {
    if ms > 0 {
        let clock = env.clock();
        clock.sleep_until(clock.mono().after_ms(ms)).await;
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
