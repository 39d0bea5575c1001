//! CREATE, ALTER and DROP COLLATION.

use super::cursor::Parser;
use crate::ast::{CollationAction, CollationStmt, Ident, ObjectName, Stmt};
use crate::error::Result;
use crate::lexer::Tok;

impl Parser<'_> {
    pub(super) fn create_collation(&mut self) -> Result<Stmt> {
        self.expect_word("collation")?;
        let (if_not_exists, name) = (self.if_not_exists(), self.object_name()?);
        let options = match self.at_word("from") {
            true => vec![(self.label()?, self.object_name()?)],
            false => self.parenthesised(|p| p.list(Self::named_option))?,
        };
        Ok(Stmt::Collation(CollationStmt::Create { name, if_not_exists, options }))
    }

    /// `option = value`, where the value may name an object.
    pub(super) fn named_option(&mut self) -> Result<(Ident, ObjectName)> {
        let (option, pos) = (self.label()?, self.pos());
        let value = |name: &str| ObjectName { parts: vec![Ident { name: name.to_owned(), pos }] };
        if !self.accept_op("=") {
            return Ok((option, value("true")));
        }
        let value = match self.peek() {
            Tok::Str(text) | Tok::Int(text) | Tok::Decimal(text) => value(text),
            Tok::Word(word) if self.peek_at(1) != &Tok::Dot => value(word),
            _ => return Ok((option, self.object_name()?)),
        };
        self.advance();
        Ok((option, value))
    }

    pub(super) fn alter_collation(&mut self) -> Result<Stmt> {
        self.expect_word("collation")?;
        let name = self.object_name()?;
        let action = if self.accept_words(&["rename", "to"]) {
            CollationAction::Rename(self.name()?)
        } else if self.accept_words(&["set", "schema"]) {
            CollationAction::SetSchema(self.name()?)
        } else if self.accept_words(&["owner", "to"]) {
            CollationAction::Owner(self.role_spec()?)
        } else {
            self.expect_words(&["refresh", "version"])?;
            CollationAction::RefreshVersion
        };
        Ok(Stmt::Collation(CollationStmt::Alter { name, action }))
    }

    /// After DROP COLLATION.
    pub(super) fn drop_collations(&mut self) -> Result<Stmt> {
        let (if_exists, names) = (self.if_exists(), self.list(Self::object_name)?);
        Ok(Stmt::Collation(CollationStmt::Drop { names, if_exists, cascade: self.cascade() }))
    }
}
