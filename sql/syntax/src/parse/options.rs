//! Options about PostgreSQL's way of storing things. Dumps and migrations bring them, so they are
//! accepted; the client is warned of each one that asks for something that does not happen.

use super::cursor::Parser;
use crate::error::Result;
use crate::lexer::Tok;
use crate::schema::CheckOption;
use sql_error::{SqlError, sqlstate};

/// <https://www.postgresql.org/docs/15/sql-createindex.html#SQL-CREATEINDEX-STORAGE-PARAMETERS>
const INDEX_PARAMETERS: [&str; 12] = [
    "autosummarize",
    "buffering",
    "deduplicate_items",
    "ef_construction",
    "fastupdate",
    "fillfactor",
    "gin_pending_list_limit",
    "length",
    "lists",
    "m",
    "pages_per_range",
    "shards",
];
const OPERATOR_CLASS_PARAMETERS: [&str; 5] =
    ["false_positive_rate", "n_distinct_per_range", "numranges", "siglen", "values_per_range"];

const ONE_LAYOUT: &str = "all tables and indexes are stored in the same way";
pub(super) const SAME_STATISTICS: &str = "ANALYZE treats all columns in the same way";
pub(super) const KEY_ORDER: &str = "rows are stored in the order of the primary key";

/// The catalog's rules for a table's `WITH (name = value)`. The parser applies them, so a bad value fails the whole query
/// string before any of its statements runs.
#[derive(Clone, Copy)]
pub struct TableOptionRules {
    pub check_value: fn(name: &str, value: &str) -> Result<()>,
    /// The client is warned of an option that has none.
    pub has_effect: fn(name: &str) -> bool,
}

impl TableOptionRules {
    /// For text that cannot define a table.
    pub(crate) const NONE: Self = Self { check_value: |_, _| Ok(()), has_effect: |_| true };
}

impl Parser<'_> {
    pub(super) fn ignore(&mut self, what: impl std::fmt::Display, why: &str) {
        self.ignored.push(crate::error::ignored_text(what, why));
    }

    /// UNLOGGED, if it comes next.
    pub(super) fn unlogged(&mut self) -> bool {
        let found = self.accept_word("unlogged");
        if found {
            self.ignore("UNLOGGED", "every change is logged and replicated, but publications of all tables or of a schema leave the table out");
        }
        found
    }

    /// The name after TABLESPACE.
    pub(super) fn tablespace(&mut self) -> Result<()> {
        let name = self.name()?.name;
        if name != "pg_default" {
            self.ignore(format_args!("TABLESPACE \"{name}\""), "there are no tablespaces");
        }
        Ok(())
    }

    /// The name after a table's USING or SET ACCESS METHOD.
    pub(super) fn table_access_method(&mut self) -> Result<()> {
        match self.name()?.name.as_str() {
            "heap" | "shanghai" => Ok(()),
            name => Err(SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
                format!("access method \"{name}\" does not exist"),
            )),
        }
    }

    /// A column's STORAGE or COMPRESSION with its value, if one comes next.
    pub(super) fn column_storage(&mut self) -> Result<bool> {
        let Some(which) = self.accept_one_of(&["storage", "compression"]) else { return Ok(false) };
        if self.label()?.name != "default" {
            self.ignore(["STORAGE", "COMPRESSION"][which], ONE_LAYOUT);
        }
        Ok(true)
    }

    /// A table's `(name = value, ...)`.
    pub(super) fn table_options(&mut self) -> Result<Vec<(String, String)>> {
        let options = self.storage_options()?;
        let TableOptionRules { check_value, has_effect } = self.option_rules;
        options.iter().try_for_each(|(name, value)| check_value(name, value))?;
        for (name, value) in options.iter().filter(|(name, _)| !has_effect(name)) {
            self.ignore_storage_parameter(name, value);
        }
        Ok(options)
    }

    /// `WITH (fillfactor = 70)`, `USING INDEX TABLESPACE x`.
    pub(super) fn index_parameters(&mut self) -> Result<Vec<(String, String)>> {
        let mut options = Vec::new();
        if self.at_word("with") && self.peek_at(1) == &Tok::LParen {
            self.advance();
            options = self.index_options()?;
        }
        if self.accept_words(&["using", "index", "tablespace"]) {
            self.tablespace()?;
        }
        Ok(options)
    }

    /// An index's `(name = value, ...)`.
    pub(super) fn index_options(&mut self) -> Result<Vec<(String, String)>> {
        let options = self.known_options(&INDEX_PARAMETERS)?;
        for (name, value) in &options {
            match name.as_str() {
                "lists" | "shards" => {}
                "m" | "ef_construction" => self.ignore(
                    format_args!("storage parameter \"{name}\""),
                    "a vector index is not a graph; hnsw.ef_search sets its recall",
                ),
                _ => self.ignore_storage_parameter(name, value),
            }
        }
        Ok(options)
    }

    pub(super) fn operator_class_parameters(&mut self) -> Result<()> {
        for (name, _) in self.known_options(&OPERATOR_CLASS_PARAMETERS)? {
            self.ignore(format_args!("operator class parameter \"{name}\""), ONE_LAYOUT);
        }
        Ok(())
    }

    pub(super) fn view_parameters(&mut self) -> Result<crate::schema::ViewOptions> {
        let mut options = crate::schema::ViewOptions::default();
        for (name, value) in self.storage_options()? {
            set_view_option(&mut options, &name, Some(&value))?;
        }
        Ok(options)
    }

    fn ignore_storage_parameter(&mut self, name: &str, value: &str) {
        let holds_anyway =
            (name == "fillfactor" && value == "100") || (name == "oids" && is_off(value));
        if !holds_anyway {
            self.ignore(format_args!("storage parameter \"{name}\""), ONE_LAYOUT);
        }
    }

    fn known_options(&mut self, known: &[&str]) -> Result<Vec<(String, String)>> {
        let options = self.storage_options()?;
        let is_of_bloom =
            |name: &str| name.strip_prefix("col").is_some_and(|own| own.parse::<u8>().is_ok());
        match options.iter().find(|(name, _)| !known.contains(&name.as_str()) && !is_of_bloom(name))
        {
            None => Ok(options),
            Some((name, _)) => Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("unrecognized parameter \"{name}\""),
            )),
        }
    }
}

/// `None` resets the option. <https://www.postgresql.org/docs/15/sql-createview.html>
pub fn set_view_option(
    options: &mut crate::schema::ViewOptions,
    name: &str,
    value: Option<&str>,
) -> Result<()> {
    let check_option = |value: &str| {
        let mut all = [CheckOption::Local, CheckOption::Cascaded].into_iter();
        let message = format!("invalid value for enum option \"{name}\": {value}");
        all.find(|option| value.eq_ignore_ascii_case(option.name()))
            .ok_or_else(|| SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message))
    };
    match name {
        "security_barrier" => options.security_barrier = !value.is_none_or(is_off),
        "security_invoker" => options.security_invoker = !value.is_none_or(is_off),
        "check_option" => options.check_option = value.map(check_option).transpose()?,
        _ => {
            return Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("unrecognized parameter \"{name}\""),
            ));
        }
    }
    Ok(())
}

fn is_off(value: &str) -> bool {
    !super::utility::option_is_on(&crate::ast::OptionValue::Word(value.to_owned()))
}
