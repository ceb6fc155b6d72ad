//! The client of a registry.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use env::Mutex;
use futures_util::future::BoxFuture;
use schema::wire::SchemaId;
use schema::{DEPTH_MAX, Import, Level, REFERENCES_MAX, Schema};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Value, json};

use crate::Method::{self, Delete, Get, Post, Put};
use crate::{Definition, Mode, Registered, Request, Transport, Version, escape};

/// How much of a response that is not the API's an error quotes.
const QUOTED_BYTES_MAX: usize = 200;

/// Why a call to a registry failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// No response came. The registry may have made the change.
    #[error("cannot reach the schema registry: {0}")]
    Unreachable(String),
    /// The registry returned an error.
    #[error("{message} (schema registry error {code})")]
    Refused {
        /// The HTTP status.
        status: u16,
        /// The API's `error_code`, or the status if the response has none.
        code: i32,
        /// The registry's explanation.
        message: String,
    },
    /// A response or a schema cannot be used.
    #[error("{0}")]
    Invalid(String),
}

impl Error {
    /// The API's error code, if the registry returned one.
    #[must_use]
    pub fn code(&self) -> Option<i32> {
        match self {
            Error::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Whether the registry said that the subject, the version, the schema or the setting is
    /// missing. The 404 of a wrong URL does not count.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        matches!(self.code(), Some(40401..=40499))
    }

    /// Whether the same call can succeed later.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Error::Unreachable(_) => true,
            Error::Refused { status, .. } => matches!(status, 408 | 429 | 500..),
            Error::Invalid(_) => false,
        }
    }
}

type Result<T, E = Error> = std::result::Result<T, E>;

/// The references that one schema has needed so far, by subject and version.
type Imported = BTreeMap<(String, i32), Schema>;

/// A client of a registry with Confluent's REST API. Clones share the cache of schemas.
///
/// Each call is tried once. Where a method takes an optional subject, `None` means the setting of
/// the whole registry.
#[derive(Clone)]
pub struct Registry {
    transport: Arc<dyn Transport>,
    /// An id never changes its meaning, so nothing here expires.
    schemas: Arc<Mutex<BTreeMap<SchemaId, Schema>>>,
}

#[derive(Deserialize)]
struct Id {
    id: i32,
}

impl Registry {
    /// Does not connect yet.
    pub fn new(transport: impl Transport) -> Registry {
        Registry {
            transport: Arc::new(transport),
            schemas: Arc::default(),
        }
    }

    /// Returns a client of the same registry whose cache is empty and its own.
    #[must_use]
    pub fn with_own_cache(&self) -> Registry {
        Registry {
            transport: self.transport.clone(),
            schemas: Arc::default(),
        }
    }

    /// Adds a version to a subject, unless it has this schema already, and returns the schema's id.
    pub async fn register(&self, subject: &str, definition: &Definition) -> Result<i32> {
        self.add_version(subject, &json!(definition)).await
    }

    /// Adds a version with its id and GUID. The subject must be in [`Mode::Import`].
    pub async fn import(&self, version: &Registered) -> Result<i32> {
        let mut body = json!(version);
        if let Some(fields) = body.as_object_mut() {
            fields.remove("subject");
        }
        self.add_version(&version.subject, &body).await
    }

    async fn add_version(&self, subject: &str, body: &Value) -> Result<i32> {
        let target = format!("/subjects/{}/versions", escape(subject));
        Ok(self.call::<Id>(Post, target, Some(body)).await?.id)
    }

    /// Finds the version of a subject that has this schema.
    pub async fn look_up(&self, subject: &str, definition: &Definition) -> Result<Registered> {
        let target = format!("/subjects/{}", escape(subject));
        self.call(Post, target, Some(&json!(definition))).await
    }

    /// Returns why the subject would refuse this schema. The list is empty if it is compatible.
    pub async fn check(&self, subject: &str, definition: &Definition) -> Result<Vec<String>> {
        #[derive(Deserialize)]
        struct Verdict {
            is_compatible: bool,
            messages: Option<Vec<String>>,
        }
        let subject = escape(subject).to_string();
        let target = format!("/compatibility/subjects/{subject}/versions?verbose=true");
        let verdict: Verdict = self.call(Post, target, Some(&json!(definition))).await?;
        Ok(match verdict.messages {
            _ if verdict.is_compatible => Vec::new(),
            Some(messages) if !messages.is_empty() => messages,
            _ => vec!["the schema is incompatible, and the registry gave no reason".to_owned()],
        })
    }

    /// Lists the subjects. `deleted` includes those that are soft deleted.
    pub async fn subjects(&self, deleted: bool) -> Result<Vec<String>> {
        self.get(format!("/subjects?deleted={deleted}")).await
    }

    /// Lists the versions of a subject. `deleted` includes those that are soft deleted.
    pub async fn versions(&self, subject: &str, deleted: bool) -> Result<Vec<i32>> {
        let target = format!("/subjects/{}/versions?deleted={deleted}", escape(subject));
        self.get(target).await
    }

    /// Fetches a version of a subject. `deleted` also finds one that is soft deleted.
    pub async fn version(
        &self,
        subject: &str,
        version: Version,
        deleted: bool,
    ) -> Result<Registered> {
        let path = version_path(subject, version);
        self.get(format!("{path}?deleted={deleted}")).await
    }

    /// Lists the ids of the schemas that import this version.
    pub async fn referenced_by(&self, subject: &str, version: Version) -> Result<Vec<i32>> {
        self.get(version_path(subject, version) + "/referencedby")
            .await
    }

    /// Fetches the schema with an id or a GUID.
    pub async fn definition(&self, id: SchemaId) -> Result<Definition> {
        let target = match id {
            SchemaId::Id(id) => format!("/schemas/ids/{id}"),
            SchemaId::Guid(guid) => format!("/schemas/guids/{guid}"),
        };
        self.get(target).await
    }

    /// Returns the parsed schema with an id or a GUID. It is fetched only once.
    pub async fn schema(&self, id: SchemaId) -> Result<Schema> {
        if let Some(schema) = self.cached(id) {
            return Ok(schema);
        }
        let schema = self.parse(&self.definition(id).await?).await?;
        self.remember(id, &schema);
        Ok(schema)
    }

    /// Returns a schema that [`Registry::schema`] has fetched.
    #[must_use]
    pub fn cached(&self, id: SchemaId) -> Option<Schema> {
        self.schemas.lock().get(&id).cloned()
    }

    pub(crate) fn remember(&self, id: SchemaId, schema: &Schema) {
        self.schemas.lock().insert(id, schema.clone());
    }

    /// Fetches the references of a definition, and parses it.
    pub async fn parse(&self, definition: &Definition) -> Result<Schema> {
        self.parse_at(definition, 0, &mut Imported::new()).await
    }

    fn parse_at<'a>(
        &'a self,
        definition: &'a Definition,
        depth: usize,
        imported: &'a mut Imported,
    ) -> BoxFuture<'a, Result<Schema>> {
        Box::pin(async move {
            let mut imports = Vec::new();
            for reference in &definition.references {
                let place = (reference.subject.clone(), reference.version);
                if !imported.contains_key(&place) {
                    if depth >= DEPTH_MAX || imported.len() >= REFERENCES_MAX {
                        return Err(Error::Invalid(format!(
                            "the schema has more than {REFERENCES_MAX} references, or more than \
                             {DEPTH_MAX} levels of them"
                        )));
                    }
                    let version = Version::Number(reference.version);
                    let found = self.version(&reference.subject, version, true).await?;
                    let schema = self.parse_at(&found.definition, depth + 1, imported);
                    let schema = schema.await?;
                    imported.insert(place.clone(), schema);
                }
                imports.push(Import {
                    name: reference.name.clone(),
                    schema: imported[&place].clone(),
                });
            }
            Schema::parse_stored(definition.format, &definition.text, &imports)
                .map_err(|error| Error::Invalid(format!("cannot parse the schema: {error}")))
        })
    }

    /// Deletes a subject and returns its versions. A permanent deletion must follow a soft one.
    pub async fn delete_subject(&self, subject: &str, permanent: bool) -> Result<Vec<i32>> {
        let target = format!("/subjects/{}?permanent={permanent}", escape(subject));
        self.call(Delete, target, None).await
    }

    /// Deletes a version and returns its number. A permanent deletion must follow a soft one.
    pub async fn delete_version(
        &self,
        subject: &str,
        version: Version,
        permanent: bool,
    ) -> Result<i32> {
        let target = format!("{}?permanent={permanent}", version_path(subject, version));
        self.call(Delete, target, None).await
    }

    /// The compatibility level, or `None` if the subject has none of its own.
    pub async fn level(&self, subject: Option<&str>) -> Result<Option<Level>> {
        self.setting("config", subject, "compatibilityLevel").await
    }

    /// Sets the compatibility level.
    pub async fn set_level(&self, subject: Option<&str>, level: Level) -> Result<()> {
        let (target, body) = (
            scope_path("config", subject),
            json!({ "compatibility": level }),
        );
        let set = self.call::<IgnoredAny>(Put, target, Some(&body)).await;
        set.map(drop)
    }

    /// The mode, or `None` if the subject has none of its own.
    pub async fn mode(&self, subject: Option<&str>) -> Result<Option<Mode>> {
        self.setting("mode", subject, "mode").await
    }

    /// Sets the mode. Where there are schemas already, [`Mode::Import`] needs `force`.
    pub async fn set_mode(&self, subject: Option<&str>, mode: Mode, force: bool) -> Result<()> {
        let target = format!("{}?force={force}", scope_path("mode", subject));
        let body = json!({ "mode": mode });
        let set = self.call::<IgnoredAny>(Put, target, Some(&body)).await;
        set.map(drop)
    }

    async fn setting<T: DeserializeOwned>(
        &self,
        kind: &str,
        subject: Option<&str>,
        field: &str,
    ) -> Result<Option<T>> {
        match self.get::<Value>(scope_path(kind, subject)).await {
            Ok(found) => Option::deserialize(&found[field]).map_err(unexpected),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    async fn get<T: DeserializeOwned>(&self, target: String) -> Result<T> {
        self.call(Get, target, None).await
    }

    /// Sends a request that has no method here. [`escape`] prepares a subject for the target.
    pub async fn call<T: DeserializeOwned>(
        &self,
        method: Method,
        target: impl Into<String>,
        body: Option<&Value>,
    ) -> Result<T> {
        let request = Request {
            method,
            target: target.into(),
            body: body.map_or_else(Bytes::new, |body| body.to_string().into()),
        };
        let response = self.transport.send(request).await;
        let response = response.map_err(Error::Unreachable)?;
        match response.status {
            200..300 => serde_json::from_slice(&response.body).map_err(unexpected),
            status => Err(refusal(status, &response.body)),
        }
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry").finish_non_exhaustive()
    }
}

fn version_path(subject: &str, version: Version) -> String {
    format!("/subjects/{}/versions/{version}", escape(subject))
}

fn scope_path(kind: &str, subject: Option<&str>) -> String {
    match subject {
        Some(subject) => format!("/{kind}/{}", escape(subject)),
        None => format!("/{kind}"),
    }
}

fn unexpected(error: serde_json::Error) -> Error {
    Error::Invalid(format!(
        "the response is not that of a schema registry ({error}); check the URL"
    ))
}

/// A proxy in between can respond with any text.
fn refusal(status: u16, body: &[u8]) -> Error {
    #[derive(Deserialize)]
    struct Body {
        error_code: i32,
        message: String,
    }
    let (code, message) = match serde_json::from_slice::<Body>(body) {
        Ok(body) => (body.error_code, body.message),
        Err(_) => {
            let start = String::from_utf8_lossy(&body[..body.len().min(QUOTED_BYTES_MAX)]);
            (status.into(), format!("HTTP {status}: {:?}", start.trim()))
        }
    };
    Error::Refused {
        status,
        code,
        message,
    }
}
