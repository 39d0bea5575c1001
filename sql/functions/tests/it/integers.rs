//! Evaluation computes with integers, and compares some other types, without calling their kernels. Both must agree.

use datum::{Datum, SqlType, TypeContext};
use expr::{ArgPattern, EvalContext, Expr, NoSession, ParamTypes, Resolver};

fn edges(pattern: &ArgPattern) -> Vec<Expr> {
    let ArgPattern::Exact(ty) = pattern else { panic!("{pattern:?} is no integer") };
    let limits = [i64::from(i16::MAX), i64::from(i32::MAX), i64::MAX];
    let numbers = limits.into_iter().flat_map(|max| [max, -max - 1]).chain([-7, -1, 0, 1, 3]);
    let values = numbers.filter_map(|number| match ty {
        SqlType::Int2 => number.try_into().ok().map(Datum::Int2),
        SqlType::Int4 => number.try_into().ok().map(Datum::Int4),
        _ => Some(Datum::Int8(number)),
    });
    values.chain([Datum::Null]).map(|value| Expr::Const(value, ty.clone().into())).collect()
}

#[test]
fn integer_operators_give_the_values_and_errors_of_their_kernels() {
    functions::install();
    let (types, params) = (TypeContext::default(), ParamTypes::default());
    let ctx = EvalContext::new(&types, &NoSession);
    let resolver = Resolver::new(&ctx, &params);
    let mut operators = expr::registry::all_operators();
    operators.retain(|def| def.integer_op.is_some());
    assert!(operators.len() > 50, "{}", operators.len());
    for def in operators {
        let column =
            |index: usize| Expr::Column { index, ty: edges(&def.args[index])[0].ty().clone() };
        let call = resolver.resolve_operator(def.name, Some(column(0)), column(1), None).unwrap();
        let Expr::Call { func, .. } = &call else { panic!("{call:?}") };
        for a in edges(&def.args[0]) {
            for b in edges(&def.args[1]) {
                let row = [&a, &b].map(|value| value.eval(&[], &ctx).unwrap());
                let (evaluated, called) = (call.eval(&row, &ctx), func.call(&row, &ctx));
                assert_eq!(format!("{evaluated:?}"), format!("{called:?}"), "{} {row:?}", def.name);
            }
        }
    }
}

#[test]
fn plain_comparisons_give_the_values_of_their_kernels() {
    functions::install();
    let (types, params) = (TypeContext::default(), ParamTypes::default());
    let ctx = EvalContext::new(&types, &NoSession);
    let resolver = Resolver::new(&ctx, &params);
    let mut operators = expr::registry::all_operators();
    operators.retain(|def| def.plain_comparison.is_some());
    assert!(operators.len() >= 30, "{}", operators.len());
    for def in operators {
        let ArgPattern::Exact(ty) = &def.args[0] else { panic!("{def:?}") };
        let values = match ty {
            SqlType::Text => ["a", "a ", "é"].map(Datum::text),
            SqlType::Date => [i32::MIN, 0, i32::MAX].map(Datum::Date),
            SqlType::Timestamp => [i64::MIN, 0, i64::MAX].map(Datum::Timestamp),
            SqlType::Timestamptz => [i64::MIN, 0, i64::MAX].map(Datum::Timestamptz),
            _ => [[0; 16], [0x7f; 16], [0x80; 16]].map(Datum::Uuid),
        };
        let values = Vec::from_iter(values.into_iter().chain([Datum::Null]));
        let column = |index: usize| Expr::Column { index, ty: ty.clone().into() };
        let call = resolver.resolve_operator(def.name, Some(column(0)), column(1), None).unwrap();
        let Expr::Call { func, .. } = &call else { panic!("{call:?}") };
        for a in &values {
            for b in &values {
                let row = [a.clone(), b.clone()];
                let (evaluated, called) = (call.eval(&row, &ctx), func.call(&row, &ctx));
                assert_eq!(format!("{evaluated:?}"), format!("{called:?}"), "{} {row:?}", def.name);
            }
        }
    }
}
