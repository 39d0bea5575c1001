//! `ts_stat`: how often each lexeme occurs in the vectors of a query.

use crate::nested::Nested;
use datum::{Datum, SqlType};
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;

/// Each word with the number of its vectors and of its occurrences. `weights` has the letters of those that count, or none.
pub(super) async fn rows(sql: &str, weights: &str, host: &mut dyn Nested) -> SqlResult<Vec<Row>> {
    let (result, types) = super::query(sql, host).await?;
    if !matches!(&types[..], [only] if only.ty == SqlType::Tsvector) {
        let message = "ts_stat query must return one tsvector column";
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
    }
    let wanted = ['D', 'C', 'B', 'A'].map(|letter| weights.to_ascii_uppercase().contains(letter));
    let mut counts: BTreeMap<&str, [usize; 2]> = BTreeMap::new();
    for row in &result.rows {
        let Datum::Tsvector(vector) = &row[0] else { continue };
        host.eval().charge(expr::work::STEP + vector.stored().len())?;
        for lexeme in vector.lexemes() {
            let occurrences = match wanted.contains(&true) {
                true => lexeme.positions().filter(|own| wanted[usize::from(own.weight)]).count(),
                false => lexeme.positions().len().max(1),
            };
            if occurrences > 0 {
                let [vectors, all] = counts.entry(lexeme.word).or_default();
                (*vectors, *all) = (*vectors + 1, *all + occurrences);
            }
        }
    }
    let number = |count: usize| Datum::Int4(i32::try_from(count).unwrap_or(i32::MAX));
    let row = |(word, [vectors, all]): (&str, [usize; 2])| {
        vec![Datum::text(word), number(vectors), number(all)]
    };
    Ok(counts.into_iter().rev().map(row).collect())
}
