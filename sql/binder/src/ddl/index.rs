//! CREATE INDEX and EXCLUDE.

use super::table::{names, over_row};
use crate::definitions::stored_text;
use crate::deparse::Tree;
use crate::planned::ddl;
use crate::query::scalar::call::column_name;
use crate::query::scalar::collation::{collated, declared_collation};
use crate::query::scalar::row_expr::{NamedType, row_expr, row_of};
use crate::query::write::target_table;
use crate::scope::Clause;
use crate::state::Binder;
use catalog::builtin::btree_classes::{is_default_operator_class, operator_class_accepts};
use catalog::collation::DEFAULT_COLLATION;
use catalog::{ExclusionOperator, Relation, TemporalKey};
use datum::SqlType;
use plan::{Collation, DdlPlan, Planned};
use schema_changes::{NewExclusion, NewIndex, NewIndexColumn, NewKeyConstraint};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{
    ConstraintClause, CreateIndexStmt, ExclusionClause, ExprKind, Ident, IndexElement, ObjectName,
    StoredText,
};

pub(super) fn create_index(binder: &mut Binder<'_>, stmt: &CreateIndexStmt) -> Result<Planned> {
    let table = match binder.relation(&stmt.table)? {
        Relation::Table(table) => table.clone(),
        _ => target_table(binder, &stmt.table)?,
    };
    if stmt.concurrently && table.is_partitioned() {
        let message =
            format!("cannot create index on partitioned table \"{}\" concurrently", table.name);
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    let row = row_of(&table);
    if let Some(filter) = &stmt.filter
        && table.columns.iter().any(|own| own.is_virtual())
    {
        let (_, read) = over_row(binder, filter, &table.name, &row, Clause::IndexPredicate)?;
        if table.columns.iter().any(|own| own.is_virtual() && read.contains(&own.name)) {
            let message = "indexes on virtual generated columns are not supported";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
    }
    let index = NewIndex {
        table: table.oid,
        name: stmt.name.as_ref().map(|n| n.name.clone()),
        unique: stmt.unique,
        nulls_not_distinct: stmt.nulls_not_distinct,
        options: stmt.options.clone(),
        ..new_index(
            binder,
            (&table.name, &row),
            stmt.method.as_ref(),
            stmt.columns.iter(),
            &stmt.include,
            stmt.filter.as_ref(),
        )?
    };
    let plan = DdlPlan::CreateIndex {
        index,
        only: stmt.only,
        if_not_exists: stmt.if_not_exists,
        concurrently: stmt.concurrently,
    };
    Ok(ddl(plan, "CREATE INDEX"))
}

pub(super) fn new_exclusion(
    binder: &mut Binder<'_>,
    clause: &ConstraintClause,
    exclusion: &ExclusionClause,
    table: &str,
    row: &[NamedType],
) -> Result<NewExclusion> {
    use ExclusionOperator as O;
    let ExclusionClause { method, elements, include, filter } = exclusion;
    let keys = elements.iter().map(|(key, _)| key);
    let index = new_index(binder, (table, row), method.as_ref(), keys, include, filter.as_ref())?;
    let operator = |(_, symbol): &(IndexElement, String)| {
        let found = [O::Equal, O::NotEqual, O::Overlaps, O::Adjacent]
            .into_iter()
            .find(|own| own.sql() == symbol);
        found.ok_or_else(|| SqlError::unsupported(format!("operator {symbol} in EXCLUDE")))
    };
    Ok(NewExclusion {
        index: NewIndex {
            name: clause.name.as_ref().map(|own| own.name.clone()),
            options: clause.index_options.clone(),
            ..index
        },
        operators: elements.iter().map(operator).collect::<Result<_>>()?,
        deferrable: clause.deferrable,
        initially_deferred: clause.initially_deferred,
        temporal: None,
    })
}

/// The exclusion constraint that enforces a key WITHOUT OVERLAPS.
pub(super) fn temporal_key(
    key: NewKeyConstraint,
    primary: bool,
    row: &[NamedType],
) -> Result<NewExclusion> {
    let period = row.iter().find(|own| Some(&own.name) == key.columns.last());
    if let Some(own) = period
        && !matches!(own.ty.ty, SqlType::Range(_) | SqlType::Multirange(_))
    {
        let message = format!(
            "column \"{}\" in WITHOUT OVERLAPS is not a range or multirange type",
            own.name
        );
        return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
    }
    if key.columns.len() < 2 {
        return Err(SqlError::syntax(
            "constraint using WITHOUT OVERLAPS needs at least two columns",
        ));
    }
    let mut operators = vec![ExclusionOperator::Equal; key.columns.len() - 1];
    operators.push(ExclusionOperator::Overlaps);
    let column = |name| NewIndexColumn { name, ..NewIndexColumn::default() };
    Ok(NewExclusion {
        index: NewIndex {
            name: key.name,
            columns: key.columns.into_iter().map(column).collect(),
            include: key.include,
            method: "gist".to_owned(),
            options: key.options,
            ..NewIndex::default()
        },
        operators,
        temporal: Some(if primary { TemporalKey::Primary } else { TemporalKey::Unique }),
        deferrable: key.deferrable,
        initially_deferred: key.initially_deferred,
    })
}

fn new_index<'e>(
    binder: &mut Binder<'_>,
    (table, row): (&str, &[NamedType]),
    method: Option<&Ident>,
    keys: impl Iterator<Item = &'e IndexElement>,
    include: &[Ident],
    filter: Option<&StoredText>,
) -> Result<NewIndex> {
    let method = method.map_or("btree", |own| own.name.as_str());
    let columns =
        keys.map(|key| index_key(binder, key, (table, row), method, Clause::IndexPredicate));
    let columns = columns.collect::<Result<Vec<_>>>()?;
    if let Some(name) = include.iter().find(|name| row.iter().all(|own| own.name != name.name)) {
        return Err(SqlError::new(
            sqlstate::UNDEFINED_COLUMN,
            format!("column \"{}\" does not exist", name.name),
        ));
    }
    let predicate = filter.map(|text| over_row(binder, text, table, row, Clause::IndexPredicate));
    Ok(NewIndex {
        columns,
        include: names(include),
        predicate: predicate.transpose()?.map(|(sql, _)| sql),
        method: method.to_owned(),
        ..NewIndex::default()
    })
}

/// A key of an index, or a part of a partition key.
pub(super) fn index_key(
    binder: &mut Binder<'_>,
    element: &IndexElement,
    (table, row): (&str, &[NamedType]),
    method: &str,
    clause: Clause,
) -> Result<NewIndexColumn> {
    let (what, place) = match clause {
        Clause::PartitionKey => ("partition key", " named in partition key"),
        _ => ("index", ""),
    };
    let (descending, nulls_first) = (element.descending, element.nulls_first);
    let (mut ast, mut declared) = (&element.key.expr, None);
    while let ExprKind::Collate(inner, name) = &ast.kind {
        (ast, declared) = (inner, declared.or(Some(name)));
    }
    let mut key = NewIndexColumn { descending, nulls_first, ..NewIndexColumn::default() };
    let (ty, collation) = match &ast.kind {
        ExprKind::Column(parts) if parts.len() == 1 => {
            key.name.clone_from(&parts[0].name);
            let missing = || {
                if clause == Clause::PartitionKey
                    && catalog::SYSTEM_COLUMNS.contains(&key.name.as_str())
                {
                    let message =
                        format!("cannot use system column \"{}\" in partition key", key.name);
                    return SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message);
                }
                SqlError::new(
                    sqlstate::UNDEFINED_COLUMN,
                    format!("column \"{}\"{place} does not exist", key.name),
                )
            };
            let column = row.iter().find(|own| own.name == key.name).ok_or_else(missing)?;
            (column.ty.ty.clone(), column.collation.clone())
        }
        _ => {
            let ((bound, collation), notes) =
                binder.noting(|b| collated(b, |b| row_expr(b, ast, table, row, clause)))?;
            if !bound.counts_as_immutable() {
                return Err(SqlError::new(
                    sqlstate::INVALID_OBJECT_DEFINITION,
                    format!("functions in {what} expression must be marked IMMUTABLE"),
                ));
            }
            let uses = bound.columns().into_iter().map(|at| row[at].name.clone()).collect();
            let typed = binder.resolver.default_unknown(bound)?;
            let ty = typed.sql_type().clone();
            // A vector index needs the dimensions.
            let stored = match catalog::index_method::extension_of_method(method) {
                Some("vector") => typed.ty().clone(),
                _ => ty.clone().into(),
            };
            let sql = stored_text(binder, Tree::Expr(ast, None), &notes, &element.key)?;
            key.name = Some(column_name(ast))
                .filter(|name| name != "?column?")
                .unwrap_or_else(|| "expr".to_owned());
            key.expression = Some((sql, stored, uses));
            (ty, collation)
        }
    };
    let own = (!matches!(collation, Collation::Conflict(..)))
        .then(|| collation.oid().unwrap_or(DEFAULT_COLLATION));
    let Some(oid) = declared_collation(binder, declared, &ty.clone().into())?.or(own) else {
        let message = "could not determine which collation to use for index expression";
        return Err(SqlError::new(sqlstate::INDETERMINATE_COLLATION, message)
            .with_hint("Use the COLLATE clause to set the collation explicitly."));
    };
    key.collation = Some((oid, Some(oid) != own));
    // The catalog checks the operator classes of the other methods.
    key.operator_class = element.class.as_ref().map(|class| class.name().to_owned());
    if let Some(class) = element.class.as_ref().filter(|_| method == "btree") {
        check_operator_class(class, method, &ty)?;
        key.operator_class =
            Some(class.name().to_owned()).filter(|name| !is_default_operator_class(name, &ty));
    }
    Ok(key)
}

fn check_operator_class(class: &ObjectName, method: &str, ty: &SqlType) -> Result<()> {
    let is_built_in = class.schema().is_none_or(|schema| schema == "pg_catalog");
    match operator_class_accepts(class.name(), ty).filter(|_| is_built_in) {
        Some(true) => Ok(()),
        Some(false) => {
            let message = format!("operator class \"{class}\" does not accept data type {ty}");
            Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message))
        }
        None => {
            let message =
                format!("operator class \"{class}\" does not exist for access method \"{method}\"");
            Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message))
        }
    }
}
