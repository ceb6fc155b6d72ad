//! CPU time and memory of processes, from `/proc`.

use std::fs::read_to_string;

use anyhow::{Context as _, Result};

/// `USER_HZ`, the unit of times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Usage {
    /// User and system time.
    pub cpu_seconds: f64,
    /// Resident memory.
    pub memory_bytes: u64,
}

impl Usage {
    /// The sum over these processes.
    pub(crate) fn of(pids: &[u32]) -> Result<Usage> {
        let mut sum = Usage::default();
        for pid in pids {
            let what = || format!("cannot measure process {pid} on this machine");
            let read = |file| read_to_string(format!("/proc/{pid}/{file}")).with_context(what);
            sum.cpu_seconds += cpu_seconds(&read("stat")?).with_context(what)?;
            sum.memory_bytes += field(&read("status")?, "VmRSS:").with_context(what)? * 1024;
        }
        Ok(sum)
    }
}

/// The number after `name` in a file such as `/proc/PID/status`.
pub(crate) fn field(file: &str, name: &str) -> Option<u64> {
    let rest = file.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_whitespace().next()?.parse().ok()
}

/// The user and system time in `/proc/PID/stat`.
pub(crate) fn cpu_seconds(stat: &str) -> Option<f64> {
    // Fields 14 and 15. Field 2 is in brackets, and can contain spaces.
    let fields = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(2);
    let ticks: Option<f64> = fields.map(|it| it.parse::<f64>().ok()).sum();
    Some(ticks? / TICKS_PER_SECOND)
}
