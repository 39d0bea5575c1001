//! The value of the system column `shanghai_commit_timestamp`.

use crate::registry::Registry;
use crate::tree::{BoundFunction, Expr, FuncRef, FunctionDef, Position};
use crate::{Ctype, Volatility};
use datum::{Datum, SqlType};
use std::sync::{Arc, LazyLock};

/// It checks no privilege. It is in no registry, so SQL cannot name it.
static FUNCTION: LazyLock<FunctionDef> = LazyLock::new(|| {
    let mut registry = Registry::default();
    let def = registry.strict("commit_timestamp(oid, tid, xid) int8", |args, call| match args {
        [Datum::Oid(table), Datum::Bytea(tid), Datum::Oid(xmin)] => {
            Ok(call.ctx.facts.transaction_info().row_commit_timestamp(*table, tid, *xmin)?.into())
        }
        _ => Ok(Datum::Null),
    });
    (def.volatility, def.reads_session) = (Volatility::Stable, true);
    def.clone()
});

impl Expr {
    /// Of the row with this `tableoid`, `ctid` and `xmin`.
    pub fn commit_timestamp(row: [Self; 3]) -> Self {
        let func = BoundFunction {
            def: FuncRef(&FUNCTION),
            arg_types: row.iter().map(|own| own.ty().clone()).collect(),
            ctype: Ctype::default(),
            order: None,
            ty: SqlType::Int8.into(),
            result_shape: None,
            routine: None,
            steps: None,
            search_definitions: Vec::new(),
            variadic_array: false,
            gives_released_result: false,
            columns: Vec::new(),
        };
        Self::Call { func: Arc::new(func), args: row.into(), position: Position(None) }
    }
}
