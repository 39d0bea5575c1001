//! DROP.

use super::cursor::Parser;
use crate::ast::{ObjectName, Stmt};
use crate::error::Result;
use crate::lexer::Tok;
use crate::options::ObjectKind;
use sql_error::{SqlError, sqlstate};

/// Each with the names of the objects that are built in.
const ABSENT_KINDS: [(&str, &[&str]); 11] = [
    (
        "DROP ACCESS METHOD",
        &["heap", "btree", "hash", "gist", "gin", "spgist", "brin", "hnsw", "ivfflat"],
    ),
    ("DROP CONVERSION", &[]),
    ("DROP FOREIGN DATA WRAPPER", &[]),
    ("DROP FOREIGN TABLE", &[]),
    ("DROP LANGUAGE", &["c", "internal", "plpgsql", "sql"]),
    ("DROP OPERATOR CLASS", &[]),
    ("DROP OPERATOR FAMILY", &[]),
    ("DROP RULE", &["_RETURN"]),
    ("DROP SERVER", &[]),
    ("DROP TEXT SEARCH PARSER", &["default"]),
    ("DROP TEXT SEARCH TEMPLATE", &["simple", "snowball", "unaccent"]),
];

impl Parser<'_> {
    pub(super) fn drop(&mut self) -> Result<Stmt> {
        self.expect_word("drop")?;
        if self.accept_word("database") {
            let if_exists = self.if_exists();
            let name = self.name()?;
            let mut force = false;
            self.accept_word("with");
            if self.peek() == &Tok::LParen {
                self.parenthesised(|p| p.list(|p| p.expect_word("force")))?;
                force = true;
            }
            return Ok(Stmt::DropDatabase { name, if_exists, force });
        }
        if let Some(class) = self.routine_class() {
            return self.drop_routines(class);
        }
        if let Some(class) = self.search_class() {
            return self.drop_text_search(class);
        }
        if self.at_one_of(&["trigger", "policy"]) {
            return self.drop_trigger_or_policy();
        }
        if self.at_words(&["operator", "class"]) || self.at_words(&["operator", "family"]) {
            return self.drop_other();
        }
        if self.accept_word("operator") {
            return self.drop_operators();
        }
        if self.accept_word("cast") {
            return self.drop_cast();
        }
        if self.accept_word("statistics") {
            return self.drop_statistics();
        }
        if self.accept_word("publication") {
            return self.drop_publications();
        }
        if self.accept_words(&["event", "trigger"]) {
            return self.drop_event_triggers();
        }
        if self.accept_word("subscription") {
            return self.drop_subscription();
        }
        if self.at_word("owned") {
            return self.drop_owned();
        }
        if self.at_user_mapping() {
            return self.unsupported("DROP USER MAPPING");
        }
        if self.accept_one_of(&["role", "user", "group"]).is_some() {
            let if_exists = self.if_exists();
            let names = self.list(|p| p.role_spec())?;
            return Ok(Stmt::DropRole { names, if_exists });
        }
        match self.accept_one_of(&["type", "domain", "extension", "collation"]) {
            Some(3) => return self.drop_collations(),
            Some(2) => return self.drop_extensions(),
            Some(which) => return self.drop_types(which == 1),
            None => {}
        }
        let kind = match self.accept_one_of(&["table", "view", "index", "sequence", "schema"]) {
            Some(0) => ObjectKind::Table,
            Some(1) => ObjectKind::View,
            Some(2) => ObjectKind::Index,
            Some(3) => ObjectKind::Sequence,
            Some(_) => ObjectKind::Schema,
            None if self.accept_words(&["materialized", "view"]) => ObjectKind::MaterializedView,
            None => return self.drop_other(),
        };
        let concurrently = kind == ObjectKind::Index && self.accept_word("concurrently");
        let if_exists = self.if_exists();
        let names: Vec<ObjectName> = self.object_names()?;
        let cascade = self.cascade();
        if concurrently && names.len() > 1 {
            let message = "DROP INDEX CONCURRENTLY does not support dropping multiple objects";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        }
        if concurrently && cascade {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "DROP INDEX CONCURRENTLY does not support CASCADE",
            ));
        }
        Ok(Stmt::Drop { kind, names, if_exists, cascade, concurrently })
    }

    /// No object of these kinds can be created, and scripts that clean up name them.
    fn drop_other(&mut self) -> Result<Stmt> {
        if self.at_word("tablespace") {
            return self.unsupported("DROP TABLESPACE");
        }
        let mut words =
            |tag: &str| self.accept_words(&Vec::from_iter(tag.to_lowercase().split(' ').skip(1)));
        let Some((tag, built_in)) = ABSENT_KINDS.into_iter().find(|(tag, _)| words(tag)) else {
            return Err(self.unexpected());
        };
        let (if_exists, names) = (self.if_exists(), self.object_names()?);
        if names
            .iter()
            .any(|name| name.schema() == Some("pg_catalog") || built_in.contains(&name.name()))
        {
            return self.unsupported(tag);
        }
        if tag == "DROP RULE" {
            self.expect_word("on")?;
            self.object_name()?;
        }
        if tag.starts_with("DROP OPERATOR") {
            self.expect_word("using")?;
            self.name()?;
            // The names of the built-in ones all end so.
            if names.iter().any(|own| own.schema().is_none() && own.name().ends_with("_ops")) {
                return self.unsupported(tag);
            }
        }
        self.cascade();
        let message =
            format!("{} \"{}\" does not exist", tag["DROP ".len()..].to_lowercase(), names[0]);
        match if_exists {
            true => Ok(Stmt::Skip { notice: format!("{message}, skipping"), tag }),
            false => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message)),
        }
    }
}
