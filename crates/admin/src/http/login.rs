//! Logins with a SQL role, on nodes whose SQL port asks for passwords.
//!
//! A browser posts the password once and gets a cookie, which only this node knows, until it restarts. Other clients may send
//! HTTP Basic credentials with each request.

use super::Watched;
use super::api::{ApiError, Running};
use super::guard::Client;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::{Value, json};
use sql::console::{Credential, Viewer};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

const LIFETIME: Duration = Duration::from_secs(12 * 60 * 60);
/// Beyond it, the oldest one ends.
const LOGINS_MAX: usize = 1000;

/// The logins of browsers, by their cookies.
#[derive(Default)]
pub(super) struct Logins(Mutex<HashMap<String, (Instant, Credential)>>);

impl Logins {
    fn add(&self, credential: Credential) -> String {
        let (mut all, token) = (self.0.lock(), URL_SAFE_NO_PAD.encode(rand::random::<[u8; 32]>()));
        let oldest =
            all.values().map(|(began, _)| *began).min().filter(|_| all.len() >= LOGINS_MAX);
        all.retain(|_, (began, _)| began.elapsed() < LIFETIME && Some(*began) != oldest);
        all.insert(token.clone(), (Instant::now(), credential));
        token
    }

    fn get(&self, token: &str) -> Option<Credential> {
        self.0
            .lock()
            .get(token)
            .filter(|(began, _)| began.elapsed() < LIFETIME)
            .map(|(_, found)| found.clone())
    }
}

/// Finds out who sends the request, and adds that [`Viewer`] to it. Without logins, only local clients get one.
pub(super) async fn identify(
    State(watched): State<Arc<Watched>>,
    ConnectInfo(client): ConnectInfo<Client>,
    mut request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    if watched.needs_login() {
        let running = Running::of(&watched)?;
        let cookie = token(request.headers(), &running).and_then(|token| watched.logins.get(token));
        let credential = match (basic_credentials(request.headers()), cookie) {
            (Some((user, password)), _) => {
                sql::console::log_in(
                    running.server(),
                    &user,
                    &password,
                    client.address,
                    client.is_tls,
                )
                .await?
            }
            (None, Some(credential)) => credential,
            (None, None) => {
                return Err(ApiError::new(
                    StatusCode::UNAUTHORIZED,
                    "log in with a SQL role and its password",
                ));
            }
        };
        let viewer =
            sql::console::viewer(running.server(), &credential, client.address, client.is_tls)
                .await?;
        request.extensions_mut().insert(viewer);
    } else if client.is_local() {
        request.extensions_mut().insert(Viewer::trusted());
    }
    Ok(next.run(request).await)
}

#[derive(Deserialize)]
pub(super) struct Form {
    user: String,
    password: String,
}

pub(super) async fn log_in(
    State(watched): State<Arc<Watched>>,
    ConnectInfo(client): ConnectInfo<Client>,
    running: Running,
    Json(form): Json<Form>,
) -> Result<Response, ApiError> {
    if !watched.needs_login() {
        return Err(ApiError::new(StatusCode::BAD_REQUEST, "this node asks for no passwords"));
    }
    let credential = sql::console::log_in(
        running.server(),
        &form.user,
        &form.password,
        client.address,
        client.is_tls,
    )
    .await?;
    Ok(set_cookie(&running, client, &watched.logins.add(credential), LIFETIME))
}

pub(super) async fn log_out(
    State(watched): State<Arc<Watched>>,
    ConnectInfo(client): ConnectInfo<Client>,
    running: Running,
    headers: HeaderMap,
) -> Response {
    if let Some(token) = token(&headers, &running) {
        watched.logins.0.lock().remove(token);
    }
    set_cookie(&running, client, "", Duration::ZERO)
}

pub(super) async fn current(viewer: Option<Extension<Viewer>>) -> Json<Value> {
    let viewer = viewer.as_deref();
    Json(
        json!({ "user": viewer.and_then(Viewer::user), "is_superuser": viewer.is_some_and(Viewer::is_superuser) }),
    )
}

/// Browsers share cookies between the ports of a host, so each node has its own name.
fn cookie_name(running: &Running) -> String {
    format!("shanghai-{}", running.0.node.id())
}

fn set_cookie(running: &Running, client: Client, token: &str, lifetime: Duration) -> Response {
    let (name, seconds) = (cookie_name(running), lifetime.as_secs());
    let secure = if client.is_tls { "; Secure" } else { "" };
    let cookie = format!("{name}={token}; Max-Age={seconds}; HttpOnly; SameSite=Strict{secure}");
    ([(header::SET_COOKIE, cookie)], Json(json!({}))).into_response()
}

fn token<'h>(headers: &'h HeaderMap, running: &Running) -> Option<&'h str> {
    let (name, lines) = (cookie_name(running), headers.get_all(header::COOKIE));
    let cookies =
        lines.into_iter().filter_map(|line| line.to_str().ok()).flat_map(|line| line.split(';'));
    cookies
        .filter_map(|cookie| cookie.trim().split_once('='))
        .find(|(own, _)| *own == name)
        .map(|(_, token)| token)
}

/// RFC 7617.
fn basic_credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let (scheme, encoded) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    let text = String::from_utf8(STANDARD.decode(encoded.trim()).ok()?).ok()?;
    let (user, password) = text.split_once(':').filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    Some((user.to_owned(), password.to_owned()))
}
