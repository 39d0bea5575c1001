//! Values as keys of hash tables, and their order.

use datum::{Datum, SqlType, memcmp};
use expr::{EvalContext, Expr};
use plan::SortKey;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::cmp::Ordering;

pub(super) type KeyMap<V> = core_domain::hash::HashMap<Vec<u8>, V>;
pub(super) type KeySet = core_domain::hash::HashSet<Vec<u8>>;

/// What an entry of a hash table takes beside its key's bytes.
pub(super) const ENTRY_BYTES: usize = 64;

/// Appends bytes that are equal exactly for values that are not distinct: NULL equals NULL.
pub(super) fn append(value: &Datum, ty: &SqlType, key: &mut Vec<u8>) -> SqlResult<()> {
    key.push(u8::from(!value.is_null()));
    match value {
        Datum::Null => {}
        Datum::Int2(number) => key.extend_from_slice(&i64::from(*number).to_le_bytes()),
        Datum::Int4(number) => key.extend_from_slice(&i64::from(*number).to_le_bytes()),
        Datum::Int8(number) => key.extend_from_slice(&number.to_le_bytes()),
        Datum::Text(text) => {
            let text = if *ty == SqlType::Bpchar { text.trim_end_matches(' ') } else { text };
            key.extend(text.len().to_le_bytes());
            key.extend(text.as_bytes());
        }
        other => sort_key(other, ty, key)?,
    }
    Ok(())
}

/// Replaces `key` by that of the values of `exprs`. False if one of them is NULL.
pub(super) fn of_exprs<'e>(
    exprs: impl IntoIterator<Item = &'e Expr>,
    row: &[Datum],
    eval: &EvalContext<'_>,
    key: &mut Vec<u8>,
) -> SqlResult<bool> {
    key.clear();
    let mut is_whole = true;
    for expr in exprs {
        let computed;
        let value = match expr {
            Expr::Column { index, .. } => &row[*index],
            other => {
                computed = other.eval(row, eval)?;
                &computed
            }
        };
        is_whole &= !value.is_null();
        append(value, expr.sql_type(), key)?;
    }
    eval.charge(expr::work::STEP + key.len())?;
    Ok(is_whole)
}

/// A key without NULLs as a number, if it has eight bytes after its first marker. An integer's key gives that integer.
pub(super) fn as_word(key: &[u8]) -> Option<i64> {
    key.get(1..)?.try_into().ok().map(i64::from_le_bytes)
}

/// The key of a whole row.
pub(super) fn of_row(row: &[Datum], fields: &[plan::Field]) -> SqlResult<Vec<u8>> {
    // Enough for integers.
    let mut key = Vec::with_capacity(row.len() * (1 + size_of::<i64>()));
    row.iter().zip(fields).try_for_each(|(value, field)| append(value, &field.ty.ty, &mut key))?;
    Ok(key)
}

/// PostgreSQL's order of two values of a sort key.
pub(super) fn compare(key: &SortKey, a: &Datum, b: &Datum) -> Ordering {
    match (a.is_null(), b.is_null()) {
        (false, false) if key.descending => datum::compare_as(key.expr.sql_type(), b, a),
        (false, false) => datum::compare_as(key.expr.sql_type(), a, b),
        (a, b) if key.nulls_first => b.cmp(&a),
        (a, b) => a.cmp(&b),
    }
}

/// The same of two rows of sort-key values.
pub(crate) fn compare_keys(keys: &[SortKey], a: &[Datum], b: &[Datum]) -> Ordering {
    let mut orders = keys.iter().zip(a.iter().zip(b)).map(|(key, (a, b))| compare(key, a, b));
    orders.find(|order| order.is_ne()).unwrap_or(Ordering::Equal)
}

/// The values of expressions over a row.
pub(super) fn values<'e>(
    exprs: impl IntoIterator<Item = &'e Expr>,
    row: &[Datum],
    context: &crate::execution::QueryContext,
) -> SqlResult<Vec<Datum>> {
    let eval = context.eval.borrow();
    eval.charge(expr::work::STEP)?;
    exprs.into_iter().map(|expr| expr.eval(row, &eval)).collect()
}

/// Bytes that order and compare as the value does: NULLs excepted, which stay NULL.
///
/// # Errors
/// 42883: the type has no order (json).
pub fn sort_key(datum: &Datum, ty: &SqlType, out: &mut Vec<u8>) -> SqlResult<()> {
    match (ty, datum) {
        (_, Datum::Record(record)) => {
            out.push(1);
            record
                .fields
                .iter()
                .zip(&*record.types)
                .try_for_each(|(field, ty)| sort_key(field, ty, out))
        }
        (_, Datum::Array(array)) if array.element == SqlType::Record => {
            out.push(1);
            array.items.iter().try_for_each(|item| sort_key(item, &array.element, out))?;
            // Below the first byte of any element. Arrays with equal elements differ by their bounds.
            out.push(0);
            let lengths = array.dims.iter().map(|dim| dim.length);
            let bounds = lengths.chain(array.dims.iter().map(|dim| dim.lower));
            out.extend(array.dims.len().to_be_bytes());
            out.extend(bounds.flat_map(|bound| (bound ^ i32::MIN).to_be_bytes()));
            Ok(())
        }
        _ => memcmp::encode(datum, ty, false, false, out).map_err(|_| no_order(ty)),
    }
}

fn no_order(ty: &SqlType) -> SqlError {
    SqlError::new(
        sqlstate::UNDEFINED_FUNCTION,
        format!("could not identify an ordering operator for type {}", ty.name()),
    )
}
