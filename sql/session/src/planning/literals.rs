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
//! A template of more [`Reach`] lifts further literals. The binder infers the type of a string's parameter.
//!
//! Equal literals become different parameters. The binder says where that would change the result
//! (`Planned::depends_on_literals`), and such statements share no plan.

use datum::{Datum, SqlType};
use std::borrow::Cow;

/// Longer texts are loads, not statements that come again.
const TEXT_BYTES_MAX: usize = 4 << 10;
const LITERALS_MAX: usize = 64;
/// The binder makes a hash set of so many constants. A parameter would be compared item by item, unless a scan tests a column.
const HASHED_ITEMS_MIN: usize = 16;

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Lifted<'a> {
    /// With `$1`, `$2`, ... where the literals were.
    pub text: String,
    pub literals: Vec<Literal<'a>>,
    /// It has lifted more than [`Reach::Integers`] would.
    pub is_wide: bool,
    /// Strings or other values are left in the text, so the next statement may well have another text.
    pub keeps_values: bool,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Literal<'a> {
    Number(Datum),
    /// Without its quotes.
    String(Cow<'a, str>),
}

/// Each lifts what the one before it does, and more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    Integers,
    /// Strings after `=` and as values of an INSERT.
    Strings,
    /// Decimal numbers, strings after any comparison, the items of an IN list and the bounds of BETWEEN.
    Wide,
}

/// `None` if there is nothing to lift, or doubt.
pub(super) fn lift(sql: &str, reach: Reach) -> Option<Lifted<'_>> {
    let sql = sql.trim_matches(|c: char| c.is_ascii_whitespace() || c == ';');
    if sql.len() > TEXT_BYTES_MAX || !begins_well(sql) {
        return None;
    }
    let lifted = Lifted { text: String::with_capacity(sql.len() + 8), ..Lifted::default() };
    let mut scanner = Scanner { sql, reach, lifted, at: 0, copied: 0, place: Place::default() };
    while scanner.at < sql.len() {
        scanner.token()?;
    }
    let mut lifted = scanner.lifted;
    lifted.text.push_str(&sql[scanner.copied..]);
    (!lifted.literals.is_empty()).then_some(lifted)
}

struct Scanner<'a> {
    sql: &'a str,
    reach: Reach,
    lifted: Lifted<'a>,
    at: usize,
    /// The text before this position is in `lifted`.
    copied: usize,
    place: Place<'a>,
}

/// What stands before a token.
#[derive(Default)]
struct Place<'a> {
    /// The last word or literal, or a single other character.
    token: &'a str,
    /// In parentheses.
    depth: i32,
    /// The depth of the word VALUES, while its rows last.
    values: Option<i32>,
    /// The depth of the items of an IN list that begins with a literal.
    list: Option<i32>,
    /// The depth of a BETWEEN whose AND is still to come.
    between: Option<i32>,
    /// The token is such a BETWEEN, or its AND.
    is_bound: bool,
    /// The word WHERE has come.
    is_after_where: bool,
    /// The last IN has a name on its left.
    tests_column: bool,
}

impl Place<'_> {
    fn is_inserted(&self) -> bool {
        self.values == Some(self.depth - 1) && matches!(self.token, "(" | ",")
    }

    fn is_listed(&self) -> bool {
        self.is_bound || (self.list == Some(self.depth) && matches!(self.token, "(" | ","))
    }

    fn follows(&self, words: &[&str]) -> bool {
        words.iter().any(|word| self.token.eq_ignore_ascii_case(word))
    }
}

impl<'a> Scanner<'a> {
    /// Passes one token or blank. `None` if the text has to be parsed.
    fn token(&mut self) -> Option<()> {
        let (sql, start) = (self.sql, self.at);
        self.at += 1;
        let mut is_bound = false;
        match sql.as_bytes()[start] {
            b' ' | b'\t' | b'\n' | b'\r' => return Some(()),
            b'"' => self.at += sql[self.at..].find('"')? + 1,
            b'\'' => self.string(start)?,
            b'0'..=b'9' => self.number(start)?,
            b'$' | b'\\' | b';' => return None,
            b'-' if self.peek() == Some(b'-') => return None,
            b'/' if self.peek() == Some(b'*') => return None,
            b'(' => {
                self.place.depth += 1;
                if self.place.follows(&["in"]) && self.is_list_to_lift() {
                    self.place.list = Some(self.place.depth);
                }
            }
            b')' => {
                let place = &mut self.place;
                place.depth -= 1;
                for open in [&mut place.values, &mut place.list, &mut place.between] {
                    *open = open.filter(|depth| *depth <= place.depth);
                }
            }
            byte if continues_word(byte) => is_bound = self.word(start)?,
            _ => {}
        }
        (self.place.token, self.place.is_bound) = (&sql[start..self.at], is_bound);
        Some(())
    }

    /// After the parenthesis of an IN.
    fn is_list_to_lift(&self) -> bool {
        let rest = self.sql[self.at..].trim_start();
        let is_short = || {
            rest.bytes().take_while(|byte| *byte != b')').filter(|byte| *byte == b',').count() + 1
                < HASHED_ITEMS_MIN
        };
        // A subquery begins otherwise, and may end with ORDER BY 1, 2.
        rest.starts_with(|first: char| first == '\'' || first.is_ascii_digit())
            && ((self.place.is_after_where && self.place.tests_column) || is_short())
    }

    fn peek(&self) -> Option<u8> {
        self.sql.as_bytes().get(self.at).copied()
    }

    /// Returns whether a bound of BETWEEN follows.
    fn word(&mut self, start: usize) -> Option<bool> {
        while self.peek().is_some_and(continues_word) {
            self.at += 1;
        }
        // E'..', B'..', U&"..": not as other quotes.
        if matches!(self.peek(), Some(b'\'' | b'&')) {
            return None;
        }
        let (word, place) = (&self.sql[start..self.at], &mut self.place);
        if word.eq_ignore_ascii_case("values") {
            place.values = Some(place.depth);
        } else if place.values == Some(place.depth) {
            // Its rows are over.
            place.values = None;
        }
        place.is_after_where |= word.eq_ignore_ascii_case("where");
        if word.eq_ignore_ascii_case("in") {
            place.tests_column = place.token != ")" && !place.follows(&["not"]);
        }
        // The bounds of a window's frame stay.
        if word.eq_ignore_ascii_case("between") && !place.follows(&["rows", "range", "groups"]) {
            place.between = Some(place.depth);
            return Some(true);
        }
        Some(
            word.eq_ignore_ascii_case("and")
                && place.between.take_if(|depth| *depth == place.depth).is_some(),
        )
    }

    fn string(&mut self, start: usize) -> Option<()> {
        let sql = self.sql;
        self.at += sql[self.at..].find('\'')? + 1;
        while self.peek() == Some(b'\'') {
            self.at += sql[self.at + 1..].find('\'')? + 2;
        }
        let before = sql[..start].trim_end();
        let operator =
            &before[before.trim_end_matches(|c| "+-*/<>=~!@#%^&|`?".contains(c)).len()..];
        let reach = match operator {
            // It would become part of the parameter's number.
            _ if self.peek().is_some_and(|next| continues_word(next) || next == b'.') => None,
            _ if operator.ends_with('=') || self.place.is_inserted() => Some(Reach::Strings),
            "<" | ">" | "<>" => Some(Reach::Wide),
            _ => self.place.is_listed().then_some(Reach::Wide),
        };
        self.lift_from(
            start,
            reach.map(|reach| (reach, Literal::quoted(&sql[start + 1..self.at - 1]))),
        )
    }

    fn number(&mut self, start: usize) -> Option<()> {
        while self.peek().is_some_and(|next| continues_word(next) || next == b'.') {
            self.at += 1;
        }
        let (digits, place) = (&self.sql[start..self.at], &self.place);
        let is_value = place.is_inserted()
            || matches!(place.token, "=" | "<" | ">" | "+" | "-" | "*" | "/" | "%");
        let literal = match digits.parse::<i64>() {
            _ if !is_value && !place.is_listed() => return Some(()),
            // A division of constants by zero fails even if no row reaches it.
            _ if matches!(place.token, "/" | "%") && digits.trim_matches(['0', '.']).is_empty() => {
                return Some(());
            }
            // With its sign this is an integer, and without it a bigint.
            Ok(number) if place.token == "-" && -number == i64::from(i32::MIN) => return Some(()),
            Ok(number) => Some((
                if is_value { Reach::Integers } else { Reach::Wide },
                Literal::integer(number),
            )),
            Err(_) => Literal::decimal(digits).map(|literal| (Reach::Wide, literal)),
        };
        self.lift_from(start, literal)
    }

    /// `literal`: with the least reach that lifts it. `None` for a value that always stays.
    fn lift_from(&mut self, start: usize, literal: Option<(Reach, Literal<'a>)>) -> Option<()> {
        let Some((reach, literal)) = literal.filter(|(reach, _)| *reach <= self.reach) else {
            self.lifted.keeps_values = true;
            return Some(());
        };
        self.lifted.is_wide |= reach > Reach::Integers;
        self.lifted.text.push_str(&self.sql[self.copied..start]);
        self.copied = self.at;
        self.lifted.push(literal)
    }
}

impl<'a> Literal<'a> {
    fn integer(number: i64) -> Self {
        Self::Number(i32::try_from(number).map_or(Datum::Int8(number), Datum::Int4))
    }

    /// Only digits on both sides of a point.
    fn decimal(text: &str) -> Option<Self> {
        let (whole, fraction) = text.split_once('.')?;
        let is_plain = [whole, fraction]
            .iter()
            .all(|part| !part.is_empty() && part.bytes().all(|byte| byte.is_ascii_digit()));
        Some(Self::Number(Datum::Numeric(text.parse().ok().filter(|_| is_plain)?)))
    }

    fn quoted(text: &'a str) -> Self {
        Self::String(if text.contains('\'') { text.replace("''", "'").into() } else { text.into() })
    }
}

impl<'a> Lifted<'a> {
    /// Of the parameters. That of a string is to be inferred.
    pub fn types(&self) -> Vec<SqlType> {
        let of = |literal: &Literal<'_>| match literal {
            Literal::Number(Datum::Int4(_)) => SqlType::Int4,
            Literal::Number(Datum::Int8(_)) => SqlType::Int8,
            Literal::Number(_) => SqlType::Numeric,
            Literal::String(_) => SqlType::Unknown,
        };
        self.literals.iter().map(of).collect()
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

fn begins_well(sql: &str) -> bool {
    let word = &sql[..sql.bytes().position(|byte| !continues_word(byte)).unwrap_or(sql.len())];
    ["select", "insert", "update", "delete", "with"]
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
        let lifted = lift(sql, Reach::Integers)?;
        let integer = |literal: &Literal<'_>| match literal {
            Literal::Number(value) => value.as_i64(),
            Literal::String(_) => None,
        };
        Some((lifted.text, lifted.literals.iter().map(integer).collect::<Option<_>>()?))
    }

    #[test]
    fn strings_are_lifted_after_an_equals_sign_and_as_values() {
        let string = |text: &'static str| Literal::String(text.into());
        let insert = lift("insert into t values ('it''s', 1, '', '''', f('a'))", Reach::Wide);
        let literals = vec![string("it's"), Literal::integer(1), string(""), string("'")];
        let text = "insert into t values ($1, $2, $3, $4, f('a'))".to_owned();
        assert_eq!(insert, Some(Lifted { text, literals, is_wide: true, keeps_values: true }));
        let update = lift(r"update t set a = 'é\;' where j ->> 'k' = '$1'::text", Reach::Wide);
        let text = "update t set a = $1 where j ->> 'k' = $2::text".to_owned();
        let literals = vec![string(r"é\;"), string("$1")];
        assert_eq!(update, Some(Lifted { text, literals, is_wide: true, keeps_values: true }));
        for sql in
            ["select a = 'x'1", "select a like 'x'", "select a = date 'x'", "select a = 'x''"]
        {
            assert_eq!(lift(sql, Reach::Wide), None, "{sql}");
        }
    }

    #[test]
    fn a_wide_template_lifts_lists_bounds_and_decimals() {
        for (sql, text) in [
            (
                "select a in (1, 2, f(3, 4)), 5 order by 1, 2",
                "select a in ($1, $2, f(3, 4)), 5 order by 1, 2",
            ),
            ("select a in ('x'::uuid,'y'::uuid), 'z'", "select a in ($1::uuid,$2::uuid), 'z'"),
            (
                "select a > 'x', a <> 'y', j ->> 'k', j @> '1'",
                "select a > $1, a <> $2, j ->> 'k', j @> '1'",
            ),
            ("select a between 1 and 2 and 't'", "select a between $1 and $2 and 't'"),
            ("select a between (b and 't') and 'x'", "select a between (b and 't') and $1"),
            ("select a = 1, 1 / 0.0, a % 0", "select a = $1, 1 / 0.0, a % 0"),
            ("with w as (select a * 1.50) table w", "with w as (select a * $1) table w"),
            (
                "select a = 1 and b in (select c, d order by 1, 2)",
                "select a = $1 and b in (select c, d order by 1, 2)",
            ),
            (
                "select sum(a + 1) over (rows between 1 preceding and 2 following)",
                "select sum(a + $1) over (rows between 1 preceding and 2 following)",
            ),
        ] {
            assert_eq!(lift(sql, Reach::Wide).unwrap().text, text);
        }
    }

    #[test]
    fn a_long_list_is_lifted_only_where_a_scan_tests_a_column() {
        let list = ["7"; HASHED_ITEMS_MIN].join(", ");
        for (sql, is_lifted) in
            [("select where a in", true), ("select a in", false), ("select where f(a) in", false)]
        {
            assert_eq!(lift(&format!("{sql} ({list})"), Reach::Wide).is_some(), is_lifted, "{sql}");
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
        assert_eq!(
            lift("select 2 = 3000000000", Reach::Integers).unwrap().types(),
            [SqlType::Int8]
        );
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
            "select * from t where a = 1. or a = 1.5e3 or a = 1e5 or a = 0x1F or a = 99999999999999999999",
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
            assert_eq!(lift(sql, Reach::Wide), None, "{sql}");
        }
    }
}
