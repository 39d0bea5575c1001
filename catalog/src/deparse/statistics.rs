//! Statistics objects as SQL text.

use super::{Names, qualified};
use crate::descriptor::statistics_object::StatisticsKind;
use crate::{Catalog, Oid, statistics};
use datum::keywords::quote_identifier;

/// pg_get_statisticsobjdef.
pub fn definition(catalog: &Catalog, names: Names<'_>, oid: Oid) -> Option<String> {
    let (table, object) = statistics::statistics_object(catalog, oid)?;
    let words: Vec<&str> = object.kinds.iter().map(|kind| kind.word()).collect();
    let kinds = match words.len() == StatisticsKind::ALL.len() {
        true => String::new(),
        false => format!(" ({})", words.join(", ")),
    };
    Some(format!(
        "CREATE STATISTICS {}{kinds} ON {} FROM {}",
        qualified(catalog, object.schema, &object.name),
        columns(catalog, names, oid)?,
        names.relation(catalog, table.oid)?
    ))
}

/// pg_get_statisticsobjdef_columns.
pub fn columns(catalog: &Catalog, names: Names<'_>, oid: Oid) -> Option<String> {
    let (table, object) = statistics::statistics_object(catalog, oid)
        .filter(|(table, _)| table.database == names.database)?;
    let columns = object.columns.iter().filter_map(|id| table.column(*id));
    Some(columns.map(|column| quote_identifier(&column.name)).collect::<Vec<_>>().join(", "))
}
