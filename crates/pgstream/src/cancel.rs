//! Cancels the running statement of a connection, through a second one (manual, 54.2.8).

use crate::conninfo::Host;
use crate::socket::{self, Address};
use crate::{ConnInfo, Result};
use bytes::{BufMut, Bytes, BytesMut};
use std::net::SocketAddr;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

const CANCEL_REQUEST: u32 = 80_877_102;

#[derive(Clone, Default)]
pub struct Canceller {
    host: String,
    port: u16,
    /// `None` for a Unix socket.
    address: Option<SocketAddr>,
    /// The body of BackendKeyData.
    pub(crate) key: Bytes,
}

impl Canceller {
    pub(crate) fn set_server(&mut self, host: Host<'_>, address: Address<'_>) {
        (self.host, self.port) = (host.name.to_owned(), host.port);
        if let Address::Tcp(address) = address {
            self.address = Some(address);
        }
    }

    /// Returns when the server has taken the request. Whether it had an effect shows only in the statement's answer.
    ///
    /// # Errors
    /// 08006.
    pub async fn cancel(&self) -> Result<()> {
        let host = Host { name: &self.host, is_named: true, address: None, port: self.port };
        let address = self.address.map_or(Address::Unix, Address::Tcp);
        let mut socket = socket::open(&ConnInfo::default(), host, address).await?;
        let mut request = BytesMut::new();
        request.put_u32(8 + self.key.len() as u32);
        request.put_u32(CANCEL_REQUEST);
        request.put_slice(&self.key);
        socket.write_all(&request).await?;
        // The server answers by closing the connection.
        let _ = socket.read_u8().await;
        Ok(())
    }
}
