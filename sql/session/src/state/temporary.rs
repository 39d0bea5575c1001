//! A session's temporary objects: the catalog that it sees with them, ON COMMIT, and their end.

use super::Session;
use super::transaction::Block;
use crate::server::Server;
use crate::session_core::SessionCore;
use catalog::snapshot::session_layer;
use catalog::{Catalog, Oid};
use core_domain::{Key, Span, TableId};
use parking_lot::Mutex;
use schema_changes::{CatalogChange, temporary};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::HashSet;
use std::sync::Arc;
use syntax::schema::OnCommit;

#[derive(Default)]
pub(crate) struct Temporary {
    /// As last committed.
    pub(crate) committed: Option<Arc<TemporaryObjects>>,
    pub(crate) footprint: Footprint,
}

impl Temporary {
    /// After a commit that changed temporary objects and whose outcome is unknown: neither state is sure to fit the rows.
    pub(crate) fn give_up(&mut self, core: &SessionCore) {
        self.committed = None;
        let message = "all temporary relations of this session were dropped, because the outcome of the commit is unknown";
        core.notice(SqlError::warning(sqlstate::WARNING, message));
    }

    /// Whether `table` held rows of a temporary table that is gone.
    pub(crate) fn has_freed(&self, table: TableId) -> bool {
        catalog::temporary::is_temporary_storage(table) && !self.footprint.storage.contains(&table)
    }

    /// Between transactions: frees what belongs to no temporary object any more.
    pub(crate) fn free(&mut self, server: &Server) {
        if self.footprint.relations.is_empty() {
            return;
        }
        let current = self
            .committed
            .as_ref()
            .map(|objects| objects.merged.lock().1.clone())
            .unwrap_or_default();

        for oid in
            self.footprint.relations.extract_if(|oid| current.relation_by_oid(*oid).is_none())
        {
            server.shared.codes.forget(oid);
            server.sequences.forget(oid);
        }
        let used: HashSet<TableId> = session_layer::temporary_storage(&current).collect();
        for table in self.footprint.storage.extract_if(|table| !used.contains(table)) {
            server.shared.statistics.remove(table);
            server.temporary.free(table);
        }
    }
}

/// One state of a session's temporary objects.
pub(crate) struct TemporaryObjects {
    /// The shared catalog that was last asked about, and the same with the objects.
    merged: Mutex<(Arc<Catalog>, Arc<Catalog>)>,
}

/// What the node keeps for temporary objects that the session has had, committed or not.
#[derive(Default)]
pub(crate) struct Footprint {
    relations: HashSet<Oid>,
    storage: HashSet<TableId>,
}

impl Session {
    pub(super) fn temporary_objects(&self) -> Option<&Arc<TemporaryObjects>> {
        self.txn.temporary.as_ref().unwrap_or(&self.temporary.committed).as_ref()
    }

    /// Whether its plans are of no use to other sessions, and theirs of none to it.
    pub(crate) fn has_private_catalog(&self) -> bool {
        self.txn.catalog.is_some() || self.temporary_objects().is_some()
    }

    /// # Errors
    /// XX001 if the temporary objects are not consistent.
    pub(crate) fn with_temporary(&self, shared: Arc<Catalog>) -> SqlResult<Arc<Catalog>> {
        let Some(objects) = self.temporary_objects() else { return Ok(shared) };
        let mut merged = objects.merged.lock();
        if !Arc::ptr_eq(&merged.0, &shared) {
            let (catalog, lost) = temporary::with_temporary_of(&shared, &merged.1)?;
            let mut change = CatalogChange::new(&catalog, self.database.oid, 0, &[]);
            change.keep_in_session(None);
            let stale = schema_changes::function_results::drop_stale_temporary_keys(
                &mut change,
                &merged.1,
            )?;
            for (names, reason) in [
                (lost, "Another session has dropped or changed a type that it used."),
                (stale, "Its key may hold results of functions that an upgrade has corrected."),
            ] {
                for name in names {
                    let message = format!("temporary relation \"{name}\" was dropped");
                    self.core
                        .notice(SqlError::warning(sqlstate::WARNING, message).with_detail(reason));
                }
            }
            // A definition that another session's rename has broken reports its error when it is used.
            drop(ddl::respell(&mut change, &merged.1, self.database.oid, true));
            *merged = (shared, change.finish().catalog);
        }
        Ok(merged.1.clone())
    }

    /// The catalog that this session sees, without waiting; `None` before the node has loaded one.
    pub(crate) fn known_catalog(&self) -> Option<Arc<Catalog>> {
        self.with_temporary(self.txn.with_own_changes(self.server.catalog.known()?)).ok()
    }

    /// The same if the transaction has changed it.
    pub(crate) fn changed_catalog(&self) -> Option<Arc<Catalog>> {
        (self.txn.catalog.is_some() || self.txn.temporary.is_some())
            .then(|| self.known_catalog())?
    }

    /// The transaction has turned `before` into `after`. Keeps the temporary objects of that, and returns the rest.
    pub(crate) fn note_change(&mut self, before: &Catalog, after: &Arc<Catalog>) -> Arc<Catalog> {
        let shared = after.without_temporary();
        if after.temporary_version() == before.temporary_version() {
            return shared;
        }
        let merged = Mutex::new((shared.clone(), after.clone()));
        self.txn.temporary =
            Some((after.temporary_version() != 0).then(|| Arc::new(TemporaryObjects { merged })));
        for oid in session_layer::temporary_relations(after) {
            let indexes = after.table(oid).into_iter().flat_map(|table| &table.indexes);
            self.temporary.footprint.relations.extend(indexes.map(|index| index.oid).chain([oid]));
        }
        self.temporary.footprint.storage.extend(session_layer::temporary_storage(after));
        shared
    }

    /// Carries out ON COMMIT DROP and ON COMMIT DELETE ROWS, just before the commit.
    ///
    /// # Errors
    /// 0A000 for a foreign key that forbids it.
    pub(crate) fn run_on_commit(&mut self) -> SqlResult<()> {
        let (Some(objects), Some(kv)) = (self.temporary_objects(), &self.txn.kv) else {
            return Ok(());
        };
        let before = objects.merged.lock().1.clone();
        if [OnCommit::Drop, OnCommit::DeleteRows]
            .iter()
            .all(|action| session_layer::tables_with(&before, *action).is_empty())
        {
            return Ok(());
        }
        let mut change = CatalogChange::new(&before, self.database.oid, 0, &[]);
        change.keep_in_session(None);
        temporary::run_on_commit(&mut change, |table| {
            kv.may_have_written(&Span::prefix(Key::table_prefix(table)))
        })?;
        self.note_change(&before, &change.finish().catalog);
        Ok(())
    }

    /// DISCARD TEMP.
    pub(crate) fn discard_temporary(&mut self) {
        if self.txn.block == Block::None {
            self.temporary.committed = None;
            self.temporary.free(&self.server);
        } else if self.temporary_objects().is_some() {
            self.txn.temporary = Some(None);
        }
    }
}
