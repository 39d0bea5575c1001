//! Roles and schemas as statements, from PostgreSQL's own tools.

use super::publication::GUARD;
use super::source::FENCE;
use super::tables::Table;
use super::{Options, parse_url};
use anyhow::{Context, Result, ensure};
use pgstream::ConnInfo;
use std::collections::HashSet;
use syntax::{Tok, Token};

/// What pg_dump reports when a schema change or a restart gets in its way. It gives no SQLSTATE.
const PASSING_FAILURES: [&str; 14] = [
    "LOCK TABLE",
    "cache lookup failed",
    "could not open relation",
    // libpq words a lost connection differently with and without TLS, and while it sends or receives.
    "server closed the connection",
    "unexpected eof while reading",
    "SSL SYSCALL error",
    "SSL connection has been closed",
    "could not receive data from server",
    "could not send data to server",
    "connection to server was lost",
    "no connection to the server",
    "terminating connection",
    "Connection refused",
    "the database system is",
];

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Statement {
    /// Up to the database's name, if the statement has that.
    start: String,
    after_database: Option<String>,
    pub kind: Kind,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// Of the session that loads the dump.
    Setting,
    CreateDatabase,
    ReplicaIdentity(Table),
    Definition,
}

impl Statement {
    /// For the quoted `database`.
    pub fn sql(&self, database: &str) -> String {
        match &self.after_database {
            Some(rest) => format!("{} {database} {rest}", self.start),
            None => self.start.clone(),
        }
    }

    /// Its text up to the first literal, which may be a password.
    pub fn public_text(&self) -> String {
        self.sql("...").split('\'').next().unwrap_or_default().to_owned()
    }

    /// When a table or a column is renamed, the generated name of its NOT NULL stays in PostgreSQL, and follows in Shanghai.
    pub fn without_not_null_names(&self) -> Self {
        let (mut plain, tokens) = (self.clone(), syntax::tokenize(&self.start).unwrap_or_default());
        let is_generated =
            |name: &str| name.trim_end_matches(char::is_numeric).ends_with("_not_null");
        for own in tokens.windows(3).rev() {
            if is_word(own, 0, "constraint")
                && name_at(own, 1).is_some_and(is_generated)
                && is_word(own, 2, "not")
            {
                plain.start.replace_range(own[0].start..own[2].start, "");
            }
        }
        plain
    }

    fn new(script: &str, tokens: &[Token]) -> Self {
        let words = Vec::from_iter((0..8).map(|at| name_at(tokens, at).unwrap_or_default()));
        let kind = match words[..] {
            ["set" | "select", ..] => Kind::Setting,
            ["create", "database", ..] => Kind::CreateDatabase,
            ["alter", "table", "only", schema, _, name, "replica", "identity"] => {
                Kind::ReplicaIdentity(Table { schema: schema.to_owned(), name: name.to_owned() })
            }
            _ => Kind::Definition,
        };
        let at = database_name_at(tokens);
        Self {
            start: text(script, &tokens[..at.unwrap_or(tokens.len())]).to_owned(),
            after_database: at.map(|at| text(script, &tokens[at + 1..]).to_owned()),
            kind,
        }
    }
}

/// Those that create the source's roles which are not among the `existing` ones, and all memberships.
pub(super) async fn roles(options: &Options, existing: &HashSet<String>) -> Result<Vec<Statement>> {
    let info = parse_url(&options.from)?;
    let database = format!("--database={}", info.get("dbname").unwrap_or("postgres"));
    let arguments = ["--roles-only", &database, "--no-role-passwords"];
    let script = match run(options, &info, "pg_dumpall", &arguments[..2]).await {
        Ok(script) => script,
        Err(_) => {
            let script = run(options, &info, "pg_dumpall", &arguments).await?;
            super::say(
                "The source does not show its roles' passwords. Set them on Shanghai before the cut-over.",
            );
            script
        }
    };
    let tokens = syntax::tokenize(&script)?;
    let wanted = statements(&tokens).filter(|own| {
        !(is_word(own, 1, "role") && name_at(own, 2).is_some_and(|name| existing.contains(name)))
    });
    Ok(wanted.map(|own| Statement::new(&script, own)).collect())
}

pub(super) async fn source_schema(options: &Options) -> Result<Vec<Statement>> {
    let info = super::connection::paused_source(options)?;
    // pg_dump locks one table after the other. It gives up before a deadlock would end the application's transaction.
    schema(options, &info, &["--lock-wait-timeout=700"]).await
}

/// With the database's own settings and privileges, and without what the move has created.
pub(super) async fn schema(
    options: &Options,
    info: &ConnInfo,
    more: &[&str],
) -> Result<Vec<Statement>> {
    let arguments = [
        "--schema-only",
        "--create",
        "--no-publications",
        "--no-subscriptions",
        "--no-tablespaces",
    ];
    let script = run(options, info, "pg_dump", &[&arguments[..], more].concat()).await?;
    let tokens = syntax::tokenize(&script)?;
    let is_of_move = |token: &Token| matches!(&token.tok, Tok::Word(word) if word == FENCE || word.starts_with(GUARD));
    let wanted = statements(&tokens).filter(|own| !own.iter().any(is_of_move));
    Ok(wanted.map(|own| Statement::new(&script, own)).collect())
}

fn service_file(key_password: &str) -> Result<tempfile::NamedTempFile> {
    ensure!(!key_password.contains('\n'), "sslpassword must be one line");
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, format!("[source]\nsslpassword={key_password}\n"))?;
    Ok(file)
}

async fn run(
    options: &Options,
    info: &ConnInfo,
    program: &str,
    arguments: &[&str],
) -> Result<String> {
    let (url, info) = (info.to_secret_string(), info.clone());
    let mut command =
        tokio::process::Command::new(options.pg_bin.clone().unwrap_or_default().join(program));
    // Under its own name, it may be told an older version.
    command.kill_on_drop(true).env("LC_ALL", "C").env("PGAPPNAME", "shanghai migrate pg_dump");
    // Other users can read a command's arguments.
    command.envs(info.get("password").map(|password| ("PGPASSWORD", password)));
    command.args(arguments).args(["--encoding=UTF8", "--no-password", "--dbname"]);
    // libpq has no variable for a key's password, so that goes into a private service file.
    let service = info.get("sslpassword").map(service_file).transpose()?;
    if let Some(file) = &service {
        command.env("PGSERVICEFILE", file.path()).env("PGSERVICE", "source");
    }
    let info = if info.get("hostaddr").is_some() { info } else { info.or("host", "localhost") };
    let output = command.arg(info.without_secrets().to_secret_string()).output().await;
    let output = output.with_context(|| {
        format!("cannot run {program}: install PostgreSQL's client, or give --pg-bin")
    })?;
    if !output.status.success() {
        // If the server is away, this error makes the command try again.
        super::connect(&url, pgstream::Mode::Sql).await?;
        let report = super::printable(String::from_utf8_lossy(&output.stderr).trim());
        let may_pass = PASSING_FAILURES.iter().any(|own| report.contains(own));
        ensure!(may_pass && !report.contains("permission denied"), "{report}");
        return Err(super::start_over(report));
    }
    let is_for_psql = |line: &&str| {
        ["\\connect ", "\\encoding ", "\\restrict ", "\\unrestrict "]
            .iter()
            .any(|own| line.starts_with(own))
    };
    Ok(String::from_utf8(output.stdout)?
        .split_inclusive('\n')
        .filter(|line| !is_for_psql(line))
        .collect())
}

/// A semicolon ends no statement within parentheses, or within BEGIN ATOMIC.
fn statements(tokens: &[Token]) -> impl Iterator<Item = &[Token]> {
    let (mut depth, mut follows_begin) = (0_usize, false);
    let ends = move |token: &Token| {
        let word = if let Tok::Word(word) = &token.tok { word.as_str() } else { "" };
        match (&token.tok, word, std::mem::replace(&mut follows_begin, word == "begin")) {
            (Tok::LParen, ..) | (_, "case", _) | (_, "atomic", true) => depth += 1,
            (Tok::RParen, ..) | (_, "end", _) => depth = depth.saturating_sub(1),
            _ => {}
        }
        token.tok == Tok::End || token.tok == Tok::Semicolon && depth == 0
    };
    tokens.split(ends).filter(|own| !own.is_empty())
}

fn database_name_at(statement: &[Token]) -> Option<usize> {
    let keyword = match name_at(statement, 0)? {
        "alter" if is_word(statement, 1, "role") => 4,
        "alter" | "create" => 1,
        "grant" | "revoke" | "comment" => {
            (0..statement.len()).find(|at| is_word(statement, *at, "on"))? + 1
        }
        _ => return None,
    };
    (is_word(statement, keyword, "database") && name_at(statement, keyword + 1).is_some())
        .then_some(keyword + 1)
}

fn is_word(statement: &[Token], at: usize, word: &str) -> bool {
    statement.get(at).is_some_and(|token| matches!(&token.tok, Tok::Word(own) if own == word))
}

fn name_at(statement: &[Token], at: usize) -> Option<&str> {
    match &statement.get(at)?.tok {
        Tok::Word(name) | Tok::Quoted(name) => Some(name),
        _ => None,
    }
}

fn text<'a>(script: &'a str, tokens: &[Token]) -> &'a str {
    tokens.first().zip(tokens.last()).map_or("", |(first, last)| &script[first.start..last.end])
}
