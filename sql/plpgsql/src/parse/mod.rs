//! A recursive-descent parser of PL/pgSQL, over the tokens of SQL.
//!
//! The grammar depends on the declarations: `FOR r IN c` loops over a cursor only if `c` is a cursor variable. So the
//! parser resolves names and types as it goes. It finds the end of embedded SQL by keywords and parentheses, and gives
//! the text to the SQL parser.

mod control;
mod cursors;
mod declarations;
mod embedded;
mod statements;
mod tokens;

pub(super) use cursors::declare_cursor;

use crate::ast::{Block, Scope, Variable, VariableId};
use crate::checks::{ExtraCheck, setting, switch};
use crate::names::{Entry, Names};
use crate::program::{Options, PlanCache, Program};
use crate::signature::{Kind, Signature};
use crate::trigger;
use datum::{ColumnType, SqlType};
use executor::nested::Nested;
use sql_error::{SqlError, SqlResult, sqlstate};
use syntax::{Tok, Token, VariableConflict};

const CONFLICT_RULES: [(&str, VariableConflict); 3] = [
    ("error", VariableConflict::Error),
    ("use_variable", VariableConflict::UseVariable),
    ("use_column", VariableConflict::UseColumn),
];

/// `is_new` says that the routine is being created, which is when shadowed variables are reported.
pub(super) fn parse(
    source: &str,
    signature: Signature,
    is_new: bool,
    host: &dyn Nested,
) -> SqlResult<Program> {
    let near = |error: SqlError, line: u32| {
        let name = &signature.name;
        error
            .add_context(format!("compilation of PL/pgSQL function \"{name}\" near line {line}"))
            .within(source)
    };
    let tokens = syntax::tokenize(source).map_err(|error| {
        let before = source.chars().take(error.position.unwrap_or(0) as usize);
        near(error, before.filter(|c| *c == '\n').count() as u32 + 1)
    })?;
    let mut parser = Parser {
        host,
        signature: &signature,
        source,
        line_ends: source.match_indices('\n').map(|(at, _)| at).collect(),
        tokens: &tokens,
        at: 0,
        depth: 0,
        shadowing: if is_new {
            ExtraCheck::named("shadowed_variables", host)
        } else {
            ExtraCheck::Off
        },
        variables: Vec::new(),
        names: Names::default(),
        scope: Scope::default(),
        sql_count: 0,
    };
    parser.declare_parameters().map_err(|error| near(error, 1))?;
    let trigger_variables = parser.declare_trigger_variables();
    let found = parser.declare("found", SqlType::Bool.into());
    let (options, body) = parser.body().map_err(|error| near(error, parser.line()))?;
    let Parser { variables, names, sql_count, .. } = parser;
    let plans = PlanCache::new(sql_count);
    Ok(Program { signature, variables, found, trigger_variables, names, options, body, plans })
}

struct Parser<'a> {
    host: &'a dyn Nested,
    signature: &'a Signature,
    source: &'a str,
    line_ends: Vec<usize>,
    tokens: &'a [Token],
    /// The index of the current token.
    at: usize,
    /// How many lists of statements are open.
    depth: usize,
    shadowing: ExtraCheck,
    variables: Vec<Variable>,
    names: Names,
    scope: Scope,
    sql_count: usize,
}

impl Parser<'_> {
    fn declare_parameters(&mut self) -> SqlResult<()> {
        let signature = self.signature;
        self.begin_level(Some(&signature.name), false);
        for (number, (name, ty)) in (1..).zip(&signature.parameters) {
            let id = self.declare(&format!("${number}"), ty.clone());
            let Some(name) = name else { continue };
            if self.names.is_local(self.scope, name) {
                let message = format!("parameter name \"{name}\" used more than once");
                return Err(SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message));
            }
            self.variables[id].name = name.clone();
            self.add_name(name, id);
        }
        if signature.is_result_polymorphic {
            self.declare("$0", signature.returns.clone());
        }
        Ok(())
    }

    /// Declares only those that the body mentions, so that a firing computes no others.
    fn declare_trigger_variables(&mut self) -> Vec<(VariableId, trigger::Initializer)> {
        if self.signature.kind != Kind::Trigger {
            return Vec::new();
        }
        let tokens = self.tokens;
        let is_mentioned = |name: &str| {
            tokens
                .iter()
                .any(|t| matches!(&t.tok, Tok::Word(own) | Tok::Quoted(own) if own == name))
        };
        trigger::variables(&self.signature.returns.ty)
            .into_iter()
            .filter(|(name, ..)| name.split('.').all(is_mentioned))
            .map(|(name, ty, initializer)| (self.declare(name, ty.into()), initializer))
            .collect()
    }

    fn body(&mut self) -> SqlResult<(Options, Block)> {
        let options = self.options()?;
        let label = self.label()?;
        let block = self.block(label.as_deref())?;
        self.accept(";");
        if *self.peek() == Tok::End { Ok((options, block)) } else { Err(self.unexpected()) }
    }

    fn options(&mut self) -> SqlResult<Options> {
        let rule = setting("plpgsql.variable_conflict", self.host);
        let rule = CONFLICT_RULES.iter().find(|(name, _)| rule.as_deref() == Some(name));
        let mut variable_conflict = rule.map(|(_, rule)| *rule).unwrap_or_default();
        let mut print_strict_params =
            switch("plpgsql.print_strict_params", self.host) == Some(true);
        while self.accept("#") {
            if self.accept("variable_conflict") {
                let rule = self.accept_from(&CONFLICT_RULES);
                variable_conflict = rule.ok_or_else(|| self.unexpected())?.1;
            } else if self.accept("option") {
                return Err(SqlError::unsupported("#option dump"));
            } else {
                self.expect("print_strict_params")?;
                let value = self.accept_from(&[("on", true), ("off", false)]);
                print_strict_params = value.ok_or_else(|| self.unexpected())?.1;
            }
        }
        Ok(Options { variable_conflict, print_strict_params })
    }

    fn begin_level(&mut self, label: Option<&str>, is_loop: bool) -> Scope {
        let level = Entry::Level { label: label.map(str::to_owned), is_loop };
        self.scope = self.names.add(self.scope, level);
        self.scope
    }

    fn declare(&mut self, name: &str, ty: ColumnType) -> VariableId {
        let id = self.variables.len();
        self.add_name(name, id);
        let name = name.to_owned();
        self.variables.push(Variable {
            name,
            ty,
            collation: None,
            is_constant: false,
            is_not_null: false,
            cursor: None,
        });
        id
    }

    fn add_name(&mut self, name: &str, id: VariableId) {
        self.scope = self.names.add(self.scope, Entry::Variable { name: name.to_owned(), id });
    }

    /// As [`Names::resolve`], in the current scope.
    fn resolve(&self, name: &[String]) -> Option<(VariableId, usize)> {
        let parts: Vec<_> = name.iter().map(String::as_str).collect();
        self.names.resolve(self.scope, &parts, &self.variables)
    }

    /// The variable that all of `name` refers to.
    fn variable_named(&self, name: &[String]) -> Option<VariableId> {
        self.resolve(name).filter(|(_, parts)| *parts == name.len()).map(|(id, _)| id)
    }
}
