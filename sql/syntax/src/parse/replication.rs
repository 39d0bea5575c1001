//! CREATE, ALTER and DROP of publications and subscriptions, and REPLICA IDENTITY.

use super::cursor::Parser;
use crate::ast::{JobStmt, PublicationAction, PublicationObject, PublicationStmt, Stmt};
use crate::error::Result;
use crate::lexer::Tok;
use crate::options::SubscriptionAction;
use crate::schema::{ListEdit, ReplicaIdentity, Secret};
use sql_error::{SqlError, sqlstate};
use std::collections::HashSet;

impl Parser<'_> {
    pub(super) fn create_publication(&mut self) -> Result<Stmt> {
        self.expect_word("publication")?;
        let (name, has_all_tables) = (self.name()?, self.accept_words(&["for", "all", "tables"]));
        let objects = if !has_all_tables && self.accept_word("for") {
            self.publication_objects()?
        } else {
            Vec::new()
        };
        let options = self.options_after_with()?;
        Ok(Stmt::Publication(PublicationStmt::Create { name, has_all_tables, objects, options }))
    }

    pub(super) fn alter_publication(&mut self) -> Result<Stmt> {
        self.expect_word("publication")?;
        let name = self.name()?;
        let action = if self.accept_words(&["rename", "to"]) {
            PublicationAction::Rename(self.name()?)
        } else if self.accept_words(&["owner", "to"]) {
            PublicationAction::Owner(self.role_spec()?)
        } else {
            match self.list_edit()? {
                ListEdit::Set if self.peek() == &Tok::LParen => {
                    PublicationAction::Options(self.distinct_options()?)
                }
                edit => PublicationAction::Objects(edit, self.publication_objects()?),
            }
        };
        Ok(Stmt::Publication(PublicationStmt::Alter { name, action }))
    }

    /// After DROP PUBLICATION.
    pub(super) fn drop_publications(&mut self) -> Result<Stmt> {
        let (if_exists, names) = (self.if_exists(), self.list(|p| p.name())?);
        self.cascade();
        Ok(Stmt::Publication(PublicationStmt::Drop { names, if_exists }))
    }

    pub(super) fn create_subscription(&mut self) -> Result<Stmt> {
        self.expect_word("subscription")?;
        let name = self.name()?.name;
        self.expect_word("connection")?;
        let (connection, publications) = (Secret(self.string()?), self.publication_names()?);
        let action = SubscriptionAction::Create { connection, publications };
        Ok(Stmt::Job(JobStmt::Subscription { name, action, options: self.options_after_with()? }))
    }

    pub(super) fn alter_subscription(&mut self) -> Result<Stmt> {
        use SubscriptionAction as A;
        self.expect_word("subscription")?;
        let name = self.name()?.name;
        let (action, options) = if self.accept_words(&["owner", "to"]) {
            return Ok(Stmt::SubscriptionOwner(name, self.role_spec()?));
        } else if self.accept_words(&["rename", "to"]) {
            (A::Rename(self.name()?.name), Vec::new())
        } else if self.accept_word("connection") {
            (A::Connection(Secret(self.string()?)), Vec::new())
        } else if let Some(which) = self.accept_one_of(&["disable", "enable"]) {
            (A::Enable(which == 1), Vec::new())
        } else if self.accept_words(&["refresh", "publication"]) {
            (A::Refresh, self.options_after_with()?)
        } else if self.accept_word("skip") {
            (A::Skip, self.distinct_options()?)
        } else {
            match self.list_edit()? {
                ListEdit::Set if self.peek() == &Tok::LParen => (A::Set, self.distinct_options()?),
                edit => {
                    (A::Publications(edit, self.publication_names()?), self.options_after_with()?)
                }
            }
        };
        Ok(Stmt::Job(JobStmt::Subscription { name, action, options }))
    }

    /// After DROP SUBSCRIPTION.
    pub(super) fn drop_subscription(&mut self) -> Result<Stmt> {
        let (action, name) =
            (SubscriptionAction::Drop { if_exists: self.if_exists() }, self.name()?.name);
        self.cascade();
        Ok(Stmt::Job(JobStmt::Subscription { name, action, options: Vec::new() }))
    }

    /// After REPLICA IDENTITY.
    pub(super) fn replica_identity(&mut self) -> Result<ReplicaIdentity<String>> {
        Ok(match self.accept_one_of(&["default", "full", "nothing"]) {
            Some(0) => ReplicaIdentity::Default,
            Some(1) => ReplicaIdentity::Full,
            Some(_) => ReplicaIdentity::Nothing,
            None => {
                self.expect_words(&["using", "index"])?;
                ReplicaIdentity::Index(self.name()?.name)
            }
        })
    }

    /// An item without TABLE or TABLES IN SCHEMA is of the same kind as the one before it.
    fn publication_objects(&mut self) -> Result<Vec<PublicationObject>> {
        let mut is_table = None;
        self.list(|p| {
            if p.accept_word("table") {
                is_table = Some(true);
            } else if p.accept_words(&["tables", "in", "schema"]) {
                is_table = Some(false);
            }
            if !is_table.ok_or_else(|| p.unexpected())? {
                return Ok(PublicationObject::Schema(
                    (!p.accept_word("current_schema")).then(|| p.name()).transpose()?,
                ));
            }
            let (table, columns) = (p.table_ref()?, p.optional_name_list()?);
            let filter =
                p.accept_word("where").then(|| p.parenthesised(|p| p.stored(|p| p.expr())));
            Ok(PublicationObject::Table { table, columns, filter: filter.transpose()? })
        })
    }

    fn publication_names(&mut self) -> Result<Vec<String>> {
        self.expect_word("publication")?;
        self.list(|p| Ok(p.name()?.name))
    }

    fn list_edit(&mut self) -> Result<ListEdit> {
        let which = self.accept_one_of(&["add", "set", "drop"]).ok_or_else(|| self.unexpected())?;
        Ok([ListEdit::Add, ListEdit::Set, ListEdit::Drop][which])
    }

    fn options_after_with(&mut self) -> Result<Vec<(String, String)>> {
        if self.accept_word("with") { self.distinct_options() } else { Ok(Vec::new()) }
    }

    fn distinct_options(&mut self) -> Result<Vec<(String, String)>> {
        let options = self.storage_options()?;
        if options.iter().map(|(name, _)| name).collect::<HashSet<_>>().len() < options.len() {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting or redundant options"));
        }
        Ok(options)
    }
}
