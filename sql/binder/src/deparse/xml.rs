//! The syntax of XMLELEMENT and its kind, from the arguments that the parser made of it.

use datum::keywords::quote_identifier;
use syntax::ast::{Expr as Ast, ExprKind};

/// `args` are the `values`, printed. `None` for any other function.
pub(super) fn xml_syntax(function: &str, values: &[&Ast], args: &[String]) -> Option<String> {
    let name = |at: usize| match &values.get(at)?.kind {
        ExprKind::Str(name) => Some(quote_identifier(name).into_owned()),
        _ => None,
    };
    let number = |at: usize| match &values.get(at)?.kind {
        ExprKind::Int(digits) => digits.parse::<usize>().ok(),
        _ => None,
    };
    let pairs = |from: usize, to: usize| {
        let pair = |at: usize| Some(format!("{} AS {}", args.get(at + 1)?, name(at)?));
        (from..to).step_by(2).map(pair).collect::<Option<Vec<_>>>().map(|all| all.join(", "))
    };
    let parts = match (function, args) {
        ("xmlelement", _) => {
            let content = 2 + 2 * number(1)?;
            let mut parts = vec![format!("NAME {}", name(0)?)];
            if content > 2 {
                parts.push(format!("XMLATTRIBUTES({})", pairs(2, content)?));
            }
            parts.extend_from_slice(args.get(content..)?);
            parts
        }
        ("xmlforest", _) => vec![pairs(0, args.len())?],
        ("xmlpi", [_, content @ ..]) => {
            std::iter::once(format!("NAME {}", name(0)?)).chain(content.iter().cloned()).collect()
        }
        ("xmlroot", [value, version, _]) => {
            let version = match values[1].kind {
                ExprKind::Null => "NO VALUE",
                _ => version.as_str(),
            };
            let standalone = ["YES", "NO", "NO VALUE"].get(number(2)?);
            let mut parts = vec![value.clone(), format!("VERSION {version}")];
            parts.extend(standalone.map(|word| format!("STANDALONE {word}")));
            parts
        }
        ("xmlserialize", [value, _, typed]) => {
            let is_document = matches!(values[1].kind, ExprKind::Bool(true));
            let form = if is_document { "DOCUMENT" } else { "CONTENT" };
            vec![format!("{form} {value} AS {}", typed.strip_prefix("NULL::")?)]
        }
        _ => return None,
    };
    Some(format!("{}({})", function.to_ascii_uppercase(), parts.join(", ")))
}
