//! One node of an expression with other operands, made without copying those that it has.

use crate::tree::{Expr, RowPair, Subscript};

impl Expr {
    /// A copy of this node, in which `replace` has made each of its [`children`](Self::children), in their order.
    #[must_use]
    pub fn with_operands(&self, replace: &mut dyn FnMut(&Expr) -> Expr) -> Self {
        let mut boxed = |operand: &Expr| Box::new(replace(operand));
        match self {
            Self::Const(..)
            | Self::Unknown { .. }
            | Self::Column { .. }
            | Self::OuterColumn { .. }
            | Self::Param { .. }
            | Self::Subquery { .. } => self.clone(),
            Self::Call { func, args, position } => {
                Self::Call { func: func.clone(), args: all(args, replace), position: *position }
            }
            Self::Cast { cast, arg, position } => {
                Self::Cast { cast: cast.clone(), arg: boxed(arg), position: *position }
            }
            Self::And(terms) => Self::And(all(terms, replace)),
            Self::Or(terms) => Self::Or(all(terms, replace)),
            Self::Not(arg) => Self::Not(boxed(arg)),
            Self::IsNull { arg, negated } => Self::IsNull { arg: boxed(arg), negated: *negated },
            Self::IsBool { arg, test, negated } => {
                Self::IsBool { arg: boxed(arg), test: *test, negated: *negated }
            }
            Self::IsDistinct { equal, left, right, negated } => Self::IsDistinct {
                equal: equal.clone(),
                left: boxed(left),
                right: boxed(right),
                negated: *negated,
            },
            Self::Case { branches, otherwise, ty } => Self::Case {
                branches: all_branches(branches, replace),
                otherwise: otherwise.as_deref().map(replace).map(Box::new),
                ty: ty.clone(),
            },
            Self::SimpleCase { operand, tests, branches, otherwise, ty } => Self::SimpleCase {
                operand: boxed(operand),
                tests: tests.clone(),
                branches: all_branches(branches, replace),
                otherwise: Box::new(replace(otherwise)),
                ty: ty.clone(),
            },
            Self::Coalesce { args, ty } => {
                Self::Coalesce { args: all(args, replace), ty: ty.clone() }
            }
            Self::NullIf { equal, left, right, ty } => Self::NullIf {
                equal: equal.clone(),
                left: boxed(left),
                right: boxed(right),
                ty: ty.clone(),
            },
            Self::Extreme { greatest, order, args, ty } => Self::Extreme {
                greatest: *greatest,
                order: order.clone(),
                args: all(args, replace),
                ty: ty.clone(),
            },
            Self::InList { equal, arg, list, set, negated } => Self::InList {
                equal: equal.clone(),
                arg: boxed(arg),
                list: all(list, replace),
                set: set.clone(),
                negated: *negated,
            },
            Self::AnyAll { op, left, array, all } => {
                Self::AnyAll { op: op.clone(), left: boxed(left), array: boxed(array), all: *all }
            }
            Self::Array { elements, ty } => {
                Self::Array { elements: all(elements, replace), ty: ty.clone() }
            }
            Self::Row { fields, shape } => {
                Self::Row { fields: all(fields, replace), shape: shape.clone() }
            }
            Self::RowCompare { op, pairs } => Self::RowCompare {
                op: *op,
                pairs: pairs.iter().map(|pair| of_pair(pair, replace)).collect(),
            },
            Self::Field { record, index, ty } => {
                Self::Field { record: boxed(record), index: *index, ty: ty.clone() }
            }
            Self::Subscript { array, subscripts, ty } => Self::Subscript {
                array: boxed(array),
                subscripts: subscripts.iter().map(|part| of_subscript(part, replace)).collect(),
                ty: ty.clone(),
            },
        }
    }
}

type Replace<'r> = &'r mut dyn FnMut(&Expr) -> Expr;

fn all(operands: &[Expr], replace: Replace<'_>) -> Vec<Expr> {
    operands.iter().map(replace).collect()
}

fn all_branches(branches: &[(Expr, Expr)], replace: Replace<'_>) -> Vec<(Expr, Expr)> {
    branches.iter().map(|(when, then)| (replace(when), replace(then))).collect()
}

fn of_pair(pair: &RowPair, replace: Replace<'_>) -> RowPair {
    let (left, right) = (replace(&pair.left), replace(&pair.right));
    RowPair { equal: pair.equal.clone(), less: pair.less.clone(), left, right }
}

fn of_subscript(subscript: &Subscript, replace: Replace<'_>) -> Subscript {
    match subscript {
        Subscript::Index(index) => Subscript::Index(replace(index)),
        Subscript::Slice { lower, upper } => Subscript::Slice {
            lower: lower.as_ref().map(&mut *replace),
            upper: upper.as_ref().map(replace),
        },
    }
}
