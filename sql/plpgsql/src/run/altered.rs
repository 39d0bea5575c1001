//! Variables whose composite type or table is altered while the routine runs.
//!
//! As in PostgreSQL, a variable keeps the fields that its row had when it was assigned, and `r.a`
//! reads those. Any use of the whole row sees the current fields. After `r := (1, 2, 3)` and
//! `DROP COLUMN a`, `r.a` is 1 and `r::text` is `(2,3)`.
//!
//! Statements are planned with the definition that the value has, and the binder adds a cast to the
//! current one where they differ. This file covers the rows that no statement reads.

use super::{Frame, Typed};
use crate::ast::VariableId;
use datum::{ColumnType, SqlType};
use sql_error::SqlResult;
use std::sync::Arc;

impl Frame<'_> {
    /// The current definition of a composite type or of its array type, if rows may have another.
    pub(super) fn altered(&self, ty: &ColumnType) -> Option<ColumnType> {
        if !holds_rows(&ty.ty) {
            return None;
        }
        let catalog = self.host.catalog();
        // A rollback restores the catalog, but not the variables.
        (self.has_altered_rows || !Arc::ptr_eq(catalog, &self.declared_in))
            .then(|| ColumnType { ty: catalog.current_type(&ty.ty), ..ty.clone() })
    }

    /// Has statements planned with the definition that the variable's new value has.
    pub(super) fn note_definition(&mut self, id: VariableId) {
        let declared = &self.program.variables[id].ty;
        if !holds_rows(&declared.ty) {
            return;
        }
        let ty = self.values[id].natural_type();
        if ty.is_altered_from(&declared.ty) {
            self.assigned_types.insert(id, ColumnType { ty, ..declared.clone() });
            self.has_altered_rows = true;
        } else {
            self.assigned_types.remove(&id);
        }
    }

    /// Gives the rows in a value their current fields. Returns whether they had others.
    pub(super) fn redefine(&self, (value, ty): &mut Typed) -> SqlResult<bool> {
        let Some(current) = self.altered(ty).filter(|own| own.ty.is_altered_from(&ty.ty)) else {
            return Ok(false);
        };
        *value = expr::cast::redefine(value, &current.ty, &self.host.eval())?;
        *ty = current;
        Ok(true)
    }
}

fn holds_rows(ty: &SqlType) -> bool {
    match ty {
        SqlType::Array(element) => element.composite().is_some(),
        other => other.composite().is_some(),
    }
}
