//! What an operator, function or cast means for given arguments: PostgreSQL's chapter 10 ("Type Conversion").
//!
//! Every method takes argument expressions and gives back one typed expression, with the conversions
//! inserted. Bare literals are `Expr::Unknown` until then: they are parsed as soon as their type is
//! known, and an invalid one is reported at its own position. Parameters without a type get theirs the
//! same way, remembered in `ParamTypes`.
//!
//! ```text
//!   let types = ParamTypes::new(hints);
//!   let resolver = Resolver::new(&ctx, &types);
//!   resolver.resolve_operator("=", Some(column), Expr::unknown("5", 20), Position(Some(18)))?
//! ```

mod aclitem;
mod candidate;
mod chain;
mod coerce;
mod common_type;
mod construct;
mod constructors;
mod defined;
mod function;
mod hstore;
mod operator;
mod overload;
mod polymorphic;
mod rivals;

pub use defined::{ChosenOperator, ImplicitCast};
pub use overload::{Overload, OverloadParameter, Placement};
pub use rivals::BuiltIns;

use crate::context::EvalContext;
use crate::error::Result;
use crate::tree::{BoundFunction, Expr, Position};
use datum::{Category, ColumnType, Datum, SqlType, TypeContext};
use sql_error::SqlError;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

/// The types of quoted literals, by their position.
pub type LiteralTypes = std::collections::HashMap<u32, ColumnType>;

/// Binds names and literals. Lives as long as the binding of one statement.
pub struct Resolver<'a> {
    /// For parsing literals (time zone, date style, `'now'`) and `regclass` names.
    pub ctx: &'a EvalContext<'a>,
    pub params: &'a ParamTypes,
    pub released: ReleasedResults,
    /// Set when a literal's value depends on the session (zone, `'now'`, search path): such a plan must not be shared.
    session_dependent: Cell<bool>,
    /// Such dates and times by their position, as every session reads them.
    settled: RefCell<BTreeMap<u32, String>>,
    /// `None` unless they are being recorded.
    literal_types: RefCell<Option<LiteralTypes>>,
    /// Nodes that the statement has grown by: see [`Resolver::grow`].
    grown: Rc<Cell<usize>>,
}

/// Which functions give the results of release 0.3 instead of PostgreSQL's.
#[derive(Clone, Copy, Default)]
pub struct ReleasedResults {
    pub of_hashes: bool,
    pub of_others: bool,
}

impl ReleasedResults {
    fn covers(self, def: &crate::FunctionDef) -> bool {
        match def.name {
            "hashtext" | "hashtextextended" => self.of_hashes,
            "^" | "pow" | "power" | "numeric_power" | "extract" | "date_part" | "width_bucket"
            | "ts_rewrite" | "ts_headline" | "show_trgm" | "to_char" | "to_date" | "to_number"
            | "similar_to_escape" | "substring" | "substring_similar" => self.of_others,
            _ => false,
        }
    }
}

/// Nodes that a statement may gain beyond those of its text. Nested BETWEENs, views and inlined WITH queries can
/// double it with each level.
const GROWTH_MAX: usize = 2_000_000;

impl<'a> Resolver<'a> {
    pub fn new(ctx: &'a EvalContext<'a>, params: &'a ParamTypes) -> Self {
        let (session_dependent, settled, literal_types, grown) = Default::default();
        Self {
            ctx,
            params,
            released: ReleasedResults::default(),
            session_dependent,
            settled,
            literal_types,
            grown,
        }
    }

    /// Accounts for `nodes` that binding adds by repeating a part of the statement or by expanding a view.
    ///
    /// # Errors
    /// 54001 beyond the limit; 57014 if the statement is cancelled.
    pub fn grow(&self, nodes: usize) -> Result<()> {
        self.grown.set(self.grown.get().saturating_add(nodes));
        if self.grown.get() > GROWTH_MAX {
            return Err(SqlError::new("54001", "statement is too complex").with_detail(format!(
                "Expanding its views, WITH queries and repeated operands adds more than {GROWTH_MAX} nodes."
            )));
        }
        self.ctx.charge(nodes * crate::work::STEP)
    }

    /// A resolver for stored text within the same statement: its literals are its own, its growth the statement's.
    #[must_use]
    pub fn apart(&self) -> Self {
        Self {
            grown: self.grown.clone(),
            released: self.released,
            ..Self::new(self.ctx, self.params)
        }
    }

    /// A copy of an operand that a construct needs more than once.
    ///
    /// # Errors
    /// As [`grow`](Self::grow).
    pub fn repeat(&self, operand: &Expr) -> Result<Expr> {
        // The text has at least one token for each repetition.
        self.grow(operand.size() - 1)?;
        Ok(operand.clone())
    }

    /// Whether some literal was read under the session's settings, clock or search path.
    pub fn is_session_dependent(&self) -> bool {
        self.session_dependent.get()
    }

    /// Literals of dates and times that another session would read as something else: by position, as SQL that
    /// means the same to all.
    pub fn settled_literals(&self) -> BTreeMap<u32, String> {
        self.settled.borrow().clone()
    }

    /// Records the types that literals are read as in `types` from now on, and returns the record so far.
    pub fn record_literal_types(&self, types: Option<LiteralTypes>) -> Option<LiteralTypes> {
        self.literal_types.replace(types)
    }

    fn note_literal_type(&self, position: Position, ty: &ColumnType) {
        if let (Some(types), Some(at)) = (self.literal_types.borrow_mut().as_mut(), position.0) {
            types.insert(at, ty.clone());
        }
    }

    fn note_session_dependence(&self, position: Position, value: &Datum, ty: &SqlType) {
        self.session_dependent.set(true);
        let element = ty.element_type();
        if let (Some(at), Category::DateTime) =
            (position.0, element.as_ref().unwrap_or(ty).category())
        {
            let text = datum::text::to_string(value, ty, &TypeContext::default());
            let text = format!("'{}'::{}", text.replace('\'', "''"), ty.name());
            self.settled.borrow_mut().insert(at, text);
        }
    }
}

/// Types of `$1`, `$2`, …: declared by the client or inferred from the first use that needs one.
#[derive(Debug, Default)]
pub struct ParamTypes {
    types: RefCell<Vec<Option<SqlType>>>,
    /// PREPARE with a list, SQL functions: no parameters besides those declared.
    fixed: bool,
    modifiers: RefCell<Vec<ParamModifier>>,
}

/// A type modifier, such as a length, that execution applies to a parameter. Binding would have applied it to a literal.
#[derive(Clone, Debug)]
pub struct ParamModifier {
    pub index: usize,
    pub to: ColumnType,
    pub is_explicit: bool,
}

impl ParamTypes {
    pub fn new(declared: Vec<Option<SqlType>>) -> Self {
        Self { types: RefCell::new(declared), ..Self::default() }
    }

    pub fn fixed(declared: Vec<SqlType>) -> Self {
        Self { fixed: true, ..Self::new(declared.into_iter().map(Some).collect()) }
    }

    /// The expression for `$number` (from one).
    pub fn reference(&self, number: usize, position: Option<u32>) -> Result<Expr> {
        let mut types = self.types.borrow_mut();
        let missing = number == 0 || number > 65_535 || (self.fixed && number > types.len());
        if missing {
            let error = SqlError::new("42P02", format!("there is no parameter ${number}"));
            return Err(error.at(position));
        }
        if types.len() < number {
            types.resize(number, None);
        }
        let ty = types[number - 1].clone().unwrap_or(SqlType::Unknown);
        Ok(Expr::param(number - 1, ty, position))
    }

    pub(crate) fn infer(&self, index: usize, ty: &SqlType, position: Option<u32>) -> Result<()> {
        let mut types = self.types.borrow_mut();
        if types.len() <= index {
            types.resize(index + 1, None);
        }
        match &types[index] {
            Some(known) if known != ty => Err(SqlError::new(
                "42P08",
                format!("inconsistent types deduced for parameter ${}", index + 1),
            )
            .with_detail(format!("{} versus {}", known.name(), ty.name()))
            .at(position)),
            Some(_) => Ok(()),
            None => {
                types[index] = Some(ty.clone());
                Ok(())
            }
        }
    }

    pub fn take_modifiers(&self) -> Vec<ParamModifier> {
        self.modifiers.take()
    }

    /// All of them, at the end of binding.
    ///
    /// # Errors
    /// 42P18 for a parameter whose type nothing determined.
    pub fn finish(&self) -> Result<Vec<SqlType>> {
        self.types
            .borrow()
            .iter()
            .enumerate()
            .map(|(index, ty)| {
                ty.clone().ok_or_else(|| {
                    SqlError::new(
                        "42P18",
                        format!("could not determine data type of parameter ${}", index + 1),
                    )
                })
            })
            .collect()
    }

    /// As known so far.
    pub fn snapshot(&self) -> Vec<Option<SqlType>> {
        self.types.borrow().clone()
    }
}

/// What the syntax of a function call says beside its arguments.
#[derive(Clone, Debug, Default)]
pub struct CallOptions {
    /// Names of the last arguments, in `f(a, name => b)`: as long as the arguments, or empty.
    pub names: Vec<Option<String>>,
    /// `f(a, VARIADIC array)`.
    pub variadic: bool,
    /// WITHIN GROUP (ORDER BY ...): how many of the last arguments came from there.
    pub within_group: usize,
    pub position: Option<u32>,
}

impl CallOptions {
    pub fn at(position: Option<u32>) -> Self {
        Self { position, ..Self::default() }
    }
}

/// A function name in an expression turned out to be one of these.
#[derive(Clone, Debug)]
pub enum ResolvedCall {
    Scalar(Expr),
    Aggregate(AggregateCall),
    Window(WindowCall),
    Set(SetCall),
}

/// `bound.accumulator()` makes a state; feed it the arguments' values of each row.
#[derive(Clone, Debug, PartialEq)]
pub struct AggregateCall {
    pub bound: Arc<BoundFunction>,
    /// For an ordered-set aggregate: the direct arguments, then the sort keys.
    pub args: Vec<Expr>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct WindowCall {
    pub bound: Arc<BoundFunction>,
    pub args: Vec<Expr>,
}

/// `bound.call_set()` gives the rows; `bound.columns` names and types their columns.
#[derive(Clone, Debug, PartialEq)]
pub struct SetCall {
    pub bound: Arc<BoundFunction>,
    pub args: Vec<Expr>,
}

impl SetCall {
    /// `AS x(a int, b text)` for functions that return records (`json_to_recordset`).
    #[must_use]
    pub fn with_columns(mut self, columns: Vec<(Arc<str>, ColumnType)>) -> Self {
        let mut bound = (*self.bound).clone();
        bound.set_columns(columns);
        self.bound = Arc::new(bound);
        self
    }

    /// True while the columns are not known: a column definition list is required.
    pub fn needs_column_list(&self) -> bool {
        self.bound.columns.is_empty()
    }
}

pub(crate) fn type_names(args: &[Expr]) -> String {
    args.iter().map(|arg| arg.sql_type().name()).collect::<Vec<_>>().join(", ")
}
