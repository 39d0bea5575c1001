//! Operators that compare rows with each other: INTERSECT, EXCEPT and DISTINCT ON.

use super::keys::{self, ENTRY_BYTES, KeyMap};
use crate::execution::{ALL, Batch, Input, Operator, QueryContext};
use async_trait::async_trait;
use expr::Expr;
use sql_base::memory::Kept;
use std::sync::Arc;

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
}

impl DistinctOn {
    pub fn new(input: Input, keys: &Arc<[Expr]>) -> Self {
        Self { input, keys: keys.clone(), last: None }
    }
}

#[async_trait]
impl Operator for DistinctOn {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let Some(rows) = self.input.next(context, wanted).await? else { return Ok(None) };
        let (eval, mut out, mut key) = (context.eval.borrow(), Vec::new(), Vec::new());
        for row in rows {
            keys::of_exprs(&*self.keys, &row, &eval, &mut key)?;
            if self.last.as_ref() != Some(&key) {
                self.last = Some(key.clone());
                out.push(row);
            }
        }
        Ok(Some(out))
    }
}
