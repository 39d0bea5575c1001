//! A connection to a node. It has TLS unless it stays on this machine and its client has none.

use super::ProxyConfig;
use crate::outgoing::MESSAGE_BYTES_MAX;
use crate::proxy_protocol::{self, EXPORTER_LABEL, REPORT_TAG, Report, message_size};
use crate::serve::prepare_socket;
use bytes::{Bytes, BytesMut};
use pgstream::Socket;
use sql::SqlError;
use sql_error::sqlstate;
use std::io;
use tls::{ClientTls, ConnectError, Verification};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
pub(super) const READ_BYTES: usize = 16 << 10;

/// Why a node has not done what it was asked.
#[derive(Debug)]
pub(super) enum Miss {
    Unreachable(io::Error),
    Refused(SqlError),
    /// The proxy itself finds that no node can.
    Final(SqlError),
}

impl Miss {
    /// Whether another node, or this one a moment later, may do it.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable(_) => true,
            Self::Final(_) => false,
            Self::Refused(error) => [
                sqlstate::SQLSERVER_REJECTED_ESTABLISHMENT_OF_SQLCONNECTION,
                "40",
                "53",
                "57",
                "58",
            ]
            .iter()
            .any(|class| error.sqlstate.starts_with(class)),
        }
    }

    pub fn into_error(self) -> SqlError {
        match self {
            Self::Unreachable(error) => {
                SqlError::fatal(sqlstate::CANNOT_CONNECT_NOW, "the proxy reaches no node")
                    .with_detail(error.to_string())
            }
            Self::Refused(error) | Self::Final(error) => error,
        }
    }

    pub fn silent() -> Self {
        Self::Unreachable(io::Error::new(io::ErrorKind::TimedOut, "No node has answered."))
    }
}

impl From<io::Error> for Miss {
    fn from(error: io::Error) -> Self {
        Self::Unreachable(error)
    }
}

impl From<SqlError> for Miss {
    fn from(error: SqlError) -> Self {
        Self::Refused(error)
    }
}

pub(super) struct Link {
    pub socket: Box<dyn Socket>,
    pub input: BytesMut,
    /// Keying material of its TLS.
    pub binding: Option<[u8; 32]>,
}

impl Link {
    pub async fn open(config: &ProxyConfig, address: &str, wants_tls: bool) -> io::Result<Self> {
        let invalid = || io::Error::other(format!("{address} is not HOST:PORT"));
        let (host, port) = address.rsplit_once(':').ok_or_else(invalid)?;
        let (host, port) = (host.trim_matches(['[', ']']), port.parse().map_err(|_| invalid())?);
        let link = |socket, binding| Self { socket, input: BytesMut::new(), binding };
        if let Some(dial) = &config.dialer {
            return Ok(link(dial(host, port).await?, None));
        }
        let mut socket = TcpStream::connect((host, port)).await?;
        prepare_socket(&socket)?;
        let is_local = socket.peer_addr()?.ip().to_canonical().is_loopback();
        if is_local && !wants_tls {
            return Ok(link(Box::new(socket), None));
        }
        let verification = match config.node_authority {
            Some(_) => Verification::Full,
            None if is_local || config.is_insecure => Verification::None,
            None => {
                return Err(io::Error::other(format!(
                    "{address} is on another machine: start the proxy with --node-ca"
                )));
            }
        };
        socket.write_all(&SSL_REQUEST).await?;
        if socket.read_u8().await? != b'S' {
            return Err(io::Error::other(format!("{address} has refused TLS")));
        }
        let tls = ClientTls {
            verification,
            roots: config.node_authority.as_deref(),
            revocation_file: None,
            revocation_directory: None,
            identity: None,
            key_password: None,
            sends_host_name: true,
            allows_tls12: false,
            allows_tls13: true,
        };
        let (stream, _) = tls.connect(host, socket).await.map_err(
            |(ConnectError::Refused(error) | ConnectError::Unusable(error))| {
                io::Error::other(format!("{address}: {error}"))
            },
        )?;
        let binding = stream.get_ref().1.export_keying_material([0; 32], EXPORTER_LABEL, None).ok();
        Ok(link(Box::new(stream), binding))
    }

    pub async fn send(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.socket.write_all(bytes).await?;
        self.socket.flush().await
    }

    /// The next message, with its type and length.
    pub async fn receive(&mut self) -> io::Result<Bytes> {
        loop {
            match message_size(&self.input) {
                Some(size) if size > MESSAGE_BYTES_MAX => {
                    return Err(io::ErrorKind::InvalidData.into());
                }
                Some(size) if size <= self.input.len() => {
                    return Ok(self.input.split_to(size).freeze());
                }
                _ => self.input.reserve(READ_BYTES),
            }
            if self.socket.read_buf(&mut self.input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    pub async fn receive_report(&mut self) -> Result<Report, Miss> {
        let message = self.receive().await?;
        Ok(match message[0] {
            REPORT_TAG => proxy_protocol::decode(&message[5..])?,
            b'E' => return Err(read_error(&message[5..]).into()),
            _ => return Err(proxy_protocol::unexpected().into()),
        })
    }
}

/// From the body of an ErrorResponse.
pub(super) fn read_error(body: &[u8]) -> SqlError {
    let field = |code: u8| {
        let found = body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(&[code]));
        found.map(|text| String::from_utf8_lossy(text).into_owned())
    };
    let mut error = SqlError::fatal(sqlstate::CONNECTION_FAILURE, field(b'M').unwrap_or_default());
    error.sqlstate = field(b'C').map_or(error.sqlstate.clone(), Into::into);
    (error.detail, error.hint) = (field(b'D'), field(b'H'));
    error
}
