//! The name under which a client acts.

use std::fmt;

use protocol::Str;

/// A type and a name, such as `User:alice`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Principal(Str);

impl Principal {
    /// A client that has not authenticated.
    pub const ANONYMOUS: Principal = Principal(Str::from_static("User:ANONYMOUS"));
    /// In an ACL: every client, anonymous ones too.
    pub const EVERYONE: Principal = Principal(Str::from_static("User:*"));

    #[must_use]
    pub fn user(name: &str) -> Principal {
        Principal::new("User", name)
    }

    #[must_use]
    pub fn new(kind: &str, name: &str) -> Principal {
        Principal(format!("{kind}:{name}").into())
    }

    /// # Errors
    /// The type is missing.
    pub fn parse(text: &str) -> Result<Principal, String> {
        match text.contains(':') {
            true => Ok(Principal(text.into())),
            false => Err("a principal has a type and a name, such as User:alice".into()),
        }
    }

    #[must_use]
    pub fn kind(&self) -> &str {
        self.0.split_once(':').map_or("", |(kind, _)| kind)
    }

    #[must_use]
    pub fn name(&self) -> &str {
        self.0.split_once(':').map_or("", |(_, name)| name)
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
