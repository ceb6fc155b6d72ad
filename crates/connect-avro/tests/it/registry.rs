//! A small registry on loopback. It checks schemas with the crate `schema`.

use std::sync::{Arc, Mutex};

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri};
use registry_http::registry::{Format, Schema};
use serde_json::{Value, json};

#[derive(Default)]
pub struct Contents {
    /// Subjects with their schemas. An id is a position plus one.
    pub schemas: Vec<(String, Schema)>,
    /// The status of all responses, if the registry refuses requests.
    pub refusal: Option<u16>,
    /// The header `Authorization` of each request.
    pub logins: Vec<Option<String>>,
}

pub type Shared = Arc<Mutex<Contents>>;

/// Returns the URL. The server ends with the test's runtime.
pub async fn start() -> (String, Shared) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let contents = Shared::default();
    let router = axum::Router::new()
        .fallback(answer)
        .with_state(contents.clone());
    tokio::spawn(async { axum::serve(listener, router).await.unwrap() });
    (url, contents)
}

async fn answer(
    State(contents): State<Shared>,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> (StatusCode, String) {
    let mut contents = contents.lock().unwrap();
    contents.logins.push(
        headers
            .get("authorization")
            .map(|it| it.to_str().unwrap().to_owned()),
    );
    let refuse = |status: u16, code: u16| {
        (
            StatusCode::from_u16(status).unwrap(),
            json!({"error_code": code, "message": "refused"}).to_string(),
        )
    };
    if let Some(status) = contents.refusal {
        return refuse(status, status);
    }
    let found = match uri.path().split('/').collect::<Vec<_>>()[1..] {
        ["schemas", "ids", id] => {
            let found = contents.schemas.get(id.parse::<usize>().unwrap() - 1);
            found.map(|(_, schema)| json!({"schema": schema.text(), "schemaType": schema.format().to_string()}))
        }
        ["subjects", subject, ref rest @ ..] => {
            let body: Value = serde_json::from_str(&body).unwrap();
            let format = body["schemaType"]
                .as_str()
                .map_or(Format::Avro, |it| it.parse().unwrap());
            let schema = Schema::parse(format, body["schema"].as_str().unwrap(), &[]).unwrap();
            let version = (subject.to_owned(), schema);
            if rest == ["versions"] && !contents.schemas.contains(&version) {
                contents.schemas.push(version.clone());
            }
            let found = contents.schemas.iter().position(|it| *it == version);
            found.map(|index| json!({"id": index + 1, "subject": subject, "version": 1, "schema": body["schema"]}))
        }
        _ => None,
    };
    found.map_or_else(|| refuse(404, 40403), |it| (StatusCode::OK, it.to_string()))
}
