//! Single-table plans that run straight on a `KvTransaction`, with no planning at run time.
//!
//! `select abalance from accounts where aid = $1` becomes
//! `OltpPlan { access: PkGet { key: [$1] }, filter: None, project: [column 3] }`: encode the key,
//! get, decode column 3, answer.
//!
//! Only statements that leave nothing to choose, or that lock the rows of one table, take this way.

use crate::access::Access;
use crate::rel::label::Label;
use crate::rel::{Field, RowLock, SortKey};
use catalog::TableDescriptor;
use expr::Expr;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub struct OltpPlan {
    /// `None` only with `Access::Values`.
    pub table: Option<Arc<TableDescriptor>>,
    pub label: Option<Arc<Label>>,
    pub access: Access,
    /// Ordinals that filter, ties and project read: all that must be decoded. The row
    /// given to expressions has full width; other columns may be NULL in it.
    pub columns: Vec<usize>,
    /// What the access does not guarantee already.
    pub filter: Option<Expr>,
    /// The statement has an ORDER BY.
    pub is_ordered: bool,
    /// The sort that was asked for, if the access gives it only as long as no two rows have one unique value.
    pub ties: Vec<SortKey>,
    pub limit: Option<Expr>,
    pub offset: Option<Expr>,
    /// Without a sort: rows are locked in the order in which the access finds them.
    pub lock: Option<RowLock>,
    pub project: Vec<Expr>,
    pub fields: Vec<Field>,
}
