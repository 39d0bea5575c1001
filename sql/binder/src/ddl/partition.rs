//! Partition keys and bounds. The catalog checks how they fit the table and its other partitions.

use super::expect_kind;
use super::index::index_key;
use super::table::{bind_generation, column_default, new_constraint};
use crate::planned::ddl;
use crate::query::scalar::row_expr::{NamedType, row_expr};
use crate::scope::Clause;
use crate::state::Binder;
use catalog::TableDescriptor;
use catalog::partition::{KeyPart, KeySource};
use expr::{CoercionContext, Expr};
use plan::{DdlPlan, NewConstraint, Planned};
use schema_changes::{NewPartitionKey, NewTable};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{ColumnConstraint, Expr as Ast, ExprKind, Ident, IndexElement, ObjectName};
use syntax::options::ObjectKind;
use syntax::schema::{PartitionBound, PartitionStrategy};

pub(super) fn new_partition_key(
    binder: &mut Binder<'_>,
    (strategy, elements): &(PartitionStrategy, Vec<IndexElement>),
    table: &str,
    row: &[NamedType],
) -> Result<NewPartitionKey> {
    let mut parts = Vec::with_capacity(elements.len());
    for element in elements {
        let part = index_key(binder, element, (table, row), "btree", Clause::PartitionKey)?;
        if part.expression.as_ref().is_some_and(|(.., columns)| columns.is_empty()) {
            return Err(SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                "cannot use constant expression as partition key",
            ));
        }
        if part.operator_class.is_some() {
            return Err(SqlError::unsupported("an operator class in a partition key"));
        }
        parts.push(part);
    }
    Ok(NewPartitionKey { strategy: *strategy, parts })
}

/// Applies what PARTITION OF says about an inherited column, and returns the constraints among it.
pub(super) fn column_options(
    binder: &mut Binder<'_>,
    table: &mut NewTable,
    table_name: &ObjectName,
    (name, options): (&Ident, &[ColumnConstraint]),
    row: &[NamedType],
) -> Result<Vec<NewConstraint>> {
    let column = table.columns.iter_mut().find(|own| own.name == name.name);
    let column = column.ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_COLUMN,
            format!("column \"{}\" does not exist", name.name),
        )
    })?;
    let mut constraints = Vec::new();
    for option in options {
        match option {
            ColumnConstraint::Null => {}
            ColumnConstraint::NotNull { name, no_inherit } => {
                column.declare_not_null(name.as_ref().map(|own| own.name.clone()), *no_inherit)?;
            }
            ColumnConstraint::Default(text) => {
                column.check_override(true, None)?;
                column.default = column_default(binder, text, &name.name, &column.ty)?
            }
            ColumnConstraint::Table(clause) => {
                constraints.push(new_constraint(binder, clause, table_name, &table.name, row)?)
            }
            ColumnConstraint::Generated { text, is_virtual } if column.generated.is_some() => {
                column.check_override(false, Some(*is_virtual))?;
                column.generated =
                    Some(bind_generation(binder, text, &table.name, row, *is_virtual)?);
            }
            ColumnConstraint::Generated { .. } if table.of_type.is_none() => {
                let message =
                    format!("child column \"{}\" specifies generation expression", name.name);
                return Err(SqlError::new(sqlstate::INVALID_COLUMN_DEFINITION, message));
            }
            ColumnConstraint::Identity { .. } | ColumnConstraint::Generated { .. } => {
                let is_identity = matches!(option, ColumnConstraint::Identity { .. });
                let kind = if is_identity { "identity" } else { "generated" };
                let place = if table.of_type.is_some() { "typed tables" } else { "partitions" };
                let message = format!("{kind} columns are not supported on {place}");
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
        }
    }
    Ok(constraints)
}

/// The bound with each value cast to the type of its key part.
pub(super) fn new_bound(
    binder: &mut Binder<'_>,
    bound: &PartitionBound<Ast>,
    parent: &TableDescriptor,
) -> Result<PartitionBound<Expr>> {
    let Some(key) = &parent.partition_key else {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            format!("table \"{}\" is not partitioned", parent.name),
        ));
    };
    let fits = match (bound, key.strategy) {
        (PartitionBound::Range { from, to }, PartitionStrategy::Range) => {
            from.len() == key.parts.len() && to.len() == key.parts.len()
        }
        (bound, strategy) => {
            matches!(bound, PartitionBound::List(_)) && strategy == PartitionStrategy::List
        }
    };
    bound.try_map(|at, value| match key.parts.get(at).filter(|_| fits) {
        Some(part) => bound_value(binder, value, part, parent),
        // The catalog refuses a bound of the wrong kind or length.
        None => Ok(Expr::bool(false)),
    })
}

pub(super) fn attach_index(
    binder: &Binder<'_>,
    parent: &ObjectName,
    index: &ObjectName,
) -> Result<Planned> {
    let oid = |name| {
        let relation = binder.relation(name)?;
        expect_kind(&relation, ObjectKind::Index).map(|()| relation.oid())
    };
    Ok(ddl(DdlPlan::AttachIndex { parent: oid(parent)?, index: oid(index)? }, "ALTER INDEX"))
}

fn bound_value(
    binder: &mut Binder<'_>,
    ast: &Ast,
    part: &KeyPart,
    parent: &TableDescriptor,
) -> Result<Expr> {
    if let ExprKind::Column(_) = ast.kind {
        let message = "cannot use column reference in partition bound expression";
        return Err(binder.error(sqlstate::FEATURE_NOT_SUPPORTED, message, ast.pos));
    }
    let (value, ty) = (row_expr(binder, ast, "", &[], Clause::PartitionBound)?, part.ty(parent));
    if !binder.resolver.can_coerce(value.sql_type(), &ty.ty, CoercionContext::Assignment) {
        let name = match &part.source {
            KeySource::Column(id) => parent.column(*id).map_or("", |own| &own.name),
            KeySource::Expression(own) => &own.sql,
        };
        let message = format!(
            "specified value cannot be cast to type {} for column \"{name}\"",
            ty.ty.name()
        );
        return Err(binder.error(sqlstate::DATATYPE_MISMATCH, message, ast.pos));
    }
    binder.resolver.coerce(value, ty, CoercionContext::Assignment)
}

pub(super) fn no_inherit_on_partitioned(table: &str) -> SqlError {
    SqlError::new(
        sqlstate::INVALID_TABLE_DEFINITION,
        format!("cannot add NO INHERIT constraint to partitioned table \"{table}\""),
    )
}

pub(super) fn is_check_without_inherit(clause: &syntax::ast::ConstraintClause) -> bool {
    clause.no_inherit && matches!(clause.kind, syntax::ast::ConstraintClauseKind::Check(_))
}
