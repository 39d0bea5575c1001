//! The functions that show each step of text search: `ts_debug`, `ts_parse`, `ts_token_type` and `ts_lexize`.

use super::config::{default_oid, dictionary};
use super::dictionary::{Outcome, lexize};
use super::tokenizer::tokenize;
use super::{Config, TokenKind};
use crate::args::{oid, text, texts};
use crate::rows::check_rows;
use datum::search::Lexizer;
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
    reads_setting(
        r.strict("get_current_ts_config() regconfig", |_, call| Ok(default_oid(call.ctx)?.into())),
    );
    r.strict("ts_lexize(regdictionary, text) text[]", |args, call| {
        Ok(lexemes(dictionary(oid(args, 0)?, call)?, text(args, 1)?))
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
    let (config, args) = Config::of_call(args, call)?;
    token_rows(text(args, 0)?, call, |kind, token| {
        let [alias, description] = kind.names().map(Datum::text);
        let all = config.dictionaries(kind).map(|(oid, _)| Datum::Oid(oid)).collect();
        // As in PostgreSQL, this ends at a dictionary that only replaces the token.
        let mut results =
            config.dictionaries(kind).map(|(oid, own)| (oid.into(), lexemes(own, token)));
        let (oid, lexemes) =
            results.find(|(_, own)| !own.is_null()).unwrap_or((Datum::Null, Datum::Null));
        vec![
            alias,
            description,
            token.into(),
            Datum::array(SqlType::Regdictionary, all),
            oid,
            lexemes,
        ]
    })
}

fn lexemes(lexizer: Lexizer, token: &str) -> Datum {
    match lexize(lexizer, token) {
        Outcome::Lexeme(word) | Outcome::Replaced(word) => texts([word]),
        Outcome::StopWord => texts(None::<String>),
        Outcome::Unknown => Datum::Null,
    }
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
