//! Connections as libpq makes them: what a URL leaves out comes from the service that PGSERVICE names, and then from the
//! environment (manual, 32.15 and 32.17).

use super::Options;
use anyhow::{Context, Result};
use pgstream::{Client, ConnInfo, Mode, literal};
use std::env::var;

/// The first variable that is set gives an option its value.
const VARIABLES: [(&str, &str); 31] = [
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
    ("user", "USER"),
];

pub(super) fn parse_url(url: &str) -> Result<ConnInfo> {
    with_defaults(url, |_| true)
}

/// It reaches the source also while a cut-over has made that read-only.
pub(super) fn paused_source(options: &Options) -> Result<ConnInfo> {
    let info = parse_url(&options.from)?;
    Ok(match info.get("target_session_attrs") {
        Some("read-write") => info.with("target_session_attrs", "primary"),
        _ => info,
    })
}

/// The literal with which one server connects to the other. A URL that is `meant_for_it` gets only a missing user and password,
/// because this machine's hosts and files may mean nothing there.
pub(super) fn for_server(meant_for_it: Option<&str>, own: &str) -> Result<String> {
    let info = match meant_for_it {
        Some(url) => with_defaults(url, |option| matches!(option, "user" | "password"))?,
        None => parse_url(own)?,
    };
    Ok(literal(&info.to_secret_string()))
}

pub(super) async fn connect(url: &str, mode: Mode) -> Result<Client> {
    let info = parse_url(url)?.with("application_name", "shanghai migrate");
    let mut client = Client::connect(&info, mode, None).await?;
    // The session, with its locks and temporary slots, ends with this command and no sooner. Not every server has each setting.
    for setting in [
        "client_connection_check_interval = 1000",
        "tcp_keepalives_idle = 10",
        "tcp_keepalives_interval = 10",
        "transaction_timeout = 0",
        "default_transaction_isolation = 'read committed'",
    ] {
        match client.query(&format!("SET {setting}")).await {
            Err(error) if error.is_transient() => return Err(error.into()),
            _ => client.warning = None,
        }
    }
    Ok(client)
}

pub(super) async fn connect_to_target(options: &Options) -> Result<Client> {
    let mut target = connect(&options.to, Mode::Sql).await.context("cannot connect to --to")?;
    target
        .query("SET consistency = strong")
        .await
        .context("--to does not answer as Shanghai does")?;
    Ok(target)
}

fn with_defaults(url: &str, is_wanted: impl Fn(&str) -> bool) -> Result<ConnInfo> {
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
