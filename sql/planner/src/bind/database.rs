//! CREATE DATABASE. Every database has the same encoding, locale and storage, and starts empty.

use super::Binder;
use super::alter::ddl;
use crate::ast::{Ident, OptionValue, RoleSpec};
use crate::error::{PlanError, Result};
use crate::plan::{DdlPlan, Planned};

impl Binder<'_> {
    pub(crate) fn create_database(
        &mut self,
        name: &Ident,
        options: &[(Ident, OptionValue)],
    ) -> Result<Planned> {
        let mut owner = None;
        let mut template = None;
        let mut connection_limit = None;
        let mut is_template = None;
        let mut allow_connections = None;
        for (option, value) in options {
            let on = crate::parse::option_is_on(value);
            match option.name.as_str() {
                "owner" => {
                    if let Some(text) = value.text() {
                        let role = Ident { name: text.to_string(), pos: option.pos };
                        owner = Some(self.role(&RoleSpec::Name(role))?);
                    }
                }
                "connection_limit" => {
                    connection_limit = value.text().and_then(|t| t.parse().ok());
                }
                "is_template" => is_template = Some(on),
                "allow_connections" => allow_connections = Some(on),
                "encoding" => {
                    let ok = value.text().is_none_or(|e| {
                        matches!(
                            e.to_ascii_uppercase().as_str(),
                            "UTF8" | "UTF-8" | "UNICODE" | "6"
                        )
                    });
                    if !ok {
                        return Err(PlanError::unsupported("an encoding other than UTF8"));
                    }
                }
                "template" => template = value.text(),
                // Two ways of copying a template, with the same result.
                "strategy" => {}
                "lc_collate" | "lc_ctype" | "locale" | "tablespace" | "icu_locale"
                | "locale_provider" | "collation_version" | "oid" => {
                    if let Some(value) = value.text() {
                        self.fixed_option(&option.name, value);
                    }
                }
                other => {
                    let message = format!("option \"{other}\" not recognized");
                    return Err(self.error("42601", message, option.pos));
                }
            }
        }
        if let Some(template) = template {
            self.check_template(template)?;
        }
        let name = name.name.clone();
        let plan = DdlPlan::CreateDatabase {
            name,
            owner,
            connection_limit,
            is_template,
            allow_connections,
        };
        Ok(ddl(plan, "CREATE DATABASE"))
    }

    /// Warns unless the option asks for what every database has.
    fn fixed_option(&mut self, option: &str, value: &str) {
        let plain = value.to_ascii_lowercase().replace('-', "");
        let (holds, why) = match option {
            "lc_collate" => {
                (matches!(&*plain, "c" | "posix" | "c.utf8"), "text is ordered by its bytes")
            }
            "lc_ctype" => (plain == "c.utf8", "letters and their cases are those of C.UTF-8"),
            "tablespace" => (value == "pg_default", "there are no tablespaces"),
            "oid" => (false, "the catalog assigns OIDs"),
            _ => (
                matches!((option, &*plain), ("locale", "c.utf8") | ("locale_provider", "libc")),
                "every database has the locale C.UTF-8, which orders text by its bytes",
            ),
        };
        if !holds {
            self.ignore(format_args!("{} \"{value}\"", option.to_ascii_uppercase()), why);
        }
    }

    /// Nothing is copied, so a template must be empty.
    fn check_template(&self, name: &str) -> Result<()> {
        let catalog = self.context.catalog;
        let template = catalog.database_named(name).ok_or_else(|| {
            PlanError::new("3D000", format!("template database \"{name}\" does not exist"))
        })?;
        let mut schemas = catalog.schemas_of(template.oid);
        match schemas.any(|s| s.name != "public" || catalog.relations_in(s.oid).next().is_some()) {
            true => Err(PlanError::unsupported("copying a TEMPLATE database that is not empty")),
            false => Ok(()),
        }
    }
}
