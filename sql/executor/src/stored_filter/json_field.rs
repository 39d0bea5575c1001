//! Recognizes `column -> 'a' ->> 'b'`, which a test can find in the stored bytes of a jsonb value.

use datum::SqlType;
use expr::Expr;

/// The jsonb value that `expr` takes a field of as text, and the keys on the way there.
pub(super) fn split(expr: &Expr) -> Option<(&Expr, Vec<&Expr>)> {
    let (mut document, last) = operands(expr, "->>")?;
    let mut keys = vec![last];
    while let Some((outer, key)) = operands(document, "->") {
        document = outer;
        keys.push(key);
    }
    keys.reverse();
    Some((document, keys))
}

fn operands<'e>(expr: &'e Expr, operator: &str) -> Option<(&'e Expr, &'e Expr)> {
    let Expr::Call { func, args, .. } = expr else { return None };
    let [document, key] = args.as_slice() else { return None };
    let is_built_in = func.routine.is_none() && func.def.name == operator;
    (is_built_in && *document.sql_type() == SqlType::Jsonb && *key.sql_type() == SqlType::Text)
        .then_some((document, key))
}
