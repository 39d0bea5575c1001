//! FOR UPDATE and its kin: which rows the clauses of a query mean.
//!
//! Beside the select list, `LockRows` gets the whole row that FROM has joined, and is told which part of it
//! came from where: it locks by the row keys in there, and looks again at what has changed. A view or a
//! subquery that passes its rows on one by one hands up the parts of its own FROM:
//!
//! ```text
//! SELECT id FROM v WHERE id = 1 FOR UPDATE       v: SELECT id, n FROM t WHERE n > 5
//!
//! Project id
//!   LockRows t: columns 1 and 2
//!     Project id, and t's row
//!       Filter id = 1
//!         Project id, n, and t's row             the view's
//!           Filter n > 5
//!             Scan t
//! ```
//!
//! Where a query's own LIMIT, WITH or FOR UPDATE chooses first, it is as if the clause stood in it, too:
//! what it chooses is locked, whether it gets through the query around it or not. As in PostgreSQL,
//! what groups or combines rows is refused. Unlike there, that goes for a view with UNION as well,
//! whose rows PostgreSQL answers without locking them.

use super::bind_query;
use super::from::Source;
use super::select::select_in_from;
use crate::scope::Part;
use crate::state::Binder;
use catalog::TableDescriptor;
use core_domain::LockMode;
use datum::{ColumnType, SqlType};
use expr::Expr;
use plan::{Field, Rel, RelNode, RowLock, RowSource, one_row};
use sql_error::SqlError;
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{Locking, Query, Select, SetExpr};
use syntax::locks::RowLockWait;

/// The rows of a query in FROM.
pub(crate) struct Handed {
    pub rel: Rel,
    /// Its columns; behind them come those of the parts.
    pub visible: usize,
    /// None if its rows are not those of tables.
    pub parts: Vec<Part>,
}

impl Handed {
    fn whole(rel: Rel) -> Self {
        Self { visible: rel.width(), rel, parts: Vec::new() }
    }

    /// Gives names to what can be seen.
    pub(crate) fn named(mut self, name: impl FnOnce(Rel) -> Result<Source>) -> Result<Source> {
        let hidden = self.rel.fields.split_off(self.visible);
        let mut source = name(self.rel)?;
        source.rel.fields.extend(hidden);
        source.scope.parts = self.parts;
        Ok(source)
    }
}

/// Whether a clause speaks of the table or query that is called `alias`.
fn means(clause: &Locking, alias: &str) -> bool {
    clause.of.is_empty() || clause.of.iter().any(|name| name.name() == alias)
}

/// How errors name a clause.
pub(crate) fn words(clause: &Locking) -> &'static str {
    match clause.mode {
        LockMode::ForUpdate | LockMode::Exclusive => "FOR UPDATE",
        LockMode::ForNoKeyUpdate | LockMode::NoKeyExclusive => "FOR NO KEY UPDATE",
        LockMode::Share => "FOR SHARE",
        LockMode::KeyShare | LockMode::Unchanged => "FOR KEY SHARE",
    }
}

/// 0A000: `FOR UPDATE is not allowed with GROUP BY clause`.
pub(super) fn not_allowed(clause: &Locking, with: &str) -> SqlError {
    SqlError::new("0A000", format!("{} is not allowed with {with}", words(clause)))
}

/// The parts with what `clauses` want of them. As in PostgreSQL, the strongest counts, and who does not
/// want to wait does not.
///
/// # Errors
/// 0A000 within a FULL JOIN, also where WHERE would make an inner one of it: a row that has changed may
/// come out as two.
pub(super) fn locked(clauses: &[Locking], parts: Vec<Part>) -> Result<Vec<RowSource>> {
    let patience = |wait: &RowLockWait| match wait {
        RowLockWait::NoWait => 0,
        RowLockWait::SkipLocked => 1,
        RowLockWait::Wait => 2,
    };
    let lock = |part: Part| {
        let is_table = part.row.table.is_some();
        let meant = || clauses.iter().filter(|c| is_table && means(c, &part.alias));
        let strongest = meant().reduce(|a, b| if a.mode.covers(b.mode) { a } else { b });
        if let Some(clause) = strongest.filter(|_| part.in_full_join) {
            let what = "cannot be applied to the nullable side of an outer join";
            return Err(SqlError::new("0A000", format!("{} {what}", words(clause))));
        }
        let wait = meant().map(|clause| clause.wait).min_by_key(patience);
        let lock = strongest.zip(wait).map(|(clause, wait)| RowLock { mode: clause.mode, wait });
        Ok(RowSource { lock, ..part.row })
    };
    parts.into_iter().map(lock).collect()
}

/// Adds a column that is never NULL: a row of NULLs is not the empty side of an outer join.
pub(super) fn mark_rows(rel: &mut Rel) {
    let input = Box::new(std::mem::replace(rel, one_row()));
    let mut fields = input.fields.clone();
    let columns = fields.iter().enumerate();
    let mut exprs: Vec<Expr> = columns.map(|(i, f)| Expr::column(i, f.ty.clone())).collect();
    exprs.push(Expr::bool(true));
    fields.push(Field::new("", ColumnType::plain(SqlType::Bool)));
    *rel = Rel::new(RelNode::Project { input, exprs }, fields);
}

/// Whether FOR UPDATE or its kin lock the rows of the FROM item called `alias`.
pub(super) fn is_locked(binder: &Binder<'_>, alias: &str) -> bool {
    binder.locking.iter().flatten().any(|clause| means(clause, alias))
}

/// Remembers a bound item of a FROM clause whose rows must be told apart. `table`: they are that table's.
pub(super) fn note_part(
    binder: &mut Binder<'_>,
    source: &mut Source,
    table: Option<Arc<TableDescriptor>>,
) {
    // A join is known by what it joins, and so is a query that hands up its parts.
    if binder.locking.is_none() || !source.scope.parts.is_empty() {
        return;
    }
    if table.is_none() {
        mark_rows(&mut source.rel);
    }
    let id = binder.fresh_source();
    source.rel.source = Some(id);
    let alias = source.scope.tables.first().map_or_else(String::new, |t| t.alias.clone());
    let row = RowSource { id, columns: 0..source.rel.width(), table, lock: None };
    source.scope.parts.push(Part { alias, in_full_join: false, row });
}

/// A query in FROM, a view's or a subquery called `alias`.
pub(super) fn query_in_from(binder: &mut Binder<'_>, query: &Query, alias: &str) -> Result<Handed> {
    let Some(around) = binder.locking.take() else {
        return bind_query(binder, query).map(Handed::whole);
    };
    let meant = around.iter().filter(|clause| means(clause, alias));
    let clauses: Vec<Locking> =
        meant.map(|clause| Locking { of: Vec::new(), ..clause.clone() }).collect();
    let chooses = query.with.is_some()
        || query.limit.is_some()
        || query.offset.is_some()
        || !query.locking.is_empty();
    let result = match &query.body {
        SetExpr::Select(select) if !chooses => select_in_from(binder, select, query, &clauses),
        SetExpr::Select(_) | SetExpr::SetOp { .. } | SetExpr::Nested(_) if !clauses.is_empty() => {
            let mut query = query.clone();
            query.locking.extend(clauses);
            bind_query(binder, &query).map(Handed::whole)
        }
        SetExpr::Select(_) | SetExpr::SetOp { .. } | SetExpr::Nested(_) | SetExpr::Values(_) => {
            bind_query(binder, query).map(Handed::whole)
        }
    };
    binder.locking = Some(around);
    let mut handed = result?;
    handed.parts.iter_mut().for_each(|part| part.alias = alias.to_owned());
    Ok(handed)
}

/// # Errors
/// Names after OF of which nothing can be locked: 42P01, 0A000, 42601.
pub(super) fn check_locked_names(binder: &mut Binder<'_>, clause: &Locking) -> Result<()> {
    let words = words(clause);
    for name in &clause.of {
        if name.parts.len() > 1 {
            let message = format!("{words} must specify unqualified relation names");
            return Err(binder.error("42601", message, name.pos()));
        }
        let scope = &binder.level().scope;
        let table = scope.tables.iter().find(|table| table.alias == name.name());
        // Tables may be meant though the alias of a join hides them.
        let is_part = scope.parts.iter().any(|part| part.alias == name.name());
        let (state, message) = match table.map(|table| table.rowless) {
            Some(Some(what)) => ("0A000", format!("{words} cannot be applied to {what}")),
            None if !is_part => {
                ("42P01", format!("relation \"{name}\" in {words} clause not found in FROM clause"))
            }
            Some(None) | None => continue,
        };
        return Err(binder.error(state, message, name.pos()));
    }
    Ok(())
}

/// What keeps the rows of a SELECT from being those of its tables.
pub(super) fn merges_rows(
    binder: &mut Binder<'_>,
    select: &Select,
    grouped: bool,
) -> Option<&'static str> {
    let level = binder.level();
    if select.distinct.is_some() {
        Some("DISTINCT clause")
    } else if !select.group.is_empty() {
        Some("GROUP BY clause")
    } else if select.having.is_some() {
        Some("HAVING clause")
    } else if grouped {
        Some("aggregate functions")
    } else if !level.windows.is_empty() {
        Some("window functions")
    } else if !level.sets.is_empty() {
        Some("set-returning functions in the target list")
    } else {
        None
    }
}
