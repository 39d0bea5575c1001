//! COPY, both ways.

use super::{Check, Planned};
use catalog::TableDescriptor;
use expr::Expr;
use std::sync::Arc;

pub use copy_format::{CopyFormat, CopyHeader, CopyOptions};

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
    /// One expression per table column over the row read (positions in `columns`): a column or the
    /// default.
    pub project: Vec<Expr>,
    /// Like `WritePlan::generated`.
    pub generated: Vec<(usize, Expr)>,
    pub checks: Vec<Check>,
    /// COPY ... FROM ... WHERE, over the table row.
    pub filter: Option<Expr>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyTarget {
    /// STDIN or STDOUT: the client's connection.
    Client,
    File(String),
    Program(String),
}
