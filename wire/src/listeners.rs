//! Where clients arrive: a TCP port, and optionally a Unix socket. A simulated node gets streams in memory instead.

use crate::channel::Stream;
use std::fmt;
use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::DuplexStream;
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::{Mutex, mpsc};

/// After `accept` failed (no file descriptor left): wait for some to come back.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub struct Listeners {
    port: Port,
    /// Its file is removed when this is dropped.
    unix: Option<(UnixListener, PathBuf)>,
}

enum Port {
    Tcp(TcpListener),
    Memory(Mutex<mpsc::UnboundedReceiver<(DuplexStream, SocketAddr)>>),
}

/// A client's address; `None` on the Unix socket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer(pub Option<SocketAddr>);

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(address) => address.fmt(f),
            None => f.write_str("the Unix socket"),
        }
    }
}

impl From<TcpListener> for Listeners {
    fn from(tcp: TcpListener) -> Self {
        Self { port: Port::Tcp(tcp), unix: None }
    }
}

/// Each item is the server's end of a new connection, and the client's address.
impl From<mpsc::UnboundedReceiver<(DuplexStream, SocketAddr)>> for Listeners {
    fn from(clients: mpsc::UnboundedReceiver<(DuplexStream, SocketAddr)>) -> Self {
        Self { port: Port::Memory(Mutex::new(clients)), unix: None }
    }
}

impl Port {
    async fn accept(&self) -> io::Result<(Stream, SocketAddr)> {
        match self {
            Self::Tcp(tcp) => {
                tcp.accept().await.map(|(stream, peer)| (Stream::Plain(stream), peer))
            }
            Self::Memory(clients) => match clients.lock().await.recv().await {
                Some((stream, peer)) => Ok((Stream::Memory(stream), peer)),
                None => std::future::pending().await,
            },
        }
    }
}

impl Listeners {
    pub(crate) fn has_unix_socket(&self) -> bool {
        self.unix.is_some()
    }
    /// Also listens on `directory/.s.PGSQL.PORT`, where libpq looks. As with PostgreSQL, the directory's permissions decide
    /// which users can connect.
    ///
    /// # Errors
    /// Of the file system; another server listens there.
    pub fn listen_in(&mut self, directory: &Path) -> io::Result<()> {
        let Port::Tcp(tcp) = &self.port else { return Err(io::ErrorKind::Unsupported.into()) };
        let path = directory.join(format!(".s.PGSQL.{}", tcp.local_addr()?.port()));
        let is_socket =
            fs::symlink_metadata(&path).is_ok_and(|found| found.file_type().is_socket());
        let is_refused = |error: io::Error| error.kind() == io::ErrorKind::ConnectionRefused;
        // A crash leaves the file behind.
        if is_socket && std::os::unix::net::UnixStream::connect(&path).is_err_and(is_refused) {
            fs::remove_file(&path)?;
        }
        self.unix = Some((UnixListener::bind(&path)?, path.clone()));
        fs::set_permissions(path, Permissions::from_mode(0o777))
    }

    /// The next client. A failure, such as a lack of file descriptors, is logged once and waited out.
    pub(crate) async fn accept(&self) -> (Stream, Peer) {
        let mut logged = false;
        loop {
            let local = async {
                match &self.unix {
                    Some((listener, _)) => listener.accept().await,
                    None => std::future::pending().await,
                }
            };
            let accepted = tokio::select! {
                accepted = self.port.accept() => accepted.map(|(stream, peer)| (stream, Peer(Some(peer)))),
                accepted = local => accepted.map(|(stream, _)| (Stream::Unix(stream), Peer(None))),
            };
            match accepted {
                Ok(accepted) => return accepted,
                Err(error) if !std::mem::replace(&mut logged, true) => {
                    tracing::warn!(%error, "accepting a connection failed; retrying");
                }
                Err(_) => {}
            }
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    }
}

impl Drop for Listeners {
    fn drop(&mut self) {
        if let Some((_, path)) = &self.unix {
            // The next start removes it otherwise.
            let _ = fs::remove_file(path);
        }
    }
}
