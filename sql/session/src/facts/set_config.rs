//! `set_config` and the causal token.
//!
//! Some settings are more than a value: they move the session or its transaction. A function runs
//! beside the session and cannot do that itself, so it checks the value as SET does and leaves a
//! [`Request`], which the session carries out before its next statement.

use super::Session;
use super::facts::Facts;
use crate::server::Server;
use core_domain::{
    CausalToken, ConsistencyLevel, ReadWish, StatementMode, Timestamp, TokenError, TxnOptions,
};
use settings::registry::{at, position};
use settings::{Restriction, restricted};
use sql_base::{SqlError, SqlResult};
use std::sync::atomic::Ordering;
use std::time::Duration;

pub(super) enum Request {
    Token(CausalToken),
    /// The transaction is to be read-only from now on.
    ReadOnly,
}

impl Facts {
    /// Answers the new value; `None` resets.
    pub(super) fn set_config(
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
        self.core.authorize_setting(name, value, &self.catalog)?;
        match (position(name), value) {
            (Some(at::CAUSAL_TOKEN), Some(text)) => return self.set_token(text.trim()),
            (Some(at::CAUSAL_TOKEN), None) => return Err(token_is_not_reset()),
            (Some(at @ (at::TRANSACTION_ISOLATION | at::TRANSACTION_READ_ONLY)), Some(value)) => {
                let (_, value) = self.core.settings.lock().check(name, value)?;
                return self.set_mode(at, &value).map(|()| value);
            }
            (Some(at::SESSION_AUTHORIZATION), user) => {
                self.core.set_session_user(user, local, &self.catalog)?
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
        Err(SqlError::new("25001", refusal))
    }

    /// `transaction_isolation` or `transaction_read_only` of the running transaction.
    pub(super) fn mode(&self, setting: usize) -> String {
        let settings = self.core.settings.lock();
        match (setting, self.in_block) {
            (at::TRANSACTION_ISOLATION, _) => self.txn.options().isolation.as_str().to_owned(),
            (_, true) => settings.get(at::TRANSACTION_READ_ONLY).to_string(),
            (_, false) => settings.get(at::DEFAULT_READ_ONLY).to_string(),
        }
    }
}

/// What has been seen cannot be forgotten: monotonic reads.
pub(super) fn token_is_not_reset() -> SqlError {
    SqlError::new("55P02", "parameter \"causal_token\" cannot be reset")
}

impl Session {
    #[inline]
    pub fn client_encoding(&self) -> datum::Encoding {
        self.effective.client_encoding
    }

    /// `SET causal_token`: from now on nothing older than it is shown.
    pub(super) async fn accept_token(&mut self, text: &str) -> SqlResult<()> {
        if !text.trim().is_empty() {
            let token = self.server.open_token(text, self.effective.causal_timeout).await?;
            self.merge_token(token);
        }
        Ok(())
    }

    pub(super) fn carry_out_setting_requests(&mut self) {
        let requests = std::mem::take(&mut *self.core.setting_requests.lock());
        for request in requests {
            match request {
                Request::Token(token) => self.merge_token(token),
                Request::ReadOnly => self
                    .set_mode_setting(at::TRANSACTION_READ_ONLY, "on")
                    .expect("a transaction may always become read-only"),
            }
        }
    }

    fn merge_token(&mut self, token: CausalToken) {
        self.seen = self.seen.max(token.timestamp);
        token.dots.into_iter().for_each(|dot| self.note_dot(dot));
        self.publish_token();
    }
}

impl Server {
    /// # Errors
    /// 22023 unless this cluster has given the token out; 58030 if that is not known after `timeout`.
    async fn open_token(&self, text: &str, timeout: Duration) -> SqlResult<CausalToken> {
        let config = &self.config;
        let open = |now| CausalToken::open(text, &config.token_key, config.cluster, now);
        // The schema was read at a snapshot, too: after a restart that is all that is known.
        let newest_seen = self.newest_seen().max(self.catalog.last_change());
        let token = match open(newest_seen) {
            // Another node may have given it out: what replicas here have by now was no future by then. Else the oracle
            // is asked.
            Err(TokenError::FromTheFuture) => {
                match open(self.shown_here().await.unwrap_or_default()) {
                    Err(TokenError::FromTheFuture) => open(self.await_oracle(timeout).await?),
                    answer => answer,
                }
            }
            answer => answer,
        };
        token.map_err(|error| {
            SqlError::new("22023", format!("invalid value for parameter \"causal_token\": {error}"))
        })
    }

    /// Up to where an eventual session of this node would see now.
    async fn shown_here(&self) -> SqlResult<Timestamp> {
        let options = TxnOptions { read_only: true, ..TxnOptions::default() };
        let txn = self.kv.begin(options).await?;
        let wish = ReadWish { level: ConsistencyLevel::Eventual, ..ReadWish::default() };
        Ok(txn.begin_statement(StatementMode::Read(&wish, &[])).await?)
    }
}
