//! The dashboard's files, embedded in the binary. They are served as they are written: there is no build step.

use axum::Router;
use axum::http::header;
use axum::routing::get;

macro_rules! files {
    ($($path:literal),* $(,)?) => {
        [$(($path, include_str!(concat!("../../dashboard/", $path)))),*]
    };
}

const FILES: &[(&str, &str)] = &files![
    "index.html",
    "icon.svg",
    "style.css",
    "app.js",
    "api.js",
    "chart.js",
    "dom.js",
    "format.js",
    "history.js",
    "theme.js",
    "pages/advice.js",
    "pages/conflicts.js",
    "pages/events.js",
    "pages/jobs.js",
    "pages/locks.js",
    "pages/login.js",
    "pages/network.js",
    "pages/node.js",
    "pages/overview.js",
    "pages/plans.js",
    "pages/ranges.js",
    "pages/resources.js",
    "pages/sessions.js",
    "pages/settings.js",
    "pages/sites.js",
    "pages/statement.js",
    "pages/statements.js",
    "pages/tables.js",
    "vendor/uPlot.iife.min.js",
    "vendor/uPlot.min.css",
];

pub(super) fn routes<S: Clone + Send + Sync + 'static>() -> Router<S> {
    FILES.iter().fold(Router::new(), |router, &(name, text)| {
        let (path, kind) = match name.rsplit('.').next() {
            Some("html") => ("/".to_owned(), "text/html; charset=utf-8"),
            Some("css") => (format!("/assets/{name}"), "text/css; charset=utf-8"),
            Some("svg") => (format!("/assets/{name}"), "image/svg+xml"),
            _ => (format!("/assets/{name}"), "text/javascript; charset=utf-8"),
        };
        router.route(&path, get(move || async move { ([(header::CONTENT_TYPE, kind)], text) }))
    })
}
