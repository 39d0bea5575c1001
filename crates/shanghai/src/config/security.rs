//! The options that decide who can reach a node, and which combinations are refused.

use super::{Config, is_loopback};
use anyhow::{Context, Result, bail};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use wire::Authentication;

/// It has no flag, because other users can read a command line.
pub const INITIAL_PASSWORD: &str = "SHANGHAI_INITIAL_PASSWORD";

/// How a node proves to the others that it is a member.
#[derive(Clone, Debug)]
pub enum NodeCredentials {
    Secret(PathBuf),
    Pki { authority: PathBuf, certificate: PathBuf, key: PathBuf },
}

#[derive(Clone, Debug)]
pub enum InitialPassword {
    File(PathBuf),
    Environment,
}

impl NodeCredentials {
    /// `pki` is `--rpc-ca`, `--rpc-cert` and `--rpc-key`.
    ///
    /// # Errors
    /// Both kinds, or a part of the second.
    pub fn of(secret: Option<PathBuf>, pki: [Option<PathBuf>; 3]) -> Result<Option<Self>> {
        match (secret, pki) {
            (secret, [None, None, None]) => Ok(secret.map(Self::Secret)),
            (None, [Some(authority), Some(certificate), Some(key)]) => {
                Ok(Some(Self::Pki { authority, certificate, key }))
            }
            (None, _) => bail!("--rpc-ca, --rpc-cert and --rpc-key go together"),
            (Some(_), _) => {
                bail!("give either --cluster-secret-file or --rpc-ca, --rpc-cert and --rpc-key")
            }
        }
    }
}

/// The address that other nodes dial: `given`, with the listener's port unless it has one.
///
/// # Errors
/// It is no `HOST[:PORT]`, or would be a wildcard.
pub(super) fn advertised(given: Option<&str>, listener: SocketAddr) -> Result<String> {
    let Some(given) = given else {
        if listener.ip().is_unspecified() {
            bail!(
                "--rpc-addr {listener} is no address that other nodes can dial: add --advertise-addr HOST[:PORT], with this machine's name or address"
            );
        }
        return Ok(listener.to_string());
    };
    let address = match given.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, listener.port()).to_string(),
        Err(_) if given.contains(':') => given.to_owned(),
        Err(_) => format!("{given}:{}", listener.port()),
    };
    let host = host_of(&address)
        .with_context(|| format!("--advertise-addr {given:?} is not HOST[:PORT]"))?;
    if host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified()) {
        bail!("--advertise-addr {given} is no address that other nodes can dial");
    }
    Ok(address)
}

/// The name or IP address of a well-formed `HOST:PORT`.
pub fn host_of(address: &str) -> Option<String> {
    if let Ok(address) = address.parse::<SocketAddr>() {
        return Some(address.ip().to_string());
    }
    let (host, port) = address.split_once(':')?;
    let is_name = (1..=253).contains(&host.len())
        && host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte));
    (is_name && port.parse::<u16>().is_ok()).then(|| host.to_owned())
}

impl Config {
    /// Beyond loopback, every port must authenticate its callers.
    pub(super) fn refuse_unsafe_listeners(&self) -> Result<()> {
        let has_passwords =
            self.auth.map_or(self.initial_password.is_some(), |auth| auth == Authentication::Scram);
        if !has_passwords && !is_loopback(self.sql_addr) {
            bail!(
                "--sql-addr {} is reachable from other machines and asks for no passwords; use \
                 --auth scram-sha-256 (a new cluster also needs --initial-password-file), or --insecure if that is meant",
                self.sql_addr
            );
        }
        if self.credentials.is_none() && !is_loopback(self.rpc_addr) {
            bail!(
                "--rpc-addr {} is reachable from other machines and is neither authenticated nor \
                 encrypted; use --cluster-secret-file (see `shanghai secret new`), or --insecure if the network is trusted",
                self.rpc_addr
            );
        }
        if !has_passwords && self.credentials.is_none() && !is_loopback(self.http_addr) {
            bail!(
                "--http-addr {} is reachable from other machines and asks for no passwords; use \
                 --auth scram-sha-256, or --insecure if the network is trusted",
                self.http_addr
            );
        }
        Ok(())
    }

    /// Where others reach a listener of this node. A wildcard is replaced by the advertised host.
    pub fn public_address(&self, listener: SocketAddr) -> String {
        match self.advertise_addr.rsplit_once(':') {
            Some((host, _)) if listener.ip().is_unspecified() => {
                format!("{host}:{}", listener.port())
            }
            _ => listener.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advertised_address_takes_the_listeners_port_and_is_no_wildcard() {
        let wildcard = "0.0.0.0:5434".parse().unwrap();
        for (given, expected) in [
            ("db-1.example", "db-1.example:5434"),
            ("db-1:7", "db-1:7"),
            ("192.0.2.1", "192.0.2.1:5434"),
            ("2001:db8::1", "[2001:db8::1]:5434"),
            ("[2001:db8::1]:7", "[2001:db8::1]:7"),
        ] {
            assert_eq!(advertised(Some(given), wildcard).unwrap(), expected);
        }
        for wrong in [
            None,
            Some(""),
            Some("0.0.0.0"),
            Some("[::]:1"),
            Some("a b"),
            Some("a:b"),
            Some("http://a"),
        ] {
            assert!(
                advertised(wrong, wildcard).unwrap_err().to_string().contains("--advertise-addr"),
                "{wrong:?}"
            );
        }
    }
}
