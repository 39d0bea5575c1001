//! An expression that is ready to run on batches.

use super::compile::Kernel;
use super::evaluate::Evaluator;
use crate::arrays::{ColumnBuilder, read as read_value};
use arrow::array::{ArrayRef, AsArray, BooleanArray};
use arrow::compute::concat;
use arrow::error::ArrowError;
use datum::{Datum, SqlType};
use expr::{EvalContext, Expr};
use parking_lot::Mutex;
use sql_base::memory::Computed;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::atomic::{AtomicUsize, Ordering};

/// Larger expressions run row by row: compiling takes time with the square of their depth.
const NODES_MAX: usize = 256;

/// Kernels are not tried any more after they have given up on so many batches in a row.
const FAILURES_MAX: usize = 8;

/// Larger batches, such as all rows of a hash table, are evaluated in slices.
const SLICE_ROWS: usize = 16_384;

/// The work of a kernel for one row, in the units of `EvalContext::charge`.
const ROW_UNITS: usize = 4;

pub struct Program {
    kernel: Option<Kernel>,
    by_rows: ByRows,
    failures: AtomicUsize,
    /// Counts its latest result, which the caller may still hold.
    output: Mutex<Computed>,
}

/// An expression that is evaluated row by row.
pub(super) struct ByRows {
    /// Over `columns`.
    expr: Expr,
    /// The columns that it reads: their positions in a batch, and their types.
    columns: Vec<(usize, SqlType)>,
}

impl Program {
    /// The columns of `expr` are positions in the batches.
    pub fn new(expr: &Expr, eval: &EvalContext<'_>) -> Self {
        let is_compiled = expr.size() <= NODES_MAX && !expr.is_volatile() && !expr.calls_routine();
        let kernel = is_compiled.then(|| Kernel::of(expr, eval));
        let kernel = kernel.filter(|kernel| !matches!(kernel, Kernel::Rows(_)));
        Self { kernel, by_rows: ByRows::new(expr), failures: 0.into(), output: Mutex::default() }
    }

    pub fn sql_type(&self) -> &SqlType {
        self.by_rows.expr.sql_type()
    }

    /// # Errors
    /// That of the first row for which the expression fails. 53200 if the results do not fit.
    pub fn values(
        &self,
        columns: &[ArrayRef],
        rows: usize,
        eval: &EvalContext<'_>,
    ) -> SqlResult<ArrayRef> {
        if rows > SLICE_ROWS {
            return self.values_in_slices(columns, rows, eval);
        }
        eval.charge(ROW_UNITS * rows + expr::work::STEP)?;
        if let Some(kernel) = &self.kernel
            && self.failures.load(Ordering::Relaxed) < FAILURES_MAX
        {
            let mut evaluator = Evaluator { columns, rows, eval, computed: Computed::default() };
            if let Some(array) = evaluator.whole(kernel, self.sql_type()) {
                self.failures.store(0, Ordering::Relaxed);
                return Ok(array);
            }
            self.failures.fetch_add(1, Ordering::Relaxed);
        }
        let mut computed = Computed::default();
        *self.output.lock() = Computed::default();
        let array = self.by_rows.values(columns, (0..rows).map(Some), eval, &mut computed)?;
        *self.output.lock() = computed;
        Ok(array)
    }

    fn values_in_slices(
        &self,
        columns: &[ArrayRef],
        rows: usize,
        eval: &EvalContext<'_>,
    ) -> SqlResult<ArrayRef> {
        let (mut parts, mut computed) = (Vec::new(), Computed::default());
        for start in (0..rows).step_by(SLICE_ROWS) {
            let length = SLICE_ROWS.min(rows - start);
            let slices = Vec::from_iter(columns.iter().map(|column| column.slice(start, length)));
            let part = self.values(&slices, length, eval)?;
            computed.bytes(part.to_data().get_slice_memory_size().unwrap_or_default())?;
            parts.push(part);
        }
        *self.output.lock() = computed;
        let too_large = |error: ArrowError| {
            SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(error.to_string())
        };
        concat(&Vec::from_iter(parts.iter().map(AsRef::as_ref))).map_err(too_large)
    }

    /// The same for a condition.
    ///
    /// # Errors
    /// As [`values`](Self::values).
    pub fn holds(
        &self,
        columns: &[ArrayRef],
        rows: usize,
        eval: &EvalContext<'_>,
    ) -> SqlResult<BooleanArray> {
        Ok(self.values(columns, rows, eval)?.as_boolean().clone())
    }
}

impl ByRows {
    pub fn new(expr: &Expr) -> Self {
        let (positions, mut expr) = (expr.columns(), expr.clone());
        let mut columns = Vec::from_iter(positions.iter().map(|at| (*at, SqlType::Unknown)));
        expr.transform(&mut |part| {
            if let Expr::Column { index, ty } = part {
                *index = positions.partition_point(|at| at < index);
                columns[*index].1 = ty.ty.clone();
            }
        });
        Self { expr, columns }
    }

    pub fn columns(&self) -> &[(usize, SqlType)] {
        &self.columns
    }

    /// One value for each of `rows`, and NULL for each `None`.
    pub fn values(
        &self,
        columns: &[ArrayRef],
        rows: impl ExactSizeIterator<Item = Option<usize>>,
        eval: &EvalContext<'_>,
        computed: &mut Computed,
    ) -> SqlResult<ArrayRef> {
        let mut builder = ColumnBuilder::new(self.expr.sql_type(), rows.len());
        let mut values = vec![Datum::Null; self.columns.len()];
        for row in rows {
            let Some(row) = row else {
                builder.append(&Datum::Null)?;
                continue;
            };
            for (value, (at, ty)) in values.iter_mut().zip(&self.columns) {
                *value = read_value(&columns[*at], row, ty)?;
            }
            let result = self.expr.eval(&values, eval)?;
            let bytes = result.size_bytes();
            eval.charge(bytes)?;
            computed.bytes(bytes)?;
            builder.append(&result)?;
        }
        Ok(builder.finish())
    }
}
