//! The table locks that a transaction's online schema changes have put off. `transaction/settle.rs` takes them.

use super::transaction::Transaction;
use ddl::Backlog;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use syntax::locks::TableLockMode;
use system_tables::ChangeProgress;

/// A savepoint keeps an earlier state.
#[derive(Clone, Default)]
pub(crate) struct DeferredLocks {
    /// Meanwhile the transaction holds each table in SHARE UPDATE EXCLUSIVE mode.
    pub locks: BTreeSet<(u32, TableLockMode)>,
    /// The shortest `lock_timeout` of the statements that have put them off.
    pub lock_timeout: Option<Duration>,
    pub backlog: Backlog,
    /// A statement or a round works on rows. Only a routine that it calls can see this.
    pub is_working: bool,
    /// Of the last step.
    pub progress: Option<ChangeProgress>,
}

impl Transaction {
    /// The transaction's other statements cannot lock the tables of `deferred` from now on.
    pub(crate) fn set_deferred_locks(&mut self, deferred: Option<Arc<DeferredLocks>>) {
        if let Some(guards) = &mut self.guards {
            let pending = deferred.iter().filter(|own| !own.locks.is_empty());
            guards.set_unsettled(pending.flat_map(|own| {
                own.locks.iter().map(|(table, _)| *table).chain(own.backlog.tables())
            }));
        }
        self.deferred_locks = deferred;
    }

    pub(crate) fn edit_deferred_locks(&mut self, edit: impl FnOnce(&mut DeferredLocks)) {
        let mut deferred = self.deferred_locks.take().unwrap_or_default();
        edit(Arc::make_mut(&mut deferred));
        self.set_deferred_locks(Some(deferred));
    }

    /// Whether a statement that uses `table` must settle first.
    pub(crate) fn is_unsettled(&self, table: u32) -> bool {
        self.guards.as_ref().is_some_and(|guards| guards.is_unsettled(table))
    }
}
