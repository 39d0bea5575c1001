//! Reads and computes the entries of inverted indexes. `plan::access::inverted` defines their terms and keys.
//!
//! ```text
//! entries.rs  the entries of a row
//! merge.rs    intersections and unions of posting lists
//! list.rs     one posting list, read page by page
//! ```

mod entries;
mod list;
mod merge;

pub use entries::ExclusionKey;
pub use list::rows_in;
pub use merge::Merge;

use crate::hits::Hits;
use crate::large_values::ValueReader;
use crate::table_code::TableCode;
use catalog::keys::IndexKeys;
use datum::Datum;
use expr::{EvalContext, Expr, Needs};
use plan::access::inverted::{Postings, Search, TermQuery};
use plan::access::spans::KeyValues;
use sql_error::SqlResult;

/// The condition of a search, for the rows that its terms do not decide.
pub struct Recheck {
    /// Over the table's row.
    pub condition: Expr,
    pub is_needed: bool,
}

/// Evaluates the values of `search` for each left row of a lookup join. The result finds the partners of any of them.
pub fn evaluate<'r>(
    search: &Search,
    code: &TableCode,
    rows: impl Iterator<Item = &'r [Datum]>,
    eval: &EvalContext<'_>,
) -> SqlResult<(Postings, Recheck)> {
    let each = rows.map(|row| evaluate_for(search, code, row, eval));
    let (queries, conditions): (Vec<_>, _) = each.collect::<SqlResult<_>>()?;
    let TermQuery { postings, is_exact } = TermQuery::any(queries);
    Ok((postings, Recheck { condition: Expr::Or(conditions), is_needed: !is_exact }))
}

fn evaluate_for(
    search: &Search,
    code: &TableCode,
    row: &[Datum],
    eval: &EvalContext<'_>,
) -> SqlResult<(TermQuery, Expr)> {
    let each = |parts: &[Search]| -> SqlResult<(Vec<TermQuery>, Vec<Expr>)> {
        parts.iter().map(|part| evaluate_for(part, code, row, eval)).collect()
    };
    match search {
        Search::All(parts) => {
            each(parts).map(|(queries, tests)| (TermQuery::all(queries), Expr::And(tests)))
        }
        Search::Any(parts) => {
            each(parts).map(|(queries, tests)| (TermQuery::any(queries), Expr::Or(tests)))
        }
        Search::Match(own) => {
            let (value, mut test) = (own.value.eval(row, eval)?, own.test.clone());
            test.transform(&mut |part| {
                if matches!(part, Expr::Column { index, .. } if *index == code.table.first_expression()) {
                    *part = Expr::Const(value.clone(), part.ty().clone());
                }
            });
            // The key's expression may fail for the rows that a partial index leaves out.
            let tests = own.predicate.iter().cloned().chain([test]).collect();
            let index = code.index(own.index)?;
            let query = match index.index.is_ordered() {
                true => {
                    entries_with(Expr::Const(value, own.value.ty().clone()), &index.keys, eval)?
                }
                false => own.query(code.table.id, &value, eval)?,
            };
            Ok((query, Expr::conjunction(tests)))
        }
    }
}

/// The entries of an ordered index on one column that have `value`.
fn entries_with(value: Expr, keys: &IndexKeys, eval: &EvalContext<'_>) -> SqlResult<TermQuery> {
    let prefix = KeyValues { keys, row: &[], eval }.key(&[value])?;
    Ok(prefix.map_or(TermQuery::NOTHING, |prefix| TermQuery {
        postings: Postings::Term(prefix),
        is_exact: true,
    }))
}

impl Recheck {
    /// Those of `hits` that satisfy the condition.
    pub async fn apply(
        &self,
        hits: Hits,
        code: &TableCode,
        values: ValueReader<'_>,
    ) -> SqlResult<Hits> {
        let (ordinals, mut row) = (self.condition.columns(), vec![Datum::Null; code.width()]);
        hits.filtered(code, (values, || Needs::of([&self.condition])), |hit| {
            hit.decode(&ordinals, &mut row)?;
            self.condition.holds(&row, &values.eval)
        })
        .await
    }
}
