//! A schema change that a job works out itself. It takes the locks of a DDL statement, in a session of the job's own.

use super::{BegunDdl, Source, plan_ddl};
use crate::server::catalog_commit;
use crate::state::Session;
use crate::state::own_catalog::OwnCatalog;
use crate::transaction::lock_table;
use catalog::{Catalog, Oid};
use executor::execution::ExecContext;
use schema_changes::CatalogUpdate;
use schema_changes::private::SchemaLocks;
use sql_error::SqlResult;
use std::sync::Arc;

/// Bound and never run: it makes the session begin a statement as for a schema change.
const PLACEHOLDER: &str = "CREATE SCHEMA IF NOT EXISTS public";

impl Session {
    /// Makes the change that `work_out` derives from the newest catalog a part of the transaction. It may be called several
    /// times, and its last result counts. The caller does the work on data.
    ///
    /// # Errors
    /// Those of `work_out`, and what ends a lock wait.
    pub async fn change_schema<T>(
        &mut self,
        work_out: impl Fn(&Catalog) -> SqlResult<(CatalogUpdate, T)>,
    ) -> SqlResult<(CatalogUpdate, T)> {
        let mut held = SchemaLocks::default();
        loop {
            let BegunDdl { ctx, base: Some(base), .. } = begin_placeholder(self).await? else {
                unreachable!("plan_ddl always has a base");
            };
            let before = base.catalog();
            let first_oid = self.server.expected_oid(base.committed());
            let (mut update, mut result) = work_out(&before.numbering_from(first_oid))?;
            let tables_held = self.txn.tables_held();
            lock_table::hold_strongly(self, &ddl::tables_reached(&[], before, &update), true, &ctx)
                .await?;
            let keys = SchemaLocks::of_change(before, &update.catalog, first_oid);
            let missing = keys.without(base.locks()).without(&held);
            catalog_commit::acquire(&*ctx.txn, &missing, ctx.wait()).await?;
            held.extend(&missing);
            let is_new = self.txn.tables_held() > tables_held || !missing.is_empty();
            if is_new && self.txn.has_moved(&self.server, &base).await? {
                continue;
            }
            let count = update.catalog.next_oid() - first_oid;
            if count > 0 {
                let first =
                    self.server.take_oids(count, base.committed(), &*ctx.txn, ctx.wait()).await?;
                (update, result) = work_out(&before.numbering_from(first))?;
            }
            let update = update.uncommitted(before);
            let own = base.with_change(update.catalog.clone(), &keys);
            self.txn.catalog = Some(OwnCatalog::new(own));
            return Ok((update, result));
        }
    }

    /// Begins a statement on the changed catalog. The session moves to `database`, which the change may have created.
    ///
    /// # Errors
    /// 40001 if the change conflicts with a committed one.
    pub async fn begin_in(&mut self, database: Oid) -> SqlResult<Arc<ExecContext>> {
        if let Some(database) = self.catalog().await?.database(database) {
            self.database = database.clone();
        }
        Ok(begin_placeholder(self).await?.ctx)
    }
}

async fn begin_placeholder(session: &mut Session) -> SqlResult<BegunDdl> {
    let parsed = syntax::parse_one(PLACEHOLDER, catalog::TABLE_OPTIONS)?;
    plan_ddl(session, Source { parsed: &parsed, prepared: None }, &Arc::from([])).await
}
