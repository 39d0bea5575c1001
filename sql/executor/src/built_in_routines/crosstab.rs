//! `crosstab` of the extension `tablefunc`: consecutive source rows with one name become one row.
//! <https://www.postgresql.org/docs/18/tablefunc.html>

use super::{invalid_columns, query, row_from_texts, text_of};
use crate::nested::Nested;
use datum::ColumnType;
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;

/// The source has a name, a category and a value. The values fill the columns from the left, whatever their categories.
pub(super) async fn by_position(
    source: &str,
    columns: &[ColumnType],
    host: &mut dyn Nested,
) -> SqlResult<Vec<Row>> {
    let (result, types) = query(source, host).await?;
    if result.rows.is_empty() {
        return Ok(Vec::new());
    }
    let [name, _, value] = types.as_slice() else { return Err(invalid_source()) };
    if columns.len() < 2 {
        return Err(invalid_columns("The result must have at least two columns."));
    }
    if columns[0].ty != name.ty || columns[1..].iter().any(|own| own.ty != value.ty) {
        return Err(invalid_columns("The columns must have the types of the name and the value."));
    }
    pivot(&result.rows, &types, None, columns, host).await
}

/// The source has a name, any further columns, a category and a value. Each category has a column of its own.
pub(super) async fn by_category(
    source: &str,
    categories: &str,
    columns: &[ColumnType],
    host: &mut dyn Nested,
) -> SqlResult<Vec<Row>> {
    let (listed, types) = query(categories, host).await?;
    let mut positions = BTreeMap::new();
    for (at, row) in listed.rows.iter().enumerate() {
        let ([category], [ty]) = (row.as_slice(), types.as_slice()) else {
            return Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                "the crosstab categories query must return one column",
            ));
        };
        let category = text_of(category, ty, host)?.ok_or_else(|| {
            SqlError::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                "crosstab category value must not be null",
            )
        })?;
        if positions.insert(category, at).is_some() {
            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, "duplicate category name"));
        }
    }
    let (result, types) = query(source, host).await?;
    if result.rows.is_empty() {
        return Ok(Vec::new());
    }
    if positions.is_empty() {
        let message = "crosstab categories query must return at least one row";
        return Err(SqlError::new(sqlstate::CARDINALITY_VIOLATION, message));
    }
    if types.len() < 3 {
        return Err(invalid_source());
    }
    let needed = types.len() - 2 + positions.len();
    if columns.len() != needed {
        return Err(invalid_columns(&format!("The result must have {needed} columns.")));
    }
    pivot(&result.rows, &types, Some(&positions), columns, host).await
}

async fn pivot(
    mut rest: &[Row],
    types: &[ColumnType],
    positions: Option<&BTreeMap<String, usize>>,
    columns: &[ColumnType],
    host: &mut dyn Nested,
) -> SqlResult<Vec<Row>> {
    let (category, value) = (types.len() - 2, types.len() - 1);
    let (mut out, kept) = (Vec::new(), Kept::new());
    while let Some(first) = rest.first() {
        let mut texts = vec![None; columns.len()];
        for (at, text) in texts.iter_mut().enumerate().take(category) {
            *text = text_of(&first[at], &types[at], host)?;
        }
        let mut count = 0;
        while let Some(row) = rest.get(count)
            && text_of(&row[0], &types[0], host)? == texts[0]
        {
            let position = match positions {
                None => Some(count),
                Some(positions) => text_of(&row[category], &types[category], host)?
                    .and_then(|own| positions.get(&own).copied()),
            };
            if let Some(text) = position.and_then(|at| texts.get_mut(category + at)) {
                *text = text_of(&row[value], &types[value], host)?;
            }
            count += 1;
        }
        rest = &rest[count.max(1)..];
        let row = row_from_texts(&texts, columns, host).await?;
        kept.bytes(row_bytes(&row))?;
        out.push(row);
    }
    Ok(out)
}

fn invalid_source() -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "invalid crosstab source data query")
        .with_detail("The query must return 3 columns: row_name, category, and value.")
}
