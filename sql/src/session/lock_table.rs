//! LOCK TABLE: held as every statement holds its own tables (table_locks.rs).
//!
//! That reaches no other node. So modes that statements do not take themselves are refused unless this node is the
//! only one, which it then stays until the transaction ends.

use super::Session;
use super::transaction::Block;
use crate::error::{SqlError, SqlResult};
use crate::exec::outcome::Outcome;
use crate::session::prepared::VersionedPlan;
use planner::TableLockMode;

impl Session {
    /// It begins no statement: a snapshot that is taken afterwards has what was waited for.
    ///
    /// # Errors
    /// 25P01 outside a transaction block; 0A000 on several nodes; 55P03, and what else ends a wait.
    pub(super) async fn lock_tables(
        &mut self,
        tables: &[u32],
        mode: TableLockMode,
        nowait: bool,
        plan: &VersionedPlan,
    ) -> SqlResult<Outcome> {
        if self.txn.block == Block::None {
            let message = "LOCK TABLE can only be used in transaction blocks";
            return Err(SqlError::new("25P01", message));
        }
        self.txn.has_locked_tables = true;
        let kv = self.open_transaction(plan).await?;
        if mode > TableLockMode::RowExclusive && !kv.is_alone().await? {
            let what = "LOCK TABLE in this mode in a cluster of several nodes";
            let hint = "Use pg_advisory_xact_lock() for a cluster-wide lock.";
            return Err(SqlError::unsupported(what).with_hint(hint));
        }
        self.go_by(kv.id());
        let (core, server, limits) = (self.core.clone(), self.server.clone(), self.limits());
        for table in tables {
            let guards = self.txn.guards(&server, kv.id().0);
            if !nowait {
                guards.hold(*table, mode, &core, limits).await?;
            } else if !guards.hold_now(*table, mode) {
                let name = plan.catalog.table(*table).map(|table| table.name.as_str());
                let name = name.unwrap_or_default();
                let message = format!("could not obtain lock on relation \"{name}\"");
                return Err(SqlError::new("55P03", message));
            }
        }
        // It may have been waited for whoever dropped one.
        let now = self.catalog().await?;
        let mut known = tables.iter().filter_map(|oid| plan.catalog.table(*oid));
        if let Some(table) = known.find(|table| now.table(table.oid).is_none()) {
            let message = format!("relation \"{}\" does not exist", table.name);
            return Err(SqlError::new("42P01", message));
        }
        Ok(Outcome::Complete { tag: plan.planned.tag.0.to_owned() })
    }
}
