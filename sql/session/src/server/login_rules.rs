//! Applies `login_rules` to a client of either port, and keeps a change of them from locking every superuser out.

use super::Server;
use super::login::current_verifier;
use catalog::Catalog;
use catalog::snapshot::role_graph;
use login::{Client, Denial, Ldap, Method, OAuth, Policy, Role, Rule, Transport};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tls::CertificateDer;

/// A client, and the rule that covers it.
pub struct RuledLogin {
    pub rule: Arc<Rule>,
    /// The common name, if the rule asks for a certificate.
    pub certified: Option<String>,
    policy: Arc<Policy>,
    role: Role,
    transport: Transport,
}

impl Server {
    pub fn has_login_rules(&self) -> bool {
        !self.settings.current().text(login::RULES).is_empty()
    }

    pub fn asks_for_certificates(&self) -> bool {
        self.login_policy().is_ok_and(|policy| policy.asks_for_certificates())
    }

    /// From now on, a `local` rule counts as a way in.
    pub fn note_unix_socket(&self) {
        self.has_unix_socket.store(true, Ordering::Relaxed);
    }

    /// It is the same object until one of its settings changes.
    fn login_policy(&self) -> SqlResult<Arc<Policy>> {
        let mut policy = self.login_policy.lock();
        let settings = self.settings.current();
        if !policy.is_made_of(|name| settings.text(name)) {
            *policy = Arc::new(Policy::new(|name| settings.text(name))?);
        }
        Ok(policy.clone())
    }

    /// The name of the method that the rules ask of such a client now. `None` if there are no rules.
    ///
    /// # Errors
    /// The rules are invalid.
    pub(crate) fn login_method(
        &self,
        user: &str,
        database: &str,
        transport: Transport,
        catalog: &Catalog,
    ) -> SqlResult<Option<&'static str>> {
        let (policy, role) = (self.login_policy()?, describe(user, catalog));
        let rule = policy.rule_for(Client { role: &role, database, transport });
        Ok(policy.has_rules().then(|| match rule.map(|rule| &rule.method) {
            Some(Method::Reject) | None => "reject",
            Some(Method::Trust) => "trust",
            Some(Method::Password) => "password",
            Some(Method::Certificate) => "cert",
            Some(Method::Ldap(_)) => "ldap",
            Some(Method::OAuth(_)) => "oauth",
        }))
    }

    /// `None` if there are no rules. The caller goes on with the rule's method, which is never `Reject`.
    ///
    /// # Errors
    /// 28000 if no rule admits the client, or its certificate `chain` does not satisfy the rule.
    pub async fn login_rule(
        &self,
        user: &str,
        database: &str,
        transport: Transport,
        chain: &[CertificateDer<'_>],
    ) -> SqlResult<Option<RuledLogin>> {
        self.settings.for_login().await;
        let policy = self.login_policy()?;
        if !policy.has_rules() {
            return Ok(None);
        }
        let role = describe(user, &*self.catalog.for_login().await?);
        let refusal = |what: &str| {
            let host = transport
                .address()
                .map_or_else(|| "[local]".to_owned(), |address| address.to_canonical().to_string());
            let encryption =
                if matches!(transport, Transport::Tcp { is_tls: true, .. }) { "SSL" } else { "no" };
            SqlError::fatal(
                sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
                format!(
                    "{what} for host \"{host}\", user \"{user}\", database \"{database}\", {encryption} encryption"
                ),
            )
        };
        let rule = policy
            .rule_for(Client { role: &role, database, transport })
            .ok_or_else(|| refusal("no entry of login_rules"))?
            .clone();
        match rule.method {
            Method::Reject => return Err(refusal("login_rules rejects the connection")),
            Method::Ldap(_) | Method::OAuth(_) if !transport.is_private() => {
                return Err(refusal("TLS is required"));
            }
            _ => {}
        }
        let certified = policy.check_certificate(&rule, &role, chain);
        let mut login = RuledLogin { rule, certified: None, policy, role, transport };
        login.certified = certified.map_err(|denial| login.deny("certificate", denial))?;
        Ok(Some(login))
    }
}

impl RuledLogin {
    /// Returns the distinguished name.
    ///
    /// # Errors
    /// As [`Server::check_password`].
    pub async fn check_directory(
        &self,
        server: &Server,
        ldap: &Ldap,
        password: &str,
    ) -> SqlResult<String> {
        // A directory takes several spellings for one name, and each would be throttled on its own.
        let catalog = server.catalog.for_login().await?;
        let check = async {
            catalog.role_named(&self.role.name).filter(|role| role.login)?;
            ldap.check(&self.role.name, password)
                .await
                .map_err(|denial| self.deny("LDAP", denial))
                .ok()
        };
        server.check_password(&self.role.name, self.transport.address(), Box::pin(check)).await
    }

    /// Returns the bearer's identity.
    ///
    /// # Errors
    /// 28000.
    pub async fn check_token(&self, oauth: &OAuth, token: &str) -> SqlResult<String> {
        let map = |identity: String| {
            self.policy.check_identity(&self.rule, &self.role, &identity).map(|()| identity)
        };
        Box::pin(oauth.check(token))
            .await
            .and_then(map)
            .map_err(|denial| self.deny("OAuth bearer", denial))
    }

    /// Only the log gets the reason.
    fn deny(&self, method: &str, Denial(reason): Denial) -> SqlError {
        let user = &self.role.name;
        tracing::warn!(
            target: "sql::server::login_rules",
            user = format!("{user:.100}"),
            line = self.rule.line,
            reason,
            "{method} authentication failed"
        );
        SqlError::fatal(
            sqlstate::INVALID_AUTHORIZATION_SPECIFICATION,
            format!("{method} authentication failed for user \"{user}\""),
        )
    }
}

fn describe(user: &str, catalog: &Catalog) -> Role {
    let role = catalog.role_named(user);
    let groups = role
        .iter()
        .flat_map(|role| role_graph::member_roles(catalog, role.oid))
        .map(|oid| catalog.role_name(oid));
    Role {
        name: user.to_owned(),
        groups: groups.collect(),
        has_password: role.is_some_and(|role| current_verifier(role).is_some()),
    }
}

/// Checks the cluster settings `values` together.
///
/// # Errors
/// 22023.
pub(super) fn check_access(
    server: &Server,
    values: &BTreeMap<String, String>,
    catalog: &Catalog,
) -> SqlResult<()> {
    // Stored values come first, because the other nodes may not have this one's flags.
    let policy = Policy::new(|name| {
        values.get(name).map(String::as_str).or(server.settings.flag(name)).unwrap_or_default()
    })?;
    policy.check_references()?;
    let databases = Vec::from_iter(
        catalog.databases().filter(|own| own.allow_connections).map(|own| own.name.as_str()),
    );
    let mut superusers = catalog
        .roles()
        .filter(|role| role.superuser && role.login)
        .map(|role| describe(&role.name, catalog));
    if !policy.has_rules()
        || superusers.any(|role| {
            policy.can_admit(&role, &databases, server.has_unix_socket.load(Ordering::Relaxed))
        })
    {
        return Ok(());
    }
    Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "this change would lock every superuser out")
        .with_hint("Begin login_rules with a rule that admits a superuser over TLS. For scram-sha-256, that role needs a password."))
}
