//! A path in PostgreSQL's normal form: `$.a[*] ? (@ > 1)` prints as `$."a"[*]?(@ > 1)`.

use std::fmt::{Display, Formatter, Result};

use super::{JsonPath, LEVEL_LAST, Node, Precedence, Predicate, Step};
use crate::{Jsonb, json};

impl Display for JsonPath {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let mode = if self.is_strict { "strict " } else { "" };
        write!(f, "{mode}{}", Operand(&self.root, Precedence::Primary))
    }
}

trait Syntax: Display {
    /// Of the outermost operator; `None` if nothing around it can change its meaning.
    fn precedence(&self) -> Option<Precedence>;
}

impl Syntax for Node {
    fn precedence(&self) -> Option<Precedence> {
        match self {
            Self::Unary(..) => Some(Precedence::Sign),
            Self::Binary(operator, ..) => Some(operator.precedence()),
            Self::Predicate(predicate) => predicate.precedence(),
            _ => None,
        }
    }
}

impl Syntax for Predicate {
    fn precedence(&self) -> Option<Precedence> {
        match self {
            Self::Or(_) => Some(Precedence::Or),
            Self::And(_) => Some(Precedence::And),
            Self::Compare(..) | Self::StartsWith(..) => Some(Precedence::Comparison),
            Self::LikeRegex { .. } => Some(Precedence::Primary),
            Self::Not(_) | Self::IsUnknown(_) | Self::Exists(_) => None,
        }
    }
}

/// An operand of an operator of this precedence: in parentheses unless it binds more tightly.
struct Operand<'a, T>(&'a T, Precedence);

impl<T: Syntax> Display for Operand<'_, T> {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self.0.precedence() {
            Some(own) if own <= self.1 => write!(f, "({})", self.0),
            _ => self.0.fmt(f),
        }
    }
}

impl Display for Node {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::Literal(value) => {
                let mut text = String::new();
                json::format(value, &mut text);
                f.write_str(&text)
            }
            Self::Root => f.write_str("$"),
            Self::Current => f.write_str("@"),
            Self::Last => f.write_str("last"),
            Self::Variable(name) => write!(f, "${}", quoted(name)),
            Self::Path(start, steps) => {
                match **start {
                    Self::Literal(Jsonb::Number(_)) | Self::Predicate(_) => write!(f, "({start})")?,
                    _ => Operand(&**start, Precedence::Primary).fmt(f)?,
                }
                steps.iter().try_for_each(|step| step.fmt(f))
            }
            Self::Unary(sign, operand) => {
                write!(f, "{}{}", sign.text(), Operand(&**operand, Precedence::Sign))
            }
            Self::Binary(operator, left, right) => {
                infix(f, left, operator.text(), right, operator.precedence())
            }
            Self::Predicate(predicate) => predicate.fmt(f),
        }
    }
}

impl Display for Predicate {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        match self {
            Self::And(terms) => junction(f, terms, "&&", Precedence::And),
            Self::Or(terms) => junction(f, terms, "||", Precedence::Or),
            Self::Not(negated) => write!(f, "!({negated})"),
            Self::IsUnknown(tested) => write!(f, "({tested}) is unknown"),
            Self::Exists(path) => write!(f, "exists ({path})"),
            Self::Compare(operator, left, right) => {
                infix(f, left, operator.text(), right, Precedence::Comparison)
            }
            Self::StartsWith(text, prefix) => {
                infix(f, text, "starts with", prefix, Precedence::Comparison)
            }
            Self::LikeRegex { text, pattern, flags } => {
                write!(f, "{} like_regex {}", Operand(text, Precedence::Primary), quoted(pattern))?;
                if flags.is_empty() { Ok(()) } else { write!(f, " flag \"{flags}\"") }
            }
        }
    }
}

impl Display for Step {
    fn fmt(&self, f: &mut Formatter<'_>) -> Result {
        let level = |n: u32| if n == LEVEL_LAST { "last".to_owned() } else { n.to_string() };
        match self {
            Self::Key(key) => write!(f, ".{}", quoted(key)),
            Self::AnyKey => f.write_str(".*"),
            Self::AnyElement => f.write_str("[*]"),
            Self::Subscripts(subscripts) => {
                for (at, (from, to)) in subscripts.iter().enumerate() {
                    write!(f, "{}{from}", if at == 0 { '[' } else { ',' })?;
                    to.iter().try_for_each(|to| write!(f, " to {to}"))?;
                }
                f.write_str("]")
            }
            Self::Descendants { first: 0, last: LEVEL_LAST } => f.write_str(".**"),
            Self::Descendants { first, last } if first == last => {
                write!(f, ".**{{{}}}", level(*first))
            }
            Self::Descendants { first, last } => {
                write!(f, ".**{{{} to {}}}", level(*first), level(*last))
            }
            Self::Filter(predicate) => write!(f, "?({predicate})"),
            Self::Method(method) => write!(f, ".{}()", method.text()),
            Self::Convert(method, arguments) => {
                let arguments: Vec<String> = arguments.iter().map(i32::to_string).collect();
                write!(f, ".{}({})", method.text(), arguments.join(","))
            }
            Self::Datetime(template) => {
                write!(f, ".datetime({})", template.as_deref().map(quoted).unwrap_or_default())
            }
        }
    }
}

fn infix(
    f: &mut Formatter<'_>,
    left: &Node,
    symbol: &str,
    right: &Node,
    own: Precedence,
) -> Result {
    write!(f, "{} {symbol} {}", Operand(left, own), Operand(right, own))
}

/// Three terms print as `(a && b) && c`.
fn junction(f: &mut Formatter<'_>, terms: &[Predicate], symbol: &str, own: Precedence) -> Result {
    f.write_str(&"(".repeat(terms.len().saturating_sub(2)))?;
    for (at, term) in terms.iter().enumerate() {
        match at {
            0 => {}
            1 => write!(f, " {symbol} ")?,
            _ => write!(f, ") {symbol} ")?,
        }
        Operand(term, own).fmt(f)?;
    }
    Ok(())
}

fn quoted(text: &str) -> String {
    let mut out = String::new();
    json::escape(text, &mut out);
    out
}
