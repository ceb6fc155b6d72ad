//! Errors of the API.

use admin::exit::{Exit, Failure};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

#[derive(Debug)]
pub(super) struct Problem {
    pub status: StatusCode,
    message: String,
    next: Option<String>,
    /// The plan of a change that the user has yet to confirm.
    stakes: Option<Box<Value>>,
}

impl Problem {
    pub fn new(status: StatusCode, message: impl Into<String>) -> Problem {
        Problem {
            status,
            message: message.into(),
            next: None,
            stakes: None,
        }
    }

    pub fn invalid(why: impl ToString) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, why.to_string())
    }

    pub fn with_stakes(mut self, plan: Value) -> Problem {
        self.stakes = Some(Box::new(plan));
        self
    }

    /// Names the permission in a refusal of the brokers, in the place of general advice.
    pub fn lacking(mut self, permission: impl FnOnce() -> Option<String>) -> Problem {
        if self.status == StatusCode::FORBIDDEN && self.message.contains("_AUTHORIZATION_FAILED") {
            self.next = permission().or(self.next);
        }
        self
    }

    pub fn next(mut self, next: &str) -> Problem {
        self.next = Some(next.to_owned());
        self
    }

    pub fn json(&self) -> Value {
        let mut json =
            json!({ "status": self.status.as_u16(), "error": self.message, "next": self.next });
        if let Some(plan) = &self.stakes {
            json["stakes"] = json!(plan);
        }
        json
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        http::json(self.status, &self.json())
    }
}

impl From<Failure> for Problem {
    fn from(failure: Failure) -> Problem {
        Problem {
            status: match failure.exit {
                Exit::Usage => StatusCode::BAD_REQUEST,
                Exit::NotAuthorised => StatusCode::FORBIDDEN,
                Exit::NotFound => StatusCode::NOT_FOUND,
                Exit::Precondition => StatusCode::CONFLICT,
                Exit::Unreachable => StatusCode::SERVICE_UNAVAILABLE,
                _ => StatusCode::UNPROCESSABLE_ENTITY,
            },
            message: failure.message,
            // Advice about an option of a command is of no use in a browser.
            next: failure.next.filter(|it| !it.contains("`--")),
            stakes: None,
        }
    }
}

impl From<anyhow::Error> for Problem {
    fn from(error: anyhow::Error) -> Problem {
        match error.downcast::<Failure>() {
            Ok(failure) => failure.into(),
            Err(other) => Problem::new(StatusCode::UNPROCESSABLE_ENTITY, format!("{other:#}")),
        }
    }
}

/// Adds to an error of the client what was tried.
pub(super) trait Attempt<T> {
    fn when(self, what: &str) -> Result<T, Problem>;
}

impl<T> Attempt<T> for client::Result<T> {
    fn when(self, what: &str) -> Result<T, Problem> {
        self.map_err(|error| Failure::client(what, &error).into())
    }
}
