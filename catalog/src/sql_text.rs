//! Finds and replaces names inside stored SQL text, token by token.

use crate::deparse::qualified;
use crate::{BoundSql, Catalog, ConstraintKind, Oid, TableDescriptor};
use datum::blanks::is_blank;
use datum::keywords::quote_identifier;

/// Replaces the identifier `from` by `to` in SQL text over one table's columns. Strings, function names and `x.from` with another
/// `x` than the table stay.
fn rename_in_sql(sql: &str, table: &str, from: &str, to: &str) -> String {
    let tokens: Vec<Token<'_>> = Tokens { rest: sql }.collect();
    let significant = |at: usize| !matches!(tokens[at], Token::Space(_));
    let mut out = String::with_capacity(sql.len() + to.len());
    for (at, token) in tokens.iter().enumerate() {
        let before: Vec<usize> = (0..at).rev().filter(|&i| significant(i)).take(2).collect();
        let next = (at + 1..tokens.len()).find(|&i| significant(i));
        let is_call = next.is_some_and(|i| tokens[i].text() == "(");
        let qualifier = before.first().filter(|&&i| tokens[i].text() == ".").map(|_| {
            before.get(1).map_or(String::new(), |&i| tokens[i].identifier().unwrap_or_default())
        });
        let text_at = |at: Option<usize>| at.map_or("", |i| tokens[i].text());
        let is = |a: &str, b: &str| a.eq_ignore_ascii_case(b);
        let is_string =
            |at: Option<usize>| at.is_some_and(|i| matches!(tokens[i], Token::String(_)));
        let (last, word) = (before.first().copied(), token.text());
        // `x::date`, `CAST(x AS date)`, `date '2026-01-01'`
        let is_type = text_at(last) == ":" || is(text_at(last), "as") || is_string(next);
        // `extract(day FROM x)`, `interval '1' day`
        let is_field = is_string(last)
            || (is(text_at(next), "from") && is(text_at(before.get(1).copied()), "extract"));
        // `timestamp with time zone`, `x AT TIME ZONE 'UTC'`
        let is_zone = (is(word, "time") && is(text_at(next), "zone"))
            || (is(text_at(last), "time") && is(word, "zone"));
        let is_type = is_type || is_field || is_zone;
        let ours = qualifier.is_none_or(|q| q == table) && !is_call && !is_type;
        match token.identifier() {
            Some(name) if name == from && ours => out.push_str(&quote_identifier(to)),
            Some(_) | None => out.push_str(token.text()),
        }
    }
    out
}

/// Gives `table` a new name, also where its checks, generated columns and partial indexes qualify a column with it.
pub fn rename_table(table: &mut TableDescriptor, to: &str) {
    let checks = table.constraints.iter_mut().filter_map(|constraint| match &mut constraint.kind {
        ConstraintKind::Check(check) => Some(&mut check.sql),
        _ => None,
    });
    let generated =
        table.columns.iter_mut().filter_map(|column| Some(&mut column.generated.as_mut()?.sql));
    let predicates = table.indexes.iter_mut().filter_map(|index| index.predicate.as_mut());
    for sql in checks.chain(generated).chain(predicates).chain(&mut table.options.expiration) {
        *sql = sql.renamed(|sql| requalified(sql, &table.name, to));
    }
    table.name = to.to_owned();
}

pub fn requalified(sql: &str, from: &str, to: &str) -> String {
    let tokens: Vec<Token<'_>> = Tokens { rest: sql }.collect();
    let texts = tokens.iter().enumerate().map(|(at, token)| {
        let mut rest = tokens[at + 1..]
            .iter()
            .filter(|token| !matches!(token, Token::Space(_)))
            .map(Token::text);
        // In `from.x(...)` and `from.x.y` it is a schema.
        let is_table = token.identifier().as_deref() == Some(from)
            && rest.next() == Some(".")
            && !matches!(rest.nth(1), Some("(" | "."));
        if is_table { quote_identifier(to).to_string() } else { token.text().to_owned() }
    });
    texts.collect()
}

/// Whether SQL text over one table's columns reads this one.
pub fn mentions_column(sql: &str, table: &str, column: &str) -> bool {
    rename_in_sql(sql, table, column, "") != sql
}

/// Whether stored SQL text names `schema.name`. It names every type, and every function of an extension, in this way.
pub fn mentions(sql: &str, schema: &str, name: &str) -> bool {
    if !sql.contains(&*quote_identifier(name)) {
        return false;
    }
    let tokens: Vec<Token<'_>> = Tokens { rest: sql }.collect();
    let is = |token: &Token<'_>, wanted: &str| token.identifier().as_deref() == Some(wanted);
    // `alias.column` looks the same, but follows no cast and is not called.
    let is_type_or_call = |at: usize| {
        at.checked_sub(1).is_some_and(|before| tokens[before].text().ends_with(':'))
            || tokens.get(at + 3).is_some_and(|next| next.text() == "(")
    };
    let mut names = tokens.windows(3).enumerate();
    names.any(|(at, three)| {
        is(&three[0], schema)
            && three[1].text() == "."
            && is(&three[2], name)
            && is_type_or_call(at)
    })
}

/// The schema and the name of each `schema.name(` in stored text.
pub fn qualified_calls(sql: &str) -> Vec<(String, String)> {
    let tokens: Vec<Token<'_>> = Tokens { rest: sql }.collect();
    let calls = tokens.windows(4).filter(|four| four[1].text() == "." && four[3].text() == "(");
    calls.filter_map(|four| four[0].identifier().zip(four[2].identifier())).collect()
}

/// A `schema.name` in stored text.
pub struct QualifiedName {
    pub schema: String,
    pub name: String,
    /// False if it is a relation in FROM, or else `alias.column`, which looks the same.
    pub is_certain: bool,
}

/// Also those in the literals that name objects, such as `'s.t'::regclass`.
pub fn qualified_names(sql: &str) -> Vec<QualifiedName> {
    let mut names = dotted_pairs(&significant_tokens(sql), false);
    for (_, text) in object_constants(sql) {
        names.extend(dotted_pairs(&significant_tokens(&text), true));
    }
    names
}

/// The names in the constants of type `ty`, which is `regnamespace` or `regrole`.
pub fn unqualified_constants(sql: &str, ty: &str) -> Vec<String> {
    let names =
        |text: &str| significant_tokens(text).iter().filter_map(Token::identifier).collect();
    let constants = object_constants(sql).into_iter().filter(|(own, _)| own == ty);
    constants.flat_map(|(_, text)| -> Vec<String> { names(&text) }).collect()
}

/// The type and the text of each literal that is cast to `regclass` or the like, or is the argument of `nextval`.
fn object_constants(sql: &str) -> Vec<(String, String)> {
    let (tokens, mut constants) = (significant_tokens(sql), Vec::new());
    let word = |at: usize| tokens.get(at).and_then(Token::identifier).unwrap_or_default();
    for (at, token) in tokens.iter().enumerate() {
        let Token::String(literal) = token else { continue };
        let is_cast = tokens.get(at + 1).is_some_and(|next| next.text() == ":");
        let ty = word(at + if word(at + 3) == "pg_catalog" { 5 } else { 3 });
        let text = || literal.trim_matches('\'').replace("''", "'");
        if is_cast && ty.starts_with("reg") {
            constants.push((ty, text()));
        } else if at >= 2 && word(at - 2) == "nextval" {
            constants.push(("regclass".to_owned(), text()));
        }
    }
    constants
}

/// Whether a literal has `name`, either bare or after `schema`. It ignores case and quotes, so it errs towards yes.
pub fn has_in_literal(sql: &str, schema: Option<&str>, name: &str) -> bool {
    let plain = |text: &str| text.replace(['\'', '"', '\\'], "").to_lowercase();
    let (name, prefix) = (plain(name), format!("{}.", plain(schema.unwrap_or_default())));
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut literals = Tokens { rest: sql }.filter(|token| matches!(token, Token::String(_)));
    literals.any(|literal| {
        let text = plain(literal.text());
        let mut places = (0..=text.len()).filter_map(|at| text.split_at_checked(at));
        places.any(|(before, rest)| {
            rest.strip_prefix(&name).is_some_and(|after| !after.starts_with(is_word))
                && (before.ends_with(&prefix) || !before.ends_with(|c| c == '.' || is_word(c)))
        })
    })
}

fn significant_tokens(text: &str) -> Vec<Token<'_>> {
    let is_significant = |token: &Token<'_>| match token {
        // A literal may end within quotes.
        Token::Quoted(quoted) => quoted.len() > 1 && quoted.ends_with('"'),
        Token::Space(_) => false,
        Token::Word(_) | Token::String(_) | Token::Other(_) => true,
    };
    Tokens { rest: text }.filter(is_significant).collect()
}

fn dotted_pairs(tokens: &[Token<'_>], are_certain: bool) -> Vec<QualifiedName> {
    let pair = |(at, three): (usize, &[Token<'_>])| {
        let before = at.checked_sub(1).map_or("", |before| tokens[before].text());
        let is_certain = are_certain
            || [":", "as", "collate"].iter().any(|word| before.eq_ignore_ascii_case(word))
            || tokens.get(at + 3).is_some_and(|next| next.text() == "(");
        Some(QualifiedName {
            schema: three[0].identifier()?,
            name: three[2].identifier()?,
            is_certain,
        })
    };
    tokens
        .windows(3)
        .enumerate()
        .filter(|(_, three)| three[1].text() == ".")
        .filter_map(pair)
        .collect()
}

/// Whether stored text has `COLLATE schema.name`.
pub fn mentions_collation(sql: &str, schema: &str, name: &str) -> bool {
    if !sql.contains(&*quote_identifier(name)) {
        return false;
    }
    let tokens = Tokens { rest: sql }.filter(|token| !matches!(token, Token::Space(_)));
    let words: Vec<_> = tokens.map(|token| token.identifier()).collect();
    words.windows(4).any(|four| {
        [&four[0], &four[1], &four[3]].map(Option::as_deref)
            == [Some("collate"), Some(schema), Some(name)]
    })
}

/// Finds `nextval('...')` in a default, resolves the names, and answers the text with qualified
/// names (so that it means the same under every search path) and the sequences' OIDs.
pub fn bind_sequences(
    sql: &str,
    catalog: &Catalog,
    database: Oid,
    search_path: &[String],
) -> (String, Vec<Oid>) {
    let tokens: Vec<Token<'_>> = Tokens { rest: sql }.collect();
    let significant: Vec<usize> =
        (0..tokens.len()).filter(|&i| !matches!(tokens[i], Token::Space(_))).collect();
    let mut replaced: Vec<Option<String>> = vec![None; tokens.len()];
    let mut sequences = Vec::new();
    for window in significant.windows(3) {
        let [call, paren, argument] = [window[0], window[1], window[2]].map(|i| &tokens[i]);
        let is_nextval = call.identifier().as_deref() == Some("nextval") && paren.text() == "(";
        let Token::String(literal) = argument else { continue };
        if !is_nextval {
            continue;
        }
        let name = literal[1..literal.len() - 1].replace("''", "'");
        let Some(oid) = resolve_sequence(&name, catalog, database, search_path) else { continue };
        sequences.push(oid);
        let typed = sql[offset_after(&tokens, window[2])..].trim_start().starts_with("::");
        let cast = if typed { "" } else { "::regclass" };
        let literal = quoted_qualified(catalog, oid);
        replaced[window[2]] = Some(format!("{literal}{cast}"));
    }
    let text = tokens.iter().zip(replaced);
    let text = text.map(|(token, new)| new.unwrap_or_else(|| token.text().to_owned()));
    (text.collect(), sequences)
}

/// `'schema.name'`: how stored defaults spell a sequence.
pub fn quoted_qualified(catalog: &Catalog, sequence: Oid) -> String {
    let Some(sequence) = catalog.sequence(sequence) else { return "''".to_owned() };
    let name = qualified(catalog, sequence.schema, &sequence.name);
    format!("'{}'", name.replace('\'', "''"))
}

fn resolve_sequence(
    name: &str,
    catalog: &Catalog,
    database: Oid,
    search_path: &[String],
) -> Option<Oid> {
    let parts: Vec<String> = Tokens { rest: name }.filter_map(|t| t.identifier()).collect();
    let relation = match parts.as_slice() {
        [name] => catalog.resolve(database, search_path, None, name),
        [schema, name] => catalog.resolve(database, search_path, Some(schema), name),
        _ => None,
    };
    relation.map(|r| r.oid()).filter(|oid| catalog.sequence(*oid).is_some())
}

fn offset_after(tokens: &[Token<'_>], at: usize) -> usize {
    tokens[..=at].iter().map(|t| t.text().len()).sum()
}

/// Just enough of SQL's lexis to tell identifiers from strings.
enum Token<'a> {
    Word(&'a str),
    Quoted(&'a str),
    String(&'a str),
    Space(&'a str),
    Other(&'a str),
}

impl Token<'_> {
    fn text(&self) -> &str {
        match self {
            Token::Word(t)
            | Token::Quoted(t)
            | Token::String(t)
            | Token::Space(t)
            | Token::Other(t) => t,
        }
    }

    fn identifier(&self) -> Option<String> {
        match self {
            Token::Word(word) => Some(word.to_lowercase()),
            Token::Quoted(quoted) => Some(quoted[1..quoted.len() - 1].replace("\"\"", "\"")),
            Token::String(_) | Token::Space(_) | Token::Other(_) => None,
        }
    }
}

struct Tokens<'a> {
    rest: &'a str,
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        let first = self.rest.chars().next()?;
        let run = |accept: &dyn Fn(char) -> bool| {
            self.rest.find(|c| !accept(c)).unwrap_or(self.rest.len())
        };
        let is_word = |c: char| !c.is_ascii() || c.is_alphanumeric() || c == '_' || c == '$';
        let (len, kind): (usize, fn(&'a str) -> Token<'a>) = match first {
            '\'' => (quoted_len(self.rest, '\''), Token::String),
            '"' => (quoted_len(self.rest, '"'), Token::Quoted),
            c if is_blank(c) => (run(&is_blank), Token::Space),
            c if !c.is_ascii() || c.is_alphabetic() || c == '_' => (run(&is_word), Token::Word),
            // Digits with what sticks to them, so that the e of 1e5 is no identifier.
            c if c.is_ascii_digit() => (run(&is_word), Token::Other),
            c => (c.len_utf8(), Token::Other),
        };
        let (token, rest) = self.rest.split_at(len);
        self.rest = rest;
        // An unterminated quote has no inside to take.
        let whole = token.len() >= 2 && token.ends_with(first);
        let quoted = first == '\'' || first == '"';
        Some(if quoted && !whole { Token::Other(token) } else { kind(token) })
    }
}

fn quoted_len(text: &str, quote: char) -> usize {
    let bytes = text.as_bytes();
    let mut at = 1;
    while at < bytes.len() {
        if bytes[at] == quote as u8 {
            if bytes.get(at + 1) == Some(&(quote as u8)) {
                at += 1;
            } else {
                return at + 1;
            }
        }
        at += 1;
    }
    bytes.len()
}

impl BoundSql {
    /// The default of a SERIAL column.
    pub fn next_value(catalog: &Catalog, sequence: Oid) -> Self {
        let name = quoted_qualified(catalog, sequence);
        Self(format!("nextval({name}::regclass)"))
    }

    /// The test that `column` is not NULL. Unlike IS NOT NULL, it ignores the fields of a composite value.
    pub fn has_value(column: &str) -> Self {
        Self(format!("(num_nulls({}) = 0)", quote_identifier(column)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_renamed_column_is_renamed_in_stored_sql_and_nowhere_else() {
        let rename = |sql| rename_in_sql(sql, "t", "a", "b c");
        assert_eq!(rename("a > 0 AND 'a' <> \"a\""), "\"b c\" > 0 AND 'a' <> \"b c\"");
        assert_eq!(rename("t.a + s.a + a (1) + 1e5"), "t.\"b c\" + s.a + a (1) + 1e5");
        assert_eq!(rename("x::a"), "x::a");
    }
}
