//! CREATE INDEX.

use super::Binder;
use super::alter::ddl;
use super::scope::Clause;
use super::table::{names, row_of};
use crate::ast::{CreateIndexStmt, ExprKind, ObjectName};
use crate::error::{PlanError, Result};
use crate::plan::{DdlPlan, Planned};
use catalog::virtual_tables::operator_class_accepts;
use catalog::{NewIndex, NewIndexColumn};
use datum::SqlType;

impl Binder<'_> {
    pub(crate) fn create_index(&mut self, stmt: &CreateIndexStmt) -> Result<Planned> {
        let table = self.target(&stmt.table)?;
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
        let mut columns = Vec::new();
        for element in &stmt.columns {
            let ExprKind::Column(parts) = &element.expr.kind else {
                return Err(PlanError::unsupported("an index on an expression")
                    .at(self.at(element.expr.pos)));
            };
            let [name] = parts.as_slice() else {
                return Err(self.error("42601", "an index column has one name", element.expr.pos));
            };
            let Some((_, column)) = table.column_named(&name.name) else {
                return Err(PlanError::new(
                    "42703",
                    format!("column \"{}\" does not exist", name.name),
                ));
            };
            // The catalog refuses the other methods.
            if let Some(class) = element.class.as_ref().filter(|_| method == "btree") {
                check_operator_class(class, method, &column.ty.ty)?;
            }
            let orderless = matches!(column.ty.ty, SqlType::Json | SqlType::Xid);
            if orderless {
                let message = format!(
                    "data type {} has no default operator class for access method \"{method}\"",
                    column.ty.ty.name()
                );
                return Err(PlanError::new("42704", message));
            }
            columns.push(NewIndexColumn {
                name: name.name.clone(),
                descending: element.descending,
                nulls_first: element.nulls_first,
            });
        }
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
}

/// Each class that exists orders as the default class of its type does, so only the name is checked.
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
