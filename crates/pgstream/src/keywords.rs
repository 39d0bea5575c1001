//! The keywords of libpq 18 (manual, 32.1.2). A keyword's kind decides which values it takes, and which roles may give or see it.

use crate::conninfo::invalid;
use crate::{Error, Result};
use Kind::{Choice, File, Integer, Overridden, Secret, Text, TlsVersion, Unsupported};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Text,
    Integer,
    Choice(&'static [&'static str]),
    TlsVersion,
    /// It is kept from other roles and from command lines.
    Secret,
    /// A path that the connecting machine reads.
    File,
    /// The client sets it itself, as PostgreSQL's subscriber does.
    Overridden,
    Unsupported,
}

const PROTOCOL_VERSION: Kind = Choice(&["3.0", "3.2", "latest"]);
/// By their minor numbers.
const TLS_VERSIONS: [&str; 4] = ["TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"];
const METHODS: [&str; 7] = ["none", "password", "md5", "scram-sha-256", "gss", "sspi", "oauth"];

pub(crate) const KEYWORDS: [(&str, Kind); 50] = [
    ("application_name", Text),
    ("channel_binding", Choice(&["disable", "prefer", "require"])),
    ("client_encoding", Overridden),
    // Stored strings may have any text here, which stands for the default.
    ("connect_timeout", Text),
    ("dbname", Text),
    ("fallback_application_name", Text),
    ("gssencmode", Choice(&["disable", "prefer", "require"])),
    // These three apply only to a login with GSSAPI, which is refused.
    ("gssdelegation", Text),
    ("gsslib", Text),
    ("krbsrvname", Text),
    ("host", Text),
    ("hostaddr", Text),
    ("keepalives", Integer),
    ("keepalives_count", Integer),
    ("keepalives_idle", Integer),
    ("keepalives_interval", Integer),
    ("load_balance_hosts", Choice(&["disable", "random"])),
    ("max_protocol_version", PROTOCOL_VERSION),
    ("min_protocol_version", PROTOCOL_VERSION),
    ("oauth_client_id", Unsupported),
    ("oauth_client_secret", Unsupported),
    ("oauth_issuer", Unsupported),
    ("oauth_scope", Unsupported),
    ("options", Text),
    ("passfile", File),
    ("password", Secret),
    ("port", Text),
    ("replication", Overridden),
    ("require_auth", Text),
    ("requirepeer", Text),
    ("scram_client_key", Unsupported),
    ("scram_server_key", Unsupported),
    ("service", Unsupported),
    ("ssl_max_protocol_version", TlsVersion),
    ("ssl_min_protocol_version", TlsVersion),
    ("sslcert", File),
    ("sslcertmode", Choice(&["disable", "allow", "require"])),
    // No server since PostgreSQL 14 compresses.
    ("sslcompression", Text),
    ("sslcrl", File),
    ("sslcrldir", File),
    ("sslkey", File),
    ("sslkeylogfile", Unsupported),
    ("sslmode", Choice(&["disable", "allow", "prefer", "require", "verify-ca", "verify-full"])),
    ("sslnegotiation", Choice(&["postgres", "direct"])),
    ("sslpassword", Secret),
    ("sslrootcert", File),
    ("sslsni", Text),
    (
        "target_session_attrs",
        Choice(&["any", "read-write", "read-only", "primary", "standby", "prefer-standby"]),
    ),
    ("tcp_user_timeout", Integer),
    ("user", Text),
];

impl Kind {
    pub fn check(self, name: &str, value: &str) -> Result<()> {
        let one_of = |all: &[&str]| invalid(&format!("{name} must be one of {}", all.join(", ")));
        match self {
            Choice(all) if !all.contains(&value) => Err(one_of(all)),
            _ if value.is_empty() => Ok(()),
            Integer if value.trim().parse::<i32>().is_err() => {
                Err(invalid(&format!("{name} must be an integer")))
            }
            TlsVersion if tls_version(value).is_none() => Err(one_of(&TLS_VERSIONS)),
            Unsupported => Err(unsupported(name)),
            _ => Ok(()),
        }
    }
}

/// The minor number.
pub(crate) fn tls_version(name: &str) -> Option<usize> {
    TLS_VERSIONS.iter().position(|known| known.eq_ignore_ascii_case(name))
}

/// The authentication methods that a value of `require_auth` allows.
pub(crate) fn allowed_methods(list: Option<&str>) -> Result<Vec<&'static str>> {
    let Some(list) = list else { return Ok(METHODS.to_vec()) };
    let (is_negated, mut named) = (list.starts_with('!'), Vec::new());
    for item in list.split(',') {
        let method = if is_negated { item.strip_prefix('!') } else { Some(item) };
        let Some(method) = method.filter(|own| METHODS.contains(own) && !named.contains(own))
        else {
            let all = METHODS.join(", ");
            return Err(invalid(&format!(
                "require_auth must list distinct methods of {all}, with \"!\" before all or none"
            )));
        };
        named.push(method);
    }
    Ok(METHODS.into_iter().filter(|method| named.contains(method) != is_negated).collect())
}

pub(crate) fn is_known_to_format_8(name: &str, value: &str) -> bool {
    match name {
        "application_name" | "channel_binding" | "connect_timeout" | "dbname" | "host"
        | "options" | "password" | "port" | "sslcert" | "sslkey" | "sslmode" | "sslrootcert"
        | "user" => true,
        "gssencmode" => value != "require",
        "target_session_attrs" => value == "any",
        _ => false,
    }
}

pub(crate) fn unsupported(option: &str) -> Error {
    Error::new("0A000", format!("connection option {option} is not supported"))
}
