//! An issuer's public keys (RFC 7517). A token never chooses where they come from.

use crate::Denial;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey};
use serde_json::{Value, json};
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use url::{Host, Url};

/// So long a key stays valid after the issuer has withdrawn it.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5 * 60);
/// The same while the issuer does not answer.
const AGE_MAX: Duration = Duration::from_secs(24 * 60 * 60);
/// Between two fetches, since any client can cause one with an unknown key id.
const PAUSE: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(5);
const DOCUMENT_BYTES_MAX: usize = 1 << 20;

pub(crate) enum Location {
    File(String),
    Url(Url),
    /// That of a document with `jwks_uri`.
    Discovery {
        url: Url,
        issuer: String,
    },
}

pub(crate) struct KeySet {
    location: Location,
    cache: Mutex<Cache>,
    /// When the last fetch ended. It is held during a fetch.
    attempted: Mutex<Option<Instant>>,
}

#[derive(Default)]
struct Cache {
    keys: Vec<Key>,
    fetched: Option<Instant>,
}

/// A key that may verify signatures.
struct Key {
    id: Option<String>,
    /// Its `alg`, which restricts it to that algorithm (RFC 8725, 3.1).
    algorithm: Value,
    public: DecodingKey,
}

impl Key {
    /// `None` for a key of an unknown kind or for another use (RFC 7517, 4.2 and 4.3).
    fn parse(key: &Value) -> Option<Self> {
        let (usage, operations) = (&key["use"], &key["key_ops"]);
        let lists_verify = operations.as_array().is_some_and(|all| all.contains(&json!("verify")));
        let may_verify =
            (usage.is_null() || usage == "sig") && (operations.is_null() || lists_verify);
        let jwk: Jwk = serde_json::from_value(key.clone()).ok().filter(|_| may_verify)?;
        let public = DecodingKey::from_jwk(&jwk).ok()?;
        Some(Self { id: jwk.common.key_id, algorithm: key["alg"].clone(), public })
    }
}

impl KeySet {
    pub fn new(location: Location) -> Self {
        Self { location, cache: Mutex::default(), attempted: Mutex::default() }
    }

    /// Without an id, all keys for that algorithm.
    pub async fn named(&self, id: Option<&str>, algorithm: Algorithm) -> Vec<DecodingKey> {
        if self.cached(id, algorithm, REFRESH_INTERVAL).await.is_empty() {
            self.refresh().await;
        }
        self.cached(id, algorithm, AGE_MAX).await
    }

    async fn cached(
        &self,
        id: Option<&str>,
        algorithm: Algorithm,
        age_max: Duration,
    ) -> Vec<DecodingKey> {
        let cache = self.cache.lock().await;
        let is_fresh = cache.fetched.is_some_and(|at| at.elapsed() < age_max);
        cache
            .keys
            .iter()
            .filter(|key| is_fresh && (id.is_none() || key.id.as_deref() == id))
            .filter(|key| key.algorithm.is_null() || key.algorithm == json!(algorithm))
            .map(|key| key.public.clone())
            .collect()
    }

    async fn refresh(&self) {
        let mut attempted = self.attempted.lock().await;
        if attempted.is_some_and(|at| at.elapsed() < PAUSE) {
            return;
        }
        // Also if the client leaves meanwhile.
        *attempted = Some(Instant::now());
        match self.fetch().await {
            Ok(keys) => *self.cache.lock().await = Cache { keys, fetched: Some(Instant::now()) },
            Err(Denial(error)) => {
                tracing::warn!(error, "failed to fetch the keys of an OAuth issuer")
            }
        }
        *attempted = Some(Instant::now());
    }

    async fn fetch(&self) -> Result<Vec<Key>, Denial> {
        let document = match &self.location {
            Location::File(path) => {
                let text = tokio::fs::read_to_string(path)
                    .await
                    .map_err(|error| format!("{path}: {error}"))?;
                serde_json::from_str(text.trim_start_matches('\u{feff}'))?
            }
            Location::Url(url) => get(url).await?,
            Location::Discovery { url, issuer } => {
                let metadata = get(url).await?;
                // RFC 8414, 3.3.
                if metadata["issuer"] != *issuer {
                    return Err(format!("{url} does not name {issuer} as its issuer").into());
                }
                let keys = metadata["jwks_uri"].as_str().ok_or("the issuer names no jwks_uri")?;
                let keys = secure_url(keys)?;
                if url.scheme() == "https" && keys.scheme() != "https" {
                    return Err("the issuer's jwks_uri must use https".into());
                }
                get(&keys).await?
            }
        };
        let keys = document["keys"].as_array().ok_or("the document has no keys")?;
        // A key of an unknown kind does not spoil the others.
        Ok(keys.iter().filter_map(Key::parse).collect())
    }
}

pub(crate) fn secure_url(text: &str) -> Result<Url, Denial> {
    let url = Url::parse(text)?;
    let is_loopback = match url.host() {
        Some(Host::Ipv4(address)) => address.is_loopback(),
        Some(Host::Ipv6(address)) => address.is_loopback(),
        name => name == Some(Host::Domain("localhost")),
    };
    let is_secure = url.scheme() == "https" || url.scheme() == "http" && is_loopback;
    if is_secure && url.password().is_none() {
        Ok(url)
    } else {
        Err("keys must come over https, from a URL without a password".into())
    }
}

async fn get(url: &Url) -> Result<Value, Denial> {
    tls::install_provider();
    let builder = reqwest::Client::builder().timeout(TIMEOUT);
    let builder = match url.scheme() {
        "https" => builder.https_only(true),
        _ => builder.tls_certs_only([]).no_proxy().redirect(reqwest::redirect::Policy::none()),
    };
    // Only the debug form has the cause.
    let mut response = builder
        .build()?
        .get(url.clone())
        .send()
        .await
        .map_err(|error| format!("{error:?}"))?
        .error_for_status()?;
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        body.extend_from_slice(&chunk);
        if body.len() > DOCUMENT_BYTES_MAX {
            return Err(format!("{url} has more than {DOCUMENT_BYTES_MAX} bytes").into());
        }
    }
    Ok(serde_json::from_slice(&body)?)
}
