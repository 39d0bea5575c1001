//! The system columns `tableoid`, `ctid`, `xmin`, `xmax` and `shanghai_commit_timestamp`.
//!
//! `xmin` is read from the stored row, and `ctid` is computed from it and the row's key. Either can change what a scan must give,
//! and FROM is bound before the expressions that use them. So the first mention is noted, and the statement is bound again.
//!
//! The rows of an UPDATE or DELETE have `xmin` twice, because the writer replaces the first by its own:
//!
//! ```text
//! [columns][row id, if any][tableoid, if the table covers others][xmin][old xmin][row id again, if any]
//! ```

use super::descendants::with_descendants;
use super::partitions::with_partitions;
use super::virtual_columns::with_expressions_of;
use super::{Source, stored_table};
use crate::query::scalar::column::{read_column, unless_absent};
use crate::scope::{Clause, Presence, ROW_VERSION, Scope, ScopeColumn, ScopeTable};
use crate::state::Binder;
use catalog::{Oid, Privileges, RowKey, TableDescriptor};
use core_domain::TxnId;
use datum::{Datum, SqlType};
use expr::{Comparison, Expr};
use plan::{Collation, Field, Rel, RelNode};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{Ident, ObjectName, TableAlias};

/// What a statement does with the rows of a table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScanUse {
    Read,
    Lock,
    /// UPDATE and DELETE of the table itself.
    Change,
    /// MERGE into the table itself. Its `xmin` comes last.
    Merge,
    /// Changes through a view. They cannot read `xmin`.
    ChangeWithoutXmin,
}

/// The field that keeps the `xmin` of a changed row's old version. It follows that of the new one.
pub(crate) const OLD_XMIN: &str = "old xmin";

impl Scope {
    /// For the first table. Only a name finds it.
    pub(crate) fn add_system_column(&mut self, name: &str, expr: Expr) {
        self.tables[0].system.push(self.columns.len());
        self.columns.push(ScopeColumn {
            name: name.to_owned(),
            expr,
            bare: false,
            origin: None,
            collation: Collation::Default,
        });
    }
}

/// As `stored_table`, with system columns. A table that covers others gives located rows.
pub(crate) fn scanned(
    binder: &mut Binder<'_>,
    table: &Arc<TableDescriptor>,
    name: &ObjectName,
    alias: Option<&TableAlias>,
    usage: ScanUse,
    only: bool,
) -> Result<Source> {
    let has_ctid = is_mentioned(binder, table, "ctid");
    // The recheck of a locked row cannot read `xmin` through a parent.
    let has_xmin = (has_ctid || is_mentioned(binder, table, "xmin"))
        && usage != ScanUse::ChangeWithoutXmin
        && !(usage == ScanUse::Lock && table.covers_others());
    if has_ctid && !has_xmin && usage == ScanUse::Lock && !has_only_places(binder) {
        binder.missed_system_columns.insert(ONLY_PLACES);
    }
    let width = table.columns.len();
    let (mut source, place, xmin) = if table.is_partitioned() {
        let mut source = with_partitions(binder, table, name, alias, only)?;
        if has_xmin {
            add_xmin(&mut source.rel, table);
            source.rel = rearranged(source.rel, width, &[1, 2, 0]);
        }
        let place = has_ctid.then(|| located_place(binder, table, width, width + 1)).transpose()?;
        (source, place, width + 2)
    } else if table.has_children() && !(only && usage == ScanUse::Read) {
        let source = with_descendants(binder, table, name, alias, only, has_xmin)?;
        (source, Some(Expr::column(width, SqlType::Tid)), width + 2)
    } else {
        let mut source =
            stored_table(binder, table, name, alias, has_ctid || usage != ScanUse::Read)?;
        if table.has_children() {
            let own = Expr::constant(Datum::Oid(table.oid), SqlType::Oid);
            source.scope.add_system_column("tableoid", own);
        }
        let (mut xmin, mut row_id) = (width, width);
        if has_xmin {
            add_xmin(&mut source.rel, table);
            row_id += 1;
            if usage == ScanUse::Change && table.row_key() == RowKey::Hidden {
                (source.rel, xmin, row_id) =
                    (rearranged(source.rel, width, &[1, 0]), width + 1, width + 3);
            } else if usage == ScanUse::Merge && table.row_key() == RowKey::Hidden {
                (source.rel, xmin, row_id) =
                    (rearranged(source.rel, width, &[1, 0]), width + 1, width);
            }
        }
        let place = has_ctid.then(|| place_of(binder, table, table, row_id)).transpose()?;
        (source, place, xmin)
    };
    source.rel = with_expressions_of(binder, table, source.rel, usage)?;
    if has_xmin && usage == ScanUse::Change {
        let mut tail: Vec<usize> = (0..=xmin - width).chain([xmin - width]).collect();
        tail.extend((xmin == width + 1).then_some(0));
        source.rel = rearranged(source.rel, width, &tail);
        source.rel.fields[xmin + 1].name = OLD_XMIN.into();
    }
    let xmin = has_xmin.then(|| Expr::column(xmin, SqlType::Xid));
    if let Some(place) = place.filter(|_| has_ctid) {
        source.scope.add_system_column("ctid", ctid_of(binder, place, xmin.clone())?);
    }
    xmin.into_iter().for_each(|xmin| source.scope.add_system_column("xmin", xmin));
    Ok(source)
}

pub(crate) fn is_mentioned(
    binder: &Binder<'_>,
    table: &TableDescriptor,
    column: &'static str,
) -> bool {
    binder.scanned_system_columns.contains(&(table.oid, column))
}

/// Noted among the system columns if one `ctid` of the statement can have no version. Then none has, so that they compare.
const ONLY_PLACES: (Oid, &str) = (0, "ctid");

fn has_only_places(binder: &Binder<'_>) -> bool {
    binder.scanned_system_columns.contains(&ONLY_PLACES)
}

/// For `ctid <> ALL (query)`, which compares bytes: `value` of the query in the form of `ctid`, or else an error.
pub(crate) fn comparable_with(binder: &Binder<'_>, ctid: &Expr, value: Expr) -> Result<Expr> {
    let is_ctid = matches!(ctid, Expr::Call { func, .. } if func.def.name == "tid_with_version");
    if !is_ctid || *value.sql_type() != SqlType::Tid {
        return Ok(value);
    }
    let args = vec![value, Expr::bool(!has_only_places(binder))];
    binder.resolver.resolve_scalar("tid_comparable", args, None)
}

/// Without `xmin`, it matches every version of its row.
fn ctid_of(binder: &Binder<'_>, place: Expr, xmin: Option<Expr>) -> Result<Expr> {
    let xmin = xmin.filter(|_| !has_only_places(binder));
    let xmin = xmin.unwrap_or_else(|| Expr::constant(Datum::Oid(0), SqlType::Xid));
    binder.resolver.resolve_scalar("tid_with_version", vec![place, xmin], None)
}

/// The key of a row of `leaf` as a `tid`. The row has the columns of `table`, and a hidden row id at `row_id`.
pub(super) fn place_of(
    binder: &Binder<'_>,
    leaf: &TableDescriptor,
    table: &TableDescriptor,
    row_id: usize,
) -> Result<Expr> {
    let key = match leaf.row_key() {
        RowKey::Hidden => vec![Expr::column(row_id, SqlType::Int8)],
        RowKey::PrimaryKey(_) => {
            let ordinals = leaf.ordinals_in(table);
            let column = |at: usize| Expr::column(ordinals[at], leaf.columns[at].ty.clone());
            leaf.row_key_ordinals().into_iter().map(column).collect()
        }
    };
    binder.resolver.resolve_scalar("tid_of_key", key, None)
}

/// The same for a row of any partition of `table`, which may have keys of their own.
fn located_place(
    binder: &Binder<'_>,
    table: &TableDescriptor,
    row_id: usize,
    tableoid: usize,
) -> Result<Expr> {
    let (usual, mut branches) = (place_of(binder, table, table, row_id)?, Vec::new());
    for leaf in binder.context.catalog.leaf_partitions(table.oid) {
        let place = place_of(binder, leaf, table, row_id)?;
        if place != usual {
            let own = Expr::constant(Datum::Oid(leaf.oid), SqlType::Oid);
            let tableoid = Expr::column(tableoid, SqlType::Oid);
            branches.push((binder.resolver.compare(Comparison::Eq, tableoid, own, None)?, place));
        }
    }
    Ok(match branches.is_empty() {
        true => usual,
        false => Expr::Case { branches, otherwise: Some(Box::new(usual)), ty: SqlType::Tid.into() },
    })
}

/// Adds those of RETURNING to the `scope` of an INSERT. Returns the extra columns that they read.
pub(crate) fn inserted_system_columns(
    binder: &Binder<'_>,
    table: &TableDescriptor,
    scope: Option<&mut Scope>,
) -> Result<[Field; 4]> {
    // PostgreSQL's type of `xmax` is xid, which compares with integers, too.
    let extras = [
        ("xmax", SqlType::Oid),
        ("tableoid", SqlType::Oid),
        ("xmin", SqlType::Xid),
        ("", SqlType::Int8),
    ];
    if let Some(scope) = scope {
        let width = table.columns.len();
        for (at, (name, ty)) in (width..).zip(&extras[..3]) {
            scope.add_system_column(name, Expr::column(at, ty.clone()));
        }
        if is_mentioned(binder, table, "ctid") {
            let place = match table.is_partitioned() {
                true => located_place(binder, table, width + 3, width + 1)?,
                false => place_of(binder, table, table, width + 3)?,
            };
            let xmin = Expr::column(width + 2, SqlType::Xid);
            scope.add_system_column("ctid", ctid_of(binder, place, Some(xmin))?);
        }
    }
    Ok(extras.map(|(name, ty)| Field::new(name, ty.into())))
}

/// `None` if `name` is no system column, or if no table is in scope.
pub(crate) fn system_column(
    binder: &mut Binder<'_>,
    qualifier: &[Ident],
    name: &Ident,
) -> Result<Option<Expr>> {
    if name.name == "shanghai_commit_timestamp" {
        let mut part = |own: &str| {
            system_column(binder, qualifier, &Ident { name: own.to_owned(), pos: name.pos })
        };
        let row = part("tableoid")?.zip(part("ctid")?).zip(part("xmin")?);
        return Ok(row.map(|((table, tid), xmin)| Expr::commit_timestamp([table, tid, xmin])));
    }
    let Some(column) = catalog::SYSTEM_COLUMNS.into_iter().find(|own| *own == name.name) else {
        return Ok(None);
    };
    let Some(Found { level, relation, position, presence }) =
        find_system_column(binder, qualifier, name)?
    else {
        return Ok(None);
    };
    let catalog = binder.context.catalog;
    let id = catalog::ColumnId::of_system_column(column).map(|id| usize::from(id.0));
    binder.need(Privileges::SELECT, relation, id);
    // The text of a `ctid` may hold the key.
    if let Some(table) = catalog.table(relation).filter(|_| column == "ctid") {
        binder.need_each(Privileges::SELECT, relation, &table.primary_key_ordinals());
    }
    if let Some(position) = position {
        return Ok(Some(read_column(binder, level, position, name.pos)));
    }
    let table = catalog.table(relation);
    let covers_others = table.is_some_and(|own| own.covers_others());
    let what = match column {
        // The rows of a child or a partition are tested by its own copy of a check.
        "tableoid"
            if binder.policies.is_off
                || !covers_others
                || binder.levels[level].clause == Clause::Check =>
        {
            let oid = Expr::constant(Datum::Oid(relation), SqlType::Oid);
            return Ok(unless_absent(binder, level, presence, oid));
        }
        // Any change of a system table's row changes the catalog's version.
        "xmin"
            if table.is_none() && catalog::builtin::virtual_tables::by_oid(relation).is_some() =>
        {
            let xmin = catalog::xmin::of(TxnId(catalog.version()));
            let xmin = Expr::constant(Datum::Oid(xmin), SqlType::Xid);
            return Ok(unless_absent(binder, level, presence, xmin));
        }
        "ctid" | "xmin" if table.is_some_and(|own| !is_mentioned(binder, own, column)) => {
            binder.missed_system_columns.insert((relation, column));
            let ty = if column == "ctid" { SqlType::Tid } else { SqlType::Xid };
            return Ok(Some(Expr::null(ty)));
        }
        "tableoid" | "ctid" | "xmin" if covers_others => {
            format!("{column} of a table with partitions or children in this place")
        }
        "ctid" | "xmin" => format!("system column {column} in this place"),
        _ => format!("system column {column}"),
    };
    Err(SqlError::unsupported(what).at(binder.at(name.pos)))
}

/// The table that a system column belongs to.
struct Found {
    level: usize,
    relation: Oid,
    /// Of the column in the level's scope, if it has one.
    position: Option<usize>,
    presence: Presence,
}

fn find_system_column(
    binder: &Binder<'_>,
    qualifier: &[Ident],
    name: &Ident,
) -> Result<Option<Found>> {
    for (at, level) in binder.levels.iter().enumerate().rev().filter(|(_, own)| !own.hidden) {
        let scope = &level.scope;
        let is_stored = |own: &&ScopeTable| {
            own.relation.is_some()
                && (own.rowless.is_none()
                    || own.rowless == Some(ROW_VERSION) && !qualifier.is_empty())
        };
        let mut tables = scope.tables.iter().filter(is_stored);
        let table = match qualifier {
            [] => tables.next(),
            qualifier => scope.table_named(qualifier),
        };
        let Some(table) = table else { continue };
        let Some(relation) = table.relation.filter(|_| is_stored(&table)) else {
            return Ok(None);
        };
        // Programs may rely on `tableoid` meaning the first table.
        if qualifier.is_empty() && name.name != "tableoid" && tables.next().is_some() {
            let message = format!("column reference \"{}\" is ambiguous", name.name);
            return Err(binder.error(sqlstate::AMBIGUOUS_COLUMN, message, name.pos));
        }
        let mut own = table.system.iter().copied();
        let position = own.find(|it| scope.columns[*it].name == name.name);
        return Ok(Some(Found { level: at, relation, position, presence: table.presence.clone() }));
    }
    Ok(None)
}

/// Makes a scan of `table` give `xmin` after the table's own columns.
pub(super) fn add_xmin(scan: &mut Rel, table: &TableDescriptor) {
    if let RelNode::Scan { table: scanned, columns, .. } = &mut scan.node {
        *scanned = Arc::new(table.with_xmin());
        columns.push(table.columns.len());
        scan.fields.insert(table.columns.len(), Field::new("xmin", SqlType::Xid.into()));
    }
}

/// The first `width` columns of `input`, and then those that `tail` numbers from there on.
fn rearranged(input: Rel, width: usize, tail: &[usize]) -> Rel {
    let column =
        |at: usize| (Expr::column(at, input.fields[at].ty.clone()), input.fields[at].clone());
    let (exprs, fields) = (0..width).chain(tail.iter().map(|at| width + at)).map(column).unzip();
    Rel::new(RelNode::Project { input: Box::new(input), exprs }, fields)
}
