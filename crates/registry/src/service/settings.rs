//! The handlers of `/config` and `/mode`. Without a subject, they concern the whole registry.

use std::fmt::Display;
use std::str::FromStr;

use serde_json::{Map, Value, json};

use super::Decision;
use super::call::Call;
use super::problem::{Code, Problem};
use super::records::{Change, Config, Key};
use super::state::State;
use crate::Mode;

const FLAGS: [&str; 3] = ["normalize", "validateFields", "validateNewSchemas"];

type Answer = Result<Value, Problem>;

pub(super) fn config(state: &State, call: &Call<'_>, subject: Option<&str>) -> Answer {
    match subject {
        Some(name) if state.own_config(subject).is_none() && !call.flag("defaultToGlobal")? => {
            Err(Code::NoSubjectConfig.because(format!(
                "Subject '{name}' has no compatibility level of its own"
            )))
        }
        _ => Ok(json!(state.config(subject))),
    }
}

/// Changes the settings that the body names, and keeps the others.
pub(super) fn set_config(state: &State, call: &Call<'_>, subject: Option<&str>) -> Decision<Value> {
    let mut body = fields(call)?;
    body.retain(|name, value| {
        !is_unset(value) || (value == false && FLAGS.contains(&name.as_str()))
    });
    let new = settings(&body)?;
    if new == Config::default() {
        let why = "The body names no setting. Send one like {\"compatibility\": \"BACKWARD\"}";
        return Err(Code::InvalidLevel.because(why));
    }
    state.check_writable(subject)?;
    let old = state.own_config(subject);
    let new = new.or(old.clone().unwrap_or_default());
    let change = (old.as_ref() != Some(&new)).then(|| Change::config(subject, &new));
    Ok((change.into_iter().collect(), body.into()))
}

fn settings(body: &Map<String, Value>) -> Result<Config, Problem> {
    let mut new = Config::default();
    for (name, value) in body {
        match (name.as_str(), value) {
            ("compatibility", _) => new.level = Some(named(value, Code::InvalidLevel)?),
            ("compatibilityPolicy", _) => new.policy = Some(named(value, Code::InvalidLevel)?),
            ("compatibilityGroup", Value::String(group)) => new.group = Some(group.clone()),
            ("normalize", Value::Bool(it)) => new.normalize = Some(*it),
            ("validateFields", Value::Bool(it)) => new.validates_fields = Some(*it),
            ("validateNewSchemas", Value::Bool(it)) => new.validates_new_schemas = Some(*it),
            _ => {
                return Err(Code::Unsupported.because(format!(
                    "The setting '{name}' or its value is not supported. This registry has \
                     compatibility, compatibilityPolicy and compatibilityGroup, and {} (true or false)",
                    FLAGS.join(", ")
                )));
            }
        }
    }
    Ok(new)
}

/// Checks one setting in the body of a `PUT /config`.
///
/// # Errors
/// This registry lacks the setting or its value.
pub fn check_setting(name: &str, value: &Value) -> Result<(), String> {
    let body = Map::from_iter([(name.to_owned(), value.clone())]);
    settings(&body).map(drop).map_err(|it| it.message)
}

/// The result has the settings that were in effect.
pub(super) fn delete_config(state: &State, _: &Call<'_>, subject: Option<&str>) -> Decision<Value> {
    state.check_writable(subject)?;
    let key = Key::Config(subject.map(str::to_owned));
    let changes = removal(state.own_config(subject).is_some(), key, subject)?;
    Ok((changes, json!(state.config(subject))))
}

pub(super) fn mode(state: &State, call: &Call<'_>, subject: Option<&str>) -> Answer {
    match subject {
        Some(name) if state.own_mode(subject).is_none() && !call.flag("defaultToGlobal")? => {
            Err(Code::NoSubjectMode.because(format!("Subject '{name}' has no mode of its own")))
        }
        _ => Ok(json!({ "mode": state.mode(subject) })),
    }
}

pub(super) fn set_mode(state: &State, call: &Call<'_>, subject: Option<&str>) -> Decision<Value> {
    let body = Value::from(fields(call)?);
    let mode: Mode = named(&body["mode"], Code::InvalidMode)?;
    let is_live = |name: &str| state.versions(name, false).next().is_some();
    let has_schemas = || match subject {
        Some(name) => is_live(name),
        None => state.subjects_from("").any(|(name, _)| is_live(name)),
    };
    let begins_import = mode == Mode::Import && state.mode(subject) != Mode::Import;
    if begins_import && !call.flag("force")? && has_schemas() {
        return Err(Code::NotPermitted.because(
            "There are schemas already, and their ids can collide with imported ones. Set \
             force=true to import anyway",
        ));
    }
    let change = (state.own_mode(subject) != Some(mode)).then(|| Change::mode(subject, mode));
    Ok((change.into_iter().collect(), json!({ "mode": mode })))
}

/// The result has the mode that was in effect.
pub(super) fn delete_mode(state: &State, _: &Call<'_>, subject: Option<&str>) -> Decision<Value> {
    let key = Key::Mode(subject.map(str::to_owned));
    let changes = removal(state.own_mode(subject).is_some(), key, subject)?;
    Ok((changes, json!({ "mode": state.mode(subject) })))
}

/// Whether a field has one of the values that clients write when it is not set.
pub(super) fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(|it| !it.is_boolean() && is_unset(it)),
        Value::Bool(true) | Value::Number(_) => false,
    }
}

fn removal(is_set: bool, key: Key, subject: Option<&str>) -> Result<Vec<Change>, Problem> {
    match (is_set, subject) {
        (true, _) => Ok(vec![Change::remove(key)]),
        (false, None) => Ok(Vec::new()),
        (false, Some(subject)) => Err(Problem::no_subject(subject)),
    }
}

fn fields(call: &Call<'_>) -> Result<Map<String, Value>, Problem> {
    let invalid = |why| Code::BadRequest.because(format!("The body is not a JSON object: {why}"));
    call.body().map_err(invalid)
}

fn named<T: FromStr<Err: Display>>(value: &Value, code: Code) -> Result<T, Problem> {
    let parsed = value.as_str().unwrap_or_default().parse();
    parsed.map_err(|why: T::Err| code.because(why.to_string()))
}
