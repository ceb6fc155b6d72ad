//! A user who cannot see everything gets no backup of everything.

use super::site::{Site, expect_said, small};
use crate::common::{Node, TempDir};

/// The old cluster allows all that no rule forbids.
fn site() -> Site {
    let old = Node::start_with(|command| {
        small(command);
        command.args([
            "-Xsuper.users=User:admin",
            "-Xallow.everyone.if.no.acl.found=true",
        ]);
    });
    let (new, dir) = (Node::start_with(small), TempDir::new());
    let site = Site { old, new, dir };
    site.on_old(
        "ottla topic create orders payments; seq 3 | ottla produce orders
        ottla group seek g --to 1 --topic orders --yes",
    );
    site
}

#[test]
fn a_hidden_topic_fails_a_backup_of_all_topics() {
    let site = site();
    let create = |more| site.run(&site.old, &format!("ottla backup create b {more}"));
    site.on_old("ottla acl create alice read 'topic:pay*'; ottla acl create alice read topic:__consumer_offsets");
    expect_said(create(""), 5, "may not describe the topics payments");
    let made = create("--topic orders").expect(0);
    assert!(made.contains("3 records of 1 topic, 1 group"), "{made}");
    // Without DescribeConfigs on the cluster, as with Kafka 3, only the ACLs tell.
    site.on_old("ottla acl create ANONYMOUS describe,alter cluster");
    let bare = "--skip groups,defaults,quotas";
    expect_said(create(bare), 5, "would not see topics with the names pay*");
    site.on_old("ottla acl create ANONYMOUS read,describe-configs 'topic:*'");
    assert!(create(bare).expect(0).contains("2 topics"));
}

#[test]
fn a_user_who_may_miss_groups_or_schemas_is_told_what_to_skip() {
    let site = site();
    let create = |more| {
        let script = format!("ottla backup create b --topic orders --skip acls,quotas{more}");
        site.run(&site.old, &script)
    };
    site.on_old(
        r"ottla topic create _schemas -c cleanup.policy=compact; ottla acl create ANONYMOUS describe topic:_schemas
        ottla acl create ANONYMOUS describe-configs cluster",
    );
    expect_said(create(""), 5, "`--skip groups`");
    create(",groups").expect(0);
    site.on_old(r"printf '\0\0\0\0\1x\n' | ottla produce orders");
    expect_said(create(",groups"), 5, "`--skip schemas`");
    create(",groups,schemas").expect(0);
}
