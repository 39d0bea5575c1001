//! Which words may not stand for a name (PostgreSQL's manual, appendix C), and how a name is written
//! that is one of them: what the parser, `quote_ident` and the catalog's deparsing must agree on.

use std::borrow::Cow;

/// Reserved: neither a column, nor a table, nor a function.
const RESERVED: &[&str] = &[
    "all",
    "analyse",
    "analyze",
    "and",
    "any",
    "array",
    "as",
    "asc",
    "asymmetric",
    "both",
    "case",
    "cast",
    "check",
    "collate",
    "column",
    "constraint",
    "create",
    "current_catalog",
    "current_date",
    "current_role",
    "current_time",
    "current_timestamp",
    "current_user",
    "default",
    "deferrable",
    "desc",
    "distinct",
    "do",
    "else",
    "end",
    "except",
    "false",
    "fetch",
    "for",
    "foreign",
    "from",
    "grant",
    "group",
    "having",
    "in",
    "initially",
    "intersect",
    "into",
    "lateral",
    "leading",
    "limit",
    "localtime",
    "localtimestamp",
    "not",
    "null",
    "offset",
    "on",
    "only",
    "or",
    "order",
    "placing",
    "primary",
    "references",
    "returning",
    "select",
    "session_user",
    "some",
    "symmetric",
    "table",
    "then",
    "to",
    "trailing",
    "true",
    "union",
    "unique",
    "user",
    "using",
    "variadic",
    "when",
    "where",
    "window",
    "with",
];

/// Reserved, but may name a function or a type.
const FUNCTION_OR_TYPE: &[&str] = &[
    "authorization",
    "binary",
    "collation",
    "concurrently",
    "cross",
    "current_schema",
    "freeze",
    "full",
    "ilike",
    "inner",
    "is",
    "isnull",
    "join",
    "left",
    "like",
    "natural",
    "notnull",
    "outer",
    "overlaps",
    "right",
    "similar",
    "tablesample",
    "verbose",
];

/// Not reserved, but cannot name a function or a type.
const COLUMN_NAME: &[&str] = &[
    "between",
    "bigint",
    "bit",
    "boolean",
    "char",
    "character",
    "coalesce",
    "dec",
    "decimal",
    "exists",
    "extract",
    "float",
    "greatest",
    "grouping",
    "inout",
    "int",
    "integer",
    "interval",
    "least",
    "national",
    "nchar",
    "none",
    "normalize",
    "nullif",
    "numeric",
    "out",
    "overlay",
    "position",
    "precision",
    "real",
    "row",
    "setof",
    "smallint",
    "substring",
    "time",
    "timestamp",
    "treat",
    "trim",
    "values",
    "varchar",
    "xmlattributes",
    "xmlconcat",
    "xmlelement",
    "xmlexists",
    "xmlforest",
    "xmlnamespaces",
    "xmlparse",
    "xmlpi",
    "xmlroot",
    "xmlserialize",
    "xmltable",
];

/// Not reserved, yet only `AS` makes them a column label.
const AS_LABEL: &[&str] = &[
    "array",
    "as",
    "char",
    "character",
    "create",
    "day",
    "except",
    "fetch",
    "filter",
    "for",
    "from",
    "grant",
    "group",
    "having",
    "hour",
    "intersect",
    "into",
    "isnull",
    "limit",
    "minute",
    "month",
    "notnull",
    "offset",
    "on",
    "order",
    "over",
    "overlaps",
    "precision",
    "returning",
    "second",
    "to",
    "union",
    "varying",
    "where",
    "window",
    "with",
    "within",
    "without",
    "year",
];

/// Keywords that may name anything.
const UNRESERVED: &str = "\
    abort absolute access action add admin after aggregate also alter always asensitive assertion \
    assignment at atomic attach attribute backward before begin breadth by cache call called \
    cascade cascaded catalog chain characteristics checkpoint class close cluster columns comment \
    comments commit committed compression configuration conflict connection constraints content \
    continue conversion copy cost csv cube current cursor cycle data database day deallocate \
    declare defaults deferred definer delete delimiter delimiters depends depth detach dictionary \
    disable discard document domain double drop each enable encoding encrypted enum escape event \
    exclude excluding exclusive execute explain expression extension external family filter \
    finalize first following force forward function functions generated global granted groups \
    handler header hold hour identity if immediate immutable implicit import include including \
    increment index indexes inherit inherits inline input insensitive insert instead invoker \
    isolation key label language large last leakproof level listen load local location lock locked \
    logged mapping match matched materialized maxvalue merge method minute minvalue mode month move \
    name names new next nfc nfd nfkc nfkd no normalized nothing notify nowait nulls object of off \
    oids old operator option options ordinality others over overriding owned owner parallel \
    parameter parser partial partition passing password plans policy preceding prepare prepared \
    preserve prior privileges procedural procedure procedures program publication quote range read \
    reassign recheck recursive ref referencing refresh reindex relative release rename repeatable \
    replace replica reset restart restrict return returns revoke role rollback rollup routine \
    routines rows rule savepoint schema schemas scroll search second security sequence sequences \
    serializable server session set sets share show simple skip snapshot sql stable standalone \
    start statement statistics stdin stdout storage stored strict strip subscription support sysid \
    system tables tablespace temp template temporary text ties transaction transform trigger \
    truncate trusted type types uescape unbounded uncommitted unencrypted unknown unlisten unlogged \
    until update vacuum valid validate validator value varying version view views volatile \
    whitespace within without work wrapper write xml year yes zone";

/// Every keyword, in alphabetical order.
pub fn all() -> Vec<&'static str> {
    let mut words = [RESERVED, FUNCTION_OR_TYPE, COLUMN_NAME].concat();
    words.extend(UNRESERVED.split(' '));
    words.sort_unstable();
    words
}

pub fn is_reserved(word: &str) -> bool {
    RESERVED.binary_search(&word).is_ok()
}

/// May be the name of a column, table, schema, alias.
pub fn may_be_name(word: &str) -> bool {
    !is_reserved(word) && FUNCTION_OR_TYPE.binary_search(&word).is_err()
}

/// May be the name of a function.
pub fn may_be_function(word: &str) -> bool {
    !is_reserved(word) && COLUMN_NAME.binary_search(&word).is_err()
}

/// May be a column label without AS.
pub fn may_be_bare_label(word: &str) -> bool {
    AS_LABEL.binary_search(&word).is_err()
}

/// As `quote_ident` writes it: in double quotes where folding or a keyword would change the meaning.
pub fn quote_identifier(name: &str) -> Cow<'_, str> {
    let starts = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_');
    let plain = name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if starts && plain && may_be_name(name) && may_be_function(name) {
        Cow::Borrowed(name)
    } else {
        Cow::Owned(format!("\"{}\"", name.replace('"', "\"\"")))
    }
}

/// A role's name as an item of an ACL shows it.
pub fn quote_in_acl(name: &str) -> String {
    match name.bytes().all(|own| own.is_ascii_alphanumeric() || own == b'_') {
        true => name.to_owned(),
        false => format!("\"{}\"", name.replace('"', "\"\"")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_sorted_for_binary_search() {
        for list in [RESERVED, FUNCTION_OR_TYPE, COLUMN_NAME, AS_LABEL] {
            assert!(list.is_sorted(), "{list:?}");
        }
    }

    #[test]
    fn names_are_quoted_where_they_would_not_read_back() {
        for plain in ["fish", "_x1", "value", "year"] {
            assert_eq!(quote_identifier(plain), plain);
        }
        // Reserved, reserved but for functions, reserved only as functions; folding; no name at all.
        for quoted in ["select", "left", "between", "Fish", "ä", "1st", "a b", ""] {
            assert_eq!(quote_identifier(quoted), format!("\"{quoted}\""));
        }
        assert_eq!(quote_identifier("a\"b"), "\"a\"\"b\"");
    }
}
