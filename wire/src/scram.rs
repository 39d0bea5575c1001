//! SCRAM-SHA-256 against stored verifiers (RFC 5802, RFC 7677), by pgwire's state machine.
//!
//! The server keeps `SCRAM-SHA-256$<iterations>:<salt>$<StoredKey>:<ServerKey>`, PostgreSQL's own
//! form, and never sees a password. A role that does not exist, or has none, runs the same exchange
//! with a made-up verifier, so that names cannot be guessed from the conversation.
//! Over TLS, channel binding (SCRAM-SHA-256-PLUS) is offered too, if the certificate's signature has a hash for it (RFC 5929).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use pgwire::api::auth::sasl::scram::{
    ScramSecret, ScramServerAuth, ScramServerAuthWaitingForClientFinal,
};

const MECHANISM: &str = "SCRAM-SHA-256";
const MECHANISM_WITH_BINDING: &str = "SCRAM-SHA-256-PLUS";
/// As CREATE ROLE stores them: others would tell which roles do not exist.
const ITERATIONS: usize = 4096;
const SALT_BYTES: usize = 16;
const KEY_BYTES: usize = 32;

fn parse(verifier: &str) -> Option<ScramSecret> {
    let mut parts = verifier.strip_prefix(MECHANISM)?.strip_prefix('$')?.split('$');
    let (iterations, salt) = parts.next()?.split_once(':')?;
    let (stored_key, server_key) = parts.next()?.split_once(':')?;
    let iterations: usize = iterations.parse().ok()?;
    let salt = STANDARD.decode(salt).ok()?;
    let stored_key = STANDARD.decode(stored_key).ok()?;
    let server_key = STANDARD.decode(server_key).ok()?;
    let sound = parts.next().is_none()
        && iterations > 0
        && !salt.is_empty()
        && stored_key.len() == KEY_BYTES
        && server_key.len() == KEY_BYTES;
    sound.then_some(ScramSecret::Verifier { salt, iterations, stored_key, server_key })
}

/// A verifier that no password fits.
fn mock(salt: [u8; SALT_BYTES]) -> ScramSecret {
    ScramSecret::Verifier {
        salt: salt.to_vec(),
        iterations: ITERATIONS,
        stored_key: rand::random::<[u8; KEY_BYTES]>().to_vec(),
        server_key: rand::random::<[u8; KEY_BYTES]>().to_vec(),
    }
}

/// Why an exchange ended without success.
#[derive(Debug, PartialEq, Eq)]
pub enum ScramFailure {
    /// 28P01, and nothing more is told.
    WrongPassword,
    /// 08P01: the message does not follow the protocol.
    Malformed,
}

/// What the server offers on one connection.
pub struct Offer(ScramServerAuth);

impl Offer {
    /// `certificate` is the PEM chain that the client has seen, if the connection has TLS.
    pub fn new(certificate: Option<&str>) -> Self {
        let mut offer = ScramServerAuth::new();
        // pgwire panics on a text without a certificate.
        if let Some(pem) = certificate.filter(|pem| pem.contains("BEGIN CERTIFICATE"))
            && let Err(error) = offer.configure_certificate(pem.as_bytes())
        {
            tracing::debug!(%error, "the certificate allows no channel binding");
        }
        Self(offer)
    }

    pub fn mechanisms(&self) -> Vec<String> {
        let binding = self.0.supports_channel_binding().then_some(MECHANISM_WITH_BINDING);
        binding.into_iter().chain([MECHANISM]).map(str::to_owned).collect()
    }

    /// Whether `mechanism` was offered, and the client binds the channel exactly if that says so.
    pub fn accepts(&self, mechanism: &str, client_first: &[u8]) -> bool {
        let binds = client_first.starts_with(b"p=");
        self.mechanisms().iter().any(|own| own == mechanism)
            && binds == (mechanism == MECHANISM_WITH_BINDING)
    }
}

/// The server's side of one exchange.
pub struct Exchange {
    waiting: ScramServerAuthWaitingForClientFinal,
    may_succeed: bool,
}

impl Exchange {
    /// Answers client-first with server-first.
    pub fn begin(
        offer: &Offer,
        verifier: Option<&str>,
        mock_salt: [u8; SALT_BYTES],
        client_first: &[u8],
    ) -> Result<(String, Exchange), ScramFailure> {
        let secret = verifier.and_then(parse);
        let may_succeed = secret.is_some();
        let secret = secret.unwrap_or_else(|| mock(mock_salt));
        offer
            .0
            .on_client_first_message_with_secret(client_first, secret)
            .map(|(server_first, waiting)| (server_first, Exchange { waiting, may_succeed }))
            .map_err(|_| ScramFailure::Malformed)
    }

    /// Answers client-final with server-final if the proof is right.
    pub fn finish(self, client_final: &[u8]) -> Result<String, ScramFailure> {
        match self.waiting.on_client_final_message(client_final) {
            Ok(server_final) if self.may_succeed => Ok(server_final),
            Ok(_) => Err(ScramFailure::WrongPassword),
            Err(pgwire::error::PgWireError::InvalidPassword(_)) => Err(ScramFailure::WrongPassword),
            Err(_) => Err(ScramFailure::Malformed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 7677's example, as CREATE ROLE stores it.
    const STORED: &str = "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$\
        WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=";

    #[test]
    fn verifiers_have_postgresqls_form() {
        let Some(ScramSecret::Verifier { iterations, salt, .. }) = parse(STORED) else {
            panic!("{STORED} does not parse")
        };
        assert_eq!((iterations, salt.len()), (ITERATIONS, SALT_BYTES));
        for damaged in ["", "md5abc", "SCRAM-SHA-256$4096:!$a:b", &STORED[..STORED.len() - 5]] {
            assert!(parse(damaged).is_none(), "{damaged}");
        }
    }

    #[test]
    fn garbage_is_malformed_and_never_panics() {
        for first in [&b""[..], b"n", b"n,,", b"n,,n=,r=", b"p=tls-unique,,n=u,r=x", b"\xff\xff"] {
            let Ok((_, exchange)) = Exchange::begin(&Offer::new(None), None, [7; 16], first) else {
                continue;
            };
            for last in [&b""[..], b"c=biws", b"c=biws,r=zzz,p=!!", b"\xff"] {
                let (_, again) = Exchange::begin(&Offer::new(None), None, [7; 16], first)
                    .expect("it began before");
                assert!(again.finish(last).is_err());
            }
            assert!(exchange.finish(b"c=biws,r=,p=").is_err());
        }
    }
}
