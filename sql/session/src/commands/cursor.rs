//! DECLARE, FETCH, MOVE, CLOSE.
//!
//! A cursor shows what there was when it was declared, as PostgreSQL's do; FOR UPDATE and its kin, what there is when
//! it is fetched (found.rs). The receipt of a FETCH is that of DECLARE, grown older.

use super::portal;
use crate::prepared::{Prepared, VersionedPlan};
use crate::session_core::SessionCore;
use crate::state::Session;
use crate::state::found::{Found, Next, Rows};
use crate::state::portals::{Cursor, Positions, no_cursor};
use crate::state::transaction::Block;
use crate::transaction::suspended;
use core_domain::Guarantee;
use core_domain::time::cluster_micros;
use datum::Datum;
use executor::current_rows::CurrentRow;
use executor::statement::Outcome;
use executor::stream::{ColumnDesc, RowStream, Tables};
use plan::{CursorPlan, FetchPlan, Plan, TargetSource, WriteOp};
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::time::Instant;
use syntax::options::FetchDirection;
use system_tables::CursorInfo;

impl Session {
    pub(crate) async fn open_cursor(
        &mut self,
        name: &str,
        outer: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<()> {
        self.portals.check_new(name)?;
        let alone = self.txn.block == Block::None;
        let (outer, ctx) = self.hold_and_begin(outer, prepared, &params.into()).await?;
        let Plan::DeclareCursor(plan) = &outer.planned.plan else {
            return Err(SqlError::internal("DECLARE CURSOR has become another statement"));
        };
        let (core, server) = (self.core.clone(), self.server.clone());
        let limits = core.limit_reached(ctx.limits);
        let found = tokio::select! {
            biased;
            found = self.lending(Found::find(&server, plan, &ctx)) => found,
            error = tokio::task::coop::unconstrained(limits) => Err(error),
        };
        let (found, guarantee) = found?;
        let positions = match &found {
            Found::Next(Some(next)) => positions(&self.core, next)?,
            Found::Rows(Rows { rest: Some(query), .. }) => {
                self.txn.keep_suspended(query, &outer);
                if plan.hold {
                    query.hold();
                }
                None
            }
            Found::Rows(_) | Found::Next(None) => None,
        };
        let columns = plan.query.columns.as_deref().unwrap_or_default().iter();
        let columns = columns.map(|c| ColumnDesc {
            name: c.name.as_str().into(),
            ty: c.ty.clone(),
            table_oid: c.table_oid,
            attnum: c.attnum,
            collation: c.collation,
        });
        let info = CursorInfo {
            name: name.to_owned(),
            statement: prepared.text.to_string(),
            is_holdable: plan.hold,
            is_binary: plan.binary,
            is_scrollable: plan.scroll.unwrap_or(matches!(found, Found::Rows(_))),
            declared: cluster_micros(),
        };
        let cursor = Cursor {
            columns: columns.collect(),
            found,
            positions,
            tables: Tables::of(&plan.query.plan, &outer.planned.uses, &ctx.catalog),
            guarantee: Guarantee { asked: self.effective.consistency, ..guarantee },
            read: Instant::now(),
            hold: plan.hold,
            committed: false,
            number: self.txn.cursors,
            info,
        };
        self.txn.cursors += 1;
        self.portals.cursors.insert(name.to_owned(), cursor);
        if alone {
            self.commit().await?;
        }
        Ok(())
    }

    pub(crate) async fn fetch(&mut self, plan: &FetchPlan) -> SqlResult<Outcome> {
        let (core, limits) = (self.core.clone(), self.limits());
        make_rows_for(self, plan).await?;
        let changed = self.changed_catalog();
        let Some(cursor) = self.portals.cursors.get_mut(&plan.cursor) else {
            return portal::fetch_from_portal(self, plan).await;
        };
        cursor.tables.refuse_changed(&plan.cursor, changed.as_deref())?;
        let (kept, columns) = (Kept::new(), cursor.columns.clone());
        let (guarantee, read) = (cursor.guarantee.clone(), cursor.read);
        let (rows, count) = match &mut cursor.found {
            Found::Rows(rows) => {
                let rows = rows.fetch(plan.direction)?;
                let count = rows.len();
                (rows, count)
            }
            Found::Next(next) => {
                let mut found = next.take().ok_or_else(|| {
                    let message = format!("portal \"{}\" cannot be run", plan.cursor);
                    SqlError::new("55000", message)
                })?;
                let rows = tokio::select! {
                    biased;
                    rows = self.lending(found.fetch(plan, limits, &kept)) => rows?,
                    error = tokio::task::coop::unconstrained(core.limit_reached(limits)) => {
                        return Err(error);
                    }
                };
                let stays = matches!(plan.direction, FetchDirection::Forward(Some(0)));
                let positions = positions(&self.core, &found)?;
                // A function of the cursor's query may have closed it.
                if let Some(cursor) = self.portals.cursors.get_mut(&plan.cursor)
                    && let Found::Next(next @ None) = &mut cursor.found
                {
                    *next = Some(found);
                    if !stays {
                        cursor.positions = positions;
                    }
                }
                rows
            }
        };
        if plan.is_move {
            return Ok(Outcome::Complete { tag: format!("MOVE {count}") });
        }
        let staleness = guarantee.staleness.saturating_add(read.elapsed());
        *self.meter.new_receipt() = Guarantee { staleness, ..guarantee };
        let rows = RowStream::ready(rows).counted("FETCH ").keeping(kept);
        Ok(Outcome::Rows { columns, rows })
    }

    /// The row that `planned` names by WHERE CURRENT OF.
    ///
    /// # Errors
    /// 34000, 24000: there is none.
    pub(crate) fn current_row(
        &self,
        planned: &plan::Planned,
        params: &[Datum],
    ) -> SqlResult<Option<Arc<CurrentRow>>> {
        let Plan::Write(write) = &planned.plan else { return Ok(None) };
        let source = match &write.op {
            WriteOp::Update(update) => &update.source,
            WriteOp::Delete(delete) => &delete.source,
            WriteOp::Insert(_) | WriteOp::Merge(_) => return Ok(None),
        };
        let TargetSource::CurrentOf(name) = source else { return Ok(None) };
        let name: &str = match planned.cursor_variable.and_then(|variable| params.get(variable)) {
            Some(Datum::Text(name)) => name,
            _ => name,
        };
        let refused = |what: &str| SqlError::new("24000", format!("cursor \"{name}\" {what}"));
        let (positions, tables) = match self.portals.cursors.get(name) {
            Some(Cursor { found: Found::Next(None), .. }) => {
                return Err(refused("is not positioned on a row"));
            }
            Some(Cursor { positions: Some(positions), tables, .. }) => (positions, tables),
            None if self.portals.get(name).is_none() => return Err(no_cursor(name)),
            _ => return Err(SqlError::unsupported("WHERE CURRENT OF a cursor without FOR UPDATE")),
        };
        tables.refuse_changed(name, self.changed_catalog().as_deref())?;
        let table = &write.table.name;
        let mut meant = positions.iter().filter(|(locked, _)| *locked == write.table.oid);
        match (meant.next(), meant.next()) {
            (Some((_, Some(row))), None) => Ok(Some(row.clone())),
            (Some(_), None) => Err(refused("is not positioned on a row")),
            (Some(_), Some(_)) => Err(refused(&format!(
                "has multiple FOR UPDATE/SHARE references to table \"{table}\""
            ))),
            (None, _) => Err(refused(&format!(
                "does not have a FOR UPDATE/SHARE reference to table \"{table}\""
            ))),
        }
    }

    /// For Describe. Those of FETCH and EXECUTE are what they name has now.
    pub fn columns_of(&self, prepared: &Prepared) -> Option<Arc<[ColumnDesc]>> {
        match &prepared.plan().planned.plan {
            Plan::Fetch(fetch) if !fetch.is_move => self.portals.columns_of(&fetch.cursor),
            Plan::Execute(execute) if execute.into.is_none() => {
                self.prepared.get(&execute.name).ok()?.columns.clone()
            }
            _ => prepared.columns.clone(),
        }
    }
}

pub(crate) async fn declare_cursor(
    session: &mut Session,
    plan: &CursorPlan,
    outer: &Arc<VersionedPlan>,
    prepared: &Arc<Prepared>,
    params: Vec<Datum>,
) -> SqlResult<Outcome> {
    if session.txn.block == Block::None && !plan.hold {
        return Err(SqlError::new(
            "25P01",
            "DECLARE CURSOR can only be used in transaction blocks",
        ));
    }
    session.open_cursor(&plan.name, outer, prepared, params).await?;
    Ok(Outcome::Complete { tag: "DECLARE CURSOR".to_owned() })
}

/// Has a cursor with volatile functions make the rows that `plan` moves over, if it has not made them yet.
async fn make_rows_for(session: &mut Session, plan: &FetchPlan) -> SqlResult<()> {
    let lacking = match session.portals.cursors.get(&plan.cursor) {
        Some(Cursor { found: Found::Rows(rows), number, .. }) => {
            rows.lacking(plan.direction).map(|lacking| (lacking, *number))
        }
        _ => None,
    };
    let Some(((query, wanted), declared)) = lacking else { return Ok(()) };
    let more = Box::pin(suspended::resume(session, &query, wanted, &Kept::new())).await?;
    match session.portals.cursors.get_mut(&plan.cursor) {
        Some(Cursor { found: Found::Rows(rows), number, .. }) if *number == declared => {
            rows.extend(more, wanted)
        }
        // A function of its query has closed it.
        _ => Err(no_cursor(&plan.cursor)),
    }
}

fn positions(core: &SessionCore, next: &Next) -> SqlResult<Option<Positions>> {
    let follow = |key| core.current_rows.follow(key);
    let keys = next.current_keys()?;
    Ok(keys.map(|keys| keys.into_iter().map(|(table, key)| (table, key.map(follow))).collect()))
}
