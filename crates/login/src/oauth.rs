//! Bearer tokens: JSON Web Tokens that an issuer has signed.

use crate::key_set::{self, KeySet, Location};
use crate::lines::Options;
use crate::{Denial, invalid, signatures};
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::{Validation, decode, decode_header};
use serde_json::{Value, json};

/// For clocks that differ.
const LEEWAY_SECONDS: u64 = 30;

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
            None => Location::Discovery(url(&discovery(&issuer))?),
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
        let claims = self.verified_claims(token).await?;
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

    async fn verified_claims(&self, token: &str) -> Result<Value, Denial> {
        signatures::install();
        let header = decode_header(token).map_err(|_| "the token is no signed JSON Web Token")?;
        let mut validation = Validation::new(header.alg);
        validation.set_required_spec_claims(&["exp", "iss", "aud"]);
        validation.set_issuer(&[&self.issuer]);
        validation.set_audience(&[&self.audience]);
        (validation.validate_nbf, validation.leeway) = (true, LEEWAY_SECONDS);
        for key in self.keys.named(header.kid.as_deref()).await {
            match decode(token, &key, &validation) {
                Ok(verified) => return Ok(verified.claims),
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::InvalidSignature | ErrorKind::InvalidAlgorithm
                    ) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err("no key of the issuer has signed the token".into())
    }
}

fn discovery(issuer: &str) -> String {
    format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'))
}
