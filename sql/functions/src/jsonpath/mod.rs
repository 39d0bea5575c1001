//! Evaluation of SQL/JSON paths over jsonb.
//!
//! Every expression yields a sequence of items. Evaluation is depth first: an item passes through all
//! remaining steps before the next item is made, so that a test for existence can stop at the first result.
//!
//! In lax mode a step that needs no array is applied to an array's elements, a subscript treats any
//! other item as an array of one, and a missing key or element yields nothing instead of an error.
//! <https://www.postgresql.org/docs/15/functions-json.html#FUNCTIONS-SQLJSON-PATH>

mod accessors;
mod attempts;
mod conversions;
mod datetime;
mod methods;
mod predicates;

pub(crate) use predicates::check_patterns;

use datum::jsonpath::{Arithmetic, JsonPath, Node, Step};
use datum::{Datum, Jsonb, JsonbObject, Numeric};
use expr::limits::check_bytes;
use expr::work::STEP;
use expr::{Invocation, Result};
use sql_error::{SqlError, sqlstate};
use std::borrow::Cow;

/// The deepest recursion: each step of a path and each operator takes one level.
const DEPTH_MAX: usize = 500;
/// The most items in one sequence.
const ITEMS_MAX: usize = 10_000_000;

pub(crate) struct Query<'a> {
    pub document: &'a Jsonb,
    pub path: &'a JsonPath,
    /// `None`: every variable is null.
    pub variables: Option<&'a JsonbObject>,
    /// Variables that are SQL dates and times. They hide those of `variables`.
    pub datetime_variables: &'a [(&'a str, &'a Datum)],
    /// Errors in the data end the evaluation without being reported.
    pub is_silent: bool,
    /// Times with and without a zone may be compared, in the session's zone.
    pub may_use_time_zone: bool,
    pub call: Invocation<'a>,
}

impl Query<'_> {
    /// The result of the path; after a silent error, the items before it.
    pub fn items(&self) -> Result<Vec<Jsonb>> {
        let (mut evaluator, scope) = Evaluator::new(self);
        let mut found = Found::default();
        self.unless_silent(evaluator.node(&self.path.root, scope, &mut found))?;
        let mut bytes = 0;
        let to_json = |item: Item<'_>| {
            let json = item.into_json(self.call.ctx)?;
            let size = json.size_bytes();
            bytes += size;
            check_bytes(bytes)?;
            self.call.ctx.charge(size)?;
            Ok(json)
        };
        found.items.into_iter().map(to_json).collect()
    }

    /// Whether the path yields any item; `None` after a silent error.
    pub fn exists(&self) -> Result<Option<bool>> {
        let (mut evaluator, scope) = Evaluator::new(self);
        self.unless_silent(evaluator.exists(&self.path.root, scope))
    }

    fn unless_silent<T>(&self, outcome: Outcome<T>) -> Result<Option<T>> {
        match outcome {
            Ok(value) => Ok(Some(value)),
            Err(Stop::Data(error)) if !self.is_silent => Err(error),
            Err(Stop::Data(_) | Stop::Satisfied) => Ok(None),
            Err(Stop::Fatal(error)) => Err(error),
        }
    }
}

/// Why an evaluation ends early.
enum Stop {
    /// The caller wanted only the first item.
    Satisfied,
    /// The data does not suit the path. Inside a predicate this makes the predicate unknown.
    Data(SqlError),
    /// Always reaches the client.
    Fatal(SqlError),
}

impl From<SqlError> for Stop {
    fn from(error: SqlError) -> Self {
        Self::Fatal(error)
    }
}

type Outcome<T = ()> = Result<T, Stop>;

fn data_error(sqlstate: &str, message: impl Into<String>) -> Stop {
    Stop::Data(SqlError::new(sqlstate, message))
}

#[derive(Clone)]
enum Item<'a> {
    Json(Cow<'a, Jsonb>),
    /// A date, time or timestamp from `.datetime()`, and the offset in seconds east that it was written with.
    Datetime(Datum, i32),
}

impl<'a> Item<'a> {
    fn owned(json: Jsonb) -> Self {
        Self::Json(Cow::Owned(json))
    }

    fn borrowed(json: &'a Jsonb) -> Self {
        Self::Json(Cow::Borrowed(json))
    }

    fn json(&self) -> Option<&Jsonb> {
        match self {
            Self::Json(json) => Some(json),
            Self::Datetime(..) => None,
        }
    }

    fn number(&self) -> Option<&Numeric> {
        if let Jsonb::Number(number) = self.json()? { Some(number) } else { None }
    }

    fn string(&self) -> Option<&str> {
        if let Jsonb::String(text) = self.json()? { Some(text) } else { None }
    }

    fn array_length(&self) -> Option<usize> {
        if let Jsonb::Array(items) = self.json()? { Some(items.len()) } else { None }
    }

    /// A part of this item, which is copied only if the item is not part of the input.
    fn part(&self, pick: impl Fn(&Jsonb) -> Option<&Jsonb>) -> Option<Self> {
        match self {
            Self::Json(Cow::Borrowed(json)) => pick(json).map(Self::borrowed),
            Self::Json(Cow::Owned(json)) => pick(json).cloned().map(Self::owned),
            Self::Datetime(..) => None,
        }
    }

    /// An array's element or an object's value, by position.
    fn child(&self, at: usize) -> Option<Self> {
        self.part(|json| match json {
            Jsonb::Array(items) => items.get(at),
            Jsonb::Object(object) => object.entries().get(at).map(|(_, value)| value),
            _ => None,
        })
    }

    fn children(&self) -> impl Iterator<Item = Self> {
        (0..).map_while(|at| self.child(at))
    }

    fn into_json(self, ctx: &expr::EvalContext<'_>) -> Result<Jsonb> {
        match self {
            Self::Json(json) => Ok(json.into_owned()),
            Self::Datetime(value, offset) => datetime::to_json(&value, offset, ctx),
        }
    }
}

/// Where the items of a sequence are collected.
#[derive(Default)]
struct Found<'a> {
    items: Vec<Item<'a>>,
    /// Of the items that were computed, and so are not part of the input.
    computed_bytes: usize,
    wants_only_first: bool,
}

impl<'a> Found<'a> {
    fn push(&mut self, item: Item<'a>) -> Outcome {
        if self.wants_only_first {
            return Err(Stop::Satisfied);
        }
        if self.items.len() == ITEMS_MAX {
            let message = format!("a jsonpath yields more than {ITEMS_MAX} items");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message).into());
        }
        if let Item::Json(Cow::Owned(json)) = &item {
            self.computed_bytes += json.size_bytes();
            check_bytes(self.computed_bytes)?;
        }
        metering::step();
        self.items.push(item);
        Ok(())
    }
}

/// What an expression sees of those around it.
#[derive(Clone, Copy)]
struct Scope<'s, 'a> {
    /// `@`; `None` outside filters.
    current: Option<&'s Item<'a>>,
    /// `last`.
    last_index: i64,
    /// A missing key or element yields nothing. True in lax mode, and after `.**`.
    ignores_missing: bool,
    depth: usize,
}

struct Evaluator<'q, 'a> {
    query: &'q Query<'a>,
    is_lax: bool,
    object_ids: methods::ObjectIds,
}

impl<'q, 'a> Evaluator<'q, 'a> {
    fn new(query: &'q Query<'a>) -> (Self, Scope<'q, 'a>) {
        let is_lax = !query.path.is_strict;
        let scope = Scope { current: None, last_index: 0, ignores_missing: is_lax, depth: 0 };
        (Self { query, is_lax, object_ids: methods::ObjectIds::default() }, scope)
    }

    /// Accounts for one more level of recursion.
    fn enter<'s>(&self, scope: Scope<'s, 'a>) -> Result<Scope<'s, 'a>> {
        self.query.call.ctx.charge(STEP)?;
        if scope.depth == DEPTH_MAX {
            return Err(SqlError::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                "stack depth limit exceeded",
            ));
        }
        Ok(Scope { depth: scope.depth + 1, ..scope })
    }

    fn node(&mut self, node: &'a Node, scope: Scope<'_, 'a>, found: &mut Found<'a>) -> Outcome {
        self.node_then(node, &[], scope, found)
    }

    /// Applies `steps` to each item of `node`.
    fn node_then(
        &mut self,
        node: &'a Node,
        steps: &'a [Step],
        scope: Scope<'_, 'a>,
        found: &mut Found<'a>,
    ) -> Outcome {
        let scope = self.enter(scope)?;
        let item = match node {
            Node::Path(start, steps) => return self.node_then(start, steps, scope, found),
            Node::Unary(sign, operand) => return self.signed(*sign, operand, steps, scope, found),
            Node::Literal(value) => Item::borrowed(value),
            Node::Root => Item::borrowed(self.query.document),
            Node::Current => scope.current.cloned().unwrap_or(Item::owned(Jsonb::Null)),
            Node::Last => Item::owned(Jsonb::Number(scope.last_index.into())),
            Node::Variable(name) => self.variable(name)?,
            Node::Binary(operator, left, right) => self.binary(*operator, left, right, scope)?,
            Node::Predicate(predicate) => {
                Item::owned(self.predicate(predicate, scope)?.map_or(Jsonb::Null, Jsonb::Bool))
            }
        };
        self.steps(item, steps, scope, found)
    }

    /// The items of an operand; in lax mode, an array stands for its elements.
    fn operand(&mut self, node: &'a Node, scope: Scope<'_, 'a>) -> Outcome<Vec<Item<'a>>> {
        let (mut found, mut unwrapped) = (Found::default(), Found::default());
        self.node(node, scope, &mut found)?;
        for item in found.items {
            match item.array_length() {
                Some(length) if self.is_lax => {
                    self.query.call.ctx.charge(length)?;
                    item.children().try_for_each(|element| unwrapped.push(element))?;
                }
                _ => unwrapped.push(item)?,
            }
        }
        Ok(unwrapped.items)
    }

    /// Strict mode evaluates the whole path, because a later item may raise an error.
    fn exists(&mut self, node: &'a Node, scope: Scope<'_, 'a>) -> Outcome<bool> {
        let mut found = Found { wants_only_first: self.is_lax, ..Found::default() };
        match self.node(node, scope, &mut found) {
            Err(Stop::Satisfied) => Ok(true),
            other => other.map(|()| !found.items.is_empty()),
        }
    }

    fn variable(&self, name: &str) -> Result<Item<'a>> {
        if let Some((_, value)) = self.query.datetime_variables.iter().find(|own| own.0 == name) {
            let offset = if let Datum::Timetz { offset, .. } = value { *offset } else { 0 };
            return Ok(Item::Datetime(Datum::clone(value), offset));
        }
        let Some(variables) = self.query.variables else { return Ok(Item::owned(Jsonb::Null)) };
        variables.get(name).map(Item::borrowed).ok_or_else(|| {
            SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
                format!("could not find jsonpath variable \"{name}\""),
            )
        })
    }

    fn signed(
        &mut self,
        sign: Arithmetic,
        operand: &'a Node,
        steps: &'a [Step],
        scope: Scope<'_, 'a>,
        found: &mut Found<'a>,
    ) -> Outcome {
        for item in self.operand(operand, scope)? {
            let number = match item.number() {
                Some(number) if sign == Arithmetic::Subtract => number.neg(),
                Some(number) => number.clone(),
                None if found.wants_only_first && steps.is_empty() => continue,
                None => {
                    let sign = sign.text();
                    let message =
                        format!("operand of unary jsonpath operator {sign} is not a numeric value");
                    return Err(data_error(sqlstate::SQL_JSON_NUMBER_NOT_FOUND, message));
                }
            };
            self.steps(Item::owned(Jsonb::Number(number)), steps, scope, found)?;
        }
        Ok(())
    }

    fn binary(
        &mut self,
        operator: Arithmetic,
        left: &'a Node,
        right: &'a Node,
        scope: Scope<'_, 'a>,
    ) -> Outcome<Item<'a>> {
        let (left, right) = (self.operand(left, scope)?, self.operand(right, scope)?);
        let single = |items: &[Item<'_>], side: &str| {
            single_number(items).cloned().ok_or_else(|| {
                let operand = format!("{side} operand of jsonpath operator {}", operator.text());
                data_error(
                    sqlstate::SINGLETON_SQL_JSON_ITEM_REQUIRED,
                    format!("{operand} is not a single numeric value"),
                )
            })
        };
        let (left, right) = (single(&left, "left")?, single(&right, "right")?);
        self.query.call.ctx.charge_for(&[left.clone().into(), right.clone().into()])?;
        let result = match operator {
            Arithmetic::Add => Ok(left.add(&right)),
            Arithmetic::Subtract => Ok(left.sub(&right)),
            Arithmetic::Multiply => left.mul(&right),
            Arithmetic::Divide => left.div(&right),
            Arithmetic::Modulo => left.rem(&right),
        };
        Ok(Item::owned(Jsonb::Number(result.map_err(Stop::Data)?)))
    }
}

fn single_number<'i>(items: &'i [Item<'_>]) -> Option<&'i Numeric> {
    if let [item] = items { item.number() } else { None }
}
