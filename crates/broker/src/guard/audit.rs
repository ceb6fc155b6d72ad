//! The audit log: the lines with the target `audit`.
//!
//! What a stranger or an ordinary user can cause has a limit, so nobody can fill the disk. Each sender
//! has a part of that limit, so nobody can hide the lines of others.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::net::IpAddr;

use env::Mutex;
use flow::permit::machine_of;
use protocol::ApiKey;
use security::Principal;
use security::authorizer::Verdict;

use super::{Identity, Need};

const AUDIT: &str = "audit";
/// Lines of one kind in a minute: of all senders, and of one.
const LINES_MAX: u64 = 5_000;
const SENDER_LINES_MAX: u64 = 200;

#[derive(Default)]
pub(crate) struct Audit {
    repeated_logins: Limit,
    failed_logins: Limit,
    refusals: Limit,
    changes: Limit,
}

impl Audit {
    /// The first login of a connection is always logged.
    pub fn logged_in(&self, who: &Identity, listener: &str, mechanism: &str, is_first: bool) {
        let (principal, delegated) = (who.principal.as_str(), who.is_delegated.then_some(true));
        if is_first || self.repeated_logins.admits(principal) {
            tracing::info!(target: AUDIT, principal, address = %who.address, listener, mechanism, delegated, "logged in");
        }
    }

    /// `principal` is that of an earlier login on the connection, and `user` the one that was tried.
    pub fn login_failed(
        &self,
        address: IpAddr,
        principal: &Principal,
        user: Option<&str>,
        listener: &str,
        why: &str,
    ) {
        if self.failed_logins.admits(&machine_of(address).to_string()) {
            let principal = (*principal != Principal::ANONYMOUS).then(|| principal.as_str());
            tracing::info!(target: AUDIT, user, principal, %address, listener, why, "login failed");
        }
    }

    pub(super) fn refused(
        &self,
        who: &Identity,
        api: ApiKey,
        (operation, resource): Need,
        name: &str,
        verdict: Verdict<'_>,
    ) {
        let (principal, address) = (who.principal.as_str(), who.address);
        if self.refusals.admits(principal) {
            let (api, why) = (api.name(), verdict.to_string());
            tracing::info!(target: AUDIT, principal, %address, api, %operation, %resource, name, why, "refused");
        }
    }

    pub(super) fn allowed(
        &self,
        who: &Identity,
        api: ApiKey,
        change: &dyn Display,
        is_limited: bool,
    ) {
        let principal = who.principal.as_str();
        if !is_limited || self.changes.admits(principal) {
            let (api, change) = (api.name(), change.to_string());
            tracing::info!(target: AUDIT, principal, address = %who.address, api, change, "allowed");
        }
    }

    /// Logs how many lines are missing, and begins to count anew.
    pub fn end_minute(&self) {
        let limits = [
            &self.repeated_logins,
            &self.failed_logins,
            &self.refusals,
            &self.changes,
        ];
        let left_out = limits.map(Limit::reset);
        if left_out != [0; 4] {
            let [repeated_logins, failed_logins, refusals, changes] = left_out;
            tracing::info!(target: AUDIT, repeated_logins, failed_logins, refusals, changes, "left out in the last minute");
        }
    }
}

#[derive(Default)]
struct Limit(Mutex<Lines>);

#[derive(Default)]
struct Lines {
    all: u64,
    by_sender: BTreeMap<String, u64>,
    left_out: u64,
}

impl Limit {
    fn admits(&self, sender: &str) -> bool {
        let mut lines = self.0.lock();
        if lines.all >= LINES_MAX || lines.by_sender.get(sender) >= Some(&SENDER_LINES_MAX) {
            lines.left_out += 1;
            return false;
        }
        lines.all += 1;
        *lines.by_sender.entry(sender.to_owned()).or_default() += 1;
        true
    }

    /// Returns how many lines were left out.
    fn reset(&self) -> u64 {
        std::mem::take(&mut *self.0.lock()).left_out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_sender_can_neither_fill_the_log_nor_hide_others() {
        let limit = Limit::default();
        assert_eq!((0..10_000).filter(|_| limit.admits("eve")).count(), 200);
        assert_eq!(
            (0..10_000)
                .filter(|it| limit.admits(&it.to_string()))
                .count(),
            4_800
        );
        assert_eq!(limit.reset(), 15_000);
        assert!(limit.admits("eve"));
    }
}
