//! CREATE INDEX.

use super::Binder;
use super::alter::ddl;
use super::call::column_name;
use super::deparse::Tree;
use super::scope::Clause;
use super::table::{names, row_of};
use crate::ast::{CreateIndexStmt, ExprKind, IndexElement, ObjectName};
use crate::error::{PlanError, Result};
use crate::plan::{Collation, DdlPlan, Planned};
use catalog::collation::DEFAULT_COLLATION;
use catalog::virtual_tables::{is_default_operator_class, operator_class_accepts};
use catalog::{NewIndex, NewIndexColumn, Relation, TableDescriptor};
use datum::SqlType;
use expr::Volatility;

impl Binder<'_> {
    pub(crate) fn create_index(&mut self, stmt: &CreateIndexStmt) -> Result<Planned> {
        let table = match self.relation(&stmt.table)? {
            Relation::Table(table) => table.clone(),
            _ => self.target(&stmt.table)?,
        };
        let method = stmt.method.as_ref().map_or("btree", |m| m.name.as_str());
        if !matches!(method, "btree" | "hash" | "brin") {
            let known = matches!(method, "gin" | "gist" | "spgist");
            let error = match known {
                true => PlanError::unsupported(format!("access method {method}")),
                false => {
                    PlanError::new("42704", format!("access method \"{method}\" does not exist"))
                }
            };
            return Err(error);
        }
        let columns = stmt.columns.iter().map(|element| self.index_key(element, &table, method));
        let columns = columns.collect::<Result<Vec<_>>>()?;
        for name in &stmt.include {
            if table.column_named(&name.name).is_none() {
                return Err(PlanError::new(
                    "42703",
                    format!("column \"{}\" does not exist", name.name),
                ));
            }
        }
        let predicate = match &stmt.filter {
            None => None,
            Some(text) => {
                let row = row_of(&table);
                Some(self.over_row(text, &table.name, &row, Clause::IndexPredicate)?.0)
            }
        };
        let index = NewIndex {
            table: table.oid,
            name: stmt.name.as_ref().map(|n| n.name.clone()),
            unique: stmt.unique,
            nulls_not_distinct: stmt.nulls_not_distinct,
            columns,
            include: names(&stmt.include),
            predicate,
            method: method.to_string(),
        };
        let plan = DdlPlan::CreateIndex {
            index,
            if_not_exists: stmt.if_not_exists,
            concurrently: stmt.concurrently,
        };
        Ok(ddl(plan, "CREATE INDEX"))
    }

    fn index_key(
        &mut self,
        element: &IndexElement,
        table: &TableDescriptor,
        method: &str,
    ) -> Result<NewIndexColumn> {
        let (descending, nulls_first) = (element.descending, element.nulls_first);
        let (mut ast, mut declared) = (&element.key.expr, None);
        while let ExprKind::Collate(inner, name) = &ast.kind {
            (ast, declared) = (inner, declared.or(Some(name)));
        }
        let mut key = NewIndexColumn { descending, nulls_first, ..NewIndexColumn::default() };
        let (ty, collation) = match &ast.kind {
            ExprKind::Column(parts) if parts.len() == 1 => {
                key.name.clone_from(&parts[0].name);
                let missing =
                    || PlanError::new("42703", format!("column \"{}\" does not exist", key.name));
                let (_, column) = table.column_named(&key.name).ok_or_else(missing)?;
                (column.ty.ty.clone(), Collation::of_column(&column.ty, column.collation))
            }
            _ => {
                let row = row_of(table);
                let ((bound, collation), notes) = self.noting(|b| {
                    b.collated(|b| b.row_expr(ast, &table.name, &row, Clause::IndexPredicate))
                })?;
                if bound.volatility() != Volatility::Immutable {
                    return Err(PlanError::new(
                        "42P17",
                        "functions in index expression must be marked IMMUTABLE",
                    ));
                }
                let uses = bound.columns().into_iter().map(|at| row[at].name.clone()).collect();
                let ty = self.resolver.default_unknown(bound)?.sql_type().clone();
                let sql = self.stored_text(Tree::Expr(ast, None), &notes, &element.key)?;
                key.name = Some(column_name(ast))
                    .filter(|name| name != "?column?")
                    .unwrap_or_else(|| "expr".to_owned());
                key.expression = Some((sql, ty.clone().into(), uses));
                (ty, collation)
            }
        };
        let own = (!matches!(collation, Collation::Conflict(..)))
            .then(|| collation.oid().unwrap_or(DEFAULT_COLLATION));
        let Some(oid) = self.declared_collation(declared, &ty.clone().into())?.or(own) else {
            let message = "could not determine which collation to use for index expression";
            return Err(PlanError::new("42P22", message)
                .hint("Use the COLLATE clause to set the collation explicitly."));
        };
        key.collation = Some((oid, Some(oid) != own));
        // The catalog refuses the other methods.
        if let Some(class) = element.class.as_ref().filter(|_| method == "btree") {
            check_operator_class(class, method, &ty)?;
            key.operator_class =
                Some(class.name().to_owned()).filter(|name| !is_default_operator_class(name, &ty));
        }
        Ok(key)
    }
}

fn check_operator_class(class: &ObjectName, method: &str, ty: &SqlType) -> Result<()> {
    let is_built_in = class.schema().is_none_or(|schema| schema == "pg_catalog");
    match operator_class_accepts(class.name(), ty).filter(|_| is_built_in) {
        Some(true) => Ok(()),
        Some(false) => {
            let message = format!("operator class \"{class}\" does not accept data type {ty}");
            Err(PlanError::new("42804", message))
        }
        None => {
            let message =
                format!("operator class \"{class}\" does not exist for access method \"{method}\"");
            Err(PlanError::new("42704", message))
        }
    }
}
