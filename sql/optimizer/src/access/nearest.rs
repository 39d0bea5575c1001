//! Finds the vector index for `ORDER BY embedding <=> $1`. Columns are numbered as in `terms`.
//!
//! A scan of that index gives all of its rows, but only roughly in the order of their distances. So it is used only below a sort
//! with a LIMIT, which takes the first rows and orders them exactly.

use super::path::Request;
use super::terms::is_free;
use crate::conditions::terms_of;
use catalog::{IndexDescriptor, IndexKind, IndexState};
use datum::SqlType;
use expr::{Comparison, Expr};
use plan::access::nearest::{NearestScan, Radius, distance_of};
use plan::conditions::is_same;
use plan::implies;
use plan::stack::with_stack;

/// A scan in the order of the first sort key, and the predicate of its index. A partial index is preferred.
pub(crate) fn find(request: &Request<'_>) -> Option<(NearestScan, Option<Expr>)> {
    let found = request.table.secondary_indexes().filter_map(|index| through(index, request));
    found.min_by_key(|(_, predicate)| predicate.is_none())
}

fn through(index: &IndexDescriptor, request: &Request<'_>) -> Option<(NearestScan, Option<Expr>)> {
    let (table, order) = (request.table, request.order.first()?);
    let (metric, [a, b]) = distance_of(order)?;
    if index.kind != IndexKind::Vector(metric) || index.state != IndexState::Public {
        return None;
    }
    let key = match table.index_ordinals(index)[0] {
        ordinal if index.expressions.is_empty() => {
            Expr::column(ordinal, table.columns[ordinal].ty.clone())
        }
        _ => (request.expressions_of)(index)?.pop()?,
    };
    let (_, query) =
        [(a, b), (b, a)].into_iter().find(|(own, query)| is_same(&key, own) && is_free(query))?;
    let predicate = match index.predicate {
        Some(_) => {
            Some((request.predicate_of)(index).filter(|own| implies(request.conjuncts, own))?)
        }
        None => None,
    };
    // A function that was inlined when the index was created may have been replaced.
    if predicate.iter().chain([&key]).any(Expr::calls_routine) {
        return None;
    }
    let mut distance = order.expr.clone();
    for (at, operand) in distance.children_mut().into_iter().enumerate() {
        *operand = Expr::column(at, operand.ty().clone());
    }
    let radius = request.conjuncts.iter().find_map(|conjunct| radius_in(conjunct, &order.expr));
    Some((NearestScan { index: index.id, key, query: query.clone(), distance, radius }, predicate))
}

fn radius_in(condition: &Expr, distance: &Expr) -> Option<Radius> {
    let (func, args) = match condition {
        Expr::Call { func, args, .. } => (func, args),
        // A security barrier guards its conditions in this way.
        Expr::Case { branches, otherwise: None, .. } if let [(_, guarded)] = &branches[..] => {
            return terms_of(guarded)
                .iter()
                .find_map(|term| with_stack(|| radius_in(term, distance)));
        }
        _ => return None,
    };
    let (less, more) = match (func.def.comparison()?, &args[..]) {
        (Comparison::Lt | Comparison::Le, [less, more])
        | (Comparison::Gt | Comparison::Ge, [more, less]) => (less, more),
        _ => return None,
    };
    let number =
        |expr: &Expr| (is_free(expr) && *expr.sql_type() == SqlType::Float8).then(|| expr.clone());
    match more {
        _ if is_same(less, distance) => Some(Radius { minuend: None, value: number(more)? }),
        Expr::Call { func, args, .. }
            if func.def.name == "-" && args.len() == 2 && is_same(&args[1], distance) =>
        {
            Some(Radius { minuend: Some(number(&args[0])?), value: number(less)? })
        }
        _ => None,
    }
}
