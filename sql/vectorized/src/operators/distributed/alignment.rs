//! Scans that are divided by the values of their table's first key column.
//!
//! An *aligned* scan gives all rows with one such value to one worker, its *owner*. A GROUP BY on that column then needs no exchange,
//! and a join on it sends each hashed row to the owner alone. Only ascending integer keys without shards are aligned.

use super::portable::with_inputs;
use catalog::keys::{IndexKeys, RowKeys};
use core_domain::{Key, NodeId, Span};
use datum::{Datum, SqlType};
use executor::execution::{ExecContext, cut_at};
use plan::keys::key_column;
use plan::optimize::Tables;
use plan::physical::{Division, Join, JoinType, Node, Op, Read};
use serde::{Deserialize, Serialize};
use sql_error::SqlResult;
use std::sync::Arc;

/// If more rows than these share a value, aligning would unbalance the workers, and have them read ranges that are far away.
const ROWS_PER_VALUE_MAX: f64 = 1000.0;

/// The owners of all values, as ascending intervals: each has its first value. The first interval also has all lower values, and NULL.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Owners(pub Vec<(i64, NodeId)>);

/// The divided plan `node` with an aligned scan, if that brings equal values of `field` to one worker.
pub(super) fn aligned(node: &Arc<Node>, field: usize, ctx: &ExecContext) -> Option<Arc<Node>> {
    let (input, field) = match &node.op {
        Op::Read(read) => {
            can_align(read, field, ctx).then_some(())?;
            let read = Read { division: Division::Aligned, ..Read::clone(read) };
            return Some(Arc::new(Node { op: Op::Read(Arc::new(read)), ..Node::clone(node) }));
        }
        Op::Vectorized(_) | Op::Gate { .. } | Op::Filter { .. } => (0, field),
        Op::Project { exprs, .. } => (0, key_column(exprs.get(field)?)?),
        Op::Aggregate(aggregate) => (0, key_column(aggregate.groups.get(field)?)?),
        Op::Apply(apply) if field < apply.left.fields.len() => (0, field),
        Op::Join(join) => source_in_join(join, field)?,
        _ => return None,
    };
    let mut inputs = Vec::from_iter(node.inputs().into_iter().cloned());
    inputs[input] = aligned(&inputs[input], field, ctx)?;
    Some(with_inputs(Node::clone(node), inputs))
}

/// The input that has the values of `field`, and its field there. `None` if the join adds NULLs to those, which any worker may do.
fn source_in_join(join: &Join, field: usize) -> Option<(usize, usize)> {
    let width = join.left.fields.len();
    let (side, field) = field.checked_sub(width).map_or((0, field), |right| (1, right));
    if join.kind == JoinType::Full || (join.kind == JoinType::Left && side == 1) {
        return None;
    }
    let has_moved = matches!([&join.left, &join.right][side].op, Op::Exchange(_));
    if !has_moved || join.kind != JoinType::Inner {
        return Some((side, field));
    }
    let pairs = join.on.iter().filter(|(left, _)| left.sql_type().is_integer());
    let mut pairs = pairs.map(|(left, right)| [key_column(left), key_column(right)]);
    Some((1 - side, pairs.find(|pair| pair[side] == Some(field))?[1 - side]?))
}

fn can_align(read: &Read, field: usize, ctx: &ExecContext) -> bool {
    let row_keys = RowKeys::new(&read.table);
    let keys = row_keys.keys();
    let Some(first) = keys.ordinals().next() else { return false };
    let has_few_rows_per_value = || {
        let Some(table) = ctx.statistics(&read.table) else { return false };
        let column = table.column(read.table.columns[first].id);
        column.is_some_and(|column| table.rows <= column.distinct * ROWS_PER_VALUE_MAX)
    };
    read.division != Division::Whole
        && read.access.is_by_row_key()
        && read.columns.get(field) == Some(&first)
        && keys.column_type(0).is_integer()
        && !keys.is_descending(0)
        && !keys.is_sharded()
        && !super::scans::has_own_rows_in(read, ctx)
        && (keys.ordinals().count() == 1 || super::is_forced(ctx) || has_few_rows_per_value())
}

/// Moves each boundary between two workers up to the next value. `pieces` ascend.
pub(super) fn align(
    pieces: Vec<(NodeId, Span)>,
    keys: &IndexKeys,
) -> SqlResult<(Vec<(NodeId, Span)>, Owners)> {
    let Some(mut previous) = pieces.first().map(|(node, _)| *node) else {
        return Ok(Default::default());
    };
    // The first keys of all intervals but the first.
    let (mut owners, mut starts) = (vec![(i64::MIN, previous)], Vec::new());
    for (node, piece) in &pieces {
        if std::mem::replace(&mut previous, *node) == *node {
            continue;
        }
        let Some((value, start)) = first_value_from(&piece.start, keys)? else { break };
        match owners.last_mut() {
            Some(last) if last.0 == value => last.1 = *node,
            _ => {
                owners.push((value, *node));
                starts.push(start);
            }
        }
    }
    let mut moved = Vec::with_capacity(pieces.len() + starts.len());
    for (_, piece) in pieces {
        let first = starts.partition_point(|start| *start <= piece.start);
        let within = starts[first..].partition_point(|start| piece.contains(start));
        let parts = cut_at(&piece, &starts[first..first + within]);
        moved.extend(owners[first..].iter().map(|(_, node)| *node).zip(parts));
    }
    Ok((moved, Owners(owners)))
}

/// The least value whose rows all come at or after `key`, and the prefix of their keys.
fn first_value_from(key: &Key, keys: &IndexKeys) -> SqlResult<Option<(i64, Key)>> {
    let (mut low, mut high, datum): (i64, i64, fn(i64) -> Datum) = match keys.column_type(0) {
        SqlType::Int2 => (i16::MIN.into(), i16::MAX.into(), |value| Datum::Int2(value as i16)),
        SqlType::Int4 => (i32::MIN.into(), i32::MAX.into(), |value| Datum::Int4(value as i32)),
        _ => (i64::MIN, i64::MAX, Datum::Int8),
    };
    while low < high {
        let middle = low.saturating_add_unsigned(high.abs_diff(low) / 2);
        if keys.prefix_of(&[datum(middle)])? < *key {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    let prefix = keys.prefix_of(&[datum(low)])?;
    Ok((prefix >= *key).then_some((low, prefix)))
}
