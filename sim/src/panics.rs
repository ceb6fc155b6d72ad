//! Keeps the panics of simulated processes off the terminal, and prints those of the simulator itself.

use std::cell::Cell;
use std::io::{self, Write as _};
use std::panic::PanicHookInfo;
use std::sync::Once;

thread_local! {
    /// The message and the place of the last panic on this thread.
    static LAST: Cell<Option<(String, String)>> = const { Cell::new(None) };
    static IS_MUTED: Cell<bool> = const { Cell::new(false) };
}

/// From now on, a panic is reported with the failure of its run, not printed where it happens.
/// Each thread then needs an [`Uncaught`].
pub(crate) fn quiet() {
    std::panic::set_hook(Box::new(remember));
}

/// Runs `work` in a program that is not ours, so that [`place`] knows its panics. They are printed
/// as before, unless `is_muted`. Those of other threads are always printed.
pub(crate) fn catch(is_muted: bool, work: impl FnOnce()) -> std::thread::Result<()> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let print = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            remember(panic);
            if !IS_MUTED.get() {
                print(panic);
            }
        }));
    });
    LAST.set(None);
    let was_muted = IS_MUTED.replace(is_muted);
    let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
    IS_MUTED.set(was_muted);
    result
}

fn remember(panic: &PanicHookInfo<'_>) {
    let message = world::panic_message(panic.payload());
    LAST.set(panic.location().map(|it| (message, it.to_string())));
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
