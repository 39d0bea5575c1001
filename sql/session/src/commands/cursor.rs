//! DECLARE, FETCH, MOVE, CLOSE.
//!
//! A cursor shows what there was when it was declared, as PostgreSQL's do; FOR UPDATE and its kin, what there is when
//! it is fetched (found.rs). The receipt of a FETCH is that of DECLARE, grown older.

use super::found::{Found, Next, Rows};
use super::transaction::Block;
use super::{Session, now_micros};
use crate::session::prepared::{Prepared, VersionedPlan};
use catalog::Oid;
use core_domain::Guarantee;
use datum::Datum;
use executor::current_rows::CurrentRow;
use executor::statement::Outcome;
use executor::stream::{ColumnDesc, RowStream, Tables};
use plan::{CursorPlan, FetchPlan, Plan, TargetSource, WriteOp};
use sql_base::memory::Kept;
use sql_base::{SqlError, SqlResult};
use std::sync::Arc;
use std::time::Instant;
use syntax::options::FetchDirection;
use system_tables::CursorInfo;

type Positions = Vec<(Oid, Option<Arc<CurrentRow>>)>;

pub(super) struct Cursor {
    columns: Arc<[ColumnDesc]>,
    found: Found,
    /// The tables that it locks, each with the row that it is positioned on. `None` if it locks no rows.
    positions: Option<Positions>,
    tables: Tables,
    guarantee: Guarantee,
    read: Instant,
    hold: bool,
    /// A held cursor of a transaction that has not committed yet goes if it rolls back.
    committed: bool,
    /// How many its transaction had declared before.
    number: usize,
    /// For pg_cursors.
    pub info: CursorInfo,
}

impl Cursor {
    pub fn is_held(&self) -> bool {
        self.hold && self.committed
    }

    /// Whether it stays if its transaction goes back to where it had declared `count` cursors.
    pub fn is_of_before(&self, count: usize) -> bool {
        self.committed || self.number < count
    }
}

impl Session {
    pub(super) async fn declare_cursor(
        &mut self,
        plan: &CursorPlan,
        outer: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<Outcome> {
        if self.txn.block == Block::None && !plan.hold {
            return Err(SqlError::new(
                "25P01",
                "DECLARE CURSOR can only be used in transaction blocks",
            ));
        }
        self.open_cursor(&plan.name, outer, prepared, params).await?;
        Ok(Outcome::Complete { tag: "DECLARE CURSOR".to_owned() })
    }

    pub(super) async fn open_cursor(
        &mut self,
        name: &str,
        outer: &Arc<VersionedPlan>,
        prepared: &Arc<Prepared>,
        params: Vec<Datum>,
    ) -> SqlResult<()> {
        self.check_new_portal(name)?;
        let alone = self.txn.block == Block::None;
        let (outer, ctx) = self.hold_and_begin(outer, prepared, &params.into()).await?;
        let Plan::DeclareCursor(plan) = &outer.planned.plan else {
            return Err(SqlError::internal("DECLARE CURSOR has become another statement"));
        };
        let (core, server) = (self.core.clone(), self.server.clone());
        let limits = ctx.limits.reached(&core);
        let found = tokio::select! {
            biased;
            found = self.lending(Found::find(&server, plan, &ctx)) => found,
            error = tokio::task::coop::unconstrained(limits) => Err(error),
        };
        let (found, guarantee) = found?;
        let positions = match &found {
            Found::Next(Some(next)) => self.positions(next)?,
            Found::Rows(Rows { rest: Some(query), .. }) => {
                self.keep_suspended(query, &outer);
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
            declared: now_micros(),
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
        self.cursors.insert(name.to_owned(), cursor);
        if alone {
            self.commit().await?;
        }
        Ok(())
    }

    pub(super) async fn fetch(&mut self, plan: &FetchPlan) -> SqlResult<Outcome> {
        let (core, limits) = (self.core.clone(), self.limits());
        self.make_rows_for(plan).await?;
        let changed = self.changed_catalog();
        let Some(cursor) = self.cursors.get_mut(&plan.cursor) else {
            return self.fetch_from_portal(plan).await;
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
                    error = tokio::task::coop::unconstrained(limits.reached(&core)) => {
                        return Err(error);
                    }
                };
                let stays = matches!(plan.direction, FetchDirection::Forward(Some(0)));
                let positions = self.positions(&found)?;
                // A function of the cursor's query may have closed it.
                if let Some(cursor) = self.cursors.get_mut(&plan.cursor)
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
        *self.new_receipt() = Guarantee { staleness, ..guarantee };
        let rows = RowStream::ready(rows).counted("FETCH ").keeping(kept);
        Ok(Outcome::Rows { columns, rows })
    }

    /// Has a cursor with volatile functions make the rows that `plan` moves over, if it has not made them yet.
    async fn make_rows_for(&mut self, plan: &FetchPlan) -> SqlResult<()> {
        let lacking = match self.cursors.get(&plan.cursor) {
            Some(Cursor { found: Found::Rows(rows), number, .. }) => {
                rows.lacking(plan.direction).map(|lacking| (lacking, *number))
            }
            _ => None,
        };
        let Some(((query, wanted), declared)) = lacking else { return Ok(()) };
        let more = Box::pin(self.resume(&query, wanted, &Kept::new())).await?;
        match self.cursors.get_mut(&plan.cursor) {
            Some(Cursor { found: Found::Rows(rows), number, .. }) if *number == declared => {
                rows.extend(more, wanted)
            }
            // A function of its query has closed it.
            _ => Err(no_cursor(&plan.cursor)),
        }
    }

    fn positions(&self, next: &Next) -> SqlResult<Option<Positions>> {
        let follow = |key| self.core.current_rows.follow(key);
        let keys = next.current_keys()?;
        Ok(keys.map(|keys| keys.into_iter().map(|(table, key)| (table, key.map(follow))).collect()))
    }

    /// The row that `planned` names by WHERE CURRENT OF.
    ///
    /// # Errors
    /// 34000, 24000: there is none.
    pub(super) fn current_row(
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
        let (positions, tables) = match self.cursors.get(name) {
            Some(Cursor { found: Found::Next(None), .. }) => {
                return Err(refused("is not positioned on a row"));
            }
            Some(Cursor { positions: Some(positions), tables, .. }) => (positions, tables),
            None if self.portal(name).is_none() => return Err(no_cursor(name)),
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
            Plan::Fetch(fetch) if !fetch.is_move => self.columns_of_cursor(&fetch.cursor),
            Plan::Execute(execute) => self.prepared(&execute.name).ok()?.columns.clone(),
            _ => prepared.columns.clone(),
        }
    }

    /// Also of a portal.
    pub fn columns_of_cursor(&self, name: &str) -> Option<Arc<[ColumnDesc]>> {
        match self.cursors.get(name) {
            Some(cursor) => Some(cursor.columns.clone()),
            None => self.portal(name)?.prepared.columns.clone(),
        }
    }

    pub(super) fn close_cursor(&mut self, name: Option<&str>) -> SqlResult<Outcome> {
        let tag = match name {
            Some(name) if self.close_portal(name) => "CLOSE CURSOR",
            Some(name) => return Err(no_cursor(name)),
            None => {
                self.cursors.clear();
                self.forget_portals();
                "CLOSE CURSOR ALL"
            }
        };
        Ok(Outcome::Complete { tag: tag.to_owned() })
    }

    /// At commit: held cursors stay, the others are closed.
    pub(super) fn hold_cursors(&mut self) {
        if self.cursors.is_empty() {
            return;
        }
        self.cursors.retain(|_, cursor| cursor.hold);
        for cursor in self.cursors.values_mut() {
            cursor.committed = true;
        }
    }
}

pub(super) fn no_cursor(name: &str) -> SqlError {
    SqlError::new("34000", format!("cursor \"{name}\" does not exist"))
}
