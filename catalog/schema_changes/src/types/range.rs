//! CREATE TYPE AS RANGE. It creates a range type and its multirange type, which exist only together.

use super::CatalogChange;
use crate::collation::DEFAULT_COLLATION;
use crate::types::link::unlinked;
use crate::types::{RangeDescriptor, TypeDescriptor, TypeKind};
use crate::virtual_tables::has_btree_class;
use crate::{CatalogError, FIRST_NORMAL_OID, Oid, Result};
use datum::text::NAME_BYTES_MAX;
use datum::{Category, ColumnType, SqlType};

#[derive(Clone, Debug)]
pub struct NewRange {
    pub element: ColumnType,
    pub collation: Option<Oid>,
    /// The schema and the name of the multirange type, if the statement gives them.
    pub multirange: Option<(Oid, String)>,
}

impl CatalogChange {
    /// # Errors
    /// 42710 for a name that is taken, 42704 for an element type without an order, 0A000 for one that ranges do not support.
    pub(super) fn create_range(&mut self, schema: Oid, name: String, new: NewRange) -> Result<Oid> {
        let NewRange { element, collation, multirange } = new;
        self.check_element(&element, collation)?;
        let (other_schema, other_name) =
            multirange.unwrap_or_else(|| (schema, multirange_name(&name)));
        let (oid, multirange) = (self.allocate_oid(), self.allocate_oid());
        let range = RangeDescriptor { element: element.ty.into(), collation, multirange };
        self.put_type(self.new_type(oid, schema, name, TypeKind::Range(range)));
        self.expect_permanent_schema(other_schema, &other_name)?;
        self.expect_free_type_name(other_schema, &other_name)?;
        self.put_type(self.new_type(
            multirange,
            other_schema,
            other_name,
            TypeKind::Multirange(unlinked(oid)),
        ));
        Ok(oid)
    }

    fn check_element(&self, element: &ColumnType, collation: Option<Oid>) -> Result<()> {
        let unsupported =
            |what: &str| Err(CatalogError::unsupported(format_args!("a range over {what}")));
        if element.defined_oid().is_some() {
            return unsupported("a type that is not built in");
        }
        if element.ty.category() == Category::Pseudo {
            return Err(CatalogError::new("42804", format!("range subtype cannot be {element}")));
        }
        super::table::check_indexable(element)?;
        let scalar = element.ty.element_type().unwrap_or_else(|| element.ty.clone());
        // Bounds are compared without their type.
        if !has_btree_class(&element.ty)
            || scalar == SqlType::Bpchar
            || scalar.category() == Category::Range
        {
            return unsupported(&format!("type {}", element.ty));
        }
        let used = crate::collation::column_collation(element, collation).filter(|oid| *oid != 0);
        let is_by_bytes = |oid: Oid| {
            oid < FIRST_NORMAL_OID && self.catalog.collator(self.database, oid).is_none()
        };
        match used {
            Some(DEFAULT_COLLATION) if !is_by_bytes(DEFAULT_COLLATION) => {
                unsupported("text in the database's language collation")
                    .map_err(|own| own.hint("Add collation = \"C\"."))
            }
            Some(oid) if !is_by_bytes(oid) => unsupported("text in this collation"),
            _ => Ok(()),
        }
    }

    /// Keeps the other type of the pair in step with `ty`, which has just been altered. Each carries the other's name, and they have one owner.
    pub(super) fn follow_counterpart(&mut self, ty: &TypeDescriptor) -> Result<()> {
        let Some(other) = ty.counterpart() else { return Ok(()) };
        self.put_type(TypeDescriptor { owner: ty.owner, ..self.edit_type(other)? });
        Ok(())
    }
}

/// `floatrange` gives `floatmultirange`, and `span` gives `span_multirange`.
fn multirange_name(range: &str) -> String {
    const SUFFIX: &str = "_multirange";
    let cut = |name: &str, bytes: usize| name[..name.floor_char_boundary(bytes)].to_owned();
    match range.contains("range") {
        true => cut(&range.replacen("range", "multirange", 1), NAME_BYTES_MAX),
        false => cut(range, NAME_BYTES_MAX - SUFFIX.len()) + SUFFIX,
    }
}
