//! A request, taken apart: its path, its parameters, its body, and the rights of its sender.

use std::borrow::Cow;

use client::security::acl::Operation;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;

use super::problem::{Code, Problem};
use super::rights::{Rights, topic_of};
use crate::{Request, Version};

const SUBJECT_BYTES_MAX: usize = 1024;

pub(super) struct Call<'a> {
    pub segments: Vec<Cow<'a, str>>,
    parameters: Vec<(&'a str, String)>,
    body: &'a [u8],
    rights: &'a dyn Rights,
}

impl<'a> Call<'a> {
    pub fn new(request: &'a Request, rights: &'a dyn Rights) -> Result<Call<'a>, Problem> {
        let target = request.target.as_str();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let path = path.trim_start_matches('/');
        let segments = path.split_terminator('/').map(unescape);
        let parameters = query.split_terminator('&').map(|pair| {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            Ok((name, unescape(&value.replace('+', " "))?.into_owned()))
        });
        Ok(Call {
            segments: segments.collect::<Result<_, _>>()?,
            parameters: parameters.collect::<Result<_, Problem>>()?,
            body: &request.body,
            rights,
        })
    }

    pub fn parameters(&self, name: &str) -> impl Iterator<Item = &str> {
        let named = self.parameters.iter().filter(move |it| it.0 == name);
        named.map(|(_, value)| value.as_str())
    }

    /// An empty value counts as none.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters(name).find(|value| !value.is_empty())
    }

    /// Python's clients write `True`.
    pub fn flag(&self, name: &str) -> Result<bool, Problem> {
        match self.parameter(name) {
            None => Ok(false),
            Some(value) => value.to_ascii_lowercase().parse().map_err(|_| {
                Code::BadRequest.because(format!("{name} must be true or false, not '{value}'"))
            }),
        }
    }

    /// Applies `offset` and `limit`. A negative limit means none.
    pub fn page<T>(&self, items: impl IntoIterator<Item = T>) -> Result<Vec<T>, Problem> {
        let number = |name| match self.parameter(name).map(str::parse::<i64>) {
            None => Ok(None),
            Some(Ok(number)) => Ok(usize::try_from(number).ok()),
            Some(Err(_)) => Err(Code::BadRequest.because(format!("{name} must be a number"))),
        };
        let rest = items.into_iter().skip(number("offset")?.unwrap_or(0));
        Ok(rest.take(number("limit")?.unwrap_or(usize::MAX)).collect())
    }

    pub fn body<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        let body = self.body.strip_prefix("\u{feff}".as_bytes());
        serde_json::from_slice(body.unwrap_or(self.body))
    }

    pub fn may_read(&self, subject: &str) -> bool {
        self.rights
            .allows(Operation::Describe, Some(topic_of(subject)))
    }

    /// Checks the name of a subject, and the sender's right to use it in this way.
    pub fn subject<'s>(&self, name: &'s str, operation: Operation) -> Result<&'s str, Problem> {
        let subject = subject_name(name)?;
        self.require(operation, Some(subject))?;
        Ok(subject)
    }

    /// `None` is the whole registry.
    pub fn require(&self, operation: Operation, subject: Option<&str>) -> Result<(), Problem> {
        let topic = subject.map(topic_of);
        if self.rights.allows(operation, topic) {
            return Ok(());
        }
        let resource = topic.map_or("the cluster".to_owned(), |it| format!("the topic '{it}'"));
        Err(Code::Forbidden.because(format!(
            "This request needs the permission {operation} on {resource}"
        )))
    }
}

pub(super) fn version(text: &str) -> Result<Version, Problem> {
    text.parse()
        .map_err(|why: String| Code::InvalidVersion.because(why))
}

/// Checks the name of a subject.
///
/// # Errors
/// This registry cannot have a subject with this name.
pub fn check_subject(name: &str) -> Result<(), String> {
    subject_name(name).map(drop).map_err(|it| it.message)
}

/// Removes the name of the default context, and refuses other contexts.
fn subject_name(name: &str) -> Result<&str, Problem> {
    let name = name.strip_prefix(":.:").unwrap_or(name);
    let why = if is_in_other_context(name) {
        "This registry has only the default context, so a subject cannot start with ':.'".to_owned()
    } else if name.is_empty() || name.len() > SUBJECT_BYTES_MAX {
        format!("A subject must have 1 to {SUBJECT_BYTES_MAX} bytes")
    } else if name.contains(char::is_control) || name == "." || name == ".." {
        "A subject cannot contain control characters, and cannot be '.' or '..'".to_owned()
    } else {
        return Ok(name);
    };
    Err(Code::InvalidSubject.because(why))
}

pub(super) fn is_in_other_context(subject: &str) -> bool {
    subject.starts_with(":.")
}

fn unescape(text: &str) -> Result<Cow<'_, str>, Problem> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded.map_err(|_| Code::BadRequest.because("The URL is not escaped UTF-8"))
}
