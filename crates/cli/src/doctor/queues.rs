//! The part of `ottla doctor cluster` that looks at share groups.

use admin::group::share::{SHARE, given_up, recent_losses};
use anyhow::Result;
use client::Admin;
use env_tokio::TokioEnv;
use protocol::Str;

use super::Checks;

const CHECK: &str = "queues";
const NEXT: &str = "`ottla group share describe GROUP` shows their topics, and `ottla topic redrive` runs dead letters again";

pub(super) async fn check(admin: &mut Admin<TokioEnv>, checks: &mut Checks) -> Result<()> {
    let groups = admin::group::list::groups(admin, &[], &[SHARE.to_owned()]).await?;
    let findings_before = checks.0.len();
    for it in &groups {
        let rows = given_up(admin, &Str::from(&it.group)).await?;
        if let Some(what) = recent_losses(&rows) {
            checks.warn(CHECK, format!("group {}: {what}", it.group), NEXT);
        }
    }
    if !groups.is_empty() && checks.0.len() == findings_before {
        checks.ok(
            CHECK,
            "no share group has given up a record within the last day",
        );
    }
    Ok(())
}
