//! The viewer of the dashboard: a SQL role, with the privileges that it has in SQL.

use crate::error::{SqlError, SqlResult};
use crate::server::Server;
use crate::settings::Actor;
use catalog::Rights;
use std::net::IpAddr;

/// Proof that a client knew a role's password. It is void once the password changes, or the role may not log in.
#[derive(Clone)]
pub struct Credential {
    user: String,
    verifier: String,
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

impl Server {
    /// Checks a password, with the same throttling and audit events as on the SQL port.
    ///
    /// # Errors
    /// 28P01; the catalog cannot be read.
    pub async fn console_login(
        &self,
        user: &str,
        password: &str,
        address: IpAddr,
    ) -> SqlResult<Credential> {
        let checked = self.check_plain_password(user, password, address).await;
        let failure = checked.as_ref().err().map(|error| error.message.as_str());
        self.audit_login(user, &format!("{address} over HTTP"), failure);
        Ok(Credential { user: user.to_owned(), verifier: checked? })
    }

    /// # Errors
    /// 28000 if the credential is void; the catalog cannot be read.
    pub async fn console_viewer(&self, credential: &Credential) -> SqlResult<Viewer> {
        let void = || SqlError::new("28000", "the login has expired");
        if self.scram_secret(&credential.user).await?.as_ref() != Some(&credential.verifier) {
            return Err(void());
        }
        let catalog = self.catalog.current().await?;
        let role = catalog.role_named(&credential.user).ok_or_else(void)?;
        let is_enforced = self.settings.for_login().await.text("privileges") == "enforced";
        let actor = Actor { role: role.oid, is_enforced };
        Ok(Viewer {
            user: Some(role.name.clone()),
            is_superuser: role.superuser,
            actor,
            rights: actor.rights(0, &catalog),
        })
    }
}
