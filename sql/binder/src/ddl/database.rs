//! CREATE DATABASE. Every database has the same encoding and storage.

use super::collation::is_icu;
use super::role::resolve_role;
use crate::planned::ddl;
use crate::state::Binder;
use catalog::Oid;
use catalog::collation::Locale;
use plan::{DdlPlan, Planned};
use schema_changes::template;
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{Ident, OptionValue, RoleSpec};

/// The locale of a database that has none of its own.
const PLAIN_LOCALE: &str = "C.UTF-8";

pub(super) fn create_database(
    binder: &mut Binder<'_>,
    name: &Ident,
    options: &[(Ident, OptionValue)],
    as_of: Option<std::sync::Arc<str>>,
) -> Result<Planned> {
    let mut owner = None;
    let mut template = None;
    let mut connection_limit = None;
    let mut is_template = None;
    let mut allow_connections = None;
    for (option, value) in options {
        let on = syntax::option_is_on(value);
        match option.name.as_str() {
            "owner" => {
                if let Some(text) = value.text() {
                    let role = Ident { name: text.to_string(), pos: option.pos };
                    owner = Some(resolve_role(binder, &RoleSpec::Name(role))?);
                }
            }
            "connection_limit" => {
                connection_limit = value.text().and_then(|t| t.parse().ok());
            }
            "is_template" => is_template = Some(on),
            "allow_connections" => allow_connections = Some(on),
            "encoding" => {
                let ok = value.text().is_none_or(|e| {
                    matches!(e.to_ascii_uppercase().as_str(), "UTF8" | "UTF-8" | "UNICODE" | "6")
                });
                if !ok {
                    return Err(SqlError::unsupported("an encoding other than UTF8"));
                }
            }
            "template" => template = value.text(),
            // Two ways of copying a template, with the same result.
            "strategy" => {}
            "lc_collate" | "lc_ctype" | "locale" | "icu_locale" | "locale_provider" => {}
            "tablespace" | "collation_version" | "oid" => {
                if let Some(value) = value.text() {
                    fixed_option(binder, &option.name, value);
                }
            }
            other => {
                let message = format!("option \"{other}\" not recognized");
                return Err(binder.error(sqlstate::SYNTAX_ERROR, message, option.pos));
            }
        }
    }
    let locale = database_locale(binder, options, template)?;
    let named = template.and_then(|name| binder.context.catalog.database_named(name));
    let mut template = template_with_contents(binder, template, locale.as_ref())?;
    if as_of.is_some() {
        // It may have had contents then.
        let missing = || SqlError::syntax("AS OF SYSTEM TIME needs a TEMPLATE");
        template = Some(named.ok_or_else(missing)?.oid);
    }
    let name = name.name.clone();
    let plan = DdlPlan::CreateDatabase {
        name,
        owner,
        connection_limit,
        is_template,
        allow_connections,
        locale,
        template,
        as_of,
    };
    Ok(ddl(plan, "CREATE DATABASE"))
}

/// What the options do not say is as in the template. `None` is [`PLAIN_LOCALE`].
fn database_locale(
    binder: &mut Binder<'_>,
    options: &[(Ident, OptionValue)],
    template: Option<&str>,
) -> Result<Option<Locale>> {
    let given = |name: &str| {
        options.iter().rfind(|(own, _)| own.name == name).and_then(|(_, value)| value.text())
    };
    let template = binder.context.catalog.database_named(template.unwrap_or("template1"));
    let inherited = template.and_then(|own| own.locale.clone()).unwrap_or_default();
    let mut libc = |option: &str, inherited: Option<String>| {
        let (option, value) =
            [option, "locale"].into_iter().find_map(|own| Some((own, given(own)?))).unzip();
        match (option, value) {
            (Some(option), Some(value)) if Locale::libc(value, value).is_err() => {
                binder.found.ignore(
                    format_args!("{} \"{value}\"", option.to_ascii_uppercase()),
                    "there is no such locale, so C.UTF-8 is used",
                );
                PLAIN_LOCALE.to_owned()
            }
            _ => value.map(str::to_owned).or(inherited).unwrap_or_else(|| PLAIN_LOCALE.to_owned()),
        }
    };
    let (lc_collate, lc_ctype) =
        (libc("lc_collate", inherited.lc_collate), libc("lc_ctype", inherited.lc_ctype));
    let libc = Locale::libc(&lc_collate, &lc_ctype)?;
    let provider = given("locale_provider").or(inherited.icu.as_ref().map(|_| "icu"));
    match (is_icu(provider, "locale")?, given("icu_locale")) {
        (true, name) => {
            let name = name.or(inherited.icu.as_deref());
            let icu = Locale::icu(name.ok_or_else(|| {
                SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "ICU locale must be specified")
            })?)?;
            Ok(Some(Locale { lc_collate: libc.lc_collate, lc_ctype: libc.lc_ctype, ..icu }))
        }
        (false, Some(_)) => Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "ICU locale cannot be specified unless locale provider is ICU",
        )),
        (false, None) => {
            Ok((lc_collate != PLAIN_LOCALE || lc_ctype != PLAIN_LOCALE).then_some(libc))
        }
    }
}

/// Warns unless the option asks for what every database has.
fn fixed_option(binder: &mut Binder<'_>, option: &str, value: &str) {
    let (holds, why) = match option {
        "tablespace" => (value == "pg_default", "there are no tablespaces"),
        "oid" => (false, "the catalog assigns OIDs"),
        _ => (value == datum::COLLATION_VERSION, "the collation data is built in"),
    };
    if !holds {
        binder.found.ignore(format_args!("{} \"{value}\"", option.to_ascii_uppercase()), why);
    }
}

/// `None` if there is nothing to copy. Indexes are copied as they are, so the locale must stay the same.
fn template_with_contents(
    binder: &Binder<'_>,
    name: Option<&str>,
    locale: Option<&Locale>,
) -> Result<Option<Oid>> {
    let catalog = binder.context.catalog;
    let template = match (catalog.database_named(name.unwrap_or("template1")), name) {
        (Some(template), _) if template::has_contents(catalog, template.oid) => template,
        // It may have large objects, which the catalog does not show.
        (Some(template), _)
            if (template.allow_connections || template.oid >= catalog::FIRST_NORMAL_OID)
                && template.locale.as_ref() == locale
                && (template.is_template || binder.context.rights.inherits(template.owner)) =>
        {
            template
        }
        (None, Some(name)) => {
            let message = format!("template database \"{name}\" does not exist");
            return Err(SqlError::new(sqlstate::INVALID_CATALOG_NAME, message));
        }
        _ => return Ok(None),
    };
    if template.locale.as_ref() != locale {
        let message = "new locale is incompatible with the locale of the template database";
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message).with_hint(
            "Use the same locale as in the template database, or use template0 as template.",
        ));
    }
    Ok(Some(template.oid))
}
