//! pg_publication, and the relations that list what each publication has.

use crate::VirtualContext;
use crate::row::{Row, Rows, vector};
use catalog::publication::Action;
use catalog::{Catalog, ColumnId, VirtualTable, publishing};
use datum::{Datum, SqlType};

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_publication" => publications,
        "pg_publication_namespace" => schemas,
        "pg_publication_rel" => listings,
        "pg_publication_tables" => tables,
        _ => return None,
    })
}

/// An `int2vector`.
pub fn column_numbers(columns: impl Iterator<Item = ColumnId>) -> Datum {
    vector(SqlType::Int2, columns.map(|id| Datum::Int2(id.0.cast_signed())).collect())
}

fn publications(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = catalog.publications_of(context.database).iter().map(|own| {
        Row::new(table)
            .put("oid", own.oid)
            .put("pubname", &own.name)
            .put("pubowner", own.owner)
            .put("puballtables", own.has_all_tables)
            .put("pubinsert", own.actions.contains(&Action::Insert))
            .put("pubupdate", own.actions.contains(&Action::Update))
            .put("pubdelete", own.actions.contains(&Action::Delete))
            .put("pubtruncate", own.actions.contains(&Action::Truncate))
            .put("pubviaroot", own.via_root)
            .put_at_18("pubgencols", if own.has_generated_columns { b's' } else { b'n' })
            .done()
    });
    rows.collect()
}

fn schemas(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = catalog.publications_of(context.database).iter().flat_map(|publication| {
        publication.schemas.iter().map(|own| {
            Row::new(table)
                .put("oid", own.oid)
                .put("pnpubid", publication.oid)
                .put("pnnspid", own.schema)
                .done()
        })
    });
    rows.collect()
}

fn listings(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    if catalog.publications_of(context.database).is_empty() {
        return Vec::new();
    }
    let rows = catalog.tables_of(context.database).flat_map(|listed| {
        listed.publishing.listings.iter().map(|own| {
            Row::new(table)
                .put("oid", own.oid)
                .put("prpubid", own.publication)
                .put("prrelid", listed.oid)
                .put("prqual", own.filter.as_ref())
                .put(
                    "prattrs",
                    (!own.columns.is_empty()).then(|| column_numbers(own.columns.iter().copied())),
                )
                .done()
        })
    });
    rows.collect()
}

fn tables(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let publications = catalog.publications_of(context.database).iter();
    let rows = publications
        .flat_map(|own| publishing::published_relations(catalog, context.database, &[own]))
        .map(|route| {
            let names = route.columns().map(|column| Datum::from(column.name.clone()));
            let print = |sql| context.names().over_row(catalog, Some(route.relation), sql, false);
            Row::new(table)
                .put("pubname", &route.publication.name)
                .put("schemaname", catalog.schema_name(route.relation.schema))
                .put("tablename", &route.relation.name)
                .put(
                    "attnames",
                    route.columns().next().map(|_| Datum::array(SqlType::Name, names.collect())),
                )
                .put("rowfilter", route.filter().map(print))
                .done()
        });
    rows.collect()
}
