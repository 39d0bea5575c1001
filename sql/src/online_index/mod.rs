//! Builds and drops an index while its table is written, as a job (Rae et al., "Online, Asynchronous Schema Change in F1").
//!
//! ```text
//! CREATE   delete-only ─▶ write-only ─▶ backfill ─▶ validate ─▶ public
//! DROP     write-only ─▶ delete-only ─▶ gone
//!
//! older_writers.rs  ends the transactions that may still follow the previous state
//! backfill.rs       adds the entries of existing rows
//! validate.rs       compares the index with its table
//! ```
//!
//! Transactions that follow two neighbouring states can commit side by side. So before each step, the job makes sure
//! that none from before the last step can commit any more. The statement has taken the first step. The descriptor's
//! state and the backfill's checkpoint tell another node where to go on.
//!
//! The job holds no table lock. It looks its index up again in every transaction, and fails if that is gone.
//!
//! May import `jobs`, `server` and `exec`.

mod backfill;
pub(crate) mod older_writers;
mod validate;

use crate::jobs::{Run, store};
use crate::server::Server;
use backfill::Checkpoint;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::keys::IndexEntry;
use catalog::{Catalog, IndexDescriptor, IndexId, IndexState, Oid};
use core_domain::{Key, KvReads, KvTransaction, ScanOptions, Span, TxnId, Value};
use datum::TypeContext;
use executor::table_code::{IndexCode, TableCode};
use expr::{EvalContext, NoSession};
use schema_changes::CatalogChange;
use schema_changes::table::index_state;
use serde::{Deserialize, Serialize};
use sql_base::{SqlError, SqlResult};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Rows in one page of a scan that locks nothing.
const PAGE_ROWS: usize = 2048;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct IndexTask {
    goal: Goal,
    index: Oid,
    name: String,
    /// That of the statement. It limits each wait for older transactions.
    lock_timeout: Option<Duration>,
    /// The transaction that holds the advisory locks of the statement's session.
    advisory_holder: Option<TxnId>,
    /// `Some` once every writer maintains the index.
    checkpoint: Option<Checkpoint>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Goal {
    Create,
    Drop,
}

/// The job's index, as one version of the catalog has it.
struct Target {
    catalog: Arc<Catalog>,
    code: Arc<TableCode>,
    id: IndexId,
    /// The ordinals that its entries depend on.
    columns: Vec<usize>,
    types: TypeContext,
}

impl IndexTask {
    pub fn new(
        goal: Goal,
        index: &IndexDescriptor,
        lock_timeout: Option<Duration>,
        advisory_holder: Option<TxnId>,
    ) -> Self {
        Self {
            goal,
            index: index.oid,
            name: index.name.clone(),
            lock_timeout,
            advisory_holder,
            checkpoint: None,
        }
    }

    pub fn kind(&self) -> &'static str {
        match self.goal {
            Goal::Create => "create index",
            Goal::Drop => "drop index",
        }
    }

    pub async fn carry_out(mut self, run: &Run) -> SqlResult<()> {
        loop {
            let catalog = run.server.catalog.refresh().await?;
            let state = catalog.index(self.index).map(|(_, index)| index.state);
            if state.is_some() && self.checkpoint.is_none() {
                older_writers::end(&self, &catalog, run).await?;
                run.tracker.progress();
            }
            match (self.goal, state) {
                (Goal::Create, None) => return Err(self.dropped()),
                (Goal::Create, Some(IndexState::DeleteOnly)) => {
                    self.step(run, Some(IndexState::WriteOnly)).await?
                }
                (Goal::Create, Some(_)) => {
                    backfill::fill(&mut self, run).await?;
                    backfill::drain_queue(&self, run).await?;
                    validate::compare(&self, run).await?;
                    return self.step(run, Some(IndexState::Public)).await;
                }
                (Goal::Drop, Some(IndexState::WriteOnly)) => {
                    self.step(run, Some(IndexState::DeleteOnly)).await?
                }
                (Goal::Drop, _) => return self.step(run, None).await,
            }
        }
    }

    /// Leaves the index public or gone. A drop can be taken back as long as writers have added every entry.
    pub async fn clean_up(&self, server: &Server, txn: &dyn KvTransaction) -> SqlResult<()> {
        let clean_up = |change: &mut CatalogChange| {
            match (self.goal, change.catalog().index(self.index).map(|(_, index)| index.state)) {
                (_, None) => {}
                (Goal::Drop, Some(IndexState::WriteOnly)) => {
                    index_state::set_index_state(change, self.index, IndexState::Public)?
                }
                (_, Some(_)) => index_state::remove_invalid_index(change, self.index)?,
            }
            Ok(())
        };
        write_change(server, txn, clean_up).await.map(drop)
    }

    /// Commits the next state; `None` removes the index. The job succeeds together with its last step.
    async fn step(&self, run: &Run, next: Option<IndexState>) -> SqlResult<()> {
        let server = &run.server;
        let txn = store::begin(&*server.kv).await?;
        let step = |change: &mut CatalogChange| {
            match (change.catalog().index(self.index).is_some(), next) {
                (true, Some(state)) => index_state::set_index_state(change, self.index, state)?,
                (true, None) => index_state::remove_invalid_index(change, self.index)?,
                (false, _) if self.goal == Goal::Create => return Err(self.dropped()),
                (false, _) => {}
            }
            Ok(())
        };
        let catalog = write_change(server, &*txn, step).await?;
        let job = run.lock(&*txn).await?;
        match next {
            Some(IndexState::Public) | None => run.succeed(&*txn, job).await?,
            Some(_) => run.save(&*txn, job)?,
        }
        let committed = txn.commit().await?.timestamp;
        server.catalog.install(catalog, committed);
        server.statistics.schema_changed();
        Ok(())
    }

    /// The index as of the last timestamp that this node was given.
    async fn target(&self, server: &Server) -> SqlResult<Target> {
        server.catalog.catch_up().await?;
        let catalog = server.catalog.current().await?;
        let (table, index) = catalog.index(self.index).ok_or_else(|| self.dropped())?;
        let (code, id) = (server.shared.codes.get(table, &catalog)?, index.id);
        let mut columns: Vec<usize> = code.index(id)?.columns().collect();
        columns.sort_unstable();
        columns.dedup();
        Ok(Target { catalog, code, id, columns, types: TypeContext::default() })
    }

    fn dropped(&self) -> SqlError {
        SqlError::new(
            "42704",
            format!("index \"{}\" was dropped while it was being built", self.name),
        )
    }
}

impl Target {
    fn index(&self) -> SqlResult<&IndexCode> {
        self.code.index(self.id)
    }

    fn entries(
        &self,
        key: &Key,
        stored: &[u8],
        writer: TxnId,
    ) -> SqlResult<impl Iterator<Item = IndexEntry> + use<>> {
        let row = self.code.decode(stored, &self.columns)?;
        self.index()?.entries(
            &self.code,
            &row,
            key,
            writer,
            &EvalContext::new(&self.types, &NoSession),
        )
    }
}

/// Shows `visit` each key and value in `span` at the snapshot of `txn`, at the job's pace.
async fn scan(
    run: &Run,
    txn: &dyn KvReads,
    span: Span,
    mut visit: impl FnMut(&Key, &Value) -> SqlResult<()>,
) -> SqlResult<()> {
    let mut rest = Some(span);
    while let Some(span) = rest {
        let began = Instant::now();
        let page =
            txn.scan(&span, ScanOptions { rows_max: PAGE_ROWS, ..ScanOptions::default() }).await?;
        page.rows.iter().try_for_each(|(key, value)| visit(key, value))?;
        rest = page.rest;
        run.pace(began, bytes_of(&page.rows)).await;
    }
    Ok(())
}

fn bytes_of(rows: &[(Key, Value)]) -> usize {
    rows.iter().map(|(key, value)| key.len() + value.len()).sum()
}

/// Returns the catalog that `txn` commits.
async fn write_change(
    server: &Server,
    txn: &dyn KvTransaction,
    apply: impl Fn(&mut CatalogChange) -> SqlResult<()>,
) -> SqlResult<Arc<Catalog>> {
    let make = |newest: &Catalog| {
        // The steps create nothing, so they need no database, owner or search path.
        let mut change = CatalogChange::new(newest, 0, BOOTSTRAP_ROLE, &[]);
        apply(&mut change).map(|()| (change.finish(), ()))
    };
    Ok(server.change_catalog(txn, make).await?.0.catalog)
}
