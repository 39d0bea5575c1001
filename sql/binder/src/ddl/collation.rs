//! CREATE, ALTER and DROP COLLATION.

use super::role::resolve_role;
use crate::planned::ddl;
use crate::query::scalar::collation::find_collation;
use crate::state::Binder;
use catalog::collation::{DEFAULT_COLLATION, Locale};
use plan::{DdlPlan, Planned};
use schema_changes::{CollationChange, DropBehavior};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{CollationAction, CollationStmt, Ident, ObjectName};

const OPTIONS: [&str; 7] =
    ["from", "locale", "lc_collate", "lc_ctype", "provider", "deterministic", "version"];

pub(super) fn collation_statement(
    binder: &mut Binder<'_>,
    stmt: &CollationStmt,
) -> Result<Planned> {
    let (change, tag) = match stmt {
        CollationStmt::Create { name, if_not_exists, options } => {
            let (schema, locale) =
                (binder.creation_schema(name)?, collation_locale(binder, options)?);
            let (name, if_not_exists) = (name.name().to_owned(), *if_not_exists);
            (CollationChange::Create { schema, name, locale, if_not_exists }, "CREATE COLLATION")
        }
        CollationStmt::Alter { name, action } => {
            let oid = find_collation(binder, name)?.oid;
            let change = match action {
                CollationAction::Rename(to) => CollationChange::Rename(oid, to.name.clone()),
                CollationAction::SetSchema(to) => {
                    CollationChange::SetSchema(oid, binder.schema(&to.name, to.pos)?)
                }
                CollationAction::Owner(role) => {
                    CollationChange::Owner(oid, resolve_role(binder, role)?)
                }
                CollationAction::RefreshVersion => CollationChange::RefreshVersion(oid),
            };
            (change, "ALTER COLLATION")
        }
        CollationStmt::Drop { names, if_exists, cascade } => {
            (drop_collations(binder, names, *if_exists, *cascade)?, "DROP COLLATION")
        }
    };
    Ok(ddl(DdlPlan::Collation(change), tag))
}

fn collation_locale(binder: &mut Binder<'_>, options: &[(Ident, ObjectName)]) -> Result<Locale> {
    let mut values = [None; OPTIONS.len()];
    for (option, value) in options {
        let Some(at) = OPTIONS.iter().position(|own| *own == option.name) else {
            let message = format!("collation attribute \"{}\" not recognized", option.name);
            return Err(match option.name == "rules" {
                true => SqlError::unsupported("a collation with RULES"),
                false => binder.error(sqlstate::SYNTAX_ERROR, message, option.pos),
            });
        };
        if values[at].replace(value).is_some() {
            return Err(binder.error(
                sqlstate::SYNTAX_ERROR,
                "conflicting or redundant options",
                option.pos,
            ));
        }
    }
    let [_, locale, lc_collate, lc_ctype, provider, deterministic, version] =
        values.map(|value| value.map(ObjectName::name));
    let conflict =
        |detail| Err(SqlError::syntax("conflicting or redundant options").with_detail(detail));
    if locale.is_some() && lc_collate.or(lc_ctype).is_some() {
        return conflict("LOCALE cannot be specified together with LC_COLLATE or LC_CTYPE.");
    }
    if let Some(from) = values[0] {
        if options.len() > 1 {
            return conflict("FROM cannot be specified together with any other options.");
        }
        return match find_collation(binder, from)? {
            own if own.oid == DEFAULT_COLLATION => Err(SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                "collation \"default\" cannot be copied",
            )),
            own => Ok(own.locale.clone()),
        };
    }
    let required = |name: &str| {
        SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            format!("parameter \"{name}\" must be specified"),
        )
    };
    let mut locale = match is_icu(provider, "collation")? {
        true => Locale::icu_or_root(locale.ok_or_else(|| required("locale"))?)?,
        false => Locale::libc(
            lc_collate.or(locale).ok_or_else(|| required("lc_collate"))?,
            lc_ctype.or(locale).ok_or_else(|| required("lc_ctype"))?,
        )?,
    };
    match deterministic.map(str::to_ascii_lowercase).as_deref() {
        None | Some("true" | "on" | "1") => {}
        Some("false" | "off" | "0") => {
            locale = locale.nondeterministic()?;
        }
        Some(_) => return Err(SqlError::syntax("deterministic requires a Boolean value")),
    }
    if let Some(version) = version.filter(|given| Some(*given) != locale.version()) {
        binder
            .found
            .ignore(format_args!("VERSION \"{version}\""), "the collation data is built in");
    }
    Ok(locale)
}

fn drop_collations(
    binder: &Binder<'_>,
    names: &[ObjectName],
    if_exists: bool,
    cascade: bool,
) -> Result<CollationChange> {
    let (mut collations, mut missing) = (Vec::new(), Vec::new());
    for name in names {
        match find_collation(binder, name) {
            Ok(own) => collations.push(own.oid),
            Err(error) if if_exists && error.sqlstate == sqlstate::INVALID_SCHEMA_NAME => {
                missing.push(error.message.clone())
            }
            Err(error) if if_exists && error.sqlstate == sqlstate::UNDEFINED_OBJECT => {
                missing.push(format!("collation \"{name}\" does not exist"))
            }
            Err(error) => return Err(error),
        }
    }
    let behavior = if cascade { DropBehavior::Cascade } else { DropBehavior::Restrict };
    Ok(CollationChange::Drop { collations, missing, behavior })
}

/// `kind` is what the provider provides, for the message.
pub(super) fn is_icu(provider: Option<&str>, kind: &str) -> Result<bool> {
    match provider {
        Some(name) if name.eq_ignore_ascii_case("icu") => Ok(true),
        Some(name) if !name.eq_ignore_ascii_case("libc") => Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            format!("unrecognized {kind} provider: {name}"),
        )),
        _ => Ok(false),
    }
}
