//! The HTTP port. It speaks HTTPS too.
//!
//! ```text
//! mod.rs     /health (the process lives), /metrics, /health/cluster
//! readiness.rs  /ready (it can serve SQL now), /safe-to-stop
//! safe_to_stop.rs  whether any one node can stop (pure)
//! api.rs     /api/v1
//! ranges.rs  /api/v1/ranges
//! plans.rs   /api/v1/plans, /api/v1/pins, /api/v1/blocks
//! assets.rs  the dashboard's files
//! guard.rs   which requests are refused
//! login.rs   who sends a request
//! ```

mod api;
mod assets;
mod guard;
mod login;
mod plans;
pub(crate) mod ranges;
mod readiness;
mod safe_to_stop;

use crate::node::Node;
use crate::status::{ClusterStatus, Health, Status};
use axum::extract::State;
use axum::extract::connect_info::Connected;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::serve::{IncomingStream, Listener};
use axum::{Json, Router, middleware};
use cluster::BoundedListener;
use cluster::handshake::Accepted;
use futures::StreamExt;
use futures::stream::BoxStream;
use guard::Client;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tls::{Requirement, ServerTls};

/// The node behind the port. The port answers before the node has found its cluster.
pub struct Watched {
    status: OnceLock<Arc<ClusterStatus>>,
    /// Set before `status`.
    needs_login: OnceLock<bool>,
    require_tls: Requirement,
    logins: login::Logins,
    is_draining: AtomicBool,
}

impl Watched {
    pub fn new(require_tls: Requirement) -> Arc<Self> {
        let (status, needs_login, logins, is_draining) = Default::default();
        Arc::new(Self { status, needs_login, require_tls, logins, is_draining })
    }

    /// Call it once, when the node serves SQL.
    pub fn start(&self, node: Node, needs_login: bool) {
        self.needs_login.get_or_init(|| needs_login);
        self.status.get_or_init(|| ClusterStatus::start(node));
    }

    /// `/ready` fails from now on, and no node's `/safe-to-stop` counts on this one.
    pub fn begin_drain(&self) {
        self.is_draining.store(true, Ordering::Release);
        if let Some(status) = self.status.get() {
            status.begin_drain();
        }
    }

    /// Call it before the engine closes.
    pub fn save_history(&self) {
        if let Some(status) = self.status.get() {
            status.save_history();
        }
    }

    fn needs_login(&self) -> bool {
        self.needs_login.get() == Some(&true)
            || self.status.get().is_some_and(|status| status.node.server.has_login_rules())
    }
}

/// The address at which a browser on this machine reaches a listener on `address`.
pub fn local_address(address: SocketAddr) -> SocketAddr {
    match address.ip().is_unspecified() {
        true => (Ipv4Addr::LOCALHOST, address.port()).into(),
        false => address,
    }
}

/// Answers on `listener` until `shutdown` completes.
///
/// # Errors
/// The listener's.
pub async fn serve(
    listener: BoundedListener,
    tls: Arc<ServerTls>,
    watched: Arc<Watched>,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> io::Result<()> {
    let guarded = Router::new()
        .nest("/api/v1", api::routes(&watched))
        .merge(assets::routes())
        .route_layer(middleware::from_fn_with_state(watched.clone(), guard::refuse_clear_text))
        .route("/health/cluster", get(cluster_health))
        .route_layer(middleware::from_fn_with_state(watched.clone(), guard::refuse_foreign));
    let app = Router::new()
        .route("/health", get(|| async { "ok\n" }))
        .route("/ready", get(readiness::ready))
        .route("/safe-to-stop", get(readiness::safe_to_stop))
        .route("/metrics", get(metrics))
        .merge(guarded)
        .with_state(watched);
    let service = app.into_make_service_with_connect_info::<Client>();
    let handshake = move |connection, _| {
        let accepting = tls.current().http.accept(connection);
        async { accepting.await.ok() }
    };
    axum::serve(Incoming(listener.accepting(handshake)), service)
        .with_graceful_shutdown(shutdown)
        .await
}

async fn metrics(State(watched): State<Arc<Watched>>) -> Response {
    match crate::metrics::render(watched.status.get().map(|status| &status.node)) {
        Ok(text) => ([(header::CONTENT_TYPE, prometheus::TEXT_FORMAT)], text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

async fn health_of(watched: &Watched) -> Health {
    match watched.status.get() {
        Some(status) => status.health().await,
        None => Health::starting(),
    }
}

async fn cluster_health(State(watched): State<Arc<Watched>>) -> (StatusCode, Json<Health>) {
    let health = health_of(&watched).await;
    match health.status {
        Status::Healthy | Status::Degraded => (StatusCode::OK, Json(health)),
        Status::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, Json(health)),
    }
}

/// The connections of a [`BoundedListener`].
struct Incoming(BoxStream<'static, Accepted>);

impl Listener for Incoming {
    type Io = Accepted;
    type Addr = ();

    async fn accept(&mut self) -> (Accepted, ()) {
        match self.0.next().await {
            Some(connection) => (connection, ()),
            None => std::future::pending().await,
        }
    }

    fn local_addr(&self) -> io::Result<()> {
        Ok(())
    }
}

impl Connected<IncomingStream<'_, Incoming>> for Client {
    fn connect_info(stream: IncomingStream<'_, Incoming>) -> Self {
        Client { address: stream.io().peer.ip(), is_tls: stream.io().is_tls() }
    }
}
