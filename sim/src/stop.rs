//! Ends a long command early: after some time, or at a signal.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env_tokio::{Runtime, RuntimeOptions, Signals, Workers};

static IS_ASKED: AtomicBool = AtomicBool::new(false);

/// The first signal asks the command to stop after the runs that are under way. The second ends the process.
pub(crate) fn at_a_signal() {
    IS_ASKED.store(false, Ordering::Relaxed);
    let options = RuntimeOptions {
        workers: Workers::Caller,
        ..RuntimeOptions::default()
    };
    // Without a handler, a signal ends the process, and the next command goes on from the last save.
    let Ok(runtime) = Runtime::new(&options) else {
        return;
    };
    let Ok(mut signals) = runtime.block_on(async { Signals::listen() }) else {
        return;
    };
    std::thread::spawn(move || {
        runtime.block_on(signals.next());
        ask();
        runtime.block_on(signals.next());
        std::process::exit(130);
    });
}

/// Asks all threads to stop.
pub(crate) fn ask() {
    IS_ASKED.store(true, Ordering::Relaxed);
}

pub(crate) fn is_asked() -> bool {
    IS_ASKED.load(Ordering::Relaxed)
}

/// Parses a time such as `10m`.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let units = [("s", 1), ("m", 60), ("h", 3_600)];
    let parsed = units.iter().find_map(|(unit, seconds)| {
        let number: u64 = text.strip_suffix(unit)?.parse().ok()?;
        number.checked_mul(*seconds).map(Duration::from_secs)
    });
    parsed.ok_or_else(|| "expected a time such as 90s, 10m or 2h".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times() {
        assert_eq!(duration("90s"), Ok(Duration::from_secs(90)));
        assert_eq!(duration("10m"), Ok(Duration::from_secs(600)));
        for wrong in ["", "m", "10", "1d", "-1s", "99999999999999999999h"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
    }
}
