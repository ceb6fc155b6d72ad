//! The files of the application. They are served as they are written: there is no build step.

use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};

macro_rules! files {
    ($($name:literal)*) => {
        &[$(($name, include_bytes!(concat!("../web/", $name)))),*]
    };
}

const FILES: &[(&str, &[u8])] = files! {
    "index.html" "icon.svg" "theme.css" "layout.css" "parts.css"
    "main.js" "api.js" "format.js" "router.js"
    "parts/basics.js" "parts/chart.js" "parts/dialog.js" "parts/icons.js" "parts/palette.js" "parts/settings.js"
    "parts/blockers.js" "parts/plan.js" "parts/stale.js" "parts/table.js" "parts/verdict.js"
    "screens/access.js" "screens/connectors.js" "screens/group.js" "screens/groups.js" "screens/links.js" "screens/login.js" "screens/nodes.js"
    "screens/overview.js" "screens/produce.js" "screens/queue.js" "screens/record.js" "screens/records.js"
    "screens/schemas.js" "screens/timeline.js" "screens/topic.js" "screens/topics.js" "screens/transactions.js"
    "screens/letters.js" "screens/members.js" "screens/reset.js" "screens/trim.js"
    "records/formats.js" "records/range.js" "records/search.js" "zone.js"
    "vendor/hooks.js" "vendor/htm.js" "vendor/preact.js"
};

#[derive(Clone, Copy)]
pub(super) struct File {
    name: &'static str,
    built_in: &'static [u8],
}

/// Each file with its path. `index.html` also has the path `/`.
pub(super) fn all() -> impl Iterator<Item = (String, File)> {
    FILES.iter().flat_map(|&(name, built_in)| {
        let root = (name == "index.html").then(|| "/".to_owned());
        let paths = root.into_iter().chain([format!("/{name}")]);
        paths.map(move |path| (path, File { name, built_in }))
    })
}

impl File {
    /// A debug build reads the file from the sources, if they are there. So a change needs only a reload.
    pub fn response(self) -> Response {
        let File { name, built_in } = self;
        let content_type = match name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => "text/javascript; charset=utf-8",
        };
        let headers = [(CONTENT_TYPE, content_type)];
        #[cfg(debug_assertions)]
        if let Ok(edited) = std::fs::read(format!("{}/web/{name}", env!("CARGO_MANIFEST_DIR"))) {
            return (headers, edited).into_response();
        }
        (headers, built_in).into_response()
    }
}
