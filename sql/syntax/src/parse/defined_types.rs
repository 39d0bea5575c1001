//! CREATE, ALTER and DROP of types, domains and extensions.

use super::cursor::Parser;
use crate::ast::{
    AlterTypeAction, ColumnClause, ExtensionStmt, Ident, Stmt, TypeEdit, TypeName, TypeStmt,
};
use crate::error::Result;
use crate::lexer::Tok;

impl Parser<'_> {
    pub(super) fn create_type(&mut self) -> Result<Stmt> {
        self.expect_word("type")?;
        let name = self.object_name()?;
        if !self.accept_word("as") {
            return self.unsupported("CREATE TYPE for a base type");
        }
        if self.accept_word("range") {
            let options = self.list_or_none(Self::range_option)?;
            return Ok(Stmt::Type(Box::new(TypeStmt::CreateRange { name, options })));
        }
        Ok(Stmt::Type(Box::new(match self.accept_word("enum") {
            true => TypeStmt::CreateEnum { name, labels: self.list_or_none(Self::string)? },
            false => {
                TypeStmt::CreateComposite { name, attributes: self.list_or_none(Self::attribute)? }
            }
        })))
    }

    /// `(a, b)` or `()`.
    fn list_or_none<T>(&mut self, item: fn(&mut Self) -> Result<T>) -> Result<Vec<T>> {
        self.parenthesised(|p| if p.peek() == &Tok::RParen { Ok(Vec::new()) } else { p.list(item) })
    }

    fn range_option(&mut self) -> Result<(Ident, TypeName)> {
        let name = self.label()?;
        if !self.accept_op("=") {
            return Err(self.unexpected());
        }
        let Tok::Str(text) = self.peek() else { return Ok((name, self.type_name()?)) };
        let quoted = super::parse_type_name(text).ok_or_else(|| self.unexpected())?;
        self.advance();
        Ok((name, quoted))
    }

    fn attribute(&mut self) -> Result<ColumnClause> {
        let name = self.name()?;
        self.attribute_named(name)
    }

    fn attribute_named(&mut self, name: Ident) -> Result<ColumnClause> {
        let ty = self.type_name()?;
        let collation = self.accept_word("collate").then(|| self.object_name()).transpose()?;
        Ok(ColumnClause { name, ty, collation, constraints: Vec::new() })
    }

    pub(super) fn create_domain(&mut self) -> Result<Stmt> {
        self.expect_word("domain")?;
        let name = self.object_name()?;
        self.accept_word("as");
        let clause =
            self.column_clause_named(Ident { name: name.name().to_owned(), pos: name.pos() })?;
        Ok(Stmt::Type(Box::new(TypeStmt::CreateDomain { name, clause })))
    }

    pub(super) fn alter_type(&mut self, is_domain: bool) -> Result<Stmt> {
        self.advance();
        let name = self.object_name()?;
        let mut for_tables = None;
        let actions = if self.accept_words(&["rename", "to"]) {
            vec![AlterTypeAction::Plain(TypeEdit::Rename(self.name()?.name))]
        } else if self.accept_words(&["set", "schema"]) {
            vec![AlterTypeAction::SetSchema(self.name()?)]
        } else if self.accept_words(&["owner", "to"]) {
            vec![AlterTypeAction::Owner(self.role_spec()?)]
        } else if is_domain {
            vec![self.domain_action()?]
        } else if let Some(change) = self.lone_type_change()? {
            vec![AlterTypeAction::Plain(change)]
        } else {
            let (actions, texts): (_, Vec<_>) =
                self.list(Self::attribute_action)?.into_iter().unzip();
            for_tables = texts.into_iter().collect::<Option<Vec<_>>>().map(|own| own.join(", "));
            actions
        };
        Ok(Stmt::Type(Box::new(TypeStmt::Alter { name, is_domain, actions, for_tables })))
    }

    fn lone_type_change(&mut self) -> Result<Option<TypeEdit>> {
        Ok(Some(if self.accept_words(&["add", "value"]) {
            let (if_not_exists, name) = (self.if_not_exists(), self.string()?);
            let side = self.accept_one_of(&["before", "after"]);
            let beside =
                side.map(|side| self.string().map(|label| (label, side == 1))).transpose()?;
            TypeEdit::AddLabel { name, beside, if_not_exists }
        } else if self.accept_words(&["rename", "value"]) {
            let from = self.string()?;
            self.expect_word("to")?;
            TypeEdit::RenameLabel { from, to: self.string()? }
        } else {
            return Ok(None);
        }))
    }

    fn old_and_new_name(&mut self) -> Result<(String, String)> {
        let from = self.name()?.name;
        self.expect_word("to")?;
        Ok((from, self.name()?.name))
    }

    /// With CASCADE, also its text as an action of ALTER TABLE.
    fn attribute_action(&mut self) -> Result<(AlterTypeAction, Option<String>)> {
        let rest = self.at + 2;
        let (verb, action) = if self.accept_words(&["add", "attribute"]) {
            ("ADD", AlterTypeAction::AddAttribute(self.attribute()?))
        } else if self.accept_words(&["rename", "attribute"]) {
            let (from, to) = self.old_and_new_name()?;
            ("RENAME", AlterTypeAction::Plain(TypeEdit::RenameAttribute { from, to }))
        } else if self.accept_words(&["drop", "attribute"]) {
            let if_exists = self.if_exists();
            (
                "DROP",
                AlterTypeAction::Plain(TypeEdit::DropAttribute {
                    name: self.name()?.name,
                    if_exists,
                }),
            )
        } else {
            self.expect_words(&["alter", "attribute"])?;
            let name = self.name()?;
            self.accept_words(&["set", "data"]);
            self.expect_word("type")?;
            ("ALTER", AlterTypeAction::RetypeAttribute(self.attribute_named(name)?))
        };
        let behavior = if verb == "DROP" { " CASCADE" } else { "" };
        let text = format!("{verb} COLUMN {}{behavior}", self.text_since(rest));
        Ok((action, self.cascade().then_some(text)))
    }

    fn domain_action(&mut self) -> Result<AlterTypeAction> {
        Ok(AlterTypeAction::Plain(if self.accept_words(&["set", "default"]) {
            return self.stored(Self::expr).map(AlterTypeAction::SetDefault);
        } else if self.accept_words(&["add", "not", "null"]) {
            TypeEdit::SetNotNull(true)
        } else if self.at_words(&["add", "constraint"]) && self.word_at(3, "not") {
            self.expect_words(&["add", "constraint"])?;
            let name = self.name()?;
            self.expect_words(&["not", "null"])?;
            TypeEdit::AddNotNull(name.name)
        } else if self.accept_word("add") {
            return self
                .table_constraint()?
                .map(AlterTypeAction::AddCheck)
                .ok_or_else(|| self.unexpected());
        } else if self.accept_words(&["drop", "default"]) {
            TypeEdit::DropDefault
        } else if self.accept_words(&["set", "not", "null"]) {
            TypeEdit::SetNotNull(true)
        } else if self.accept_words(&["drop", "not", "null"]) {
            TypeEdit::SetNotNull(false)
        } else if self.accept_words(&["drop", "constraint"]) {
            let (if_exists, name) = (self.if_exists(), self.name()?.name);
            self.cascade();
            TypeEdit::DropCheck { name, if_exists }
        } else if self.accept_words(&["rename", "constraint"]) {
            let (from, to) = self.old_and_new_name()?;
            TypeEdit::RenameCheck { from, to }
        } else {
            self.expect_words(&["validate", "constraint"])?;
            TypeEdit::ValidateCheck(self.name()?.name)
        }))
    }

    /// After DROP TYPE or DROP DOMAIN.
    pub(super) fn drop_types(&mut self, is_domain: bool) -> Result<Stmt> {
        let (if_exists, names) = (self.if_exists(), self.list(Self::type_name)?);
        Ok(Stmt::Type(Box::new(TypeStmt::Drop {
            names,
            is_domain,
            if_exists,
            cascade: self.cascade(),
        })))
    }

    pub(super) fn create_extension(&mut self) -> Result<Stmt> {
        self.expect_word("extension")?;
        let (if_not_exists, name) = (self.if_not_exists(), self.name()?);
        let (mut schema, mut version, mut cascade) = (None, None, false);
        self.accept_word("with");
        while let Some(option) = self.accept_one_of(&["schema", "version", "cascade"]) {
            match option {
                0 => schema = Some(self.name()?),
                1 if matches!(self.peek(), Tok::Str(_)) => version = Some(self.string()?),
                1 => version = Some(self.name()?.name),
                _ => cascade = true,
            }
        }
        Ok(Stmt::Extension(ExtensionStmt::Create { name, if_not_exists, schema, version, cascade }))
    }

    pub(super) fn alter_extension(&mut self) -> Result<Stmt> {
        self.expect_word("extension")?;
        let name = self.name()?;
        if self.accept_words(&["set", "schema"]) {
            return Ok(Stmt::Extension(ExtensionStmt::SetSchema { name, schema: self.name()? }));
        }
        if !self.accept_word("update") {
            return self.unsupported("ALTER EXTENSION ... ADD or DROP");
        }
        let version = match self.accept_word("to") {
            true if matches!(self.peek(), Tok::Str(_)) => Some(self.string()?),
            true => Some(self.name()?.name),
            false => None,
        };
        Ok(Stmt::Extension(ExtensionStmt::Update { name, version }))
    }

    pub(super) fn drop_extensions(&mut self) -> Result<Stmt> {
        let (if_exists, names) = (self.if_exists(), self.list(Self::name)?);
        Ok(Stmt::Extension(ExtensionStmt::Drop { names, if_exists, cascade: self.cascade() }))
    }
}
