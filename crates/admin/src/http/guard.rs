//! Which requests are refused. On a node that asks for no passwords, being on its machine is the permission.
//!
//! | Threat | Rule |
//! |---|---|
//! | Another machine | Needs a login. Without logins it gets health and charts, but no data and no actions. |
//! | A listener on the network | Logins from other machines need TLS; so does every client that needs it on the SQL port |
//! | A web page that rebinds its name to 127.0.0.1 | Without logins, `Host` must name loopback on loopback |
//! | A web page that posts to 127.0.0.1 | A request that changes something must come from this origin |
//! | Text that a browser takes for markup | Only this origin's scripts and styles run; the page cannot be framed |

use super::Watched;
use super::api::ApiError;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use std::net::IpAddr;
use std::sync::Arc;

const CONTENT_SECURITY_POLICY: &str =
    "default-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'";

#[derive(Clone, Copy)]
pub(super) struct Client {
    pub address: IpAddr,
    pub is_tls: bool,
}

impl Client {
    pub fn is_local(self) -> bool {
        self.address.to_canonical().is_loopback()
    }
}

pub(super) async fn refuse_foreign(
    State(watched): State<Arc<Watched>>,
    ConnectInfo(client): ConnectInfo<Client>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    if client.is_local()
        && !watched.needs_login()
        && !host(request.headers()).is_none_or(names_loopback)
    {
        return Err(forbidden("the Host header must be localhost or a loopback address"));
    }
    if !request.method().is_safe() && !is_same_origin(request.headers()) {
        return Err(forbidden("requests from other origins cannot change anything"));
    }
    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    headers
        .insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(CONTENT_SECURITY_POLICY));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

pub(super) async fn refuse_clear_text(
    State(watched): State<Arc<Watched>>,
    ConnectInfo(client): ConnectInfo<Client>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let needs_tls = watched.require_tls.applies_to(client.address)
        || (watched.needs_login() && !client.is_local());
    if client.is_tls || !needs_tls {
        return Ok(next.run(request).await);
    }
    match host(request.headers()).and_then(|host| Authority::try_from(host).ok()) {
        Some(host) if request.uri().path() == "/" => {
            Ok(Redirect::temporary(&format!("https://{host}/")).into_response())
        }
        _ => Err(forbidden("this is served over TLS only: use https on the same port")),
    }
}

pub(super) fn forbidden(message: &str) -> ApiError {
    ApiError::new(StatusCode::FORBIDDEN, message)
}

/// Browsers always send one.
fn host(headers: &HeaderMap) -> Option<&[u8]> {
    headers.get(header::HOST).map(HeaderValue::as_bytes)
}

fn names_loopback(host: &[u8]) -> bool {
    let Ok(authority) = Authority::try_from(host) else { return false };
    let name = authority.host();
    let address = name.trim_matches(['[', ']']).parse::<IpAddr>();
    name.eq_ignore_ascii_case("localhost")
        || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

/// Clients other than browsers send neither header.
fn is_same_origin(headers: &HeaderMap) -> bool {
    let is_own = |origin: &HeaderValue| {
        let origin = origin.as_bytes();
        let authority = origin.strip_prefix(b"http://").or(origin.strip_prefix(b"https://"));
        authority.is_some_and(|authority| Some(authority) == host(headers))
    };
    headers.get(header::ORIGIN).is_none_or(is_own)
        && headers.get("sec-fetch-site").is_none_or(|site| site == "same-origin")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_names_of_loopback_are_local() {
        for host in ["localhost", "LOCALHOST:5480", "127.0.0.1:1", "127.9.9.9", "[::1]:5480"] {
            assert!(names_loopback(host.as_bytes()), "{host}");
        }
        for host in [
            "",
            "example.com",
            "localhost.example.com",
            "127.0.0.1.example.com",
            "192.0.2.1",
            "a b",
        ] {
            assert!(!names_loopback(host.as_bytes()), "{host}");
        }
    }
}
