//! XMLELEMENT, XMLFOREST, XMLPI, XMLROOT and XMLSERIALIZE, as calls that have their names and keywords as arguments.

use super::cursor::Parser;
use super::expr::node;
use crate::ast::{Expr, ExprKind, Ident, Pos};
use crate::error::Result;
use crate::lexer::Tok;
use sql_error::{SqlError, sqlstate};
use std::collections::HashSet;

impl Parser<'_> {
    /// At the word `function`, which a parenthesis follows.
    pub(super) fn xml_call(&mut self, function: &str, pos: Pos) -> Result<Expr> {
        self.advance();
        let args = self.parenthesised(|p| match function {
            "xmlelement" => p.xml_element(pos),
            "xmlforest" => Ok(in_turn(p.named_xml_values("element")?)),
            "xmlroot" => p.xml_root(pos),
            "xmlserialize" => p.xml_serialize(pos),
            _ => {
                let mut args = vec![p.xml_name()?];
                if p.accept(&Tok::Comma) {
                    args.push(p.expr()?);
                }
                Ok(args)
            }
        })?;
        Ok(self.special_call(function, args, pos))
    }

    fn xml_name(&mut self) -> Result<Expr> {
        self.expect_word("name")?;
        Ok(as_string(self.label()?))
    }

    /// The name, the number of attributes, their names and values in turn, and the content.
    fn xml_element(&mut self, pos: Pos) -> Result<Vec<Expr>> {
        let (name, mut attributes) = (self.xml_name()?, Vec::new());
        if self.peek() == &Tok::Comma && self.word_at(1, "xmlattributes") {
            self.advance();
            self.advance();
            attributes = self.parenthesised(|p| p.named_xml_values("attribute"))?;
        }
        let mut names = HashSet::new();
        if let Some((twice, _)) = attributes.iter().find(|(own, _)| !names.insert(own.name.clone()))
        {
            let message = format!("XML attribute name \"{}\" appears more than once", twice.name);
            return Err(self.error_at(sqlstate::SYNTAX_ERROR, message, twice.pos));
        }
        let mut args = vec![name, node(ExprKind::Int(attributes.len().to_string()), pos)];
        args.extend(in_turn(attributes));
        if self.accept(&Tok::Comma) {
            args.extend(self.exprs()?);
        }
        Ok(args)
    }

    /// `value [AS name], ...`
    fn named_xml_values(&mut self, what: &str) -> Result<Vec<(Ident, Expr)>> {
        self.list(|p| {
            let value = p.expr()?;
            if p.accept_word("as") {
                return Ok((p.label()?, value));
            }
            let column = match &value.kind {
                ExprKind::Column(parts) => parts.last().cloned(),
                _ => None,
            };
            let Some(name) = column else {
                let message = format!("unnamed XML {what} value must be a column reference");
                return Err(p.error_at(sqlstate::SYNTAX_ERROR, message, value.pos));
            };
            // PostgreSQL escapes these only without AS, which stored text always has.
            if name.name.contains(':') || name.name.to_ascii_lowercase().starts_with("xml") {
                let feature = format!("the column \"{}\" as an XML {what} without AS", name.name);
                return Err(SqlError::unsupported(feature));
            }
            Ok((name, value))
        })
    }

    /// The value, the version, and which of YES, NO, NO VALUE or nothing follows STANDALONE.
    fn xml_root(&mut self, pos: Pos) -> Result<Vec<Expr>> {
        let value = self.expr()?;
        self.expect(&Tok::Comma)?;
        self.expect_word("version")?;
        let version = match self.accept_words(&["no", "value"]) {
            true => node(ExprKind::Null, pos),
            false => self.expr()?,
        };
        let mut standalone = 3;
        if self.accept(&Tok::Comma) {
            self.expect_word("standalone")?;
            standalone = match self.accept_words(&["no", "value"]) {
                true => 2,
                false => self.accept_one_of(&["yes", "no"]).ok_or_else(|| self.unexpected())?,
            };
        }
        Ok(vec![value, version, node(ExprKind::Int(standalone.to_string()), pos)])
    }

    /// The value, whether it must be a document, and NULL of the result's type.
    fn xml_serialize(&mut self, pos: Pos) -> Result<Vec<Expr>> {
        let form = self.accept_one_of(&["document", "content"]).ok_or_else(|| self.unexpected())?;
        let value = self.expr()?;
        self.expect_word("as")?;
        let (at, ty) = (self.pos(), self.type_name()?);
        if self.at_word("indent") {
            return Err(SqlError::unsupported("XMLSERIALIZE with INDENT"));
        }
        self.accept_words(&["no", "indent"]);
        let typed = node(ExprKind::Cast(Box::new(node(ExprKind::Null, at)), ty), at);
        Ok(vec![value, node(ExprKind::Bool(form == 0), pos), typed])
    }
}

fn as_string(name: Ident) -> Expr {
    node(ExprKind::Str(name.name), name.pos)
}

fn in_turn(pairs: Vec<(Ident, Expr)>) -> Vec<Expr> {
    pairs.into_iter().flat_map(|(name, value)| [as_string(name), value]).collect()
}
