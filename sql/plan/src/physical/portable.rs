//! What it takes to turn a physical plan into one that other nodes run a part of.

use super::{Join, JoinMethod, Node, Op, Routing};
use crate::rel::{AggregateCall, ProjectItem, TableFunctionCall};
use datum::SqlType;
use expr::Expr;
use expr::FunctionKind;
use std::sync::Arc;

/// The inputs of an operator, in the order of [`Node::inputs`], and its own expressions.
pub type Parts<'n> = (Vec<&'n mut Arc<Node>>, Vec<&'n mut Expr>);

impl Node {
    /// Copies what the node shares with other plans. `None` for an operator that runs only on the session's node.
    pub fn parts_mut(&mut self) -> Option<Parts<'_>> {
        Some(match &mut self.op {
            Op::Read(read) => {
                let read = Arc::make_mut(read);
                (Vec::new(), read.access.exprs_mut().into_iter().chain(&mut read.filter).collect())
            }
            Op::Values(rows) => (Vec::new(), Arc::make_mut(rows).iter_mut().flatten().collect()),
            Op::Functions { functions, .. } => {
                let calls = Arc::make_mut(functions).iter_mut();
                (Vec::new(), calls.flat_map(TableFunctionCall::exprs_mut).collect())
            }
            Op::Filter { input, predicate: test } | Op::Gate { input, condition: test } => {
                (vec![input], vec![Arc::make_mut(test)])
            }
            Op::Project { input, exprs } | Op::DistinctOn { input, keys: exprs } => {
                (vec![input], Arc::make_mut(exprs).iter_mut().collect())
            }
            Op::ProjectSet { input, items } => {
                let exprs = Arc::make_mut(items).iter_mut().flat_map(|item| match item {
                    ProjectItem::Scalar(expr) => std::slice::from_mut(expr),
                    ProjectItem::Set(call) => call.args.as_mut_slice(),
                });
                (vec![input], exprs.collect())
            }
            Op::Join(join) => {
                let join = Arc::make_mut(join);
                let keys = join.on.iter_mut().flat_map(|(left, right)| [left, right]);
                (vec![&mut join.left, &mut join.right], keys.chain(&mut join.filter).collect())
            }
            Op::Apply(apply) => {
                let apply = Arc::make_mut(apply);
                let keys = apply.hashed.iter_mut().flat_map(|(left, right)| [left, right]);
                let others = apply.bindings.iter_mut().chain(&mut apply.guard);
                let exprs = keys.chain(others).chain(apply.kind.test_mut());
                (vec![&mut apply.left, &mut apply.right], exprs.collect())
            }
            Op::Aggregate(aggregate) => {
                let aggregate = Arc::make_mut(aggregate);
                let of_calls = aggregate.calls.iter_mut().flat_map(AggregateCall::exprs_mut);
                (vec![&mut aggregate.input], aggregate.groups.iter_mut().chain(of_calls).collect())
            }
            Op::Sort(sort) => {
                let sort = Arc::make_mut(sort);
                let bound = sort.bound.iter_mut();
                let bound = bound.flat_map(|(limit, offset)| [limit].into_iter().chain(offset));
                let keys = sort.keys.iter_mut().map(|key| &mut key.expr);
                (vec![&mut sort.input], keys.chain(bound).collect())
            }
            Op::Limit(limit) => {
                let limit = Arc::make_mut(limit);
                let ties = limit.ties.iter_mut().flatten().map(|key| &mut key.expr);
                let exprs = ties.chain(&mut limit.limit).chain(&mut limit.offset);
                (vec![&mut limit.input], exprs.collect())
            }
            Op::Append(arms) => (Arc::make_mut(arms).iter_mut().collect(), Vec::new()),
            Op::Vectorized(input) => (vec![input], Vec::new()),
            Op::Exchange(exchange) => {
                let exchange = Arc::make_mut(exchange);
                let keys = match &mut exchange.routing {
                    Routing::Gather | Routing::Broadcast => Vec::new(),
                    Routing::ToOwner(key) => vec![&mut **key],
                    Routing::Repartition(keys) | Routing::BroadcastAndKeep(keys) => {
                        keys.iter_mut().collect()
                    }
                };
                (vec![&mut exchange.input], keys)
            }
            Op::Sample { .. }
            | Op::Virtual { .. }
            | Op::Window { .. }
            | Op::SetOp { .. }
            | Op::With { .. }
            | Op::WithRef { .. }
            | Op::Recursion(_)
            | Op::Lock(_)
            | Op::DynamicAppend(_)
            | Op::Keyed { .. } => return None,
        })
    }
}

impl Join {
    /// How the rows that it hashes come to it, in a distributed plan.
    pub fn hashed_routing(&self) -> Option<&Routing> {
        match &self.hashed_and_probing()[0].op {
            Op::Exchange(exchange) => Some(&exchange.routing),
            _ => None,
        }
    }

    pub fn hashed_and_probing(&self) -> [&Arc<Node>; 2] {
        match self.method {
            JoinMethod::HashLeft => [&self.left, &self.right],
            JoinMethod::HashRight | JoinMethod::Lookup => [&self.right, &self.left],
        }
    }
}

impl AggregateCall {
    /// Whether the order of its rows changes at most the rounding of its result, as in PostgreSQL's parallel plans.
    pub fn takes_any_order(&self) -> bool {
        let is_unordered = matches!(&self.function.def.kind, FunctionKind::Aggregate(def) if def.order_insensitive);
        is_unordered || self.distinct || matches!(self.ty.ty, SqlType::Float4 | SqlType::Float8)
    }

    /// The aggregate that merges its results for parts of a group, if there is one. Those results are then its state. The state of any
    /// other call is a bytea.
    pub fn merged_by(&self) -> Option<&'static str> {
        match self.function.def.name {
            name @ ("min" | "max") => Some(name),
            "count" | "sum"
                if self.function.order.is_none()
                    && matches!(self.ty.ty, SqlType::Int8 | SqlType::Numeric | SqlType::Float8) =>
            {
                Some("sum")
            }
            _ => None,
        }
    }
}

/// In its stored form, because only that tolerates the fields that it leaves out.
pub(super) mod descriptor {
    use catalog::TableDescriptor;
    use core_domain::record;
    use serde::{Deserialize, Deserializer, Serializer, de};
    use std::sync::Arc;

    pub fn serialize<S: Serializer>(table: &TableDescriptor, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&record::encode(table))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Arc<TableDescriptor>, D::Error> {
        let bytes = Vec::<u8>::deserialize(from)?;
        record::decode("a table of a plan", &bytes).map(Arc::new).map_err(de::Error::custom)
    }
}
