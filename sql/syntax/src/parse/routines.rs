//! CREATE, ALTER and DROP of functions, procedures and aggregates; CALL and DO.

use super::cursor::Parser;
use crate::ast::{
    AlterRoutineAction, AttributeValue, BodyClause, CreateAggregateStmt, CreateRoutineStmt,
    ExprKind, ObjectName, ParameterClause, Pos, RoutineClass, RoutineRef, RoutineStmt, Stmt,
    TypeRef,
};
use crate::error::Result;
use crate::lexer::Tok;
use crate::options::RoutineOption;
use crate::schema::{Parallel, ParameterMode, Volatility};
use sql_error::{SqlError, sqlstate};
use std::mem::discriminant;

/// The options that consist of keywords.
const FLAGS: [(&[&str], RoutineOption); 12] = [
    (&["immutable"], RoutineOption::Volatility(Volatility::Immutable)),
    (&["stable"], RoutineOption::Volatility(Volatility::Stable)),
    (&["volatile"], RoutineOption::Volatility(Volatility::Volatile)),
    (&["strict"], RoutineOption::Strict(true)),
    (&["returns", "null", "on", "null", "input"], RoutineOption::Strict(true)),
    (&["called", "on", "null", "input"], RoutineOption::Strict(false)),
    (&["security", "definer"], RoutineOption::SecurityDefiner(true)),
    (&["security", "invoker"], RoutineOption::SecurityDefiner(false)),
    (&["external", "security", "definer"], RoutineOption::SecurityDefiner(true)),
    (&["external", "security", "invoker"], RoutineOption::SecurityDefiner(false)),
    (&["leakproof"], RoutineOption::Leakproof(true)),
    (&["not", "leakproof"], RoutineOption::Leakproof(false)),
];

impl Parser<'_> {
    pub(super) fn create_routine(&mut self, or_replace: bool) -> Result<Stmt> {
        let mut stmt = CreateRoutineStmt {
            is_procedure: self.routine_class() == Some(RoutineClass::Procedure),
            name: self.routine_name()?,
            parameters: self.parameters(Self::parameter_with_default)?,
            or_replace,
            returns: None,
            returns_set: false,
            language: None,
            source: Vec::new(),
            standard_body: None,
            options: Vec::new(),
        };
        if !stmt.is_procedure && !self.word_at(1, "null") && self.accept_word("returns") {
            self.routine_result(&mut stmt)?;
        }
        while self.definition_clause(&mut stmt)? || self.routine_option(&mut stmt.options)? {}
        if self.at_one_of(&["return", "begin"]) {
            let (start, pos) = (self.at, self.pos());
            let statements = self.standard_body(|p| p.nested(Self::body_statement))?;
            stmt.standard_body =
                Some(BodyClause { statements, sql: self.text_since(start).to_owned(), pos });
        }
        Ok(Stmt::Routine(RoutineStmt::Create(Box::new(stmt))))
    }

    pub(super) fn create_aggregate(&mut self, or_replace: bool) -> Result<Stmt> {
        self.expect_word("aggregate")?;
        let name = self.routine_name()?;
        let is_old_syntax = matches!(self.peek_at(2), Tok::Op(op) if op == "=");
        let parameters = (!is_old_syntax).then(|| self.aggregate_parameters()).transpose()?;
        let attributes =
            self.parenthesised(|p| p.list(|p| Ok((p.label()?, p.attribute_value()?))))?;
        let stmt = CreateAggregateStmt { name, or_replace, parameters, attributes };
        Ok(Stmt::Routine(RoutineStmt::CreateAggregate(stmt)))
    }

    pub(super) fn alter_routine(&mut self, class: RoutineClass) -> Result<Stmt> {
        let routine = self.routine_ref(class)?;
        self.refuse(&["depends"], "DEPENDS ON EXTENSION")?;
        self.refuse(&["no", "depends"], "DEPENDS ON EXTENSION")?;
        let action = if self.accept_words(&["rename", "to"]) {
            AlterRoutineAction::Rename(self.name()?)
        } else if self.accept_words(&["owner", "to"]) {
            AlterRoutineAction::Owner(self.role_spec()?)
        } else if self.accept_words(&["set", "schema"]) {
            AlterRoutineAction::SetSchema(self.name()?)
        } else {
            let mut options = Vec::new();
            while class != RoutineClass::Aggregate && self.routine_option(&mut options)? {}
            if options.is_empty() {
                return Err(self.unexpected());
            }
            self.accept_word("restrict");
            AlterRoutineAction::Options(options)
        };
        Ok(Stmt::Routine(RoutineStmt::Alter { routine, action }))
    }

    pub(super) fn drop_routines(&mut self, class: RoutineClass) -> Result<Stmt> {
        let if_exists = self.if_exists();
        let routines = self.list(|p| p.routine_ref(class))?;
        Ok(Stmt::Routine(RoutineStmt::Drop { class, routines, if_exists, cascade: self.cascade() }))
    }

    pub(super) fn call_statement(&mut self) -> Result<Stmt> {
        self.expect_word("call")?;
        match self.call()?.kind {
            ExprKind::Call(call) => Ok(Stmt::Call(call)),
            _ => Err(self.unexpected()),
        }
    }

    pub(super) fn do_statement(&mut self) -> Result<Stmt> {
        self.expect_word("do")?;
        let (mut language, mut body) = (None, None);
        loop {
            let pos = self.pos();
            let earlier = match self.accept_word("language") {
                true => language.replace(self.word_or_string()?),
                false => body.replace(self.string()?),
            };
            if earlier.is_some() {
                return Err(self.redundant(pos));
            }
            if matches!(self.peek(), Tok::Semicolon | Tok::End) {
                let body = body.ok_or_else(|| SqlError::syntax("no inline code specified"))?;
                return Ok(Stmt::Do { language, body });
            }
        }
    }

    /// FUNCTION, PROCEDURE, AGGREGATE or ROUTINE, if one comes next.
    pub(super) fn routine_class(&mut self) -> Option<RoutineClass> {
        use RoutineClass as C;
        let at = self.accept_one_of(&["function", "procedure", "aggregate", "routine"])?;
        Some([C::Function, C::Procedure, C::Aggregate, C::Routine][at])
    }

    pub(super) fn routine_ref(&mut self, class: RoutineClass) -> Result<RoutineRef> {
        let name = self.routine_name()?;
        let parameters = match self.peek() {
            _ if class == RoutineClass::Aggregate => Some(self.aggregate_parameters()?),
            Tok::LParen => Some(self.parameters(Self::parameter)?),
            _ => None,
        };
        Ok(RoutineRef { class, name, parameters })
    }

    pub(super) fn routine_name(&mut self) -> Result<ObjectName> {
        if self.peek_at(1) != &Tok::LParen {
            return self.object_name();
        }
        let name = self.accept_function_name().ok_or_else(|| self.unexpected())?;
        Ok(ObjectName { parts: vec![name] })
    }

    /// `RETURN expression` or `BEGIN ATOMIC ... END`.
    pub(super) fn standard_body<T>(
        &mut self,
        statement: impl Fn(&mut Self) -> Result<T>,
    ) -> Result<Vec<T>> {
        if self.at_word("return") {
            return Ok(vec![statement(self)?]);
        }
        self.expect_words(&["begin", "atomic"])?;
        let mut statements = Vec::new();
        while !self.accept_word("end") {
            if self.peek() != &Tok::Semicolon {
                statements.push(statement(self)?);
            }
            self.expect(&Tok::Semicolon)?;
        }
        Ok(statements)
    }

    pub(super) fn body_statement(&mut self) -> Result<Stmt> {
        match self.accept_word("return") {
            true => Ok(Stmt::Query(Box::new(super::query::select_of(self.expr()?)))),
            false => self.statement(),
        }
    }

    pub(super) fn word_or_string(&mut self) -> Result<String> {
        if let Tok::Str(_) = self.peek() { self.string() } else { Ok(self.label()?.name) }
    }

    fn parameters(
        &mut self,
        each: fn(&mut Self) -> Result<ParameterClause>,
    ) -> Result<Vec<ParameterClause>> {
        self.parenthesised(|p| {
            if p.peek() == &Tok::RParen {
                Ok(Vec::new())
            } else {
                p.column_list("parameter lists", each)
            }
        })
    }

    fn aggregate_parameters(&mut self) -> Result<Vec<ParameterClause>> {
        self.parenthesised(|p| {
            let has_none = p.accept_op("*") || p.at_word("order");
            let parameters = if has_none {
                Vec::new()
            } else {
                p.column_list("parameter lists", Self::parameter)?
            };
            p.refuse(&["order", "by"], "a user-defined ordered-set aggregate")?;
            if parameters.iter().any(|own| own.mode.is_some_and(ParameterMode::is_output)) {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "aggregates cannot have output arguments",
                ));
            }
            Ok(parameters)
        })
    }

    fn parameter_with_default(&mut self) -> Result<ParameterClause> {
        let mut parameter = self.parameter()?;
        if self.accept_word("default") || self.accept_op("=") {
            parameter.default = Some(self.stored(Self::expr)?);
        }
        Ok(parameter)
    }

    /// `[mode] [name] type` or `name mode type`.
    fn parameter(&mut self) -> Result<ParameterClause> {
        let mut mode = self.parameter_mode();
        let start = self.at;
        // A name also parses as a type, so only what follows tells them apart.
        let (mut name, mut ty) = (None, self.type_ref()?);
        if matches!(self.peek(), Tok::Word(_) | Tok::Quoted(_))
            && !self.at_one_of(&["default", "order"])
        {
            let after = self.unexpected();
            self.at = start;
            name = Some(self.accept_function_name().ok_or(after)?);
            mode = mode.or_else(|| self.parameter_mode());
            ty = self.type_ref()?;
        }
        Ok(ParameterClause { name, mode, ty, default: None })
    }

    fn parameter_mode(&mut self) -> Option<ParameterMode> {
        use ParameterMode as M;
        if self.accept_words(&["in", "out"]) {
            return Some(M::InOut);
        }
        let at = self.accept_one_of(&["in", "out", "inout", "variadic"])?;
        Some([M::In, M::Out, M::InOut, M::Variadic][at])
    }

    fn type_ref(&mut self) -> Result<TypeRef> {
        let ty = self.type_name()?;
        if ty.name.schema().is_some() && self.accept_op("%") {
            return self.expect_word("type").map(|()| TypeRef::OfColumn(ty.name));
        }
        Ok(TypeRef::Named(ty))
    }

    /// After RETURNS.
    fn routine_result(&mut self, stmt: &mut CreateRoutineStmt) -> Result<()> {
        if !self.accept_word("table") {
            stmt.returns_set = self.accept_word("setof");
            stmt.returns = Some(self.type_ref()?);
            return Ok(());
        }
        if stmt.parameters.iter().any(|own| own.mode.is_some_and(ParameterMode::is_output)) {
            return Err(SqlError::syntax(
                "OUT and INOUT arguments aren't allowed in TABLE functions",
            ));
        }
        let column = |p: &mut Self| {
            let name = Some(p.accept_function_name().ok_or_else(|| p.unexpected())?);
            Ok(ParameterClause {
                name,
                mode: Some(ParameterMode::Table),
                ty: p.type_ref()?,
                default: None,
            })
        };
        stmt.returns_set = true;
        stmt.parameters.extend(self.parenthesised(|p| p.column_list("target lists", column))?);
        Ok(())
    }

    /// AS or LANGUAGE, if one comes next.
    fn definition_clause(&mut self, stmt: &mut CreateRoutineStmt) -> Result<bool> {
        self.refuse(&["window"], "a user-defined window function")?;
        self.refuse(&["transform"], "TRANSFORM")?;
        let pos = self.pos();
        let is_repeated = if self.accept_word("as") {
            !std::mem::replace(&mut stmt.source, self.list(Self::string)?).is_empty()
        } else if self.accept_word("language") {
            stmt.language.replace(self.word_or_string()?).is_some()
        } else {
            return Ok(false);
        };
        if is_repeated { Err(self.redundant(pos)) } else { Ok(true) }
    }

    /// Appends the option that comes next, if there is one.
    fn routine_option(&mut self, options: &mut Vec<RoutineOption>) -> Result<bool> {
        self.refuse(&["support"], "a planner support function")?;
        let pos = self.pos();
        let option = if self.at_one_of(&["set", "reset"]) {
            options.push(self.routine_setting()?);
            return Ok(true);
        } else if self.accept_word("cost") {
            RoutineOption::Cost(self.positive_number("COST")?)
        } else if self.accept_word("rows") {
            RoutineOption::Rows(self.positive_number("ROWS")?)
        } else if self.accept_word("parallel") {
            RoutineOption::Parallel(parallel_named(&self.name()?.name)?)
        } else if let Some((_, flag)) =
            FLAGS.into_iter().find(|(words, _)| self.accept_words(words))
        {
            flag
        } else {
            return Ok(false);
        };
        if options.iter().any(|earlier| discriminant(earlier) == discriminant(&option)) {
            return Err(self.redundant(pos));
        }
        options.push(option);
        Ok(true)
    }

    fn routine_setting(&mut self) -> Result<RoutineOption> {
        let start = self.at;
        if self.accept_word("set") {
            let name = self.setting_name()?;
            if self.accept_words(&["from", "current"]) {
                return Ok(RoutineOption::SetFromCurrent(name));
            }
        }
        self.at = start;
        Ok(match self.stored_setting()? {
            (Some(name), value) => RoutineOption::Set(name, value),
            (None, _) => RoutineOption::ResetAll,
        })
    }

    fn positive_number(&mut self, option: &str) -> Result<f32> {
        let number = self.signed_number()?.parse().ok().filter(|number| *number > 0.0);
        number.ok_or_else(|| {
            SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, format!("{option} must be positive"))
        })
    }

    pub(super) fn signed_number(&mut self) -> Result<String> {
        let sign = if !self.accept_op("+") && self.accept_op("-") { "-" } else { "" };
        let (Tok::Int(digits) | Tok::Decimal(digits)) = self.peek() else {
            return Err(self.unexpected());
        };
        self.advance();
        Ok(format!("{sign}{digits}"))
    }

    pub(super) fn attribute_value(&mut self) -> Result<AttributeValue> {
        if !self.accept_op("=") {
            return Ok(AttributeValue::None);
        }
        Ok(AttributeValue::Text(match self.peek() {
            Tok::Str(_) => self.string()?,
            Tok::Op(sign) if sign != "-" && sign != "+" => self.operator_name()?,
            Tok::Op(_) | Tok::Int(_) | Tok::Decimal(_) => self.signed_number()?,
            _ if self.at_word("operator") => self.operator_name()?,
            _ if self.at_one_of(&["true", "false", "on", "any"]) => self.label()?.name,
            // The types after a function's name are ignored, as in PostgreSQL.
            _ if self.peek_at(1) == &Tok::LParen && matches!(self.peek_at(2), Tok::Word(_)) => {
                let name = self.label()?.name;
                self.parenthesised(|p| p.list(Self::type_name))?;
                datum::keywords::quote_identifier(&name).into_owned()
            }
            _ => return self.type_name().map(AttributeValue::Name),
        }))
    }

    fn redundant(&self, pos: Pos) -> SqlError {
        self.error_at(sqlstate::SYNTAX_ERROR, "conflicting or redundant options", pos)
    }
}

pub fn parallel_named(word: &str) -> Result<Parallel> {
    match word {
        "safe" => Ok(Parallel::Safe),
        "restricted" => Ok(Parallel::Restricted),
        "unsafe" => Ok(Parallel::Unsafe),
        _ => Err(SqlError::syntax("parameter \"parallel\" must be SAFE, RESTRICTED, or UNSAFE")),
    }
}
