//! An error with Kafka's code and a message.

use metadata::configs::validate::ConfigError;
use protocol::Str;
use types::ErrorCode;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refused {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl Refused {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Refused {
        Refused {
            code,
            message: Some(message.into()),
        }
    }

    /// An error without a message.
    pub fn bare(code: ErrorCode) -> Refused {
        Refused {
            code,
            message: None,
        }
    }

    /// The most common error.
    pub fn request(message: impl Into<String>) -> Refused {
        Refused::new(ErrorCode::INVALID_REQUEST, message)
    }

    /// The request is beyond a hard limit. The message names the limit, and says what to do.
    pub fn at_limit(message: impl Into<String>) -> Refused {
        Refused::new(ErrorCode::POLICY_VIOLATION, message)
    }

    /// The error code and message of a response.
    pub fn fields(self) -> (i16, Option<Str>) {
        (self.code.0, self.message.map(Str::from))
    }
}

impl From<ConfigError> for Refused {
    fn from(error: ConfigError) -> Refused {
        Refused::new(error.code, error.message)
    }
}

/// The error code and message of a response. No error for `Ok`.
pub(crate) fn fields<T>(result: Result<T, Refused>) -> (i16, Option<Str>) {
    result.map_or_else(Refused::fields, |_| (0, None))
}
