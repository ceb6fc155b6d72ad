//! A cluster with thousands of ACLs.

use protocol::DescribeAclsRequest;
use security::acl::{ANY, Operation, Resource};

use crate::secured::{allow, secured};
use crate::site::Wire;

#[test]
fn one_request_deletes_thousands_of_rules_that_it_names() {
    secured(0).client(|env| async move {
        // Half of them share their name, and the others their principal.
        let rules = (0..3_000).flat_map(|number| {
            let own = format!("tenant-{number}");
            [(&*own, "shared"), ("alice", &*own)]
                .map(|(user, name)| allow(user, Operation::Read, Resource::Topic, name))
        });
        let (rules, mut admin) = (Vec::from_iter(rules), Wire::of(&env, "admin").await);
        let all = DescribeAclsRequest {
            resource_type_filter: ANY,
            resource_name_filter: None,
            pattern_type_filter: ANY,
            principal_filter: None,
            host_filter: None,
            operation: ANY,
            permission_type: ANY,
        };
        for (exist, names) in [(true, 3_001), (false, 0)] {
            assert!(admin.set_acls(&rules, exist).await);
            assert_eq!(admin.call(&all, 3).await.resources.len(), names);
        }
    });
}

#[test]
fn one_request_repeats_megabytes_of_rules() {
    secured(0).client(|env| async move {
        let rule = allow("alice", Operation::Read, Resource::Topic, &"t".repeat(200));
        let mut admin = Wire::of(&env, "admin").await;
        assert!(admin.set_acls(&vec![rule; 12_000], true).await);
    });
}
