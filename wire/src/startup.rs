//! From a fresh socket to a session that is ready for queries.
//!
//! ```text
//! client                               server
//!   GSSENCRequest                        'N'
//!   SSLRequest                           'S', then TLS | 'N'
//!   CancelRequest                        nothing; the socket closes
//!   StartupMessage 3.x user=...          [NegotiateProtocolVersion]
//!                                        AuthenticationOk | AuthenticationSASL
//!   SASLInitialResponse, SASLResponse    AuthenticationSASLContinue, ...Final, AuthenticationOk
//!                                        ParameterStatus..., BackendKeyData, ReadyForQuery
//! ```
//!
//! Nothing here allocates by what a stranger announces: packets and messages are at most 10,000
//! bytes, and the whole of it ends at `startup_timeout` (in `serve.rs`).

use crate::authentication::Applicant;
use crate::channel::{Channel, ReadFailure, Stream};
use crate::config::WireConfig;
use crate::failure::Failure;
use crate::listeners::Peer;
use crate::outgoing::Outgoing;
use crate::proxied::permits::Desk;
use crate::proxied::reports::Escort;
use crate::proxy_protocol::{self, Client, Opening, Report};
use bytes::{Bytes, BytesMut};
use frontend::{Malformed, StartupPacket, decode_startup};
use pgwire::messages::startup::{
    Authentication as Answer, BackendKeyData, NegotiateProtocolVersion, SecretKey,
};
use sql::{ConnectParams, Prepared, ProxiedLogin, Session, SqlError};
use std::sync::Arc;
use tls::{Presented, ServerTls};

const PROTOCOL_3_0: u32 = 3 << 16;
const PROTOCOL_3_2: u32 = 3 << 16 | 2;

/// What every start-up needs.
pub struct Door {
    pub sql: Arc<sql::Server>,
    pub config: WireConfig,
}

/// How a start-up went.
pub enum Entry {
    Ready(Channel, Opened),
    /// A proxy's pings follow.
    Watch(Channel),
    /// Nothing more to do: a cancel request was served, or the client has left.
    Nobody,
    /// The client is still there and is owed an error.
    Refused(Channel, SqlError),
}

/// A session, and what its connection starts with.
pub struct Opened {
    pub session: Box<Session>,
    pub(crate) escort: Option<Box<Escort>>,
    pub unnamed: Option<Arc<Prepared>>,
}

/// Reads a client's startup message in order to refuse it. `None` if no client is left to be told.
pub async fn hear_out(stream: Stream, peer: Peer, tls: &ServerTls) -> Option<Channel> {
    let (channel, packet) = read_request(stream, peer, Some(tls), false).await?;
    (!matches!(decode_startup(&packet), Ok(StartupPacket::Cancel { .. }))).then_some(channel)
}

/// Answers requests for encryption, and returns the first other packet.
pub(crate) async fn read_request(
    stream: Stream,
    peer: Peer,
    tls: Option<&ServerTls>,
    asks_for_certificate: bool,
) -> Option<(Channel, Bytes)> {
    let mut channel = open_channel(stream, tls, asks_for_certificate).await.ok()?;
    loop {
        let packet = channel.read_startup().await.ok()?;
        match (decode_startup(&packet), tls) {
            (Ok(StartupPacket::Ssl), Some(tls)) if channel.is_tcp_in_clear() => {
                channel.out.negotiation(b'S');
                channel.flush().await.ok()?;
                channel = accept_tls(channel, tls.current(), peer, asks_for_certificate).await?;
            }
            (Ok(StartupPacket::Ssl | StartupPacket::GssEncryption), _) => {
                channel.out.negotiation(b'N');
                channel.flush().await.ok()?;
            }
            _ => return Some((channel, packet)),
        }
    }
}

async fn open_channel(
    stream: Stream,
    tls: Option<&ServerTls>,
    asks_for_certificate: bool,
) -> std::io::Result<Channel> {
    let (tls, stream) = match (tls, stream) {
        (Some(tls), Stream::Plain(stream)) => (tls, stream),
        (_, other) => return Ok(Channel::new(other)),
    };
    // A PostgreSQL 17 client may begin with TLS without asking.
    let mut first = [0];
    if stream.peek(&mut first).await? == 0 || first[0] != tls::HANDSHAKE_BYTE {
        return Ok(Channel::new(Stream::Plain(stream)));
    }
    let presented = tls.current();
    let stream = presented.sql(asks_for_certificate).accept(stream).await?;
    if stream.get_ref().1.alpn_protocol() != Some(ServerTls::SQL_ALPN) {
        return Err(std::io::Error::other("direct TLS without ALPN protocol postgresql"));
    }
    Ok(Channel::new(Stream::Tls(Box::new(stream), presented)))
}

async fn accept_tls(
    channel: Channel,
    presented: Arc<Presented>,
    peer: Peer,
    asks_for_certificate: bool,
) -> Option<Channel> {
    let stream = match channel.into_plain() {
        Ok(stream) => stream,
        Err(failure) => {
            tracing::warn!(%peer, ?failure, "refused a client that sent unencrypted data after its TLS request");
            return None;
        }
    };
    match presented.sql(asks_for_certificate).accept(stream).await {
        Ok(stream) => Some(Channel::new(Stream::Tls(Box::new(stream), presented))),
        Err(error) => {
            tracing::debug!(%peer, %error, "TLS handshake failed");
            None
        }
    }
}

pub fn too_many_clients() -> SqlError {
    SqlError::fatal("53300", "sorry, too many clients already")
}

impl Door {
    /// `full`: more sessions are not wanted, but cancel requests are.
    pub async fn enter(&self, stream: Stream, peer: Peer, full: bool) -> Entry {
        let asks_for_certificate = self.sql.asks_for_certificates();
        let mut channel =
            match open_channel(stream, self.config.tls.as_deref(), asks_for_certificate).await {
                Ok(channel) => channel,
                Err(error) => {
                    tracing::debug!(%peer, %error, "TLS handshake failed");
                    return Entry::Nobody;
                }
            };
        let mut request = self.negotiate(&mut channel).await;
        if let Ok(Request::Tls(presented)) = request {
            let accepted = accept_tls(channel, presented, peer, asks_for_certificate).await;
            let Some(encrypted) = accepted else { return Entry::Nobody };
            channel = encrypted;
            request = self.negotiate(&mut channel).await;
        }
        let opened = match request {
            Ok(Request::Cancel { pid, secret }) => {
                self.sql.cancel(pid, secret).await;
                return Entry::Nobody;
            }
            Ok(Request::Tls(_)) => Err(protocol_violation("SSL request within TLS").into()),
            Ok(Request::Proxy(Opening::Watch)) => return Entry::Watch(channel),
            Ok(Request::Startup(_) | Request::Proxy(_)) if full => Err(too_many_clients().into()),
            Ok(Request::Startup(startup)) => {
                let applicant = Applicant::on(&channel, peer);
                self.open_session(&mut channel, startup, &applicant, false).await
            }
            Ok(Request::Proxy(Opening::Login { client, proof })) => {
                Box::pin(self.open_behind_proxy(&mut channel, peer, client, proof)).await
            }
            Ok(Request::Proxy(Opening::Resume { ticket, token, point })) => {
                let resuming = async {
                    self.check_encryption(&Applicant::on(&channel, peer))?;
                    self.resume(&mut channel, &ticket, &token, point.as_ref()).await
                };
                Box::pin(resuming).await
            }
            Err(failure) => Err(failure),
        };
        match opened {
            Ok(opened) => Entry::Ready(channel, opened),
            Err(failure) => refused(channel, failure, peer),
        }
    }

    async fn open_behind_proxy(
        &self,
        channel: &mut Channel,
        peer: Peer,
        client: Client,
        proof: Option<[u8; 32]>,
    ) -> Result<Opened, Failure> {
        let Request::Startup(startup) = self.negotiate(channel).await? else {
            return Err(proxy_protocol::unexpected().into());
        };
        let applicant = self.applicant_behind_proxy(channel, peer, client, proof)?;
        self.open_session(channel, startup, &applicant, true).await
    }

    /// Answers encryption requests until the client says what it came for.
    async fn negotiate(&self, channel: &mut Channel) -> Result<Request, Failure> {
        let (mut asked_tls, mut asked_gss) = (false, false);
        loop {
            let packet = channel.read_startup().await?;
            if let Some(opening) = Opening::read(&packet) {
                self.require_proxy_support()?;
                return Ok(Request::Proxy(opening?));
            }
            match decode_startup(&packet).map_err(malformed)? {
                StartupPacket::Ssl if !asked_tls => {
                    asked_tls = true;
                    if let Some(tls) =
                        self.config.tls.as_ref().filter(|_| channel.is_tcp_in_clear())
                    {
                        channel.out.negotiation(b'S');
                        channel.flush().await?;
                        return Ok(Request::Tls(tls.current()));
                    }
                    channel.out.negotiation(b'N');
                    channel.flush().await?;
                }
                StartupPacket::GssEncryption if !asked_gss => {
                    asked_gss = true;
                    channel.out.negotiation(b'N');
                    channel.flush().await?;
                }
                StartupPacket::Ssl | StartupPacket::GssEncryption => {
                    return Err(SqlError::fatal("0A000", "encryption was requested twice").into());
                }
                StartupPacket::Cancel { pid, secret } => {
                    return Ok(Request::Cancel { pid, secret });
                }
                StartupPacket::Startup { version, parameters } => {
                    let owned = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
                    let parameters = parameters.into_iter().map(owned).collect();
                    let startup = Startup { version, parameters };
                    negotiate_version(&startup, &mut channel.out)?;
                    return Ok(Request::Startup(startup));
                }
                StartupPacket::OtherVersion(version) => {
                    return Err(SqlError::fatal(
                        "0A000",
                        format!(
                            "unsupported frontend protocol {}.{}: server supports 3.0 to 3.2",
                            version >> 16,
                            version & 0xffff
                        ),
                    )
                    .into());
                }
            }
        }
    }

    async fn open_session(
        &self,
        channel: &mut Channel,
        startup: Startup,
        applicant: &Applicant,
        is_proxied: bool,
    ) -> Result<Opened, Failure> {
        let peer = applicant.peer;
        let mut params = startup.into_params(peer)?;
        let session = self.log_in(channel, &mut params, applicant).await;
        match &session {
            Ok(_) => self.sql.audit_login(&params.user, &peer.to_string(), None),
            Err(Failure::Statement(error)) => {
                self.sql.audit_login(&params.user, &peer.to_string(), Some(&error.message))
            }
            // As psql does before it asks for the password.
            Err(Failure::Gone(_)) => {}
        }
        let mut session = Box::new(session?);
        channel.authenticated(self.config.message_bytes_max);
        let out = &mut channel.out;
        out.encoding = session.client_encoding();
        pgwire_message(out, &Answer::Ok)?;
        for (name, value) in session.parameters() {
            out.parameter_status(&name, &value);
        }
        let (pid, secret) = session.backend_key();
        pgwire_message(out, &BackendKeyData::new(pid, SecretKey::I32(secret)))?;
        if is_proxied {
            Report::DiscoveryPass(self.sql.discovery_pass()).write(&mut out.bytes);
        }
        // A replication connection gets no ticket, and its proxy only forwards its bytes.
        let escort = (is_proxied && !params.is_for_replication).then(|| {
            let (desk, login) =
                (Arc::<Desk>::default(), ProxiedLogin { params, is_tls: !applicant.is_in_clear });
            session.attach_proxy(desk.clone());
            channel.serve_proxy(desk, 0);
            if let Some(ticket) = session.ticket(&login) {
                Report::Ticket(ticket).write(&mut channel.out.bytes);
            }
            Escort::new(login, None)
        });
        Ok(Opened { session, escort, unnamed: None })
    }

    async fn log_in(
        &self,
        channel: &mut Channel,
        params: &mut ConnectParams,
        applicant: &Applicant,
    ) -> Result<Session, Failure> {
        self.check_encryption(applicant)?;
        Box::pin(self.authenticate(channel, params, applicant)).await?;
        Ok(self.sql.connect(params.clone()).await?)
    }

    fn check_encryption(&self, applicant: &Applicant) -> Result<(), SqlError> {
        if applicant.is_in_clear
            && applicant.peer.0.is_some_and(|peer| self.config.require_tls.applies_to(peer.ip()))
        {
            let error = SqlError::fatal("28000", "this node accepts only connections with TLS");
            return Err(error.with_hint("Connect with sslmode=require or sslmode=verify-full."));
        }
        Ok(())
    }
}

enum Request {
    Startup(Startup),
    Cancel { pid: i32, secret: i32 },
    Tls(Arc<Presented>),
    Proxy(Opening),
}

/// A StartupMessage.
struct Startup {
    version: u32,
    parameters: Vec<(String, String)>,
}

impl Startup {
    fn into_params(self, peer: Peer) -> Result<ConnectParams, SqlError> {
        let mut params = ConnectParams {
            peer: peer.0,
            is_on_unix_socket: peer.0.is_none(),
            ..ConnectParams::default()
        };
        for (name, value) in self.parameters {
            match name.as_str() {
                "user" => params.user = value,
                "database" => params.database = value,
                "options" => params.options = value,
                "replication" => match value.as_str() {
                    "false" | "off" | "no" | "0" => {}
                    "database" => params.is_for_replication = true,
                    _ => {
                        let mut error = SqlError::unsupported("physical replication");
                        error.severity = sql::Severity::Fatal;
                        return Err(error);
                    }
                },
                _ if name.starts_with("_pq_.") => {}
                _ => params.settings.push((name, value)),
            }
        }
        if params.user.is_empty() {
            return Err(SqlError::fatal(
                "28000",
                "no PostgreSQL user name specified in startup packet",
            ));
        }
        if params.database.is_empty() {
            params.database.clone_from(&params.user);
        }
        Ok(params)
    }
}

/// Tells a client that wants more than we speak what it gets instead.
fn negotiate_version(startup: &Startup, out: &mut Outgoing) -> Result<(), Failure> {
    let unknown: Vec<String> = startup
        .parameters
        .iter()
        .filter(|(name, _)| name.starts_with("_pq_."))
        .map(|(name, _)| name.clone())
        .collect();
    // 3.1 was never a protocol of its own.
    let speak = match startup.version {
        PROTOCOL_3_2.. => PROTOCOL_3_2,
        _ => PROTOCOL_3_0,
    };
    if speak != startup.version || !unknown.is_empty() {
        pgwire_message(out, &NegotiateProtocolVersion::new(speak as i32, unknown))?;
    }
    Ok(())
}

/// Start-up's rare messages are pgwire's.
pub(crate) fn pgwire_message(
    out: &mut Outgoing,
    message: &impl pgwire::messages::Message,
) -> Result<(), Failure> {
    let mut bytes = BytesMut::new();
    message.encode(&mut bytes).map_err(|error| SqlError::fatal("XX000", error.to_string()))?;
    out.bytes.extend_from_slice(&bytes);
    Ok(())
}

fn refused(channel: Channel, failure: Failure, peer: Peer) -> Entry {
    match failure {
        Failure::Statement(mut error) => {
            tracing::debug!(%peer, %error, "connection refused");
            error.severity = sql::Severity::Fatal;
            Entry::Refused(channel, error)
        }
        Failure::Gone(_) => Entry::Nobody,
    }
}

pub(crate) fn malformed(_: Malformed) -> SqlError {
    protocol_violation("invalid startup packet layout: expected terminator as last byte")
}

pub(crate) fn protocol_violation(message: &str) -> SqlError {
    SqlError::fatal("08P01", message)
}

impl From<ReadFailure> for Failure {
    fn from(failure: ReadFailure) -> Failure {
        match failure {
            ReadFailure::Garbage(message) => protocol_violation(&message).into(),
            ReadFailure::Gone(error) => Failure::Gone(error),
        }
    }
}
