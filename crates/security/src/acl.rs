//! Access rules (KIP-11, KIP-290), and the filters that select them.

use std::fmt;
use std::str::FromStr;

use protocol::create_acls_request::AclCreation;
use protocol::delete_acls_request::DeleteAclsFilter;
use protocol::delete_acls_response::DeleteAclsMatchingAcl;
use protocol::{AccessControlEntryRecord, Str};
use types::{ErrorCode, Uuid};

use crate::Principal;

/// The name of the only resource of the type [`Resource::Cluster`].
pub const CLUSTER: &str = "kafka-cluster";
/// As a literal name: every resource of the type. As a host: every address.
pub const WILDCARD: &str = "*";
/// In a filter: any value.
pub const ANY: i8 = 1;
/// As the pattern type of a filter: all rules that apply to the named resource.
pub const MATCH: i8 = 2;

macro_rules! coded {
    ($(#[$doc:meta])* $name:ident, $what:literal: $($variant:ident = $code:literal),*) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(i8)]
        pub enum $name { $($variant = $code),* }

        impl TryFrom<i8> for $name {
            type Error = String;

            fn try_from(code: i8) -> Result<$name, String> {
                match code {
                    $($code => Ok($name::$variant),)*
                    _ => Err(format!("Invalid {} {code}", $what)),
                }
            }
        }

        /// Ignores case, `-` and `_`.
        impl FromStr for $name {
            type Err = String;

            fn from_str(text: &str) -> Result<$name, String> {
                let text = text.replace(['-', '_'], "");
                $(if text.eq_ignore_ascii_case(stringify!($variant)) {
                    return Ok($name::$variant);
                })*
                let names = [$(stringify!($variant)),*].join(", ");
                Err(format!("the {} must be one of {names}", $what))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(self, f)
            }
        }
    };
}

coded! {
    /// The type of a resource.
    Resource, "resource type":
    Topic = 2, Group = 3, Cluster = 4, TransactionalId = 5, DelegationToken = 6, User = 7
}
coded! {
    Operation, "operation":
    All = 2, Read = 3, Write = 4, Create = 5, Delete = 6, Alter = 7, Describe = 8, ClusterAction = 9,
    DescribeConfigs = 10, AlterConfigs = 11, IdempotentWrite = 12, CreateTokens = 13,
    DescribeTokens = 14, TwoPhaseCommit = 15
}
coded! { Pattern, "pattern type": Literal = 3, Prefixed = 4 }
coded! { Permission, "permission type": Deny = 2, Allow = 3 }

impl Resource {
    /// What can be done with such a resource.
    #[must_use]
    pub fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            Resource::Topic => &[
                Read,
                Write,
                Create,
                Delete,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
            ],
            Resource::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            Resource::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
            Resource::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            Resource::DelegationToken => &[Describe],
            Resource::User => &[CreateTokens, DescribeTokens],
        }
    }

    /// The error for a client that lacks a right on such a resource.
    #[must_use]
    pub fn refusal(self) -> ErrorCode {
        match self {
            Resource::Topic => ErrorCode::TOPIC_AUTHORIZATION_FAILED,
            Resource::Group => ErrorCode::GROUP_AUTHORIZATION_FAILED,
            Resource::Cluster => ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
            Resource::TransactionalId => ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
            Resource::DelegationToken | Resource::User => {
                ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED
            }
        }
    }
}

/// One rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Acl {
    pub resource: Resource,
    pub pattern: Pattern,
    pub name: Str,
    pub principal: Principal,
    /// An IP address, a network in CIDR notation, or [`WILDCARD`].
    pub host: Str,
    pub operation: Operation,
    pub permission: Permission,
}

/// Kafka has several messages with the fields of a rule.
macro_rules! read_acl {
    ($it:ident, $pattern:ident) => {
        Ok(Acl {
            resource: $it.resource_type.try_into()?,
            pattern: $it.$pattern.try_into()?,
            name: $it.resource_name.detached(),
            principal: Principal::parse(&$it.principal)?,
            host: $it.host.detached(),
            operation: $it.operation.try_into()?,
            permission: $it.permission_type.try_into()?,
        })
    };
}

impl Acl {
    /// Whether the pattern of the rule includes the resource with this name.
    #[must_use]
    pub fn covers(&self, name: &str) -> bool {
        match self.pattern {
            Pattern::Literal => self.name == name || self.name == WILDCARD,
            Pattern::Prefixed => name.starts_with(&*self.name),
        }
    }

    /// # Errors
    /// A code is unknown, or the principal has no type.
    pub fn from_creation(it: &AclCreation) -> Result<Acl, String> {
        read_acl!(it, resource_pattern_type)
    }

    #[must_use]
    pub fn to_creation(&self) -> AclCreation {
        AclCreation {
            resource_type: self.resource as i8,
            resource_name: self.name.clone(),
            resource_pattern_type: self.pattern as i8,
            principal: self.principal.as_str().into(),
            host: self.host.clone(),
            operation: self.operation as i8,
            permission_type: self.permission as i8,
        }
    }

    /// # Errors
    /// As [`Acl::from_creation`].
    pub fn from_record(it: &AccessControlEntryRecord) -> Result<Acl, String> {
        read_acl!(it, pattern_type)
    }

    /// # Errors
    /// As [`Acl::from_creation`].
    pub fn from_deleted(it: &DeleteAclsMatchingAcl) -> Result<Acl, String> {
        read_acl!(it, pattern_type)
    }

    /// The filter that selects only this rule.
    #[must_use]
    pub fn to_filter(&self) -> DeleteAclsFilter {
        DeleteAclsFilter {
            resource_type_filter: self.resource as i8,
            resource_name_filter: Some(self.name.clone()),
            pattern_type_filter: self.pattern as i8,
            principal_filter: Some(self.principal.as_str().into()),
            host_filter: Some(self.host.clone()),
            operation: self.operation as i8,
            permission_type: self.permission as i8,
        }
    }

    #[must_use]
    pub fn to_record(&self, id: Uuid) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id,
            resource_type: self.resource as i8,
            resource_name: self.name.clone(),
            pattern_type: self.pattern as i8,
            principal: self.principal.as_str().into(),
            host: self.host.clone(),
            operation: self.operation as i8,
            permission_type: self.permission as i8,
        }
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {} to {}",
            self.permission, self.principal, self.operation
        )?;
        match self.pattern {
            Pattern::Literal => write!(f, " {} {}", self.resource, self.name)?,
            Pattern::Prefixed => {
                write!(f, " each {} with the prefix {}", self.resource, self.name)?
            }
        }
        if self.host != WILDCARD {
            write!(f, " from {}", self.host)?;
        }
        Ok(())
    }
}

/// Selects rules, for DescribeAcls and DeleteAcls.
#[derive(Debug)]
pub struct Filter<'a>(&'a DeleteAclsFilter);

impl<'a> Filter<'a> {
    /// # Errors
    /// A code is unknown.
    pub fn new(filter: &'a DeleteAclsFilter) -> Result<Filter<'a>, String> {
        fn check<T: TryFrom<i8, Error = String>>(code: i8) -> Result<(), String> {
            if code == ANY {
                Ok(())
            } else {
                T::try_from(code).map(drop)
            }
        }
        check::<Resource>(filter.resource_type_filter)?;
        check::<Operation>(filter.operation)?;
        check::<Permission>(filter.permission_type)?;
        if filter.pattern_type_filter != MATCH {
            check::<Pattern>(filter.pattern_type_filter)?;
        }
        Ok(Filter(filter))
    }

    /// A resource that all matching rules cover.
    #[must_use]
    pub fn resource(&self) -> Option<(Resource, &'a str)> {
        let resource = self.0.resource_type_filter.try_into().ok();
        resource.zip(self.0.resource_name_filter.as_deref())
    }

    #[must_use]
    pub fn principal(&self) -> Option<&'a str> {
        self.0.principal_filter.as_deref()
    }

    #[must_use]
    pub fn matches(&self, acl: &Acl) -> bool {
        let code = |wanted: i8, code: i8| wanted == ANY || wanted == code;
        let text = |wanted: &Option<Str>, text: &str| wanted.as_deref().is_none_or(|it| it == text);
        let name = &self.0.resource_name_filter;
        let has_name = match self.0.pattern_type_filter {
            MATCH => name.as_deref().is_none_or(|name| acl.covers(name)),
            pattern => code(pattern, acl.pattern as i8) && text(name, &acl.name),
        };
        has_name
            && code(self.0.resource_type_filter, acl.resource as i8)
            && code(self.0.operation, acl.operation as i8)
            && code(self.0.permission_type, acl.permission as i8)
            && text(&self.0.principal_filter, acl.principal.as_str())
            && text(&self.0.host_filter, &acl.host)
    }
}

impl fmt::Display for Filter<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fn word<T: TryFrom<i8> + fmt::Display>(code: i8) -> String {
            match T::try_from(code) {
                Ok(known) => known.to_string(),
                Err(_) if code == MATCH => "Match".to_owned(),
                Err(_) => "(any)".to_owned(),
            }
        }
        write!(
            f,
            "{} {} to {} {} {} {} from {}",
            word::<Permission>(self.0.permission_type),
            self.0.principal_filter.as_deref().unwrap_or("(any)"),
            word::<Operation>(self.0.operation),
            word::<Pattern>(self.0.pattern_type_filter),
            word::<Resource>(self.0.resource_type_filter),
            self.0.resource_name_filter.as_deref().unwrap_or("(any)"),
            self.0.host_filter.as_deref().unwrap_or("(any)"),
        )
    }
}
