//! LOCK TABLE: held as every statement holds its own tables (table_locks.rs).
//!
//! Other nodes keep a strong lock as a lease, so the commit checks that it was upheld: it asks them, and
//! has the store validate that no other transaction has written the table since.
//!
//! Before the cluster version allows such locks, strong modes are refused unless this node is the only one,
//! which it then stays until the transaction ends.

use super::Session;
use super::transaction::Block;
use crate::error::{SqlError, SqlResult};
use crate::exec::outcome::Outcome;
use crate::session::prepared::VersionedPlan;
use catalog::table::ROWS_INDEX;
use catalog::temporary::is_temporary;
use core_domain::{ConsistencyLevel, Key, ReadSpan, ReplicationMode, Span, Timestamp};
use planner::TableLockMode;

impl Session {
    /// It begins no statement: a snapshot that is taken afterwards has what was waited for.
    ///
    /// # Errors
    /// 25P01 outside a transaction block; 0A000 on several nodes of an earlier cluster version; 55P03, and
    /// what else ends a wait.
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
        let (core, server, limits) = (self.core.clone(), self.server.clone(), self.limits());
        let is_cluster_wide = server.has_cluster_table_locks();
        if mode.is_strong() && !is_cluster_wide && !kv.is_alone().await? {
            let what = "LOCK TABLE in this mode in a cluster of several nodes";
            let hint = "Finish the upgrade of the cluster, or use pg_advisory_xact_lock().";
            return Err(SqlError::unsupported(what).with_hint(hint));
        }
        if mode.is_strong() && self.txn.replication == Some(ReplicationMode::Provisional) {
            let what = "LOCK TABLE in this mode in a transaction whose writes are provisional";
            return Err(SqlError::unsupported(what));
        }
        if mode.keeps_writers_out() && !self.dots.is_empty() {
            // They could not be merged while the table is locked.
            self.await_own_hints().await?;
        }
        self.go_by(kv.id());
        for table in tables {
            let guards = self.txn.guards(&server, kv.id().0);
            if !nowait {
                guards.hold(*table, mode, &core, limits).await?;
            } else if !guards.try_hold(*table, mode, &core, limits).await? {
                let name = plan.catalog.table(*table).map(|table| table.name.as_str());
                let name = name.unwrap_or_default();
                let message = format!("could not obtain lock on relation \"{name}\"");
                return Err(SqlError::new("55P03", message));
            }
        }
        self.follow_changed_tables(true).await?;
        let is_shared = tables.iter().any(|table| !is_temporary(*table));
        let locked_at = match mode.is_strong() && is_cluster_wide && is_shared {
            true => Some(self.reload_catalog().await?),
            false => None,
        };
        self.txn.locked_at = self.txn.locked_at.max(locked_at);
        // It may have been waited for whoever dropped one.
        let now = self.catalog().await?;
        for known in tables.iter().filter_map(|oid| plan.catalog.table(*oid)) {
            let Some(table) = now.table(known.oid) else {
                let message = format!("relation \"{}\" does not exist", known.name);
                return Err(SqlError::new("42P01", message));
            };
            if let Some(since) = locked_at.filter(|_| !is_temporary(table.oid)) {
                // Without the indexes, which a concurrent build may fill meanwhile.
                let span = Span::prefix(Key::index_prefix(table.id, ROWS_INDEX));
                let rows = mode.keeps_writers_out().then_some(ReadSpan { span, since });
                self.txn.guards(&server, kv.id().0).note_explicit(table.oid, mode, rows);
            }
        }
        Ok(Outcome::Complete { tag: plan.planned.tag.0.to_owned() })
    }

    /// Before the commit of a transaction that has run LOCK TABLE.
    ///
    /// # Errors
    /// 40001 if another node has not upheld a strong lock.
    pub(super) async fn confirm_table_locks(&self) -> SqlResult<()> {
        let (Some(guards), Some(kv)) = (&self.txn.guards, &self.txn.kv) else { return Ok(()) };
        if !guards.has_explicit() || !self.server.shares_table_locks() {
            return Ok(());
        }
        guards.protected_rows().for_each(|rows| kv.require_unchanged(rows.clone()));
        guards.confirm().await
    }

    /// The transaction has just locked tables that another node may have changed since it began. It
    /// learns their new schema, and tells their fences so, which would otherwise refuse its writes.
    ///
    /// Its first snapshot does both. `is_without_snapshot`: the running statement takes none.
    pub(super) async fn follow_changed_tables(
        &mut self,
        is_without_snapshot: bool,
    ) -> SqlResult<()> {
        let (Some(guards), Some(kv)) = (&mut self.txn.guards, self.txn.kv.clone()) else {
            return Ok(());
        };
        let mut changed = guards.take_changed();
        changed.retain(|(table, _)| !is_temporary(*table));
        let has_begun = self.txn.snapshot_catalog.is_some();
        let asks_leaders = self.effective.consistency == ConsistencyLevel::Strong
            || self.txn.replication == Some(ReplicationMode::Quorum);
        let is_needed = (has_begun || is_without_snapshot) && asks_leaders && !changed.is_empty();
        if !is_needed || self.txn.as_of.is_some() || !self.server.shares_table_locks() {
            return Ok(());
        }
        let schema_at = self.reload_catalog().await?;
        let catalog = self.catalog().await?;
        changed.retain(|(_, mode)| has_begun && *mode >= TableLockMode::RowShare);
        for table in changed.iter().filter_map(|(table, _)| catalog.table(*table)) {
            let rows = Span::prefix(Key::table_prefix(table.id));
            tokio::select! {
                biased;
                passed = kv.pass_fences(&rows, schema_at) => passed?,
                error = self.limits().reached(&self.core) => return Err(error),
            }
        }
        Ok(())
    }

    /// Returns a new timestamp, as of which the known catalog is current.
    async fn reload_catalog(&self) -> SqlResult<Timestamp> {
        let reloaded = async {
            let now = self.server.kv.now().await?;
            self.server.catalog.refresh().await.map(|_| now)
        };
        tokio::select! {
            biased;
            now = reloaded => now,
            error = self.limits().reached(&self.core) => Err(error),
        }
    }
}
