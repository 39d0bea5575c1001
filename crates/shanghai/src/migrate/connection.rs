//! Connections to the two servers of a migration.

use super::Options;
use anyhow::{Context, Result};
use pgstream::{Client, ConnInfo, Mode, literal};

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

/// As in libpq, the role is named after the user of the operating system by default.
fn with_defaults(url: &str, is_wanted: impl Fn(&str) -> bool) -> Result<ConnInfo> {
    let user = std::env::var("USER").unwrap_or_default();
    Ok(crate::libpq::with_defaults(url, is_wanted)?.or("user", &user))
}
