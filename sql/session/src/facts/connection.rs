//! What functions learn about the connection and its transaction.

use super::{Facts, block_on};
use crate::session_core::identity::role_name;
use core_domain::{TxnId, TxnStatus};
use expr::session_facts::{ConnectionInfo, TransactionInfo};
use sql_error::SqlError;

impl ConnectionInfo for Facts {
    fn current_user(&self) -> String {
        let identity = &self.core.effective().identity;
        role_name(self.actor(), &identity.user, &self.scope.catalog).to_owned()
    }

    fn session_user(&self) -> String {
        let identity = &self.core.effective().identity;
        role_name(identity.session_actor, &identity.session_user, &self.scope.catalog).to_owned()
    }

    fn system_user(&self) -> Option<String> {
        self.core.system_user.clone()
    }

    fn current_database(&self) -> String {
        self.core.database.clone()
    }

    fn version(&self) -> String {
        settings::version::text(self.core.effective().types.version)
    }

    fn backend_pid(&self) -> i32 {
        self.core.pid
    }

    fn postmaster_start_time(&self) -> i64 {
        self.server.started_at
    }

    fn is_in_recovery(&self) -> bool {
        self.server.read_only.is_closed()
    }

    fn client_address(&self) -> Option<String> {
        self.core.peer.map(|peer| peer.ip().to_string())
    }

    fn client_port(&self) -> Option<i32> {
        self.core.peer.map(|peer| i32::from(peer.port()))
    }

    fn server_address(&self) -> Option<std::net::SocketAddr> {
        let nodes = self.server.config.cluster_view.nodes();
        nodes.iter().find(|node| node.is_local)?.sql_address.parse().ok()
    }

    fn current_query(&self) -> Option<String> {
        Some(self.core.activity.lock().query.to_string())
    }
}

impl TransactionInfo for Facts {
    fn row_commit_timestamp(&self, table: u32, tid: &[u8], xmin: u32) -> expr::Result<Option<i64>> {
        Ok(self.commit_timestamp(table, tid, xmin)?.map(|at| at.0 as i64))
    }

    fn transaction_id(&self) -> expr::Result<i64> {
        let id = self.wait_for(async { Ok(self.txn.assign_id().await?) })?.0;
        self.core.assigned_id.store(id, std::sync::atomic::Ordering::Relaxed);
        Ok(id as i64)
    }

    fn transaction_id_if_assigned(&self) -> Option<i64> {
        self.txn.summary().has_writes.then(|| self.txn.id().0 as i64)
    }

    fn transaction_status(&self, id: i64) -> expr::Result<Option<String>> {
        if id <= 0 {
            return Ok(None);
        }
        if self.txn.id().0 == id as u64 {
            return Ok(Some("in progress".to_owned()));
        }
        // One that has done nothing yet is known to its session alone. A session also shows one that it is committing.
        let locks = block_on(self.seen.locks.get(&self.server, &self.core))?;
        let has_session = locks.sessions().iter().any(|session| session.txn == id as u64);
        let status = async { Ok(self.server.kv.txn_status(TxnId(id as u64)).await?) };
        let word = match self.wait_for(status)? {
            TxnStatus::InProgress => Some("in progress"),
            TxnStatus::Committed(_) => Some("committed"),
            TxnStatus::RolledBack => Some("aborted"),
            TxnStatus::Unknown => has_session.then_some("in progress"),
        };
        Ok(word.map(str::to_owned))
    }

    fn export_snapshot(&self) -> expr::Result<String> {
        let snapshot = self
            .snapshot
            .ok_or_else(|| SqlError::not_supported("pg_export_snapshot() in this statement"))?;
        self.core.has_exported_snapshot.store(true, std::sync::atomic::Ordering::Relaxed);
        Ok(snapshot.0.to_string())
    }
}
