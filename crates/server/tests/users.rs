//! The rules of a user end with it. `crates/broker/tests/hostile/deleted_users.rs` tests its sessions and tokens.

use crate::common::Node;

const AUTHORIZER: &str =
    "-Xauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";

fn start(setting: &str) -> Node {
    Node::start_with(|command| {
        command.args(["-Xottla.disk.reserve.bytes=0", AUTHORIZER, setting]);
    })
}

/// Returns stdout and stderr.
#[track_caller]
fn ottla(node: &Node, words: &str, code: i32) -> String {
    let ran = node.ask(&Vec::from_iter(words.split(' ')));
    assert_eq!(ran.code, code, "{words}: {}", ran.stderr);
    ran.stdout + &ran.stderr
}

#[test]
fn a_new_user_has_the_rules_of_an_old_one_only_on_request() {
    let node = start("-Xsuper.users=User:ANONYMOUS");
    let may_read = |code| ottla(&node, "acl check ann read topic:salaries", code);
    ottla(&node, "user create ann", 0);
    ottla(&node, "acl create ann read topic:salaries", 0);
    ottla(&node, "acl create ann write topic:audit --deny", 0);
    assert!(ottla(&node, "user delete ann", 7).contains("salaries"));
    may_read(0);
    assert!(ottla(&node, "user delete ann --yes", 0).contains("this rule stays: Deny"));
    ottla(&node, "user create ann", 0);
    may_read(1);

    // Kafka's tools leave the rules, too.
    ottla(&node, "acl create ann read topic:salaries", 0);
    ottla(&node, "user delete ann --keep-acls --yes", 0);
    assert!(ottla(&node, "user create ann", 7).contains("user create NAME --keep-acls"));
    ottla(&node, "user create ann --keep-acls", 0);
    may_read(0);
}

#[test]
fn the_deletion_of_a_user_opens_no_topic_to_everybody() {
    let node = start("-Xallow.everyone.if.no.acl.found=true");
    ottla(&node, "user create ann", 0);
    ottla(&node, "acl create ann read topic:salaries topic:orders", 0);
    ottla(&node, "acl create bob read topic:orders", 0);
    let said = ottla(&node, "user delete ann --yes", 0);
    assert!(
        said.contains("1 rule") && said.contains("could open"),
        "{said}"
    );
    ottla(&node, "acl check eve read topic:salaries", 1);
    ottla(&node, "acl check ann read topic:orders", 1);
}
