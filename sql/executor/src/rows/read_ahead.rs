//! Reads ahead for a batch of executions of a subquery: see [`crate::prefetch`].

use crate::access::Cursor;
use crate::execution::QueryContext;
use crate::prefetch::Prefetched;
use datum::Datum;
use expr::Expr;
use plan::physical::{JoinMethod, Node, Op, Read};
use sql_error::SqlResult;
use std::sync::Arc;

/// Reading ahead stops beyond so many rows for each execution, or so many bytes in all. A subquery with a LIMIT needs
/// only its first rows, but all are read for it.
const ROWS_PER_EXECUTION_MAX: usize = 64;
const BYTES_MAX: usize = 16 << 20;
const PAGE_ROWS: usize = 1000;

/// Of a subquery with more reads, the others are made one by one.
const READS_MAX: usize = 8;

/// The reads of `subquery` whose keys depend only on its correlation variables.
pub(super) fn keyed_reads(subquery: &Arc<Node>) -> Vec<Arc<Read>> {
    let is_bound = |expr: &&mut Expr| expr.any(&mut |part| matches!(part, Expr::Subquery { .. }));
    let (mut reads, mut open) = (Vec::new(), vec![subquery]);
    while let Some(node) = open.pop().filter(|_| reads.len() < READS_MAX) {
        match &node.op {
            Op::Read(read) if read.access.clone().exprs_mut().iter().any(is_bound) => {
                reads.push(read.clone())
            }
            Op::Join(join) if join.method == JoinMethod::Lookup => open.push(&join.left),
            Op::Apply(apply) => open.push(&apply.left),
            // An execution may read few of its arms.
            Op::DynamicAppend(_) => {}
            _ => open.extend(node.inputs()),
        }
    }
    reads
}

/// Makes `reads` for all `bindings`. Also returns whether that was done within the limits.
pub(super) async fn read_ahead(
    reads: &[Arc<Read>],
    bindings: &[Vec<Datum>],
    context: &QueryContext,
) -> SqlResult<(Arc<Prefetched>, bool)> {
    let (exec, prefetched) = (&context.exec, Arc::<Prefetched>::default());
    for read in reads {
        let code = exec.code(&read.table)?;
        // An execution whose keys cannot be computed reports that itself, if it is ever reached.
        let open = |bound: &Vec<Datum>| {
            let eval = context.eval.borrow().with_subqueries(bound);
            Cursor::for_rows(&read.access, &code, [&[][..]].into_iter(), &eval, exec.read_at).ok()
        };
        let Some(mut cursor) = Cursor::combined(bindings.iter().filter_map(open)) else { continue };
        cursor.record_in(prefetched.clone());
        let mut rows = 0;
        while let Some(hits) = cursor.hits(exec, PAGE_ROWS).await? {
            exec.check_cancel()?;
            rows += hits.left();
            let is_too_much =
                rows > ROWS_PER_EXECUTION_MAX * bindings.len() || prefetched.bytes() > BYTES_MAX;
            if is_too_much && !cursor.is_at_end() {
                return Ok((prefetched, false));
            }
        }
        if let Some(profile) = &exec.profile {
            profile.record_direct(Arc::as_ptr(read).addr(), |actual| actual.reads += cursor.counts);
        }
    }
    Ok((prefetched, true))
}
