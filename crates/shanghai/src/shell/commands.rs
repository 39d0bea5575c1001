//! The lines that begin with a backslash. They have psql's names.

use super::input::Input;
use super::results::Format;
use super::session::{Outcome, Session};
use anyhow::{Result, bail, ensure};
use std::io::{self, Write as _};
use std::path::PathBuf;

const HELP: &str = r"\l             list databases
\c DATABASE    connect to another database
\dt            list tables
\d [NAME]      list tables, views and sequences, or describe one
\du            list roles
\i FILE        run a script
\x [on|off]    print a line for each value
\t [on|off]    print only rows
\timing [on|off]
\q             quit";

const DATABASES: &str = r#"SELECT datname AS "Name", pg_catalog.pg_get_userbyid(datdba) AS "Owner"
FROM pg_catalog.pg_database ORDER BY 1"#;
const ROLES: &str = r#"SELECT rolname AS "Name", rolsuper AS "Superuser", rolcanlogin AS "Login"
FROM pg_catalog.pg_roles WHERE rolname !~ '^pg_' ORDER BY 1"#;
const RELATIONS: &str = r#"SELECT nspname AS "Schema", relname AS "Name",
    CASE relkind WHEN 'v' THEN 'view' WHEN 'm' THEN 'materialized view' WHEN 'S' THEN 'sequence' ELSE 'table' END AS "Type",
    pg_catalog.pg_get_userbyid(relowner) AS "Owner"
FROM pg_catalog.pg_class JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
WHERE nspname NOT IN ('pg_catalog', 'information_schema', 'shanghai') AND relkind IN"#;
/// `:relation` stands for its OID.
const DESCRIPTION: &str = r#"SELECT attname AS "Column", pg_catalog.format_type(atttypid, atttypmod) AS "Type",
    CASE WHEN attnotnull THEN 'not null' END AS "Nullable",
    CASE WHEN attidentity <> '' THEN 'identity'
        ELSE CASE WHEN attgenerated <> '' THEN 'generated as ' ELSE '' END || pg_catalog.pg_get_expr(adbin, adrelid) END AS "Default"
FROM pg_catalog.pg_attribute LEFT JOIN pg_catalog.pg_attrdef ON adrelid = attrelid AND adnum = attnum
WHERE attrelid = :relation AND attnum > 0 AND NOT attisdropped ORDER BY attnum;
SELECT conname::text AS "Constraint or index", pg_catalog.pg_get_constraintdef(oid) AS "Definition"
FROM pg_catalog.pg_constraint WHERE conrelid = :relation AND contype <> 'n'
UNION ALL
SELECT indexrelid::pg_catalog.regclass::text, pg_catalog.pg_get_indexdef(indexrelid) FROM pg_catalog.pg_index
WHERE indrelid = :relation
    AND NOT EXISTS (SELECT FROM pg_catalog.pg_constraint WHERE conindid = indexrelid AND conrelid = indrelid AND contype <> 'f')
ORDER BY 1"#;

pub(super) enum Next {
    Continue(Outcome),
    Include(PathBuf),
    Quit,
}

#[derive(Default)]
pub(super) struct Commands {
    /// pg_dump brackets its output with this key, so that a name in the dump cannot become a command.
    restriction: Option<String>,
}

impl Commands {
    /// # Errors
    /// The command is unknown or misused.
    pub fn run(&mut self, line: &str, session: &mut Session) -> Result<Next> {
        let line = line.trim();
        let (name, argument) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        let argument = argument.trim().trim_end_matches(';');
        if let Some(key) = &self.restriction {
            ensure!(
                name == r"\unrestrict" && argument == key,
                r"{name} is not allowed after \restrict"
            );
            self.restriction = None;
            return Ok(Next::Continue(Outcome::Done));
        }
        let mut query = |sql: &str| session.run(sql, None, &mut Input::data()).map(Next::Continue);
        match (name, argument) {
            (r"\q" | r"\quit", _) => return Ok(Next::Quit),
            (r"\?", _) => writeln!(io::stdout(), "{HELP}")?,
            (r"\l", "") => return query(DATABASES),
            (r"\du", "") => return query(ROLES),
            (r"\dt", "") => return query(&format!("{RELATIONS} ('r', 'p') ORDER BY 1, 2")),
            (r"\d", "") => {
                return query(&format!("{RELATIONS} ('r', 'p', 'v', 'm', 'S') ORDER BY 1, 2"));
            }
            (r"\d", relation) => {
                let escaped = relation.replace('\\', r"\\").replace('\'', "''");
                return query(
                    &DESCRIPTION
                        .replace(":relation", &format!("E'{escaped}'::pg_catalog.regclass")),
                );
            }
            (r"\c" | r"\connect", database) => {
                session
                    .switch_to(Some(unquoted(database)?.as_str()).filter(|it| !it.is_empty()))?;
                if !session.style.is_bare && session.style.format != Format::Csv {
                    writeln!(io::stdout(), "Connected to database {:?}.", session.database())?;
                }
            }
            (r"\i" | r"\include", path) if !path.is_empty() => {
                return Ok(Next::Include(unquoted(path)?.into()));
            }
            (r"\x", value) => {
                let is_on = switch(value, session.style.format == Format::Records)?;
                session.style.format = if is_on { Format::Records } else { Format::Table };
            }
            (r"\t", value) => session.style.is_bare = switch(value, session.style.is_bare)?,
            (r"\timing", value) => session.shows_timing = switch(value, session.shows_timing)?,
            (r"\restrict", key) if !key.is_empty() => self.restriction = Some(key.to_owned()),
            _ => bail!(r"{line} is not supported: \? lists the commands"),
        }
        Ok(Next::Continue(Outcome::Done))
    }
}

/// Without a value it changes sides.
fn switch(value: &str, is_on: bool) -> Result<bool> {
    match value {
        "" => Ok(!is_on),
        "on" | "off" => Ok(value == "on"),
        _ => bail!("{value} is neither on nor off"),
    }
}

fn unquoted(argument: &str) -> Result<String> {
    for quote in ["'", "\""] {
        if let Some(inner) = argument.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote))
        {
            return Ok(inner.replace(&quote.repeat(2), quote));
        }
    }
    ensure!(
        !argument.contains(char::is_whitespace),
        "this command takes one argument: quote it if it has spaces"
    );
    Ok(argument.to_owned())
}
