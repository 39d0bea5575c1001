//! ALTER TABLE/INDEX ... SPLIT and UNSPLIT, ALTER RANGE ... TRANSFER LEADER: which keys are meant.
//!
//! ```text
//! alter table t split at values (10), (20)     …| t: 1..9 |10..19 |20.. u …
//! alter table t split apart                    … s| t |u …
//! alter index t_a split at values ('m')        entries below 'm' | from 'm' on
//! ```
//!
//! Values are the leading columns of a key, as many as one likes, and are converted as INSERT does. A sharded key is split in each shard.

use crate::planned::{planned, skip};
use crate::query::scalar::bind_expr;
use crate::query::write::assign;
use crate::scope::{Clause, Scope};
use crate::state::Binder;
use catalog::keys::IndexKeys;
use catalog::table::ROWS_INDEX;
use catalog::{IndexDescriptor, Relation, TableDescriptor};
use core_domain::{Key, NodeId, RangeId, Span};
use datum::Datum;
use plan::{Plan, Planned, RangesPlan, Tag};
use sql_error::SqlError;
use syntax::Result;
use syntax::ast::{Expr as Ast, ObjectName, SplitPoints};
use syntax::options::ObjectKind;

pub(super) fn bind_split(
    binder: &mut Binder<'_>,
    kind: ObjectKind,
    name: &ObjectName,
    if_exists: bool,
    points: &SplitPoints,
) -> Result<Planned> {
    let (tag, a_kind) = match kind {
        ObjectKind::Index => ("ALTER INDEX", "an index"),
        _ => ("ALTER TABLE", "a table"),
    };
    if if_exists && binder.find_relation(name)?.is_none() {
        return Ok(skip(format!("relation \"{name}\" does not exist, skipping"), tag));
    }
    let (table, index) = match (kind, binder.relation(name)?) {
        (ObjectKind::Index, Relation::Index(table, index)) => (table, Some(index)),
        (ObjectKind::Table, Relation::Table(table)) => (table, None),
        (_, other) => {
            let message = format!("\"{}\" is not {a_kind}", other.name());
            return Err(binder.error("42809", message, name.pos()));
        }
    };
    if table.is_partitioned() {
        return Err(SqlError::unsupported("splitting a partitioned table")
            .with_hint("Split its partitions."));
    }
    if index.is_some_and(|index| !index.is_ordered())
        && matches!(points, SplitPoints::Values(_) | SplitPoints::UnsplitValues(_))
    {
        return Err(SqlError::unsupported("AT VALUES for an index that is not ordered"));
    }
    let all = Span::prefix(match index {
        Some(index) => Key::index_prefix(table.id, index.id),
        None => Key::table_prefix(table.id),
    });
    let plan = match points {
        SplitPoints::Apart => RangesPlan::SplitApart(all),
        SplitPoints::UnsplitAll => RangesPlan::Unsplit(vec![all]),
        SplitPoints::Values(rows) | SplitPoints::UnsplitValues(rows) => {
            let splits = matches!(points, SplitPoints::Values(_));
            let Some(index) = index.or_else(|| table.index_by_id(ROWS_INDEX)) else {
                let message = format!("table \"{}\" has no primary key", table.name);
                let hint = match splits {
                    true => "Use SPLIT APART, or split one of its indexes.",
                    false => "Use UNSPLIT ALL, or unsplit one of its indexes.",
                };
                return Err(binder.error("42704", message, name.pos()).with_hint(hint));
            };
            let keys = split_keys(binder, table, index, rows)?;
            match splits {
                true => RangesPlan::SplitAt(keys),
                false => RangesPlan::Unsplit(keys.into_iter().map(Span::point).collect()),
            }
        }
    };
    Ok(planned(Plan::Ranges(plan), Tag(tag)))
}

fn split_keys(
    binder: &mut Binder<'_>,
    table: &TableDescriptor,
    index: &IndexDescriptor,
    rows: &[Vec<Ast>],
) -> Result<Vec<Key>> {
    let (encoder, ordinals) = (IndexKeys::new(table, index), table.index_ordinals(index));
    let table = &*table.with_keys_of(index);
    let mut keys = Vec::with_capacity(rows.len());
    for row in rows {
        if let Some(extra) = row.get(ordinals.len()) {
            let message = "SPLIT AT has more expressions than key columns";
            return Err(binder.error("42601", message, extra.pos));
        }
        let mut values = Vec::with_capacity(row.len());
        for (ast, ordinal) in row.iter().zip(&ordinals) {
            values.push(split_value(binder, ast, table, *ordinal)?);
        }
        keys.extend(encoder.boundaries_at(&values)?);
    }
    Ok(keys)
}

fn split_value(
    binder: &mut Binder<'_>,
    ast: &Ast,
    table: &TableDescriptor,
    ordinal: usize,
) -> Result<Datum> {
    binder.push_level(Scope::default(), Clause::InsertValues);
    let bound = bind_expr(binder, ast);
    let level = binder.pop_level();
    let bound = bound?;
    if !level.subqueries.is_empty() {
        return Err(binder.error("0A000", "cannot use subquery in SPLIT AT", ast.pos));
    }
    if !binder.resolver.params.snapshot().is_empty() {
        return Err(SqlError::new("42P02", "there is no parameter $1"));
    }
    let value = assign(binder, bound, &table.columns[ordinal], ast.pos)?;
    value.eval(&[], binder.resolver.ctx)
}

pub(super) fn transfer_leader(range: i64, node: i64) -> Result<Planned> {
    let id = |what: &str, number: i64| {
        let unknown = || SqlError::new("42704", format!("{what} {number} does not exist"));
        u64::try_from(number).map_err(|_| unknown())
    };
    let (range, node) = (RangeId(id("range", range)?), NodeId(id("node", node)?));
    let plan = RangesPlan::TransferLeader { range, node };
    Ok(planned(Plan::Ranges(plan), Tag("ALTER RANGE")))
}
