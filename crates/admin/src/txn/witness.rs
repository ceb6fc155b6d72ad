//! Decides whether the silence of the coordinators proves something.
//!
//! A list of transactions leaves out the ids that the user may not describe, and those of a coordinator without a
//! leader. It does not say that it has. So a producer that the list lacks is unknown to the coordinators only if
//! both can be ruled out.

use std::collections::BTreeSet;

use client::{Admin, Isolation, OffsetSpec, TopicPartition};
use env_tokio::TokioEnv;
use metadata::names::TRANSACTIONS_TOPIC;
use protocol::Str;
use security::acl::{Pattern, Resource, WILDCARD};
use types::ErrorCode;

use crate::exit::{Exit, Failure};

/// Makes an id of a prefix. No ACL is expected to name it.
const PROBE: &str = "ottla-probe-5c1e0b7a";

/// The leader and its epoch for each partition of the coordinators. If two are equal, no coordinator has moved between them.
pub(super) type Coordinators = Vec<(i32, i32)>;

/// Fails unless all coordinators answer.
pub(super) async fn coordinators(admin: &mut Admin<TokioEnv>) -> Result<Coordinators, Failure> {
    let failed =
        |error: &client::Error| Failure::client(&format!("topic {TRANSACTIONS_TOPIC}"), error);
    let described = admin
        .describe_topics(&[Str::from_static(TRANSACTIONS_TOPIC)])
        .await;
    let (_, topic) = described.map_err(|it| failed(&it))?.remove(0);
    let topic = match topic {
        Err(error) if error.code() == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
            return Ok(Vec::new());
        }
        topic => topic.map_err(|it| failed(&it))?,
    };
    let at = |index: &i32| TopicPartition::new(topic.name.clone(), *index);
    if let Some((index, _)) = topic.partitions.iter().find(|(_, it)| it.leader < 0) {
        let text = format!("the coordinator in {} has no leader", at(index));
        return Err(Failure::new(Exit::Unreachable, text).next("`ottla cluster health` says why"));
    }
    let ends = topic
        .partitions
        .keys()
        .map(|index| (at(index), OffsetSpec::Latest));
    for result in admin
        .list_offsets(ends.collect(), Isolation::ReadUncommitted)
        .await
        .values()
    {
        result.as_ref().map_err(failed)?;
    }
    Ok(topic
        .partitions
        .values()
        .map(|it| (it.leader, it.leader_epoch))
        .collect())
}

/// Fails unless the user may describe every transactional id.
///
/// The permission for an id depends only on the ACLs that match it. So it is enough to try one id for each ACL, and one
/// that only a wildcard matches.
pub(super) async fn check_sees_all(admin: &mut Admin<TokioEnv>) -> Result<(), Failure> {
    let acls = match admin.list_acls().await {
        Err(error) if error.code() == Some(ErrorCode::SECURITY_DISABLED) => return Ok(()),
        acls => acls.map_err(|error| Failure::client("listing ACLs", &error))?,
    };
    let mut ids = BTreeSet::from([PROBE.to_owned()]);
    for acl in acls
        .iter()
        .filter(|it| it.resource == Resource::TransactionalId)
    {
        match acl.pattern {
            Pattern::Literal if acl.name == WILDCARD => {}
            Pattern::Literal => drop(ids.insert(acl.name.to_string())),
            _ => drop(ids.insert(format!("{}{PROBE}", acl.name))),
        }
    }
    for id in ids {
        match admin.describe_transaction(&id.into()).await {
            Err(error) if error.code() != Some(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND) => {
                return Err(Failure::client("describing transactional ids", &error));
            }
            _ => {}
        }
    }
    Ok(())
}
