//! The viewer of the dashboard: a SQL role, with the privileges that it has in SQL.

use catalog::Rights;
use login::{Method, Rule, Transport};
use session::Server;
use settings::Actor;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::net::IpAddr;
use std::sync::Arc;

/// Login rules take a client of the HTTP port for one of this database.
const DATABASE: &str = "shanghai";

/// What a client has proved. It is void once the role may not log in, or the client's rule asks for something else.
#[derive(Clone)]
pub struct Credential {
    user: String,
    proof: Proof,
}

#[derive(Clone)]
enum Proof {
    /// The verifier. It holds until the password changes.
    Password(String),
    /// The directory of this rule has accepted a password. It holds until the rules change.
    Directory(Arc<Rule>),
    Token(String),
}

/// It holds for one request.
#[derive(Clone)]
pub struct Viewer {
    /// `None` where the node asks for no login.
    user: Option<String>,
    is_superuser: bool,
    pub(super) actor: Actor,
    pub(crate) rights: Rights,
}

impl Viewer {
    /// For a node with trust authentication, whose local clients could log in as any role.
    pub fn trusted() -> Self {
        Self {
            user: None,
            is_superuser: true,
            actor: Actor::default(),
            rights: Rights::unrestricted(0),
        }
    }

    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    pub fn is_superuser(&self) -> bool {
        self.is_superuser
    }

    /// How events and the log name it.
    pub fn name(&self) -> String {
        self.user.as_ref().map_or_else(
            || "the dashboard".to_owned(),
            |user| format!("role \"{user}\" on the dashboard"),
        )
    }
}

/// Checks a password or a token, with the same rules, throttling and audit events as on the SQL port.
///
/// # Errors
/// 28P01, 28000; the catalog cannot be read.
pub async fn log_in(
    server: &Server,
    user: &str,
    secret: &str,
    address: IpAddr,
    is_tls: bool,
) -> SqlResult<Credential> {
    let checked = prove(server, user, secret, address, is_tls).await;
    let failure = checked.as_ref().err().map(|error| error.message.as_str());
    server.audit_login(user, &format!("{address} over HTTP"), failure);
    Ok(Credential { user: user.to_owned(), proof: checked? })
}

async fn prove(
    server: &Server,
    user: &str,
    secret: &str,
    address: IpAddr,
    is_tls: bool,
) -> SqlResult<Proof> {
    let login = server.login_rule(user, DATABASE, Transport::Tcp { address, is_tls }, &[]).await?;
    match login.as_ref().map(|login| (login, &login.rule.method)) {
        Some((login, Method::Ldap(ldap))) => login
            .check_directory(server, ldap, secret)
            .await
            .map(|_| Proof::Directory(login.rule.clone())),
        Some((login, Method::OAuth(oauth))) => {
            login.check_token(oauth, secret).await.map(|_| Proof::Token(secret.to_owned()))
        }
        // Also under trust, because any web page can make a browser send requests from a trusted address.
        _ => server.check_plain_password(user, secret, address).await.map(Proof::Password),
    }
}

async fn still_holds(
    server: &Server,
    Credential { user, proof }: &Credential,
    transport: Transport,
) -> SqlResult<bool> {
    let login = server.login_rule(user, DATABASE, transport, &[]).await?;
    Ok(match (proof, login.as_ref().map(|login| (login, &login.rule.method))) {
        (Proof::Password(verifier), None | Some((_, Method::Password | Method::Trust))) => {
            server.scram_secret(user).await?.as_ref() == Some(verifier)
        }
        (Proof::Directory(rule), Some((login, _))) => Arc::ptr_eq(rule, &login.rule),
        (Proof::Token(token), Some((login, Method::OAuth(oauth)))) => {
            login.check_token(oauth, token).await.is_ok()
        }
        _ => false,
    })
}

/// # Errors
/// 28000 if the credential is void; the catalog cannot be read.
pub async fn viewer(
    server: &Server,
    credential: &Credential,
    address: IpAddr,
    is_tls: bool,
) -> SqlResult<Viewer> {
    let void =
        || SqlError::new(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, "the login has expired");
    if !still_holds(server, credential, Transport::Tcp { address, is_tls }).await? {
        return Err(void());
    }
    let catalog = server.catalog.current().await?;
    let role = catalog.role_named(&credential.user).filter(|role| role.login).ok_or_else(void)?;
    let is_enforced = server.settings.for_login().await.text("privileges") == "enforced";
    let actor = Actor { role: role.oid, is_enforced };
    Ok(Viewer {
        user: Some(role.name.clone()),
        is_superuser: role.superuser,
        actor,
        rights: actor.rights(0, &catalog),
    })
}
