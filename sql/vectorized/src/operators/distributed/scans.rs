//! Where the rows of a plan's tables are, and which worker reads which spans.
//!
//! Each range is cut into equal parts for its nearest replicas. That does not depend on the query or on its coordinator, so a node
//! reads the same rows every time, and its column cache needs only those.

use super::alignment::{Owners, align};
use super::layout::Layout;
use super::messages::Shares;
use super::{is_forced, shared_snapshot};
use core_domain::{ConsistencyLevel, Key, NearestReplicas, NodeId, ReadAt, ScanOptions, Span};
use executor::access::Cursor;
use executor::execution::{ExecContext, between, cut_at};
use plan::Access;
use plan::optimize::Tables;
use plan::physical::{Division, Node, Read};
use sql_error::SqlResult;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::timeout;

/// A worker's share has at least so many pieces, for its threads.
const PIECES_MIN: usize = 16;
/// One node reads a range of a cheaper scan.
const CUT_COST_MIN: f64 = 4000.0;
/// What a row costs in a scan that the column cache does not serve.
const ROW_COST: f64 = 0.6;
/// If a range takes longer to answer, the coordinator reads it, and reports what goes wrong.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);

/// What other nodes would gain by reading a table.
#[derive(Clone, Copy, Default)]
pub(super) struct Reach {
    /// The rows that are read, in ranges that are nearer to other nodes.
    pub remote_rows: f64,
    /// Some range is near another node.
    pub is_shared: bool,
}

#[derive(Default)]
pub(super) struct Assignment {
    /// Of at least one worker.
    pub shares: BTreeMap<NodeId, Shares>,
    /// Of the aligned reads, by the numbers of their nodes.
    pub owners: BTreeMap<usize, Owners>,
}

/// What a scan reads in one range.
struct Part {
    range: NearestReplicas,
    spans: Vec<Span>,
}

/// `None` if the read cannot be divided among workers.
pub(super) async fn survey(node: &Node, read: &Read, ctx: &ExecContext) -> Option<Reach> {
    let Access::Index { range, covering } = &read.access else { return None };
    let is_possible = match read.access.is_by_row_key() {
        true => ctx.host.is_committed(&read.table),
        false if *covering => ctx.host.is_committed(&read.table) && !has_own_rows_in(read, ctx),
        false => can_look_up(read, ctx),
    };
    if !is_possible || range.is_unique || range.reverse || read.keeps_order {
        return None;
    }
    let (parts, here) = (locate(spans_of(read, ctx).ok()?, ctx).await?, ctx.host.node());
    let nodes = || parts.iter().map(|part| &part.range.nodes);
    let remote = nodes().filter(|nodes| !nodes.is_empty() && !nodes.contains(&here)).count();
    let whole = ctx.statistics(&read.table).filter(|_| read.access.is_whole_table());
    let rows = whole.map_or(node.estimate.total / ROW_COST, |table| table.rows);
    Some(Reach {
        remote_rows: rows * remote as f64 / parts.len().max(1) as f64,
        is_shared: nodes().flatten().any(|node| *node != here),
    })
}

/// Whether a worker may read any rows of the table, without the coordinator learning which.
pub(super) fn can_look_up(read: &Read, ctx: &ExecContext) -> bool {
    ctx.host.is_committed(&read.table)
        && !has_own_rows_in(read, ctx)
        && shared_snapshot(ctx).is_some_and(|(_, snapshot)| !snapshot.is_tracked)
}

/// Judged by its first range.
pub(super) async fn is_near(read: &Read, ctx: &ExecContext) -> bool {
    let first = Key::index_prefix(read.table.id, catalog::table::ROWS_INDEX);
    let parts = locate(vec![Span::point(first)], ctx).await.unwrap_or_default();
    parts.iter().all(|part| part.range.nodes.contains(&ctx.host.node()))
}

/// Without `excluded`, the coordinator is the only worker.
pub(super) async fn assign(
    layout: &Layout,
    excluded: Option<&BTreeSet<NodeId>>,
    ctx: &ExecContext,
) -> SqlResult<Assignment> {
    let mut all = Assignment::default();
    for (number, read) in layout.reads().filter(|(_, read)| read.division != Division::Whole) {
        let is_large = is_forced(ctx) || layout.nodes[number].estimate.total >= CUT_COST_MIN;
        let is_aligned = read.division == Division::Aligned;
        // The statement may have written since it was placed. Aligning would take those rows from the coordinator.
        let excluded = excluded.filter(|_| !(is_aligned && has_own_rows_in(read, ctx)));
        let mut pieces = divide(read, is_large, excluded, ctx).await?;
        if is_aligned {
            let (moved, owners) = align(pieces, ctx.code(&read.table)?.row_keys.keys())?;
            for (_, node) in &owners.0 {
                all.shares.entry(*node).or_default();
            }
            all.owners.insert(number, owners);
            pieces = moved;
        }
        for (node, piece) in pieces {
            all.shares.entry(node).or_default().entry(number).or_default().push(piece);
        }
    }
    if all.shares.is_empty() {
        all.shares.insert(ctx.host.node(), Shares::new());
    }
    Ok(all)
}

/// The ascending pieces of a read, each with its worker.
async fn divide(
    read: &Read,
    is_large: bool,
    excluded: Option<&BTreeSet<NodeId>>,
    ctx: &ExecContext,
) -> SqlResult<Vec<(NodeId, Span)>> {
    let (spans, here) = (spans_of(read, ctx)?, ctx.host.node());
    let parts = match excluded {
        Some(_) => locate(spans.clone(), ctx).await,
        None => None,
    };
    let (Some(parts), Some(excluded)) = (parts, excluded) else {
        return Ok(spans.into_iter().map(|span| (here, span)).collect());
    };
    let mut all = Vec::new();
    for (at, part) in parts.iter().enumerate() {
        let mut nodes = part.range.nodes.clone();
        nodes.retain(|node| !excluded.contains(node));
        if nodes.is_empty() {
            nodes.push(here);
        }
        let is_written = part.spans.iter().any(|span| has_own_rows(span, ctx));
        let count = match is_large && (nodes.len() > 1 || is_written) {
            true => nodes.len() * PIECES_MIN.div_ceil(parts.len()),
            false => 1,
        };
        let pieces = cut(part, count, [at > 0, at + 1 < parts.len()], ctx).await;
        // Small tables and ranges go to different nodes.
        let first = (part.range.range.0 as usize + read.table.oid as usize) % nodes.len();
        for (at, piece) in pieces.iter().enumerate() {
            let node = nodes[(first + at * nodes.len() / pieces.len()) % nodes.len()];
            all.push((if has_own_rows(piece, ctx) { here } else { node }, piece.clone()));
        }
    }
    Ok(all)
}

pub(super) fn has_own_rows_in(read: &Read, ctx: &ExecContext) -> bool {
    has_own_rows(&Span::prefix(Key::table_prefix(read.table.id)), ctx)
}

/// Whether the statement may see other rows there than the committed ones.
fn has_own_rows(span: &Span, ctx: &ExecContext) -> bool {
    ctx.txn.may_have_written(span) || ctx.displaced_in(span, ctx.read_at).is_some()
}

fn spans_of(read: &Read, ctx: &ExecContext) -> SqlResult<Vec<Span>> {
    Ok(Cursor::open(&read.access, &ctx.code(&read.table)?, ctx, ctx.read_at)?.take_spans())
}

/// `spans` ascend.
async fn locate(spans: Vec<Span>, ctx: &ExecContext) -> Option<Vec<Part>> {
    let ((store, snapshot), here) = (shared_snapshot(ctx)?, ctx.host.node());
    // A causal or eventual read must not depend on other nodes if this one can serve it.
    let stays_here = snapshot.level != ConsistencyLevel::Strong && !is_forced(ctx);
    let mut parts = Vec::<Part>::new();
    for mut rest in spans {
        loop {
            if !parts.last().is_some_and(|part| part.range.span.contains(&rest.start)) {
                let mut range =
                    timeout(LOOKUP_TIMEOUT, store.locate(&rest.start)).await.ok()?.ok()?;
                if stays_here && range.nodes.contains(&here) {
                    range.nodes = vec![here];
                }
                parts.push(Part { range, spans: Vec::new() });
            }
            let part = parts.last_mut()?;
            let within = rest.intersect(&part.range.span)?;
            let next = (within.end != rest.end).then(|| within.end.clone());
            part.spans.push(within);
            let Some(next) = next else { break };
            rest.start = next;
        }
    }
    Some(parts)
}

/// About `count` adjacent pieces. `has_neighbors`: the scan goes on before the range, and after it. Its boundaries are then keys of
/// the same index, and stand for its first and last row.
async fn cut(part: &Part, count: usize, has_neighbors: [bool; 2], ctx: &ExecContext) -> Vec<Span> {
    let (count, mut pieces) = (count.div_ceil(part.spans.len()), Vec::new());
    for span in &part.spans {
        let mut cuts = Vec::new();
        if count > 1 {
            let [low, high] =
                [(&span.start, &part.range.span.start), (&span.end, &part.range.span.end)];
            let first =
                edge(span, (has_neighbors[0] && low.0 == low.1).then_some(low.0), false, ctx);
            let last =
                edge(span, (has_neighbors[1] && high.0 == high.1).then_some(high.0), true, ctx);
            if let (Some(first), Some(last)) = futures::join!(first, last) {
                cuts = between(first.as_ref(), last.as_ref(), count);
            }
        }
        pieces.extend(cut_at(span, &cuts));
    }
    pieces
}

/// The first key of `span`, or its last one, unless that is `known`.
async fn edge(span: &Span, known: Option<&Key>, reverse: bool, ctx: &ExecContext) -> Option<Key> {
    if known.is_some() {
        return known.cloned();
    }
    let read_at = ReadAt::Untracked;
    let options = ScanOptions { read_at, reverse, rows_max: 1, ..ScanOptions::default() };
    let mut page = timeout(LOOKUP_TIMEOUT, ctx.txn.scan(span, options)).await.ok()?.ok()?;
    page.rows.pop().map(|(key, _)| key)
}
