//! The part of an online schema change that follows writers. docs/design/schema-changes.md has the reasons.
//!
//! ```text
//!              steps on all rows         round        round   locks   last round   COMMIT
//! writers  ─────────────────────────────────────────────────────┤                   ├──▶
//!          ▲ S                      ▲ T1          ▲ T2            ▲ T3
//!                                   exports (S, T1]  (T1, T2]       (T2, T3]
//!
//! changes.rs  the rows that have changed between two timestamps
//! round.rs    passes them through the steps, in order
//! index.rs    the entries of an index follow them
//! rewrite.rs  the rows of a rewritten table follow them, and are the input of later steps
//! ```
//!
//! The results of rounds are uncommitted writes of the change's own transaction, under keys that no other transaction knows.

mod changes;
mod index;
mod rewrite;
mod round;

use crate::sequences::SequenceWork;
use crate::steps::{Step, Work};
use catalog::{Oid, TableDescriptor};
use changes::Changes;
use core_domain::{TableId, Timestamp};
use executor::execution::ExecContext;
use round::Round;
use sql_base::limits::Limits;
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeSet;
use std::sync::Arc;

/// What a transaction's online schema changes have yet to do before it may commit.
#[derive(Clone, Default)]
pub struct Backlog {
    /// The committed storage of the tables that other transactions may still write.
    written: BTreeSet<TableId>,
    /// Those that depend on such a table, in the order of their statements.
    steps: Vec<Arc<Step>>,
    /// The results of all steps reflect the commits up to here.
    at: Timestamp,
    sequences: Vec<(Arc<SequenceWork>, Arc<ExecContext>)>,
}

impl Backlog {
    /// Other transactions go on writing `table`, which is a committed descriptor.
    pub fn expect_writers(&mut self, table: &TableDescriptor) {
        self.written.insert(table.id);
    }

    pub fn has_steps(&self) -> bool {
        !self.steps.is_empty()
    }

    /// Whether a round can run statements, which would see what the transaction has done by then.
    pub fn calls_routines(&self) -> bool {
        self.steps.iter().any(|step| step.work.calls_routine())
    }

    /// The tables that a round reads.
    pub fn tables(&self) -> impl Iterator<Item = Oid> {
        self.steps.iter().flat_map(|step| step.inputs()).map(|table| table.oid)
    }

    /// One round: applies what has been committed since the last. Returns how many rows that was. After an error the transaction
    /// must roll back, at least to a savepoint with an earlier copy of the backlog.
    ///
    /// # Errors
    /// Those of class 23 and of expressions, with the row.
    pub async fn catch_up(&mut self, limits: Limits) -> SqlResult<usize> {
        let Some(ctx) = self.steps.first().map(|step| step.ctx.clone()) else { return Ok(0) };
        let (now, mut count) = (ctx.host.shared().kv.now().await?, 0);
        let mut round = Round::new(&self.steps, &self.written, (self.at, now), limits);
        let inputs = self.steps.iter().flat_map(|step| step.inputs()).map(|table| table.id);
        for table in inputs.filter(|id| self.written.contains(id)).collect::<BTreeSet<_>>() {
            let mut changes = Changes::new(table, self.at, now);
            while let Some(batch) = changes.next(&ctx).await? {
                count += batch.rows.len();
                round.apply(batch).await?;
            }
        }
        round.finish().await?;
        self.at = now;
        Ok(count)
    }

    /// Call it once writers are locked out: the sequences' writers would otherwise wait with their tables locked.
    ///
    /// # Errors
    /// What ends a lock wait.
    pub async fn change_sequences(self, limits: Limits) -> SqlResult<()> {
        for (work, ctx) in &self.sequences {
            work.carry_out(&ctx.with_limits(limits)).await?;
        }
        Ok(())
    }

    /// The timestamp at which a statement's steps must read. All earlier steps have reached it.
    pub(crate) async fn advance(&mut self, ctx: &ExecContext) -> SqlResult<Timestamp> {
        match self.has_steps() {
            true => self.catch_up(ctx.limits).await.map(drop)?,
            false => self.at = ctx.host.shared().kv.now().await?,
        }
        Ok(self.at)
    }

    /// In place of [`advance`](Self::advance), for steps that an earlier attempt has begun at `at`.
    pub(crate) fn begin_at(&mut self, at: Timestamp) -> SqlResult<Timestamp> {
        if self.has_steps() {
            return Err(SqlError::internal("a resumed schema change is not the first"));
        }
        self.at = at;
        Ok(at)
    }

    pub(crate) fn expects_writers(&self, table: TableId) -> bool {
        self.written.contains(&table)
    }

    /// Keeps a step that has run at the backlog's timestamp, if writers can affect it.
    pub(crate) fn follow(&mut self, step: Step) {
        let is_copy = |id: TableId| {
            let has =
                |own: &Arc<Step>| matches!(&own.work, Work::Rewrite(it) if it.to.table.id == id);
            self.steps.iter().rev().any(has)
        };
        if step.inputs().iter().any(|own| self.written.contains(&own.id) || is_copy(own.id)) {
            self.steps.push(Arc::new(step));
        }
    }

    pub(crate) fn postpone(&mut self, work: SequenceWork, ctx: &Arc<ExecContext>) {
        self.sequences.extend((!work.is_empty()).then(|| (Arc::new(work), ctx.clone())));
    }
}
