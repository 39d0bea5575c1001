//! The HTTP port of `shanghai proxy`: its metrics and two probes. It changes nothing, and asks for no password.

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use prometheus::TextEncoder;
use std::sync::Arc;
use telemetry::metrics::MetricFamily;
use tokio::net::TcpListener;

/// Returns whether the proxy is ready, and its metrics.
pub type ProxyView = Arc<dyn Fn() -> (bool, Vec<MetricFamily>) + Send + Sync>;

pub async fn serve(listener: TcpListener, view: ProxyView) {
    let routes = Router::new()
        .route("/live", get(async || "live\n"))
        .route("/ready", get(ready))
        .route("/metrics", get(metrics));
    if let Err(error) = axum::serve(listener, routes.with_state(view)).await {
        tracing::error!(%error, "the HTTP port has failed");
    }
}

async fn ready(State(view): State<ProxyView>) -> (StatusCode, &'static str) {
    match view() {
        (true, _) => (StatusCode::OK, "ready\n"),
        (false, _) => {
            (StatusCode::SERVICE_UNAVAILABLE, "no node is ready, or the proxy is stopping\n")
        }
    }
}

async fn metrics(State(view): State<ProxyView>) -> Result<String, StatusCode> {
    let (_, mut families) = view();
    // The encoder refuses a family without samples.
    families.retain(|family| !family.get_metric().is_empty());
    TextEncoder::new().encode_to_string(&families).map_err(|_| StatusCode::INTERNAL_SERVER_ERROR)
}
