//! The source's roles and schema as statements, from PostgreSQL's own tools.

use super::{Options, parse_url};
use anyhow::{Context, Result, ensure};
use planner::{Tok, Token};
use std::collections::HashSet;

/// Those that create the roles which are not among the `existing` ones, and all memberships.
pub(super) async fn roles(options: &Options, existing: &HashSet<String>) -> Result<Vec<String>> {
    let database =
        format!("--database={}", parse_url(&options.from)?.get("dbname").unwrap_or("postgres"));
    let script = match run(options, "pg_dumpall", &["--roles-only", &database]).await {
        Ok(script) => script,
        Err(_) => {
            let script =
                run(options, "pg_dumpall", &["--roles-only", &database, "--no-role-passwords"])
                    .await?;
            super::say(
                "The source does not show its roles' passwords. Set them on Shanghai before the cut-over.",
            );
            script
        }
    };
    let tokens = planner::tokenize(&script)?;
    let wanted = statements(&tokens).filter(|own| {
        !(is_word(own, 1, "role") && name_at(own, 2).is_some_and(|name| existing.contains(name)))
    });
    Ok(wanted.map(|own| text(&script, own).to_owned()).collect())
}

/// Those about the database itself, such as its settings and privileges, name the quoted `database` instead.
pub(super) async fn schema(options: &Options, database: &str) -> Result<Vec<String>> {
    let arguments = [
        "--schema-only",
        "--create",
        "--no-publications",
        "--no-subscriptions",
        "--no-tablespaces",
    ];
    let script = run(options, "pg_dump", &arguments).await?;
    let tokens = planner::tokenize(&script)?;
    let wanted = statements(&tokens)
        .filter(|own| !(is_word(own, 0, "create") && is_word(own, 1, "database")));
    let renamed = wanted.map(|own| match database_name_at(own) {
        Some(at) => {
            format!("{} {database} {}", text(&script, &own[..at]), text(&script, &own[at + 1..]))
        }
        None => text(&script, own).to_owned(),
    });
    Ok(renamed.collect())
}

fn service_file(key_password: &str) -> Result<tempfile::NamedTempFile> {
    ensure!(!key_password.contains('\n'), "sslpassword must be one line");
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, format!("[source]\nsslpassword={key_password}\n"))?;
    Ok(file)
}

async fn run(options: &Options, program: &str, arguments: &[&str]) -> Result<String> {
    let info = parse_url(&options.from)?;
    let mut command =
        tokio::process::Command::new(options.pg_bin.clone().unwrap_or_default().join(program));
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
        // If the source is away, this error makes the command try again.
        super::connect(&options.from, pgstream::Mode::Sql).await?;
    }
    ensure!(
        output.status.success(),
        "{}",
        super::printable(String::from_utf8_lossy(&output.stderr).trim())
    );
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
        "alter" => 1,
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
