//! `nextval` on the short path of a write, and the values that an INSERT reserves before it runs.
//!
//! That path may give up after it has computed its row, and the statement then runs from the beginning. So it takes only
//! values that are in memory, and leaves them to the session's next `nextval` unless the write succeeds. No other session
//! may get them: the attempt may have locked their keys.

use crate::planning::interrupt::ShortWorkOnly;
use crate::prepared::VersionedPlan;
use crate::session_core::SessionCore;
use crate::session_core::sequences::{Reserving, SequenceOrder};
use crate::state::Session;
use catalog::{Oid, RowKey, TableDescriptor};
use core_domain::time::cluster_micros;
use core_domain::{KvStore, KvTransaction};
use executor::execution::ExecContext;
use executor::sequence::{self, Sequences, Source, Taken};
use expr::SessionFacts;
use futures::future::{try_join, try_join_all};
use parking_lot::Mutex;
use plan::{InsertOp, InsertSource, Plan, WriteOp};
use sql_error::{SqlError, SqlResult};

/// Takes the ordered values that the rows of an INSERT need with one request, so that no thread blocks for them.
pub(super) async fn reserve_values(
    session: &mut Session,
    plan: &VersionedPlan,
    ctx: &ExecContext,
) -> SqlResult<Reserving> {
    let (core, server, order) = (&session.core, &session.server, session.sequence_order());
    let changed = &session.txn.at_commit.changed_sequences;
    let reserving = Reserving(core.clone());
    let requests = plan.sequence_calls.iter().filter_map(|(oid, calls)| {
        let sequence = plan.catalog.sequence(*oid).filter(|_| !changed.contains(oid))?;
        plan.authority.authorize_nextval(*oid, &plan.catalog).ok()?;
        match core.source_of(sequence, order, &*server.kv, &*ctx.txn) {
            Source::Oracle { by_quorum } => {
                Some(server.sequences.reserve(&*ctx.txn, sequence, *calls, by_quorum))
            }
            Source::Node => None,
        }
    });
    let row_ids = async {
        let Some((table, count)) = keyless_rows(&plan.planned.plan) else { return Ok(None) };
        let source = core.row_id_source(table, order, &*server.kv, &*ctx.txn);
        let ids = server.shared.numbers.row_ids(count, table.row_id_min, source).await?;
        Ok(Some((table.oid, ids)))
    };
    let (reservations, row_ids) = tokio::select! {
        biased;
        both = try_join(try_join_all(requests), row_ids) => both?,
        error = core.limit_reached(ctx.limits) => return Err(error),
    };
    for reservation in reservations.into_iter().flatten() {
        core.keep_reservation(reservation, &reserving);
    }
    core.sequences.lock().row_ids = row_ids;
    Ok(reserving)
}

/// The table and the number of rows, if `plan` inserts VALUES that need hidden row ids.
fn keyless_rows(plan: &Plan) -> Option<(&TableDescriptor, usize)> {
    let Plan::Write(write) = plan else { return None };
    let WriteOp::Insert(InsertOp { source: InsertSource::Values(rows), .. }) = &write.op else {
        return None;
    };
    let is_keyless =
        write.table.row_key() == RowKey::Hidden && !write.table.is_partitioned() && !write.instead;
    is_keyless.then_some((&write.table, rows.len()))
}

pub(crate) struct TentativeValues<'a> {
    core: &'a SessionCore,
    pub sequences: &'a Sequences,
    kv: &'a dyn KvStore,
    txn: &'a dyn KvTransaction,
    order: SequenceOrder,
    plan: &'a VersionedPlan,
    /// The sequences that the transaction has restarted or altered. Their values in memory are not for it.
    changed: &'a [Oid],
    work: ShortWorkOnly,
    taken: Mutex<Vec<(Oid, Taken)>>,
}

impl<'a> TentativeValues<'a> {
    pub fn new(session: &'a Session, plan: &'a VersionedPlan, txn: &'a dyn KvTransaction) -> Self {
        Self {
            core: &session.core,
            sequences: &session.server.sequences,
            kv: &*session.server.kv,
            txn,
            order: session.sequence_order(),
            plan,
            changed: &session.txn.at_commit.changed_sequences,
            work: ShortWorkOnly::default(),
            taken: Mutex::default(),
        }
    }

    /// The write has succeeded.
    pub fn keep(mut self) {
        for (sequence, taken) in self.taken.get_mut().drain(..) {
            self.core.note_taken(sequence, taken);
            self.core.note_nextval(sequence, taken.value);
        }
    }
}

impl Drop for TentativeValues<'_> {
    fn drop(&mut self) {
        let taken = self.taken.get_mut();
        if !taken.is_empty() {
            self.core.sequences.lock().unused.splice(..0, taken.drain(..));
        }
    }
}

impl SessionFacts for TentativeValues<'_> {
    fn clock_timestamp(&self) -> i64 {
        cluster_micros()
    }

    fn expect_long_computation(&self) {
        self.work.expect_long_computation();
    }

    fn check_cancel(&self) -> expr::Result<()> {
        self.work.check_cancel()
    }

    fn nextval(&self, sequence: Oid) -> expr::Result<i64> {
        let descriptor = sequence::expect(&self.plan.catalog, sequence)?;
        self.plan.authority.authorize_nextval(sequence, &self.plan.catalog)?;
        let taken = if self.changed.contains(&sequence) || self.core.has_values_to_replay() {
            None
        } else {
            let source = self.core.source_of(descriptor, self.order, self.kv, self.txn);
            self.core.take_value(self.sequences, descriptor, source, self.txn)
        };
        let taken =
            taken.ok_or_else(|| SqlError::internal("no value of the sequence is in memory"))?;
        self.taken.lock().push((sequence, taken));
        Ok(taken.value)
    }
}
