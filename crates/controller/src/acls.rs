//! CreateAcls and DeleteAcls (keys 30, 31). Creating a rule that exists changes nothing.

use std::collections::BTreeSet;

use protocol::create_acls_request::AclCreation;
use protocol::create_acls_response::AclCreationResult;
use protocol::delete_acls_response::{DeleteAclsFilterResult, DeleteAclsMatchingAcl};
use protocol::{
    CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    RemoveAccessControlEntryRecord,
};
use security::acl::{Acl, CLUSTER, Filter, Resource};

use crate::Controller;
use crate::decided::{Decided, RECORDS_MAX};
use crate::draft::Draft;
use crate::error::{Refused, fields};

/// A vague filter is compared with each rule. One request must not hold the controller for long.
const COMPARISONS_MAX: usize = 20_000_000;

impl Controller {
    pub(crate) fn create_acls(
        &self,
        request: &CreateAclsRequest,
        draft: &mut Draft,
    ) -> CreateAclsResponse {
        let (mut ids, mut decided, mut created) =
            (self.fresh_ids(), Decided::default(), BTreeSet::new());
        let mut create = |creation| {
            self.check_security_level()?;
            let acl = validate(creation).map_err(Refused::request)?;
            let acls = &self.image.security().acls;
            let exists =
                (acls.deciding(&acl.principal, acl.resource, &acl.name)).any(|it| *it == acl);
            if !exists && !created.contains(&acl) {
                decided.take(vec![acl.to_record(ids.next()).into()])?;
                created.insert(acl);
            }
            Ok(())
        };
        let results = request.creations.iter().map(|creation| {
            let (error_code, error_message) = fields(create(creation));
            AclCreationResult {
                error_code,
                error_message,
            }
        });
        let results = results.collect();
        draft.extend(decided.into_records());
        CreateAclsResponse {
            throttle_time_ms: 0,
            results,
        }
    }

    pub(crate) fn delete_acls(
        &self,
        request: &DeleteAclsRequest,
        draft: &mut Draft,
    ) -> DeleteAclsResponse {
        let acls = &self.image.security().acls;
        let (mut deleted, mut room) = (BTreeSet::new(), RECORDS_MAX);
        let mut comparisons = 0;
        let mut delete = |filter| {
            let filter = Filter::new(filter).map_err(Refused::request)?;
            if comparisons > COMPARISONS_MAX {
                return Err(Refused::at_limit(format!(
                    "The filters of one request can be compared with at most {COMPARISONS_MAX} rules. Send fewer filters, or name their resources."
                )));
            }
            let candidates = acls.candidates(&filter).inspect(|_| comparisons += 1);
            let found: Vec<_> = candidates.filter(|(_, acl)| filter.matches(acl)).collect();
            room = room
                .checked_sub(found.len())
                .ok_or_else(|| Refused::at_limit(format!("One request can delete at most {RECORDS_MAX} rules. Use narrower filters, in several requests.")))?;
            deleted.extend(found.iter().map(|(id, _)| *id));
            Ok(found.into_iter().map(|(_, acl)| matching(acl)).collect())
        };
        let results = request.filters.iter().map(|filter| {
            let mut matching_acls = Vec::new();
            let (error_code, error_message) =
                fields(delete(filter).map(|found| matching_acls = found));
            DeleteAclsFilterResult {
                error_code,
                error_message,
                matching_acls,
            }
        });
        let filter_results = results.collect();
        for id in deleted {
            draft.push(RemoveAccessControlEntryRecord { id }.into());
        }
        DeleteAclsResponse {
            throttle_time_ms: 0,
            filter_results,
        }
    }
}

pub(crate) fn validate(creation: &AclCreation) -> Result<Acl, String> {
    let acl = Acl::from_creation(creation)?;
    if acl.name.is_empty() {
        return Err("Invalid empty resource name".into());
    }
    if acl.resource == Resource::Cluster && acl.name != CLUSTER {
        return Err(format!(
            "The only valid name for the CLUSTER resource is {CLUSTER}"
        ));
    }
    Ok(acl)
}

fn matching(acl: &Acl) -> DeleteAclsMatchingAcl {
    let it = acl.to_creation();
    DeleteAclsMatchingAcl {
        error_code: 0,
        error_message: None,
        resource_type: it.resource_type,
        resource_name: it.resource_name,
        pattern_type: it.resource_pattern_type,
        principal: it.principal,
        host: it.host,
        operation: it.operation,
        permission_type: it.permission_type,
    }
}
