//! The types that the catalog defines, and row types, in pg_type, pg_enum and their kin.

use crate::VirtualContext;
use crate::row::{Row, Rows};
use catalog::builtin::types;
use catalog::definitions::{Context, Definition};
use catalog::types::TypeKind;
use catalog::{Catalog, Oid, VirtualTable, collation, deparse};
use datum::defined::{ARRAY_OID_OFFSET, EnumLabel};
use datum::{ColumnType, Datum, SqlType};

/// PostgreSQL's input, output, receive and send functions.
const ARRAY_IO: [Oid; 4] = [750, 751, 2400, 2401];
const ENUM_IO: [Oid; 4] = [3506, 3507, 3532, 3533];
const RECORD_IO: [Oid; 4] = [2290, 2291, 2402, 2403];
const RANGE_IO: [Oid; 4] = [3834, 3835, 3836, 3837];
const MULTIRANGE_IO: [Oid; 4] = [4231, 4232, 4233, 4234];
const DOMAIN_IN: Oid = 2597;
const DOMAIN_RECV: Oid = 2598;
const ARRAY_SUBSCRIPT_HANDLER: Oid = 6179;

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    (name == "pg_enum").then_some(pg_enum as Rows)
}

/// How PostgreSQL would store values of a type: by value, its alignment, and its storage strategy.
pub(crate) fn layout(ty: &ColumnType) -> (bool, u8, u8) {
    match types::by_oid(ty.ty.oid()) {
        Some(built_in) => (built_in.by_value, built_in.align, built_in.storage),
        None if ty.ty.is_enum() => (true, b'i', b'p'),
        None => (false, if ty.ty.is_record() { b'd' } else { b'i' }, b'x'),
    }
}

fn io_functions(ty: &ColumnType) -> [Oid; 4] {
    let [input, output, receive, send] = match types::by_oid(ty.ty.oid()) {
        Some(built_in) => built_in.io_functions,
        None if ty.ty.is_enum() => ENUM_IO,
        None if ty.ty.is_record() => RECORD_IO,
        None if matches!(ty.ty, SqlType::Range(_)) => RANGE_IO,
        None if matches!(ty.ty, SqlType::Multirange(_)) => MULTIRANGE_IO,
        None => ARRAY_IO,
    };
    match ty.own_domain() {
        Some(_) => [DOMAIN_IN, output, DOMAIN_RECV, send],
        None => [input, output, receive, send],
    }
}

/// The rows of pg_type for every type of the database that is not built in, and for its array type.
pub(crate) fn types(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let database = context.database;
    let oids = (context.defined_types(catalog).map(|ty| ty.oid))
        .chain(context.tables(catalog).map(|table| table.oid))
        .chain(context.views(catalog).map(|view| view.oid));
    let mut rows = Vec::new();
    for oid in oids {
        let (Some(ty), Some(place)) = (catalog.column_type(oid), catalog.type_place(database, oid))
        else {
            continue;
        };
        let row = |ty: &ColumnType| {
            type_row(table, ty).put("typnamespace", place.schema).put("typowner", place.owner)
        };
        let has_array = !ty.ty.is_array();
        let own = row(&ty)
            .put("typname", place.name)
            .put("typacl", crate::privileges::acl_column(catalog::Securable::Type(oid), catalog))
            .put("typarray", if has_array { oid + ARRAY_OID_OFFSET } else { 0 });
        let own = match catalog.defined_type(oid).map(|ty| &ty.kind) {
            Some(TypeKind::Enum(_)) => own.put("typtype", b'e'),
            Some(TypeKind::Range(_)) => own.put("typtype", b'r'),
            Some(TypeKind::Multirange(_)) => own.put("typtype", b'm'),
            Some(TypeKind::Composite(_)) | None => own.put("typtype", b'c').put("typrelid", oid),
            Some(TypeKind::Domain(domain)) => {
                let context_of = Context::Default(&domain.base);
                let default =
                    domain.default.as_deref().map(|sql| Definition { sql, context: context_of });
                own.put("typtype", b'd')
                    .put("typnotnull", domain.not_null)
                    .put("typbasetype", domain.base.oid())
                    .put("typtypmod", domain.base.declared_typmod())
                    .put("typndims", i32::from(ty.ty.is_array()))
                    .put(
                        "typdefaultbin",
                        default.map(|text| deparse::typed_default(catalog, database, text)),
                    )
                    .put(
                        "typdefault",
                        default.map(|text| context.names().print(catalog, text, false)),
                    )
            }
        };
        rows.push(own.done());
        if has_array {
            let array =
                row(&ty.array()).put("typname", format!("_{}", place.name)).put("typtype", b'b');
            rows.push(
                array.put("typelem", oid).put("typsubscript", ARRAY_SUBSCRIPT_HANDLER).done(),
            );
        }
    }
    rows
}

fn type_row<'a>(table: &'a VirtualTable, ty: &ColumnType) -> Row<'a> {
    let ((by_value, align, storage), [input, output, receive, send]) =
        (layout(ty), io_functions(ty));
    Row::new(table)
        .put("oid", ty.oid())
        .put("typlen", ty.ty.typlen())
        .put("typbyval", by_value)
        .put("typcategory", ty.ty.category().letter() as u8)
        .all(&["typispreferred", "typnotnull"], false)
        .put("typisdefined", true)
        .put("typdelim", ty.ty.element_type().as_ref().unwrap_or(&ty.ty).delimiter() as u8)
        .all(&["typrelid", "typsubscript", "typelem", "typarray", "typbasetype"], 0u32)
        .put("typinput", input)
        .put("typoutput", output)
        .put("typreceive", receive)
        .put("typsend", send)
        .all(&["typmodin", "typmodout", "typanalyze"], 0u32)
        .put("typalign", align)
        .put("typstorage", storage)
        .put("typtypmod", -1i32)
        .put("typndims", 0i32)
        .put("typcollation", collation::column_collation(ty, None).unwrap_or(0))
}

fn pg_enum(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for ty in context.defined_types(catalog) {
        let mut orders: Vec<f32> =
            ty.labels().iter().map(|l| EnumLabel::sort_order(&l.key)).collect();
        if !orders.is_sorted_by(|a, b| a < b) {
            orders = (1..=orders.len()).map(|position| position as f32).collect();
        }
        rows.extend(ty.labels().iter().zip(orders).map(|(label, order)| {
            let row = Row::new(table).put("oid", label.oid).put("enumtypid", ty.oid);
            row.put("enumsortorder", order).put("enumlabel", &label.name).done()
        }));
    }
    rows
}
