//! The system columns `tableoid`, `ctid`, `xmin` and `xmax`.
//!
//! `ctid` is computed from a row's key, and `xmin` is read from the stored row. Either can change what a scan must give,
//! and FROM is bound before the expressions that use them. So the first mention is noted, and the statement is bound again.

use super::descendants::with_descendants;
use super::partitions::with_partitions;
use super::{Source, stored_table};
use crate::query::scalar::column::{read_column, unless_absent};
use crate::scope::{Presence, Scope, ScopeColumn, ScopeTable};
use crate::state::Binder;
use catalog::{Oid, Privileges, RowKey, TableDescriptor};
use core_domain::TxnId;
use datum::{Datum, SqlType};
use expr::Expr;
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
    /// MERGE, and changes through a view. They cannot read `xmin`.
    ChangeWithoutXmin,
}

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
    if table.is_partitioned() {
        return with_partitions(binder, table, name, alias, only);
    }
    if table.has_children() && !(only && usage == ScanUse::Read) {
        return with_descendants(binder, table, name, alias, only);
    }
    let has_ctid = is_mentioned(binder, table, "ctid");
    let mut source = stored_table(binder, table, name, alias, has_ctid || usage != ScanUse::Read)?;
    if table.has_children() {
        let own = Expr::constant(Datum::Oid(table.oid), SqlType::Oid);
        source.scope.add_system_column("tableoid", own);
    }
    let mut ctid = has_ctid.then(|| ctid_of(binder, table)).transpose()?;
    if is_mentioned(binder, table, "xmin") && usage != ScanUse::ChangeWithoutXmin {
        let width = table.columns.len();
        let mut xmin = width;
        add_xmin(&mut source.rel, table);
        if usage == ScanUse::Change && table.row_key() == RowKey::Hidden {
            // The writer expects the row id right after the table's own columns.
            (source.rel, xmin) = (with_last_two_swapped(source.rel), width + 1);
        } else if let Some(ctid) = &mut ctid {
            ctid.map_columns(&|at| if at == width { at + 1 } else { at });
        }
        source.scope.add_system_column("xmin", Expr::column(xmin, SqlType::Xid));
    }
    ctid.into_iter().for_each(|ctid| source.scope.add_system_column("ctid", ctid));
    Ok(source)
}

fn is_mentioned(binder: &Binder<'_>, table: &TableDescriptor, column: &'static str) -> bool {
    binder.scanned_system_columns.contains(&(table.oid, column))
}

/// Over the table's columns and its hidden row id.
pub(super) fn ctid_of(binder: &Binder<'_>, table: &TableDescriptor) -> Result<Expr> {
    let column = |at: usize| Expr::column(at, table.columns[at].ty.clone());
    let key = match table.row_key() {
        RowKey::Hidden => vec![Expr::column(table.columns.len(), SqlType::Int8)],
        RowKey::PrimaryKey(_) => table.row_key_ordinals().into_iter().map(column).collect(),
    };
    binder.resolver.resolve_scalar("tid_of_key", key, None)
}

/// Adds those of RETURNING to the `scope` of an INSERT. Returns the extra columns that they read.
pub(crate) fn inserted_system_columns(
    binder: &Binder<'_>,
    table: &TableDescriptor,
    scope: Option<&mut Scope>,
) -> Result<[Field; 3]> {
    // PostgreSQL's type of `xmax` is xid, which compares with integers, too.
    let extras = [("xmax", SqlType::Oid), ("tableoid", SqlType::Oid), ("xmin", SqlType::Xid)];
    if let Some(scope) = scope {
        for (at, (name, ty)) in (table.columns.len()..).zip(&extras) {
            scope.add_system_column(name, Expr::column(at, ty.clone()));
        }
        if is_mentioned(binder, table, "ctid")
            && !table.is_partitioned()
            && table.row_key() != RowKey::Hidden
        {
            scope.add_system_column("ctid", ctid_of(binder, table)?);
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
    let known = ["tableoid", "ctid", "xmin", "xmax", "cmin", "cmax"];
    let Some(column) = known.into_iter().find(|own| *own == name.name) else { return Ok(None) };
    let Some(Found { level, relation, position, presence }) =
        find_system_column(binder, qualifier, name)?
    else {
        return Ok(None);
    };
    let catalog = binder.context.catalog;
    // These have no ACL of their own.
    let width = catalog.relation_by_oid(relation).map_or(0, |found| found.columns().len());
    binder.need_each(Privileges::SELECT, relation, &Vec::from_iter(0..width));
    if let Some(position) = position {
        return Ok(Some(read_column(binder, level, position, name.pos)));
    }
    let table = catalog.table(relation);
    let covers_others = table.is_some_and(|own| own.covers_others());
    let what = match column {
        "tableoid" if binder.policies.is_off || !covers_others => {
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
        let is_stored = |own: &&ScopeTable| own.relation.is_some() && own.rowless.is_none();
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
fn add_xmin(scan: &mut Rel, table: &TableDescriptor) {
    if let RelNode::Scan { table: scanned, columns, .. } = &mut scan.node {
        *scanned = Arc::new(table.with_xmin());
        columns.push(table.columns.len());
        scan.fields.insert(table.columns.len(), Field::new("xmin", SqlType::Xid.into()));
    }
}

fn with_last_two_swapped(input: Rel) -> Rel {
    let (mut fields, last) = (input.fields.clone(), input.width() - 1);
    let column = |(at, field): (usize, &Field)| Expr::column(at, field.ty.clone());
    let mut exprs: Vec<Expr> = fields.iter().enumerate().map(column).collect();
    fields.swap(last - 1, last);
    exprs.swap(last - 1, last);
    Rel::new(RelNode::Project { input: Box::new(input), exprs }, fields)
}
