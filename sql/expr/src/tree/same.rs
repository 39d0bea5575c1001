//! When two expressions are the same one, so that one may be computed in place of the other.
//!
//! Equality is structural and ignores positions: `GROUP BY a + 1` finds `a + 1` in the select list. Constants must be
//! identical, not merely equal in SQL: `'1 month'` equals `'30 days'`, but adding them to a date gives different days.

use crate::tree::Expr;
use datum::{Datum, codec};
use std::sync::Arc;

/// Whether two values are equal and also print alike. One that has not been fetched is identical only to itself.
pub fn is_identical(a: &Datum, b: &Datum) -> bool {
    let bytes = |value: &Datum| {
        let mut bytes = Vec::new();
        codec::write_datum(value, &mut bytes);
        bytes
    };
    match (a, b) {
        (Datum::External(a), Datum::External(b)) => (a.table, a.pointer) == (b.table, b.pointer),
        (Datum::External(_), _) | (_, Datum::External(_)) => false,
        (Datum::Text(a), Datum::Text(b)) | (Datum::Json(a), Datum::Json(b)) => {
            Arc::ptr_eq(a, b) || a == b
        }
        (Datum::Bytea(a), Datum::Bytea(b)) => Arc::ptr_eq(a, b) || a == b,
        (Datum::Jsonb(a), Datum::Jsonb(b)) if a.is_copy_of(b) => true,
        _ => a == b && bytes(a) == bytes(b),
    }
}

impl PartialEq for Expr {
    fn eq(&self, other: &Self) -> bool {
        /// One arm for each variant, which compares the listed fields.
        macro_rules! by_fields {
            ($($variant:ident { $($field:tt: $a:ident $b:ident),* })*) => {
                match self {
                    Self::Const(a, a_ty) => {
                        matches!(other, Self::Const(b, b_ty) if a_ty == b_ty && is_identical(a, b))
                    }
                    $(Self::$variant { $($field: $a,)* .. } => {
                        matches!(other, Self::$variant { $($field: $b,)* .. } if $($a == $b)&&*)
                    })*
                }
            };
        }
        by_fields! {
            Unknown { text: a b }
            Column { index: a b, ty: c d }
            OuterColumn { depth: a b, index: c d, ty: e f }
            Param { index: a b, ty: c d }
            Call { func: a b, args: c d }
            Cast { cast: a b, arg: c d }
            And { 0: a b }
            Or { 0: a b }
            Not { 0: a b }
            IsNull { negated: a b, arg: c d }
            IsBool { test: a b, negated: c d, arg: e f }
            IsDistinct { equal: a b, negated: c d, left: e f, right: g h }
            Case { ty: a b, branches: c d, otherwise: e f }
            SimpleCase { ty: a b, operand: c d, branches: e f, otherwise: g h }
            Coalesce { ty: a b, args: c d }
            NullIf { equal: a b, ty: c d, left: e f, right: g h }
            Extreme { greatest: a b, ty: c d, args: e f, order: g h }
            InList { equal: a b, negated: c d, arg: e f, list: g h }
            AnyAll { op: a b, all: c d, left: e f, array: g h }
            Array { ty: a b, elements: c d }
            Row { shape: a b, fields: c d }
            RowCompare { op: a b, pairs: c d }
            Field { index: a b, ty: c d, record: e f }
            Subscript { ty: a b, array: c d, subscripts: e f }
            Subquery { index: a b, ty: c d }
        }
    }
}
