//! The errors of the API.

use std::fmt::Display;

use client::table::TableError;
use client::{Error, ErrorCode};
use schema::SchemaError;
use serde_json::json;

use super::TOPIC;
use crate::Response;

/// The API's `error_code`. Its first three digits are the HTTP status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Code {
    BadRequest = 400,
    NoRoute = 404,
    WrongMethod = 405,
    Incompatible = 409,
    Unsupported = 422,
    Forbidden = 40301,
    NoSubject = 40401,
    NoVersion = 40402,
    NoSchema = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    NoSubjectConfig = 40408,
    NoSubjectMode = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidLevel = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
    Store = 50001,
    Timeout = 50002,
}

impl Code {
    pub fn because(self, message: impl Into<String>) -> Problem {
        Problem {
            code: self,
            message: message.into(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Problem {
    pub code: Code,
    pub message: String,
}

impl Problem {
    pub fn no_subject(subject: &str) -> Problem {
        Code::NoSubject.because(format!("Subject '{subject}' not found."))
    }

    pub fn no_schema(id: impl Display) -> Problem {
        Code::NoSchema.because(format!("Schema {id} not found"))
    }

    pub fn invalid_schema(why: impl Display) -> Problem {
        Code::InvalidSchema.because(format!("Invalid schema: {why}"))
    }

    pub fn unavailable(why: impl Display) -> Problem {
        Code::Timeout.because(format!(
            "The topic {TOPIC} is not available: {why}. It is safe to repeat the request"
        ))
    }
}

impl From<TableError> for Problem {
    fn from(error: TableError) -> Problem {
        match &error {
            TableError::Unfit(why) => {
                Code::Store.because(format!("The registry makes no changes, because {why}"))
            }
            TableError::NotDone(Error::Server {
                code: ErrorCode::MESSAGE_TOO_LARGE,
                ..
            }) => Problem::invalid_schema(format_args!(
                "it is too large for the topic {TOPIC} (max.message.bytes): {error}"
            )),
            // A link still copies the topic, or has taken it away.
            TableError::NotDone(Error::Server {
                code: ErrorCode::POLICY_VIOLATION,
                message,
            }) => Code::NotPermitted.because(format!("The registry is read-only. {message}")),
            TableError::NotDone(_) | TableError::Unknown(_) => Problem::unavailable(error),
        }
    }
}

impl From<SchemaError> for Problem {
    fn from(error: SchemaError) -> Problem {
        Problem::invalid_schema(error)
    }
}

impl From<Problem> for Response {
    fn from(Problem { code, message }: Problem) -> Response {
        let code = code as u16;
        let body = json!({ "error_code": code, "message": message });
        Response {
            status: if code < 1000 { code } else { code / 100 },
            body: body.to_string().into(),
        }
    }
}
