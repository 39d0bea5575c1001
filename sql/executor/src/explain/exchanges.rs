//! Distributed plans.

use super::entry::{Entry, Relationship};
use super::operators::{Described, Describer};
use super::statement::Part;
use crate::distribution;
use crate::execution::{ExecContext, QueryContext};
use plan::physical::{Exchange, Node, Op, Routing};
use sql_error::SqlResult;
use std::collections::HashMap;
use std::sync::Arc;

/// The distributed plans that a statement would run now, by the address of what each stands for.
pub(super) async fn placed(part: &Part<'_>, ctx: &Arc<ExecContext>) -> HashMap<usize, Arc<Node>> {
    let (context, mut all) = (QueryContext::new(ctx.clone()), HashMap::new());
    // Each node with whether its executor places it.
    let (mut parts, mut nodes) = (vec![part], Vec::new());
    while let Some(part) = parts.pop() {
        match part {
            Part::Query(node) => nodes.push((node.clone(), true)),
            Part::Oltp(plan, _) if distribution::may_place_scan(plan, ctx) => {
                let placed = ctx.vectorized().place_scan(plan, ctx).await;
                all.extend(placed.map(|node| (std::ptr::from_ref(*plan).addr(), node)));
            }
            Part::Write(_, source) => parts.push(source),
            Part::WithValues { queries, body, .. } => parts.extend(queries.iter().chain([&**body])),
            _ => {}
        }
    }
    while let Some((mut node, is_placed)) = nodes.pop() {
        if is_placed && distribution::may_place(&node, &context) {
            let placed = ctx.vectorized().place(&node, &context).await;
            if !Arc::ptr_eq(&placed, &node) {
                all.insert(Arc::as_ptr(&node).addr(), placed.clone());
                node = placed;
            }
        }
        let inputs = match &node.op {
            Op::Exchange(_) => Vec::new(),
            Op::Apply(apply) if !apply.bindings.is_empty() => vec![&apply.left],
            _ => node.inputs(),
        };
        let is_placed = matches!(node.op, Op::Vectorized(_));
        nodes.extend(inputs.into_iter().map(|input| (input.clone(), is_placed)));
    }
    all
}

impl Describer<'_> {
    pub(super) fn exchange(&mut self, node: &Arc<Node>, plan: &Exchange) -> SqlResult<Described> {
        let Described { entry: input, columns } = self.node_on_datafusion(&plan.input)?;
        let (node_type, keys) = match &plan.routing {
            Routing::Gather => ("Gather", &[][..]),
            Routing::Broadcast => ("Broadcast", &[][..]),
            Routing::BroadcastAndKeep(keys) => ("Broadcast", &keys[..]),
            Routing::Repartition(keys) => ("Repartition", &keys[..]),
            Routing::ToOwner(key) => ("Repartition", std::slice::from_ref(&**key)),
        };
        let label =
            if matches!(plan.routing, Routing::ToOwner(_)) { "Range Key" } else { "Hash Key" };
        let mut entry = Entry::new(node_type).list(label, self.texts(keys, &columns));
        if plan.is_from_coordinator {
            entry = entry.detail("Sender", "coordinator");
        }
        if let Some((workers, failures)) = self.profile.and_then(|profile| profile.run_of(node)) {
            entry = entry.list("Nodes", workers.iter().map(ToString::to_string).collect());
            if failures > 0 {
                entry = entry.detail("Failed Runs", failures.to_string());
            }
        }
        Ok(Described { entry: entry.child(Relationship::Outer, input), columns })
    }
}
