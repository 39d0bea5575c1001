//! Passes a client's login or cancel request to a node. The proxy checks no password and keeps none.

use super::Proxy;
use super::link::{Link, Miss, read_error};
use super::nodes::{Node, Placement};
use crate::channel::Channel;
use crate::proxy_protocol::{self, CancelKey, Client, ClientTls, Opening, REPORT_TAG, Report};
use bytes::{Bytes, BytesMut};
use hmac::Mac as _;
use sql::SqlError;
use sql_error::sqlstate;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep, timeout};

/// Between two rounds over the nodes.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(50);
const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);
/// The codes of AuthenticationOk and AuthenticationSASLFinal, which the client does not answer.
const STATEMENTS: [[u8; 4]; 2] = [[0, 0, 0, 0], [0, 0, 0, 12]];

/// A session at its first ReadyForQuery.
pub(super) struct LoggedIn {
    pub placement: Placement,
    /// Its input has all that the client is still to get of the login.
    pub link: Link,
    pub key: CancelKey,
}

pub(super) struct Login<'a> {
    proxy: &'a Proxy,
    channel: &'a mut Channel,
    client: Client,
    /// The StartupMessage without its length.
    startup: Bytes,
    /// The client has been asked something, so the login cannot begin again.
    has_begun: bool,
}

impl<'a> Login<'a> {
    pub fn new(
        proxy: &'a Proxy,
        channel: &'a mut Channel,
        address: SocketAddr,
        startup: Bytes,
    ) -> Self {
        let certificates = channel.client_certificates().iter();
        let tls = channel.tls_info().map(|info| ClientTls {
            info,
            end_point_hash: channel.end_point_hash().map(<[u8]>::to_vec),
            certificates: certificates
                .map(|certificate| Bytes::copy_from_slice(certificate))
                .collect(),
        });
        let needs_authentication =
            !address.ip().to_canonical().is_loopback() && !proxy.config.is_insecure;
        Self {
            proxy,
            channel,
            client: Client { address, tls, needs_authentication },
            startup,
            has_begun: false,
        }
    }

    pub fn wants_tls(&self) -> bool {
        self.client.tls.is_some() || self.proxy.config.key.is_some()
    }

    pub async fn run(mut self) -> Result<LoggedIn, SqlError> {
        let (deadline, mut last) =
            (Instant::now() + self.proxy.config.failover_timeout, Miss::silent());
        while Instant::now() < deadline {
            let mut is_full = false;
            for node in self.proxy.nodes.candidates(None) {
                let attempt = tokio::select! {
                    biased;
                    attempt = self.attempt(&node) => attempt,
                    () = node.falls_silent() => Err(Miss::silent()),
                };
                match attempt {
                    Ok(logged_in) => return Ok(logged_in),
                    Err(miss) if self.has_begun || !miss.is_transient() => {
                        return Err(miss.into_error());
                    }
                    Err(Miss::Refused(error))
                        if error.sqlstate == sqlstate::TOO_MANY_CONNECTIONS =>
                    {
                        (is_full, last) = (true, error.into());
                    }
                    Err(miss) if !is_full => last = miss,
                    Err(_) => {}
                }
            }
            if is_full {
                break;
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(last.into_error())
    }

    async fn attempt(&mut self, node: &Arc<Node>) -> Result<LoggedIn, Miss> {
        let placement = node.place();
        let mut link = Link::open(&self.proxy.config, &node.address, self.wants_tls()).await?;
        let vouching = self.proxy.config.key.as_ref().zip(link.binding);
        let proof = vouching
            .map(|(key, binding)| self.client.proof(key, &binding).finalize().into_bytes().into());
        let mut opening = Vec::new();
        Opening::Login { client: self.client.clone(), proof }.write(&mut opening);
        write_packet(&mut opening, &self.startup);
        link.send(&opening).await?;
        let (mut unsent, mut key) = (BytesMut::new(), (0, 0));
        loop {
            let message = link.receive().await?;
            match (message[0], &message[5..]) {
                (b'E', body) => return Err(read_error(body).into()),
                (b'K', &[a, b, c, d, e, f, g, h]) => {
                    key = (i32::from_be_bytes([a, b, c, d]), i32::from_be_bytes([e, f, g, h]));
                }
                (REPORT_TAG, body) => {
                    if let Report::DiscoveryPass(pass) = proxy_protocol::decode(body)? {
                        *self.proxy.discovery_pass.lock() = Some(pass);
                        continue;
                    }
                }
                _ => {}
            }
            unsent.extend_from_slice(&message);
            match (message[0], &message[5..]) {
                (b'R', body) if !STATEMENTS.iter().any(|code| body.starts_with(code)) => {
                    link.send(&self.ask_client(&unsent.split()).await?).await?;
                }
                (b'Z', _) => break,
                _ => {}
            }
        }
        unsent.extend_from_slice(&link.input);
        link.input = unsent;
        Ok(LoggedIn { placement, link, key })
    }

    /// Returns the client's next message.
    async fn ask_client(&mut self, question: &[u8]) -> Result<Vec<u8>, SqlError> {
        let gone = || {
            SqlError::fatal(sqlstate::PROTOCOL_VIOLATION, "the client has not completed its login")
        };
        self.has_begun = true;
        self.channel.out.bytes.extend_from_slice(question);
        self.channel.flush().await.map_err(|_| gone())?;
        let frame = self.channel.read_frame().await.map_err(|_| gone())?;
        let mut message = vec![frame.tag];
        write_packet(&mut message, &frame.body);
        Ok(message)
    }
}

fn write_packet(out: &mut Vec<u8>, body: &[u8]) {
    out.extend_from_slice(&(body.len() as u32 + 4).to_be_bytes());
    out.extend_from_slice(body);
}

/// `packet` is the client's request, without its length. A key that another proxy has given out goes to any node, which finds its session
/// unless that has moved.
pub(super) async fn cancel(proxy: &Proxy, packet: &[u8], key: CancelKey, wants_tls: bool) {
    let known = proxy.cancel_keys.lock().get(&key).cloned();
    let any = || Some((proxy.nodes.candidates(None).into_iter().next()?, key));
    let Some((node, (pid, secret))) = known.or_else(any) else { return };
    let mut request = Vec::new();
    write_packet(&mut request, &[&packet[..4], &pid.to_be_bytes(), &secret.to_be_bytes()].concat());
    let sending = async {
        let mut link = Link::open(&proxy.config, &node.address, wants_tls).await?;
        link.send(&request).await?;
        // The client waits for the end of its connection, so that the request cannot hit its next statement.
        link.socket.read(&mut [0]).await
    };
    let _ = timeout(CANCEL_TIMEOUT, sending).await;
}
