//! Bearer tokens: JSON Web Tokens that an issuer has signed.

use crate::key_set::{self, KeySet, Location};
use crate::lines::Options;
use crate::{Denial, invalid, signatures};
use jsonwebtoken::{crypto, dangerous, decode_header};
use serde_json::{Value, json};
use std::time::UNIX_EPOCH;

/// For clocks that differ.
const LEEWAY_SECONDS: f64 = 30.0;

pub struct OAuth {
    issuer: String,
    audience: String,
    /// With blanks between them. A token needs all.
    scopes: String,
    /// The one that holds the identity.
    claim: String,
    keys: KeySet,
}

impl OAuth {
    pub(crate) fn parse(options: &mut Options) -> crate::Result<Self> {
        let issuer = options.require("issuer")?;
        if issuer.contains("/.well-known/") {
            return Err(invalid("issuer must be the tokens' iss, and not the URL of a document"));
        }
        let url = |text: &str| key_set::secure_url(text).map_err(|Denial(reason)| invalid(reason));
        let location = match options.take("jwks") {
            Some(path) if path.starts_with('/') => Location::File(path),
            Some(text) => Location::Url(url(&text)?),
            None => Location::Discovery { url: url(&discovery(&issuer))?, issuer: issuer.clone() },
        };
        Ok(Self {
            issuer,
            audience: options.require("audience")?,
            scopes: options.require("scope")?,
            claim: options.take("claim").unwrap_or_else(|| "sub".to_owned()),
            keys: KeySet::new(location),
        })
    }

    /// Tells a client where to get a token (RFC 7628).
    pub fn challenge(&self) -> String {
        json!({ "status": "invalid_token", "openid-configuration": discovery(&self.issuer), "scope": self.scopes }).to_string()
    }

    /// Returns the bearer's identity.
    ///
    /// # Errors
    /// The token is not valid now, not the issuer's, or not for this audience and these scopes.
    pub async fn check(&self, token: &str) -> Result<String, Denial> {
        let claims = self.signed_claims(token).await?;
        self.check_registered_claims(&claims)?;
        let granted: Vec<&str> = match claims.get("scope").or(claims.get("scp")) {
            Some(Value::String(words)) => words.split(' ').collect(),
            Some(Value::Array(all)) => all.iter().filter_map(Value::as_str).collect(),
            _ => Vec::new(),
        };
        if let Some(scope) = self.scopes.split_whitespace().find(|scope| !granted.contains(scope)) {
            return Err(format!("the token lacks the scope {scope}").into());
        }
        if self.claim == "email"
            && claims.get("email_verified").is_some_and(|flag| flag != true && flag != "true")
        {
            return Err("the token's email address is not verified".into());
        }
        let identity =
            claims[&self.claim].as_str().filter(|text| !text.is_empty() && !text.contains('\0'));
        Ok(identity.ok_or_else(|| format!("the token lacks the claim {}", self.claim))?.to_owned())
    }

    /// RFC 7519, 4.1. jsonwebtoken's own checks cannot read a fractional time under serde_json's `arbitrary_precision`.
    fn check_registered_claims(&self, claims: &Value) -> Result<(), Denial> {
        if claims["iss"] != self.issuer {
            return Err("the token is of another issuer".into());
        }
        let audiences = match &claims["aud"] {
            Value::Array(all) => all.as_slice(),
            one => std::slice::from_ref(one),
        };
        if !audiences.iter().any(|audience| *audience == self.audience) {
            return Err("the token is for another audience".into());
        }
        let now = UNIX_EPOCH.elapsed()?.as_secs_f64();
        let time = |name: &str| {
            claims[name].as_f64().ok_or_else(|| format!("the token's {name} is not a number"))
        };
        if time("exp")? <= now - LEEWAY_SECONDS {
            return Err("the token has expired".into());
        }
        if claims.get("nbf").is_some() && time("nbf")? > now + LEEWAY_SECONDS {
            return Err("the token is not yet valid".into());
        }
        Ok(())
    }

    async fn signed_claims(&self, token: &str) -> Result<Value, Denial> {
        const MALFORMED: &str = "the token is no signed JSON Web Token";
        signatures::install();
        let header = decode_header(token).map_err(|_| MALFORMED)?;
        let (message, signature) = token.rsplit_once('.').ok_or(MALFORMED)?;
        for key in self.keys.named(header.kid.as_deref(), header.alg).await {
            if matches!(crypto::verify(signature, message.as_bytes(), &key, header.alg), Ok(true)) {
                return Ok(dangerous::insecure_decode_claims(token)?);
            }
        }
        Err("no key of the issuer has signed the token".into())
    }
}

fn discovery(issuer: &str) -> String {
    format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'))
}
