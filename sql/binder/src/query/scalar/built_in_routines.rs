//! Calls of the built-in functions that run statements, look up types or use large objects. They are bound as calls of routines, with the
//! function's own OID, so that the statement lends them its session.

use crate::state::Binder;
use datum::{ColumnType, SqlType};
use expr::{BoundFunction, BoundRoutine, RoutineForm};
use std::sync::Arc;

/// Leaves any other function as it is.
pub(super) fn bind_built_in_routine(binder: &mut Binder<'_>, function: &mut Arc<BoundFunction>) {
    let def = function.def;
    let (form, columns) = match def.name {
        "pg_input_is_valid" | "pg_basetype" | "to_regtypemod" => (RoutineForm::Scalar, Vec::new()),
        "ts_rewrite" if function.arg_types.len() == 2 => (RoutineForm::Scalar, Vec::new()),
        "pg_input_error_info" => {
            let names = ["message", "detail", "hint", "sql_error_code"];
            let column = |name: &str| (Arc::<str>::from(name), ColumnType::plain(SqlType::Text));
            (RoutineForm::Scalar, Vec::from(names.map(column)))
        }
        "connectby" | "crosstab" | "crosstab2" | "crosstab3" | "crosstab4" | "ts_stat" => {
            (RoutineForm::Set, function.columns.clone())
        }
        "lo_close" | "lo_creat" | "lo_create" | "lo_from_bytea" | "lo_get" | "lo_lseek"
        | "lo_lseek64" | "lo_open" | "lo_put" | "lo_tell" | "lo_tell64" | "lo_truncate"
        | "lo_truncate64" | "lo_unlink" | "loread" | "lowrite" => {
            binder.found.acts_until_end = true;
            (RoutineForm::Scalar, Vec::new())
        }
        _ => return,
    };
    binder.found.calls_routines = true;
    let types = function.arg_types.clone();
    let routine = BoundRoutine {
        oid: def.oid,
        name: def.name.into(),
        parameters: types.clone(),
        result: function.ty.clone(),
        columns,
        collation: None,
        form,
    };
    *function = Arc::new(routine.into_function(types, def.volatility, def.strict));
}
