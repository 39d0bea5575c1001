//! What statements that differ only in their literals have in common: a number, and a text without the literals.
//!
//! ```text
//! SELECT * FROM t WHERE a = -5 AND b IN ('x', 'y') ORDER BY 1  -- from the cart
//! SELECT * FROM t WHERE a = $1 AND b IN ($2 /*, ... */) ORDER BY 1
//! ```
//!
//! Blanks, comments and the case of keywords do not matter, and a parameter counts as a literal. It goes by tokens, so
//! equal names in different schemas of the search path are not told apart.

use crate::lexer::{Tok, Token};
use datum::keywords::is_reserved;
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// A longer text is cut; the id covers all of it.
const TEXT_BYTES_MAX: usize = 2048;
/// A longer integer is no column position.
const POSITION_DIGITS_MAX: usize = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fingerprint {
    /// Stored pins and blocks hold it, so it must be equal in all releases.
    pub id: i64,
    pub text: Arc<str>,
}

impl Fingerprint {
    /// `tokens` are those of one statement of `sql`.
    pub(super) fn of(sql: &str, tokens: &[Token]) -> Self {
        let parameter = |token: &Token| if let Tok::Param(number) = token.tok { number } else { 0 };
        let mut last_number = u64::from(tokens.iter().map(parameter).max().unwrap_or(0));
        let (mut hasher, mut text) = (DefaultHasher::new(), String::new());
        let mut positions = Positions::default();
        // SET takes words as values, too.
        let (mut at, mut is_set_value) = (0, false);
        while let Some(token) = tokens.get(at) {
            let source = &sql[token.start..token.end];
            let literal = literal_at(tokens, at).filter(|_| !positions.is_at(tokens, at));
            let is_value = is_set_value && matches!(token.tok, Tok::Word(_) | Tok::Quoted(_));
            let literal = literal.or(is_value.then_some(Literal { end: at + 1, is_list: false }));
            is_set_value |= is_word(&tokens[0].tok, &["set"])
                && (source == "=" || is_word(&token.tok, &["to"]));
            positions.pass(tokens, at);
            match (&literal, &token.tok) {
                (Some(_), _) => 0u8.hash(&mut hasher),
                (None, Tok::Word(word)) => word.hash(&mut hasher),
                (None, _) => source.hash(&mut hasher),
            }
            if text.len() <= TEXT_BYTES_MAX {
                let gap = at.checked_sub(1).map_or("", |last| &sql[tokens[last].end..token.start]);
                text.push_str(if gap.trim_ascii().is_empty() { clip(gap) } else { " " });
                match &literal {
                    Some(_) if !matches!(token.tok, Tok::Param(_)) => {
                        last_number += 1;
                        let _ = write!(text, "${last_number}");
                    }
                    _ => text.push_str(clip(source)),
                }
                if literal.as_ref().is_some_and(|literal| literal.is_list) {
                    text.push_str(" /*, ... */");
                }
            }
            at = literal.map_or(at + 1, |literal| literal.end);
        }
        if text.len() > TEXT_BYTES_MAX {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
            text.push_str(" ...");
        }
        Self { id: hasher.finish().cast_signed(), text: text.into() }
    }
}

fn clip(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// A literal with its sign, or the whole list of an IN that has nothing but literals.
struct Literal {
    /// The position of the token after it.
    end: usize,
    is_list: bool,
}

fn literal_at(tokens: &[Token], at: usize) -> Option<Literal> {
    let single = Literal { end: literal_end(tokens, at)?, is_list: false };
    let follows_in = matches!(
        &tokens[..at],
        [.., Token { tok: Tok::Word(word), .. }, Token { tok: Tok::LParen, .. }] if word == "in"
    );
    let mut end = single.end;
    while follows_in && let Some(token) = tokens.get(end) {
        match (&token.tok, literal_end(tokens, end + 1)) {
            (Tok::Comma, Some(next)) => end = next,
            (Tok::RParen, _) => return Some(Literal { end, is_list: end > single.end }),
            _ => break,
        }
    }
    Some(single)
}

fn literal_end(tokens: &[Token], at: usize) -> Option<usize> {
    let is_number = |tok: &Tok| matches!(tok, Tok::Int(_) | Tok::Decimal(_) | Tok::Param(_));
    match &tokens.get(at)?.tok {
        Tok::Str(_) | Tok::Bits(_) => Some(at + 1),
        Tok::Op(sign) if sign == "-" && is_number(&tokens.get(at + 1)?.tok) => {
            let expects_operand = match &tokens[at.checked_sub(1)?].tok {
                Tok::Op(_) | Tok::LParen | Tok::LBracket | Tok::Comma => true,
                Tok::Word(word) => word != "end" && is_reserved(word) || word == "between",
                _ => false,
            };
            expects_operand.then_some(at + 2)
        }
        tok => is_number(tok).then_some(at + 1),
    }
}

/// Finds the integers that are column positions, as in `GROUP BY 1, 2`.
#[derive(Default)]
struct Positions {
    depth: usize,
    /// The depth of the BY list that is being read.
    list: Option<usize>,
}

impl Positions {
    fn is_at(&self, tokens: &[Token], at: usize) -> bool {
        self.list == Some(self.depth)
            && matches!(&tokens[at].tok, Tok::Int(digits) if digits.len() <= POSITION_DIGITS_MAX)
            && matches!(&tokens[at - 1].tok, Tok::Comma) | is_word(&tokens[at - 1].tok, &["by"])
            && !matches!(tokens.get(at + 1), Some(Token { tok: Tok::Op(_) | Tok::Typecast, .. }))
    }

    fn pass(&mut self, tokens: &[Token], at: usize) {
        const LIST_ENDS: [&str; 7] =
            ["having", "window", "limit", "select", "values", "returning", "on"];
        let tok = &tokens[at].tok;
        let follows = |words| at > 0 && is_word(&tokens[at - 1].tok, words);
        match tok {
            Tok::LParen | Tok::LBracket => self.depth += 1,
            Tok::RParen | Tok::RBracket => {
                self.list = self.list.filter(|list| *list < self.depth);
                self.depth = self.depth.saturating_sub(1);
            }
            _ if is_word(tok, &["by"]) && follows(&["group", "order"]) => {
                self.list = Some(self.depth)
            }
            _ if self.list == Some(self.depth) && is_word(tok, &LIST_ENDS) => self.list = None,
            _ => {}
        }
    }
}

fn is_word(tok: &Tok, words: &[&str]) -> bool {
    matches!(tok, Tok::Word(word) if words.contains(&word.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fingerprint(sql: &str) -> Fingerprint {
        crate::parse_one(sql, crate::TableOptionRules::NONE).unwrap().fingerprint
    }

    #[test]
    fn literals_and_comments_are_removed() {
        for (sql, text) in [
            ("select a - 1, -2.5, E'x' /* secret */ from t", "select a - $1, $2, $3 from t"),
            ("SELECT $2, 'a'\n  FROM t LIMIT 3;", "SELECT $2, $3\n  FROM t LIMIT $4"),
            ("select 1 where a in (1, -2, $$x$$)", "select $1 where a in ($2 /*, ... */)"),
            ("select 1 where a in (1, b)", "select $1 where a in ($2, b)"),
            (
                "select a, 7 from t group by 1, 2 order by 2, 5 + a",
                "select a, $1 from t group by 1, 2 order by 2, $2 + a",
            ),
            (
                "select a from t group by 1 union select 3, 4",
                "select a from t group by 1 union select $1, $2",
            ),
            ("create sequence s increment by 7", "create sequence s increment by $1"),
            ("select 1 as by, 2, max(a order by 4242)", "select $1 as by, $2, max(a order by $3)"),
            ("set app.key to \"secret\", other", "set app.key to $1, $2"),
            ("create role r password 'secret'", "create role r password $1"),
        ] {
            assert_eq!(&*fingerprint(sql).text, text);
        }
    }

    #[test]
    fn statements_of_one_shape_have_one_id() {
        let id = fingerprint("update t set a = a + 5 where b in (1)").id;
        for same in [
            "UPDATE t SET a=a+ -7 WHERE b IN (1, 2, 3) -- why",
            "update t set a = a + -$1 where b in ($2, $3)",
        ] {
            assert_eq!(fingerprint(same).id, id, "{same}");
        }
        for other in
            ["update t set a = a - 5 where b in (1)", "update u set a = a + 5 where b in (1)"]
        {
            assert_ne!(fingerprint(other).id, id, "{other}");
        }
    }

    /// A compiler whose `DefaultHasher` is not SipHash 1-3 would void the stored rules.
    #[test]
    fn ids_are_those_of_the_released_version() {
        assert_eq!(
            fingerprint("select relname from pg_class where oid = 1259").id,
            8512980334039497191
        );
    }

    #[test]
    fn a_long_text_is_cut_but_counts_whole() {
        let long = |last: &str| fingerprint(&format!("select {}{last}", "é, ".repeat(1000)));
        assert!(long("a").text.len() < TEXT_BYTES_MAX + 10);
        assert_ne!(long("a").id, long("b").id);
    }
}
