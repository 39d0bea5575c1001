//! Finds the vector index for `ORDER BY embedding <=> $1`. Columns are numbered as in `terms`.
//!
//! A scan of that index gives all of its rows, but only roughly in the order of their distances. So it is used only below a sort
//! with a LIMIT, which takes the first rows and orders them exactly.

use super::path::Request;
use super::terms::is_free;
use super::{implies, is_same};
use crate::optimize::conditions::terms_of;
use crate::plan::SortKey;
use crate::stack::with_stack;
use catalog::index_method::Metric;
use catalog::{IndexDescriptor, IndexId, IndexKind, IndexState};
use datum::SqlType;
use expr::{Comparison, Expr};

#[derive(Clone, Debug)]
pub struct NearestScan {
    pub index: IndexId,
    /// What is indexed, over the table's row.
    pub key: Expr,
    pub query: Expr,
    /// The operator, between the key as column 0 and the query as column 1.
    pub distance: Expr,
    /// The filter rejects all rows beyond it, so the scan may end there.
    pub radius: Option<Radius>,
}

/// `distance < value`, or `minuend - distance > value`. Both are float8.
#[derive(Clone, Debug)]
pub struct Radius {
    pub minuend: Option<Expr>,
    pub value: Expr,
}

impl NearestScan {
    /// The expressions that are evaluated once for a scan.
    pub fn values_mut(&mut self) -> Vec<&mut Expr> {
        let radius =
            self.radius.iter_mut().flat_map(|own| own.minuend.iter_mut().chain([&mut own.value]));
        radius.chain([&mut self.query]).collect()
    }
}

/// The metric and the operands, if `key` puts the nearest vectors first.
pub(crate) fn distance_of(key: &SortKey) -> Option<(Metric, [&Expr; 2])> {
    as_distance(&key.expr).filter(|_| !key.descending && !key.nulls_first)
}

pub(crate) fn as_distance(expr: &Expr) -> Option<(Metric, [&Expr; 2])> {
    let Expr::Call { func, args, .. } = expr else { return None };
    let [a, b] = &args[..] else { return None };
    let is_of_vectors =
        func.def.is_operator && matches!(a.sql_type(), SqlType::Vector(_) | SqlType::Bit);
    if !is_of_vectors || expr.is_volatile() {
        return None;
    }
    Some((Metric::of_operator(func.def.name)?, [a, b]))
}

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
