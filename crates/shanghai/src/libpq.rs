//! Completes a connection string as libpq does: what it leaves out comes from the service that PGSERVICE names, and then from
//! the environment (manual, 32.15 and 32.17).

use anyhow::{Context, Result};
use pgstream::ConnInfo;
use std::env::var;

/// Each option and its variable.
const VARIABLES: [(&str, &str); 30] = [
    ("channel_binding", "PGCHANNELBINDING"),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("dbname", "PGDATABASE"),
    ("gssencmode", "PGGSSENCMODE"),
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS"),
    ("max_protocol_version", "PGMAXPROTOCOLVERSION"),
    ("min_protocol_version", "PGMINPROTOCOLVERSION"),
    ("options", "PGOPTIONS"),
    ("passfile", "PGPASSFILE"),
    ("password", "PGPASSWORD"),
    ("port", "PGPORT"),
    ("require_auth", "PGREQUIREAUTH"),
    ("requirepeer", "PGREQUIREPEER"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("sslcert", "PGSSLCERT"),
    ("sslcertmode", "PGSSLCERTMODE"),
    ("sslcompression", "PGSSLCOMPRESSION"),
    ("sslcrl", "PGSSLCRL"),
    ("sslcrldir", "PGSSLCRLDIR"),
    ("sslkey", "PGSSLKEY"),
    ("sslmode", "PGSSLMODE"),
    ("requiressl", "PGREQUIRESSL"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslsni", "PGSSLSNI"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("user", "PGUSER"),
];

/// Adds the options that `is_wanted` admits.
///
/// # Errors
/// The string or a variable is invalid, or the service is unknown.
pub fn with_defaults(url: &str, is_wanted: impl Fn(&str) -> bool) -> Result<ConnInfo> {
    let given: ConnInfo = url.parse()?;
    let mut defaults = service_options()?;
    for (option, variable) in VARIABLES {
        defaults.push((option.to_owned(), var(variable).unwrap_or_default()));
    }
    defaults.retain(|(option, value)| {
        is_wanted(option) && given.get(option).is_none() && !value.is_empty()
    });
    // In a connection string the last value counts.
    let mut text = String::new();
    for (option, value) in defaults.iter().rev() {
        text += &format!("{option}='{}' ", value.replace('\\', "\\\\").replace('\'', "\\'"));
    }
    text += &given.to_secret_string();
    text.parse().context("the PG* variables of the environment do not fit")
}

fn service_options() -> Result<Vec<(String, String)>> {
    let Some(name) = var("PGSERVICE").ok().filter(|name| !name.is_empty()) else {
        return Ok(Vec::new());
    };
    let files = [
        var("PGSERVICEFILE").or_else(|_| var("HOME").map(|home| home + "/.pg_service.conf")),
        var("PGSYSCONFDIR").map(|directory| directory + "/pg_service.conf"),
    ];
    let heading = format!("[{name}]");
    let options = files.into_iter().flatten().find_map(|path| {
        let text = std::fs::read_to_string(path).ok()?;
        let mut lines = text.lines().map(str::trim).filter(|line| !line.starts_with('#'));
        lines.find(|line| *line == heading)?;
        let section = lines.take_while(|line| !line.starts_with('['));
        let pairs = section.filter_map(|line| line.split_once('='));
        Some(pairs.map(|(option, value)| (option.to_owned(), value.to_owned())).collect())
    });
    options.with_context(|| format!("no service file defines \"{name}\", which PGSERVICE names"))
}
