//! `connectby` of the extension `tablefunc`: a depth-first walk of a tree in a table, with one query for each node.
//!
//! ```text
//! arguments   table, key, parent key, [order], start, greatest depth, [delimiter]
//! columns     key, parent key, level, [branch, if there is a delimiter], [position, if there is an order]
//! ```
//!
//! As in PostgreSQL, the names are pieces of SQL, and become part of the query as they are.

use super::{invalid_columns, query, row_from_texts, text_of};
use crate::nested::Nested;
use datum::{ColumnType, Datum, SqlType};
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::{SqlError, SqlResult, sqlstate};

/// A row of the table that has not been visited yet.
struct Node {
    key: String,
    parent: Option<String>,
    level: usize,
}

pub(super) async fn rows(
    args: &[Datum],
    columns: &[ColumnType],
    host: &mut dyn Nested,
) -> SqlResult<Vec<Row>> {
    let text = |at: usize| args.get(at).and_then(Datum::as_str);
    let [table, key, parent] = [0, 1, 2].map(|at| text(at).unwrap_or_default());
    let order = text(3).filter(|_| text(4).is_some());
    let depth_at = 4 + usize::from(order.is_some());
    let (start, delimiter) = (text(depth_at - 1).unwrap_or_default(), text(depth_at + 1));
    let level_max = args[depth_at].as_i64().filter(|depth| *depth > 0).map(|depth| depth as usize);
    check_columns(columns, delimiter.is_some(), order.is_some())?;
    let order_by = order.map(|order| format!(" ORDER BY {order}")).unwrap_or_default();

    let mut pending = vec![Node { key: start.to_owned(), parent: None, level: 0 }];
    let (mut branch, mut out, kept) = (Vec::<String>::new(), Vec::<Row>::new(), Kept::new());
    while let Some(node) = pending.pop() {
        branch.truncate(node.level);
        if branch.contains(&node.key) {
            return Err(SqlError::new(sqlstate::INVALID_RECURSION, "infinite recursion detected"));
        }
        branch.push(node.key.clone());
        let literal = node.key.replace('\\', "\\\\").replace('\'', "''");
        let mut texts = vec![Some(node.key), node.parent, Some(node.level.to_string())];
        texts.extend(delimiter.map(|own| Some(branch.join(own))));
        texts.extend(order.map(|_| Some((out.len() + 1).to_string())));
        let row = row_from_texts(&texts, columns, host).await?;
        kept.bytes(row_bytes(&row))?;
        out.push(row);
        if level_max == Some(node.level) {
            continue;
        }
        let sql = format!(
            "SELECT {key}, {parent} FROM {table} WHERE {parent} = E'{literal}' \
             AND {key} IS NOT NULL AND {key} <> {parent}{order_by}"
        );
        let (children, types) = query(&sql, host).await?;
        for child in children.rows.iter().rev() {
            if types.len() < 2 || types[0].ty != columns[0].ty || types[1].ty != columns[1].ty {
                return Err(invalid_columns(
                    "The first two columns must have the types of the keys.",
                ));
            }
            let key = text_of(&child[0], &types[0], host)?.unwrap_or_default();
            let parent = text_of(&child[1], &types[1], host)?;
            kept.bytes(size_of::<Node>() + 2 * key.len())?;
            pending.push(Node { key, parent, level: node.level + 1 });
        }
    }
    Ok(out)
}

fn check_columns(columns: &[ColumnType], has_branch: bool, has_position: bool) -> SqlResult<()> {
    let mut expected = vec![SqlType::Int4];
    expected.extend(has_branch.then_some(SqlType::Text));
    expected.extend(has_position.then_some(SqlType::Int4));
    if columns.iter().skip(2).map(|own| &own.ty).eq(&expected) {
        return Ok(());
    }
    let names: Vec<String> = expected.iter().map(SqlType::name).collect();
    Err(invalid_columns(&format!("After the two keys, the columns must be: {}.", names.join(", "))))
}
