//! Detects tasks that ask the operating system for the time, random numbers or threads.
//!
//! With the cargo feature `tripwire`, this crate defines these functions of the C library, and the
//! linker uses them instead of the original ones. They do the same, but first check whether this
//! thread is polling a task, and record a backtrace. The feature is only for tests. Without it,
//! nothing is replaced.
//!
//! Two cases are not detected: a hash map that got its random keys on this thread before the first
//! poll, and calls without the C library. [`crate::meta`] finds these by comparing two runs.

#[cfg(feature = "tripwire")]
mod wired {
    use std::alloc::{GlobalAlloc, Layout};
    use std::backtrace::Backtrace;
    use std::cell::{Cell, RefCell};
    use std::sync::atomic::{AtomicBool, Ordering};

    thread_local! {
        static POLLING: Cell<bool> = const { Cell::new(false) };
        static TRIPPED: RefCell<Option<String>> = const { RefCell::new(None) };
    }

    static OFF: AtomicBool = AtomicBool::new(false);

    /// Switches the detection off for the whole process. `ottla` does this, because its allocator
    /// sometimes asks for the time. The simulation does not depend on that.
    pub fn switch_off() {
        OFF.store(true, Ordering::Relaxed);
    }

    /// Detection is on for this thread while this value exists.
    pub struct Armed(bool);

    impl Armed {
        /// Switches detection on.
        #[must_use]
        pub fn new() -> Armed {
            Armed(POLLING.replace(!OFF.load(Ordering::Relaxed)))
        }
    }

    impl Drop for Armed {
        fn drop(&mut self) {
            POLLING.set(self.0);
        }
    }

    /// An allocator whose own calls are not detected. mimalloc reads the clock to decide when it
    /// returns memory, and no task can see that.
    pub struct Unwatched<A>(pub A);

    #[inline(always)]
    fn unwatched<T>(call: impl FnOnce() -> T) -> T {
        let was_polling = POLLING.with(|polling| polling.replace(false));
        let result = call();
        POLLING.with(|polling| polling.set(was_polling));
        result
    }

    #[allow(unsafe_code, reason = "the trait is unsafe")]
    // SAFETY: each call goes to `A`, with the same arguments and the same result.
    unsafe impl<A: GlobalAlloc> GlobalAlloc for Unwatched<A> {
        unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
            // SAFETY: the caller keeps the rules of this function.
            unwatched(|| unsafe { self.0.alloc(layout) })
        }

        unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
            // SAFETY: as above.
            unwatched(|| unsafe { self.0.alloc_zeroed(layout) })
        }

        unsafe fn realloc(&self, memory: *mut u8, layout: Layout, size: usize) -> *mut u8 {
            // SAFETY: as above.
            unwatched(|| unsafe { self.0.realloc(memory, layout, size) })
        }

        unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
            // SAFETY: as above.
            unwatched(|| unsafe { self.0.dealloc(memory, layout) })
        }
    }

    /// The first detected call since the last `take`, with its backtrace.
    #[must_use]
    pub fn take() -> Option<String> {
        TRIPPED.with(|tripped| match tripped.try_borrow_mut() {
            Ok(mut tripped) => tripped.take(),
            Err(_) => None,
        })
    }

    #[inline]
    #[cfg_attr(test, allow(dead_code, reason = "see `libc_calls`"))]
    pub(super) fn touch(call: &'static str) {
        // Thread-local values do not exist any more while a thread ends.
        if POLLING.try_with(Cell::get).unwrap_or(false) {
            trip(call);
        }
    }

    #[cold]
    fn trip(call: &'static str) {
        // A panic may ask for the time and read the environment.
        if std::thread::panicking() {
            return;
        }
        POLLING.set(false);
        let report = format!("{call}\n{}", Backtrace::force_capture());
        TRIPPED.with(|tripped| {
            if let Ok(mut tripped) = tripped.try_borrow_mut() {
                tripped.get_or_insert(report);
            }
        });
        POLLING.set(true);
    }
}

#[cfg(feature = "tripwire")]
pub use wired::{Armed, Unwatched, switch_off, take};

// The unit tests link this crate a second time, as a dependency. Each symbol may exist only once.
#[cfg(all(feature = "tripwire", target_os = "linux", not(test)))]
#[allow(unsafe_code, reason = "stands in for functions of the C library")]
#[allow(missing_docs, reason = "the C library's functions, documented there")]
mod libc_calls {
    use std::sync::atomic::{AtomicPtr, Ordering};

    use libc::{c_int, c_long, c_uint, c_void, clockid_t, size_t, ssize_t, timespec, timeval};

    use super::wired::touch;

    /// Makes a system call that returns an `int` and sets `errno`.
    macro_rules! syscall {
        ($number:expr $(, $argument:expr)*) => {
            // SAFETY: the caller must pass valid arguments, as for the original function. The
            // kernel checks the pointers.
            unsafe { libc::syscall($number $(, $argument)*) }
        };
    }

    #[unsafe(no_mangle)]
    extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
        touch("clock_gettime");
        syscall!(libc::SYS_clock_gettime, clock as c_long, time) as c_int
    }

    #[unsafe(no_mangle)]
    extern "C" fn gettimeofday(time: *mut timeval, zone: *mut c_void) -> c_int {
        touch("gettimeofday");
        syscall!(libc::SYS_gettimeofday, time, zone) as c_int
    }

    #[unsafe(no_mangle)]
    extern "C" fn time(out: *mut libc::time_t) -> libc::time_t {
        touch("time");
        let mut now = timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        syscall!(
            libc::SYS_clock_gettime,
            libc::CLOCK_REALTIME as c_long,
            &raw mut now
        );
        if !out.is_null() {
            // SAFETY: the pointer is valid or null, as for the original function.
            unsafe { *out = now.tv_sec };
        }
        now.tv_sec
    }

    #[unsafe(no_mangle)]
    extern "C" fn nanosleep(wanted: *const timespec, left: *mut timespec) -> c_int {
        touch("nanosleep");
        syscall!(libc::SYS_nanosleep, wanted, left) as c_int
    }

    #[unsafe(no_mangle)]
    extern "C" fn clock_nanosleep(
        clock: clockid_t,
        flags: c_int,
        wanted: *const timespec,
        left: *mut timespec,
    ) -> c_int {
        touch("clock_nanosleep");
        let failed = syscall!(
            libc::SYS_clock_nanosleep,
            clock as c_long,
            c_long::from(flags),
            wanted,
            left
        ) < 0;
        // This function returns its error.
        if failed {
            std::io::Error::last_os_error()
                .raw_os_error()
                .unwrap_or(libc::EINTR)
        } else {
            0
        }
    }

    #[unsafe(no_mangle)]
    extern "C" fn getrandom(buffer: *mut c_void, len: size_t, flags: c_uint) -> ssize_t {
        touch("getrandom");
        syscall!(libc::SYS_getrandom, buffer, len, c_long::from(flags)) as ssize_t
    }

    #[unsafe(no_mangle)]
    extern "C" fn getentropy(buffer: *mut c_void, len: size_t) -> c_int {
        touch("getentropy");
        let got = syscall!(libc::SYS_getrandom, buffer, len, 0 as c_long);
        if got == len as c_long { 0 } else { -1 }
    }

    #[unsafe(no_mangle)]
    extern "C" fn sched_yield() -> c_int {
        touch("sched_yield");
        syscall!(libc::SYS_sched_yield) as c_int
    }

    type PthreadCreate = unsafe extern "C" fn(
        *mut libc::pthread_t,
        *const libc::pthread_attr_t,
        extern "C" fn(*mut c_void) -> *mut c_void,
        *mut c_void,
    ) -> c_int;

    static PTHREAD_CREATE: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());

    #[unsafe(no_mangle)]
    extern "C" fn pthread_create(
        thread: *mut libc::pthread_t,
        attributes: *const libc::pthread_attr_t,
        start: extern "C" fn(*mut c_void) -> *mut c_void,
        argument: *mut c_void,
    ) -> c_int {
        touch("pthread_create");
        let mut original = PTHREAD_CREATE.load(Ordering::Relaxed);
        if original.is_null() {
            // SAFETY: the name is a C string. The result is the next definition, or null.
            original = unsafe { libc::dlsym(libc::RTLD_NEXT, c"pthread_create".as_ptr()) };
            if original.is_null() {
                return libc::EAGAIN;
            }
            PTHREAD_CREATE.store(original, Ordering::Relaxed);
        }
        // SAFETY: the function of the C library has this type.
        let original = unsafe { std::mem::transmute::<*mut c_void, PthreadCreate>(original) };
        // SAFETY: the arguments are those of the caller.
        unsafe { original(thread, attributes, start, argument) }
    }
}

/// Without the feature `tripwire`, this does nothing.
#[cfg(not(feature = "tripwire"))]
pub struct Armed;

#[cfg(not(feature = "tripwire"))]
impl Armed {
    /// Does nothing.
    #[inline(always)]
    #[must_use]
    pub fn new() -> Armed {
        Armed
    }
}

/// Does nothing.
#[cfg(not(feature = "tripwire"))]
pub fn switch_off() {}

/// Always `None` without the feature `tripwire`.
#[cfg(not(feature = "tripwire"))]
#[inline(always)]
#[must_use]
pub fn take() -> Option<String> {
    None
}

impl Default for Armed {
    fn default() -> Armed {
        Armed::new()
    }
}
