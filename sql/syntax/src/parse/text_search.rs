//! CREATE, ALTER and DROP TEXT SEARCH.

use super::cursor::Parser;
use crate::ast::{Ident, ObjectName, Stmt, TextSearchAction, TextSearchStmt};
use crate::error::Result;
use crate::lexer::Tok;
use crate::schema::SearchClass;

impl Parser<'_> {
    /// `TEXT SEARCH CONFIGURATION` or `TEXT SEARCH DICTIONARY`, if one comes next.
    pub(super) fn search_class(&mut self) -> Option<SearchClass> {
        let classes = [
            ("configuration", SearchClass::Configuration),
            ("dictionary", SearchClass::Dictionary),
        ];
        Some(classes.into_iter().find(|(word, _)| self.accept_words(&["text", "search", word]))?.1)
    }

    pub(super) fn create_text_search(&mut self) -> Result<Stmt> {
        let Some(class) = self.search_class() else {
            return self.unsupported("CREATE TEXT SEARCH PARSER or TEMPLATE");
        };
        let (name, options) =
            (self.object_name()?, self.parenthesised(|p| p.list(Self::named_option))?);
        Ok(Stmt::TextSearch(class, TextSearchStmt::Create { name, options }))
    }

    pub(super) fn alter_text_search(&mut self) -> Result<Stmt> {
        let Some(class) = self.search_class() else {
            return self.unsupported("ALTER TEXT SEARCH PARSER or TEMPLATE");
        };
        let name = self.object_name()?;
        let action = if self.accept_words(&["rename", "to"]) {
            TextSearchAction::Rename(self.name()?)
        } else if self.accept_words(&["set", "schema"]) {
            TextSearchAction::SetSchema(self.name()?)
        } else if self.accept_words(&["owner", "to"]) {
            TextSearchAction::Owner(self.role_spec()?)
        } else if class == SearchClass::Dictionary {
            TextSearchAction::Options(self.parenthesised(|p| p.list(Self::dictionary_option))?)
        } else {
            self.mapping_action()?
        };
        Ok(Stmt::TextSearch(class, TextSearchStmt::Alter { name, action }))
    }

    pub(super) fn drop_text_search(&mut self, class: SearchClass) -> Result<Stmt> {
        let (if_exists, names) = (self.if_exists(), self.list(Self::object_name)?);
        Ok(Stmt::TextSearch(
            class,
            TextSearchStmt::Drop { names, if_exists, cascade: self.cascade() },
        ))
    }

    fn dictionary_option(&mut self) -> Result<(Ident, Option<ObjectName>)> {
        let has_value = !matches!(self.peek_at(1), Tok::Comma | Tok::RParen);
        let (name, value) = self.named_option()?;
        Ok((name, has_value.then_some(value)))
    }

    fn mapping_action(&mut self) -> Result<TextSearchAction> {
        if self.accept_words(&["drop", "mapping"]) {
            let if_exists = self.if_exists();
            self.expect_word("for")?;
            return Ok(TextSearchAction::Unmap { tokens: self.list(Self::name)?, if_exists });
        }
        let replaces = self.accept_word("alter");
        self.expect_words(if replaces { &["mapping"] } else { &["add", "mapping"] })?;
        let tokens = match replaces && self.at_word("replace") {
            true => Vec::new(),
            false => self.expect_word("for").and_then(|()| self.list(Self::name))?,
        };
        if replaces && self.accept_word("replace") {
            let old = self.object_name()?;
            self.expect_word("with")?;
            return Ok(TextSearchAction::Replace { tokens, old, new: self.object_name()? });
        }
        self.expect_word("with")?;
        Ok(TextSearchAction::Map { tokens, dictionaries: self.list(Self::object_name)?, replaces })
    }
}
