//! The isolation level and access mode of a transaction, and the settings that show them.

use super::transaction::{Block, Transaction};
use crate::session_core::SessionCore;
use settings::isolation_level;
use settings::registry::at;
use sql_error::{SqlError, SqlResult, sqlstate};
use syntax::options::TxnModes;

impl Transaction {
    pub(crate) fn modes(&self, core: &SessionCore) -> TxnModes {
        let deferrable = &**core.settings.lock().get(at::TRANSACTION_DEFERRABLE) == "on";
        TxnModes {
            isolation: Some(self.isolation),
            read_only: Some(self.read_only),
            deferrable: Some(deferrable),
            is_start: false,
        }
    }

    /// What `SHOW transaction_isolation` answers.
    pub(crate) fn publish_modes(&self, core: &SessionCore) {
        let mut settings = core.settings.lock();
        settings.publish(at::TRANSACTION_ISOLATION, self.isolation.as_str());
        let read_only = if self.read_only { "on" } else { "off" };
        settings.publish(at::TRANSACTION_READ_ONLY, read_only);
    }

    pub(crate) fn set_modes(&mut self, core: &SessionCore, modes: &TxnModes) -> SqlResult<()> {
        if let Some(isolation) = modes.isolation
            && isolation != self.isolation
        {
            let has_begun = self.snapshot_catalog.is_some() || self.kv.is_some();
            let message = match (has_begun, self.savepoints.len()) {
                (true, _) => "SET TRANSACTION ISOLATION LEVEL must be called before any query",
                (_, 1..) => {
                    "SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction"
                }
                _ => "",
            };
            if !message.is_empty() {
                return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message));
            }
            self.isolation = isolation;
        }
        if let Some(read_only) = modes.read_only {
            let read_only = read_only || core.effective().is_standby;
            let too_late = self.snapshot_catalog.is_some()
                || self.as_of.is_some()
                || self.kv.as_ref().is_some_and(|kv| kv.options().read_only);
            let is_within = self.savepoints.last().is_some_and(|outer| outer.read_only);
            if self.read_only && !read_only && (too_late || is_within) {
                let message = match is_within {
                    true => "cannot set transaction read-write mode inside a read-only transaction",
                    false => "transaction read-write mode must be set before any query",
                };
                return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message));
            }
            self.read_only = read_only;
        }
        if let Some(deferrable) = modes.deferrable {
            if self.snapshot_catalog.is_some() {
                return Err(SqlError::new(
                    sqlstate::ACTIVE_SQL_TRANSACTION,
                    "SET TRANSACTION [NOT] DEFERRABLE must be called before any query",
                ));
            }
            // Every snapshot here is safe at once: there is nothing to wait for.
            let value = if deferrable { "on" } else { "off" };
            core.settings.lock().publish(at::TRANSACTION_DEFERRABLE, value);
        }
        self.publish_modes(core);
        Ok(())
    }

    /// `SET transaction_isolation = ...`.
    pub(crate) fn set_mode_setting(
        &mut self,
        core: &SessionCore,
        at: usize,
        value: &str,
    ) -> SqlResult<()> {
        let mut modes = TxnModes::default();
        match at {
            at::TRANSACTION_ISOLATION => modes.isolation = Some(isolation_level(value)),
            _ => modes.read_only = Some(value == "on"),
        }
        if self.block == Block::None { Ok(()) } else { self.set_modes(core, &modes) }
    }
}
