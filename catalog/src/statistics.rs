//! What sampling has found out about a table's rows. The planner estimates with it; no result depends on it.

pub mod stored;

use crate::descriptor::statistics_object::StatisticsObject;
use crate::snapshot::references::{self, Reference};
use crate::{Catalog, ColumnId, Oid, TableDescriptor};
use core_domain::{TableId, Timestamp};
use datum::{ColumnType, Datum, SqlType};
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub struct TableStatistics {
    pub rows: f64,
    /// A column that was added or changed after the sample was taken has no entry.
    pub columns: Vec<ColumnStatistics>,
    /// Widest first. Each of their columns has an entry in `columns`.
    pub groups: Vec<GroupStatistics>,
}

/// Values have the column's type. Fractions are of all rows of the table.
#[derive(Clone, Debug)]
pub struct ColumnStatistics {
    pub column: ColumnId,
    pub null_fraction: f64,
    /// The number of distinct values other than NULL; zero if the type has no equality.
    pub distinct: f64,
    /// The average stored size of a value that is not NULL.
    pub bytes: f64,
    /// The most common values with their fractions, most common first.
    pub common: Vec<(Datum, f64)>,
    /// Ascending bounds of buckets that hold equally many of the other values. Empty, or at least two.
    pub histogram: Vec<Datum>,
}

/// The combinations of values in several columns. Fractions are of all rows of the table.
#[derive(Clone, Debug)]
pub struct GroupStatistics {
    /// Ascending.
    pub columns: Vec<ColumnId>,
    /// The rows with a NULL in any of the columns.
    pub null_fraction: f64,
    /// The number of distinct combinations in the other rows.
    pub distinct: f64,
    /// The most common of those with their fractions, most common first. Values are in the order of `columns`.
    pub common: Vec<(Vec<Datum>, f64)>,
}

impl TableStatistics {
    pub fn column(&self, id: ColumnId) -> Option<&ColumnStatistics> {
        self.columns.iter().find(|column| column.column == id)
    }
}

/// A table's statistics with their origin: what is stored, and what nodes cache.
#[derive(Clone, Debug)]
pub struct Analysis {
    /// TRUNCATE and rewrites give a table a new id, and so leave its statistics behind.
    pub table: TableId,
    /// The sample reflects every commit up to here. Of two analyses, the later one is kept.
    pub sampled_at: Timestamp,
    pub is_automatic: bool,
    /// False after ANALYZE with a column list.
    pub is_complete: bool,
    pub last_manual: Option<Timestamp>,
    pub last_automatic: Option<Timestamp>,
    /// The type that each of `statistics.columns` had when it was sampled.
    pub types: Vec<ColumnType>,
    pub statistics: Arc<TableStatistics>,
}

impl Analysis {
    /// The statistics without the columns that `table` has dropped, or given another type than a wider integer, since, and without their groups.
    pub fn valid_for(&self, table: &TableDescriptor) -> Arc<TableStatistics> {
        let columns = self.statistics.columns.iter().zip(&self.types);
        let is_valid = |(column, ty): &(&ColumnStatistics, &ColumnType)| {
            table
                .column(column.column)
                .is_some_and(|now| (&now.ty.ty, now.ty.typmod) == (&ty.ty, ty.typmod))
        };
        if columns.clone().all(|column| is_valid(&column)) {
            return self.statistics.clone();
        }
        // The values of an integer column that has become wider are converted.
        let widened = |id: ColumnId, value: &Datum| match (&table.column(id)?.ty.ty, value) {
            (SqlType::Int4, Datum::Int2(value)) => Some(Datum::Int4((*value).into())),
            (SqlType::Int8, Datum::Int2(_) | Datum::Int4(_)) => value.as_i64().map(Datum::Int8),
            _ => None,
        };
        let convert = |id: ColumnId, value: &mut Datum| widened(id, value).map(|new| *value = new);
        let is_wider = |(column, ty): &(&ColumnStatistics, &ColumnType)| {
            let now = table.column(column.column).map(|now| &now.ty.ty);
            matches!(
                (&ty.ty, now),
                (SqlType::Int2, Some(SqlType::Int4))
                    | (SqlType::Int2 | SqlType::Int4, Some(SqlType::Int8))
            )
        };
        let columns = columns.filter(|own| is_valid(own) || is_wider(own));
        let mut columns: Vec<_> = columns.map(|(column, _)| column.clone()).collect();
        for own in &mut columns {
            for value in own.common.iter_mut().map(|(value, _)| value).chain(&mut own.histogram) {
                convert(own.column, value);
            }
        }
        let is_kept = |id: &ColumnId| columns.iter().any(|own| own.column == *id);
        let groups = self.statistics.groups.iter().filter(|own| own.columns.iter().all(is_kept));
        let mut groups: Vec<_> = groups.cloned().collect();
        for group in &mut groups {
            for (values, _) in &mut group.common {
                group.columns.iter().zip(values).for_each(|(id, value)| _ = convert(*id, value));
            }
        }
        Arc::new(TableStatistics { rows: self.statistics.rows, columns, groups })
    }
}

pub fn statistics_object(
    catalog: &Catalog,
    oid: Oid,
) -> Option<(&TableDescriptor, &StatisticsObject)> {
    let mut tables =
        references::referrers(catalog, Reference::Part(oid)).filter_map(|own| catalog.table(own));
    tables.find_map(|on| Some((&**on, on.statistics.iter().find(|own| own.oid == oid)?)))
}

pub fn statistics_named<'c>(
    catalog: &'c Catalog,
    schema: Oid,
    name: &str,
) -> Option<(&'c TableDescriptor, &'c StatisticsObject)> {
    statistics_in(catalog, schema).find(|(_, own)| own.name == name)
}

/// What a name without a schema means in a session.
pub fn resolve_statistics<'c>(
    catalog: &'c Catalog,
    database: Oid,
    search_path: &[String],
    name: &str,
) -> Option<(&'c TableDescriptor, &'c StatisticsObject)> {
    let mut schemas = catalog.search_schemas(database, search_path).into_iter();
    schemas.find_map(|schema| statistics_named(catalog, schema, name))
}

pub fn statistics_in(
    catalog: &Catalog,
    schema: Oid,
) -> impl Iterator<Item = (&TableDescriptor, &StatisticsObject)> {
    let tables = references::referrers(catalog, Reference::StatisticsIn(schema));
    let tables = tables.filter_map(move |oid| catalog.table(oid));
    let all = tables.flat_map(|on| on.statistics.iter().map(move |own| (&**on, own)));
    all.filter(move |(_, own)| own.schema == schema)
}
