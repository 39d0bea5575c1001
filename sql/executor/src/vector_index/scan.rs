//! Gives each row of a vector index once, roughly in the order of its distance.
//!
//! ```text
//! the queue: all of it ───────────────────────────┐
//! the nearest leaves: rows with a promising code ─┼─▶ fetch the row, compute its distance ─▶ ranking ─▶ pages
//! rows without a point: after all leaves ─────────┘
//! ```
//!
//! The index only proposes keys. Whether a row exists, and how far it is, comes from the table at the statement's snapshot. The more rows
//! the reader takes, the more leaves are opened, so a filter above the scan gets as many as it needs.
//!
//! When that takes too much memory, the other rows come from the table in no order, and the sort above is told to read them all.

mod ranking;

use super::Snapshot;
use crate::execution::ExecContext;
use crate::hits::Hits;
use crate::profile::ReadCounts;
use crate::table_code::TableCode;
use catalog::{IndexDescriptor, IndexId};
use core_domain::hash::HashMap;
use core_domain::key::TABLE_KEY_HEADER;
use core_domain::{IsolationLevel, Key, ReadAt, ScanOptions, Span};
use datum::Datum;
use expr::{EvalContext, Expr};
use plan::access::nearest::NearestScan;
use ranking::{Rank, Ranking};
use settings::Effective;
use sql_base::memory::{self, Kept};
use sql_error::SqlResult;
use std::sync::atomic::Ordering::Relaxed;
use vector_tree::{Damaged, Position, Search, records};

/// The default of `hnsw.ef_search`. The next three figures hold for it.
const DEFAULT_EFFORT: f64 = 40.0;
/// The leaves that are opened at first, for up to `FIRST_ROWS` rows.
const LEAVES: f64 = 16.0;
/// A row is fetched unless its code puts it more standard errors than this behind the rows that are wanted.
const MARGIN: f64 = 2.0;
/// Where codes give no bounds, so many rows are ranked beyond twice those that are wanted.
const LOOKAHEAD: f64 = 150.0;
const FIRST_ROWS: usize = 50;
/// The open leaves are multiplied by so much for as long as that finds nearer rows, and at most so often. A query between clusters
/// needs many times the leaves of one within a cluster.
const GROWTH: usize = 3;
const GROWTHS_MAX: u32 = 3;
/// One more leaf is opened for so many further rows.
const ROWS_PER_LEAF: f64 = 64.0;
/// So many of the queue's nearest rows are ranked at first. If they are used up, the queue is read again.
const QUEUE_ROWS: usize = 2048;
/// That of the highest `hnsw.ef_search`.
const EFFORT_MAX: f64 = 25.0;
const PROPOSED_ROWS_MAX: usize = 1024;
/// What a known row takes in memory beside its key.
const ROW_BYTES: usize = 200;
/// A scan keeps its order within so much memory, and this share of the node's memory for queries.
const BYTES_MAX: usize = 64 << 20;
const MEMORY_SHARE: usize = 8;

pub struct Scan {
    pub index: IndexId,
    target: Target,
    /// `None` before the first page.
    search: Option<Search>,
    /// As a multiple of the default. Infinite for an exact search.
    effort: f64,
    /// The rows that have been fetched and not given.
    ranking: Ranking,
    /// The rows that have been ranked or proposed, and whether the tree has proposed them.
    known: HashMap<Key, bool>,
    known_bytes: usize,
    /// Since leaves were last opened.
    proposed: usize,
    given: usize,
    /// If the queue has more rows: none of them ranks before this.
    queue_rest: Option<Rank>,
    /// What is left of the rows without a point.
    unranked: Option<Span>,
    /// What is left of the table, once the order is given up. `known` then has the rows that were given in order.
    unordered: Option<Span>,
    is_at_end: bool,
    kept: Kept,
}

struct Target {
    query: Datum,
    distance: Expr,
    /// False if the distance of every vector is NULL or NaN.
    has_point: bool,
    radius: Option<Rank>,
}

/// Whether the statement may search vector indexes. They lack the rows that its transaction has displaced.
pub(crate) fn is_searchable(ctx: &ExecContext) -> bool {
    ctx.displaced_in(&Span::all(), ReadAt::Snapshot).is_none()
        && (!is_serializable(ctx) || ctx.txn.committed().is_some())
}

impl Scan {
    pub fn new(plan: &NearestScan, eval: &EvalContext<'_>) -> SqlResult<Self> {
        let target = Target {
            query: plan.query.eval(&[], eval)?,
            distance: plan.distance.clone(),
            has_point: true,
            radius: radius(plan, eval),
        };
        Ok(Self {
            index: plan.index,
            target,
            search: None,
            effort: 1.0,
            ranking: Ranking::default(),
            known: HashMap::default(),
            known_bytes: 0,
            proposed: 0,
            given: 0,
            queue_rest: None,
            unranked: None,
            unordered: None,
            is_at_end: false,
            kept: Kept::new(),
        })
    }

    pub fn is_at_end(&self) -> bool {
        self.is_at_end
    }

    /// Up to `count` more rows, which is not zero.
    pub async fn next(
        &mut self,
        count: usize,
        code: &TableCode,
        read_at: ReadAt,
        ctx: &ExecContext,
    ) -> SqlResult<(Hits, ReadCounts)> {
        let mut snapshot = Snapshot::of_statement(code, self.index, read_at, ctx)?;
        snapshot.index_at = track_table(code, read_at, ctx);
        self.effort = effort(&snapshot.index.index, &ctx.host.effective());
        let is_too_large = self.kept.counted() > BYTES_MAX.min(memory::budget() / MEMORY_SHARE);
        if self.unordered.is_none() && (is_too_large || self.effort.is_infinite()) {
            ctx.unordered_scans.fetch_add(1, Relaxed);
            for ((_, key), _) in std::mem::take(&mut self.ranking).into_rows() {
                self.known.remove(&key);
            }
            (self.search, self.unordered) = (None, Some(code.row_keys.span()));
        }
        let hits = match self.unordered.take() {
            Some(span) => self.next_unordered(&span, count, &snapshot).await?,
            None => self.next_nearest(count, &snapshot).await?,
        };
        Ok((hits, snapshot.counts.into_inner()))
    }

    async fn next_nearest(&mut self, count: usize, snapshot: &Snapshot<'_>) -> SqlResult<Hits> {
        let mut search = match self.search.take() {
            Some(search) => search,
            None => self.open(snapshot).await?,
        };
        // Whatever their LIMIT and OFFSET, searches within `hnsw.ef_search` rank the same rows, so their pages do not overlap.
        let ranked =
            count.max(((DEFAULT_EFFORT * self.effort).round() as usize).saturating_sub(self.given));
        let (further, leaves_before) =
            ((self.given + ranked).saturating_sub(FIRST_ROWS) as f64, search.leaves());
        let leaves = LEAVES * self.effort * (1.0 + further / FIRST_ROWS as f64).powf(0.25)
            + further / ROWS_PER_LEAF;
        let mut last = None;
        for round in 0..=GROWTHS_MAX {
            self.proposed = 0;
            search.widen(leaves.ceil() as usize * GROWTH.pow(round), snapshot).await?;
            self.rank_enough(ranked, &mut search, snapshot).await?;
            if search.is_complete() || last.replace(self.ranking.nth(ranked - 1)) == last {
                break;
            }
        }
        snapshot.counts.lock().partitions += (search.leaves() - leaves_before) as u64;
        self.search = Some(search);

        let rows = self.ranking.take(count, self.target.radius);
        self.given += rows.len();
        self.is_at_end = rows.len() < count;
        let dropped = Vec::from_iter(
            rows.iter().filter(|(_, stored)| stored.is_none()).map(|(key, _)| key.clone()),
        );
        let mut fetched = snapshot.get(&dropped, snapshot.read_at).await?.into_iter();
        Ok(Hits::of_rows(
            rows.into_iter()
                .filter_map(|(key, stored)| Some((key, stored.or_else(|| fetched.next()?)?))),
        ))
    }

    /// The filter above the scan implies the predicate of a partial index.
    async fn next_unordered(
        &mut self,
        span: &Span,
        count: usize,
        snapshot: &Snapshot<'_>,
    ) -> SqlResult<Hits> {
        let options =
            ScanOptions { read_at: snapshot.read_at, rows_max: count, ..ScanOptions::default() };
        let page = snapshot.txn.scan(span, options).await?;
        *snapshot.counts.lock() +=
            ReadCounts { keys: page.rows.len() as u64, requests: 1, ..ReadCounts::default() };
        (self.is_at_end, self.unordered) = (page.rest.is_none(), page.rest);
        Ok(Hits::of_rows(page.rows.into_iter().filter(|(key, _)| !self.known.contains_key(key))))
    }

    async fn open(&mut self, snapshot: &Snapshot<'_>) -> SqlResult<Search> {
        let vector = snapshot.vector;
        let point = match vector.position(&self.target.query) {
            Position::At(point) => point,
            Position::Undefined | Position::Null => {
                (self.target.has_point, self.target.radius) = (false, None);
                vector.space.point(&[], None, 1.0)
            }
        };
        self.unranked = Some(Span::prefix(vector.key(&[records::UNRANKED])));
        self.rank_queue(snapshot).await?;
        let margin = (MARGIN + self.effort.log2() / 2.0).max(0.0);
        Ok(Search::new(snapshot.tree().await?, point, vector.measure(), margin as f32))
    }

    /// Fetches rows until no other is likely to be among the next `count`.
    async fn rank_enough(
        &mut self,
        count: usize,
        search: &mut Search,
        snapshot: &Snapshot<'_>,
    ) -> SqlResult<()> {
        let mut batch = (2 * count).max(16);
        loop {
            self.kept.resize(search.bytes() + self.known_bytes + self.ranking.stored_bytes())?;
            let last = self.ranking.nth(count - 1);
            let limit = self.limit(last, count, snapshot);
            let proposed = snapshot.row_keys(search.propose(limit, batch));
            if !proposed.is_empty() {
                self.rank_proposed(proposed, snapshot).await?;
                batch = (batch + batch / 2).min(PROPOSED_ROWS_MAX);
            } else if self.queue_rest.is_some_and(|rest| rest < last) {
                self.rank_queue(snapshot).await?;
            } else if last.distance().is_some() {
                return Ok(());
            } else if !search.is_complete() {
                search.widen(2 * search.leaves() + 1, snapshot).await?;
            } else {
                return self.rank_unranked(count, snapshot).await;
            }
        }
    }

    /// Up to which lower bound rows are fetched, if the last of the next `count` has this rank so far.
    fn limit(&self, last: Rank, count: usize, snapshot: &Snapshot<'_>) -> f32 {
        let Some(distance) = last.distance() else {
            return f32::INFINITY;
        };
        snapshot.vector.measured(distance).unwrap_or_else(|| {
            let enough = (LOOKAHEAD * self.effort) as usize + 2 * count;
            if self.proposed < enough { f32::INFINITY } else { f32::NEG_INFINITY }
        })
    }

    async fn rank_proposed(
        &mut self,
        proposed: Vec<Key>,
        snapshot: &Snapshot<'_>,
    ) -> SqlResult<()> {
        self.proposed += proposed.len();
        let mut rows = Vec::with_capacity(proposed.len());
        for key in proposed {
            match self.know(&key, true) {
                None => rows.push(key),
                Some(false) => {}
                Some(true) => return Err(Damaged.into()),
            }
        }
        self.target.rank(&rows, &mut self.ranking, snapshot).await
    }

    /// Ranks the nearest of the queue's rows that are not known yet.
    async fn rank_queue(&mut self, snapshot: &Snapshot<'_>) -> SqlResult<()> {
        let (mut queue, mut nearest) = (snapshot.queue().await?, Ranking::default());
        let rows_max = QUEUE_ROWS + 4 * self.given;
        self.queue_rest = None;
        loop {
            let entries = queue.next(PROPOSED_ROWS_MAX).await?;
            if entries.is_empty() {
                break;
            }
            snapshot.shared.vector_backlog.note(snapshot.index.index.oid);
            snapshot.counts.lock().queued += entries.len() as u64;
            let mut rows = snapshot
                .row_keys(entries.iter().filter_map(|entry| snapshot.vector.queue.row_of(entry)));
            rows.retain(|key| !self.known.contains_key(key));
            self.target.rank(&rows, &mut nearest, snapshot).await?;
            self.queue_rest = nearest.truncate(rows_max).or(self.queue_rest);
        }
        for ((rank, key), stored) in nearest.into_rows() {
            self.know(&key, false);
            self.ranking.add(rank, key, stored);
        }
        Ok(())
    }

    /// Ranks `count` more of the rows without a point, or all that are left.
    async fn rank_unranked(&mut self, count: usize, snapshot: &Snapshot<'_>) -> SqlResult<()> {
        let enough = self.ranking.len() + count;
        while let Some(span) = self.unranked.take_if(|_| self.ranking.len() < enough) {
            let options = ScanOptions {
                read_at: snapshot.index_at,
                rows_max: count,
                ..ScanOptions::default()
            };
            let (page, mut rows) = (snapshot.txn.scan(&span, options).await?, Vec::new());
            for (key, value) in &page.rows {
                rows.extend(records::rows_in(&key.as_slice()[TABLE_KEY_HEADER..], value)?);
            }
            let keys = snapshot.row_keys(rows.iter().map(Vec::as_slice));
            self.rank_proposed(keys, snapshot).await?;
            self.unranked = page.rest;
        }
        Ok(())
    }

    /// Returns what was known of the row.
    fn know(&mut self, key: &Key, is_proposed: bool) -> Option<bool> {
        self.known_bytes += ROW_BYTES + key.len();
        self.known.insert(key.clone(), is_proposed)
    }
}

impl Target {
    async fn rank(
        &self,
        rows: &[Key],
        ranking: &mut Ranking,
        snapshot: &Snapshot<'_>,
    ) -> SqlResult<()> {
        let (eval, mut operands) = (snapshot.eval(), [Datum::Null, self.query.clone()]);
        let add = |at: usize, stored, value: Datum| {
            let is_tied = !self.has_point && !value.is_null();
            operands[0] = value;
            let rank = match self.distance.eval(&operands, &eval)? {
                _ if is_tied => Rank::of(0.0),
                Datum::Float8(distance) => Rank::of(distance),
                _ => Rank::NULL,
            };
            ranking.add(rank, rows[at].clone(), Some(stored));
            Ok(())
        };
        snapshot.visit(rows, add).await
    }
}

/// The filter reports an error in these expressions, if it comes to evaluate them.
fn radius(plan: &NearestScan, eval: &EvalContext<'_>) -> Option<Rank> {
    let number = |expr: &Expr| match expr.eval(&[], eval) {
        Ok(Datum::Float8(number)) => Some(number),
        _ => None,
    };
    let radius = plan.radius.as_ref()?;
    let value = number(&radius.value)?;
    let Some(minuend) = &radius.minuend else { return Some(Rank::of(value)) };
    // The filter rounds differently.
    number(minuend).map(|minuend| {
        Rank::of(minuend - value + 4.0 * f64::EPSILON * (minuend.abs() + value.abs()))
    })
}

fn effort(index: &IndexDescriptor, settings: &Effective) -> f64 {
    match index.vector_option("lists") {
        None => f64::from(settings.hnsw_ef_search) / DEFAULT_EFFORT,
        // In pgvector, such a search reads all rows.
        Some(lists) if i64::from(settings.ivfflat_probes) >= lists => f64::INFINITY,
        Some(_) => f64::from(settings.ivfflat_probes).sqrt().min(EFFORT_MAX),
    }
}

/// Under SERIALIZABLE, records a read of all rows, any of which could become the nearest. Returns how to read the index without a
/// record, so that the commit does not fail for the background transactions.
fn track_table(code: &TableCode, read_at: ReadAt, ctx: &ExecContext) -> ReadAt {
    let Some(store) = ctx.txn.committed().filter(|_| is_serializable(ctx)) else { return read_at };
    store.note_shared_reads(vec![code.row_keys.span()], &[]);
    ReadAt::Untracked
}

fn is_serializable(ctx: &ExecContext) -> bool {
    ctx.txn.options().isolation == IsolationLevel::Serializable
}
