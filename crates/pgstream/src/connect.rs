//! Finds a server as libpq does: it tries each host, each of its addresses, and there the kinds of encryption that `sslmode` allows.

use crate::conninfo::Host;
use crate::login::{self, Failure};
use crate::socket::{self, Address};
use crate::{Client, ConnInfo, Dialer, Error, Mode, Result, encryption};
use rand::seq::SliceRandom;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) async fn connect(
    info: &ConnInfo,
    mode: Mode,
    dialer: Option<&Dialer>,
) -> Result<Client> {
    let search = Search { info, mode, dialer };
    match info.get("target_session_attrs").unwrap_or("any") {
        "prefer-standby" => match search.find("standby").await {
            Err(error) if error.is_transient() => search.find("any").await,
            outcome => outcome,
        },
        target => search.find(target).await,
    }
}

struct Search<'a> {
    info: &'a ConnInfo,
    mode: Mode,
    dialer: Option<&'a Dialer>,
}

impl Search<'_> {
    async fn find(&self, target: &str) -> Result<Client> {
        let mut failure = Error::new("08006", "the host has no address");
        for host in self.ordered(self.info.hosts()?) {
            let addresses = match self.in_time(socket::resolve(host, self.dialer)).await {
                Ok(addresses) => self.ordered(addresses),
                Err(error) => {
                    failure = error;
                    continue;
                }
            };
            for address in addresses {
                let attempt = async {
                    let mut client = self.log_in(host, address).await?;
                    client.canceller.set_server(host, address);
                    check_target(client, target, self.mode).await
                };
                match self.in_time(Box::pin(attempt)).await {
                    Err(error) if error.is_transient() => failure = error,
                    outcome => return outcome,
                }
            }
        }
        Err(failure)
    }

    async fn log_in(&self, host: Host<'_>, address: Address<'_>) -> Result<Client> {
        let (asks_for_tls, may_switch) = match self.info.ssl_mode() {
            mode if mode == "disable" || host.is_unix_socket() => (false, false),
            _ if self.info.requires_tls()
                || self.info.get("channel_binding") == Some("require")
                || self.info.get("sslrootcert") == Some("system") =>
            {
                (true, false)
            }
            mode => (mode == "prefer", true),
        };
        let first = match self.attempt(host, address, asks_for_tls).await {
            Err(Failure::Refused(error)) if may_switch => error,
            outcome => return outcome.map_err(Failure::into_error),
        };
        let outcome = self.attempt(host, address, !asks_for_tls).await;
        outcome.map_err(Failure::into_error).map_err(|second| {
            // After a failed handshake the next host gets its turn, whatever this one says in clear text.
            let sqlstate = if first.is_transient() { &first.sqlstate } else { &second.sqlstate };
            if second == first {
                second
            } else {
                Error::new(sqlstate, format!("{first}; then {second}"))
            }
        })
    }

    async fn attempt(
        &self,
        host: Host<'_>,
        address: Address<'_>,
        asks_for_tls: bool,
    ) -> std::result::Result<Client, Failure> {
        let socket = socket::open(self.info, host, address).await?;
        let (socket, handshake) = match asks_for_tls {
            true => encryption::negotiate(socket, self.info, host).await?,
            false => (socket, None),
        };
        let server_lacks_tls = asks_for_tls && handshake.is_none();
        match login::log_in(socket, handshake.unwrap_or_default(), self.info, host, self.mode).await
        {
            Err(Failure::Refused(error)) if server_lacks_tls => Err(Failure::Final(error)),
            outcome => outcome,
        }
    }

    fn ordered<T>(&self, mut all: Vec<T>) -> Vec<T> {
        if self.info.get("load_balance_hosts") == Some("random") {
            all.shuffle(&mut rand::rng());
        }
        all
    }

    async fn in_time<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let seconds = self.info.integer("connect_timeout").filter(|seconds| *seconds > 0);
        let timeout = seconds.map_or(TIMEOUT, |own| Duration::from_secs(own.unsigned_abs().into()));
        let outcome = tokio::time::timeout(timeout, work).await;
        outcome.unwrap_or_else(|_| Err(Error::new("08006", "the connection attempt timed out")))
    }
}

/// `target` is a value of `target_session_attrs`.
async fn check_target(mut client: Client, target: &str, mode: Mode) -> Result<Client> {
    const IS_STANDBY: &str = "SELECT pg_is_in_recovery()";
    // The login has left the server's default in place for this question.
    let is_read_only = match mode {
        Mode::Application => "SELECT current_setting('transaction_read_only')",
        Mode::Sql | Mode::Replication => {
            "SELECT current_setting('transaction_read_only'); SET default_transaction_read_only = off"
        }
    };
    let (question, answer) = match target {
        "primary" => (IS_STANDBY, "f"),
        "standby" => (IS_STANDBY, "t"),
        "read-write" => (is_read_only, "off"),
        "read-only" => (is_read_only, "on"),
        _ => return Ok(client),
    };
    if client.row(question).await?.text(0) != answer {
        return Err(Error::new(
            "08001",
            format!("the server does not meet target_session_attrs={target}"),
        ));
    }
    Ok(client)
}
