//! Our expressions inside DataFusion's operators.

use super::keys::KeyForm;
use crate::arrays::arrow_type;
use crate::fault::from_sql;
use crate::kernels::Program;
use arrow::array::ArrayRef;
use arrow::datatypes::{DataType, Schema};
use arrow::record_batch::RecordBatch;
use datafusion_common::Result;
use datafusion_expr::ColumnarValue;
use datafusion_physical_expr::PhysicalExpr;
use expr::{Expr, OwnedContext};
use std::fmt;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

/// To DataFusion it is a volatile leaf, which equals only itself.
pub(super) struct Kernel {
    program: Program,
    form: KeyForm,
    context: OwnedContext,
}

impl Kernel {
    /// The columns of `expr` are positions in the batches.
    pub fn new(expr: &Expr, form: KeyForm, context: &OwnedContext) -> Self {
        Self { program: Program::new(expr, &context.borrow()), form, context: context.clone() }
    }

    pub fn values(&self, batch: &RecordBatch) -> Result<ArrayRef> {
        let values = self.program.values(batch.columns(), batch.num_rows(), &self.context.borrow());
        from_sql(values.and_then(|values| self.form.keys(values, self.program.sql_type())))
    }

    pub fn arrow_type(&self) -> DataType {
        self.form.arrow_type().unwrap_or_else(|| arrow_type(self.program.sql_type()))
    }
}

impl PhysicalExpr for Kernel {
    fn data_type(&self, _: &Schema) -> Result<DataType> {
        Ok(self.arrow_type())
    }

    fn nullable(&self, _: &Schema) -> Result<bool> {
        Ok(true)
    }

    fn evaluate(&self, batch: &RecordBatch) -> Result<ColumnarValue> {
        self.values(batch).map(ColumnarValue::Array)
    }

    fn children(&self) -> Vec<&Arc<dyn PhysicalExpr>> {
        Vec::new()
    }

    fn with_new_children(
        self: Arc<Self>,
        _: Vec<Arc<dyn PhysicalExpr>>,
    ) -> Result<Arc<dyn PhysicalExpr>> {
        Ok(self)
    }

    fn is_volatile_node(&self) -> bool {
        true
    }

    fn fmt_sql(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Kernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("kernel")
    }
}

impl fmt::Debug for Kernel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl PartialEq for Kernel {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for Kernel {}

impl Hash for Kernel {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::ptr::hash(self, state);
    }
}
