//! pg_type and pg_range.

use crate::row::Row;
use crate::{VirtualContext, defined_types};
use catalog::builtin::types::{self, BuiltinType};
use catalog::builtin::{BOOTSTRAP_ROLE, btree_classes};
use catalog::extension::Extension;
use catalog::types::TypeKind;
use catalog::{Catalog, Oid, SystemSchema, VirtualTable, collation};
use datum::{Datum, SqlType};

pub(crate) fn rows(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |ty: &BuiltinType| {
        let schema = match Extension::with_type(ty.name.trim_start_matches('_')) {
            Some(extension) => catalog.extension_named(context.database, extension.name)?.schema,
            None => SystemSchema::PgCatalog.oid(),
        };
        let [input, output, receive, send] = ty.io_functions;
        let row = Row::new(table)
            .put("oid", ty.oid)
            .put("typname", ty.name)
            .put("typnamespace", schema)
            .put("typowner", BOOTSTRAP_ROLE)
            .put("typlen", ty.len)
            .put("typbyval", ty.by_value)
            .put("typtype", ty.kind)
            .put("typcategory", ty.category)
            .put("typispreferred", ty.is_preferred)
            .put("typisdefined", true)
            .put("typdelim", delimiter(ty))
            .put("typrelid", 0u32)
            .put("typsubscript", ty.subscript)
            .put("typelem", ty.element)
            .put("typarray", ty.array)
            .put("typinput", input)
            .put("typoutput", output)
            .put("typreceive", receive)
            .put("typsend", send)
            .put("typmodin", ty.modifier_input)
            .put("typmodout", ty.modifier_output)
            .put("typanalyze", 0u32)
            .put("typalign", ty.align)
            .put("typstorage", ty.storage)
            .put("typnotnull", false)
            .put("typbasetype", 0u32)
            .put("typtypmod", -1i32)
            .put("typndims", 0i32)
            .put("typcollation", ty.collation);
        Some(row.done())
    };
    types::all()
        .iter()
        .filter(|ty| context.seeks(ty.oid, ty.name))
        .filter_map(row)
        .chain(defined_types::types(table, catalog, context))
        .collect()
}

fn delimiter(ty: &BuiltinType) -> u8 {
    let own = if ty.name.starts_with('_') { ty.element } else { ty.oid };
    SqlType::from_oid(own).map_or(b',', |own| own.delimiter() as u8)
}

/// The range type, its multirange type, its element type, the element's operator class, and the canonical and difference functions.
const RANGES: [[Oid; 6]; 6] = [
    [3904, 4451, 23, 1978, 3914, 3922],
    [3906, 4532, 1700, 3125, 0, 3924],
    [3908, 4533, 1114, 3128, 0, 3929],
    [3910, 4534, 1184, 3127, 0, 3930],
    [3912, 4535, 1082, 3122, 3915, 3925],
    [3926, 4536, 20, 3124, 3928, 3923],
];

pub(crate) fn pg_range(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |[range, multirange, element, class, canonical, difference]: [Oid; 6],
               collation: Oid| {
        Row::new(table)
            .put("rngtypid", range)
            .put("rngsubtype", element)
            .put("rngmultitypid", multirange)
            .put("rngcollation", collation)
            .put("rngsubopc", class)
            .put("rngcanonical", canonical)
            .put("rngsubdiff", difference)
            .done()
    };
    let defined = catalog.types_of(context.database).filter_map(|ty| {
        let TypeKind::Range(own) = &ty.kind else { return None };
        let class = btree_classes::btree_class(&own.element.ty);
        let collation = collation::column_collation(&own.element, own.collation).unwrap_or(0);
        Some(row([ty.oid, own.multirange, own.element.oid(), class, 0, 0], collation))
    });
    RANGES.into_iter().map(|own| row(own, 0)).chain(defined).collect()
}
