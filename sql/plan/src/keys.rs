//! Which expressions stand for a key column, and which types can be compared by their keys.

use datum::{Category, ColumnType, SqlType};
use expr::{BoundCast, CoercionContext, Expr, Position};
use std::sync::Arc;

/// How a value of one type bounds a key column of another.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Match {
    Exact,
    /// Local time against an instant: around a change of the zone's offset the range is wider than the condition.
    Approximate,
}

/// The column that `expr` is, also under a cast that keeps every value and their order.
pub fn key_column(expr: &Expr) -> Option<usize> {
    match expr {
        Expr::Column { index, .. } => Some(*index),
        Expr::Cast { cast, arg, .. } if cast.to.typmod < 0 && !cast.checks_domain() => {
            let keeps_values = matches!(
                (arg.sql_type(), &cast.to.ty),
                (SqlType::Int2, SqlType::Int4)
                    | (SqlType::Int2 | SqlType::Int4, SqlType::Int8)
                    | (SqlType::Int2 | SqlType::Int4 | SqlType::Int8, SqlType::Numeric)
                    | (
                        SqlType::Varchar | SqlType::Name | SqlType::Text,
                        SqlType::Text | SqlType::Varchar
                    )
            );
            (keeps_values || arg.sql_type() == &cast.to.ty).then(|| key_column(arg)).flatten()
        }
        _ => None,
    }
}

pub fn is_plain_text(ty: &SqlType) -> bool {
    matches!(ty, SqlType::Text | SqlType::Varchar | SqlType::Name)
}

/// Whether equal values of the two types have the same key bytes, or are integers.
pub fn encode_alike(a: &SqlType, b: &SqlType) -> bool {
    a == b
        || (is_plain_text(a) && is_plain_text(b))
        || (a.is_oid_like() && b.is_oid_like())
        || (a.category() == b.category()
            && matches!(a.category(), Category::Network | Category::BitString))
        || (a.is_integer() && b.is_integer())
}

/// Whether `spans::fit` places every value of one type exactly among those of a column.
pub fn compares_exactly(value: &SqlType, column: &SqlType) -> bool {
    match_of(value, column) == Some(Match::Exact)
}

/// `spans::fit` converts these pairs.
pub fn match_of(value: &SqlType, column: &SqlType) -> Option<Match> {
    use SqlType::{Date, Numeric, Timestamp, Timestamptz};
    match (value, column) {
        _ if encode_alike(value, column) => Some(Match::Exact),
        (Numeric, _) if column.is_integer() => Some(Match::Exact),
        (Date | Timestamp, Date | Timestamp | Timestamptz) => Some(Match::Exact),
        (Timestamptz, Date | Timestamp) => Some(Match::Approximate),
        _ => None,
    }
}

/// An integer as a bigint, so that both sides of a pair hash alike.
pub fn widened(expr: Expr) -> Option<Expr> {
    if *expr.sql_type() == SqlType::Int8 {
        return Some(expr);
    }
    let to = ColumnType::plain(SqlType::Int8);
    let cast = BoundCast::find(expr.ty(), &to, CoercionContext::Implicit)?;
    Some(Expr::Cast { cast: Arc::new(cast), arg: Box::new(expr), position: Position::default() })
}
