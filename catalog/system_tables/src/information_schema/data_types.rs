//! The standard's views of composite types, array elements, domain constraints and collations.

use super::{TypeName, is_accessible, measured, schema};
use crate::VirtualContext;
use crate::collations::{named, with_collation};
use crate::row::{Row, Rows, database, yes_no};
use catalog::types::TypeKind;
use catalog::{Catalog, ColumnId, Oid, VirtualTable};
use datum::{ColumnType, Datum};

pub(super) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "user_defined_types" => user_defined_types,
        "attributes" => attributes,
        "element_types" => element_types,
        "domain_constraints" => domain_constraints,
        "collations" | "collation_character_set_applicability" => collations,
        _ => return None,
    })
}

/// The standard has no enums, and lists domains elsewhere.
fn user_defined_types(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let types = catalog.types_of(context.database);
    let rows = types.filter(|ty| matches!(ty.kind, TypeKind::Composite(_))).map(|ty| {
        Row::new(table)
            .put("user_defined_type_catalog", database(catalog, context))
            .put("user_defined_type_schema", schema(catalog, ty.schema))
            .put("user_defined_type_name", &ty.name)
            .put("user_defined_type_category", "STRUCTURED")
            .put("is_instantiable", "YES")
            .done()
    });
    rows.collect()
}

fn attributes(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let mut rows = Vec::new();
    for composite in catalog.types_of(context.database) {
        for (attribute, position) in composite.attributes().iter().zip(1i32..) {
            let name = TypeName::of(&attribute.ty, catalog, context);
            let domain = catalog.defined_type(attribute.ty.oid()).and_then(|ty| ty.domain());
            let row = measured(table, domain.map_or(&attribute.ty, |domain| &domain.base))
                .put("udt_catalog", &database)
                .put("udt_schema", schema(catalog, composite.schema))
                .put("udt_name", &composite.name)
                .put("attribute_name", &attribute.name)
                .put("ordinal_position", position)
                .put("is_nullable", yes_no(!domain.is_some_and(|domain| domain.not_null)))
                .put("data_type", name.data_type)
                .put("attribute_udt_catalog", &database)
                .put("attribute_udt_schema", name.schema)
                .put("attribute_udt_name", name.name)
                .put("dtd_identifier", position.to_string())
                .put("is_derived_reference_attribute", "NO");
            rows.push(with_collation(row, catalog, &database, attribute.collation).done());
        }
    }
    rows
}

/// Of the arrays in stored tables, views and types.
fn element_types(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let mut rows = Vec::new();
    let mut add = |(of_schema, object, kind): (Oid, &str, &str), position: u16, ty: &ColumnType| {
        let Some(element) = ty.element().filter(|_| ty.own_domain().is_none()) else { return };
        let name = TypeName::of(&element, catalog, context);
        let row = Row::new(table)
            .put("object_catalog", &database)
            .put("object_schema", schema(catalog, of_schema))
            .put("object_name", object)
            .put("object_type", kind)
            .put("collection_type_identifier", position.to_string())
            .put("data_type", name.data_type)
            .put("udt_catalog", &database)
            .put("udt_schema", name.schema)
            .put("udt_name", name.name)
            .put("dtd_identifier", format!("a{position}"));
        rows.push(row.done());
    };
    for stored in catalog.tables_of(context.database).filter(|t| t.materialized.is_none()) {
        for column in
            stored.columns.iter().filter(|c| is_accessible(catalog, context, stored.oid, c.id))
        {
            add((stored.schema, &stored.name, "TABLE"), column.id.0, &column.ty);
        }
    }
    for view in catalog.views_of(context.database) {
        for (column, position) in view.columns.iter().zip(1..) {
            if is_accessible(catalog, context, view.oid, ColumnId(position)) {
                add((view.schema, &view.name, "TABLE"), position, &column.ty);
            }
        }
    }
    for ty in catalog.types_of(context.database) {
        for (attribute, position) in ty.attributes().iter().zip(1..) {
            add((ty.schema, &ty.name, "USER-DEFINED TYPE"), position, &attribute.ty);
        }
        if let Some(domain) = ty.domain() {
            add((ty.schema, &ty.name, "DOMAIN"), 1, &domain.base);
        }
    }
    rows
}

fn domain_constraints(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let database = database(catalog, context);
    let mut rows = Vec::new();
    for ty in catalog.types_of(context.database) {
        rows.extend(ty.domain().iter().flat_map(|domain| &domain.checks).map(|check| {
            Row::new(table)
                .all(&["constraint_catalog", "domain_catalog"], &database)
                .all(&["constraint_schema", "domain_schema"], schema(catalog, ty.schema))
                .put("constraint_name", &check.name)
                .put("domain_name", &ty.name)
                .all(&["is_deferrable", "initially_deferred"], "NO")
                .done()
        }));
    }
    rows
}

fn collations(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let (column, value) = match table.name {
        "collations" => ("pad_attribute", "NO PAD"),
        _ => ("character_set_name", "UTF8"),
    };
    let rows = catalog.all_collations(context.database).map(|own| {
        named(Row::new(table), catalog, &database(catalog, context), own).put(column, value).done()
    });
    rows.collect()
}
