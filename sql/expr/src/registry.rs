//! Every overload of every operator and function: its name, types, properties and kernel. Built at its first use, from the
//! installed [`Library`].
//!
//! A definition is written as its signature in a small language and a kernel:
//!
//! ```text
//! r.strict("lpad(text, int4, text) text", lpad);         a null argument makes a null result, kernel not called
//! r.lenient("concat(any...) text", concat);              sees nulls; any number of arguments of any types
//! r.strict("array_append(anyarray, anyelement) anyarray", ..)   polymorphic: resolved per call
//! r.operator("int4 + int4 int4", add_int4);
//! ```
//!
//! A kernel gets its arguments flat: `VARIADIC` arrays are expanded before. What it must know about
//! types beyond the values (bpchar, collation) is in `Invocation::bound`.

use crate::accumulator::Accumulator;
use crate::context::EvalContext;
use crate::error::{EvalResult, Result};
use crate::tree::{
    AggregateDef, ArgPattern, BoundFunction, FuncRef, FunctionDef, FunctionKind, Kernel, SetKernel,
    Volatility,
};
use crate::window::WindowFunction;

use datum::{JsonPath, Since, SqlType};
use std::collections::HashMap;
use std::sync::{LazyLock, OnceLock};

/// The built-in functions, as this crate and its users reach them. The crate `functions` provides the only instance.
pub struct Library {
    /// Builds every overload that SQL can name, with its OID.
    pub registry: fn() -> Registry,
    /// Builds the functions behind SQL/JSON syntax in the order of `sql_json::Function`, each twice: immutable, then stable.
    pub sql_json: fn() -> Vec<FunctionDef>,
    /// Fails with 2201B if a regular expression in the path is invalid.
    pub check_jsonpath: fn(&JsonPath, &EvalContext<'_>) -> Result<()>,
    /// The `tsvector` of several texts under the configuration with this OID, for `tsvector_update_trigger`.
    pub to_tsvector: fn(u32, &[&str], &EvalContext<'_>) -> EvalResult,
}

static LIBRARY: OnceLock<&Library> = OnceLock::new();

/// # Panics
/// If another library is installed. Installing the same one again does nothing.
pub fn install(library: &'static Library) {
    let installed = *LIBRARY.get_or_init(|| library);
    assert!(std::ptr::eq(installed, library), "another library of functions is installed");
}

/// # Panics
/// Before [`install`]. So does every look-up in this module.
pub fn library() -> &'static Library {
    LIBRARY.get().expect("the program must call functions::install() before it uses expressions")
}

/// Collects definitions while the registry is built.
#[derive(Default)]
pub struct Registry {
    functions: HashMap<&'static str, Vec<FunctionDef>>,
    operators: HashMap<&'static str, Vec<FunctionDef>>,
    volatility: Option<Volatility>,
    /// For the definitions that follow.
    pub reads_session: bool,
}

static TABLE: LazyLock<Registry> = LazyLock::new(|| {
    let mut registry = (library().registry)();
    debug_assert!(registry.definitions_mut().all(|def| def.oid != 0), "an overload has no OID");
    registry
});

/// Overloads of a function, aggregate, window or set function.
pub fn functions(name: &str) -> &'static [FunctionDef] {
    TABLE.functions.get(name).map_or(&[], Vec::as_slice)
}

/// Overloads of an operator, prefix ones with one argument.
pub fn operators(symbol: &str) -> &'static [FunctionDef] {
    let symbol = if symbol == "!=" { "<>" } else { symbol };
    TABLE.operators.get(symbol).map_or(&[], Vec::as_slice)
}

/// In the order of their OIDs.
pub fn all_operators() -> Vec<FuncRef> {
    let mut all: Vec<FuncRef> = TABLE.operators.values().flatten().map(FuncRef).collect();
    all.sort_by_key(|def| def.oid);
    all
}

/// Everything by oid order: `pg_proc`.
pub fn all_functions() -> Vec<FuncRef> {
    let mut all: Vec<FuncRef> = TABLE.functions.values().flatten().map(FuncRef).collect();
    all.sort_by_key(|def| def.oid);
    all
}

impl Registry {
    /// Definitions that follow are STABLE or VOLATILE, until the next call.
    pub fn volatility(&mut self, volatility: Volatility) -> &mut Self {
        self.volatility = Some(volatility);
        self
    }

    pub fn strict(&mut self, signature: &'static str, kernel: Kernel) -> &mut FunctionDef {
        self.define(signature, true, FunctionKind::Scalar(kernel))
    }

    pub fn lenient(&mut self, signature: &'static str, kernel: Kernel) -> &mut FunctionDef {
        self.define(signature, false, FunctionKind::Scalar(kernel))
    }

    pub fn set(&mut self, signature: &'static str, kernel: SetKernel) -> &mut FunctionDef {
        self.define(signature, true, FunctionKind::Set { kernel, columns: Vec::new() })
    }

    /// A set function of several columns: `"key text, value json"`.
    pub fn set_of(
        &mut self,
        signature: &'static str,
        columns: &'static str,
        kernel: SetKernel,
    ) -> &mut FunctionDef {
        let columns = columns
            .split(',')
            .map(|column| {
                let (name, ty) = column.trim().split_once(' ').expect("a column is `name type`");
                (name, pattern(ty))
            })
            .collect();
        self.define(signature, true, FunctionKind::Set { kernel, columns })
    }

    pub fn aggregate(
        &mut self,
        signature: &'static str,
        new: fn(&BoundFunction) -> Box<dyn Accumulator>,
    ) -> &mut FunctionDef {
        let def = AggregateDef { new, ordered_set_direct: None, order_insensitive: false };
        self.define(signature, false, FunctionKind::Aggregate(def))
    }

    pub fn window(
        &mut self,
        signature: &'static str,
        function: WindowFunction,
    ) -> &mut FunctionDef {
        self.define(signature, !signature.contains("()"), FunctionKind::Window(function))
    }

    pub fn define(
        &mut self,
        signature: &'static str,
        strict: bool,
        kind: FunctionKind,
    ) -> &mut FunctionDef {
        let (name, rest) = signature.split_once('(').expect("a signature has arguments");
        let (args, returns) = rest.rsplit_once(')').expect("a signature has a result");
        let mut def = self.blank(name, strict, kind);
        for arg in args.split(',').map(str::trim).filter(|arg| !arg.is_empty()) {
            let arg = match arg.split_once(' ') {
                Some((name, ty)) if !ty.is_empty() => {
                    def.arg_names.push(name);
                    ty
                }
                _ => arg,
            };
            let arg = match arg.split_once('=') {
                Some((ty, default)) => {
                    def.defaults.push(default);
                    ty
                }
                None => arg,
            };
            let (arg, variadic) = arg.strip_suffix("...").map_or((arg, false), |arg| (arg, true));
            def.variadic |= variadic;
            def.args.push(pattern(arg));
        }
        def.returns = pattern(returns.trim());
        let list = self.functions.entry(name).or_default();
        list.push(def);
        list.last_mut().expect("just pushed")
    }

    /// `"int4 + int4 int4"`, or prefix: `"- int4 int4"`. Strict.
    pub fn operator(&mut self, signature: &'static str, kernel: Kernel) -> &mut FunctionDef {
        self.operator_as(signature, true, kernel)
    }

    pub fn operator_as(
        &mut self,
        signature: &'static str,
        strict: bool,
        kernel: Kernel,
    ) -> &mut FunctionDef {
        let words: Vec<&'static str> = signature.split_whitespace().collect();
        let (name, args, returns) = match words.as_slice() {
            [left, name, right, returns] => (*name, vec![pattern(left), pattern(right)], returns),
            [name, right, returns] => (*name, vec![pattern(right)], returns),
            _ => unreachable!("an operator's signature is `left op right result`: {signature}"),
        };
        let mut def = self.blank(name, strict, FunctionKind::Scalar(kernel));
        def.is_operator = true;
        def.args = args;
        def.returns = pattern(returns);
        if let ([ArgPattern::Exact(a), ArgPattern::Exact(b)], ArgPattern::Exact(result)) =
            (&def.args[..], &def.returns)
        {
            def.integer_op = crate::tree::IntegerOp::of(name, [a, b], result);
            let is_plain = a == b
                && matches!(
                    a,
                    SqlType::Text
                        | SqlType::Date
                        | SqlType::Timestamp
                        | SqlType::Timestamptz
                        | SqlType::Uuid
                );
            def.plain_comparison = crate::tree::Comparison::from_symbol(name).filter(|_| is_plain);
        }
        let list = self.operators.entry(name).or_default();
        list.push(def);
        list.last_mut().expect("just pushed")
    }

    /// Makes the operator `symbol`, which is registered already, callable as a function with the same arguments.
    pub fn operator_function(&mut self, signature: &'static str, symbol: &str) {
        let operators = self.operators.get(symbol).cloned().unwrap_or_default();
        let function = self.define(
            signature,
            true,
            FunctionKind::Scalar(|args, _| Err(crate::wrong_arguments(args))),
        );
        let operator = operators.into_iter().find(|operator| operator.args == function.args);
        function.kind = operator.expect("an operator has the function's arguments").kind;
    }

    pub fn definitions_mut(&mut self) -> impl Iterator<Item = &mut FunctionDef> {
        self.functions.values_mut().chain(self.operators.values_mut()).flatten()
    }

    fn blank(&self, name: &'static str, strict: bool, kind: FunctionKind) -> FunctionDef {
        FunctionDef {
            name,
            is_operator: false,
            args: Vec::new(),
            variadic: false,
            arg_names: Vec::new(),
            defaults: Vec::new(),
            returns: ArgPattern::Any,
            strict,
            volatility: self.volatility.unwrap_or(Volatility::Immutable),
            marking: None,
            reads_session: self.reads_session,
            kind,
            integer_op: None,
            plain_comparison: None,
            since: Since::ALWAYS,
            oid: 0,
        }
    }
}

fn pattern(name: &str) -> ArgPattern {
    match name {
        "any" => ArgPattern::Any,
        "anyelement" => ArgPattern::AnyElement,
        "anyarray" => ArgPattern::AnyArray,
        "anynonarray" => ArgPattern::AnyNonArray,
        "anyrange" => ArgPattern::AnyRange,
        "anymultirange" => ArgPattern::AnyMultirange,
        "anyenum" => ArgPattern::AnyEnum,
        "anycompatible" => ArgPattern::AnyCompatible,
        "anycompatiblearray" => ArgPattern::AnyCompatibleArray,
        other => ArgPattern::Exact(
            SqlType::from_name(other).unwrap_or_else(|| unreachable!("no type is called {other}")),
        ),
    }
}

/// Marks an overload whose kernel calls [`setting`](crate::EvalContext::setting).
pub fn reads_setting(def: &mut FunctionDef) {
    (def.volatility, def.reads_session) = (Volatility::Stable, true);
}
