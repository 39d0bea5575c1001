//! Unions that skip the partitions which this execution cannot need, or that merge their sorted arms.

use super::keys::{compare_keys, values};
use crate::execution::{BATCH_ROWS, Batch, Demand, Input, Operator, QueryContext};
use async_trait::async_trait;
use expr::Needs;
use expr::work::STEP;
use plan::physical;
use sql_base::Row;
use sql_base::memory::{batch_bytes_max, row_bytes};
use sql_error::SqlResult;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Beyond so many copies of each key row, further arms look up all key rows.
const COPIES_PER_ROW_MAX: usize = 4;

pub(super) struct DynamicAppend {
    plan: Arc<physical::DynamicAppend>,
    demand: Demand,
    /// The arms that it has not opened, the next one last. `None` until it has chosen them.
    waiting: Option<Vec<Chosen>>,
    /// The arm that gave the last row.
    current: Option<Running>,
    /// In a merge: the next row of each other arm, the first one last.
    heads: Vec<Head>,
}

struct Chosen {
    position: usize,
    /// Those key rows of a lookup join that can have partners in it, if the others are known to have none.
    key_rows: Option<Arc<[Row]>>,
}

struct Running {
    chosen: Chosen,
    input: Input,
}

struct Head {
    arm: Running,
    keys: Row,
    row: Row,
}

impl DynamicAppend {
    pub fn new(plan: &Arc<physical::DynamicAppend>, demand: Demand) -> Self {
        Self { plan: plan.clone(), demand, waiting: None, current: None, heads: Vec::new() }
    }

    /// The arms to read, the first one last.
    fn choose(&self, context: &QueryContext) -> SqlResult<Vec<Chosen>> {
        let whole = |position| Chosen { position, key_rows: None };
        let Some(pruning) = &self.plan.pruning else {
            return Ok((0..self.plan.arms.len()).rev().map(whole).collect());
        };
        let eval = context.eval.borrow();
        let Some(key_rows) = context.key_rows.as_ref().filter(|_| pruning.key_width > 0) else {
            let mut positions = pruning.arms_for(&[], &eval);
            positions.sort_unstable();
            return Ok(positions.into_iter().rev().map(whole).collect());
        };
        let (mut by_arm, mut copies) = (BTreeMap::<usize, Option<Vec<Row>>>::new(), 0);
        for row in key_rows.iter() {
            let positions = pruning.arms_for(row, &eval);
            eval.charge(STEP * (1 + positions.len()))?;
            for position in positions {
                copies += 1;
                match by_arm.entry(position).or_insert_with(|| Some(Vec::new())) {
                    Some(rows) if copies <= COPIES_PER_ROW_MAX * key_rows.len() => {
                        rows.push(row.clone());
                    }
                    rows => *rows = None,
                }
            }
        }
        let chosen = |(position, rows): (usize, Option<Vec<Row>>)| Chosen {
            position,
            key_rows: rows.map(Arc::from),
        };
        Ok(by_arm.into_iter().rev().map(chosen).collect())
    }

    fn open_next(&mut self) -> Option<Running> {
        let chosen = self.waiting.as_mut()?.pop()?;
        Some(Running { input: Input::open(&self.plan.arms[chosen.position], self.demand), chosen })
    }

    async fn in_turn(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        while let Some(mut arm) = self.current.take().or_else(|| self.open_next()) {
            let own = arm.chosen.key_rows.clone().map(|rows| context.looking_up(rows));
            let rows = arm.input.next_for(own.as_ref().unwrap_or(context), wanted, Needs::default);
            if let Some(rows) = rows.await? {
                self.current = Some(arm);
                return Ok(Some(rows));
            }
        }
        Ok(None)
    }

    /// It asks an arm for a row only when it needs that to find its own next row.
    async fn merged(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let open_reads = context.open_reads.saturating_mul(self.plan.arms.len().max(1));
        let context = QueryContext { open_reads, ..context.clone() };
        let (mut out, mut bytes) = (Vec::new(), 0);
        while out.len() < wanted.min(BATCH_ROWS) && bytes < batch_bytes_max() {
            while let Some(arm) = self.current.take().or_else(|| self.open_next()) {
                self.advance(arm, &context).await?;
            }
            let Some(Head { arm, row, .. }) = self.heads.pop() else { break };
            self.current = Some(arm);
            bytes += row_bytes(&row);
            out.push(row);
        }
        Ok((!out.is_empty()).then_some(out))
    }

    /// Puts the next row of `arm` among the heads, if it has one. Of equal rows, that of the earlier arm comes first.
    async fn advance(&mut self, mut arm: Running, context: &QueryContext) -> SqlResult<()> {
        let order = &self.plan.merge_keys;
        let needs = || Needs::of(order.iter().map(|key| &key.expr));
        let rows = arm.input.next_for(context, 1, needs).await?;
        let Some(row) = rows.and_then(|mut rows| rows.pop()) else { return Ok(()) };
        let keys = values(order.iter().map(|key| &key.expr), &row, context)?;
        let place = self.heads.partition_point(|other| {
            let by_position = other.arm.chosen.position.cmp(&arm.chosen.position);
            compare_keys(order, &other.keys, &keys).then(by_position).is_gt()
        });
        self.heads.insert(place, Head { arm, keys, row });
        Ok(())
    }
}

#[async_trait]
impl Operator for DynamicAppend {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        if self.waiting.is_none() {
            self.waiting = Some(self.choose(context)?);
        }
        match self.plan.merge_keys.is_empty() {
            true => self.in_turn(context, wanted).await,
            false => self.merged(context, wanted).await,
        }
    }
}
