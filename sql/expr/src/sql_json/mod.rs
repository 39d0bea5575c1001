//! The calls behind SQL/JSON syntax: constructors, IS JSON, the query functions and JSON_TABLE.
//!
//! The binder turns the syntax into calls of the functions here, with its clauses as constant arguments:
//!
//! ```text
//! JSON_OBJECT('a' : x ABSENT ON NULL)   JSON_OBJECT(true, false, 'a', x)
//! ```
//!
//! These functions are not in the registry, so SQL cannot call them by name. Each call has the result type that
//! RETURNING asks for. <https://www.postgresql.org/docs/18/functions-json.html>

pub mod path_call;
pub mod table_call;
mod time_zone;

pub use path_call::{Behavior, PathCall, PathFunction, PathOptions, Wrapper};
pub use table_call::table_function;

use crate::tree::{BoundFunction, Expr, FuncRef, FunctionDef, Position};
pub use datum::json_options::ItemType;
use datum::{ColumnType, SqlType};
use std::sync::{Arc, LazyLock};

/// In the order of [`DEFINITIONS`].
#[derive(Clone, Copy)]
enum Function {
    Object,
    Array,
    IsJson,
    UniqueKeys,
    Path,
    PathOutcome,
    Table,
}

static DEFINITIONS: LazyLock<Vec<FunctionDef>> = LazyLock::new(|| {
    let definitions = (crate::registry::library().sql_json)();
    debug_assert_eq!(definitions.len(), 2 * (Function::Table as usize + 1));
    definitions
});

/// For plans that arrive from another node.
pub(crate) fn definitions() -> &'static [FunctionDef] {
    &DEFINITIONS
}

/// JSON_OBJECT over keys and values in turn. `ty` is json or jsonb.
pub fn object(pairs: Vec<Expr>, skips_nulls: bool, has_unique_keys: bool, ty: SqlType) -> Expr {
    let is_stable = pairs.iter().any(|arg| !prints_alike(arg.sql_type()));
    let args = [Expr::bool(skips_nulls), Expr::bool(has_unique_keys)].into_iter().chain(pairs);
    call(Function::Object, args.collect(), ty.into(), is_stable)
}

/// JSON_ARRAY. `ty` is json or jsonb.
pub fn array(elements: Vec<Expr>, skips_nulls: bool, ty: SqlType) -> Expr {
    let is_stable = elements.iter().any(|arg| !prints_alike(arg.sql_type()));
    let args = std::iter::once(Expr::bool(skips_nulls)).chain(elements);
    call(Function::Array, args.collect(), ty.into(), is_stable)
}

/// IS JSON over text, bytea, json or jsonb.
pub fn is_json(value: Expr, item: ItemType, has_unique_keys: bool) -> Expr {
    let args = vec![value, Expr::int4(item as i32), Expr::bool(has_unique_keys)];
    call(Function::IsJson, args, SqlType::Bool.into(), false)
}

/// The json value itself, or 22030 if one of its objects has a key twice.
pub fn with_unique_keys(json: Expr) -> Expr {
    call(Function::UniqueKeys, vec![json], SqlType::Json.into(), false)
}

/// Whether all sessions turn values of this type into the same JSON, and read them from the same text.
fn prints_alike(ty: &SqlType) -> bool {
    use SqlType::*;
    matches!(
        ty.element_type().as_ref().unwrap_or(ty),
        Bool | Int2
            | Int4
            | Int8
            | Numeric
            | Float4
            | Float8
            | Text
            | Varchar
            | Bpchar
            | Citext
            | Uuid
            | Inet
            | Json
            | Jsonb
    )
}

fn bound(function: Function, args: &[Expr], ty: ColumnType, is_stable: bool) -> BoundFunction {
    BoundFunction {
        def: FuncRef(&definitions()[2 * function as usize + usize::from(is_stable)]),
        arg_types: args.iter().map(|arg| arg.ty().clone()).collect(),
        ctype: crate::Ctype::default(),
        order: None,
        ty,
        result_shape: None,
        variadic_array: false,
        gives_released_result: false,
        columns: Vec::new(),
        routine: None,
        steps: None,
        search_definitions: Vec::new(),
    }
}

fn call(function: Function, args: Vec<Expr>, ty: ColumnType, is_stable: bool) -> Expr {
    let func = Arc::new(bound(function, &args, ty, is_stable));
    Expr::Call { func, args, position: Position(None) }
}
