//! Joins through an index of the right table or of the first table of a subplan, or through a key of a system relation.
//!
//! The keys of a batch of left rows are read together, and the rows found are joined to that batch by hashing. If a batch
//! turns out to have very many partners, the join goes on one left row at a time, and streams each one's partners.

use super::join::{self, Probes, Table};
use super::partners::{Partners, first_read};
use super::read_sizes::ReadSizes;
use crate::execution::{ALL, BATCH_ROWS, Batch, Demand, Input, Operator, QueryContext};
use async_trait::async_trait;
use expr::Needs;
use plan::Access;
use plan::physical::{Join, JoinType, Op};
use sql_base::Row;
use sql_error::{SqlError, SqlResult};
use std::collections::VecDeque;
use std::sync::Arc;

/// A batch may have so many partners for each of its rows, or for each row that is wanted, and so many bytes of them.
const PARTNERS_PER_ROW_MAX: usize = 32;
const PARTNER_BYTES_MAX: usize = 8 << 20;

/// Keys or spans of one batch, where IN lists give a left row several.
const BATCH_KEYS_MAX: usize = 16 << 10;

/// A batch of left rows is at most so many times the last one.
const BATCH_GROWTH: usize = 2;

/// A semi or anti join reads row by row if it expects more partners than this for each: of those in a scan, and of those that
/// must be fetched one by one.
const SCANNED_PARTNERS_MAX: f64 = 8.0;
const FETCHED_PARTNERS_MAX: f64 = 2.0;

pub(super) struct LookupJoin {
    plan: Arc<Join>,
    left: Input,
    right: Option<Partners>,
    table: Table,
    /// Left rows whose partners are in `table`.
    probes: Probes,
    /// Left rows that are looked up one by one.
    singles: VecDeque<Row>,
    /// The one whose partners are being read, and whether it has had any.
    single: Option<(Row, bool)>,
    is_batching: bool,
    /// It reads row by row only to stop at the first partner, which does not pay if each row costs a call to another node.
    batches_if_remote: bool,
    /// Those two at the start of a run.
    first_mode: (bool, bool),
    batch_sizes: ReadSizes,
    batch_rows_max: usize,
}

impl LookupJoin {
    pub fn new(plan: &Arc<Join>) -> Self {
        let (right, read) = (Partners::of(&plan.right), first_read(&plan.right));
        let keys_per_row = read.map_or(1, |read| read.access.spans_max().max(1));
        // One partner decides a semi or anti join, and a batch would read them all.
        let partners_max = match read {
            Some(read) if fetches_rows(&read.access) => FETCHED_PARTNERS_MAX,
            _ => SCANNED_PARTNERS_MAX,
        };
        let needs_few = matches!(plan.kind, JoinType::Semi | JoinType::Anti)
            && plan.right.estimate.rows > partners_max;
        let is_system = right.is_none();
        let is_batching = is_system || (!plan.on.is_empty() && !needs_few);
        let batches_if_remote = !is_system && !plan.on.is_empty() && needs_few;
        Self {
            plan: plan.clone(),
            left: Input::open(&plan.left, Demand::All),
            right,
            table: Table::new(plan),
            probes: Probes::default(),
            singles: VecDeque::new(),
            single: None,
            is_batching,
            batches_if_remote,
            first_mode: (is_batching, batches_if_remote),
            batch_sizes: ReadSizes::default(),
            batch_rows_max: (BATCH_KEYS_MAX / keys_per_row).clamp(1, BATCH_ROWS),
        }
    }

    fn reader(right: &mut Option<Partners>) -> SqlResult<&mut Partners> {
        right.as_mut().ok_or_else(|| SqlError::internal("a lookup join's right side is no table"))
    }

    /// Reads the partners of `rows` into the table. False if they are too many.
    async fn load(
        &mut self,
        context: &QueryContext,
        rows: &[Row],
        wanted: usize,
    ) -> SqlResult<bool> {
        self.table.clear();
        let Some(reader) = &mut self.right else {
            let partners = Box::pin(super::system::rows(&self.plan.right, rows, context)).await?;
            if let Some(profile) = &context.exec.profile {
                profile.record(&self.plan.right, |actual| {
                    actual.loops += rows.len() as u64;
                    actual.rows += partners.len() as u64;
                });
            }
            return self.table.extend(partners, &context.eval.borrow()).map(|()| true);
        };
        reader.seek(context, rows)?;
        let rows_max = PARTNERS_PER_ROW_MAX * rows.len().max(wanted.min(BATCH_ROWS));
        while let Some(mut partners) = reader.next(context, rows_max).await? {
            context.values().fetch(&mut partners, || join::needs(&self.plan, false)).await?;
            self.table.extend(partners, &context.eval.borrow())?;
            if self.table.len() > rows_max || self.table.bytes() > PARTNER_BYTES_MAX {
                return Ok(false);
            }
        }
        reader.count(context, rows.len(), self.table.len());
        Ok(true)
    }

    /// The result for some more partners of a single left row.
    async fn step(&mut self, context: &QueryContext, wanted: usize) -> SqlResult<Vec<Row>> {
        let reader = Self::reader(&mut self.right)?;
        let (row, had_partner) = match self.single.take() {
            Some(single) => single,
            None => {
                let row = self.singles.pop_front().unwrap_or_default();
                reader.seek(context, std::slice::from_ref(&row))?;
                reader.count(context, 1, 0);
                (row, false)
            }
        };
        let needs_one = matches!(self.plan.kind, JoinType::Semi | JoinType::Anti);
        let mut partners = reader.next(context, if needs_one { 1 } else { wanted }).await?;
        if let Some(partners) = &mut partners {
            context.values().fetch(partners, || join::needs(&self.plan, false)).await?;
        }
        reader.count(context, 0, partners.as_ref().map_or(0, Vec::len));
        let (eval, is_last, mut out) = (context.eval.borrow(), partners.is_none(), Vec::new());
        self.table.clear();
        self.table.extend(partners.unwrap_or_default(), &eval)?;
        let mut probe = self.table.probe(row, &eval)?;
        self.table.pairs(&mut probe, &mut out, ALL, &eval)?;
        probe.has_partner |= had_partner;
        match is_last || (needs_one && probe.has_partner) {
            true => out.extend(self.table.conclude(probe)),
            false => self.single = Some((probe.row, probe.has_partner)),
        }
        Ok(out)
    }
}

fn needs_of_left(plan: &Join) -> Needs {
    let read = match &plan.right.op {
        Op::Read(read) => read,
        Op::Keyed { keys, .. } => return join::needs(plan, true).and_columns(keys.iter().copied()),
        _ => return Needs::all(),
    };
    let mut access = read.access.clone();
    join::needs(plan, true)
        .and_columns(access.exprs_mut().into_iter().flat_map(|key| key.columns()))
}

fn fetches_rows(access: &Access) -> bool {
    matches!(access, Access::Index { covering: false, .. }) && !access.is_by_row_key()
}

#[async_trait]
impl Operator for LookupJoin {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        if self.batches_if_remote && self.single.is_none() && context.has_called_other_nodes() {
            (self.batches_if_remote, self.is_batching) = (false, true);
            self.left.unread(context, std::mem::take(&mut self.singles).into());
        }
        if self.probes.is_empty() && self.single.is_none() && self.singles.is_empty() {
            let count = self.batch_sizes.next(context, wanted, BATCH_GROWTH, self.batch_rows_max);
            let needs = || needs_of_left(&self.plan);
            let Some(rows) = self.left.next_for(context, count, needs).await? else {
                return Ok(None);
            };
            self.batch_sizes.count(rows.len(), 0);
            self.is_batching = self.is_batching && self.load(context, &rows, wanted).await?;
            *if self.is_batching { &mut self.probes.waiting } else { &mut self.singles } =
                rows.into();
        }
        let mut out = match self.is_batching {
            true => self.probes.run(&mut self.table, wanted, &context.eval.borrow())?,
            false => Vec::new(),
        };
        while out.len() < wanted.min(BATCH_ROWS)
            && (self.single.is_some() || !self.singles.is_empty())
        {
            out.append(&mut self.step(context, wanted - out.len()).await?);
            if self.batches_if_remote && context.has_called_other_nodes() {
                break;
            }
        }
        self.batch_sizes.count(0, out.len());
        Ok(Some(out))
    }

    fn rewind(&mut self) -> bool {
        self.left.rewind();
        if let Some(right) = &mut self.right {
            right.rewind();
        }
        self.table.rewind();
        (self.probes, self.singles, self.single) = (Probes::default(), VecDeque::new(), None);
        (self.is_batching, self.batches_if_remote) = self.first_mode;
        self.batch_sizes = ReadSizes::default();
        true
    }
}
