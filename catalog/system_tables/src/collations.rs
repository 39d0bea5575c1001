//! pg_collation, and what information_schema says of collations.

use crate::VirtualContext;
use crate::row::Row;
use catalog::collation::{CollationDescriptor, DEFAULT_COLLATION};
use catalog::{Catalog, Oid, VirtualTable};
use datum::Datum;

pub(crate) fn pg_collation(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let row = |own: &CollationDescriptor| {
        let locale = &own.locale;
        Row::new(table)
            .put("oid", own.oid)
            .put("collname", &own.name)
            .put("collnamespace", own.schema)
            .put("collowner", own.owner)
            .put(
                "collprovider",
                if own.oid == DEFAULT_COLLATION { b'd' } else { locale.provider() },
            )
            .put("collisdeterministic", locale.is_deterministic())
            .put("collencoding", -1i32)
            .put("collcollate", locale.lc_collate.as_deref())
            .put("collctype", locale.lc_ctype.as_deref())
            .put("colliculocale", locale.icu.as_deref())
            .put_at_18("colllocale", locale.icu.as_deref())
            .put("collversion", locale.version())
            .done()
    };
    catalog
        .all_collations(context.database)
        .filter(|own| context.seeks(own.oid, &own.name))
        .map(row)
        .collect()
}

/// Fills the three columns that name a collation, unless it is the default one.
pub(crate) fn with_collation<'t>(
    row: Row<'t>,
    catalog: &Catalog,
    database: &str,
    collation: Option<Oid>,
) -> Row<'t> {
    match collation.filter(|oid| *oid != DEFAULT_COLLATION).and_then(|oid| catalog.collation(oid)) {
        Some(own) => named(row, catalog, database, own),
        None => row,
    }
}

pub(crate) fn named<'t>(
    row: Row<'t>,
    catalog: &Catalog,
    database: &str,
    own: &CollationDescriptor,
) -> Row<'t> {
    row.put("collation_catalog", database)
        .put("collation_schema", catalog.schema_name(own.schema))
        .put("collation_name", &own.name)
}
