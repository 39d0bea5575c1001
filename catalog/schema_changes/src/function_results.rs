//! Keeps indexes and partitions in agreement with their rows where the result of an immutable function was corrected.
//!
//! A database has one set of [`FunctionResults`] for all its statements. The test for keys that hold such a result goes by
//! their text, and errs on the side of keeping the old results.

use crate::dependency::Object;
use crate::{CatalogChange, DropBehavior, namespace, removal};
use catalog::collation::{DEFAULT_COLLATION, column_collation};
use catalog::partition::KeySource;
use catalog::temporary::is_temporary;
use catalog::{Catalog, FunctionResults, IndexDescriptor, Oid, Result, TableDescriptor};
use sql_error::SqlError;

/// One of these is in each call whose result [`FunctionResults::ReleasedHashes`] corrects.
const CORRECTED_WORDS: [&str; 13] = [
    "^",
    "pow",
    "extract",
    "date_part",
    "width_bucket",
    "ts_rewrite",
    "ts_headline",
    "show_trgm",
    "to_char",
    "to_date",
    "to_number",
    "similar",
    "substring",
];
const HASH_WORDS: [&str; 1] = ["hashtext"];
/// These were corrected only in the ICU collations of Greek and Lithuanian.
const CASE_WORDS: [&str; 5] = ["upper", "lower", "fold", "ilike", "~~*"];

/// The databases that [`correct`] would switch.
pub fn due(catalog: &Catalog) -> impl Iterator<Item = Oid> {
    let released = catalog.databases().filter(|own| own.results.are_released()).map(|own| own.oid);
    released.filter(|oid| catalog.tables_of(*oid).all(|table| !has_corrected_key(catalog, table)))
}

pub fn correct(change: &mut CatalogChange) -> Result<()> {
    Vec::from_iter(due(&change.catalog)).into_iter().try_for_each(|oid| {
        namespace::alter_database(change, oid, |own| own.results = FunctionResults::ReleasedHashes)
    })
}

/// For a session's temporary tables, which [`due`] cannot see: drops what may hold results that the database has ceased to give
/// since `before`. Returns the names.
pub fn drop_stale_temporary_keys(
    change: &mut CatalogChange,
    before: &Catalog,
) -> Result<Vec<String>> {
    let results = |catalog: &Catalog| catalog.database(change.database).map(|own| own.results);
    if results(before) == results(&change.catalog) {
        return Ok(Vec::new());
    }
    let mut stale = Vec::new();
    for table in before.tables_of(change.database).filter(|own| is_temporary(own.oid)) {
        let has_word = |indexes: &[IndexDescriptor]| {
            has_corrected_key(
                before,
                &TableDescriptor { indexes: indexes.to_vec(), ..(**table).clone() },
            )
        };
        if has_word(&[]) {
            stale.push((Object::Relation(table.oid), table.name.clone()));
            continue;
        }
        for index in table.indexes.iter().filter(|own| has_word(std::slice::from_ref(own))) {
            let constraint = table.constraint_of_index(index.oid);
            let object = constraint
                .map_or(Object::Index(index.oid), |own| Object::Constraint(table.oid, own.oid));
            stale.push((object, index.name.clone()));
        }
    }
    let (objects, names): (Vec<_>, _) = stale.into_iter().unzip();
    removal::drop_objects(change, &objects, DropBehavior::Cascade).map(|()| names)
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
    let differs = from.are_released() != to.are_released() && has_corrected_key(source, table)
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

fn has_corrected_key(catalog: &Catalog, table: &TableDescriptor) -> bool {
    let has_own_cases = |oid: Oid| {
        let icu = catalog.locale(table.database, oid).filter(|own| own.icu.is_some());
        icu.and_then(|own| own.collator.as_ref())
            .is_some_and(|own| matches!(own.language(), "el" | "lt"))
    };
    let may_use_such_collation = || {
        let of_columns =
            table.columns.iter().filter_map(|own| column_collation(&own.ty, own.collation));
        let created = catalog.collations_of(table.database).map(|own| own.oid);
        of_columns.chain(created).chain([DEFAULT_COLLATION]).any(has_own_cases)
            || has_key_with(catalog, table, &["\"el-", "\"lt-"])
    };
    has_key_with(catalog, table, &CORRECTED_WORDS)
        || has_key_with(catalog, table, &CASE_WORDS) && may_use_such_collation()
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
