//! The standard's views of what uses a type or a column. A role sees the uses of what it owns.

use super::schema;
use crate::VirtualContext;
use crate::row::{Row, Rows, database};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::builtin::virtual_tables::lookup;
use catalog::{Catalog, Securable, VirtualTable};
use datum::Datum;

pub(super) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "column_udt_usage" | "column_domain_usage" => {
            |table, catalog, context| type_usage(table, "columns", catalog, context)
        }
        "domain_udt_usage" => {
            |table, catalog, context| type_usage(table, "domains", catalog, context)
        }
        "column_column_usage" => column_column_usage,
        "data_type_privileges" => data_type_privileges,
        _ => return None,
    })
}

/// `table` has some of the columns of the view `source`. Its first three name the type that is used.
fn type_usage(
    table: &VirtualTable,
    source: &str,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let source = lookup("information_schema", source).expect("definitions.txt has the view");
    let positions: Vec<usize> =
        table.columns.iter().filter_map(|c| source.column_index(c.name)).collect();
    let owns_type = |row: &Vec<Datum>| {
        let Some(name) = row[2].as_str() else { return false };
        let ty = catalog.resolve_type(context.database, &[], row[1].as_str(), name);
        let place = ty.and_then(|ty| catalog.type_place(context.database, ty.defined_oid()?));
        context.rights.inherits(place.map_or(BOOTSTRAP_ROLE, |place| place.owner))
    };
    let rows = all_rows(source, catalog, context).into_iter();
    rows.map(|row| positions.iter().map(|at| row[*at].clone()).collect())
        .filter(owns_type)
        .collect()
}

/// The columns that generated columns are computed from.
fn column_column_usage(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    let tables = catalog.tables_of(context.database);
    for stored in tables.filter(|t| context.rights.owns(Securable::Relation(t.oid), catalog)) {
        for dependent in &stored.columns {
            let used = dependent.generated.iter().flat_map(|generated| &generated.uses);
            rows.extend(used.filter_map(|id| stored.column(*id)).map(|column| {
                Row::new(table)
                    .put("table_catalog", database(catalog, context))
                    .put("table_schema", schema(catalog, stored.schema))
                    .put("table_name", &stored.name)
                    .put("column_name", &column.name)
                    .put("dependent_column", &dependent.name)
                    .done()
            }));
        }
    }
    rows
}

/// The type descriptors of other views, whose first three columns name the object.
fn data_type_privileges(
    _: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for (source, kind) in [
        ("attributes", "USER-DEFINED TYPE"),
        ("columns", "TABLE"),
        ("domains", "DOMAIN"),
        ("parameters", "ROUTINE"),
        ("routines", "ROUTINE"),
    ] {
        let source = lookup("information_schema", source).expect("definitions.txt has the view");
        let identifier = source.column_index("dtd_identifier").expect("the view describes types");
        for row in all_rows(source, catalog, context) {
            rows.push([&row[..3], &[Datum::from(kind), row[identifier].clone()]].concat());
        }
    }
    rows
}

/// The rows of another of the standard's views, before any filter by key.
fn all_rows(view: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    super::rows_of(view.name).expect("the view has a row function")(view, catalog, context)
}
