//! `set_config` and the causal token.
//!
//! Some settings are more than a value: they move the session or its transaction. A function runs
//! beside the session and cannot do that itself, so it checks the value as SET does and leaves a
//! [`Request`], which the session carries out before its next statement.

use super::Facts;
use crate::session_core::Request;
use settings::registry::{at, position};
use settings::{Restriction, restricted};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::atomic::Ordering;

impl Facts {
    /// Answers the new value; `None` resets.
    pub(crate) fn set_config(
        &self,
        name: &str,
        value: Option<&str>,
        local: bool,
    ) -> SqlResult<String> {
        // No routine is around the call, whose return would undo the change.
        if self.delegate().is_some_and(|own| own.restriction != Restriction::None)
            && self.actor().is_enforced
        {
            return restricted(&format!("set parameter \"{name}\""));
        }
        self.core.authorize_setting(name, value, &self.scope.catalog)?;
        match (position(name), value) {
            (Some(at::CAUSAL_TOKEN), Some(text)) => return self.set_token(text.trim()),
            (Some(at::CAUSAL_TOKEN), None) => return Err(token_is_not_reset()),
            (Some(at @ (at::TRANSACTION_ISOLATION | at::TRANSACTION_READ_ONLY)), Some(value)) => {
                let (_, value) = self.core.settings.lock().check(name, value)?;
                return self.set_mode(at, &value).map(|()| value);
            }
            (Some(at::SESSION_AUTHORIZATION), user) => {
                self.core.set_session_user(user, local, &self.scope.catalog)?
            }
            (_, Some(value)) => self.core.set(name, value, local)?,
            (_, None) => {
                let in_transaction = self.core.in_transaction.load(Ordering::Acquire);
                self.core.settings.lock().reset(name, local, local || in_transaction)?;
            }
        }
        self.core.settings.lock().show(name)
    }

    fn set_token(&self, text: &str) -> SqlResult<String> {
        if !text.is_empty() {
            let timeout = self.core.effective().causal_timeout;
            let token = self.wait_for(self.server.open_token(text, timeout))?;
            // At once: the rows of this statement may be fetched after it has returned.
            self.core.saw_beside(token.timestamp);
            self.core.setting_requests.lock().push(Request::Token(token));
        }
        Ok(text.to_owned())
    }

    /// The call itself is a query, so the only change still possible is to become read-only.
    fn set_mode(&self, setting: usize, value: &str) -> SqlResult<()> {
        let refusal = match (setting, value) {
            _ if value == self.mode(setting) => return Ok(()),
            (at::TRANSACTION_ISOLATION, _) => {
                "SET TRANSACTION ISOLATION LEVEL must be called before any query"
            }
            (_, "off") => "transaction read-write mode must be set before any query",
            _ => {
                self.core.setting_requests.lock().push(Request::ReadOnly);
                return Ok(());
            }
        };
        Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, refusal))
    }

    /// `transaction_isolation` or `transaction_read_only` of the running transaction.
    pub(crate) fn mode(&self, setting: usize) -> String {
        let settings = self.core.settings.lock();
        match (setting, self.in_block) {
            (at::TRANSACTION_ISOLATION, _) => self.txn.options().isolation.as_str().to_owned(),
            (_, true) => settings.get(at::TRANSACTION_READ_ONLY).to_string(),
            (_, false) if settings.effective().is_standby => "on".to_owned(),
            (_, false) => settings.get(at::DEFAULT_READ_ONLY).to_string(),
        }
    }
}

/// What has been seen cannot be forgotten: monotonic reads.
pub(crate) fn token_is_not_reset() -> SqlError {
    SqlError::new(sqlstate::CANT_CHANGE_RUNTIME_PARAM, "parameter \"causal_token\" cannot be reset")
}
