//! The function in a call: its definition, its types at one call site, and the way into its kernel.

use super::{Comparison, Expr, IntegerOp};
use crate::accumulator::Accumulator;
use crate::context::EvalContext;
use crate::ctype::Ctype;
use crate::error::{EvalResult, Result};
use crate::window::WindowFunction;
use crate::work::weight_of;
use datum::{ColumnType, Datum, RecordShape, Since, SqlType};
use metering::{ALLOWANCE, STEP};
use serde::{Deserialize, Serialize};
use sql_error::SqlError;
use std::fmt;
use std::sync::Arc;

pub type Kernel = fn(&[Datum], &Invocation<'_>) -> EvalResult;

pub type SetKernel = fn(&[Datum], &Invocation<'_>) -> Result<Vec<Vec<Datum>>>;

/// What a kernel sees beside its arguments.
#[derive(Clone, Copy)]
pub struct Invocation<'a> {
    pub ctx: &'a EvalContext<'a>,
    pub bound: &'a BoundFunction,
}

impl Invocation<'_> {
    #[inline]
    pub fn arg_type(&self, index: usize) -> &SqlType {
        static TEXT: SqlType = SqlType::Text;
        self.bound.arg_types.get(index).map_or(&TEXT, |ty| &ty.ty)
    }

    #[inline]
    pub fn result_type(&self) -> &SqlType {
        &self.bound.ty.ty
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Volatility {
    Immutable,
    /// Constant within one statement.
    Stable,
    Volatile,
}

/// A declared argument or result type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArgPattern {
    Exact(SqlType),
    /// Any type, unrelated to the others.
    Any,
    AnyElement,
    AnyArray,
    AnyNonArray,
    AnyEnum,
    /// A range over the type of `AnyElement`.
    AnyRange,
    /// The multirange type of `AnyRange`.
    AnyMultirange,
    /// As `AnyElement`, but arguments are brought to their common type.
    AnyCompatible,
    AnyCompatibleArray,
    AnyCompatibleNonArray,
    AnyCompatibleRange,
    AnyCompatibleMultirange,
}

impl ArgPattern {
    pub fn is_polymorphic(&self) -> bool {
        !matches!(self, Self::Exact(_) | Self::Any)
    }
}

impl fmt::Display for ArgPattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Exact(ty) => f.write_str(&ty.name()),
            Self::Any => f.write_str("\"any\""),
            Self::AnyElement => f.write_str("anyelement"),
            Self::AnyArray => f.write_str("anyarray"),
            Self::AnyNonArray => f.write_str("anynonarray"),
            Self::AnyRange => f.write_str("anyrange"),
            Self::AnyMultirange => f.write_str("anymultirange"),
            Self::AnyCompatibleMultirange => f.write_str("anycompatiblemultirange"),
            Self::AnyEnum => f.write_str("anyenum"),
            Self::AnyCompatibleNonArray => f.write_str("anycompatiblenonarray"),
            Self::AnyCompatibleRange => f.write_str("anycompatiblerange"),
            Self::AnyCompatible => f.write_str("anycompatible"),
            Self::AnyCompatibleArray => f.write_str("anycompatiblearray"),
        }
    }
}

#[derive(Clone)]
pub enum FunctionKind {
    Scalar(Kernel),
    /// Yields rows; `columns` names and types them, one column named like the function if empty.
    Set {
        kernel: SetKernel,
        columns: Vec<(&'static str, ArgPattern)>,
    },
    Aggregate(AggregateDef),
    Window(WindowFunction),
}

#[derive(Clone, Copy)]
pub struct AggregateDef {
    pub new: fn(&BoundFunction) -> Box<dyn Accumulator>,
    /// WITHIN GROUP: how many leading arguments are direct; the others are the sort keys' values.
    pub ordered_set_direct: Option<usize>,
    /// The order of input rows cannot matter (min, count): ORDER BY in the call may be ignored.
    pub order_insensitive: bool,
}

/// One overload.
#[derive(Clone)]
pub struct FunctionDef {
    /// Function name, or operator symbol if `is_operator`.
    pub name: &'static str,
    pub is_operator: bool,
    /// Declared arguments; of a variadic function, the last one is that of each further argument.
    pub args: Vec<ArgPattern>,
    pub variadic: bool,
    /// Empty, or as long as `args`.
    pub arg_names: Vec<&'static str>,
    /// SQL literals for the last arguments, if they may be left out.
    pub defaults: Vec<&'static str>,
    pub returns: ArgPattern,
    /// A null argument makes a null result (no rows, for set functions) without calling the kernel.
    pub strict: bool,
    /// What plans may rely on.
    pub volatility: Volatility,
    /// `pg_proc.provolatile` in PostgreSQL, if that differs.
    pub marking: Option<Volatility>,
    /// Asks `SessionFacts` about the session or its catalog, so only an executor can call it.
    pub reads_session: bool,
    pub kind: FunctionKind,
    pub integer_op: Option<IntegerOp>,
    /// Set if evaluation may compare the two arguments in place, without calling the kernel.
    pub plain_comparison: Option<Comparison>,
    pub since: Since,
    /// The same in every release; above PostgreSQL's own.
    pub oid: u32,
}

impl FunctionDef {
    /// `None` for those of figures, which have no order: they compare sizes, within a tolerance.
    pub fn comparison(&self) -> Option<Comparison> {
        if self.is_operator
            && matches!(&self.args[..], [left, _] if !matches!(left, ArgPattern::Exact(SqlType::Figure(_))))
        {
            Comparison::from_symbol(self.name)
        } else {
            None
        }
    }

    pub fn is_aggregate(&self) -> bool {
        matches!(self.kind, FunctionKind::Aggregate(_))
    }

    pub fn is_window(&self) -> bool {
        matches!(self.kind, FunctionKind::Window(_))
    }

    pub fn returns_set(&self) -> bool {
        matches!(self.kind, FunctionKind::Set { .. })
    }

    /// `lpad(text, integer, text)`.
    pub fn signature(&self) -> String {
        let args: Vec<String> = self.args.iter().map(ToString::to_string).collect();
        format!("{}({})", self.name, args.join(", "))
    }
}

impl fmt::Debug for FunctionDef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.signature())
    }
}

/// An overload in the registry; compared by identity.
#[derive(Clone, Copy)]
pub struct FuncRef(pub &'static FunctionDef);

impl std::ops::Deref for FuncRef {
    type Target = FunctionDef;

    #[inline]
    fn deref(&self) -> &FunctionDef {
        self.0
    }
}

impl PartialEq for FuncRef {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.0, other.0)
    }
}

impl Eq for FuncRef {}

impl fmt::Debug for FuncRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An overload with the concrete types of one call.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BoundFunction {
    pub def: FuncRef,
    pub arg_types: Vec<ColumnType>,
    /// Which characters are letters, by the collation of the arguments.
    pub ctype: Ctype,
    /// For a function that orders its arguments, if their collation does not order by bytes.
    pub order: Option<datum::TextOrder>,
    pub ty: ColumnType,
    pub result_shape: Option<Arc<RecordShape>>,
    /// The call said VARIADIC: the last argument is an array to be expanded.
    pub variadic_array: bool,
    /// Its result was corrected after release 0.3, and its database still needs the old one.
    pub gives_released_result: bool,
    /// Set functions: the columns of a row.
    pub columns: Vec<(Arc<str>, ColumnType)>,
    /// For a routine of the catalog. `def` is then a stand-in.
    #[serde(with = "super::absent")]
    pub routine: Option<Arc<crate::BoundRoutine>>,
    /// Set if `routine` is an aggregate.
    #[serde(skip)]
    pub steps: Option<Arc<AggregateSteps>>,
    /// The created text search objects that its first argument may name. Index builds and feeds have no session to ask.
    #[serde(skip)]
    pub search_definitions: Vec<(u32, datum::search::Definition)>,
}

impl BoundFunction {
    /// Whether the result follows from the arguments and from how their types print them.
    pub fn prints_arguments(&self) -> bool {
        self.prints_json()
            || matches!(
                self.def.name,
                "concat"
                    | "concat_ws"
                    | "format"
                    | "quote_literal"
                    | "quote_nullable"
                    | "array_to_string"
            )
    }

    fn prints_json(&self) -> bool {
        matches!(
            self.def.name,
            "to_json"
                | "to_jsonb"
                | "row_to_json"
                | "array_to_json"
                | "json_build_array"
                | "jsonb_build_array"
                | "json_build_object"
                | "jsonb_build_object"
        )
    }

    /// A function that prints its arguments is as stable as their output, which settings and enum labels can change.
    pub fn volatility(&self) -> Volatility {
        if !self.prints_arguments() {
            return self.def.volatility;
        }
        let varies = |ty: &ColumnType| match ty.ty.element_type().as_ref().unwrap_or(&ty.ty) {
            SqlType::Timestamptz
            | SqlType::Interval
            | SqlType::Defined(_)
            | SqlType::Range(_)
            | SqlType::Multirange(_)
            | SqlType::Bytea => true,
            SqlType::Date | SqlType::Timestamp => !self.prints_json(),
            _ => false,
        };
        if self.arg_types.iter().any(varies) {
            self.def.volatility.max(Volatility::Stable)
        } else {
            self.def.volatility
        }
    }

    /// Whether PostgreSQL takes this call for immutable, although settings can change its result here.
    pub(crate) fn is_immutable_by_marking(&self) -> bool {
        // PostgreSQL inlines this operator as a cast to text.
        if self.def.name == "||" && self.def.args.contains(&ArgPattern::AnyNonArray) {
            return !self.arg_types.iter().any(|own| super::keys::has_stable_output(&own.ty));
        }
        self.def.marking == Some(Volatility::Immutable) && !self.def.reads_session
    }

    /// Evaluates a scalar function. The one entry for the row path and for DataFusion.
    #[inline]
    pub fn call(&self, args: &[Datum], ctx: &EvalContext<'_>) -> EvalResult {
        let FunctionKind::Scalar(kernel) = self.def.0.kind else {
            return Err(SqlError::internal(format!("{} is not a scalar function", self.def.name)));
        };
        if self.variadic_array {
            let Some(args) = self.expand_variadic(args)? else { return Ok(Datum::Null) };
            return Invocation { ctx, bound: self }.run(kernel, &args);
        }
        if self.def.0.strict && args.iter().any(Datum::is_null) {
            return Ok(Datum::Null);
        }
        Invocation { ctx, bound: self }.run(kernel, args)
    }

    /// The rows of a set-returning function.
    pub fn call_set(&self, args: &[Datum], ctx: &EvalContext<'_>) -> Result<Vec<Vec<Datum>>> {
        let FunctionKind::Set { kernel, .. } = &self.def.0.kind else {
            return Err(SqlError::internal(format!("{} does not return a set", self.def.name)));
        };
        if self.def.0.strict && args.iter().any(Datum::is_null) {
            return Ok(Vec::new());
        }
        if self.variadic_array {
            let Some(args) = self.expand_variadic(args)? else { return Ok(Vec::new()) };
            return Invocation { ctx, bound: self }.run(*kernel, &args);
        }
        Invocation { ctx, bound: self }.run(*kernel, args)
    }

    /// A fresh state of an aggregate.
    pub fn accumulator(&self) -> Result<Box<dyn Accumulator>> {
        match &self.def.0.kind {
            FunctionKind::Aggregate(def) => Ok((def.new)(self)),
            FunctionKind::Scalar(_) | FunctionKind::Set { .. } | FunctionKind::Window(_) => {
                Err(SqlError::internal(format!("{} is not an aggregate", self.def.name)))
            }
        }
    }

    fn expand_variadic(&self, args: &[Datum]) -> Result<Option<Vec<Datum>>> {
        let Some((last, first)) = args.split_last() else { return Ok(Some(Vec::new())) };
        if self.def.0.strict && args.iter().any(Datum::is_null) {
            return Ok(None);
        }
        match last {
            Datum::Array(array) => Ok(Some(first.iter().chain(&array.items).cloned().collect())),
            // format() takes a null array for an empty one. concat() and the others answer null.
            Datum::Null if self.def.name == "format" => Ok(Some(first.to_vec())),
            Datum::Null => Ok(None),
            _ => Err(SqlError::datatype_mismatch("VARIADIC argument must be an array")),
        }
    }
}

/// What CREATE AGGREGATE says, as expressions.
#[derive(Debug, PartialEq)]
pub struct AggregateSteps {
    pub initial: Datum,
    /// The next state, over the state and the arguments.
    pub transition: Expr,
    /// Rows with a NULL argument are skipped, and the first value stands in for a missing initial state.
    pub is_strict: bool,
    /// The result, over the state.
    pub finish: Expr,
}

/// Functions that get no allowance, because they reserve all that they allocate. So they work on a value that fills most of the memory.
const FRUGAL: &[&str] = &[
    "length",
    "char_length",
    "character_length",
    "octet_length",
    "cardinality",
    "array_length",
    "array_upper",
    "npoints",
    "md5",
    "sha256",
    "left",
    "right",
    "substr",
    "repeat",
    "strpos",
    "starts_with",
    "get_byte",
];

/// For lighter arguments the allowance is too small to matter.
const FRUGAL_WEIGHT_MIN: usize = 2 << 10;

impl Invocation<'_> {
    /// The one way into a kernel.
    #[inline]
    pub(crate) fn run<T>(
        &self,
        kernel: fn(&[Datum], &Invocation<'_>) -> Result<T>,
        args: &[Datum],
    ) -> Result<T> {
        let weight = weight_of(args);
        if weight == 0 && is_number(self.result_type()) && !self.bound.def.returns_set() {
            self.ctx.charge(STEP)?;
            return kernel(args, self);
        }
        let allowance =
            if weight >= FRUGAL_WEIGHT_MIN && self.is_frugal(args) { 0 } else { ALLOWANCE };
        self.ctx.guarded(weight, allowance, || kernel(args, self))
    }

    fn is_frugal(&self, args: &[Datum]) -> bool {
        let name = self.bound.def.name;
        match args {
            [Datum::Text(_), Datum::Text(_)] if matches!(name, "=" | "<>" | "||") => true,
            _ => self.bound.routine.is_some() || FRUGAL.contains(&name),
        }
    }
}

fn is_number(ty: &SqlType) -> bool {
    use SqlType::{Bool, Float4, Float8, Int2, Int4, Int8};
    matches!(ty, Bool | Int2 | Int4 | Int8 | Float4 | Float8)
}
