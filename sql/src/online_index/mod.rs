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

mod backfill;
pub(crate) mod older_writers;
mod validate;

use async_trait::async_trait;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::keys::IndexEntry;
use catalog::{Catalog, IndexId, IndexState};
use core_domain::{Key, KvReads, KvTransaction, ReadAt, ScanOptions, Span, Value};
use datum::TypeContext;
use executor::large_values::ValueReader;
use executor::table_code::{IndexCode, TableCode};
use expr::Needs;
use expr::{EvalContext, NoSession};
use jobs::{Goal, IndexTask, JobKind, Run};
use schema_changes::CatalogChange;
use schema_changes::table::index_state;
use session::Server;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::Instant;

/// Rows in one page of a scan that locks nothing.
const PAGE_ROWS: usize = 2048;

/// The job's index, as one version of the catalog has it.
struct Target {
    pub catalog: Arc<Catalog>,
    code: Arc<TableCode>,
    id: IndexId,
    /// The ordinals that its entries depend on.
    columns: Vec<usize>,
    types: TypeContext,
}

pub(crate) struct IndexJob;

#[async_trait]
impl JobKind<Server, IndexTask> for IndexJob {
    async fn carry_out(&self, task: IndexTask, run: &Arc<Run<Server>>) -> SqlResult<()> {
        carry_out(task, run).await
    }

    async fn clean_up(
        &self,
        task: &IndexTask,
        run: &Run<Server>,
        txn: &dyn KvTransaction,
        _: &SqlError,
    ) -> SqlResult<()> {
        clean_up(task, &run.server, txn).await
    }
}

async fn carry_out(mut task: IndexTask, run: &Run<Server>) -> SqlResult<()> {
    loop {
        let catalog = run.server.catalog.refresh().await?;
        let state = catalog.index(task.index).map(|(_, index)| index.state);
        if state.is_some() && task.checkpoint.is_none() {
            older_writers::end(&task, &catalog, run).await?;
            run.tracker.progress();
        }
        match (task.goal, state) {
            (Goal::Create, None) => return Err(dropped(&task)),
            (Goal::Create, Some(IndexState::DeleteOnly)) => {
                step(&task, run, Some(IndexState::WriteOnly)).await?
            }
            (Goal::Create, Some(_)) => {
                backfill::fill(&mut task, run).await?;
                backfill::drain_queue(&task, run).await?;
                validate::compare(&task, run).await?;
                return step(&task, run, Some(IndexState::Public)).await;
            }
            (Goal::Drop, Some(IndexState::WriteOnly)) => {
                step(&task, run, Some(IndexState::DeleteOnly)).await?
            }
            (Goal::Drop, _) => return step(&task, run, None).await,
        }
    }
}

/// Leaves the index public or gone. A drop can be taken back as long as writers have added every entry.
async fn clean_up(task: &IndexTask, server: &Server, txn: &dyn KvTransaction) -> SqlResult<()> {
    let clean_up = |change: &mut CatalogChange| {
        match (task.goal, change.catalog().index(task.index).map(|(_, index)| index.state)) {
            (_, None) => {}
            (Goal::Drop, Some(IndexState::WriteOnly)) => {
                index_state::set_index_state(change, task.index, IndexState::Public)?
            }
            (_, Some(_)) => index_state::remove_invalid_index(change, task.index)?,
        }
        Ok(())
    };
    write_change(server, txn, clean_up).await.map(drop)
}

/// Commits the next state; `None` removes the index. The job succeeds together with its last step.
async fn step(task: &IndexTask, run: &Run<Server>, next: Option<IndexState>) -> SqlResult<()> {
    let server = &run.server;
    let txn = records::begin(&*server.kv).await?;
    let step = |change: &mut CatalogChange| {
        match (change.catalog().index(task.index).is_some(), next) {
            (true, Some(state)) => index_state::set_index_state(change, task.index, state)?,
            (true, None) => index_state::remove_invalid_index(change, task.index)?,
            (false, _) if task.goal == Goal::Create => return Err(dropped(task)),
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
async fn find_target(task: &IndexTask, server: &Server) -> SqlResult<Target> {
    server.catalog.catch_up().await?;
    let catalog = server.catalog.current().await?;
    let (table, index) = catalog.index(task.index).ok_or_else(|| dropped(task))?;
    let (code, id) = (server.shared.codes.get(table, &catalog)?, index.id);
    let mut columns: Vec<usize> = code.index(id)?.columns().collect();
    columns.sort_unstable();
    columns.dedup();
    Ok(Target { catalog, code, id, columns, types: TypeContext::default() })
}

fn dropped(task: &IndexTask) -> SqlError {
    SqlError::new(
        sqlstate::UNDEFINED_OBJECT,
        format!("index \"{}\" was dropped while it was being built", task.name),
    )
}

impl Target {
    fn index(&self) -> SqlResult<&IndexCode> {
        self.code.index(self.id)
    }

    /// The entries of a row that `txn` has read at `read_at`.
    async fn entries(
        &self,
        (key, stored): (&Key, &[u8]),
        txn: &dyn KvTransaction,
        read_at: ReadAt,
    ) -> SqlResult<impl Iterator<Item = IndexEntry> + use<>> {
        let eval = EvalContext::new(&self.types, &NoSession);
        let mut row = self.code.decode(stored, &self.columns)?;
        ValueReader { txn, read_at, lock_holder: None, eval }
            .fetch_row(&mut row, Needs::all)
            .await?;
        self.index()?.entries(&self.code, &row, key, txn.id(), &eval)
    }
}

/// Reads a span at the snapshot of a transaction, at the job's pace.
struct Pages<'a> {
    run: &'a Run<Server>,
    txn: &'a dyn KvReads,
    rest: Option<Span>,
    /// When the read of the last page began, and its size.
    last: Option<(Instant, usize)>,
}

impl<'a> Pages<'a> {
    fn new(run: &'a Run<Server>, txn: &'a dyn KvReads, span: Span) -> Self {
        Self { run, txn, rest: Some(span), last: None }
    }

    async fn next(&mut self) -> SqlResult<Option<Vec<(Key, Value)>>> {
        if let Some((began, bytes)) = self.last.take() {
            self.run.pace(began, bytes).await;
        }
        let Some(span) = self.rest.take() else { return Ok(None) };
        let began = Instant::now();
        let options = ScanOptions { rows_max: PAGE_ROWS, ..ScanOptions::default() };
        let page = self.txn.scan(&span, options).await?;
        (self.rest, self.last) = (page.rest, Some((began, bytes_of(&page.rows))));
        Ok(Some(page.rows))
    }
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
