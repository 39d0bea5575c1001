//! Bound expressions printed as SQL text.

use datum::{SqlType, TypeContext};
use expr::cast::output_text;
use expr::print::Printer;
use expr::{EvalContext, Expr, NoSession, ParamTypes, Resolver};
use std::sync::Arc;

#[test]
fn printed_expressions_read_back_with_the_same_value_and_type() {
    functions::install();
    let types = TypeContext::default();
    let ctx = EvalContext::new(&types, &NoSession);
    let params = ParamTypes::default();
    let resolver = Resolver::new(&ctx, &params);
    let bind = |text: &str| {
        let expr = crate::small_parser::parse(text, &resolver).expect(text);
        resolver.default_unknown(expr).expect(text)
    };
    let answer = |expr: &Expr| {
        let value = expr.eval(&[], &ctx).expect("evaluates");
        (output_text(&value, expr.sql_type(), &ctx).unwrap(), expr.sql_type().clone())
    };
    for (text, expected) in [
        ("1 + 2 * 3", "(1 + (2 * 3))"),
        ("(1 + 2) * 3", "((1 + 2) * 3)"),
        ("1.50", "1.50"),
        ("5000000000", "'5000000000'::bigint"),
        ("'-1'::int4", "'-1'::integer"),
        ("'1'::numeric", "'1'::numeric"),
        ("'it''s \\ here'", "'it''s \\ here'::text"),
        ("'2024-05-06'::date", "'2024-05-06'::date"),
        ("null::int4", "NULL::integer"),
        ("upper('a') || 'b'", "(upper('a'::text) || 'b'::text)"),
        ("(1 + 1)::text", "((1 + 1))::text"),
        ("coalesce(null, 1)", "COALESCE(NULL::integer, 1)"),
        ("array[1, 2]", "ARRAY[1, 2]"),
    ] {
        let expr = bind(text);
        let printed = Printer { ctx, columns: &[], variables: &[] }.print(&expr);
        assert_eq!(printed, expected);
        assert_eq!(answer(&bind(&printed.to_lowercase())), answer(&expr), "{text}");
    }
}

#[test]
fn columns_and_correlation_variables_print_as_their_names() {
    functions::install();
    let types = TypeContext::default();
    let ctx = EvalContext::new(&types, &NoSession);
    let columns: [Arc<str>; 2] = ["t.a".into(), "t.\"B\"".into()];
    let variables: [Arc<str>; 1] = ["u.ok".into()];
    let expr = Expr::Or(vec![
        Expr::IsNull { arg: Box::new(Expr::column(1, SqlType::Int4)), negated: true },
        Expr::Not(Box::new(Expr::Subquery { index: 0, ty: SqlType::Bool.into() })),
        Expr::param(2, SqlType::Bool, None),
    ]);
    let printed = Printer { ctx, columns: &columns, variables: &variables }.print(&expr);
    assert_eq!(printed, "((t.\"B\" IS NOT NULL) OR (NOT u.ok) OR $3)");
}
