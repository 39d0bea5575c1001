//! A running statement lends its session to the routines that it calls.
//!
//! Executors share their context and hold no reference to the session, but a nested statement needs all of it. So
//! while a plan runs, the session's state waits in `SessionCore::lent`, and an empty stand-in takes its place:
//!
//! ```text
//! statement ── lend ──▶ lent ── borrow ──▶ routine ─▶ nested statement ── lend ──▶ lent ...
//! ```
//!
//! Both moves are undone by guards, so a cancelled statement gets its session back too. This relies on routines being
//! called one at a time, from the statement's own task.

use super::frame::Origin;
use crate::facts::{Facts, block_on};
use crate::session_core::SessionCore;
use crate::state::Session;
use datum::Datum;
use executor::execution::TriggerCall;
use expr::BoundRoutine;
use futures::FutureExt;
use futures::future::BoxFuture;
use sql_base::Row;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use tokio::task::coop::unconstrained;

/// Takes the session back when it is dropped.
pub(crate) struct Loan<'s>(&'s mut Session);

/// Returns the session to the statement when it is dropped.
struct Borrowed<'c> {
    core: &'c SessionCore,
    session: Option<Box<Session>>,
}

impl Session {
    /// Runs `work`, which may call routines.
    pub async fn lending<T>(&mut self, work: impl Future<Output = T>) -> T {
        let _loan = self.lend();
        work.await
    }

    pub(crate) fn lend(&mut self) -> Loan<'_> {
        let mut lent = self.stand_in.take().unwrap_or_else(|| Box::new(self.new_stand_in()));
        std::mem::swap(self, &mut *lent);
        *self.core.lent.lock() = Some(lent);
        Loan(self)
    }
}

fn take_lent(core: &SessionCore) -> Option<Box<Session>> {
    core.lent.lock().take()?.downcast().ok()
}

impl Drop for Loan<'_> {
    fn drop(&mut self) {
        let Some(mut lent) = take_lent(&self.0.core) else {
            tracing::error!(
                target: "sql::session::routines::loan",
                "a routine has outlived its statement; ending the session"
            );
            self.0.core.terminate();
            return;
        };
        std::mem::swap(self.0, &mut *lent);
        self.0.stand_in = Some(lent);
    }
}

impl<'c> Borrowed<'c> {
    fn from(core: &'c SessionCore) -> Self {
        Self { core, session: take_lent(core) }
    }

    fn session(&mut self) -> SqlResult<&mut Session> {
        self.session
            .as_deref_mut()
            .ok_or_else(|| SqlError::unsupported("a user-defined function in this place"))
    }
}

impl Drop for Borrowed<'_> {
    fn drop(&mut self) {
        if let Some(session) = self.session.take() {
            *self.core.lent.lock() = Some(session);
        }
    }
}

impl Facts {
    pub(crate) fn run_function<'a>(
        &'a self,
        routine: &'a Arc<BoundRoutine>,
        args: &'a [Datum],
    ) -> BoxFuture<'a, SqlResult<Vec<Datum>>> {
        Box::pin(async move {
            let mut borrowed = Borrowed::from(&self.core);
            borrowed
                .session()?
                .call(&self.scope.catalog, routine, args, Origin::Statement(self))
                .await
        })
    }

    pub(crate) fn run_trigger(&self, call: TriggerCall) -> BoxFuture<'_, SqlResult<Option<Row>>> {
        Box::pin(async move {
            let mut borrowed = Borrowed::from(&self.core);
            borrowed.session()?.fire(&self.scope.catalog, call, Origin::Statement(self)).await
        })
    }

    /// For callers that cannot await. It gives up the runtime's worker only if the routine has to wait.
    pub(crate) fn call_blocking(
        &self,
        routine: &Arc<BoundRoutine>,
        args: &[Datum],
    ) -> expr::Result<Vec<Datum>> {
        let mut call = self.run_function(routine, args);

        metering::unguarded(|| {
            unconstrained(&mut call).now_or_never().unwrap_or_else(|| block_on(call))
        })
    }
}
