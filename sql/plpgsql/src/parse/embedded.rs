//! SQL inside a function: where it ends, its INTO clause, and the variables that receive results.

use super::Parser;
use super::tokens::syntax;
use crate::ast::{
    Action, Dynamic, IntoClause, Query, Sql, SqlKind, Step, Subscript, Target, Targets,
};
use datum::blanks::TrimBlanks;
use sql_error::{SqlError, SqlResult};
use syntax::Tok;

impl<'a> Parser<'a> {
    pub(super) fn sql(&mut self, kind: SqlKind, text: &str) -> SqlResult<Sql> {
        let (prefix, what) = match kind {
            SqlKind::Expression => ("SELECT ", "expression"),
            SqlKind::Statement => ("", "statement"),
        };
        let statement = self.host.parse(&format!("{prefix}{text}"))?.pop();
        let statement = statement.ok_or_else(|| self.unexpected())?;
        self.sql_count += 1;
        let context = format!("SQL {what} \"{text}\"").into();
        Ok(Sql { id: self.sql_count - 1, kind, context, statement, scope: self.scope })
    }

    /// An expression up to one of `ends`, which stays the current token.
    pub(super) fn expression(&mut self, ends: &[&str]) -> SqlResult<Sql> {
        let text = self.text_until(ends, SqlKind::Expression)?;
        self.sql(SqlKind::Expression, text)
    }

    /// The expression after `keyword`, if that comes next.
    pub(super) fn expression_after(
        &mut self,
        keyword: &str,
        ends: &[&str],
    ) -> SqlResult<Option<Sql>> {
        self.accept(keyword).then(|| self.expression(ends)).transpose()
    }

    pub(super) fn statement_until(&mut self, end: &str) -> SqlResult<Sql> {
        let text = self.text_until(&[end], SqlKind::Statement)?;
        self.sql(SqlKind::Statement, text)
    }

    pub(super) fn text_until(&mut self, ends: &[&str], kind: SqlKind) -> SqlResult<&'a str> {
        match self.skip_until(ends, kind)? {
            "" if kind == SqlKind::Statement => Err(self.error_here("missing SQL statement")),
            "" => Err(self.error_here("missing expression")),
            text => Ok(text),
        }
    }

    /// Moves to the first of `ends` outside parentheses, and returns the text passed.
    pub(super) fn skip_until(&mut self, ends: &[&str], kind: SqlKind) -> SqlResult<&'a str> {
        let (first, mut depth) = (self.at, 0);
        while depth > 0 || !ends.contains(&self.word()) || self.follows_dot() {
            match self.peek() {
                Tok::LParen | Tok::LBracket => depth += 1,
                Tok::RParen | Tok::RBracket if depth > 0 => depth -= 1,
                Tok::Semicolon | Tok::End if depth == 0 => {
                    let what = if kind == SqlKind::Statement { "statement" } else { "expression" };
                    let end = ends[0].to_uppercase();
                    return Err(syntax(format!("missing \"{end}\" at end of SQL {what}")));
                }
                Tok::RParen | Tok::RBracket | Tok::Semicolon | Tok::End => {
                    return Err(self.error_here("mismatched parentheses"));
                }
                _ => {}
            }
            self.advance();
        }
        Ok(self.text_since(first))
    }

    fn follows_dot(&self) -> bool {
        self.tokens[..self.at].last().is_some_and(|token| token.tok == Tok::Dot)
    }

    /// A query, or EXECUTE with its USING clause.
    pub(super) fn query(&mut self, end: &str) -> SqlResult<Query> {
        if !self.accept("execute") {
            return Ok(Query::Static(self.statement_until(end)?));
        }
        let text = self.expression(&[end, "using"])?;
        Ok(Query::Dynamic(Dynamic { text, using: self.using(&[end, ","])? }))
    }

    pub(super) fn execute(&mut self) -> SqlResult<Action> {
        let text = self.expression(&[";", "into", "using"])?;
        let mut into = self.into_clause()?;
        let using = self.using(&[";", ",", "into"])?;
        if into.is_none() {
            into = self.into_clause()?;
        }
        Ok(Action::Execute { command: Dynamic { text, using }, into })
    }

    fn using(&mut self, ends: &[&str]) -> SqlResult<Vec<Sql>> {
        if self.accept("using") {
            self.separated(",", |p| p.expression(ends))
        } else {
            Ok(Vec::new())
        }
    }

    /// A statement that PL/pgSQL passes on. Its INTO clause may stand anywhere, and is replaced by blanks.
    pub(super) fn sql_statement(&mut self) -> SqlResult<Action> {
        let (first, is_create) = (self.at, self.word() == "create");
        let (mut into, mut blanked) = (None, 0..0);
        // A semicolon in parentheses or in a BEGIN ATOMIC body does not end the statement.
        let (mut parentheses, mut bodies, mut previous) = (0, 0, "");
        while self.word() != ";" || parentheses > 0 || bodies > 0 {
            match self.word() {
                "(" => parentheses += 1,
                ")" => parentheses -= 1,
                "atomic" if is_create && previous == "begin" => bodies += 1,
                "case" if bodies > 0 => bodies += 1,
                "end" if bodies > 0 => bodies -= 1,
                "into" if !matches!(previous, "insert" | "merge" | "." | "as") => {
                    if into.is_some() {
                        return Err(self.error_here("INTO specified more than once"));
                    }
                    let start = self.tokens[self.at].start - self.tokens[first].start;
                    into = self.into_clause()?;
                    blanked = start..self.text_since(first).len();
                    continue;
                }
                _ if *self.peek() == Tok::End => {
                    return Err(self.error_here("unexpected end of function definition"));
                }
                _ => {}
            }
            previous = self.word();
            self.advance();
        }
        let mut text = self.text_since(first).to_owned();
        text.replace_range(blanked.clone(), &" ".repeat(blanked.len()));
        Ok(Action::Sql { sql: self.sql(SqlKind::Statement, text.trim_end_blanks())?, into })
    }

    pub(super) fn assignment(&mut self) -> SqlResult<Action> {
        let first = self.at;
        let name = self.target_name()?;
        let (variable, parts) = self.resolve(&name).ok_or_else(|| unknown_variable(&name))?;
        self.variables[variable].check_assignable()?;
        let mut path: Vec<_> = name.into_iter().skip(parts).map(Step::Field).collect();
        loop {
            if self.accept("[") {
                path.push(Step::Subscripts(self.separated("[", Self::subscript)?));
            } else if self.accept(".") {
                path.push(Step::Field(self.name()?));
            } else {
                break;
            }
        }
        self.expect_assignment()?;
        let mut value = self.expression(&[";"])?;
        value.context = format!("PL/pgSQL assignment \"{}\"", self.text_since(first)).into();
        Ok(Action::Assign { variable, path, value })
    }

    fn subscript(&mut self) -> SqlResult<Subscript> {
        let bound = |p: &mut Self| {
            let ends = ["]", ":"];
            (!ends.contains(&p.word())).then(|| p.expression(&ends)).transpose()
        };
        let subscript = match bound(self)? {
            lower if self.accept(":") => Subscript::Slice([lower, bound(self)?]),
            index => Subscript::Index(index.ok_or_else(|| self.unexpected())?),
        };
        self.expect("]")?;
        Ok(subscript)
    }

    fn into_clause(&mut self) -> SqlResult<Option<IntoClause>> {
        if !self.accept("into") {
            return Ok(None);
        }
        let is_strict = self.accept("strict");
        Ok(Some(IntoClause { targets: self.targets()?, is_strict }))
    }

    pub(super) fn targets(&mut self) -> SqlResult<Targets> {
        let names = self.target_names()?;
        self.targets_named(&names)
    }

    pub(super) fn target_names(&mut self) -> SqlResult<Vec<Vec<String>>> {
        self.separated(",", Self::target_name)
    }

    pub(super) fn target_name(&mut self) -> SqlResult<Vec<String>> {
        let name = self.dotted_name();
        if name.is_empty() { Err(self.unexpected()) } else { Ok(name) }
    }

    pub(super) fn targets_named(&self, names: &[Vec<String>]) -> SqlResult<Targets> {
        let (first, _) = self.target(&names[0])?;
        if !self.is_whole_row(&first) {
            let targets = names.iter().map(|name| self.scalar_target(name));
            Ok(Targets::List(targets.collect::<SqlResult<_>>()?))
        } else if names.len() == 1 {
            Ok(Targets::Row(first.variable))
        } else {
            Err(syntax("record variable cannot be part of multiple-item INTO list"))
        }
    }

    pub(super) fn scalar_target(&self, name: &[String]) -> SqlResult<Target> {
        let (target, parts) = self.target(name)?;
        if self.is_whole_row(&target) || parts < name.len() {
            return Err(syntax(format!("\"{}\" is not a scalar variable", name.join("."))));
        }
        Ok(target)
    }

    fn is_whole_row(&self, target: &Target) -> bool {
        target.field.is_none() && self.variables[target.variable].is_row()
    }

    /// The target that `name` begins with, and how many parts name it.
    fn target(&self, name: &[String]) -> SqlResult<(Target, usize)> {
        let (variable, parts) = self.resolve(name).ok_or_else(|| unknown_variable(name))?;
        self.variables[variable].check_assignable()?;
        let field = name.get(parts).cloned();
        Ok((Target { variable, field }, name.len().min(parts + 1)))
    }
}

pub(super) fn unknown_variable(name: &[String]) -> SqlError {
    syntax(format!("\"{}\" is not a known variable", name.join(".")))
}
