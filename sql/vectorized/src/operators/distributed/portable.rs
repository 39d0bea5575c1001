//! Plans on their way to workers.

use super::layout::Layout;
use super::messages::SentPlan;
use catalog::Catalog;
use core_domain::record;
use datum::codec;
use expr::EvalContext;
use plan::physical::{Node, Op};
use plan::stack::with_stack;
use sha2::{Digest, Sha256};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

/// A copy of the operator that needs no session, with the same inputs. `None` if there can be none.
pub(super) fn detached(node: &Node, eval: &EvalContext<'_>) -> Option<Node> {
    let mut own = node.clone();
    own.parts_mut()?.1.into_iter().all(|expr| expr.detach_from_session(eval)).then_some(())?;
    let mut alone = own.clone();
    for input in alone.parts_mut()?.0 {
        *input = placeholder(input, Vec::new());
    }
    postcard::to_vec(&alone).is_ok().then_some(own)
}

/// `inputs` are in the order of [`Node::inputs`].
pub(super) fn with_inputs(
    mut node: Node,
    inputs: impl IntoIterator<Item = Arc<Node>>,
) -> Arc<Node> {
    let places = node.parts_mut().into_iter().flat_map(|(places, _)| places);
    places.zip(inputs).for_each(|(place, input)| *place = input);
    Arc::new(node)
}

fn placeholder(node: &Node, fields: Vec<plan::Field>) -> Arc<Node> {
    Arc::new(Node { op: Op::Values(Arc::default()), fields, estimate: node.estimate })
}

/// Calls `change` for all nodes, each before its inputs.
fn rewrite(node: &mut Arc<Node>, change: &impl Fn(&mut Op) -> SqlResult<()>) -> SqlResult<()> {
    let node = Arc::make_mut(node);
    change(&mut node.op)?;
    let mut inputs = node.parts_mut().into_iter().flat_map(|(inputs, _)| inputs);
    inputs.try_for_each(|input| rewrite(input, change))
}

/// Of the definitions by which the plan reads its tables.
fn schema_digest(layout: &Layout) -> [u8; 32] {
    let mut digest = Sha256::new();
    for (_, read) in layout.reads() {
        let mut bytes = record::encode(&*read.table);
        read.table.columns.iter().for_each(|own| codec::write_type(&own.ty.ty, &mut bytes));
        digest.update(bytes);
    }
    digest.finalize().into()
}

impl SentPlan {
    pub(super) fn new(layout: &Layout) -> SqlResult<Self> {
        let leave_out = |op: &mut Op| {
            if let Op::Exchange(exchange) = op
                && exchange.is_from_coordinator
            {
                let input = &mut Arc::make_mut(exchange).input;
                *input = placeholder(input, input.fields.clone());
            }
            Ok(())
        };
        with_stack(|| {
            let mut gather = layout.nodes[0].clone();
            rewrite(&mut gather, &leave_out)?;
            let bytes = postcard::to_vec(&gather).map_err(|error| not_portable(&error))?;
            Ok(Self { bytes: bytes.into(), schema: schema_digest(layout) })
        })
    }

    /// The plan, with the tables of `catalog`.
    ///
    /// # Errors
    /// 55000 if those differ from the coordinator's.
    pub fn decode(&self, catalog: &Catalog) -> SqlResult<Arc<Node>> {
        let differs = || {
            SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "this node has another definition of a table",
            )
        };
        let link = |op: &mut Op| {
            if let Op::Read(read) = op {
                let table = catalog.table(read.table.oid).ok_or_else(differs)?;
                Arc::make_mut(read).table = table.clone();
            }
            Ok(())
        };
        with_stack(|| {
            let mut gather =
                postcard::from_bytes(&self.bytes).map_err(|error| not_portable(&error))?;
            rewrite(&mut gather, &link)?;
            (schema_digest(&Layout::of(&gather)) == self.schema)
                .then_some(gather)
                .ok_or_else(differs)
        })
    }
}

fn not_portable(error: &impl std::fmt::Display) -> SqlError {
    SqlError::internal(format!("a plan cannot be passed between nodes: {error}"))
}
