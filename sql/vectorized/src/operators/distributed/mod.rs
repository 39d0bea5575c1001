//! Runs the large parts of a plan on the nodes that hold the rows.
//!
//! ```text
//! Finalize Aggregate                  the coordinator: the session's node
//!   Gather ────────────────────────── one run
//!     Partial Aggregate               every worker, on its own rows
//!       Hash Join
//!         Read orders                 divided: each worker reads other spans
//!         Broadcast ───────────────── an exchange
//!           Read regions              the coordinator, before the run
//! ```
//!
//! ```text
//! scans.rs        where the rows are, and which worker reads which spans
//! alignment.rs    scans that keep equal keys on one worker
//! placer.rs       puts exchanges into a plan        aggregates.rs  splits an aggregate into two steps
//! portable.rs     plans on their way to workers     layout.rs      numbers the nodes of such a plan
//! gather.rs       the coordinator of a run          runs.rs        the runs that a node takes part in
//! participant.rs  one node's part of a run          messages.rs    what the nodes send each other
//! exchanges.rs    exchanges in DataFusion's plan    outbox.rs      sends their rows        inbox.rs  receives them
//! ```
//!
//! A run only reads, at one snapshot, and no row leaves its Gather before all have come. So it can be repeated with other workers
//! after any failure.

mod aggregates;
mod alignment;
mod exchanges;
mod gather;
mod inbox;
mod layout;
pub mod messages;
mod outbox;
mod participant;
mod placer;
mod portable;
mod runs;
mod scans;

pub use participant::Participant;
pub use runs::Runs;

use core_domain::{KvCommitted, SharedSnapshot};
use executor::distribution::may_place;
use executor::execution::{ExecContext, QueryContext};
use executor::rows::table_plan;
use placer::Placer;
use plan::OltpPlan;
use plan::physical::{Node, Op};
use settings::Distribution;
use std::sync::Arc;

/// As [`may_place`], for a subplan whose reader asks for `wanted` rows at first.
pub fn may_place_part(node: &Node, wanted: usize, context: &QueryContext) -> bool {
    (wanted as f64 >= node.estimate.rows || placer::reads_all_first(node))
        && may_place(node, context)
}

/// The plan with exchanges, where those pay. It is right only for the running statement.
pub async fn place(node: &Arc<Node>, context: &QueryContext) -> Arc<Node> {
    let Some(mut placer) = Placer::new(node, context).await else { return node.clone() };
    let placed = placer.place(node, &(0..node.fields.len()).collect()).here;
    if let Some(profile) = context.exec.profile.as_ref().filter(|_| !Arc::ptr_eq(&placed, node)) {
        profile.note_placed(Arc::as_ptr(node).addr(), &placed);
    }
    placed
}

/// A plan with exchanges for a scan that needs no optimizer, if that pays.
pub(crate) async fn place_scan(plan: &OltpPlan, ctx: &Arc<ExecContext>) -> Option<Arc<Node>> {
    let whole = table_plan(plan.table.as_ref()?, &plan.access, plan.filter.as_ref(), ctx);
    let (mut read, context) = (Node::clone(&whole), QueryContext::new(ctx.clone()));
    let (Op::Read(own), true) = (&mut read.op, may_place(&whole, &context)) else { return None };
    let (own, columns) = (Arc::make_mut(own), super::lower::reading(&plan.project));
    (own.columns, own.keeps_order) = (columns.iter().copied().collect(), false);
    read.fields = columns.iter().map(|at| whole.fields[*at].clone()).collect();
    let mut exprs = plan.project.clone();
    exprs.iter_mut().for_each(|expr| expr.map_columns(&|at| columns.range(..at).count()));
    let op = Op::Project { input: Arc::new(read), exprs: exprs.into() };
    let node = Arc::new(Node { op, fields: plan.fields.clone(), estimate: whole.estimate });
    let placed = Some(place(&node, &context).await).filter(|own| !Arc::ptr_eq(own, &node))?;
    if let Some(profile) = &ctx.profile {
        profile.forget_placed(Arc::as_ptr(&node).addr());
        profile.note_placed(std::ptr::from_ref(plan).addr(), &placed);
    }
    Some(placed)
}

/// `None` if other nodes cannot read as the statement does.
fn shared_snapshot(ctx: &ExecContext) -> Option<(&dyn KvCommitted, SharedSnapshot)> {
    let store = ctx.txn.committed()?;
    Some((store, store.share_snapshot(ctx.read_at).filter(|own| own.at == ctx.snapshot)?))
}

fn is_forced(ctx: &ExecContext) -> bool {
    matches!(ctx.host.effective().distribution, Distribution::On)
}

fn address(node: &Arc<Node>) -> usize {
    Arc::as_ptr(node).addr()
}
