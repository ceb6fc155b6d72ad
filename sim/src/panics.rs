//! Keeps the panics of simulated processes off the terminal, and prints those of the simulator itself.

use std::cell::Cell;
use std::io::{self, Write as _};

thread_local! {
    /// The message and the place of the last panic on this thread.
    static LAST: Cell<Option<(String, String)>> = const { Cell::new(None) };
}

/// From now on, a panic is reported with the failure of its run, not printed where it happens.
/// Each thread then needs an [`Uncaught`].
pub(crate) fn quiet() {
    std::panic::set_hook(Box::new(|panic| {
        let message = world::panic_message(panic.payload());
        LAST.set(panic.location().map(|it| (message, it.to_string())));
    }));
}

/// Where the last panic was, to append to its message.
pub(crate) fn place() -> String {
    (LAST.take()).map_or(String::new(), |(_, place)| format!(" (at {place})"))
}

/// Prints a panic that unwinds through it. It has the seed of the run, if there is one.
pub(crate) struct Uncaught(pub Option<u64>);

impl Drop for Uncaught {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Some((message, place)) = LAST.take()
        {
            let seed = (self.0).map_or(String::new(), |it| format!(" in seed {it:#x}"));
            // If stderr is closed, there is nobody to tell.
            let _ = writeln!(
                io::stderr(),
                "the simulator has panicked{seed}: {message} (at {place})\n\
                 If you have edited the scenario, check its values. Otherwise please report this bug."
            );
        }
    }
}
