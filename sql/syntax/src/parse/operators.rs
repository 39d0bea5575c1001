//! CREATE OPERATOR and CREATE CAST, and how other statements name an operator or a cast.

use super::cursor::Parser;
use crate::ast::{
    AlterRoutineAction, AttributeValue, CreateCastStmt, CreateOperatorStmt, Ident, ObjectName,
    ParameterClause, RoutineClass, RoutineRef, RoutineStmt, Stmt, TypeName, TypeRef,
};
use crate::error::Result;
use crate::lexer::Tok;
use crate::schema::CastContext;
use sql_error::{SqlError, sqlstate};

impl Parser<'_> {
    pub(super) fn create_operator(&mut self) -> Result<Stmt> {
        self.expect_word("operator")?;
        self.refuse_operator_class("CREATE")?;
        let name = self.operator_symbol()?;
        let attributes = self.parenthesised(|p| p.list(Self::operator_attribute))?;
        Ok(Stmt::Routine(RoutineStmt::CreateOperator(CreateOperatorStmt { name, attributes })))
    }

    pub(super) fn create_cast(&mut self) -> Result<Stmt> {
        self.expect_word("cast")?;
        let [source, target] = self.cast_types()?;
        self.refuse(&["without", "function"], "a cast WITHOUT FUNCTION")?;
        self.expect_word("with")?;
        let function = match self.accept_word("inout") {
            true => None,
            false => {
                self.expect_word("function")?;
                Some(self.routine_ref(RoutineClass::Function)?)
            }
        };
        let context = if self.accept_words(&["as", "implicit"]) {
            CastContext::Implicit
        } else if self.accept_words(&["as", "assignment"]) {
            CastContext::Assignment
        } else {
            CastContext::Explicit
        };
        let stmt = CreateCastStmt { source, target, function, context };
        Ok(Stmt::Routine(RoutineStmt::CreateCast(Box::new(stmt))))
    }

    pub(super) fn alter_operator(&mut self) -> Result<Stmt> {
        self.expect_word("operator")?;
        self.refuse_operator_class("ALTER")?;
        let routine = self.operator_ref()?;
        let action = if self.accept_words(&["owner", "to"]) {
            AlterRoutineAction::Owner(self.role_spec()?)
        } else if self.accept_words(&["set", "schema"]) {
            AlterRoutineAction::SetSchema(self.name()?)
        } else {
            self.refuse(&["set"], "ALTER OPERATOR ... SET")?;
            return Err(self.unexpected());
        };
        Ok(Stmt::Routine(RoutineStmt::Alter { routine, action }))
    }

    /// After DROP OPERATOR.
    pub(super) fn drop_operators(&mut self) -> Result<Stmt> {
        let (class, if_exists) = (RoutineClass::Operator, self.if_exists());
        let routines = self.list(Self::operator_ref)?;
        Ok(Stmt::Routine(RoutineStmt::Drop { class, routines, if_exists, cascade: self.cascade() }))
    }

    /// After DROP CAST.
    pub(super) fn drop_cast(&mut self) -> Result<Stmt> {
        let (class, if_exists) = (RoutineClass::Cast, self.if_exists());
        let routines = vec![self.cast_ref()?];
        Ok(Stmt::Routine(RoutineStmt::Drop { class, routines, if_exists, cascade: self.cascade() }))
    }

    /// `schema.symbol (left, right)`. A prefix operator has NONE on the left.
    pub(super) fn operator_ref(&mut self) -> Result<RoutineRef> {
        let name = self.operator_symbol()?;
        let types = self.parenthesised(|p| {
            let left = if p.accept_word("none") { None } else { Some(p.type_name()?) };
            p.expect(&Tok::Comma)?;
            if p.at_word("none") {
                return Err(SqlError::syntax("postfix operators are not supported"));
            }
            Ok(left.into_iter().chain([p.type_name()?]).map(parameter).collect::<Vec<_>>())
        })?;
        Ok(RoutineRef { class: RoutineClass::Operator, name, parameters: Some(types) })
    }

    /// `(source AS target)`.
    pub(super) fn cast_ref(&mut self) -> Result<RoutineRef> {
        let parameters = Some(Vec::from(self.cast_types()?.map(parameter)));
        Ok(RoutineRef {
            class: RoutineClass::Cast,
            name: ObjectName { parts: Vec::new() },
            parameters,
        })
    }

    /// `OPERATOR(op)` or `OPERATOR(schema.op)`, as opposed to a call of a function named `operator`.
    pub(super) fn at_prefix_operator(&self) -> bool {
        if !self.at_word("operator") || self.peek_at(1) != &Tok::LParen {
            return false;
        }
        let symbol = if self.peek_at(3) == &Tok::Dot { 4 } else { 2 };
        matches!(self.peek_at(symbol), Tok::Op(op) if op != "*")
            && self.peek_at(symbol + 1) == &Tok::RParen
    }

    /// `verb` is the statement's first words, for the message.
    pub(super) fn refuse_operator_class(&self, verb: &str) -> Result<()> {
        match ["class", "family"].into_iter().find(|word| self.at_word(word)) {
            Some(word) if self.peek_at(1) != &Tok::Dot => {
                Err(SqlError::unsupported(format!("{verb} OPERATOR {}", word.to_uppercase())))
            }
            _ => Ok(()),
        }
    }

    fn cast_types(&mut self) -> Result<[TypeName; 2]> {
        self.parenthesised(|p| {
            let source = p.type_name()?;
            p.expect_word("as")?;
            Ok([source, p.type_name()?])
        })
    }

    /// `symbol` or `schema.symbol`.
    fn operator_symbol(&mut self) -> Result<ObjectName> {
        let mut parts = Vec::new();
        while parts.len() < 2 && !matches!(self.peek(), Tok::Op(_)) {
            parts.push(self.label()?);
            self.expect(&Tok::Dot)?;
        }
        let (pos, Tok::Op(symbol)) = (self.pos(), self.peek()) else {
            return Err(self.unexpected());
        };
        if symbol == "=>" {
            return Err(self.unexpected());
        }
        if symbol.len() > datum::text::NAME_BYTES_MAX {
            return Err(self.error_at(sqlstate::SYNTAX_ERROR, "operator too long", pos));
        }
        self.advance();
        parts.push(Ident { name: if symbol == "!=" { "<>" } else { symbol }.to_owned(), pos });
        Ok(ObjectName { parts })
    }

    fn operator_attribute(&mut self) -> Result<(Ident, AttributeValue)> {
        let name = self.label()?;
        let value = match name.name.as_str() {
            "commutator" | "negator" => {
                if !self.accept_op("=") {
                    return Err(self.unexpected());
                }
                let is_quoted = matches!(self.peek(), Tok::Str(_));
                AttributeValue::Text(if is_quoted { self.string()? } else { self.operator_name()? })
            }
            _ => self.attribute_value()?,
        };
        Ok((name, value))
    }
}

fn parameter(ty: TypeName) -> ParameterClause {
    ParameterClause { name: None, mode: None, ty: TypeRef::Named(ty), default: None }
}
