//! CREATE TYPE AS RANGE. It creates a range type and its multirange type, which exist only together.

use crate::CatalogChange;
use catalog::builtin::btree_classes::has_btree_class;
use catalog::collation::{self, DEFAULT_COLLATION};
use catalog::types::{RangeDescriptor, TypeDescriptor, TypeKind, unlinked};
use catalog::{FIRST_NORMAL_OID, Oid, Result, index_checks};
use datum::text::NAME_BYTES_MAX;
use datum::{Category, ColumnType, SqlType};
use sql_error::{SqlError, sqlstate};

#[derive(Clone, Debug)]
pub struct NewRange {
    pub element: ColumnType,
    pub collation: Option<Oid>,
    /// The schema and the name of the multirange type, if the statement gives them.
    pub multirange: Option<(Oid, String)>,
}

/// # Errors
/// 42710 for a name that is taken, 42704 for an element type without an order, 0A000 for one that ranges do not support.
pub(super) fn create_range(
    change: &mut CatalogChange,
    schema: Oid,
    name: String,
    new: NewRange,
) -> Result<Oid> {
    let NewRange { element, collation, multirange } = new;
    check_element(change, &element, collation)?;
    let (other_schema, other_name) = multirange.unwrap_or_else(|| (schema, multirange_name(&name)));
    let (oid, multirange) = (change.allocate_oid(), change.allocate_oid());
    let range = RangeDescriptor { element: element.ty.into(), collation, multirange };
    change.put_type(super::new_type(change, oid, schema, name, TypeKind::Range(range)));
    change.expect_permanent_schema(other_schema, &other_name)?;
    super::expect_free_type_name(change, other_schema, &other_name)?;
    change.put_type(super::new_type(
        change,
        multirange,
        other_schema,
        other_name,
        TypeKind::Multirange(unlinked(oid)),
    ));
    Ok(oid)
}

fn check_element(
    change: &CatalogChange,
    element: &ColumnType,
    collation: Option<Oid>,
) -> Result<()> {
    let unsupported = |what: &str| Err(SqlError::unsupported(format_args!("a range over {what}")));
    if element.defined_oid().is_some() {
        return unsupported("a type that is not built in");
    }
    if element.ty.category() == Category::Pseudo {
        return Err(SqlError::new(
            sqlstate::DATATYPE_MISMATCH,
            format!("range subtype cannot be {element}"),
        ));
    }
    index_checks::check_indexable(element)?;
    let scalar = element.ty.element_type().unwrap_or_else(|| element.ty.clone());
    // Bounds are compared without their type.
    if !has_btree_class(&element.ty)
        || scalar == SqlType::Bpchar
        || scalar.category() == Category::Range
    {
        return unsupported(&format!("type {}", element.ty));
    }
    let used = collation::column_collation(element, collation).filter(|oid| *oid != 0);
    let is_by_bytes = |oid: Oid| {
        oid < FIRST_NORMAL_OID && change.catalog.collator(change.database, oid).is_none()
    };
    match used {
        Some(DEFAULT_COLLATION) if !is_by_bytes(DEFAULT_COLLATION) => {
            unsupported("text in the database's language collation")
                .map_err(|own| own.with_hint("Add collation = \"C\"."))
        }
        Some(oid) if !is_by_bytes(oid) => unsupported("text in this collation"),
        _ => Ok(()),
    }
}

/// Keeps the other type of the pair in step with `ty`, which has just been altered. Each carries the other's name, and they have one owner.
pub(super) fn follow_counterpart(change: &mut CatalogChange, ty: &TypeDescriptor) -> Result<()> {
    let Some(other) = ty.counterpart() else { return Ok(()) };
    change.put_type(TypeDescriptor { owner: ty.owner, ..change.edit_type(other)? });
    Ok(())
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
