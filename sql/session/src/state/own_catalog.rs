//! The catalog of a transaction that has changed the schema. It follows what other transactions commit, until its own COMMIT.

use super::Session;
use super::transaction::Transaction;
use catalog::Catalog;
use core_domain::WaitPolicy;
use parking_lot::Mutex;
use schema_changes::private::PrivateCatalog;
use sql_base::records;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

/// One state of a transaction's changes. A savepoint keeps an earlier one.
pub struct OwnCatalog {
    state: Mutex<State>,
}

struct State {
    /// On the newest committed catalog that the changes are known to fit.
    private: PrivateCatalog,
    /// Why they do not fit a later one. That takes a lost lock, or a rise of the cluster version.
    conflict: Option<SqlError>,
}

impl OwnCatalog {
    pub fn new(private: PrivateCatalog) -> Arc<Self> {
        Arc::new(Self { state: Mutex::new(State { private, conflict: None }) })
    }

    /// `committed` with the changes. After a conflict it is an older catalog, so that ROLLBACK can still be planned.
    pub fn on(&self, committed: &Arc<Catalog>) -> Arc<Catalog> {
        let mut state = self.state.lock();
        if state.conflict.is_none() && state.private.committed().version() < committed.version() {
            match state.private.rebased(committed) {
                Ok(rebased) => state.private = rebased,
                Err(error) => state.conflict.insert(error).retryable = true,
            }
        }
        state.private.catalog().clone()
    }

    /// # Errors
    /// 40001 if the changes conflict with a committed one.
    pub fn check(&self) -> SqlResult<()> {
        self.state.lock().conflict.clone().map_or(Ok(()), Err)
    }

    fn private_on(&self, committed: &Arc<Catalog>) -> SqlResult<PrivateCatalog> {
        self.on(committed);
        self.check().map(|()| self.state.lock().private.clone())
    }
}

impl Session {
    /// Just before the commit: writes the transaction's changes as the next version of the catalog, and returns that.
    ///
    /// # Errors
    /// 40001 if they conflict with a committed change; what ends a lock wait.
    pub(crate) async fn write_catalog(&self) -> SqlResult<Option<Arc<Catalog>>> {
        let (Some(own), Some(kv)) = (&self.txn.catalog, &self.txn.kv) else { return Ok(None) };
        let locked = async {
            if kv.summary().has_writes {
                // A range without a leader must not hold up the schema changes of other transactions.
                kv.reach_leaders().await?;
            }
            self.server.lock_catalog(&**kv, WaitPolicy::Wait(None)).await
        };
        let newest = tokio::select! {
            biased;
            newest = locked => newest?,
            error = self.core.limit_reached(self.limits()) => return Err(error),
        };
        let commit = own.private_on(&newest)?.commit()?;
        records::write(&**kv, commit.writes)?;
        records::write(&**kv, self.txn.at_commit.former_storage.clone())?;
        ddl::undo::record_commit(&**kv, (&newest, &commit.catalog), &self.txn.at_commit.losses)
            .await?;
        Ok(Some(commit.catalog))
    }

    /// The catalog that statements of this session see now.
    pub async fn catalog(&self) -> SqlResult<Arc<Catalog>> {
        self.with_temporary(self.txn.with_own_changes(self.server.catalog.current().await?))
    }

    /// The catalog for a check outside a snapshot. The cached one may lack a REVOKE of another node.
    pub async fn catalog_for_checks(&self) -> SqlResult<Arc<Catalog>> {
        match self.effective.identity.actor.is_enforced {
            true => self
                .with_temporary(self.txn.with_own_changes(self.server.catalog.for_login().await?)),
            false => self.catalog().await,
        }
    }
}

impl Transaction {
    /// `committed` with the transaction's changes, and without temporary objects.
    pub(crate) fn with_own_changes(&self, committed: Arc<Catalog>) -> Arc<Catalog> {
        match &self.catalog {
            Some(own) => own.on(&committed),
            None => committed,
        }
    }

    /// The same for a statement that goes on to change it.
    ///
    /// # Errors
    /// 40001 if the changes so far conflict with a committed one.
    pub(crate) fn private_catalog(&self, committed: Arc<Catalog>) -> SqlResult<PrivateCatalog> {
        match &self.catalog {
            Some(own) => own.private_on(&committed),
            None => Ok(PrivateCatalog::new(committed)),
        }
    }
}
