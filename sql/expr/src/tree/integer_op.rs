//! The operators on two integers, without values or errors. Evaluation tries these first, and calls the kernel if they give up.

use super::Comparison;
use datum::{Datum, SqlType};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IntegerOp {
    operation: Operation,
    result: Width,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
    Compare(Comparison),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Width {
    Bool,
    Int2,
    Int4,
    Int8,
}

impl IntegerOp {
    /// `None` for any other operator.
    pub(crate) fn of(symbol: &str, args: [&SqlType; 2], result: &SqlType) -> Option<Self> {
        let width = |ty: &SqlType| match ty {
            SqlType::Int2 => Some(Width::Int2),
            SqlType::Int4 => Some(Width::Int4),
            SqlType::Int8 => Some(Width::Int8),
            _ => None,
        };
        width(args[0]).and(width(args[1]))?;
        let operation = match symbol {
            "+" => Operation::Add,
            "-" => Operation::Subtract,
            "*" => Operation::Multiply,
            "/" => Operation::Divide,
            "%" => Operation::Remainder,
            _ => {
                let operation = Operation::Compare(Comparison::from_symbol(symbol)?);
                return Some(Self { operation, result: Width::Bool });
            }
        };
        Some(Self { operation, result: width(result)? })
    }

    /// `None` if the result does not fit its type, or does not exist. A comparison gives 0 or 1.
    #[inline(always)]
    pub(crate) fn apply(self, a: i64, b: i64) -> Option<i64> {
        let value = match self.operation {
            Operation::Add => a.checked_add(b),
            Operation::Subtract => a.checked_sub(b),
            Operation::Multiply => a.checked_mul(b),
            Operation::Divide => a.checked_div(b),
            Operation::Remainder => a.checked_rem(b),
            Operation::Compare(comparison) => Some(comparison.holds(a.cmp(&b)).into()),
        };
        value.filter(|value| match self.result {
            Width::Int2 => i16::try_from(*value).is_ok(),
            Width::Int4 => i32::try_from(*value).is_ok(),
            Width::Bool | Width::Int8 => true,
        })
    }

    /// Of what [`apply`](Self::apply) has returned.
    #[inline(always)]
    pub(crate) fn datum(self, value: i64) -> Datum {
        match self.result {
            Width::Bool => Datum::Bool(value != 0),
            Width::Int2 => Datum::Int2(value as i16),
            Width::Int4 => Datum::Int4(value as i32),
            Width::Int8 => Datum::Int8(value),
        }
    }
}
