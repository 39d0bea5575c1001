//! The messages by which a client proves its identity: SCRAM, a password in clear text for LDAP, or a bearer token.

use crate::channel::Channel;
use crate::config::Authentication;
use crate::failure::Failure;
use crate::listeners::Peer;
use crate::scram::{Exchange, Offer, ScramFailure};
use crate::startup::{Door, malformed, pgwire_message, protocol_violation};
use bytes::Bytes;
use frontend::Body;
use login::{Method, OAuth, Transport};
use pgwire::messages::startup::Authentication as Answer;
use sql::{ConnectParams, RuledLogin, SqlError, TlsInfo};
use sql_error::sqlstate;
use tls::CertificateDer;

const OAUTH_MECHANISM: &str = "OAUTHBEARER";

/// A client that wants to log in, as the login rules see it.
pub(crate) struct Applicant {
    pub peer: Peer,
    /// It uses TCP without TLS.
    pub is_in_clear: bool,
    pub tls: Option<TlsInfo>,
    pub end_point_hash: Option<Vec<u8>>,
    /// It has proved that it has the key of the first. Nothing else is checked yet.
    pub certificates: Vec<CertificateDer<'static>>,
    /// A proxy has let it in from another machine, so the default of trust does not cover it.
    pub needs_authentication: bool,
}

impl Applicant {
    pub fn on(channel: &Channel, peer: Peer) -> Self {
        Self {
            peer,
            is_in_clear: channel.is_tcp_in_clear(),
            tls: channel.tls_info(),
            end_point_hash: channel.end_point_hash().map(<[u8]>::to_vec),
            certificates: channel.client_certificates().to_vec(),
            needs_authentication: false,
        }
    }
}

impl Door {
    /// Adds to `params` what the client has proved.
    pub(crate) async fn authenticate(
        &self,
        channel: &mut Channel,
        params: &mut ConnectParams,
        applicant: &Applicant,
    ) -> Result<(), Failure> {
        params.tls.clone_from(&applicant.tls);
        let transport = applicant.peer.0.map_or(Transport::UnixSocket, |peer| Transport::Tcp {
            address: peer.ip(),
            is_tls: !applicant.is_in_clear,
        });
        let Some(login) = self
            .sql
            .login_rule(&params.user, &params.database, transport, &applicant.certificates)
            .await?
        else {
            if self.config.authentication == Authentication::Scram {
                params.system_user = Some(self.scram(channel, &params.user, applicant).await?);
            } else if applicant.needs_authentication {
                let message = "the proxy is reachable from other machines, and this cluster asks for no passwords";
                let error = SqlError::fatal(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, message);
                let hint =
                    "Start the nodes with --auth scram-sha-256, or the proxy with --insecure.";
                return Err(error.with_hint(hint).into());
            }
            return Ok(());
        };
        params.needs_role = true;
        if let Some(own) = params.tls.as_mut().filter(|_| login.certified.is_some()) {
            own.client = applicant.certificates.first().and_then(tls::description::identity);
        }
        params.system_user = match &login.rule.method {
            Method::Reject => {
                return Err(SqlError::internal("a rejected client was not refused").into());
            }
            Method::Trust => None,
            Method::Password => Some(self.scram(channel, &params.user, applicant).await?),
            Method::Certificate => login.certified.map(|name| format!("cert:CN={name}")),
            Method::Ldap(ldap) => {
                let response = ask(channel, &Answer::CleartextPassword).await?;
                let password = Body { rest: &response }.string().map_err(malformed)?;
                Some(format!("ldap:{}", login.check_directory(&self.sql, ldap, password).await?))
            }
            Method::OAuth(oauth) => {
                Some(format!("oauth:{}", bearer(channel, &login, oauth).await?))
            }
        };
        Ok(())
    }

    /// Returns the `system_user`.
    async fn scram(
        &self,
        channel: &mut Channel,
        user: &str,
        applicant: &Applicant,
    ) -> Result<String, Failure> {
        let (offer, peer) = (Offer::new(applicant.end_point_hash.as_deref()), applicant.peer);
        let response = ask(channel, &Answer::SASL(offer.mechanisms())).await?;
        let mut body = Body { rest: &response };
        let mechanism = body.string().map_err(malformed)?;
        let client_first = body.value().map_err(malformed)?.unwrap_or_default();
        if !offer.accepts(mechanism, client_first) {
            return Err(protocol_violation(
                "client selected an invalid SASL authentication mechanism",
            )
            .into());
        }
        let verifier = self.sql.scram_secret(user).await?;
        let garbled = |_| protocol_violation("malformed SCRAM message");
        let (server_first, exchange) =
            Exchange::begin(&offer, verifier.as_deref(), self.sql.mock_salt(user), client_first)
                .map_err(garbled)?;
        let client_final = ask(channel, &Answer::SASLContinue(Bytes::from(server_first))).await?;
        let mut failure = None;
        let check =
            async { exchange.finish(&client_final).map_err(|why| failure = Some(why)).ok() };
        let checked = self.sql.check_password(user, peer.0.map(|peer| peer.ip()), check).await;
        let server_final = match failure {
            Some(malformed @ ScramFailure::Malformed) => return Err(garbled(malformed).into()),
            Some(ScramFailure::WrongPassword) | None => checked?,
        };
        pgwire_message(&mut channel.out, &Answer::SASLFinal(Bytes::from(server_final)))?;
        Ok(format!("scram-sha-256:{user}"))
    }
}

/// RFC 7628. Returns the bearer's identity.
async fn bearer(
    channel: &mut Channel,
    login: &RuledLogin,
    oauth: &OAuth,
) -> Result<String, Failure> {
    let response = ask(channel, &Answer::SASL(vec![OAUTH_MECHANISM.to_owned()])).await?;
    let token =
        token_of(&response).ok_or_else(|| protocol_violation("malformed OAUTHBEARER message"))?;
    let checked = match token {
        "" => Err(SqlError::fatal(
            sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
            "an OAuth bearer token is required",
        )),
        _ => login.check_token(oauth, token).await,
    };
    if checked.is_err() {
        ask(channel, &Answer::SASLContinue(oauth.challenge().into())).await?;
    }
    Ok(checked?)
}

/// It is empty if the client only asks for the issuer.
fn token_of(response: &[u8]) -> Option<&str> {
    let mut body = Body { rest: response };
    body.string().ok().filter(|mechanism| *mechanism == OAUTH_MECHANISM)?;
    let mut parts = str::from_utf8(body.value().ok()??).ok()?.split('\x01');
    parts.next().filter(|header| ["n,,", "y,,"].contains(header))?;
    match parts.find_map(|part| part.strip_prefix("auth="))? {
        "" => Some(""),
        value => value
            .split_once(' ')
            .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))
            .map(|(_, token)| token.trim_start()),
    }
}

/// Sends a question of the authentication and waits for its answer.
async fn ask(channel: &mut Channel, question: &Answer) -> Result<Bytes, Failure> {
    pgwire_message(&mut channel.out, question)?;
    channel.flush().await?;
    let frame = channel.read_frame().await?;
    if frame.tag != b'p' {
        return Err(protocol_violation(&format!(
            "expected SASL response, got message type {}",
            frame.tag
        ))
        .into());
    }
    Ok(frame.body)
}
