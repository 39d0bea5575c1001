//! Blocks, exception handlers, conditionals and loops.

use super::Parser;
use super::tokens::syntax;
use crate::ast::{
    Action, Block, Branches, Exceptions, IntegerRange, Loop, LoopKind, SqlKind, Statement, Targets,
};
use crate::conditions::{Condition, is_sqlstate, sqlstates_named};
use datum::SqlType;
use sql_error::{SqlError, SqlResult, sqlstate};
use syntax::Tok;

impl Parser<'_> {
    pub(super) fn label(&mut self) -> SqlResult<Option<String>> {
        if !self.accept("<<") {
            return Ok(None);
        }
        let label = self.name()?;
        self.expect(">>")?;
        Ok(Some(label))
    }

    fn end_label(&mut self, label: Option<&str>) -> SqlResult<()> {
        match (self.accept_name(), label) {
            (Some(end), None) => {
                Err(syntax(format!("end label \"{end}\" specified for unlabeled block")))
            }
            (Some(end), Some(label)) if end != label => {
                Err(syntax(format!("end label \"{end}\" differs from block's label \"{label}\"")))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn block(&mut self, label: Option<&str>) -> SqlResult<Block> {
        let outer = self.scope;
        let level = self.begin_level(label, false);
        let declarations = if self.accept("declare") { self.declarations()? } else { Vec::new() };
        let line = self.line();
        self.expect("begin")?;
        let body = self.statements()?;
        let exceptions = self.accept("exception").then(|| self.exceptions()).transpose()?;
        self.expect("end")?;
        self.end_label(label)?;
        self.scope = outer;
        Ok(Block { level, line, declarations, body, exceptions })
    }

    fn exceptions(&mut self) -> SqlResult<Exceptions> {
        let [sqlstate, sqlerrm] = ["sqlstate", "sqlerrm"].map(|name| {
            let id = self.declare(name, SqlType::Text.into());
            self.variables[id].is_constant = true;
            id
        });
        self.expect("when")?;
        let handlers = self.separated("when", |p| {
            let conditions = p.separated("or", Self::conditions)?;
            p.expect("then")?;
            Ok((conditions.into_iter().flatten().collect(), p.statements()?))
        })?;
        Ok(Exceptions { sqlstate, sqlerrm, handlers })
    }

    fn conditions(&mut self) -> SqlResult<Vec<Condition>> {
        Ok(match self.name()?.as_str() {
            "others" => vec![Condition::Others],
            "sqlstate" => vec![Condition::Sqlstate(self.sqlstate()?)],
            name => {
                let codes = sqlstates_named(name)?.into_iter();
                codes.map(|code| Condition::Sqlstate(code.to_owned())).collect()
            }
        })
    }

    pub(super) fn sqlstate(&mut self) -> SqlResult<String> {
        let Tok::Str(code) = self.peek() else { return Err(self.unexpected()) };
        if !is_sqlstate(code) {
            return Err(self.error_here("invalid SQLSTATE code"));
        }
        self.advance();
        Ok(code.clone())
    }

    pub(super) fn if_statement(&mut self) -> SqlResult<Action> {
        let mut conditional = Vec::new();
        while conditional.is_empty() || self.accept("elsif") || self.accept("elseif") {
            let condition = self.expression(&["then"])?;
            self.advance();
            conditional.push((condition, self.statements()?));
        }
        Ok(Action::If(Branches { conditional, otherwise: self.else_and_end("if")? }))
    }

    /// `CASE x WHEN a, b` stores x in a hidden variable, and tests `variable IN (a, b)`.
    pub(super) fn case_statement(&mut self) -> SqlResult<Action> {
        let outer = self.scope;
        let hidden = format!("__Case__Variable_{}__", self.variables.len());
        let operand = (self.word() != "when").then(|| self.expression(&["when"])).transpose()?;
        let operand = operand.map(|value| (self.declare(&hidden, SqlType::Unknown.into()), value));
        self.expect("when")?;
        let conditional = self.separated("when", |p| {
            let mut text = p.text_until(&["then"], SqlKind::Expression)?.to_owned();
            if operand.is_some() {
                text = format!("\"{hidden}\" IN ({text})");
            }
            let condition = p.sql(SqlKind::Expression, &text)?;
            p.advance();
            Ok((condition, p.statements()?))
        })?;
        let otherwise = self.else_and_end("case")?;
        self.scope = outer;
        Ok(Action::Case { operand, branches: Branches { conditional, otherwise } })
    }

    fn else_and_end(&mut self, keyword: &str) -> SqlResult<Option<Vec<Statement>>> {
        let otherwise = self.accept("else").then(|| self.statements()).transpose()?;
        self.expect("end")?;
        self.expect(keyword)?;
        Ok(otherwise)
    }

    pub(super) fn loop_statement(&mut self, label: Option<&str>) -> SqlResult<Action> {
        let outer = self.scope;
        let level = self.begin_level(label, true);
        let kind = if self.accept("while") {
            LoopKind::While(self.expression(&["loop"])?)
        } else if self.accept("for") {
            self.for_header()?
        } else if self.accept("foreach") {
            self.foreach_header()?
        } else {
            LoopKind::Forever
        };
        self.expect("loop")?;
        let body = self.statements()?;
        self.expect("end")?;
        self.expect("loop")?;
        self.end_label(label)?;
        self.scope = outer;
        Ok(Action::Loop(Loop { level, kind, body }))
    }

    /// What follows IN decides whether the loop declares its variable or uses existing ones.
    fn for_header(&mut self) -> SqlResult<LoopKind> {
        let names = self.target_names()?;
        self.expect("in")?;
        let only_name = |kind: &str| match names.as_slice() {
            [name] => Ok(name.join(".")),
            _ => Err(syntax(format!("{kind} FOR loop must have only one target variable"))),
        };
        if let Some(variable) = self.accept_cursor() {
            let call = self.cursor_call(variable)?;
            let call =
                call.ok_or_else(|| syntax("cursor FOR loop must use a bound cursor variable"))?;
            let row = self.declare(&only_name("cursor")?, SqlType::Record.into());
            return Ok(LoopKind::Cursor { targets: Targets::Row(row), call });
        }
        let is_reverse = self.accept("reverse");
        let start = self.at;
        let first = self.text_until(&["loop", ".."], SqlKind::Expression)?;
        if self.accept("..") {
            let from = self.sql(SqlKind::Expression, first)?;
            let to = self.expression(&["loop", "by"])?;
            let step = self.expression_after("by", &["loop"])?;
            let variable = self.declare(&only_name("integer")?, SqlType::Int4.into());
            return Ok(LoopKind::Integers(IntegerRange { variable, from, to, step, is_reverse }));
        }
        if is_reverse {
            return Err(syntax("cannot specify REVERSE in query FOR loop"));
        }
        self.at = start;
        if names.len() == 1 && self.resolve(&names[0]).is_none() {
            return Err(SqlError::new(
                if self.word() == "execute" {
                    sqlstate::DATATYPE_MISMATCH
                } else {
                    sqlstate::SYNTAX_ERROR
                },
                "loop variable of loop over rows must be a record variable or list of scalar variables",
            ));
        }
        Ok(LoopKind::Rows { targets: self.targets_named(&names)?, query: self.query("loop")? })
    }

    fn foreach_header(&mut self) -> SqlResult<LoopKind> {
        let targets = self.targets()?;
        let mut slice = 0;
        if self.accept("slice") {
            let Tok::Int(digits) = self.peek() else { return Err(self.unexpected()) };
            slice = digits.parse().map_err(|_| self.unexpected())?;
            self.advance();
        }
        self.expect("in")?;
        self.expect("array")?;
        Ok(LoopKind::Array { targets, slice, array: self.expression(&["loop"])? })
    }

    pub(super) fn exit(&mut self, is_continue: bool) -> SqlResult<Action> {
        let label = self.accept_name();
        let problem = match (self.names.level(self.scope, label.as_deref()), label) {
            (Some((_, false)), Some(label)) if is_continue => {
                format!("block label \"{label}\" cannot be used in CONTINUE")
            }
            (Some((level, _)), _) => {
                let when = self.expression_after("when", &[";"])?;
                return Ok(Action::Exit { level, is_continue, when });
            }
            (None, Some(label)) => format!(
                "there is no label \"{label}\" attached to any block or loop enclosing this statement"
            ),
            (None, None) if is_continue => "CONTINUE cannot be used outside a loop".to_owned(),
            (None, None) => "EXIT cannot be used outside a loop, unless it has a label".to_owned(),
        };
        Err(syntax(problem))
    }
}
