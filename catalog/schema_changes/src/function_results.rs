//! Keeps indexes and partitions in agreement with their rows where the result of an immutable function was corrected.
//!
//! A database has one set of [`FunctionResults`] for all its statements. The test for keys that hold such a result goes by
//! their text, and errs on the side of keeping the old results.

use crate::{CatalogChange, namespace};
use catalog::partition::KeySource;
use catalog::{Catalog, FunctionResults, Oid, Result, TableDescriptor};
use sql_error::SqlError;

/// One of these is in each call whose result [`FunctionResults::ReleasedHashes`] corrects.
const CORRECTED_WORDS: [&str; 4] = ["^", "pow", "extract", "date_part"];
const HASH_WORDS: [&str; 1] = ["hashtext"];

/// The databases that [`correct`] would switch.
pub fn due(catalog: &Catalog) -> impl Iterator<Item = Oid> {
    let released = catalog.databases().filter(|own| own.results.are_released()).map(|own| own.oid);
    released.filter(|oid| {
        catalog.tables_of(*oid).all(|table| !has_key_with(catalog, table, &CORRECTED_WORDS))
    })
}

pub fn correct(change: &mut CatalogChange) -> Result<()> {
    Vec::from_iter(due(&change.catalog)).into_iter().try_for_each(|oid| {
        namespace::alter_database(change, oid, |own| own.results = FunctionResults::ReleasedHashes)
    })
}

/// # Errors
/// 0A000 if the stored keys of `table`, which is in `source`, may be wrong in the database of `change`.
pub(crate) fn check_copy(
    change: &CatalogChange,
    source: &Catalog,
    table: &TableDescriptor,
) -> Result<()> {
    let results =
        |catalog: &Catalog, oid| catalog.database(oid).map(|own| own.results).unwrap_or_default();
    let (from, to) = (results(source, table.database), results(&change.catalog, change.database));
    let differs = from.are_released() != to.are_released()
        && has_key_with(source, table, &CORRECTED_WORDS)
        || from.has_released_hashes() != to.has_released_hashes()
            && has_key_with(source, table, &HASH_WORDS);
    if !differs {
        return Ok(());
    }
    let what = format!(
        "restoring table \"{}\" into a database whose functions give other results",
        table.name
    );
    Err(SqlError::unsupported(what)
        .with_detail("An index or a partition key of the table may hold such results.")
        .with_hint("Restore its whole database under another name, and copy the rows from there."))
}

/// Any expression may reach such a call through a routine, an operator or a cast of the database.
fn has_key_with(catalog: &Catalog, table: &TableDescriptor, words: &[&str]) -> bool {
    let has_word = |sql: &str| {
        let sql = sql.to_ascii_lowercase();
        words.iter().any(|word| sql.contains(word))
    };
    let of_indexes = table
        .indexes
        .iter()
        .flat_map(|index| index.expressions.iter().map(|key| &key.sql).chain(&index.predicate));
    let of_partitions = table.partition_key_parts().iter().filter_map(|part| match &part.source {
        KeySource::Expression(key) => Some(&key.sql),
        KeySource::Column(_) => None,
    });
    let mut keys = of_indexes.chain(of_partitions).peekable();
    keys.peek().is_some()
        && (keys.any(|sql| has_word(sql))
            || catalog.routines_of(table.database).any(|routine| has_word(&routine.body)))
}
