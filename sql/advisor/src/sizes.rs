//! The size of an index that does not exist, from the statistics of its table.

use crate::input::Database;
use crate::planner::Assumed;
use catalog::statistics::TableStatistics;
use catalog::{ColumnId, IndexDescriptor, IndexKind, TableDescriptor};
use expr::{EvalContext, NoSession};
use plan::Access;
use plan::optimize::{Environment, Tables};
use schema_changes::hypothetical::{Hypothetical, assuming};

/// What an entry takes beside its values: the prefix of its key, and its timestamp.
const ENTRY_BYTES: f64 = 24.0;
/// Of a value without statistics, and of a hidden row id.
const VALUE_BYTES: f64 = 8.0;
/// An inverted index is taken to have one term for so many bytes of a value.
const TERM_BYTES: f64 = 6.0;

/// In bytes of one replica, before compression. A table without statistics counts as empty.
pub fn index_bytes(index: &Hypothetical, database: Database<'_>) -> u64 {
    let catalog = &assuming(database.catalog, [index], &[]);
    let tables = Assumed::new(Database { catalog, ..database });
    let eval = EvalContext::new(database.types, &NoSession);
    let env = Environment { tables: &tables, eval: &eval, options: database.options };
    let bytes = index.parts().iter().filter_map(|(table, part)| {
        let table = catalog.table(*table).filter(|own| !own.is_partitioned())?;
        let (statistics, own) = (tables.statistics(table)?, table.index(part.oid)?);
        let rows = match tables.index_predicate(table, own.id) {
            Some(predicate) => {
                let all = Access::full_scan();
                database.optimizer.estimate_access(table, &all, Some(&predicate), env).rows
            }
            None => statistics.rows,
        };
        Some(rows * bytes_per_row(table, own, &statistics))
    });
    bytes.sum::<f64>() as u64
}

fn bytes_per_row(table: &TableDescriptor, index: &IndexDescriptor, known: &TableStatistics) -> f64 {
    let bytes = |id: ColumnId| {
        known.column(id).map_or(VALUE_BYTES, |own| own.bytes * (1.0 - own.null_fraction))
    };
    let row_key = table.row_key_ordinals().into_iter().map(|at| bytes(table.columns[at].id));
    let fixed = ENTRY_BYTES + row_key.reduce(|a, b| a + b).unwrap_or(VALUE_BYTES);
    let values: f64 = index.key_columns().chain(index.include.iter().copied()).map(bytes).sum();
    match index.kind {
        IndexKind::Ordered | IndexKind::Vector(_) => fixed + values,
        IndexKind::Inverted(_) => (values / TERM_BYTES).max(1.0) * (fixed + TERM_BYTES),
        IndexKind::Empty => 0.0,
    }
}
