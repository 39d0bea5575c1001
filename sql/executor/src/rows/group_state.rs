//! One aggregate call over one group. The accumulators of `expr` know neither DISTINCT nor ORDER BY: with these the
//! group's rows are kept, then made distinct and sorted before they are fed.

use datum::{Datum, SqlType};
use expr::{BoundFunction, EvalContext};
use plan::AggregateCall;
use std::cmp::Ordering;
use std::sync::Arc;

/// Rows that DISTINCT keeps before it first removes duplicates; from then on whenever they have doubled.
const DEDUPLICATE_ROWS_MIN: usize = 1024;

/// How one aggregate call collects its input.
pub struct CallShape {
    pub function: Arc<BoundFunction>,
    pub result: SqlType,
    /// Types of the arguments proper, which come first among the columns.
    pub arguments: Vec<SqlType>,
    pub distinct: bool,
    /// Sort keys, whose columns follow the arguments: type, descending, nulls first.
    pub order: Vec<(SqlType, bool, bool)>,
}

impl CallShape {
    /// Types of an input row: the arguments, then the sort keys.
    pub fn column_types(&self) -> impl Iterator<Item = &SqlType> {
        self.arguments.iter().chain(self.order.iter().map(|key| &key.0))
    }

    fn keeps_rows(&self) -> bool {
        self.distinct || !self.order.is_empty()
    }

    fn compare(&self, a: &[Datum], b: &[Datum]) -> Ordering {
        let keys = self.arguments.len()..;
        let ordered = self.order.iter().zip(a[keys.clone()].iter().zip(&b[keys])).map(
            |((ty, descending, nulls_first), (a, b))| match (a.is_null(), b.is_null()) {
                (true, true) => Ordering::Equal,
                (true, false) if *nulls_first => Ordering::Less,
                (true, false) => Ordering::Greater,
                (false, true) if *nulls_first => Ordering::Greater,
                (false, true) => Ordering::Less,
                (false, false) => {
                    let order = datum::compare_as(ty, a, b);
                    if *descending { order.reverse() } else { order }
                }
            },
        );
        ordered.fold(Ordering::Equal, Ordering::then)
    }
}

/// One group of one call.
pub struct GroupState {
    shape: Arc<CallShape>,
    inner: Box<dyn expr::Accumulator>,
    rows: Vec<Box<[Datum]>>,
    /// What the values of `rows` take.
    row_bytes: usize,
    /// How many rows were left when duplicates were last removed.
    distinct_rows: usize,
}

impl GroupState {
    /// # Errors
    /// The function is no aggregate.
    pub fn new(shape: &Arc<CallShape>) -> expr::Result<Self> {
        let inner = shape.function.accumulator()?;
        Ok(Self { shape: shape.clone(), inner, rows: Vec::new(), row_bytes: 0, distinct_rows: 0 })
    }

    /// One input row: the arguments, then the sort keys.
    pub fn update(&mut self, row: &[Datum], context: &EvalContext<'_>) -> expr::Result<()> {
        if !self.shape.keeps_rows() {
            return self.inner.add_row(row, context);
        }
        context.charge_for(row)?;
        self.row_bytes += bytes_of(row);
        self.rows.push(row.into());
        if self.shape.distinct
            && self.rows.len() >= DEDUPLICATE_ROWS_MIN.max(2 * self.distinct_rows)
        {
            self.deduplicate(context)?;
        }
        Ok(())
    }

    /// PostgreSQL sorts to find duplicates; what comes out is in that order.
    fn deduplicate(&mut self, context: &EvalContext<'_>) -> expr::Result<()> {
        let types = &self.shape.arguments;
        context.sort(&mut self.rows, |a, b| by_arguments(types, a, b))?;
        self.rows.dedup_by(|a, b| by_arguments(types, a, b).is_eq());
        self.distinct_rows = self.rows.len();
        self.row_bytes = self.rows.iter().map(|row| bytes_of(row)).sum();
        Ok(())
    }

    pub fn finish(&mut self, context: &EvalContext<'_>) -> expr::Result<Datum> {
        if self.shape.distinct {
            self.deduplicate(context)?;
        }
        if !self.shape.order.is_empty() {
            context.sort(&mut self.rows, |a, b| self.shape.compare(a, b))?;
        }
        self.row_bytes = 0;
        for row in std::mem::take(&mut self.rows) {
            self.inner.add_row(&row[..self.shape.arguments.len()], context)?;
        }
        self.inner.result(context)
    }

    /// What has been fed, as values for [`merge`](Self::merge).
    #[inline]
    pub fn into_state(self) -> Vec<Datum> {
        match self.shape.keeps_rows() {
            true => self.rows.into_iter().flatten().collect(),
            false => self.inner.into_state(),
        }
    }

    /// Adds the rows behind another state of the same call, as if they came after its own.
    #[inline]
    pub fn merge(&mut self, state: Vec<Datum>, context: &EvalContext<'_>) -> expr::Result<()> {
        if !self.shape.keeps_rows() {
            return self.inner.merge(state);
        }
        let width = self.shape.column_types().count();
        state.chunks(width).try_for_each(|row| self.update(row, context))
    }

    /// Its heap memory, in constant time.
    #[inline]
    pub fn size_bytes(&self) -> usize {
        self.inner.size_bytes() + self.rows.capacity() * size_of::<Box<[Datum]>>() + self.row_bytes
    }
}

fn bytes_of(row: &[Datum]) -> usize {
    row.iter().map(Datum::size_bytes).sum()
}

fn by_arguments(types: &[SqlType], a: &[Datum], b: &[Datum]) -> Ordering {
    types
        .iter()
        .zip(a.iter().zip(b))
        .map(|(ty, (a, b))| match (a.is_null(), b.is_null()) {
            (false, false) => datum::compare_as(ty, a, b),
            (a, b) => a.cmp(&b),
        })
        .fold(Ordering::Equal, Ordering::then)
}

/// How a call collects its rows.
pub fn shape_of(call: &AggregateCall) -> Arc<CallShape> {
    Arc::new(CallShape {
        function: call.function.clone(),
        result: call.ty.ty.clone(),
        arguments: call.args.iter().map(|arg| arg.sql_type().clone()).collect(),
        distinct: call.distinct,
        order: call
            .order
            .iter()
            .map(|key| (key.expr.sql_type().clone(), key.descending, key.nulls_first))
            .collect(),
    })
}
