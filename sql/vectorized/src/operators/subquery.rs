//! Uncorrelated subqueries. One runs on the row executor when the first row needs it, and its result is added to every batch.

use super::lower::{Lowered, Lowering, Needed, Slot, reading};
use super::stage::{batch_of, partitions, schema_of, stage};
use super::widths::is_unbounded;
use crate::arrays::{ColumnBuilder, arrow_type, read};
use crate::fault::from_sql;
use arrow::array::{ArrayRef, UInt32Array, new_null_array};
use arrow::compute::take;
use arrow::record_batch::RecordBatch;
use datafusion_common::Result;
use datum::{Datum, SqlType};
use executor::execution::QueryContext;
use executor::rows::Answer;
use expr::Expr;
use futures::{StreamExt, TryStreamExt};
use plan::keys::key_column;
use plan::physical::{Apply, Node};
use sql_base::Row;
use sql_error::SqlResult;
use std::sync::Arc;
use tokio::sync::OnceCell;

/// A result of any size is not copied to every row of a batch.
pub(super) fn is_uncorrelated(node: &Node, apply: &Apply) -> bool {
    let is_small = |ty: &SqlType| *ty == SqlType::Numeric || !is_unbounded(&arrow_type(ty));
    apply.bindings.is_empty()
        && !apply.kind.is_lateral()
        && !apply.is_volatile
        && !apply.kind.test().is_some_and(Expr::is_volatile)
        && node.fields[apply.left.fields.len()..].iter().all(|field| is_small(&field.ty.ty))
}

impl Lowering {
    pub(super) fn subquery(
        &mut self,
        node: &Node,
        apply: &Arc<Apply>,
        needed: &Needed,
    ) -> Result<Lowered> {
        let width = apply.left.fields.len();
        let mut own = reading(apply.kind.test().into_iter().chain(&apply.guard));
        own.retain(|field| *field < width);
        let mut left =
            self.lower(&apply.left, &needed.range(..width).chain(&own).copied().collect())?;
        let places = |expr: Option<&Expr>| {
            let fields = reading(expr).into_iter().filter(|field| *field < width);
            fields.map(|field| Ok((field, left.slot(field)?.at))).collect::<Result<Vec<_>>>()
        };
        let subquery = Arc::new(Subquery {
            plan: apply.clone(),
            of_guard: places(apply.guard.as_ref())?,
            of_test: places(apply.kind.test())?,
            types: node.fields[width..].iter().map(|field| field.ty.ty.clone()).collect(),
            context: self.context.clone(),
            answer: OnceCell::new(),
        });
        let (input, before) = (left.plan.clone(), left.plan.schema());
        let added = (before.fields().len()..).take(subquery.types.len());
        left.slots.extend(added.map(|at| Some(Slot { at, ..Slot::default() })));
        let types = before.fields().iter().map(|field| field.data_type().clone());
        let schema = schema_of(types.chain(subquery.types.iter().map(arrow_type)));
        left.plan = stage(schema.clone(), partitions(&input), move |partition, context| {
            let (subquery, schema) = (subquery.clone(), schema.clone());
            let extended = input.execute(partition, context)?.and_then(move |batch| {
                let (subquery, schema) = (subquery.clone(), schema.clone());
                async move {
                    let added = subquery.results(&batch).await?;
                    batch_of(&schema, [batch.columns(), &added].concat(), batch.num_rows())
                }
            });
            Ok(extended.boxed())
        });
        Ok(left)
    }
}

struct Subquery {
    plan: Arc<Apply>,
    /// The left fields that these read, each with its position in a batch.
    of_guard: Vec<(usize, usize)>,
    of_test: Vec<(usize, usize)>,
    /// Of the columns that it adds.
    types: Vec<SqlType>,
    context: QueryContext,
    answer: OnceCell<Answer>,
}

impl Subquery {
    async fn results(&self, batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let (rows, mut row) = (batch.num_rows(), vec![Datum::Null; self.plan.left.fields.len()]);
        if !self.answer.initialized() && !from_sql(self.is_needed(batch, &mut row))? {
            return Ok(self.types.iter().map(|ty| new_null_array(&arrow_type(ty), rows)).collect());
        }
        let run = || Answer::run(&self.plan, Vec::new(), &self.context);
        let answer = from_sql(self.answer.get_or_try_init(run).await)?;
        if self.plan.kind.test().is_some() {
            return Ok(vec![from_sql(self.verdicts(answer, batch, &mut row))?]);
        }
        row.clear();
        from_sql(answer.extend(&self.plan, &mut row, &self.context.eval.borrow()))?;
        let repeated = |(value, ty)| {
            let mut one = ColumnBuilder::new(ty, 1);
            from_sql(one.append(value))?;
            Ok(take(&one.finish(), &UInt32Array::from_value(0, rows), None)?)
        };
        row.iter().zip(&self.types).map(repeated).collect()
    }

    fn is_needed(&self, batch: &RecordBatch, row: &mut Row) -> SqlResult<bool> {
        for at in 0..batch.num_rows() {
            if self.passes_guard(batch, at, row)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Of ANY or ALL. A row that fails the guard may get any verdict, if finding that cannot fail.
    fn verdicts(&self, answer: &Answer, batch: &RecordBatch, row: &mut Row) -> SqlResult<ArrayRef> {
        let (eval, hashed) = (self.context.eval.borrow(), &self.plan.hashed);
        let cannot_fail = !hashed.is_empty()
            && hashed.iter().all(|(left, right)| key_column(left).and(key_column(right)).is_some());
        let mut verdicts = ColumnBuilder::new(&SqlType::Bool, batch.num_rows());
        for at in 0..batch.num_rows() {
            let mut verdict = Datum::Null;
            if cannot_fail || self.passes_guard(batch, at, row)? {
                self.load(&self.of_test, batch, at, row)?;
                verdict = answer.verdict(&self.plan, row, &eval)?;
            }
            verdicts.append(&verdict)?;
        }
        Ok(verdicts.finish())
    }

    fn passes_guard(&self, batch: &RecordBatch, at: usize, row: &mut Row) -> SqlResult<bool> {
        self.load(&self.of_guard, batch, at, row)?;
        Answer::is_needed(&self.plan, row, &self.context)
    }

    fn load(
        &self,
        places: &[(usize, usize)],
        batch: &RecordBatch,
        at: usize,
        row: &mut Row,
    ) -> SqlResult<()> {
        for (field, position) in places {
            row[*field] = read(batch.column(*position), at, &self.plan.left.fields[*field].ty.ty)?;
        }
        Ok(())
    }
}
