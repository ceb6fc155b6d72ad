//! What the nodes of a cluster report about it.

pub mod findings;
pub mod health;
pub mod nodes;

use std::time::Duration;

use client::{Admin, Repeat};
use env::{Clock, Either, Env as _, race};
use env_tokio::TokioEnv;
use protocol::{DescribeClusterRequest, DescribeClusterResponse};
use security::acl::Operation;
use types::ErrorCode;

pub const STALE: &str =
    "no active controller answers, so nodes and leaders that are shown as running may be down";
pub const START_VOTERS: &str = "start the voters: more than half of them must run; if they are lost for good, see \
                            `ottla cluster quorum recover --help`";
pub const MIN_ISR: &str = "min.insync.replicas";
pub const DRAINED: &str = "ottla.drained";

/// Asks for something that a cluster in trouble may not answer. Leaves the command time to show the rest.
pub async fn if_answered<T>(
    admin: &mut Admin<TokioEnv>,
    ask: impl AsyncFnOnce(&mut Admin<TokioEnv>) -> client::Result<T>,
) -> Option<T> {
    if_answered_within(admin, Duration::MAX, ask).await
}

/// The same, and it waits no longer than `patience`.
pub async fn if_answered_within<T>(
    admin: &mut Admin<TokioEnv>,
    patience: Duration,
    ask: impl AsyncFnOnce(&mut Admin<TokioEnv>) -> client::Result<T>,
) -> Option<T> {
    let clock = *admin.cluster().env().clock();
    let late = clock
        .mono()
        .after(patience.min(admin.cluster().options().timeout / 3));
    match race(ask(admin), clock.sleep_until(late)).await {
        Either::First(answer) => answer.ok(),
        Either::Second(()) => {
            // Further requests would wait behind this one.
            *admin = Admin::new(
                &admin.cluster().env().clone(),
                admin.cluster().options().clone(),
            );
            None
        }
    }
}

/// Whether the user has a right on the cluster. Unlike a refusal, the question leaves no line in the audit log.
pub async fn may(admin: &mut Admin<TokioEnv>, operation: Operation) -> client::Result<bool> {
    let build = |_| DescribeClusterRequest {
        include_cluster_authorized_operations: true,
        ..DescribeClusterRequest::default()
    };
    let check = |it: &DescribeClusterResponse| match ErrorCode(it.error_code) {
        ErrorCode::NONE => Ok(()),
        code => Err(client::Error::server(code)),
    };
    let deadline = admin.cluster().deadline();
    let answer = admin
        .cluster()
        .call_any(Repeat::Always, deadline, build, check)
        .await?;
    Ok(answer.cluster_authorized_operations & (1 << operation as i8) != 0)
}
