//! Literals lifted out of a statement's text, so that texts that differ in them share a plan.
//!
//! ```text
//! SELECT v FROM t WHERE k = 'a' AND w > -3 ORDER BY 1
//! SELECT v FROM t WHERE k = $1 AND w > -$2 ORDER BY 1      'a', 3
//! ```
//!
//! An integer is lifted where it is an operand (after `=`, `<`, `>`, `+`, `-`, `*`, `/`, `%`) or a value
//! of an INSERT. There it means the same as a parameter of the type that it has by its size. Where a
//! number is syntax (LIMIT, ORDER BY, a type's length) it stays. Text that this scanner does not
//! understand for certain (comments, dollar quotes, escapes, several statements) is left alone: the
//! parser is the only judge of SQL.
//!
//! A string is lifted after `=` and as a value of an INSERT. The binder infers its parameter's type.
//!
//! Equal literals become different parameters. The binder says where that would change the result
//! (`Planned::depends_on_literals`), and such statements share no plan.

use datum::{Datum, SqlType};
use std::borrow::Cow;

/// Longer texts are loads, not statements that come again.
const TEXT_BYTES_MAX: usize = 4 << 10;
const LITERALS_MAX: usize = 64;

#[derive(Debug, PartialEq)]
pub(crate) struct Lifted<'a> {
    /// With `$1`, `$2`, ... where the literals were.
    pub text: String,
    pub literals: Vec<Literal<'a>>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Literal<'a> {
    Integer(Datum),
    /// Without its quotes.
    String(Cow<'a, str>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strings {
    Lift,
    Keep,
}

/// `None` if there is nothing to lift, or doubt.
pub(super) fn lift(sql: &str, strings: Strings) -> Option<Lifted<'_>> {
    let sql = sql.trim_matches(|c: char| c.is_ascii_whitespace() || c == ';');
    let bytes = sql.as_bytes();
    if bytes.len() > TEXT_BYTES_MAX || !begins_well(bytes) {
        return None;
    }
    let mut lifted = Lifted { text: String::with_capacity(bytes.len() + 8), literals: vec![] };
    // Up to where the text is copied, and the last byte that was not blank.
    let (mut copied, mut at, mut before) = (0, 0, b' ');
    // How deep in parentheses it is, and VALUES was.
    let (mut depth, mut values) = (0, None);
    while at < bytes.len() {
        let start = at;
        let byte = bytes[at];
        at += 1;
        let is_value = values == Some(depth - 1) && matches!(before, b'(' | b',');
        match byte {
            b' ' | b'\t' | b'\n' | b'\r' => continue,
            b'"' => at += sql[at..].find('"')? + 1,
            b'\'' => {
                at += sql[at..].find('\'')? + 1;
                while bytes.get(at) == Some(&b'\'') {
                    at += sql[at + 1..].find('\'')? + 2;
                }
                if strings == Strings::Lift
                    && (before == b'=' || is_value)
                    // It would become part of the parameter's number.
                    && !bytes.get(at).is_some_and(|b| continues_word(*b) || *b == b'.')
                {
                    lifted.text.push_str(&sql[copied..start]);
                    lifted.push(Literal::quoted(&sql[start + 1..at - 1]))?;
                    copied = at;
                }
            }
            b'$' | b'\\' | b';' => return None,
            b'(' => depth += 1,
            b')' => {
                depth -= 1;
                values = values.filter(|at| *at <= depth);
            }
            b'-' | b'/' if bytes.get(at) == Some(&(if byte == b'-' { b'-' } else { b'*' })) => {
                return None;
            }
            b'0'..=b'9' => {
                while bytes.get(at).is_some_and(|b| continues_word(*b) || *b == b'.') {
                    at += 1;
                }
                let operand = b"=<>+-*/%".contains(&before);
                if (operand || is_value)
                    && let Ok(number) = sql[start..at].parse::<i64>()
                    // With its sign this is an integer, and without it a bigint.
                    && !(before == b'-' && -number == i64::from(i32::MIN))
                {
                    lifted.text.push_str(&sql[copied..start]);
                    lifted.push(Literal::integer(number))?;
                    copied = at;
                }
            }
            _ if continues_word(byte) => {
                while bytes.get(at).is_some_and(|b| continues_word(*b)) {
                    at += 1;
                }
                // E'..', B'..', U&"..": not as other quotes.
                if matches!(bytes.get(at), Some(b'\'' | b'&')) {
                    return None;
                }
                if sql[start..at].eq_ignore_ascii_case("values") {
                    values = Some(depth);
                } else if values == Some(depth) {
                    // Its rows are over.
                    values = None;
                }
            }
            _ => {}
        }
        before = bytes[at - 1];
    }
    lifted.text.push_str(&sql[copied..]);
    (!lifted.literals.is_empty()).then_some(lifted)
}

impl<'a> Literal<'a> {
    fn integer(number: i64) -> Self {
        Self::Integer(i32::try_from(number).map_or(Datum::Int8(number), Datum::Int4))
    }

    fn quoted(text: &'a str) -> Self {
        Self::String(if text.contains('\'') { text.replace("''", "'").into() } else { text.into() })
    }
}

impl<'a> Lifted<'a> {
    /// Of the parameters. That of a string is to be inferred.
    pub fn types(&self) -> Vec<SqlType> {
        let of = |literal: &Literal<'_>| match literal {
            Literal::Integer(Datum::Int4(_)) => SqlType::Int4,
            Literal::Integer(_) => SqlType::Int8,
            Literal::String(_) => SqlType::Unknown,
        };
        self.literals.iter().map(of).collect()
    }

    pub fn has_strings(&self) -> bool {
        self.literals.iter().any(|literal| matches!(literal, Literal::String(_)))
    }

    fn push(&mut self, literal: Literal<'a>) -> Option<()> {
        self.literals.push(literal);
        self.text.push('$');
        let index = self.literals.len();
        if index >= 10 {
            self.text.push((b'0' + (index / 10) as u8) as char);
        }
        self.text.push((b'0' + (index % 10) as u8) as char);
        (index < LITERALS_MAX).then_some(())
    }
}

fn begins_well(bytes: &[u8]) -> bool {
    let first = bytes.iter().position(|b| b.is_ascii_alphabetic()).unwrap_or(bytes.len());
    let word = bytes.get(first..first + 6).unwrap_or_default();
    bytes[..first].iter().all(|b| b.is_ascii_whitespace())
        && [&b"select"[..], b"insert", b"update", b"delete"]
            .iter()
            .any(|known| word.eq_ignore_ascii_case(known))
}

fn continues_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || byte >= 0x80
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lifted(sql: &str) -> Option<(String, Vec<i64>)> {
        let lifted = lift(sql, Strings::Keep)?;
        let integer = |literal: &Literal<'_>| match literal {
            Literal::Integer(value) => value.as_i64(),
            Literal::String(_) => None,
        };
        Some((lifted.text, lifted.literals.iter().map(integer).collect::<Option<_>>()?))
    }

    #[test]
    fn strings_are_lifted_after_an_equals_sign_and_as_values() {
        let string = |text: &'static str| Literal::String(text.into());
        let insert = lift("insert into t values ('it''s', 1, '', '''', f('a'))", Strings::Lift);
        let literals = vec![string("it's"), Literal::integer(1), string(""), string("'")];
        let text = "insert into t values ($1, $2, $3, $4, f('a'))".to_owned();
        assert_eq!(insert, Some(Lifted { text, literals }));
        let update = lift(r"update t set a = 'é\;' where j ->> 'k' = '$1'::text", Strings::Lift);
        let text = "update t set a = $1 where j ->> 'k' = $2::text".to_owned();
        assert_eq!(update, Some(Lifted { text, literals: vec![string(r"é\;"), string("$1")] }));
        for sql in
            ["select a = 'x'1", "select a like 'x'", "select a = date 'x'", "select a = 'x''"]
        {
            assert_eq!(lift(sql, Strings::Lift), None, "{sql}");
        }
    }

    #[test]
    fn operands_and_inserted_values_are_lifted() {
        let cases = [
            (" SELECT v FROM t WHERE k = 12 ;\n", "SELECT v FROM t WHERE k = $1", vec![12]),
            (
                "UPDATE t SET a = a + -5 WHERE k=3000000000",
                "UPDATE t SET a = a + -$1 WHERE k=$2",
                vec![5, 3_000_000_000],
            ),
            (
                "insert into h (a, b) values (1, 22, now(), -3)",
                "insert into h (a, b) values ($1, $2, now(), -$3)",
                vec![1, 22, 3],
            ),
            (
                "select t1.a from t1 where 'k = 5' < \"x = 6\" and a = 7",
                "select t1.a from t1 where 'k = 5' < \"x = 6\" and a = $1",
                vec![7],
            ),
        ];
        for (sql, text, values) in cases {
            assert_eq!(lifted(sql), Some((text.to_owned(), values)), "{sql}");
        }
        assert_eq!(lift("select 2 = 3000000000", Strings::Keep).unwrap().types(), [SqlType::Int8]);
        let ordered = "insert into h select * from (values (1, 2)) v order by 1, 2 limit 1";
        let ordered = lifted(ordered).unwrap();
        assert!(ordered.0.ends_with("(values ($1, $2)) v order by 1, 2 limit 1"), "{}", ordered.0);
        let inner = lifted("insert into h values ((select a from t order by 1, 2), 3)").unwrap();
        assert!(inner.0.ends_with("order by 1, 2), $1)"), "{}", inner.0);
    }

    #[test]
    fn what_is_syntax_or_unclear_stays() {
        for sql in [
            "select a from t order by 1 limit 5",
            "select a::numeric(5,2), t2.b from t2 fetch first 3 rows only",
            "select * from t where a = 1.5 or a = 1e5 or a = 0x1F or a = 99999999999999999999",
            "select a[1] from t",
            "select 1; select k = 2",
            "select a from t where a = 1 -- = 2",
            "select a from t where a = 1 /* = 2 */",
            "select a from t where a = $1 and b = 2",
            "select E'\\' = 1' from t",
            "select a from t where a = E'x' and b = 1",
            "select 'unclosed = 1",
            "create table t (a int default = 1)",
            "-- hello\nselect a = 1",
        ] {
            assert_eq!(lift(sql, Strings::Lift), None, "{sql}");
        }
    }
}
