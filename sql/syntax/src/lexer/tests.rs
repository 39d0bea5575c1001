//! The places where sqlparser's tokenizer and PostgreSQL disagree, and the lexer's limits.

use crate::{TableOptionRules, Tok, parse, parse_interruptible, tokenize};
use sql_error::SqlError;

/// The tokens' values, separated by blanks. Punctuation appears as its source text.
fn tokens(sql: &str) -> String {
    let mut tokens = tokenize(sql).unwrap_or_else(|error| panic!("{sql:?}: {error}"));
    assert!(tokens.pop().is_some_and(|last| last.tok == Tok::End && last.start == sql.len()));
    let shown = tokens.into_iter().map(|token| match token.tok {
        Tok::Word(text) | Tok::Op(text) | Tok::Int(text) => text,
        Tok::Quoted(name) => format!("name({name})"),
        Tok::Str(text) => format!("str({text})"),
        Tok::Decimal(text) => format!("decimal({text})"),
        Tok::Param(number) => format!("param({number})"),
        Tok::Bits(_) => format!("bits({})", &sql[token.start..token.end]),
        _ => sql[token.start..token.end].to_owned(),
    });
    shown.collect::<Vec<_>>().join(" ")
}

fn check(cases: &[(&str, &str)]) {
    for (sql, expected) in cases {
        assert_eq!(tokens(sql), *expected, "{sql:?}");
    }
}

#[test]
fn operators_end_where_postgresql_ends_them() {
    check(&[
        ("a>=-1", "a >= - 1"),
        ("a<>+-1", "a <> + - 1"),
        ("a!=b", "a <> b"),
        ("a!=-1", "a !=- 1"),
        ("a*-+b", "a * - + b"),
        ("a+*b =>= c", "a +* b =>= c"),
        ("a@-b <-> c &>d |&e <| f", "a @- b <-> c &> d |& e <| f"),
        ("a`b", "a ` b"),
        ("j?1.5 ?|k", "j ? decimal(1.5) ?| k"),
    ]);
}

#[test]
fn a_comment_may_start_inside_an_operator() {
    check(&[
        ("a|/* ' */b", "a | b"),
        ("a||/* $$ */b", "a || b"),
        ("a#-- \"\nb", "a # b"),
        ("a>=--c\r1", "a >= 1"),
        ("a*/* /* nested */ */-b", "a * - b"),
    ]);
}

#[test]
fn numbers_and_dots_follow_postgresql_15() {
    check(&[
        ("1..10", "1 .. 10"),
        ("1...5 ..5", "1 .. decimal(.5) .. 5"),
        ("1. 1.e2 1e-3", "decimal(1.) decimal(1.e2) decimal(1e-3)"),
        ("(r)._a, t ._b", "( r ) . _a , t . _b"),
        ("._a", ". _a"),
    ]);
}

#[test]
fn strings_continue_across_line_ends_only() {
    check(&[
        ("'a'\n'b' -- c\r 'c'", "str(abc)"),
        ("'a' 'b'", "str(a) str(b)"),
        ("'a'\n/* c */\n'b'", "str(a) str(b)"),
        ("N'a''b'\n'c'", "str(a'bc)"),
        ("B'1'\n'0'", "bits(B'1'\n'0')"),
        ("U&'\\00'\n'41'", "str(A)"),
        ("$$a$$\n'b'", "str(a) str(b)"),
    ]);
}

#[test]
fn backslashes_escape_only_in_e_strings_and_their_continuations() {
    check(&[
        ("E'\\''\n'\\'' '\\'\n'\\'", "str('') str(\\\\)"),
        ("E'a'\nN'\\'", "str(a) str(\\)"),
        ("E'a'/**/'\\'", "str(a) str(\\)"),
        ("date'\\' e '\\'", "date str(\\) e str(\\)"),
        ("X'\\' 'a' x'\\'", "bits(X'\\') str(a) bits(x'\\')"),
    ]);
}

#[test]
fn escapes_are_decoded() {
    check(&[
        (r"E'\303\251\xc3\xa9\é\xg\v'''", "str(éééxg\x0b')"),
        (r"E'\ud83d\U0000de00' U&'\d83d\de00'", "str(😀) str(😀)"),
        (r#"U&"d!0061t\" /* c */ UESCAPE '!' x"#, r"name(dat\) x"),
        ("u & 'a'", "u & str(a)"),
    ]);
}

#[test]
fn dollar_signs_start_parameters_and_quotes() {
    check(&[
        ("$1$2 $3$$a$$", "param(1) param(2) param(3) str(a)"),
        ("$€$ $é$ ' $€$ $é$$é$", "str( $é$ ' ) str()"),
        ("a$1$ $99999999999", "a$1$ param(4294967295)"),
    ]);
}

#[test]
fn identifiers_are_folded_and_truncated() {
    check(&[("SeLect ÄB \"A\"\"b\"", "select Äb name(A\"b)"), ("b\"C\"", "b name(C)")]);
    let (long, kept) = ("é".repeat(40), "é".repeat(31));
    assert_eq!(tokens(&format!("{long} \"{long}\"")), format!("{kept} name({kept})"));
}

#[test]
fn positions_are_byte_offsets() {
    let sql = "é\r\n'ü\n😀' /* ß\n */\x0b>=-\rE'a'\n'b' x";
    let tokens = tokenize(sql).unwrap();
    let texts: Vec<_> = tokens.iter().map(|token| &sql[token.start..token.end]).collect();
    assert_eq!(texts, ["é", "'ü\n😀'", ">=", "-", "E'a'\n'b'", "x", ""]);
}

#[test]
fn errors_name_the_text_and_its_character_position() {
    for (sql, message, near, position) in [
        ("é 'a", "unterminated quoted string", "'a", 3),
        ("'a'\n'b", "unterminated quoted string", "'a'\n'b", 1),
        ("E'a\\'", "unterminated quoted string", "'a\\'", 2),
        ("x'a", "unterminated quoted string", "'a", 2),
        ("b\"a", "unterminated quoted identifier", "\"a", 2),
        ("a \"\"", "zero-length delimited identifier", "\"\"", 3),
        ("a /* /* */", "unterminated /* comment", "/* /* */", 3),
        ("$a$ $b$", "unterminated dollar-quoted string", "$a$ $b$", 1),
        ("$€$", "unterminated dollar-quoted string", "$€$", 1),
        ("1__0", "trailing junk after numeric literal", "1__0", 1),
        ("0x1G", "trailing junk after numeric literal", "0x1G", 1),
        ("12L", "trailing junk after numeric literal", "12L", 1),
        ("$1ab$", "trailing junk after parameter", "$1a", 1),
        ("a $b", "syntax error", "$", 3),
        ("a {", "syntax error", "{", 3),
        ("E'a\\u0000'", "invalid Unicode escape value", "'a\\u0000", 2),
        ("U&'\\41'", "invalid Unicode escape", "'\\41'", 3),
        ("U&'\\41' /*", "unterminated /* comment", "/*", 9),
        ("U&'a' uescape '+'", "invalid Unicode escape character", "'+'", 15),
        ("U&'a' uescape x", "UESCAPE must be followed by a simple string literal", "x", 15),
    ] {
        let expected = SqlError::syntax(format!("{message} at or near \"{near}\"")).at(position);
        assert_eq!(tokenize(sql).err(), Some(expected), "{sql:?}");
    }
    assert_eq!(tokenize(r"E'a\u12'").unwrap_err().sqlstate, "22025");
    assert_eq!(tokenize(r"E'\xff'").unwrap_err().sqlstate, "22021");
}

#[test]
fn invisible_characters_get_a_hint() {
    for (sql, hint) in [("\u{feff}select 1", "byte order mark"), ("select\u{a0}1", "no-break")] {
        let error = parse(sql, TableOptionRules::NONE).unwrap_err();
        assert!(error.hint.as_ref().is_some_and(|text| text.contains(hint)), "{error:?}");
    }
}

/// The tokenizer restarts every 4,096 tokens, and each blank is one.
#[test]
fn tokens_do_not_depend_on_where_the_tokenizer_restarts() {
    let sql = "E'\\''\n'\\'' >=- U&'!0041' uescape '!' t._a <->";
    for blanks in 4070..4100 {
        let padded = " ".repeat(blanks) + sql;
        assert_eq!(tokens(&padded), "str('') >= - str(A) t . _a <->", "{blanks} blanks");
    }
}

#[test]
fn scanning_a_long_text_can_be_cancelled() {
    let cancelled = SqlError::new("57014", "cancelled");
    let sql = " ".repeat(10_000) + "'unterminated";
    assert_eq!(
        parse_interruptible(&sql, TableOptionRules::NONE, &|| Err(cancelled.clone())).unwrap_err(),
        cancelled
    );
}

#[test]
fn scanning_stops_at_the_token_limit() {
    let error = tokenize(&(",".repeat(5_000_001) + "'unterminated")).unwrap_err();
    assert_eq!(error.sqlstate, "54000", "{error}");
}

/// Quadratic scanning of these texts would run into the test's time limit.
#[test]
fn long_repetitions_are_scanned() {
    const COUNT: usize = 20_000;
    for (piece, tokens_each) in [("+-", 2), ("$1", 1), ("$$$$", 1), ("|/*'*/", 1), ("x'\\' ", 1)] {
        let expected = COUNT * tokens_each;
        assert_eq!(tokenize(&piece.repeat(COUNT)).unwrap().len(), expected + 1, "{piece}");
    }
    assert_eq!(tokens(&("/*".repeat(COUNT) + &"*/".repeat(COUNT) + "a")), "a");
}
