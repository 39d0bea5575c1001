//! The server's side of SCRAM-SHA-256 against stored verifiers (RFC 5802, RFC 7677).
//!
//! ```text
//! client-first   <binding flag>,<authorization name>,n=<name>,r=<nonce>
//! server-first   r=<longer nonce>,s=<salt>,i=<iterations>
//! client-final   c=<the two first fields again, and the certificate's hash>,r=<longer nonce>,p=<proof>
//! server-final   v=<signature>
//! ```
//!
//! The server keeps `SCRAM-SHA-256$<iterations>:<salt>$<StoredKey>:<ServerKey>`, PostgreSQL's own
//! form, and never sees a password. A role that does not exist, or has none, runs the same exchange
//! with a made-up verifier, so that names cannot be guessed from the conversation.
//! Over TLS, channel binding (SCRAM-SHA-256-PLUS) is offered too, if the certificate's signature has a hash for it (RFC 5929).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

const MECHANISM: &str = "SCRAM-SHA-256";
const MECHANISM_WITH_BINDING: &str = "SCRAM-SHA-256-PLUS";
const BINDING: &str = "p=tls-server-end-point";
/// As CREATE ROLE stores them: others would tell which roles do not exist.
const ITERATIONS: usize = 4096;
const SALT_BYTES: usize = 16;
const KEY_BYTES: usize = 32;
const NONCE_BYTES: usize = 18;

type Key = [u8; KEY_BYTES];

/// Why an exchange ended without success.
#[derive(Debug, PartialEq, Eq)]
pub enum ScramFailure {
    /// 28P01, and nothing more is told.
    WrongPassword,
    /// 08P01: the message does not follow the protocol.
    Malformed,
}

/// What the server offers on one connection.
pub struct Offer {
    end_point_hash: Option<Vec<u8>>,
}

impl Offer {
    /// `end_point_hash` is of the certificate that the client has seen, if that allows channel binding.
    pub fn new(end_point_hash: Option<&[u8]>) -> Self {
        Self { end_point_hash: end_point_hash.map(<[u8]>::to_vec) }
    }

    pub fn mechanisms(&self) -> Vec<String> {
        let binding = self.end_point_hash.is_some().then_some(MECHANISM_WITH_BINDING);
        binding.into_iter().chain([MECHANISM]).map(str::to_owned).collect()
    }

    /// Whether `mechanism` was offered, and the client binds the channel exactly if that says so.
    pub fn accepts(&self, mechanism: &str, client_first: &[u8]) -> bool {
        let binds = client_first.starts_with(b"p=");
        self.mechanisms().iter().any(|own| own == mechanism)
            && binds == (mechanism == MECHANISM_WITH_BINDING)
    }

    /// The data that a client with this binding flag must repeat. `None`: the flag is not acceptable.
    fn binding_data(&self, flag: &str) -> Option<&[u8]> {
        match (flag, &self.end_point_hash) {
            (BINDING, Some(hash)) => Some(hash),
            // With "y", the client has seen no offer. If there was one, an attacker has removed it.
            ("n", _) | ("y", None) => Some(&[]),
            _ => None,
        }
    }
}

/// One exchange, between the server's two messages.
pub struct Exchange {
    verifier: Verifier,
    may_succeed: bool,
    /// What client-final must have as `c` and `r`.
    binding: String,
    nonce: String,
    /// The first two messages, as both sides sign them.
    transcript: String,
}

impl Exchange {
    /// Answers client-first with server-first.
    pub fn begin(
        offer: &Offer,
        verifier: Option<&str>,
        mock_salt: [u8; SALT_BYTES],
        client_first: &[u8],
    ) -> Result<(String, Exchange), ScramFailure> {
        let first = ClientFirst::parse(client_first).ok_or(ScramFailure::Malformed)?;
        let data = offer.binding_data(first.flag).ok_or(ScramFailure::Malformed)?;
        let binding = STANDARD.encode([first.header.as_bytes(), data].concat());
        let verifier = verifier.and_then(parse);
        let may_succeed = verifier.is_some();
        let verifier = verifier.unwrap_or_else(|| mock(mock_salt));
        let nonce = first.nonce.to_owned() + &STANDARD.encode(rand::random::<[u8; NONCE_BYTES]>());
        let server_first =
            format!("r={nonce},s={},i={}", STANDARD.encode(&verifier.salt), verifier.iterations);
        let transcript = format!("{},{server_first}", first.bare);
        Ok((server_first, Exchange { verifier, may_succeed, binding, nonce, transcript }))
    }

    /// Answers client-final with server-final if the proof is right.
    pub fn finish(self, client_final: &[u8]) -> Result<String, ScramFailure> {
        let (signed, proof) = self.parse_final(client_final).ok_or(ScramFailure::Malformed)?;
        let transcript = format!("{},{signed}", self.transcript);
        let Verifier { stored_key, server_key, .. } = self.verifier;
        let signature = mac(&stored_key, &transcript);
        let client_key: Key = std::array::from_fn(|at| proof[at] ^ signature[at]);
        // Comparing hashes tells nothing of where the two differ.
        let fits = Sha256::digest(Sha256::digest(client_key)) == Sha256::digest(stored_key);
        match fits && self.may_succeed {
            true => Ok(format!("v={}", STANDARD.encode(mac(&server_key, &transcript)))),
            false => Err(ScramFailure::WrongPassword),
        }
    }

    /// The message without its proof, and the proof. `None` also if it belongs to another channel or exchange.
    fn parse_final<'a>(&self, message: &'a [u8]) -> Option<(&'a str, Key)> {
        let (signed, proof) = str::from_utf8(message).ok()?.rsplit_once(",p=")?;
        let mut fields = signed.split(',');
        let fits = fields.next()?.strip_prefix("c=")? == self.binding
            && fields.next()?.strip_prefix("r=")? == self.nonce;
        fits.then_some((signed, key(proof)?))
    }
}

struct ClientFirst<'a> {
    flag: &'a str,
    /// The flag and the authorization name, each with its comma.
    header: &'a str,
    /// The rest. Its user name is ignored: the startup message has named the role.
    bare: &'a str,
    nonce: &'a str,
}

impl<'a> ClientFirst<'a> {
    fn parse(message: &'a [u8]) -> Option<Self> {
        let message = str::from_utf8(message).ok()?;
        let (flag, rest) = message.split_once(',')?;
        let (authorization, bare) = rest.split_once(',')?;
        let mut fields = bare.split(',');
        fields.next()?.strip_prefix("n=")?;
        let nonce = fields.next()?.strip_prefix("r=")?;
        let header = message.strip_suffix(bare)?;
        (authorization.is_empty() || authorization.starts_with("a=")).then_some(Self {
            flag,
            header,
            bare,
            nonce,
        })
    }
}

struct Verifier {
    salt: Vec<u8>,
    iterations: usize,
    stored_key: Key,
    server_key: Key,
}

fn parse(verifier: &str) -> Option<Verifier> {
    let mut parts = verifier.strip_prefix(MECHANISM)?.strip_prefix('$')?.split('$');
    let (iterations, salt) = parts.next()?.split_once(':')?;
    let (stored_key, server_key) = parts.next()?.split_once(':')?;
    let iterations: usize = iterations.parse().ok()?;
    let salt = STANDARD.decode(salt).ok()?;
    let (stored_key, server_key) = (key(stored_key)?, key(server_key)?);
    let sound = parts.next().is_none() && iterations > 0 && !salt.is_empty();
    sound.then_some(Verifier { salt, iterations, stored_key, server_key })
}

/// A verifier that no password fits.
fn mock(salt: [u8; SALT_BYTES]) -> Verifier {
    let (stored_key, server_key) = (rand::random(), rand::random());
    Verifier { salt: salt.to_vec(), iterations: ITERATIONS, stored_key, server_key }
}

fn key(base64: &str) -> Option<Key> {
    STANDARD.decode(base64).ok()?.try_into().ok()
}

fn mac(key: &Key, text: &str) -> Key {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes a key of any length");
    mac.update(text.as_bytes());
    mac.finalize().into_bytes().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 7677's example, as CREATE ROLE stores it.
    const STORED: &str = "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$\
        WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=";

    #[test]
    fn verifiers_have_postgresqls_form() {
        let Some(Verifier { iterations, salt, .. }) = parse(STORED) else {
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

    #[test]
    fn a_client_must_bind_the_channel_that_the_server_sees() {
        let offer = Offer::new(Some(b"hash"));
        let begin = |first: &str| Exchange::begin(&offer, Some(STORED), [7; 16], first.as_bytes());
        assert!(begin("y,,n=,r=abc").is_err(), "the offer was removed on the way");
        for (seen, failure) in
            [("hash", ScramFailure::WrongPassword), ("other", ScramFailure::Malformed)]
        {
            let (_, exchange) = begin(&format!("{BINDING},,n=,r=abc")).unwrap();
            let (bound, proof) =
                (STANDARD.encode(format!("{BINDING},,{seen}")), STANDARD.encode([0; KEY_BYTES]));
            let last = format!("c={bound},r={},p={proof}", exchange.nonce);
            assert_eq!(exchange.finish(last.as_bytes()), Err(failure));
        }
    }
}
