//! Which stored objects a binary of format 6 would fail to load, or load without a part that restricts writes or reads.

use super::ObjectKey;
use crate::policy::RowSecurity;
use crate::{Catalog, TableDescriptor};
use datum::{ColumnType, SqlType};

const EXTENSIONS: [&str; 5] = ["btree_gin", "btree_gist", "hstore", "pg_trgm", "unaccent"];

impl ObjectKey {
    pub(crate) fn needs_format_7(self, catalog: &Catalog) -> bool {
        match self {
            Self::Routine(oid) => catalog.routine(oid).is_some(),
            Self::Table(oid) => catalog.table(oid).is_some_and(|table| has_new_parts(table)),
            Self::View(oid) => catalog.view(oid).is_some_and(|view| {
                !view.triggers.is_empty() || view.columns.iter().any(|own| is_new_type(&own.ty))
            }),
            Self::Type(oid) => {
                catalog.defined_type(oid).is_some_and(|ty| ty.parts().any(is_new_type))
            }
            Self::Extension(oid) => {
                catalog.extension(oid).is_some_and(|own| EXTENSIONS.contains(&own.name.as_str()))
            }
            _ => false,
        }
    }
}

fn has_new_parts(table: &TableDescriptor) -> bool {
    !table.triggers.is_empty()
        || table.foreign_keys_disabled
        || table.row_security != RowSecurity::default()
        || table.is_partitioned()
        || table.parent().is_some()
        || table.indexes.iter().any(|index| index.method != "btree" || !index.exclusion.is_empty())
        || table.types().any(is_new_type)
}

fn is_new_type(ty: &ColumnType) -> bool {
    use SqlType::{Hstore, Refcursor, Regconfig, Regdictionary, Tsquery, Tsvector};
    let scalar = ty.ty.element_type().unwrap_or_else(|| ty.ty.clone());
    matches!(scalar, Hstore | Refcursor | Regconfig | Regdictionary | Tsquery | Tsvector)
}
