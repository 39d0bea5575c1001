//! FROM: tables, views, CTEs, derived tables. Functions are in `function`.
//!
//! An item that reads its left neighbours (LATERAL; functions always may) is bound with their scope
//! pushed as a level, and becomes the right side of a lateral Apply. One that turns out not to read
//! them is joined, and its outer references move up by one.

mod descendants;
pub(super) mod function;
pub(super) mod join_clause;
pub(super) mod outer_join;
pub(crate) mod partitions;
pub(super) mod record_fields;
pub(super) mod system_columns;
pub(super) mod virtual_columns;

use super::condition::{barrier, restricted};
use super::locking::{self, is_locked, note_part, query_in_from};
use super::policy::{policies_of, view_of_text, visible_rows};
use super::scalar::bind_expr;
use super::scalar::log_positions::system_rows;
use crate::scope::{Clause, Scope, ScopeColumn, ScopeTable};
use crate::state::{Binder, CteBinding};
use catalog::{
    ColumnId, Oid, Privileges, Relation, RowKey, TableDescriptor, ViewDescriptor, VirtualTable,
};
use datum::{ColumnType, PgVersion, SqlType};
use expr::Expr;
use function::bind_function;
use join_clause::join_item;
use plan::{ApplyKind, Collation, Field, JoinKind, Rel, RelNode, Sample, VirtualTableRef, one_row};
use record_fields::name_record_fields;
use sql_error::SqlError;
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{FromItem, Ident, ObjectName, Pos, Query, SampleClause, TableAlias};
use syntax::schema::PolicyCommand;
use system_columns::ScanUse;

/// Tables that one FROM clause may join. Planning takes time with the cube of their number, and no
/// time-out ends it.
const TABLES_MAX: usize = 256;

/// A bound FROM item.
pub(crate) struct Source {
    pub rel: Rel,
    pub scope: Scope,
}

pub(super) fn virtual_scan(table: &'static VirtualTable) -> Rel {
    let field = |(column, number): (&catalog::VirtualColumn, i16)| Field {
        origin: Some((table.oid, number)),
        ..Field::new(column.name, ColumnType::plain(column.ty.clone()))
    };
    let fields: Vec<Field> = table.columns().iter().zip(1..).map(field).collect();
    let columns = (0..fields.len()).collect();
    Rel::new(RelNode::VirtualScan { table: VirtualTableRef(table), columns }, fields)
}

pub(super) fn depends_on(view: &ViewDescriptor, table: &VirtualTable, ordinal: usize) -> bool {
    let column = ColumnId(ordinal as u16 + 1);
    view.dependencies.iter().any(|own| own.relation == table.oid && own.columns.contains(&column))
}

/// The whole FROM clause; one row of nothing if it is empty.
pub(super) fn bind_from(binder: &mut Binder<'_>, items: &[FromItem]) -> Result<Source> {
    let base = std::mem::replace(&mut binder.from_base, binder.levels.len());
    let result = from_list(binder, items, None);
    binder.from_base = base;
    result
}

/// Items after `first`, which is bound already (the target of UPDATE and DELETE).
pub(super) fn from_after(
    binder: &mut Binder<'_>,
    first: Source,
    items: &[FromItem],
) -> Result<Source> {
    let base = std::mem::replace(&mut binder.from_base, binder.levels.len());
    let result = from_list(binder, items, Some(first));
    binder.from_base = base;
    result
}

fn from_list(binder: &mut Binder<'_>, items: &[FromItem], first: Option<Source>) -> Result<Source> {
    let mut left = first;
    for item in items {
        left = Some(match left {
            None => from_item(binder, item)?,
            Some(left) => cross(binder, left, item)?,
        });
    }
    Ok(left.unwrap_or_else(|| Source { rel: one_row(), scope: Scope::default() }))
}

fn cross(binder: &mut Binder<'_>, left: Source, item: &FromItem) -> Result<Source> {
    let (right, lateral) = beside(binder, &left.scope, item)?;
    let mut scope = left.scope;
    check_aliases(&scope, &right.scope)?;
    scope.append(right.scope, left.rel.width());
    let rel = if lateral {
        lateral_apply(ApplyKind::Lateral, left.rel, right.rel)
    } else {
        join(JoinKind::Inner, left.rel, right.rel)
    };
    Ok(Source { rel, scope })
}

/// Binds an item that may see `left`; answers whether it does.
fn beside(binder: &mut Binder<'_>, left: &Scope, item: &FromItem) -> Result<(Source, bool)> {
    binder.push_level(left.clone(), Clause::From);
    let result = from_item(binder, item);
    binder.pop_level();
    let mut source = result?;
    let lateral = source.rel.reads_outer(0);
    if !lateral {
        source.rel.shift_outer(-1);
    }
    Ok((source, lateral))
}

/// # Errors
/// 42712 `table name "t" specified more than once`; 54000 beyond [`TABLES_MAX`].
pub(super) fn check_aliases(left: &Scope, right: &Scope) -> Result<()> {
    if left.tables.len() + right.tables.len() > TABLES_MAX {
        let message = format!("a FROM clause joins more than {TABLES_MAX} tables");
        return Err(SqlError::new("54000", message));
    }
    syntax::limits::check_join_columns(left.columns.len() + right.columns.len())?;
    let clash = right.tables.iter().find(|r| {
        left.tables.iter().any(|l| {
            l.alias == r.alias && (l.schema == r.schema || l.schema.is_none() || r.schema.is_none())
        })
    });
    match clash {
        None => Ok(()),
        Some(table) => {
            let message = format!("table name \"{}\" specified more than once", table.alias);
            Err(SqlError::new("42712", message))
        }
    }
}

pub(crate) fn from_item(binder: &mut Binder<'_>, item: &FromItem) -> Result<Source> {
    let mut source = binder.deeper(|b| match item {
        FromItem::Table { name, alias, sample, only } => {
            bind_table(b, name, alias.as_ref(), sample.as_ref(), *only)
        }
        FromItem::Query { lateral, query, alias, pos } => {
            bind_derived(b, *lateral, query, alias.as_ref(), *pos)
        }
        FromItem::Function { calls, ordinality, alias, columns, pos, .. } => {
            bind_function(b, calls, *ordinality, alias.as_ref(), columns, *pos)
        }
        FromItem::Join { kind, left, right, condition, alias, pos } => {
            join_item(b, *kind, left, right, condition, alias.as_ref(), *pos)
        }
    })?;
    note_part(binder, &mut source, None);
    Ok(source)
}

// ---- relations ----

fn bind_table(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    alias: Option<&TableAlias>,
    sample: Option<&SampleClause>,
    only: bool,
) -> Result<Source> {
    if name.parts.len() == 1
        && let Some(source) = cte_reference(binder, name, alias)?
    {
        return Ok(source);
    }
    let Some(relation) = binder.find_relation(name)? else {
        return Err(missing_relation(binder, name));
    };
    binder.note_read(relation.oid(), None);
    let is_locked = locking::is_locked(binder, alias.map_or(name.name(), |alias| &alias.name.name));
    if is_locked {
        binder.need(Privileges::UPDATE, relation.oid(), None);
    }
    match relation {
        Relation::Table(table) => {
            let table = table.clone();
            let sample = sample.map(|s| bind_sample(binder, s)).transpose()?;
            let usage = if binder.locking.is_some() { ScanUse::Lock } else { ScanUse::Read };
            let mut source = system_columns::scanned(binder, &table, name, alias, usage, only)?;
            sample.iter().for_each(|sample| set_sample(&mut source.rel, sample));
            // The scan is the source, so that a row that has changed meets the policies again.
            let scanned = match &source.rel.node {
                RelNode::Scan { table, .. } => table.clone(),
                _ => table.clone(),
            };
            note_part(binder, &mut source, Some(scanned));
            source.rel = readable(binder, source.rel, &table, is_locked)?;
            Ok(source)
        }
        _ if sample.is_some() => {
            let message = "TABLESAMPLE clause can only be applied to tables and materialized views";
            Err(binder.error("42809", message, name.pos()))
        }
        Relation::View(view) => {
            let view = view.clone();
            bind_view(binder, &view, name, alias)
        }
        Relation::Virtual(table) => {
            let table = system_table(binder, table);
            let rows = system_rows(binder, table)?;
            let mut source = named_source(binder, rows, name, alias)?;
            source.scope.tables[0].relation = Some(table.oid);
            Ok(source)
        }
        Relation::Sequence(sequence) => sequence_row(binder, sequence.oid, name, alias),
        Relation::Index(..) => {
            Err(binder.error("42809", format!("\"{}\" is an index", name.name()), name.pos()))
        }
    }
}

/// `table` with the columns of the session's version or, in a view, of the version that created the view.
///
/// A query over the columns of 18 records that by depending on the first of them.
fn system_table(binder: &mut Binder<'_>, table: &'static VirtualTable) -> &'static VirtualTable {
    if let Some(view) = view_of_text(binder) {
        let is_18 = depends_on(view, table, 0);
        return table.at(if is_18 { PgVersion::V18 } else { PgVersion::V15 });
    }
    let table = table.at(binder.context.types.version);
    if table.version == PgVersion::V18 {
        binder.found.note_use(table.oid, Some(0));
    }
    table
}

/// The rows of a `scan` of `table` that its policies let the statement read, or lock.
pub(crate) fn readable(
    binder: &mut Binder<'_>,
    scan: Rel,
    table: &Arc<TableDescriptor>,
    is_locked: bool,
) -> Result<Rel> {
    let Some(policies) = policies_of(binder, table)? else { return Ok(scan) };
    let commands: &[_] = if is_locked {
        &[PolicyCommand::Update, PolicyCommand::Select]
    } else {
        &[PolicyCommand::Select]
    };
    let condition = visible_rows(binder, &policies, commands)?;
    restricted(binder, scan, [condition])
}

fn missing_relation(binder: &Binder<'_>, name: &ObjectName) -> SqlError {
    let qualified = format!("{}.{}", name.schema().unwrap_or("pg_catalog"), name.name());
    if let Some(error) = sql_error::absent::refusal(sql_error::absent::Kind::Relation, &qualified) {
        return error.at(binder.at(name.pos()));
    }
    let error = binder.error("42P01", format!("relation \"{name}\" does not exist"), name.pos());
    let later = name.parts.len() == 1
        && binder.ctes.iter().any(|c| c.name == name.name() && !c.is_visible());
    match later {
        true => error.with_detail(format!(
            "There is a WITH item named \"{name}\", but it cannot be referenced from this part of the query."
        )),
        false => error,
    }
}

/// A stored table's rows: all columns by ordinal, then the hidden row id if asked for.
pub(crate) fn stored_table(
    binder: &mut Binder<'_>,
    table: &Arc<TableDescriptor>,
    name: &ObjectName,
    alias: Option<&TableAlias>,
    row_id: bool,
) -> Result<Source> {
    let row_id = row_id && table.row_key() == RowKey::Hidden;
    let mut source = named_source(binder, table_scan(table, row_id), name, alias)?;
    if row_id {
        // Not to be seen by name.
        let last = source.scope.columns.len() - 1;
        source.scope.columns.pop();
        source.scope.star.retain(|c| *c != last);
        source.scope.tables[0].columns.retain(|c| *c != last);
    }
    source.scope.tables[0].stored = Some((table.clone(), 0));
    source.scope.tables[0].relation = Some(table.oid);
    for (ordinal, column) in source.scope.columns.iter_mut().enumerate() {
        column.origin = Some((table.oid, ordinal));
    }
    if let Some(view) = view_of_text(binder) {
        show_known(view, table.oid, &mut source.scope, |ordinal| table.columns[ordinal].id);
    }
    Ok(source)
}

pub(super) fn bind_view(
    binder: &mut Binder<'_>,
    view: &Arc<ViewDescriptor>,
    name: &ObjectName,
    alias: Option<&TableAlias>,
) -> Result<Source> {
    let statement = syntax::parse_one(&view.definition, catalog::TABLE_OPTIONS)?;
    let syntax::ast::Stmt::Query(query) = &*statement.ast else {
        return Err(SqlError::new("XX000", format!("view \"{}\" is not a query", view.name)));
    };
    binder.resolver.grow(2 * plan::NODES_PER_OPERATOR + view.definition.len() / 4)?;
    let called = alias.map_or(name.name(), |alias| alias.name.name.as_str());
    let path = Some(view.search_path.clone());
    let around = binder.view.replace(view.clone());
    let handed = binder.apart(path, |b| query_in_from(b, query, called));
    binder.view = around;
    let mut handed = handed?;
    if view.options.security_barrier {
        handed.rel = barrier(handed.rel);
    }
    syntax::limits::check_plan_depth(handed.rel.depth())?;
    for (i, (field, column)) in handed.rel.fields.iter_mut().zip(&view.columns).enumerate() {
        field.name.clone_from(&column.name);
        field.origin = Some((view.oid, i as i16 + 1));
    }
    let mut source = handed.named(|rel| named_source(binder, rel, name, alias))?;
    for (ordinal, column) in source.scope.columns.iter_mut().enumerate() {
        column.origin = Some((view.oid, ordinal));
    }
    if let Some(around) = view_of_text(binder) {
        let id = |ordinal| ColumnId(ordinal as u16 + 1);
        show_known(around, view.oid, &mut source.scope, id);
    }
    Ok(source)
}

/// A sequence as a table of one row.
fn sequence_row(
    binder: &mut Binder<'_>,
    sequence: Oid,
    name: &ObjectName,
    alias: Option<&TableAlias>,
) -> Result<Source> {
    if is_locked(binder, alias.map_or(name.name(), |alias| &alias.name.name)) {
        return Err(SqlError::new(
            "42809",
            format!("cannot lock rows in sequence \"{}\"", name.name()),
        ));
    }
    let text = format!(
        "SELECT last_value, 0::int8 AS log_cnt, is_called FROM pg_catalog.pg_get_sequence_data({sequence})"
    );
    let statement = syntax::parse_one(&text, catalog::TABLE_OPTIONS)?;
    let syntax::ast::Stmt::Query(query) = &*statement.ast else {
        return Err(SqlError::new("XX000", "a sequence's row is not a query"));
    };
    let handed = binder.apart(None, |b| query_in_from(b, query, name.name()))?;
    handed.named(|rel| named_source(binder, rel, name, alias))
}

fn bind_sample(binder: &mut Binder<'_>, clause: &SampleClause) -> Result<Sample> {
    let method = clause.method.name.as_str();
    if !matches!(method, "bernoulli" | "system") {
        let message = format!("tablesample method {method} does not exist");
        return Err(binder.error("42704", message, clause.method.pos));
    }
    let [percent] = clause.args.as_slice() else {
        let message =
            format!("tablesample method {method} requires 1 argument, not {}", clause.args.len());
        return Err(binder.error("2202H", message, clause.method.pos));
    };
    binder.push_level(Scope::default(), Clause::From);
    let bound = (|| {
        let float = ColumnType::plain(SqlType::Float8);
        let percent = bind_expr(binder, percent)?;
        let percent = binder.resolver.coerce(percent, &float, expr::CoercionContext::Assignment)?;
        let seed = match &clause.seed {
            None => None,
            Some(seed) => {
                let seed = bind_expr(binder, seed)?;
                Some(binder.resolver.coerce(seed, &float, expr::CoercionContext::Assignment)?)
            }
        };
        Ok(Sample { percent, seed })
    })();
    binder.pop_level();
    bound
}

/// Gives a relation its name and its columns their aliases.
pub(super) fn named_source(
    binder: &mut Binder<'_>,
    rel: Rel,
    name: &ObjectName,
    alias: Option<&TableAlias>,
) -> Result<Source> {
    match alias {
        Some(alias) => aliased(binder, rel, Some(alias), alias.name.pos),
        None => {
            let own = name.parts.last().cloned().unwrap_or(Ident { name: String::new(), pos: 0 });
            let plain = TableAlias { name: own, columns: Vec::new() };
            let mut source = aliased(binder, rel, Some(&plain), name.pos())?;
            source.scope.tables[0].schema = match name.schema() {
                Some(schema) => Some(schema.to_string()),
                None => binder.relation(name).ok().and_then(|r| {
                    binder.context.catalog.schema_name(r.schema()).map(str::to_string)
                }),
            };
            Ok(source)
        }
    }
}

fn aliased(
    binder: &mut Binder<'_>,
    mut rel: Rel,
    alias: Option<&TableAlias>,
    pos: Pos,
) -> Result<Source> {
    let mut scope = Scope::default();
    let given = alias.map_or(&[][..], |a| a.columns.as_slice());
    if given.len() > rel.width() {
        let name = alias.map_or("", |a| a.name.name.as_str());
        let message = format!(
            "table \"{name}\" has {} columns available but {} columns specified",
            rel.width(),
            given.len()
        );
        return Err(binder.error("42P10", message, pos));
    }
    for (i, field) in rel.fields.iter_mut().enumerate() {
        if let Some(column) = given.get(i) {
            field.name.clone_from(&column.name);
        }
        field.qualifier = alias.map(|a| a.name.name.clone());
        scope.columns.push(ScopeColumn {
            name: field.name.clone(),
            expr: Expr::column(i, field.ty.clone()),
            bare: true,
            origin: None,
            collation: field.collation.clone(),
        });
    }
    scope.star = (0..scope.columns.len()).collect();
    if let Some(alias) = alias {
        let columns = scope.star.clone();
        scope.tables.push(ScopeTable::item(&alias.name, columns));
        rel.set_alias(&alias.name.name);
    }
    let mut source = Source { rel, scope };
    name_record_fields(binder, &mut source)?;
    Ok(source)
}

fn bind_derived(
    binder: &mut Binder<'_>,
    lateral: bool,
    query: &Query,
    alias: Option<&TableAlias>,
    pos: Pos,
) -> Result<Source> {
    // The parser names the subqueries that the statement does not name.
    let alias = alias.ok_or_else(|| binder.error("XX000", "a subquery has no alias", pos))?;
    let base = binder.from_base;
    let was: Vec<bool> = binder.levels[base..].iter().map(|l| l.hidden).collect();
    if !lateral {
        binder.levels[base..].iter_mut().for_each(|l| l.hidden = true);
    }
    let result = query_in_from(binder, query, &alias.name.name);
    for (level, hidden) in binder.levels[base..].iter_mut().zip(was) {
        level.hidden = hidden;
    }
    result?.named(|rel| aliased(binder, rel, Some(alias), alias.name.pos))
}

// ---- CTEs ----

fn cte_reference(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    alias: Option<&TableAlias>,
) -> Result<Option<Source>> {
    let found = binder.ctes.iter().rposition(|c| c.name == name.name() && c.is_visible());
    let Some(at) = found else { return Ok(None) };
    let cte: &mut CteBinding = &mut binder.ctes[at];
    let Some(fields) = cte.fields.clone() else {
        let message = format!(
            "recursive reference to query \"{name}\" must not appear within its non-recursive term"
        );
        return Err(binder.error("42P19", message, name.pos()));
    };
    if !cte.has_rows {
        let message = format!("WITH query \"{name}\" does not have a RETURNING clause");
        return Err(binder.error("0A000", message, name.pos()));
    }
    cte.references += 1;
    let shown = fields.len() - cte.unexpanded;
    let fields = fields.into_iter().map(|f| Field { qualifier: None, ..f }).collect();
    let rel = Rel::new(RelNode::CteRef { id: cte.id, name: cte.name.clone() }, fields);
    let own = TableAlias { name: name.parts[0].clone(), columns: Vec::new() };
    let mut source = aliased(binder, rel, Some(alias.unwrap_or(&own)), name.pos())?;
    source.scope.star.truncate(shown);
    let table = &mut source.scope.tables[0];
    table.unexpanded = table.columns.split_off(shown);
    table.rowless = Some("a WITH query");
    Ok(Some(source))
}

/// All columns by ordinal, then the hidden row id if the table has one and it is asked for.
fn table_scan(table: &Arc<TableDescriptor>, row_id: bool) -> Rel {
    let row_id = row_id && table.row_key() == RowKey::Hidden;
    let mut fields = table_fields(table);
    let columns = (0..fields.len()).collect();
    fields.extend(row_id.then(|| Field::new("", SqlType::Int8.into())));
    let node =
        RelNode::Scan { table: table.clone(), columns, row_id, sample: None, partitions: None };
    Rel::new(node, fields)
}

/// On each scan in `rel`.
fn set_sample(rel: &mut Rel, sample: &Sample) {
    if let RelNode::Scan { sample: slot, .. } = &mut rel.node {
        *slot = Some(sample.clone());
    }
    rel.inputs_mut().into_iter().for_each(|(input, _)| set_sample(input, sample));
}

/// The columns of a table, by ordinal.
pub(super) fn table_fields(table: &TableDescriptor) -> Vec<Field> {
    table
        .columns
        .iter()
        .map(|c| Field {
            origin: Some((table.oid, c.id.0 as i16)),
            qualifier: Some(table.name.clone()),
            collation: Collation::of_column(&c.ty, c.collation),
            ..Field::new(c.name.clone(), c.ty.clone())
        })
        .collect()
}

fn join(kind: JoinKind, left: Rel, right: Rel) -> Rel {
    let mut fields = left.fields.clone();
    fields.extend(right.fields.iter().cloned());
    let (left, right) = (Box::new(left), Box::new(right));
    Rel::new(RelNode::Join { kind, left, right, on: Vec::new(), filter: None }, fields)
}

pub(super) fn lateral_apply(kind: ApplyKind, left: Rel, right: Rel) -> Rel {
    let mut fields = left.fields.clone();
    fields.extend(right.fields.iter().cloned());
    let (left, right) = (Box::new(left), Box::new(right));
    Rel::new(RelNode::Apply { kind, left, right, guard: None }, fields)
}

pub(super) fn filter(input: Rel, predicate: Expr) -> Rel {
    let fields = input.fields.clone();
    Rel::new(RelNode::Filter { input: Box::new(input), predicate }, fields)
}

/// The text of a view sees of a relation what it used when it was written: a column that came later would make names
/// ambiguous, be shown by `*`, or join by NATURAL.
pub(super) fn show_known(
    view: &ViewDescriptor,
    relation: Oid,
    scope: &mut Scope,
    id: impl Fn(usize) -> ColumnId,
) {
    let known = view.dependencies.iter().find(|dependency| dependency.relation == relation);
    let is_known = |ordinal: usize| known.is_some_and(|known| known.columns.contains(&id(ordinal)));
    scope.star.retain(|column| is_known(*column));
    scope.tables[0].columns.retain(|column| is_known(*column));
    for (ordinal, column) in scope.columns.iter_mut().enumerate() {
        column.bare &= is_known(ordinal);
    }
}
