//! CREATE TABLE, CREATE TABLE AS, and the columns and constraints that ALTER TABLE adds.

use super::index::{new_exclusion, temporal_key};
use super::inheritance::inherit;
use super::like::{copy_like, like_source};
use super::partition::{
    column_options, is_check_without_inherit, new_bound, new_partition_key,
    no_inherit_on_partitioned,
};
use super::view::{self, view_query};
use crate::definitions::expiration::bind_new_expiration;
use crate::definitions::stored_text;
use crate::deparse::Tree;
use crate::planned::{plan_query, planned};
use crate::query::scalar::bind_expr;
use crate::query::scalar::collation::{declared_collation, derived_collation};
use crate::query::scalar::row_expr::{NamedType, row_expr, row_of};
use crate::query::top_query;
use crate::query::write::target_table;
use crate::scope::{Clause, Scope};
use crate::state::Binder;
use crate::types::bind_type;
use catalog::{BoundSql, Materialized, Oid, Relation};
use datum::{ColumnType, SqlType};
use plan::{DdlPlan, NewConstraint, Plan, Planned, Tag};
use schema_changes::{
    AutoIncrement, NewCheck, NewColumn, NewForeignKey, NewKeyConstraint, NewNotNull, NewTable,
    SequenceOptions,
};
use sql_error::SqlError;
use syntax::Result;
use syntax::ast::{
    ColumnClause, ColumnConstraint, ConstraintClause, ConstraintClauseKind, CreateAsSource,
    CreateTableAsStmt, CreateTableStmt, Ident, ObjectName, SequenceOption, StoredText,
    TableElement, TypeName,
};

/// A generated column reads none that is `generated` itself: these have no order.
pub(super) fn refuse_generated<'c>(
    column: &NewColumn,
    mut generated: impl Iterator<Item = &'c str>,
) -> Result<()> {
    let Some((_, uses)) = &column.generated else { return Ok(()) };
    match generated.find(|name| uses.iter().any(|used| used == name)) {
        None => Ok(()),
        Some(name) => {
            let message =
                format!("cannot use generated column \"{name}\" in column generation expression");
            let detail = "A generated column cannot reference another generated column.";
            Err(SqlError::new("42P17", message).with_detail(detail))
        }
    }
}

/// A key that one CREATE TABLE states twice is made once, under the first name that is given.
fn merge_equal_keys(table: &mut NewTable) {
    for key in std::mem::take(&mut table.uniques) {
        let is_equal = |other: &&mut NewKeyConstraint| {
            other.columns == key.columns
                && other.include == key.include
                && other.nulls_not_distinct == key.nulls_not_distinct
                && other.deferrable == key.deferrable
                && other.initially_deferred == key.initially_deferred
        };
        match table.primary_key.iter_mut().chain(&mut table.uniques).find(is_equal) {
            Some(earlier) => earlier.name = earlier.name.take().or(key.name),
            None => table.uniques.push(key),
        }
    }
}

pub(super) fn create_table(binder: &mut Binder<'_>, stmt: &CreateTableStmt) -> Result<Planned> {
    let schema = binder.creation_schema(&stmt.name)?;
    let mut table = NewTable {
        schema,
        name: stmt.name.name().to_string(),
        options: stmt.options.clone(),
        on_commit: stmt.on_commit,
        is_unlogged: stmt.unlogged,
        ..NewTable::default()
    };
    let mut row: Vec<NamedType> = Vec::new();
    let mut with_options = std::collections::HashSet::new();
    let mut partition_of = None;
    if let Some((parent, bound)) = &stmt.partition_of {
        let parent = target_table(binder, parent)?;
        (table.columns, row) = (NewColumn::inherited(&parent), row_of(&parent));
        partition_of = Some((parent.oid, new_bound(binder, bound, &parent)?));
    }
    if let Some(name) = &stmt.of_type {
        let (ty, attributes) = super::types::type_of_table(binder, name)?;
        table.of_type = Some(ty);
        for own in attributes {
            let column = NewColumn::new(&own.name, own.ty.clone());
            table.columns.push(NewColumn { collation: own.collation, ..column });
            row.push(NamedType::new(&own.name, &own.ty, own.collation));
        }
    }
    for element in &stmt.elements {
        match element {
            TableElement::Column(column) => {
                let ty = column_type(binder, &column.ty)?.0;
                let collation = declared_collation(binder, column.collation.as_ref(), &ty)?;
                row.push(NamedType::new(&column.name.name, &ty, collation));
            }
            TableElement::Like { table: like, .. } => {
                row.extend(row_of(&*like_source(binder, like)?));
            }
            TableElement::Constraint(clause)
                if is_check_without_inherit(clause) && stmt.partition_by.is_some() =>
            {
                return Err(no_inherit_on_partitioned(&table.name));
            }
            TableElement::ColumnOptions(name, _) if !with_options.insert(name.name.as_str()) => {
                let message = format!("column \"{}\" specified more than once", name.name);
                return Err(SqlError::new("42701", message));
            }
            TableElement::Constraint(_) | TableElement::ColumnOptions(..) => {}
        }
    }
    for (i, column) in row.iter().enumerate() {
        if row[..i].iter().any(|c| c.name == column.name) {
            let message = format!("column \"{}\" specified more than once", column.name);
            return Err(SqlError::new("42701", message));
        }
    }
    let inherited_generated = inherit(binder, stmt, &mut table, &mut row)?;
    for element in &stmt.elements {
        match element {
            TableElement::Column(clause) => {
                let (column, constraints) = new_column(binder, clause, &stmt.name, &row)?;
                let is_default = |own| matches!(own, &ColumnConstraint::Default(_));
                if column.default.is_none() && clause.constraints.iter().any(is_default) {
                    table.inherits.null_defaults.push(column.name.clone());
                }
                table.columns.push(column);
                for constraint in constraints {
                    add_constraint(binder, &mut table, constraint, &stmt.name)?;
                }
            }
            TableElement::ColumnOptions(name, options) => {
                for constraint in
                    column_options(binder, &mut table, &stmt.name, (name, options), &row)?
                {
                    add_constraint(binder, &mut table, constraint, &stmt.name)?;
                }
            }
            TableElement::Constraint(clause) => {
                let constraint =
                    new_constraint(binder, clause, &stmt.name, &table.name.clone(), &row)?;
                add_constraint(binder, &mut table, constraint, &stmt.name)?;
            }
            TableElement::Like { table: like, including } => {
                copy_like(binder, &mut table, like, including)?;
            }
        }
    }
    merge_equal_keys(&mut table);
    bind_new_expiration(binder, &mut table, &row)?;
    if let Some(key) = &stmt.partition_by {
        table.partition_key = Some(new_partition_key(binder, key, &table.name, &row)?);
    }
    let generated = || table.columns.iter().filter(|c| c.generated.is_some());
    for column in generated() {
        let names = generated().map(|c| &c.name).chain(&inherited_generated);
        refuse_generated(column, names.map(String::as_str))?;
    }
    let plan = DdlPlan::CreateTable { table, if_not_exists: stmt.if_not_exists, partition_of };
    Ok(planned(Plan::Ddl(Box::new(plan)), Tag("CREATE TABLE")))
}

fn add_constraint(
    binder: &Binder<'_>,
    table: &mut NewTable,
    constraint: NewConstraint,
    name: &ObjectName,
) -> Result<()> {
    match constraint {
        NewConstraint::PrimaryKey(key) => {
            if table.primary_key.is_some() {
                let message =
                    format!("multiple primary keys for table \"{}\" are not allowed", table.name);
                return Err(binder.error("42P16", message, name.pos()));
            }
            table.primary_key = Some(key);
        }
        NewConstraint::Unique(key) => table.uniques.push(key),
        NewConstraint::Exclusion(exclusion) => table.exclusions.push(exclusion),
        NewConstraint::Check(check) => table.checks.push(check),
        NewConstraint::NotNull(own) => table.not_nulls.push(own),
        NewConstraint::ForeignKey(key) => table.foreign_keys.push(key),
        NewConstraint::UsingIndex { .. } => {
            let message = "cannot use an existing index in CREATE TABLE";
            return Err(SqlError::new("0A000", message));
        }
    }
    Ok(())
}

/// A column's type; SERIAL names a type and a sequence.
fn column_type(binder: &Binder<'_>, name: &TypeName) -> Result<(ColumnType, bool)> {
    let serial = match name.name.name() {
        "serial" | "serial4" => SqlType::Int4,
        "bigserial" | "serial8" => SqlType::Int8,
        "smallserial" | "serial2" => SqlType::Int2,
        _ => {
            let ty = bind_type(binder, name)?;
            if ty.ty.is_pseudo() {
                let message = format!("column has pseudo-type {}", ty.ty.name());
                return Err(binder.error("42P16", message, name.pos));
            }
            return Ok((ty, false));
        }
    };
    if name.array {
        return Err(binder.error("0A000", "array of serial is not implemented", name.pos));
    }
    Ok((ColumnType::plain(serial), true))
}

pub(super) fn new_column(
    binder: &mut Binder<'_>,
    clause: &ColumnClause,
    table_name: &ObjectName,
    row: &[NamedType],
) -> Result<(NewColumn, Vec<NewConstraint>)> {
    let table = table_name.name();
    let (ty, serial) = column_type(binder, &clause.ty)?;
    let mut column = NewColumn::new(clause.name.name.clone(), ty.clone());
    let mut constraints = Vec::new();
    if serial {
        column.auto = Some(AutoIncrement::Serial);
        column.not_null = true;
    }
    column.collation = declared_collation(binder, clause.collation.as_ref(), &ty)?;
    for constraint in &clause.constraints {
        match constraint {
            ColumnConstraint::NotNull { name, no_inherit } => {
                column.declare_not_null(name.as_ref().map(|own| own.name.clone()), *no_inherit)?;
            }
            ColumnConstraint::Null => {
                if column.not_null {
                    let message = format!(
                        "conflicting NULL/NOT NULL declarations for column \"{}\" of table \"{table}\"",
                        column.name
                    );
                    return Err(binder.error("42601", message, clause.name.pos));
                }
            }
            ColumnConstraint::Default(text) => {
                if column.default.is_some() || serial {
                    let message = format!(
                        "multiple default values specified for column \"{}\" of table \"{table}\"",
                        column.name
                    );
                    return Err(binder.error("42601", message, clause.name.pos));
                }
                column.default = column_default(binder, text, &column.name, &ty)?;
            }
            ColumnConstraint::Identity { always, options } => {
                if !matches!(ty.ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8) {
                    let message = "identity column type must be smallint, integer, or bigint";
                    return Err(binder.error("22023", message, clause.ty.pos));
                }
                let options = identity_options(binder, options)?;
                column.auto = Some(AutoIncrement::Identity { always: *always, options });
                column.declare_not_null(None, false)?;
            }
            ColumnConstraint::Generated { text, is_virtual } => {
                column.generated = Some(bind_generation(binder, text, table, row, *is_virtual)?);
                column.is_virtual = *is_virtual;
            }
            ColumnConstraint::Table(clause) => {
                let constraint = new_constraint(binder, clause, table_name, table, row)?;
                if let NewConstraint::PrimaryKey(_) = constraint {
                    column.declare_not_null(None, false)?;
                }
                constraints.push(constraint);
            }
        }
    }
    let is_computed = |own: &&ColumnConstraint| {
        matches!(own, ColumnConstraint::Identity { .. } | ColumnConstraint::Generated { .. })
    };
    let computed = clause.constraints.iter().filter(is_computed).count();
    if computed + usize::from(column.default.is_some() || serial) > 1 {
        let message = format!(
            "more than one of default, identity and generation expression specified for column \"{}\" of table \"{table}\"",
            column.name
        );
        return Err(binder.error("42601", message, clause.name.pos));
    }
    Ok((column, constraints))
}

/// Binds the expression of a generated column: its text, and the columns it reads.
pub(super) fn bind_generation(
    binder: &mut Binder<'_>,
    text: &StoredText,
    table: &str,
    row: &[NamedType],
    is_virtual: bool,
) -> Result<(BoundSql, Vec<String>)> {
    let bound = over_row(binder, text, table, row, Clause::Generated)?;
    if !is_virtual {
        return Ok(bound);
    }
    // PostgreSQL refuses these, so a dump with them would not restore there.
    let is_defined =
        |own: &NamedType| bound.1.contains(&own.name) && own.ty.oid() >= catalog::FIRST_NORMAL_OID;
    let what = if row_expr(binder, &text.expr, table, row, Clause::Generated)?.calls_routine() {
        "function"
    } else if row.iter().any(is_defined) {
        "type"
    } else {
        return Ok(bound);
    };
    Err(SqlError::new("0A000", format!("generation expression uses user-defined {what}")))
}

/// `None` for a NULL that changes nothing, which PostgreSQL does not keep.
pub(super) fn column_default(
    binder: &mut Binder<'_>,
    text: &StoredText,
    column: &str,
    ty: &ColumnType,
) -> Result<Option<BoundSql>> {
    let is_nothing = matches!(text.expr.kind, syntax::ast::ExprKind::Null)
        && ty.typmod < 0
        && ty.domain.is_none();
    (!is_nothing).then(|| stored_default(binder, text, column, ty)).transpose()
}

/// Binds a DEFAULT to see that it is right: its text.
pub(super) fn stored_default(
    binder: &mut Binder<'_>,
    text: &StoredText,
    column: &str,
    ty: &ColumnType,
) -> Result<BoundSql> {
    binder.push_level(Scope::default(), Clause::Default);
    let bound = binder.noting(|b| bind_expr(b, &text.expr));
    let level = binder.pop_level();
    let (bound, notes) = bound?;
    if !level.subqueries.is_empty() {
        let message = "cannot use subquery in DEFAULT expression";
        return Err(binder.error("0A000", message, text.expr.pos));
    }
    let from = bound.sql_type().clone();
    if !binder.resolver.can_coerce(&from, &ty.ty, expr::CoercionContext::Assignment) {
        let message = format!(
            "column \"{column}\" is of type {} but default expression is of type {}",
            ty.ty.name(),
            from.name()
        );
        return Err(binder
            .error("42804", message, text.expr.pos)
            .with_hint("You will need to rewrite or cast the expression."));
    }
    binder.resolver.coerce(bound, ty, expr::CoercionContext::Assignment)?;
    stored_text(binder, Tree::Expr(&text.expr, Some(ty)), &notes, text)
}

/// Binds an expression over the row of a table in the making: its text, and the columns it reads.
pub(super) fn over_row(
    binder: &mut Binder<'_>,
    text: &StoredText,
    table: &str,
    row: &[NamedType],
    clause: Clause,
) -> Result<(BoundSql, Vec<String>)> {
    let (bound, notes) = binder.noting(|b| row_expr(b, &text.expr, table, row, clause))?;
    let is_immutable = bound.counts_as_immutable();
    if clause == Clause::PublicationFilter && (!is_immutable || bound.calls_routine()) {
        return Err(SqlError::new("0A000", "invalid publication WHERE expression")
            .with_detail("User-defined or built-in mutable functions are not allowed."));
    }
    // A domain may get a check with a routine later.
    let mut makes_domain =
        |own: &expr::Expr| !matches!(own, expr::Expr::Column { .. }) && own.ty().domain.is_some();
    if clause == Clause::PublicationFilter && bound.any(&mut makes_domain) {
        return Err(SqlError::new("0A000", "invalid publication WHERE expression")
            .with_detail("User-defined types are not allowed."));
    }
    if clause == Clause::IndexPredicate && !is_immutable {
        let message = "functions in index predicate must be marked IMMUTABLE";
        return Err(SqlError::new("42P17", message));
    }
    if clause != Clause::Generated {
        binder
            .resolver
            .coerce_to_boolean(bound.clone(), &format!("argument of {}", clause_word(clause)))?;
    } else if !is_immutable {
        return Err(SqlError::new("42P17", "generation expression is not immutable"));
    }
    let columns = bound.columns().into_iter().map(|i| row[i].name.clone()).collect();
    Ok((stored_text(binder, Tree::Expr(&text.expr, None), &notes, text)?, columns))
}

pub(super) fn new_constraint(
    binder: &mut Binder<'_>,
    clause: &ConstraintClause,
    table_name: &ObjectName,
    table: &str,
    row: &[NamedType],
) -> Result<NewConstraint> {
    let name = clause.name.as_ref().map(|n| n.name.clone());
    let key = |columns: &[Ident], include: &[Ident], nulls_not_distinct| NewKeyConstraint {
        name: name.clone(),
        columns: names(columns),
        include: names(include),
        nulls_not_distinct,
        deferrable: clause.deferrable,
        initially_deferred: clause.initially_deferred,
        options: clause.index_options.clone(),
    };
    let not_enforced = clause.enforced == Some(false);
    Ok(match &clause.kind {
        ConstraintClauseKind::NotNull(column) => NewConstraint::NotNull(NewNotNull {
            column: column.name.clone(),
            name,
            not_valid: clause.not_valid,
            no_inherit: clause.no_inherit,
        }),
        ConstraintClauseKind::TemporalKey { columns, include, primary } => {
            check_key_columns(binder, columns, row)?;
            NewConstraint::Exclusion(temporal_key(key(columns, include, false), *primary, row)?)
        }
        ConstraintClauseKind::PrimaryKey { columns, include } => {
            check_key_columns(binder, columns, row)?;
            NewConstraint::PrimaryKey(key(columns, include, false))
        }
        ConstraintClauseKind::Unique { columns, include, nulls_not_distinct } => {
            check_key_columns(binder, columns, row)?;
            NewConstraint::Unique(key(columns, include, *nulls_not_distinct))
        }
        ConstraintClauseKind::UsingIndex { index, primary } => {
            let index = index_for_key(binder, index, table_name)?;
            NewConstraint::UsingIndex { key: key(&[], &[], false), index, primary: *primary }
        }
        ConstraintClauseKind::Exclusion(exclusion) => {
            NewConstraint::Exclusion(new_exclusion(binder, clause, exclusion, table, row)?)
        }
        ConstraintClauseKind::Check(text) => {
            let (sql, columns) = over_row(binder, text, table, row, Clause::Check)?;
            let (not_valid, no_inherit) = (clause.not_valid, clause.no_inherit);
            NewConstraint::Check(NewCheck {
                name,
                sql,
                columns,
                not_valid,
                no_inherit,
                not_enforced,
                is_not_null: false,
            })
        }
        ConstraintClauseKind::ForeignKey {
            columns,
            table: referenced,
            referenced: referenced_columns,
            on_delete,
            on_update,
            match_type,
            set_on_delete,
            has_period,
        } => NewConstraint::ForeignKey(NewForeignKey {
            has_period: *has_period,
            set_on_delete: names(set_on_delete),
            name,
            columns: names(columns),
            referenced_table: referenced_table(binder, referenced, table_name)?,
            referenced_columns: names(referenced_columns),
            on_delete: *on_delete,
            on_update: *on_update,
            match_type: *match_type,
            deferrable: clause.deferrable,
            initially_deferred: clause.initially_deferred,
            not_valid: clause.not_valid,
            not_enforced,
        }),
    })
}

/// The index that USING INDEX names. It is in the schema of its table, whatever the search path is.
fn index_for_key(binder: &Binder<'_>, index: &Ident, table_name: &ObjectName) -> Result<Oid> {
    let Some(Relation::Table(table)) = binder.find_relation(table_name)? else {
        return Err(binder.error(
            "0A000",
            "cannot use an existing index in CREATE TABLE",
            index.pos,
        ));
    };
    let (sqlstate, message) = match binder.context.catalog.relation(table.schema, &index.name) {
        Some(Relation::Index(owner, found)) if owner.oid == table.oid => return Ok(found.oid),
        Some(Relation::Index(..)) => (
            "55000",
            format!("index \"{}\" does not belong to table \"{}\"", index.name, table.name),
        ),
        Some(_) => ("42809", format!("\"{}\" is not an index", index.name)),
        None => ("42704", format!("index \"{}\" does not exist", index.name)),
    };
    Err(binder.error(sqlstate, message, index.pos))
}

fn check_key_columns(binder: &Binder<'_>, columns: &[Ident], row: &[NamedType]) -> Result<()> {
    for (i, column) in columns.iter().enumerate() {
        if !row.iter().any(|c| c.name == column.name) {
            let message = format!("column \"{}\" named in key does not exist", column.name);
            return Err(binder.error("42703", message, column.pos));
        }
        if columns[..i].iter().any(|c| c.name == column.name) {
            let message =
                format!("column \"{}\" appears twice in primary key constraint", column.name);
            return Err(binder.error("42701", message, column.pos));
        }
    }
    Ok(())
}

/// Zero for a table that refers to itself while it is created.
fn referenced_table(binder: &Binder<'_>, name: &ObjectName, own: &ObjectName) -> Result<Oid> {
    let found = binder.find_relation(name)?;
    if name.name() == own.name() && is_new_table(binder, name, own, found.as_ref())? {
        return Ok(0);
    }
    match found {
        Some(Relation::Table(table)) => Ok(table.oid),
        Some(other) => {
            let message = format!("referenced relation \"{}\" is not a table", other.name());
            Err(binder.error("42809", message, name.pos()))
        }
        None => Err(SqlError::new("42P01", format!("relation \"{name}\" does not exist"))),
    }
}

/// Whether `name`, which finds `found` today, will find `own` once that is created.
fn is_new_table(
    binder: &Binder<'_>,
    name: &ObjectName,
    own: &ObjectName,
    found: Option<&Relation<'_>>,
) -> Result<bool> {
    let schema = binder.creation_schema(own)?;
    let catalog = binder.context.catalog;
    Ok(match (name.schema(), found) {
        _ if catalog.relation(schema, own.name()).is_some() && found.is_some() => false,
        (Some(_), _) => binder.creation_schema(name)? == schema,
        (None, None) => true,
        (None, Some(_)) if catalog::temporary::is_temporary(schema) => true,
        (None, Some(found)) => {
            let path = catalog.search_schemas(binder.context.database, &binder.search_path);
            let mut before = path.iter().take_while(|earlier| **earlier != found.schema());
            before.any(|earlier| *earlier == schema)
        }
    })
}

// ---- CREATE TABLE AS ----

pub(super) fn create_table_as(
    binder: &mut Binder<'_>,
    stmt: &CreateTableAsStmt,
) -> Result<Planned> {
    let schema = binder.creation_schema(&stmt.name)?;
    let (rel, materialized) = match &stmt.query {
        CreateAsSource::Query(query) => (top_query(binder, query)?, None),
        CreateAsSource::Materialized(query, text) => {
            let (rel, definition) = view_query(binder, query, text)?;
            let (search_path, dependencies) =
                (binder.search_path.clone(), view::dependencies(binder));
            // The definition was bound without policies, so the query that runs is bound again.
            let rel = if stmt.with_data { top_query(binder, query)? } else { rel };
            (
                rel,
                Some(Materialized {
                    definition,
                    search_path,
                    dependencies,
                    is_populated: stmt.with_data,
                }),
            )
        }
    };
    let empty_tag =
        if materialized.is_some() { "CREATE MATERIALIZED VIEW" } else { "CREATE TABLE AS" };
    if stmt.columns.len() > rel.width() {
        let message = "too many column names were specified";
        return Err(binder.error("42601", message, stmt.columns[rel.width()].pos));
    }
    let mut table = NewTable {
        schema,
        name: stmt.name.name().to_string(),
        options: stmt.options.clone(),
        on_commit: stmt.on_commit,
        is_unlogged: stmt.unlogged,
        materialized,
        ..NewTable::default()
    };
    for (i, field) in rel.fields.iter().enumerate() {
        let name = stmt.columns.get(i).map_or_else(|| field.name.clone(), |n| n.name.clone());
        if table.columns.iter().any(|c| c.name == name) {
            let message = format!("column \"{name}\" specified more than once");
            return Err(SqlError::new("42701", message));
        }
        if field.ty.ty.is_pseudo() && field.ty.ty != SqlType::Unknown {
            let message = format!("column \"{name}\" has pseudo-type {}", field.ty.ty.name());
            return Err(SqlError::new("42P16", message));
        }
        let mut column = NewColumn::new(name, field.ty.clone());
        column.collation = derived_collation(field, || {
            format!(
                "no collation was derived for column \"{}\" with collatable type {}",
                column.name,
                field.ty.ty.name()
            )
        })?;
        table.columns.push(column);
    }
    let row = table.columns.iter().map(|own| NamedType::new(&own.name, &own.ty, own.collation));
    let row = Vec::from_iter(row);
    bind_new_expiration(binder, &mut table, &row)?;
    let query = Box::new(plan_query(binder, rel)?);
    let plan = DdlPlan::CreateTableAs {
        explain: None,
        table,
        if_not_exists: stmt.if_not_exists,
        query,
        with_data: stmt.with_data,
    };
    let tag = if stmt.with_data { "SELECT" } else { empty_tag };
    Ok(planned(Plan::Ddl(Box::new(plan)), Tag(tag)))
}

// ---- sequences ----

pub(super) fn identity_options(
    binder: &mut Binder<'_>,
    options: &[SequenceOption],
) -> Result<SequenceOptions> {
    let mut result = SequenceOptions::default();
    for option in options {
        match option {
            SequenceOption::Start(n) => result.start = Some(*n),
            SequenceOption::Increment(n) => result.increment = Some(*n),
            SequenceOption::Min(n) => result.min = *n,
            SequenceOption::Max(n) => result.max = *n,
            SequenceOption::Cache(n) => result.cache = Some(*n),
            SequenceOption::Cycle(on) => result.cycle = Some(*on),
            SequenceOption::Name(name) => {
                let schema = binder.creation_schema(name)?;
                result.name = Some((schema, name.name().to_string()));
            }
            SequenceOption::As(_) | SequenceOption::OwnedBy(_) | SequenceOption::Restart(_) => {
                return Err(SqlError::new("42601", "invalid identity column option"));
            }
        }
    }
    Ok(result)
}

pub(super) fn names(list: &[Ident]) -> Vec<String> {
    list.iter().map(|n| n.name.clone()).collect()
}

fn clause_word(clause: Clause) -> &'static str {
    match clause {
        Clause::Check => "CHECK",
        Clause::IndexPredicate => "WHERE",
        Clause::PublicationFilter => "PUBLICATION WHERE",
        other => other.name(),
    }
}
