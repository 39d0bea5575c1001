//! The hint for a column name that does not exist: the one or two columns whose names are closest.

use crate::state::Binder;
use sql_error::SqlError;

/// Edits to the column's name and to its qualifier together.
const DISTANCE_MAX: usize = 3;

/// Adds the hint to `error`, which says that the column `qualifier.name` does not exist.
pub(super) fn suggest_column(
    binder: &Binder<'_>,
    error: SqlError,
    qualifier: Option<&str>,
    name: &str,
) -> SqlError {
    let mut close = Vec::new();
    for level in binder.levels.iter().rev() {
        for table in level.scope.tables.iter().filter(|table| table.rowless != Some("a join")) {
            let penalty = qualifier.map_or(0, |given| strsim::levenshtein(given, &table.alias));
            for column in table.columns.iter().map(|at| &level.scope.columns[*at].name) {
                let edits = strsim::levenshtein(name, column);
                if edits <= name.len() / 2 && edits + penalty <= DISTANCE_MAX {
                    close.push((edits + penalty, &table.alias, column));
                }
            }
        }
    }
    let least = close.iter().map(|(distance, ..)| *distance).min();
    close.retain(|(distance, ..)| Some(*distance) == least);
    match close[..] {
        [(0, table, column), ..] => error.with_hint(format!(
            "There is a column named \"{column}\" in table \"{table}\", but it cannot be referenced from this part of the query."
        )),
        [(_, table, column)] => {
            error.with_hint(format!("Perhaps you meant to reference the column \"{table}.{column}\"."))
        }
        [(_, table, column), (_, other_table, other)] => error.with_hint(format!(
            "Perhaps you meant to reference the column \"{table}.{column}\" or the column \"{other_table}.{other}\"."
        )),
        _ => error,
    }
}
