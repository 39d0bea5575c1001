//! Resolves a host, and opens a socket with the options of the connection string.

use crate::conninfo::Host;
use crate::{ConnInfo, Dialer, Error, Result, Socket};
use socket2::{SockRef, TcpKeepalive};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::{TcpStream, UnixStream};

const KEEPALIVE_SECONDS: i32 = 10;

#[derive(Clone, Copy)]
pub(crate) enum Address<'a> {
    Tcp(SocketAddr),
    Unix,
    Dialed(&'a Dialer),
}

pub(crate) async fn resolve<'a>(
    host: Host<'_>,
    dialer: Option<&'a Dialer>,
) -> Result<Vec<Address<'a>>> {
    Ok(match (dialer, host.address) {
        (Some(dialer), _) => vec![Address::Dialed(dialer)],
        (None, Some(address)) => vec![Address::Tcp((address, host.port).into())],
        (None, None) if host.is_unix_socket() => vec![Address::Unix],
        (None, None) => {
            tokio::net::lookup_host((host.name, host.port)).await?.map(Address::Tcp).collect()
        }
    })
}

pub(crate) async fn open(
    info: &ConnInfo,
    host: Host<'_>,
    address: Address<'_>,
) -> Result<Box<dyn Socket>> {
    match address {
        Address::Dialed(dial) => Ok(dial(host.name, host.port).await?),
        Address::Tcp(address) => {
            let socket = TcpStream::connect(address).await?;
            configure(&socket, info)?;
            Ok(Box::new(socket))
        }
        Address::Unix => {
            let mut path = format!("{}/.s.PGSQL.{}", host.name, host.port);
            // Linux's abstract namespace.
            if path.starts_with('@') {
                path.replace_range(..1, "\0");
            }
            let socket = UnixStream::connect(path).await?;
            if let Some(user) = info.get("requirepeer") {
                check_peer(&socket, user).await?;
            }
            Ok(Box::new(socket))
        }
    }
}

/// A value of 0 leaves the operating system's default.
fn configure(socket: &TcpStream, info: &ConnInfo) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let socket = SockRef::from(socket);
    let positive = |name, default| {
        u32::try_from(info.integer(name).unwrap_or(default)).ok().filter(|value| *value > 0)
    };
    if let Some(millis) = positive("tcp_user_timeout", 0) {
        socket.set_tcp_user_timeout(Some(Duration::from_millis(millis.into())))?;
    }
    if info.integer("keepalives") == Some(0) {
        return Ok(());
    }
    let mut keepalive = TcpKeepalive::new();
    if let Some(seconds) = positive("keepalives_idle", KEEPALIVE_SECONDS) {
        keepalive = keepalive.with_time(Duration::from_secs(seconds.into()));
    }
    if let Some(seconds) = positive("keepalives_interval", KEEPALIVE_SECONDS) {
        keepalive = keepalive.with_interval(Duration::from_secs(seconds.into()));
    }
    if let Some(count) = positive("keepalives_count", 0) {
        keepalive = keepalive.with_retries(count);
    }
    socket.set_tcp_keepalive(&keepalive)
}

async fn check_peer(socket: &UnixStream, user: &str) -> Result<()> {
    let id = socket.peer_cred()?.uid().to_string();
    let accounts = tokio::fs::read_to_string("/etc/passwd").await?;
    let account = accounts.lines().find(|line| line.split(':').nth(2) == Some(id.as_str()));
    if account.and_then(|line| line.split(':').next()) == Some(user) {
        return Ok(());
    }
    Err(Error::new("28000", "the server does not run as the user that requirepeer names"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn tcp_options_reach_the_socket() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let socket = SockRef::from(&stream);
        configure(&stream, &"keepalives=0".parse().unwrap()).unwrap();
        assert!(!socket.keepalive().unwrap());
        let options =
            "keepalives_idle=7 keepalives_interval=3 keepalives_count=4 tcp_user_timeout=2000";
        configure(&stream, &options.parse().unwrap()).unwrap();
        assert!(socket.keepalive().unwrap());
        assert_eq!(socket.tcp_keepalive_time().unwrap().as_secs(), 7);
        assert_eq!(socket.tcp_keepalive_interval().unwrap().as_secs(), 3);
        assert_eq!(socket.tcp_keepalive_retries().unwrap(), 4);
        assert_eq!(socket.tcp_user_timeout().unwrap(), Some(Duration::from_secs(2)));
    }
}
