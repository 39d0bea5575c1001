//! Operators that compare rows with each other: INTERSECT, EXCEPT and DISTINCT ON.

use super::keys::{self, ENTRY_BYTES, KeyMap};
use super::read_sizes::ReadSizes;
use crate::execution::{ALL, BATCH_ROWS, Batch, Input, Operator, QueryContext};
use async_trait::async_trait;
use expr::Expr;
use plan::conditions::is_leakproof;
use plan::physical::Op;
use sql_base::memory::Kept;
use std::sync::Arc;

/// Each read of DISTINCT ON takes at most so many times the rows of the last.
const READ_GROWTH: usize = 4;

/// Counts the right rows, and streams the left ones. With ALL, a row is kept min(m, n) or m - n times.
pub(super) struct SetOp {
    intersect: bool,
    all: bool,
    left: Input,
    right: Input,
    counts: KeyMap<usize>,
    kept: Kept,
}

impl SetOp {
    pub fn new(intersect: bool, all: bool, left: Input, right: Input) -> Self {
        Self { intersect, all, left, right, counts: KeyMap::default(), kept: Kept::new() }
    }
}

#[async_trait]
impl Operator for SetOp {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let node = self.left.node.clone();
        while let Some(rows) = self.right.next(context, ALL).await? {
            for row in rows {
                context.eval.borrow().charge_for(&row)?;
                let key = keys::of_row(&row, &node.fields)?;
                let bytes = ENTRY_BYTES + key.len();
                let count = self.counts.entry(key).or_default();
                *count += 1;
                self.kept.bytes(if *count == 1 { bytes } else { 0 })?;
            }
        }
        let Some(rows) = self.left.next(context, wanted).await? else { return Ok(None) };
        let mut out = Vec::new();
        for row in rows {
            context.eval.borrow().charge_for(&row)?;
            let key = keys::of_row(&row, &node.fields)?;
            let count = self.counts.get_mut(&key).filter(|count| **count > 0);
            let is_kept = count.is_some() == self.intersect;
            match count {
                Some(count) if self.all => *count -= 1,
                Some(count) if self.intersect => *count = 0,
                // EXCEPT gives a row once: from now on it counts as a right one.
                None if !self.all && !self.intersect => {
                    self.kept.bytes(ENTRY_BYTES + key.len())?;
                    self.counts.insert(key, 1);
                }
                Some(_) | None => {}
            }
            out.extend(is_kept.then_some(row));
        }
        Ok(Some(out))
    }
}

/// The first row of each run of equal keys; the input is sorted by them.
pub(super) struct DistinctOn {
    input: Input,
    keys: Arc<[Expr]>,
    last: Option<Vec<u8>>,
    sizes: ReadSizes,
}

impl DistinctOn {
    pub fn new(input: Input, keys: &Arc<[Expr]>) -> Self {
        Self { input, keys: keys.clone(), last: None, sizes: ReadSizes::default() }
    }
}

#[async_trait]
impl Operator for DistinctOn {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        // Another input may compute values, which could fail or have effects for rows that are not wanted.
        let is_harmless =
            |filter: &Expr| !filter.calls_routine() && is_leakproof(filter, &|_| true);
        let count = match &self.input.node.op {
            Op::Read(read) if read.filter.iter().all(is_harmless) => {
                self.sizes.next(context, wanted, READ_GROWTH, BATCH_ROWS).max(wanted)
            }
            _ => wanted,
        };
        let Some(rows) = self.input.next(context, count).await? else { return Ok(None) };
        let read = rows.len();
        let (eval, mut out, mut key) = (context.eval.borrow(), Vec::new(), Vec::new());
        for row in rows {
            keys::of_exprs(&*self.keys, &row, &eval, &mut key)?;
            if self.last.as_ref() != Some(&key) {
                self.last = Some(key.clone());
                out.push(row);
            }
        }
        self.sizes.count(read, out.len());
        Ok(Some(out))
    }
}
