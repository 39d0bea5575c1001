//! Calls of JSON_EXISTS, JSON_VALUE and JSON_QUERY, and the layout of their arguments.
//!
//! A DEFAULT that is not a constant must run only when it is needed, so such a call becomes
//! `CASE WHEN outcome(..) = EMPTY THEN default ELSE value(..) END`.

use super::time_zone::depends_on_zone;
use super::{Function, call, prints_alike};
use crate::error::Result;
use crate::resolve::Resolver;
use crate::tree::{Comparison, Expr};
pub use datum::json_options::{Behavior, PathFunction, Wrapper};
use datum::{ColumnType, Datum, SqlType, TypeContext};
use sql_error::SqlError;

// The positions of the arguments. Names and values of variables alternate from `VARIABLES` on.
pub const DOCUMENT: usize = 0;
pub const PATH: usize = 1;
pub const OPTIONS: usize = 2;
pub const COLUMN: usize = 3;
pub const DEFAULT_ON_EMPTY: usize = 4;
pub const DEFAULT_ON_ERROR: usize = 5;
pub const VARIABLES: usize = 6;

// The results of `outcome`.
pub const FOUND: i32 = 0;
pub const EMPTY: i32 = 1;
pub const FAILED: i32 = 2;

#[derive(Clone, Copy, Debug)]
pub struct PathOptions {
    pub function: PathFunction,
    pub wrapper: Wrapper,
    pub omits_quotes: bool,
    pub on_empty: Behavior,
    pub on_error: Behavior,
}

impl PathOptions {
    /// One decimal digit for each field.
    fn encode(self) -> i32 {
        let digits = [
            self.function as i32,
            self.wrapper as i32,
            i32::from(self.omits_quotes),
            self.on_empty as i32,
            self.on_error as i32,
        ];
        digits.into_iter().fold(0, |code, digit| code * 10 + digit)
    }

    pub fn decode(code: i32) -> Option<Self> {
        use Behavior as B;
        let digit = |unit: u32| (code.unsigned_abs() / unit % 10) as usize;
        let functions = [PathFunction::Exists, PathFunction::Value, PathFunction::Query];
        let wrappers = [Wrapper::Without, Wrapper::Conditional, Wrapper::Unconditional];
        let behaviors = [
            B::Error,
            B::Null,
            B::True,
            B::False,
            B::Unknown,
            B::EmptyArray,
            B::EmptyObject,
            B::Default,
        ];
        Some(Self {
            function: *functions.get(digit(10_000))?,
            wrapper: *wrappers.get(digit(1_000))?,
            omits_quotes: digit(100) == 1,
            on_empty: *behaviors.get(digit(10))?,
            on_error: *behaviors.get(digit(1))?,
        })
    }
}

/// A call with its operands bound.
pub struct PathCall {
    /// Of type jsonb.
    pub document: Expr,
    /// Of type jsonpath.
    pub path: Expr,
    pub options: PathOptions,
    /// The column of JSON_TABLE, for messages.
    pub column: Option<String>,
    /// The values after DEFAULT for ON EMPTY and ON ERROR, of type `ty`.
    pub defaults: [Option<Expr>; 2],
    /// Names and values in turn.
    pub variables: Vec<Expr>,
    pub ty: ColumnType,
}

impl PathCall {
    /// # Errors
    /// 0A000 if volatile operands would be evaluated twice; 54001 if the statement grows too much.
    pub fn into_expr(self, resolver: &Resolver<'_>) -> Result<Expr> {
        let Self { document, path, options, column, defaults, variables, ty } = self;
        let is_stable =
            !prints_alike(&ty.ty) || may_use_session(options.function, &path, &variables);
        let column = column.map_or_else(|| Expr::null(SqlType::Text), Expr::text);
        let mut args = vec![document, path, Expr::int4(options.encode()), column];
        let mut computed = Vec::new();
        for (default, outcome) in defaults.into_iter().zip([EMPTY, FAILED]) {
            let value = default.as_ref().and_then(Expr::as_const).cloned();
            computed.extend(default.filter(|_| value.is_none()).map(|own| (outcome, own)));
            args.push(Expr::Const(value.unwrap_or(Datum::Null), ty.clone()));
        }
        args.extend(variables);
        if computed.is_empty() {
            return Ok(call(Function::Path, args, ty, is_stable));
        }
        if args.iter().any(Expr::is_volatile) {
            return Err(SqlError::not_supported(
                "a computed DEFAULT in a SQL/JSON function with volatile arguments",
            ));
        }
        let mut branches = Vec::new();
        for (wanted, default) in computed {
            let copies = args.iter().map(|arg| resolver.repeat(arg)).collect::<Result<_>>()?;
            let outcome = call(Function::PathOutcome, copies, SqlType::Int4.into(), is_stable);
            let test = resolver.compare(Comparison::Eq, outcome, Expr::int4(wanted), None)?;
            branches.push((test, default));
        }
        let otherwise = Some(Box::new(call(Function::Path, args, ty.clone(), is_stable)));
        Ok(Expr::Case { branches, otherwise, ty })
    }
}

/// Whether the session's settings may change how a call compares or prints its dates and times.
fn may_use_session(function: PathFunction, path: &Expr, variables: &[Expr]) -> bool {
    // JSON_VALUE prints them as text. In JSON, only a variable of type `timestamptz` takes the session's zone.
    let prints_text = function == PathFunction::Value;
    let is_fixed = |ty: &SqlType| {
        use SqlType::{Date, Time, Timestamp, Timetz};
        prints_alike(ty) || !prints_text && matches!(ty, Date | Time | Timetz | Timestamp)
    };
    if !variables.iter().all(|arg| is_fixed(arg.sql_type())) {
        return true;
    }
    match path.as_const() {
        Some(Datum::Null) => false,
        Some(Datum::Jsonpath(path)) if !prints_text => {
            let pairs = variables.as_chunks().0.iter();
            let named = pairs
                .filter_map(|[name, value]| Some((name.as_const()?.as_str()?, value.sql_type())));
            depends_on_zone(path, &Vec::from_iter(named))
        }
        Some(path) => {
            // Keys are printed in quotes, so these match only methods and the insides of strings.
            let text = datum::text::to_string(path, &SqlType::Jsonpath, &TypeContext::default());
            text.contains(".date") || text.contains(".time")
        }
        None => true,
    }
}
