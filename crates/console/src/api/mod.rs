//! The calls of the API. GET reads and has its arguments in the query. POST changes and has them in a JSON body.
//!
//! Most calls are a command of `ottla` without its printing, and answer with the JSON of that command.

mod access;
mod cluster;
mod connectors;
mod groups;
mod lags;
mod letters;
mod names;
mod plan;
mod produce;
mod records;
mod schemas;
mod settings;
mod timeline;
pub(crate) mod topics;
mod transactions;

use std::str::FromStr;

use axum::http::StatusCode;
use client::Admin;
use env_tokio::TokioEnv;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::problem::Problem;
use super::rights;
use super::schemas::Schemas;
use super::user::User;
use super::worker::{Job, Node};

pub(super) use self::topics::find as find_topic;

/// A body is parsed before any right is checked. With this many [`parts`], that takes some 10 MB.
const PARTS_MAX: usize = 150_000;

type Answer = Result<Value, Problem>;

pub(super) struct Call<'a> {
    /// It has the rights of the user. What `node` knows may be shown only as far as `admin` could ask for it.
    pub admin: &'a mut Admin<TokioEnv>,
    pub node: &'a Node,
    pub user: User,
    pub schemas: Option<Schemas>,
    pub input: Value,
}

pub(super) async fn answer(name: &str, is_post: bool, call: Call<'_>) -> Answer {
    let (user, input) = (call.user.clone(), rights::names(&call.input));
    let answer = match is_post {
        true => change(name, call).await,
        false => read(name, call).await,
    };
    answer.map_err(|problem| problem.lacking(|| user.lacks(name, is_post, &input)))
}

async fn read(name: &str, call: Call<'_>) -> Answer {
    match name {
        "overview" => cluster::overview(call).await,
        "flow" => cluster::flow(call).await,
        "nodes" => cluster::nodes(call).await,
        "disks" => cluster::disks(call).await,
        "names" => cluster::names(call).await,
        "timeline" => timeline::show(call).await,
        "settings" => settings::show(call).await,
        "topics" => topics::list(call).await,
        "topic" => topics::show(call).await,
        "topic/delete/plan" => topics::plan_delete(call).await,
        "topic/trim/plan" => topics::plan_trim(call).await,
        "topic/redrive/plan" => letters::plan_redrive(call).await,
        "record" => records::show(call).await,
        "produce/conventions" => produce::conventions(call).await,
        "subjects" => schemas::list(call).await,
        "subject" => schemas::show(call).await,
        "connectors" => connectors::list(call).await,
        "links" => cluster::links(call).await,
        "groups" => lags::list(call).await,
        "groups/blockers" => lags::blockers(call).await,
        "group" => groups::show(call).await,
        "group/plan" => groups::plan_seek(call).await,
        "group/delete/plan" => groups::plan_delete(call).await,
        "group/letters" => letters::list(call).await,
        "transactions" => transactions::list(call).await,
        "transactions/hanging" => transactions::hanging(call).await,
        "transactions/abort/plan" => transactions::plan_abort(call).await,
        "producers" => transactions::producers(call).await,
        "users" => access::users(call).await,
        "users/delete/plan" => access::plan_delete_user(call).await,
        "acls" => access::acls(call).await,
        "acls/check" => access::check(call).await,
        "quotas" => access::quotas(call).await,
        _ => Err(unknown("GET", name)),
    }
}

async fn change(name: &str, call: Call<'_>) -> Answer {
    match name {
        "settings" => settings::change(call).await,
        "topic/create" => topics::create(call).await,
        "topic/add-partitions" => topics::add_partitions(call).await,
        "topic/delete" => topics::delete(call).await,
        "topic/trim" => topics::trim(call).await,
        "topic/redrive" => letters::redrive(call).await,
        "produce" => produce::write(call).await,
        "connectors/change" => connectors::change(call).await,
        "group/seek" => groups::seek(call).await,
        "group/release" => groups::release(call).await,
        "group/delete" => groups::delete(call).await,
        "transactions/abort" => transactions::abort(call).await,
        "transactions/abort-hanging" => transactions::abort_hanging(call).await,
        "users/password" => access::set_password(call).await,
        "users/delete" => access::delete_user(call).await,
        "acls/create" => access::create_acls(call).await,
        "acls/delete" => access::delete_acl(call).await,
        "quotas/set" => access::set_quota(call).await,
        "quotas/delete" => access::delete_quota(call).await,
        _ => Err(unknown("POST", name)),
    }
}

fn unknown(method: &str, name: &str) -> Problem {
    Problem::new(
        StatusCode::NOT_FOUND,
        format!("the API has no {method} {name}"),
    )
}

/// The arguments of a request, as an object.
pub(super) fn input(job: &Job) -> Answer {
    if job.is_post() {
        if parts(&job.body) > PARTS_MAX {
            return Err(Problem::new(
                StatusCode::PAYLOAD_TOO_LARGE,
                "the body has too many values",
            ));
        }
        return serde_json::from_slice(&job.body).map_err(Problem::invalid);
    }
    let decode = |text: &str| {
        let bytes = percent_decode_str(&text.replace('+', " ")).collect();
        String::from_utf8(bytes).map_err(Problem::invalid)
    };
    let mut arguments = serde_json::Map::new();
    let query = job.head.uri.query().unwrap_or_default();
    for (key, value) in query.split('&').filter_map(|it| it.split_once('=')) {
        arguments.insert(decode(key)?, decode(value)?.into());
    }
    Ok(arguments.into())
}

/// About how many values some JSON has. An object counts ten times, because even the smallest takes that much memory.
fn parts(json: &[u8]) -> usize {
    let (mut parts, mut is_text, mut bytes) = (0, false, json.iter());
    while let Some(byte) = bytes.next() {
        match (byte, is_text) {
            (b'"', _) => is_text = !is_text,
            (b'\\', true) => _ = bytes.next(),
            (b'{', false) => parts += 10,
            (b'[' | b',', false) => parts += 1,
            _ => {}
        }
    }
    parts
}

impl Call<'_> {
    /// An argument. With an `Option` it may be missing.
    fn take<T: DeserializeOwned>(&self, name: &str) -> Result<T, Problem> {
        T::deserialize(&self.input[name])
            .map_err(|error| Problem::invalid(format!("`{name}`: {error}")))
    }

    fn text(&self, name: &str) -> Result<String, Problem> {
        self.take(name)
    }

    /// An argument that is text, and stands for something else.
    fn parse<T: FromStr<Err: ToString>>(&self, name: &str) -> Result<T, Problem> {
        self.text(name)?.parse().map_err(Problem::invalid)
    }
}
