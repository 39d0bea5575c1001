//! COMMENT ON.

use super::cursor::Parser;
use crate::ast::{CommentOn, Stmt};
use crate::error::Result;
use crate::lexer::Tok;
use crate::options::ObjectKind;

impl Parser<'_> {
    pub(super) fn comment(&mut self) -> Result<Stmt> {
        self.expect_words(&["comment", "on"])?;
        let kinds = ["table", "view", "index", "sequence"];
        let target = if let Some(which) = self.accept_one_of(&kinds) {
            let kind =
                [ObjectKind::Table, ObjectKind::View, ObjectKind::Index, ObjectKind::Sequence];
            CommentOn::Relation(kind[which], self.object_name()?)
        } else if self.accept_words(&["materialized", "view"]) {
            CommentOn::Relation(ObjectKind::MaterializedView, self.object_name()?)
        } else if let Some(which) = self.accept_one_of(&["type", "domain"]) {
            CommentOn::Type { name: self.object_name()?, is_domain: which == 1 }
        } else if self.accept_word("extension") {
            CommentOn::Extension(self.name()?)
        } else if self.accept_words(&["large", "object"]) {
            CommentOn::LargeObject(self.large_object()?)
        } else if self.accept_word("publication") {
            CommentOn::Publication(self.name()?)
        } else if self.accept_words(&["event", "trigger"]) {
            CommentOn::EventTrigger(self.name()?)
        } else if let Some(class) = self.search_class() {
            CommentOn::TextSearch(class, self.object_name()?)
        } else if self.accept_word("collation") {
            CommentOn::Collation(self.object_name()?)
        } else if let Some(class) = self.routine_class() {
            CommentOn::Routine(self.routine_ref(class)?)
        } else if self.accept_word("operator") {
            self.refuse_operator_class("COMMENT ON")?;
            CommentOn::Routine(self.operator_ref()?)
        } else if self.accept_word("cast") {
            CommentOn::Routine(self.cast_ref()?)
        } else if self.accept_word("trigger") {
            CommentOn::Trigger(self.name_on_table()?)
        } else if self.accept_word("policy") {
            CommentOn::Policy(self.name_on_table()?)
        } else if self.accept_word("column") {
            CommentOn::Column(self.qualified_column()?)
        } else if self.accept_word("database") {
            CommentOn::Database(self.name()?)
        } else if self.accept_word("schema") {
            CommentOn::Schema(self.name()?)
        } else if self.accept_word("role") {
            CommentOn::Role(self.name()?)
        } else if self.accept_word("constraint") {
            let name = self.name()?;
            self.expect_word("on")?;
            match !self.word_at(1, "is")
                && self.peek_at(1) != &Tok::Dot
                && self.accept_word("domain")
            {
                true => CommentOn::DomainConstraint { name, domain: self.object_name()? },
                false => CommentOn::Constraint { name, table: self.object_name()? },
            }
        } else {
            let what = self.label()?.name.to_uppercase();
            while !self.at_word("is") && !matches!(self.peek(), Tok::End | Tok::Semicolon) {
                self.advance();
            }
            CommentOn::Other(what)
        };
        self.expect_word("is")?;
        let text = match self.accept_word("null") {
            true => None,
            false => Some(self.string()?).filter(|text| !text.is_empty()),
        };
        Ok(Stmt::Comment { target, text })
    }
}
