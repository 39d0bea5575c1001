//! The three reasons for which a proxy connects: a client's login, a session that moves here, and pings.

use super::permits::Desk;
use super::reports::Escort;
use crate::authentication::Applicant;
use crate::channel::{Channel, Frame};
use crate::connection::Connection;
use crate::encoding::convert_texts;
use crate::failure::Failure;
use crate::listeners::Peer;
use crate::proxy_protocol::{
    self, Client, EXPORTER_LABEL, INSTRUCTION_TAG, Instruction, MOVE_TAG, Move, Report, Start,
    unexpected,
};
use crate::startup::{Door, Opened};
use frontend::Message;
use hmac::Mac as _;
use sql::{Reopened, Sealed, Sequel, SqlError, TransactionStatus, lost_transaction};
use sql_error::sqlstate;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

impl Door {
    /// # Errors
    /// 55000 during an upgrade, 0A000 on an edge node.
    pub(crate) fn require_proxy_support(&self) -> Result<(), SqlError> {
        self.sql.require_centre("a connection through the proxy").map_err(|mut error| {
            error.severity = sql::Severity::Fatal;
            error
        })?;
        let refuse = |not_yet: core_domain::version::NotYet| {
            SqlError::fatal(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, not_yet.to_string())
        };
        self.sql.require_proxy_support().map_err(refuse)
    }

    /// The client as the login rules are to see it.
    ///
    /// # Errors
    /// 28000 for a wrong `proof`.
    pub(crate) fn applicant_behind_proxy(
        &self,
        channel: &Channel,
        peer: Peer,
        client: Client,
        proof: Option<[u8; 32]>,
    ) -> Result<Applicant, SqlError> {
        let Some(proof) = proof else {
            return Ok(unvouched(Applicant::on(channel, peer), &client));
        };
        let is_proved = channel.keying_material(EXPORTER_LABEL).is_some_and(|binding| {
            let mut keys = self.config.proxy_keys.iter();
            keys.any(|key| client.proof(key, &binding).verify_slice(&proof).is_ok())
        });
        if !is_proved {
            let message = "this node does not know the proxy's key";
            return Err(SqlError::fatal(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, message)
                .with_hint("Start the nodes with the proxy's --proxy-key-file."));
        }
        let Client { address, tls, needs_authentication } = client;
        let certificates = tls.iter().flat_map(|tls| &tls.certificates);
        Ok(Applicant {
            peer: Peer(Some(address)),
            is_in_clear: tls.is_none(),
            certificates: certificates.map(|certificate| certificate.to_vec().into()).collect(),
            end_point_hash: tls.as_ref().and_then(|tls| tls.end_point_hash.clone()),
            tls: tls.map(|tls| sql::TlsInfo { client: None, ..tls.info }),
            needs_authentication,
        })
    }

    pub(crate) async fn resume(
        &self,
        channel: &mut Channel,
        ticket: &Sealed,
        token: &str,
        point: Option<&Sealed>,
    ) -> Result<Opened, Failure> {
        let desk = Arc::<Desk>::default();
        let mut reopened = self.sql.reopen(ticket, desk.clone()).await?;
        let has_committed = reopened.resolve_commit(token, point).await?;
        let mut token = channel.out.blank();
        for (name, value) in
            reopened.session.parameters().iter().filter(|(name, _)| name == "causal_token")
        {
            token.parameter_status(name, value);
        }
        Report::Resolved { has_committed, token: token.bytes.into() }.write(&mut channel.out.bytes);
        channel.flush().await?;
        channel.authenticated(self.config.message_bytes_max);
        let frame = channel.read_frame().await?;
        if frame.tag != MOVE_TAG {
            return Err(unexpected().into());
        }
        let Move { arrival, position, unnamed, start } = proxy_protocol::decode(&frame.body)?;
        let is_lost = matches!(arrival.transaction, Sequel::Lost { .. });
        reopened.restore(&arrival).await?;
        let mut statement = None;
        if let Some(mut parse) = unnamed.map(|body| Frame { tag: b'P', body, refusal: None })
            && convert_texts(&mut parse, reopened.session.client_encoding()).is_ok()
            && let Ok(Message::Parse { sql, types, .. }) = frontend::decode(parse.tag, &parse.body)
        {
            // It may have failed on the last node too.
            statement = reopened.session.prepare(sql, &Vec::from_iter(types.iter())).await.ok();
        }
        reopened.arrive(arrival).await?;
        let Reopened { session, login, .. } = reopened;
        let (key, ticket) = (session.backend_key(), session.ticket(&login));
        channel.out.encoding = session.client_encoding();
        Report::Resumed { key, ticket }.write(&mut channel.out.bytes);
        // The client may have been told of settings that the lost transaction had changed.
        for (name, value) in session.parameters().iter().filter(|_| is_lost) {
            channel.out.parameter_status(name, value);
        }
        channel.serve_proxy(desk, position);
        let escort = Some(Escort::new(login, Some(start)));
        Ok(Opened { session: Box::new(session), escort, unnamed: statement })
    }

    /// Ends when the proxy leaves.
    pub(crate) async fn answer_pings(&self, channel: &mut Channel) -> Result<(), Failure> {
        loop {
            let frame = channel.read_frame().await?;
            let (INSTRUCTION_TAG, Instruction::Ping { pass }) =
                (frame.tag, proxy_protocol::decode(&frame.body)?)
            else {
                return Err(unexpected().into());
            };
            let (node, is_ready) = (self.sql.config.node.0, self.sql.reaches_oracle().await);
            let addresses = pass.and_then(|pass| self.sql.sql_addresses(&pass));
            Report::Pong { node, is_ready, addresses }.write(&mut channel.out.bytes);
            channel.flush().await?;
        }
    }
}

/// Any program can claim to be a proxy. So its word can only take away from what its own connection would be granted.
fn unvouched(proxy: Applicant, client: &Client) -> Applicant {
    let is_remote = !client.address.ip().to_canonical().is_loopback();
    let seems_local = proxy.peer.0.is_none_or(|peer| peer.ip().to_canonical().is_loopback());
    let anywhere = Peer(Some(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0))));
    let is_exposed = is_remote && client.tls.is_none();
    Applicant {
        peer: if is_remote && seems_local { anywhere } else { proxy.peer },
        is_in_clear: proxy.is_in_clear || is_exposed,
        tls: proxy.tls.filter(|_| !is_exposed),
        end_point_hash: None,
        certificates: Vec::new(),
        needs_authentication: client.needs_authentication,
    }
}

impl Connection {
    /// The first words of a session. One that has moved here owes its client no ReadyForQuery, unless its request fails.
    pub(crate) async fn begin(&mut self) -> Result<(), Failure> {
        let Some(start) = self.escort.as_ref().and_then(|escort| escort.start) else {
            return self.ready().await;
        };
        self.extended.in_pipeline =
            start != Start::Waiting && self.session.status() == TransactionStatus::Idle;
        if let Start::Failing { is_complete } = start {
            self.send_error(lost_transaction());
            self.extended.skipping = !is_complete;
            if is_complete {
                return self.ready().await;
            }
        }
        self.flush_idle(None).await
    }
}
