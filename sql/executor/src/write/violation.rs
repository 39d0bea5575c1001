//! Broken constraints in PostgreSQL's words, with the fields that drivers read.

use crate::table_code::{IndexCode, TableCode};
use catalog::keys::IndexKeys;
use catalog::partition::KeySource;
use catalog::{ForeignKey, TableDescriptor};
use core_domain::Key;
use datum::{Datum, TypeContext};
use expr::EvalContext;
use sql_base::Row;
use sql_error::{SqlError, SqlResult};
use std::borrow::Cow;

/// Characters of one value that "Failing row contains" shows.
const VALUE_CHARS_MAX: usize = 64;

fn text(value: &Datum, table: &TableDescriptor, ordinal: usize, types: &TypeContext) -> String {
    match value {
        Datum::Null => "null".to_owned(),
        Datum::External(_) => "...".to_owned(),
        value => datum::text::to_string(value, &table.columns[ordinal].ty.ty, types),
    }
}

fn failing_row(code: &TableCode, row: &[Datum], types: &TypeContext) -> String {
    let values: Vec<String> = row
        .iter()
        .enumerate()
        .map(|(ordinal, value)| {
            let text = text(value, &code.table, ordinal, types);
            match text.char_indices().nth(VALUE_CHARS_MAX) {
                Some((at, _)) => format!("{}...", &text[..at]),
                None => text,
            }
        })
        .collect();
    format!("Failing row contains ({}).", values.join(", "))
}

fn key_text(
    table: &TableDescriptor,
    ordinals: &[usize],
    row: &[Datum],
    types: &TypeContext,
) -> String {
    let names: Vec<&str> = ordinals.iter().map(|o| table.columns[*o].name.as_str()).collect();
    let values: Vec<String> = ordinals.iter().map(|o| text(&row[*o], table, *o, types)).collect();
    format!("Key ({})=({})", names.join(", "), values.join(", "))
}

/// Adds the row to the `error` of a schema change.
pub fn with_row(error: SqlError, code: &TableCode, row: &[Datum], types: &TypeContext) -> SqlError {
    error
        .with_detail(failing_row(code, row, types))
        .showing(column_ids(&code.table, 0..code.width()))
}

pub(super) fn not_null(
    code: &TableCode,
    ordinal: usize,
    row: &[Datum],
    types: &TypeContext,
) -> SqlError {
    let column = &code.table.columns[ordinal].name;
    SqlError::new(
        "23502",
        format!(
            "null value in column \"{column}\" of relation \"{}\" violates not-null constraint",
            code.table.name
        ),
    )
    .with_detail(failing_row(code, row, types))
    .showing(column_ids(&code.table, 0..code.width()))
    .with_table(&code.schema_name, &code.table.name)
    .with_column(column)
}

pub(super) fn check(code: &TableCode, name: &str, row: &[Datum], types: &TypeContext) -> SqlError {
    if let Some(ordinal) = code.table.invalid_not_null_named(name) {
        return not_null(code, ordinal, row, types);
    }
    SqlError::new(
        "23514",
        format!(
            "new row for relation \"{}\" violates check constraint \"{name}\"",
            code.table.name
        ),
    )
    .with_detail(failing_row(code, row, types))
    .showing(column_ids(&code.table, 0..code.width()))
    .with_table(&code.schema_name, &code.table.name)
    .with_constraint(name)
}

pub(super) fn check_option(
    code: &TableCode,
    view: &str,
    row: &[Datum],
    types: &TypeContext,
) -> SqlError {
    SqlError::new("44000", format!("new row violates check option for view \"{view}\""))
        .with_detail(failing_row(code, row, types))
        .showing(column_ids(&code.table, 0..code.width()))
}

pub(super) fn with_check(code: &TableCode, name: &str) -> SqlError {
    policy(code, "new", name, "")
}

/// ON CONFLICT or MERGE has met a row that it may not change. `row`: what PostgreSQL calls it, "new" or "target".
pub(super) fn using(code: &TableCode, row: &str, name: &str) -> SqlError {
    policy(code, row, name, " (USING expression)")
}

fn policy(code: &TableCode, row: &str, name: &str, clause: &str) -> SqlError {
    let name = if name.is_empty() { String::new() } else { format!(" \"{name}\"") };
    let table = &code.table.name;
    let message =
        format!("{row} row violates row-level security policy{name}{clause} for table \"{table}\"");
    SqlError::new("42501", message)
}

pub(super) fn outside_partition(code: &TableCode, row: &[Datum], types: &TypeContext) -> SqlError {
    let name = &code.table.name;
    SqlError::new("23514", format!("new row for relation \"{name}\" violates partition constraint"))
        .with_detail(failing_row(code, row, types))
        .showing(column_ids(&code.table, 0..code.width()))
        .with_table(&code.schema_name, name)
}

pub(super) fn no_partition(code: &TableCode, key: &[Datum], types: &TypeContext) -> SqlError {
    let table = &code.table;
    let (mut names, mut values) = (Vec::new(), Vec::new());
    for (part, value) in table.partition_key_parts().iter().zip(key) {
        names.push(match &part.source {
            KeySource::Column(id) => table.column(*id).map_or("", |column| &column.name),
            KeySource::Expression(expression) => &expression.sql,
        });
        values.push(match value {
            Datum::Null => "null".to_owned(),
            value => datum::text::to_string(value, &part.ty(table).ty, types),
        });
    }
    let (names, values) = (names.join(", "), values.join(", "));
    SqlError::new("23514", format!("no partition of relation \"{}\" found for row", table.name))
        .with_detail(format!("Partition key of the failing row contains ({names}) = ({values})."))
        .showing(column_ids(table, 0..code.width()))
        .with_table(&code.schema_name, &table.name)
}

pub(super) fn moved_by_trigger(code: &TableCode, trigger: &str) -> SqlError {
    let message =
        "moving row to another partition during a BEFORE FOR EACH ROW trigger is not supported";
    SqlError::new("0A000", message).with_detail(format!(
        "Before executing trigger \"{trigger}\", the row was to be in partition \"{}.{}\".",
        code.schema_name, code.table.name
    ))
}

pub(super) fn duplicate_row_key(code: &TableCode, row: &[Datum], types: &TypeContext) -> SqlError {
    let ordinals = code.table.row_key_ordinals();
    duplicate(code, row_key_name(code), key_text(&code.table, &ordinals, row, types), ordinals)
}

pub(super) fn duplicate_entry(
    code: &TableCode,
    index: &IndexCode,
    row: &[Datum],
    eval: &EvalContext<'_>,
) -> SqlError {
    match index.with_keys(row, eval) {
        Ok(row) => duplicate_with_keys(code, index, &row, eval.types),
        Err(error) => error,
    }
}

/// The same where only the entry's key is at hand.
pub(super) fn duplicate_of_key(
    code: &TableCode,
    index: &IndexCode,
    key: &Key,
    types: &TypeContext,
) -> SqlResult<SqlError> {
    Ok(duplicate_with_keys(code, index, &columns_of(code, &index.keys, key)?, types))
}

fn duplicate_with_keys(
    code: &TableCode,
    index: &IndexCode,
    row: &[Datum],
    types: &TypeContext,
) -> SqlError {
    let text = key_text(&code.table.with_keys_of(&index.index), &index.ordinals, row, types);
    duplicate(
        code,
        code.constraint_name(&index.index),
        text,
        code.table.ordinals(index.index.key_columns()),
    )
}

/// A duplicate met while rows are keyed anew, or an index is built: something is under `key` already.
pub fn duplicate_in_new(code: &TableCode, key: &Key, types: &TypeContext) -> SqlResult<SqlError> {
    let index = code.indexes.iter().find(|index| index.keys.all().contains(key));
    let (name, ordinals, keys) = match index {
        Some(index) => (code.constraint_name(&index.index), index.ordinals.clone(), &index.keys),
        None => (row_key_name(code), code.table.row_key_ordinals(), code.row_keys.keys()),
    };
    let row = columns_of(code, keys, key)?;
    let table =
        index.map_or(Cow::Borrowed(&*code.table), |index| code.table.with_keys_of(&index.index));
    Ok(SqlError::new("23505", format!("could not create unique index \"{name}\""))
        .with_detail(format!("{} is duplicated.", key_text(&table, &ordinals, &row, types)))
        .with_table(&code.schema_name, &code.table.name)
        .with_constraint(name))
}

fn row_key_name(code: &TableCode) -> &str {
    match code.table.row_key() {
        catalog::RowKey::PrimaryKey(index) => code.constraint_name(index),
        catalog::RowKey::Hidden => "hidden row id",
    }
}

/// A row of which only what `key` tells is there.
pub(super) fn columns_of(code: &TableCode, keys: &IndexKeys, key: &Key) -> SqlResult<Row> {
    let mut row =
        vec![Datum::Null; keys.ordinals().fold(code.width(), |width, at| width.max(at + 1))];
    for (ordinal, value) in keys.ordinals().zip(keys.decode(key)?) {
        row[ordinal] = value;
    }
    Ok(row)
}

fn duplicate(code: &TableCode, name: &str, key: String, shown: Vec<usize>) -> SqlError {
    SqlError::new("23505", format!("duplicate key value violates unique constraint \"{name}\""))
        .with_detail(format!("{key} already exists."))
        .showing(column_ids(&code.table, shown))
        .with_table(&code.schema_name, &code.table.name)
        .with_constraint(name)
}

/// A row without its parent.
pub(crate) fn no_parent(
    child: &TableCode,
    constraint: &str,
    key: &ForeignKey,
    parent: &TableDescriptor,
    row: &[Datum],
    types: &TypeContext,
) -> SqlError {
    let ordinals = child.table.ordinals(key.columns.iter().copied());
    foreign_key_error(child, constraint)
        .with_detail(format!(
            "{} is not present in table \"{}\".",
            key_text(&child.table, &ordinals, row, types),
            parent.name
        ))
        .showing(column_ids(&child.table, ordinals))
}

pub(super) fn partial_null_match(child: &TableCode, constraint: &str) -> SqlError {
    foreign_key_error(child, constraint)
        .with_detail("MATCH FULL does not allow mixing of null and nonnull key values.")
}

fn foreign_key_error(child: &TableCode, constraint: &str) -> SqlError {
    SqlError::new(
        "23503",
        format!(
            "insert or update on table \"{}\" violates foreign key constraint \"{constraint}\"",
            child.table.name
        ),
    )
    .with_table(&child.schema_name, &child.table.name)
    .with_constraint(constraint)
}

/// A parent that still has children.
pub(super) fn still_referenced(
    parent: &TableCode,
    child: &TableCode,
    constraint: &str,
    ordinals: &[usize],
    row: &[Datum],
    types: &TypeContext,
) -> SqlError {
    SqlError::new(
        "23503",
        format!(
            "update or delete on table \"{}\" violates foreign key constraint \"{constraint}\" on table \"{}\"",
            parent.table.name, child.table.name
        ),
    )
    .with_detail(format!(
        "{} is still referenced from table \"{}\".",
        key_text(&parent.table, ordinals, row, types),
        child.table.name
    ))
    .showing(column_ids(&parent.table, ordinals.iter().copied()))
    .with_table(&child.schema_name, &child.table.name)
    .with_constraint(constraint)
}

pub(super) fn deferrable_arbiter() -> SqlError {
    let message = "ON CONFLICT does not support deferrable unique constraints/exclusion constraints as arbiters";
    SqlError::new("55000", message)
}

/// Turns an error of [`still_referenced`] into the one that PostgreSQL 18 has for RESTRICT.
pub(super) fn restricted(
    mut error: SqlError,
    parent: &TableCode,
    child: &TableCode,
    constraint: &str,
) -> SqlError {
    error.sqlstate = "23001".into();
    error.message = format!(
        "update or delete on table \"{}\" violates RESTRICT setting of foreign key constraint \"{constraint}\" on table \"{}\"",
        parent.table.name, child.table.name
    );
    error
}

/// For [`SqlError::showing`].
pub(super) fn column_ids(
    table: &catalog::TableDescriptor,
    ordinals: impl IntoIterator<Item = usize>,
) -> (catalog::Oid, Vec<u16>) {
    (table.oid, ordinals.into_iter().map(|ordinal| table.columns[ordinal].id.0).collect())
}
