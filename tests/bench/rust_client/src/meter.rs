//! Measures the time, and the CPU time of all threads of this process.

use std::fmt;
use std::time::Instant;

pub struct Meter {
    began: Instant,
    cpu_seconds: f64,
}

pub struct Figures {
    seconds: f64,
    cpu_seconds: f64,
    peak_mib: f64,
}

impl Meter {
    pub fn start() -> Meter {
        Meter {
            began: Instant::now(),
            cpu_seconds: usage().0,
        }
    }

    /// Leaves out the time so far, but not the CPU time: a consumer can have decompressed much before its first record.
    pub fn skip_wait(&mut self) {
        self.began = Instant::now();
    }

    pub fn stop(self) -> Figures {
        let (cpu_seconds, peak_mib) = usage();
        Figures {
            seconds: self.began.elapsed().as_secs_f64(),
            cpu_seconds: cpu_seconds - self.cpu_seconds,
            peak_mib,
        }
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Figures {
            seconds,
            cpu_seconds,
            peak_mib,
        } = self;
        write!(
            f,
            r#"{{"seconds":{seconds},"cpu_seconds":{cpu_seconds},"peak_mib":{peak_mib}}}"#
        )
    }
}

/// The CPU seconds so far, and the most resident memory in MiB.
fn usage() -> (f64, f64) {
    #[allow(unsafe_code, reason = "the standard library does not report CPU time")]
    // SAFETY: zeros are a valid `rusage`, and the call only writes to it.
    let usage = unsafe {
        let mut usage: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_SELF, &mut usage);
        usage
    };
    let seconds = |time: libc::timeval| time.tv_sec as f64 + time.tv_usec as f64 / 1e6;
    (
        seconds(usage.ru_utime) + seconds(usage.ru_stime),
        usage.ru_maxrss as f64 / 1024.0,
    )
}
