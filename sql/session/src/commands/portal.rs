//! Portals: statements of the extended protocol that are bound to values, and run in parts.
//!
//! Those that have a name are the session's, as its declared cursors are: FETCH, MOVE and CLOSE find both, and so do
//! the protocol's Describe and Close.

use crate::prepared::VersionedPlan;
use crate::state::Session;
use crate::state::portals::{Portal, Run, no_cursor};
use crate::state::transaction::Block;
use executor::statement::Outcome;
use executor::stream::RowStream;
use plan::{FetchPlan, Plan};
use sql_base::Row;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult};
use syntax::options::FetchDirection;

const ROWS_PER_BATCH: usize = 10_000;

impl Session {
    /// Before more `rows` of the portal `name` are read.
    ///
    /// # Errors
    /// 55006 if it locks rows of a table that the transaction has changed since; the session has noted it.
    pub fn refuse_if_changed(&mut self, name: &str, rows: &RowStream) -> SqlResult<()> {
        let checked = rows.tables.refuse_changed(name, self.changed_catalog().as_deref());
        self.noting(checked)
    }
}

/// FETCH and MOVE of what the protocol has bound.
pub(super) async fn fetch_from_portal(
    session: &mut Session,
    plan: &FetchPlan,
) -> SqlResult<Outcome> {
    let name = plan.cursor.as_str();
    let mut portal = session.portals.take(name).ok_or_else(|| no_cursor(name))?;
    let wanted = match plan.direction {
        FetchDirection::Forward(None) => usize::MAX,
        FetchDirection::Forward(Some(count)) if count > 0 => {
            usize::try_from(count).unwrap_or(usize::MAX)
        }
        _ => return Err(SqlError::new("55000", "cursor can only scan forward")),
    };
    if portal.prepared.columns.is_none() || matches!(portal.run, Run::Failed) {
        return Err(SqlError::new("55000", format!("portal \"{name}\" cannot be run")));
    }
    start(session, &mut portal, wanted).await?;
    let (fetched, kept) = match &mut portal.run {
        Run::Rows { rows, .. } => {
            let rows = rows.get_mut();
            rows.tables.refuse_changed(name, session.changed_catalog().as_deref())?;
            read(session, rows, wanted).await?
        }
        Run::Ready(_) | Run::Done | Run::Failed => (Vec::new(), Kept::new()),
    };
    let outcome = match (plan.is_move, &portal.run) {
        (true, _) => Outcome::Complete { tag: format!("MOVE {}", fetched.len()) },
        (false, Run::Rows { columns, .. }) => {
            let rows = RowStream::ready(fetched).counted("FETCH ").keeping(kept);
            Outcome::Rows { columns: columns.clone(), rows }
        }
        (false, Run::Ready(_) | Run::Done | Run::Failed) => {
            let columns = portal.prepared.columns.clone().unwrap_or_default();
            Outcome::Rows { columns, rows: RowStream::ready(fetched).counted("FETCH ") }
        }
    };
    session.portals.put_back(name, portal);
    Ok(outcome)
}

/// A query shows the rows as they were when it was bound. So those that have not begun do so before `plan` may write.
pub(crate) async fn start_queries_before(
    session: &mut Session,
    plan: &VersionedPlan,
) -> SqlResult<()> {
    let own = &plan.planned.plan;
    let may_write =
        own.writes() || plan.calls_routines || matches!(own, Plan::Call(_) | Plan::Do(_));
    if !may_write || session.txn.block == Block::None || session.routines.is_nested() {
        return Ok(());
    }
    let names = Vec::from_iter(session.portals.unstarted_queries().map(str::to_owned));
    // They are all taken out first, or else each that calls a routine would start the next within itself.
    let taken = |name: String| session.portals.take(&name).map(|portal| (name, portal));
    let portals = Vec::from_iter(names.into_iter().filter_map(taken));
    let asked = (std::mem::take(&mut session.tells_columns), session.first_part);
    // The pin is not for those queries, and their plans are not this statement's.
    let own_plan = (session.meter.pin.take(), session.meter.planned.take());
    let mut result = Ok(());
    for (name, mut portal) in portals {
        if result.is_ok() {
            result = start(session, &mut portal, 0).await;
        }
        session.portals.put_back(&name, portal);
    }
    (session.tells_columns, session.first_part) = asked;
    (session.meter.pin, session.meter.planned) = own_plan;
    result
}

/// Executes the query of `portal`, unless it has begun. `wanted`: the rows that are fetched now.
async fn start(session: &mut Session, portal: &mut Portal, wanted: usize) -> SqlResult<()> {
    let Run::Ready(values) = &mut portal.run else { return Ok(()) };
    let values = std::mem::take(values);
    portal.run = Run::Failed;
    session.fetch_at_first(&portal.prepared, wanted);
    let outcome = Box::pin(session.execute_prepared(&portal.prepared, values)).await?;
    let Outcome::Rows { columns, rows } = outcome else {
        return Err(SqlError::internal("a statement with columns has no rows"));
    };
    portal.run = Run::rows(columns, rows);
    Ok(())
}

async fn read(
    session: &mut Session,
    rows: &mut RowStream,
    wanted: usize,
) -> SqlResult<(Vec<Row>, Kept)> {
    let kept = Kept::new();
    let mut read = Vec::new();
    let core = session.core.clone();
    let limits = tokio::task::coop::unconstrained(core.limit_reached(session.limits()));
    let reading = async {
        while read.len() < wanted {
            let most = (wanted - read.len()).min(ROWS_PER_BATCH);
            session.refill(rows, most).await?;
            let Some(mut batch) = rows.next(most).await? else { break };
            kept.rows_once(&batch)?;
            read.append(&mut batch);
        }
        SqlResult::<_>::Ok(())
    };
    tokio::select! {
        biased;
        done = reading => done?,
        error = limits => return Err(error),
    }
    Ok((read, kept))
}
