//! The call behind JSON_TABLE, and the layout of its arguments.

use super::{Function, bound};
use crate::resolve::SetCall;
use crate::tree::Expr;
use datum::{ColumnType, SqlType};
use std::sync::Arc;

// The positions of the arguments. From `PATHS` on, each path is followed by the number of paths nested in it at any depth.
// Names and values of variables come last.
pub const DOCUMENT: usize = 0;
pub const RAISES_ERRORS: usize = 1;
pub const PATHS: usize = 2;

/// `paths` are in preorder, each with the number of its descendants. `variables` has names and values in turn.
pub fn table_function(
    document: Expr,
    paths: Vec<(Expr, usize)>,
    variables: Vec<Expr>,
    raises_errors: bool,
) -> SetCall {
    let mut args = vec![document, Expr::bool(raises_errors)];
    let mut columns: Vec<(Arc<str>, ColumnType)> = Vec::new();
    for (path, descendants) in paths {
        args.extend([path, Expr::int4(descendants as i32)]);
        columns.push(("item".into(), SqlType::Jsonb.into()));
        columns.push(("ordinality".into(), SqlType::Int4.into()));
    }
    for value in variables.iter().skip(1).step_by(2) {
        columns.push(("variable".into(), value.ty().clone()));
    }
    args.extend(variables);
    let mut function = bound(Function::Table, &args, SqlType::Record.into(), true);
    function.columns = columns;
    SetCall { bound: Arc::new(function), args }
}
