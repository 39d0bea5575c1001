//! COPY, both ways.

use super::Planned;
use super::write::Check;
use catalog::TableDescriptor;
use copy_format::CopyOptions;
use expr::Expr;
use std::sync::Arc;
use syntax::options::CopyTarget;

#[derive(Clone, Debug)]
pub struct CopyPlan {
    pub direction: CopyDirection,
    pub target: CopyTarget,
    pub options: CopyOptions,
}

#[derive(Clone, Debug)]
pub enum CopyDirection {
    From(CopyFrom),
    /// A table's rows come as the query `SELECT columns FROM table`.
    To {
        query: Box<Planned>,
    },
}

#[derive(Clone, Debug)]
pub struct CopyFrom {
    pub table: Arc<TableDescriptor>,
    /// Like `WritePlan::instead`.
    pub instead: bool,
    /// Ordinals of the columns in the file, in its order.
    pub columns: Vec<usize>,
    /// One for each of `columns` if DEFAULT or ON_ERROR ignore is given, otherwise empty.
    pub fields: Vec<CopyField>,
    /// One expression per table column over the row read (positions in `columns`): a column or the
    /// default.
    pub project: Vec<Expr>,
    /// Like `WritePlan::generated`.
    pub generated: Vec<(usize, Expr)>,
    pub checks: Vec<Check>,
    /// COPY ... FROM ... WHERE, over the table row.
    pub filter: Option<Expr>,
}

/// What the options DEFAULT and ON_ERROR need to know about a column in the file.
#[derive(Clone, Debug)]
pub struct CopyField {
    /// Replaces the DEFAULT marker. `None`: the column has no default, or COPY has no marker.
    pub default: Option<Expr>,
    /// Over a row of just the value. It fails if the value violates a domain in the column's type.
    pub domain_check: Option<Expr>,
}
