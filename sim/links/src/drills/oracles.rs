//! LK7 and LK8, which `docs/internals/links.md` states.

use std::collections::BTreeMap;

use client::admin::{Resource as Configured, ResourceKind};
use client::{Isolation, OffsetSpec, TopicPartition};
use metadata::links::{SEALED_BY, lockouts};
use protocol::Str;
use security::acl::{Acl, Operation, Permission, Resource, WILDCARD};

use super::programs::{AUDIT, CREDITS, DEBITS, GROUPS, TOPICS, TOTALS};
use crate::Verdict;
use crate::board::User;
use crate::oracles::{holds, read_log};
use crate::sites::Side::{self, Source as Primary, Target as Standby};

/// A broker can show old metadata, and a group needs time for its last records. So a finding counts after so many looks.
const LOOKS: usize = 20;
const LOOK_MS: u64 = 1_500;

/// The operator's ACLs. The last two look like lockouts.
pub(super) fn rules() -> Vec<Acl> {
    let open = |resource| Acl {
        operation: Operation::All,
        permission: Permission::Allow,
        ..lockouts::denial(resource, &WILDCARD.into())
    };
    let mut rules = vec![open(Resource::Topic), open(Resource::Group)];
    rules.extend(
        [Resource::Topic, Resource::Group].map(|it| lockouts::denial(it, &"frozen".into())),
    );
    rules.sort();
    rules
}

async fn in_the_end<F: Future<Output = Verdict>>(user: &User, look: impl Fn() -> F) -> Verdict {
    for _ in 1..LOOKS {
        if look().await.is_ok() {
            return Ok(());
        }
        user.sleep(LOOK_MS).await;
    }
    look().await
}

/// LK7: the primary has no lockout, and both clusters have just the operator's rules.
pub(super) async fn no_lockout_remains(user: &User) -> Verdict {
    let topics = TOPICS.map(|(name, _)| Configured::topic(name));
    let groups = GROUPS.map(|name| Configured {
        kind: ResourceKind::Group,
        name: name.into(),
    });
    let (resources, keys) = (
        Vec::from_iter(topics.into_iter().chain(groups)),
        [Str::from_static(SEALED_BY)],
    );
    let seals = || async {
        let mut seals = Vec::new();
        for (resource, entries) in user
            .client(Primary)
            .admin()
            .describe_configs(&resources, Some(&keys), false, false)
            .await?
        {
            seals.extend(
                entries?
                    .iter()
                    .any(|it| it.value.as_ref().is_some_and(|it| !it.is_empty()))
                    .then_some(resource),
            );
        }
        client::Result::Ok(seals)
    };
    in_the_end(user, || async {
        for side in [Primary, Standby] {
            let acls = user
                .retry("the ACLs", || async {
                    user.client(side).admin().list_acls().await
                })
                .await;
            holds("LK7", acls == rules(), || {
                format!("{side:?} has the ACLs {acls:?}")
            })?;
        }
        let seals = user.retry("the seals", seals).await;
        holds("LK7", seals.is_empty(), || {
            format!("the primary has seals on {seals:?}")
        })
    })
    .await
}

async fn audit_offset(user: &User, side: Side) -> Option<i64> {
    let fetch = || async {
        let offsets = user
            .client(side)
            .admin()
            .group_offsets(&AUDIT.into(), None)
            .await?;
        offsets.into_values().next().transpose()
    };
    user.retry("the offset of audit", fetch)
        .await
        .map(|it| it.offset.0)
}

/// LK7: an abandoned group goes on at the source where it has stopped on the standby.
pub(super) async fn offsets_are_back(user: &User) -> Verdict {
    in_the_end(user, || async {
        let (found, wanted) = (
            audit_offset(user, Primary).await.unwrap_or(0),
            user.board.lock().drills.audit_offset,
        );
        holds("LK7", found >= wanted, || {
            format!("audit has committed {wanted}, and is back at {found}")
        })
    })
    .await
}

/// How often a topic has each value among its committed records, and the offset of the last.
async fn values(
    user: &User,
    side: Side,
    (topic, partitions): (&str, i32),
) -> (BTreeMap<usize, usize>, Option<i64>) {
    let (mut counts, mut last) = (BTreeMap::new(), None);
    for at in (0..partitions).map(|it| TopicPartition::new(topic, it)) {
        let log = user.retry("a log", || read_log(user, side, &at)).await;
        log.committed
            .values()
            .for_each(|it| *counts.entry(*it).or_default() += 1);
        last = last.max(log.committed.keys().last().copied());
    }
    (counts, last)
}

fn same(names: [&str; 2], one: &BTreeMap<usize, usize>, other: &BTreeMap<usize, usize>) -> Verdict {
    let odd = one
        .keys()
        .chain(other.keys())
        .find(|it| (one.get(it), other.get(it)) != (Some(&1), Some(&1)));
    holds("LK8", odd.is_none(), || {
        let counts = odd.map(|it| (it, one.get(it), other.get(it)));
        format!("a transfer is not once in each of {names:?}: {counts:?}")
    })
}

/// LK8: each transaction is whole or absent, and a group that has read everything shows no lag.
pub(super) async fn failover_is_whole(user: &User) -> Verdict {
    in_the_end(user, || async {
        let [debits, (credits, last), totals] = [
            values(user, Standby, TOPICS[0]).await,
            values(user, Standby, TOPICS[1]).await,
            values(user, Standby, TOPICS[2]).await,
        ];
        same([DEBITS, CREDITS], &debits.0, &credits)?;
        let orphan = totals.0.keys().find(|it| !debits.0.contains_key(it));
        holds("LK8", orphan.is_none(), || {
            format!("{orphan:?} is a result without its cause")
        })?;
        let end = || async {
            let places = [(TopicPartition::new(CREDITS, 0), OffsetSpec::Latest)].into();
            let found = user
                .client(Standby)
                .admin()
                .list_offsets(places, Isolation::ReadUncommitted)
                .await;
            found
                .into_values()
                .next()
                .transpose()
                .map(|it| it.and_then(|it| it.offset).map(|it| it.0))
        };
        let (offset, end) = (
            audit_offset(user, Standby).await,
            user.retry("the end of credits", end).await,
        );
        holds(
            "LK8",
            offset <= last || offset.is_none() || offset == end,
            || format!("audit has read all up to {last:?}, and lags from {offset:?} to {end:?}"),
        )
    })
    .await
}

/// LK8 and LK5: the exactly-once group has stayed exact, the other has skipped nothing, and only a failover loses records.
pub(super) async fn books_balance(user: &User) -> Verdict {
    in_the_end(user, || async {
        let [(debits, _), (credits, _), (totals, _)] = [
            values(user, Primary, TOPICS[0]).await,
            values(user, Primary, TOPICS[1]).await,
            values(user, Primary, TOPICS[2]).await,
        ];
        same([DEBITS, CREDITS], &debits, &credits)?;
        same([DEBITS, TOTALS], &debits, &totals)?;
        let notes = &user.board.lock().drills;
        let lost = notes
            .safe
            .iter()
            .chain(&notes.recent)
            .find(|it| !debits.contains_key(it));
        holds("LK3", lost.is_none(), || {
            format!("the transfer {lost:?} is lost")
        })?;
        let skipped = credits.keys().find(|it| !notes.audited.contains(it));
        holds("LK5", skipped.is_none(), || {
            format!("audit has skipped {skipped:?}")
        })
    })
    .await
}
