//! The functions that show each step of text search: `ts_debug`, `ts_parse`, `ts_token_type` and `ts_lexize`.

use super::dictionary::lexize;
use super::tokenizer::tokenize;
use super::{TokenKind, default_config, split_config};
use crate::args::{oid, text, texts};
use crate::rows::check_rows;
use datum::search::Dictionary;
use datum::{Datum, SqlType};
use expr::cast::output_text;
use expr::registry::{Registry, reads_setting};
use expr::{Invocation, Result};
use sql_error::{SqlError, sqlstate};

/// Of the parser `default`.
const PARSER_OID: u32 = 3722;

const DEBUG_COLUMNS: &str = "alias text, description text, token text, dictionaries regdictionary[], \
                             dictionary regdictionary, lexemes text[]";

pub(super) fn register(r: &mut Registry) {
    reads_setting(r.strict("get_current_ts_config() regconfig", |_, call| {
        Ok(default_config(call.ctx)?.oid.into())
    }));
    r.strict("ts_lexize(regdictionary, text) text[]", |args, _| {
        let (dictionary, token) = (Dictionary::from_oid(oid(args, 0)?)?, text(args, 1)?);
        Ok(match lexize(dictionary, token) {
            Some(same) if dictionary == Dictionary::Unaccent && same == token => Datum::Null,
            lexeme => texts(lexeme),
        })
    });
    r.set_of("ts_debug(regconfig, text) record", DEBUG_COLUMNS, debug);
    reads_setting(r.set_of("ts_debug(text) record", DEBUG_COLUMNS, debug));
    for signature in ["ts_parse(text, text) record", "ts_parse(oid, text) record"] {
        r.set_of(signature, "tokid int4, token text", |args, call| {
            check_parser(&args[0], call)?;
            token_rows(text(args, 1)?, call, |kind, token| vec![kind.id().into(), token.into()])
        });
    }
    for signature in ["ts_token_type(text) record", "ts_token_type(oid) record"] {
        r.set_of(signature, "tokid int4, alias text, description text", |args, call| {
            check_parser(&args[0], call)?;
            let row = |kind: &TokenKind| {
                let [alias, description] = kind.names().map(Datum::text);
                vec![kind.id().into(), alias, description]
            };
            Ok(TokenKind::ALL.iter().map(row).collect())
        });
    }
}

fn debug(args: &[Datum], call: &Invocation<'_>) -> Result<Vec<Vec<Datum>>> {
    let (config, args) = split_config(args, call.ctx)?;
    token_rows(text(args, 0)?, call, |kind, token| {
        let ([alias, description], dictionary) =
            (kind.names().map(Datum::text), kind.dictionary(config));
        let oid = dictionary.map(Dictionary::oid);
        let all = Datum::array(SqlType::Regdictionary, oid.into_iter().map(Datum::Oid).collect());
        let lexemes = dictionary.map(|dictionary| texts(lexize(dictionary, token)));
        vec![alias, description, token.into(), all, oid.into(), lexemes.into()]
    })
}

fn token_rows(
    text: &str,
    call: &Invocation<'_>,
    row: impl Fn(TokenKind, &str) -> Vec<Datum>,
) -> Result<Vec<Vec<Datum>>> {
    let mut rows = Vec::new();
    tokenize(text, call.ctx, |kind, token| {
        rows.push(row(kind, token));
        check_rows(rows.len())
    })?;
    Ok(rows)
}

fn check_parser(parser: &Datum, call: &Invocation<'_>) -> Result<()> {
    if *parser == Datum::Oid(PARSER_OID)
        || matches!(parser.as_str(), Some("default" | "pg_catalog.default"))
    {
        return Ok(());
    }
    let name = output_text(parser, call.arg_type(0), call.ctx)?;
    Err(SqlError::new(
        sqlstate::UNDEFINED_OBJECT,
        format!("text search parser \"{name}\" does not exist"),
    ))
}
