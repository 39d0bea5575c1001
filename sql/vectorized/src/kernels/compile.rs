//! Chooses a kernel for each part of an expression.

use super::exact::Arithmetic;
use super::program::ByRows;
use super::texts::Edit;
use super::times::Period;
use crate::arrays::arrow_type;
use datum::datetime::MICROS_PER_DAY;
use datum::{Datum, SqlType};
use executor::stored_filter::Like;
use expr::{BoolTest, BoundFunction, Comparison, EvalContext, Expr};
use std::sync::OnceLock;

/// A longer IN list is a hash set, which is searched row by row.
const LIST_ITEMS_MAX: usize = 16;

pub(super) enum Kernel {
    Column(usize),
    /// Is evaluated when a row first needs it.
    Constant(Expr, OnceLock<Datum>),
    Rows(ByRows),
    /// As `Rows`, for one row of each period of the argument.
    Periodic(Box<Self>, Period, ByRows),
    Arithmetic(Box<[Self; 2]>, Arithmetic, SqlType),
    /// To an integer type from another, or to numeric.
    Fit(Box<Self>, SqlType),
    ToFloat(Box<Self>),
    Times(Box<Self>, i64),
    /// True if the comparison of the first with any of the others is.
    Compare(Box<Self>, Comparison, Vec<Self>, Domain),
    Like(Box<Self>, Like),
    Length(Box<Self>),
    Edit(Box<Self>, Edit),
    Not(Box<Self>),
    IsNull(Box<Self>),
    IsBool(Box<Self>, BoolTest),
    Or(Vec<Self>),
    Case(Vec<[Self; 2]>, SqlType),
    Coalesce(Vec<Self>, SqlType),
}

/// How two values compare.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Domain {
    Exact,
    Float,
    Bytes,
    Padded,
}

impl Kernel {
    /// `expr` calls no routine and no volatile function.
    pub fn of(expr: &Expr, eval: &EvalContext<'_>) -> Self {
        let compiler = Compiler { eval };
        compiler.native(expr).unwrap_or_else(|| compiler.general(expr))
    }

    fn negated_if(self, is_negated: bool) -> Self {
        if is_negated { Self::Not(Box::new(self)) } else { self }
    }
}

struct Compiler<'a> {
    eval: &'a EvalContext<'a>,
}

impl Compiler<'_> {
    /// An operand. `None` if its values could be much larger than the columns that it reads, so that a batch of them may not fit.
    fn operand(&self, expr: &Expr) -> Option<Kernel> {
        self.native(expr).or_else(|| is_small(expr.sql_type()).then(|| self.general(expr)))
    }

    fn boxed(&self, expr: &Expr) -> Option<Box<Kernel>> {
        self.operand(expr).map(Box::new)
    }

    fn general(&self, expr: &Expr) -> Kernel {
        let rows = ByRows::new(expr);
        let periodic = match rows.columns() {
            _ if !is_small(expr.sql_type()) => None,
            [(column, SqlType::Date)] => Some((Box::new(Kernel::Column(*column)), Period::DATE)),
            _ => Period::of(expr, |unit| self.literal(unit))
                .and_then(|(arg, period)| Some((self.boxed(arg)?, period))),
        };
        match periodic {
            Some((arg, period)) => Kernel::Periodic(arg, period, rows),
            None => Kernel::Rows(rows),
        }
    }

    fn native(&self, expr: &Expr) -> Option<Kernel> {
        let all =
            |exprs: &[Expr]| exprs.iter().map(|own| self.operand(own)).collect::<Option<Vec<_>>>();
        Some(match expr {
            Expr::Column { index, .. } => Kernel::Column(*index),
            _ if !expr.any(&mut |part| matches!(part, Expr::Column { .. })) => {
                Kernel::Constant(expr.clone(), OnceLock::new())
            }
            Expr::Or(terms) => Kernel::Or(all(terms)?),
            Expr::And(terms) => {
                let negated = all(terms)?.into_iter().map(|term| term.negated_if(true));
                Kernel::Or(negated.collect()).negated_if(true)
            }
            Expr::Not(arg) => Kernel::Not(self.boxed(arg)?),
            Expr::IsNull { arg, negated } if !arg.sql_type().is_record() => {
                Kernel::IsNull(self.boxed(arg)?).negated_if(*negated)
            }
            Expr::IsBool { arg, test, negated } => {
                Kernel::IsBool(self.boxed(arg)?, *test).negated_if(*negated)
            }
            Expr::Case { branches, otherwise, ty } => {
                let always = Expr::bool(true);
                let branches = branches.iter().map(|(when, then)| (when, then));
                let branches = branches.chain(otherwise.as_deref().map(|last| (&always, last)));
                let pair = |(when, then)| Some([self.operand(when)?, self.operand(then)?]);
                Kernel::Case(branches.map(pair).collect::<Option<_>>()?, ty.ty.clone())
            }
            Expr::Coalesce { args, ty } => Kernel::Coalesce(all(args)?, ty.ty.clone()),
            Expr::InList { equal, arg, list, negated, .. }
                if (1..=LIST_ITEMS_MAX).contains(&list.len()) && equal.def.name == "=" =>
            {
                self.comparison(equal, arg, list)?.negated_if(*negated)
            }
            Expr::Cast { cast, arg, .. } if cast.to.typmod < 0 && !cast.checks_domain() => {
                let (from, to) = (arg.sql_type(), &cast.to.ty);
                match (from, to) {
                    _ if cast.is_relabel()
                        && arrow_type(from) == arrow_type(to)
                        && from.is_text_like() =>
                    {
                        self.operand(arg)?
                    }
                    _ if from.is_integer() && is_number(to) => {
                        Kernel::Fit(self.boxed(arg)?, to.clone())
                    }
                    (_, SqlType::Float8) if is_number(from) => Kernel::ToFloat(self.boxed(arg)?),
                    (SqlType::Bpchar, SqlType::Text) => Kernel::Edit(self.boxed(arg)?, Edit::Unpad),
                    _ => return None,
                }
            }
            Expr::Call { func, args, .. } => self.call(func, args)?,
            _ => return None,
        })
    }

    fn call(&self, func: &BoundFunction, args: &[Expr]) -> Option<Kernel> {
        let (name, ty, first) = (func.def.name, &func.ty.ty, args.first()?);
        let is_text = matches!(first.sql_type(), SqlType::Text | SqlType::Varchar);
        let count = |arg: &Expr| match self.literal(arg)? {
            Datum::Int4(count) => usize::try_from(count).ok(),
            _ => None,
        };
        let edit = match (name, &args[1..]) {
            (_, second @ [_]) if func.def.comparison().is_some() => {
                return self.comparison(func, first, second);
            }
            ("+" | "-" | "*" | "/" | "%", [second]) => {
                return self.arithmetic(name, [first, second], ty);
            }
            ("~~" | "!~~", [pattern]) if is_text || *first.sql_type() == SqlType::Bpchar => {
                let Datum::Text(pattern) = self.literal(pattern)? else { return None };
                let like = Kernel::Like(self.boxed(first)?, Like::new(&pattern)?);
                return Some(like.negated_if(name == "!~~"));
            }
            _ if !is_text => return None,
            ("length" | "char_length", []) => return Some(Kernel::Length(self.boxed(first)?)),
            ("lower", []) if !func.ctype.has_own_cases() => Edit::Lower,
            ("upper", []) if !func.ctype.has_own_cases() => Edit::Upper,
            ("left", [kept]) => Edit::Substring { skipped: 0, kept: count(kept)? },
            ("substr" | "substring", [start, kept]) => {
                Edit::Substring { skipped: count(start)?.checked_sub(1)?, kept: count(kept)? }
            }
            _ => return None,
        };
        Some(Kernel::Edit(self.boxed(first)?, edit))
    }

    fn arithmetic(&self, symbol: &str, args: [&Expr; 2], ty: &SqlType) -> Option<Kernel> {
        let op = match symbol {
            "+" => Arithmetic::Add,
            "-" => Arithmetic::Subtract,
            "*" => Arithmetic::Multiply,
            "/" if *ty != SqlType::Numeric => Arithmetic::Divide,
            "%" if ty.is_integer() => Arithmetic::Remainder,
            _ => return None,
        };
        let is_alike =
            |arg: &&Expr| arg.sql_type() == ty || (arg.sql_type().is_integer() && ty.is_integer());
        if !(is_number(ty) || *ty == SqlType::Float8) || !args.iter().all(is_alike) {
            return None;
        }
        let operands = [self.operand(args[0])?, self.operand(args[1])?];
        Some(Kernel::Arithmetic(Box::new(operands), op, ty.clone()))
    }

    fn comparison(&self, func: &BoundFunction, left: &Expr, rights: &[Expr]) -> Option<Kernel> {
        use SqlType::{
            Bpchar, Bytea, Date, Float8, Name, Text, Time, Timestamp, Timestamptz, Uuid, Varchar,
        };
        let op = func.def.comparison().filter(|_| func.order.is_none())?;
        let (a, b) = (left.sql_type(), rights.first()?.sql_type());
        let domain = match (a, b) {
            _ if rights.iter().any(|right| right.sql_type() != b) => return None,
            _ if is_number(a) && is_number(b) => Domain::Exact,
            (Date | Timestamp, Date | Timestamp) | (Time, Time) | (Timestamptz, Timestamptz) => {
                Domain::Exact
            }
            (Float8, Float8) => Domain::Float,
            (Text | Varchar | Name, Text | Varchar | Name) | (Bytea, Bytea) | (Uuid, Uuid) => {
                Domain::Bytes
            }
            (Bpchar, Bpchar) => Domain::Padded,
            _ => return None,
        };
        let side = |expr: &Expr| match expr.sql_type() {
            Date if a != b => Some(Kernel::Times(self.boxed(expr)?, MICROS_PER_DAY)),
            _ => self.operand(expr),
        };
        let rights = rights.iter().map(side).collect::<Option<_>>()?;
        Some(Kernel::Compare(Box::new(side(left)?), op, rights, domain))
    }

    /// The value of a constant or a parameter.
    fn literal(&self, expr: &Expr) -> Option<Datum> {
        match expr {
            Expr::Const(..) | Expr::Param { .. } | Expr::Subquery { .. } => {
                expr.eval(&[], self.eval).ok()
            }
            Expr::Cast { cast, arg, .. } if cast.is_relabel() => self.literal(arg),
            _ => None,
        }
    }
}

fn is_number(ty: &SqlType) -> bool {
    ty.is_integer() || *ty == SqlType::Numeric
}

/// Numerics can be long, but only as the result of a long computation.
fn is_small(ty: &SqlType) -> bool {
    ty.typlen() > 0 || *ty == SqlType::Numeric
}
