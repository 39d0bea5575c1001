//! Which statement comes next, and the short ones: RETURN, RAISE, GET DIAGNOSTICS, COMMIT.

use super::Parser;
use super::tokens::{spelling, syntax};
use crate::ast::{Action, Diagnostic, ErrorField, Raise, SqlKind, Statement};
use crate::conditions::sqlstates_named;
use crate::signature::Kind;
use datum::SqlType;
use plan::stack::with_stack;
use sql_error::{Severity, SqlError, SqlResult, sqlstate};
use syntax::Tok;

/// How deep blocks, loops and conditionals may nest.
const NESTING_MAX: usize = 200;

const LEVELS: [(&str, Severity); 6] = [
    ("exception", Severity::Error),
    ("warning", Severity::Warning),
    ("notice", Severity::Notice),
    ("info", Severity::Info),
    ("log", Severity::Log),
    ("debug", Severity::Debug),
];

const RAISE_OPTIONS: [(&str, ErrorField); 9] = [
    ("errcode", ErrorField::Sqlstate),
    ("message", ErrorField::Message),
    ("detail", ErrorField::Detail),
    ("hint", ErrorField::Hint),
    ("column", ErrorField::Column),
    ("constraint", ErrorField::Constraint),
    ("datatype", ErrorField::DataType),
    ("table", ErrorField::Table),
    ("schema", ErrorField::Schema),
];

const DIAGNOSTICS: [(&str, Diagnostic); 13] = [
    ("pg_routine_oid", Diagnostic::RoutineOid),
    ("row_count", Diagnostic::RowCount),
    ("pg_context", Diagnostic::CallStack),
    ("returned_sqlstate", Diagnostic::Error(ErrorField::Sqlstate)),
    ("message_text", Diagnostic::Error(ErrorField::Message)),
    ("pg_exception_detail", Diagnostic::Error(ErrorField::Detail)),
    ("pg_exception_hint", Diagnostic::Error(ErrorField::Hint)),
    ("pg_exception_context", Diagnostic::Error(ErrorField::Context)),
    ("column_name", Diagnostic::Error(ErrorField::Column)),
    ("constraint_name", Diagnostic::Error(ErrorField::Constraint)),
    ("pg_datatype_name", Diagnostic::Error(ErrorField::DataType)),
    ("table_name", Diagnostic::Error(ErrorField::Table)),
    ("schema_name", Diagnostic::Error(ErrorField::Schema)),
];

impl Parser<'_> {
    /// The statements up to the keyword that ends their section.
    pub(super) fn statements(&mut self) -> SqlResult<Vec<Statement>> {
        self.depth += 1;
        if self.depth > NESTING_MAX {
            return Err(SqlError::new(
                sqlstate::STATEMENT_TOO_COMPLEX,
                "stack depth limit exceeded",
            )
            .with_detail(format!("PL/pgSQL statements can nest {NESTING_MAX} levels deep.")));
        }
        let mut statements = Vec::new();
        while !self.at_section_end() {
            self.host.eval().charge(expr::work::STEP)?;
            if !self.accept("null") {
                let label = self.label()?;
                let line = self.line();
                let action = with_stack(|| self.action(label.as_deref()))?;
                statements.push(Statement { line, action });
            }
            self.expect(";")?;
        }
        self.depth -= 1;
        Ok(statements)
    }

    fn at_section_end(&self) -> bool {
        matches!(self.word(), "end" | "else" | "elsif" | "elseif" | "when" | "exception")
            && !self.at_assignment()
    }

    fn at_assignment(&self) -> bool {
        matches!(spelling(self.peek_at(1)), ":=" | "=" | "[" | ".")
    }

    fn action(&mut self, label: Option<&str>) -> SqlResult<Action> {
        match self.word() {
            "declare" | "begin" => Ok(Action::Block(self.block(label)?)),
            "loop" | "while" | "for" | "foreach" => self.loop_statement(label),
            _ if label.is_some() => Err(self.unexpected()),
            _ if self.at_assignment() => self.assignment(),
            "call" => Ok(Action::Call(self.statement_until(";")?)),
            "do" => Ok(Action::Do(self.statement_until(";")?)),
            keyword if matches!(self.peek(), Tok::Word(_)) => self.keyword_action(keyword),
            _ => Err(self.unexpected()),
        }
    }

    fn keyword_action(&mut self, keyword: &str) -> SqlResult<Action> {
        self.advance();
        match keyword {
            "if" => self.if_statement(),
            "case" => self.case_statement(),
            "exit" | "continue" => self.exit(keyword == "continue"),
            "return" => self.return_statement(),
            "raise" if self.word() == ";" => Ok(Action::Reraise),
            "raise" => self.raise().map(Action::Raise),
            "assert" => Ok(Action::Assert {
                condition: self.expression(&[";", ","])?,
                message: self.expression_after(",", &[";"])?,
            }),
            "perform" => {
                let query = format!("SELECT {}", self.skip_until(&[";"], SqlKind::Statement)?);
                Ok(Action::Perform(self.sql(SqlKind::Statement, &query)?))
            }
            "execute" => self.execute(),
            "get" => self.diagnostics(),
            "open" => self.open(),
            "fetch" | "move" => self.fetch(keyword == "move"),
            "close" => Ok(Action::Close(self.cursor()?)),
            "commit" | "rollback" => self.end_transaction(keyword == "commit"),
            _ => {
                self.at -= 1;
                self.sql_statement()
            }
        }
    }

    fn return_statement(&mut self) -> SqlResult<Action> {
        let mismatch = |message: &str| SqlError::new(sqlstate::DATATYPE_MISMATCH, message);
        let (signature, word) = (self.signature, self.word());
        let has_outputs = !signature.outputs.is_empty();
        let is_variable = !signature.returns_set && self.resolve(&[word.to_owned()]).is_some();
        if matches!(word, "next" | "query") && !is_variable {
            if !signature.returns_set {
                let word = word.to_uppercase();
                return Err(mismatch(&format!("cannot use RETURN {word} in a non-SETOF function")));
            }
            self.advance();
            return match (word, has_outputs) {
                ("query", _) => Ok(Action::ReturnQuery(self.query(";")?)),
                (_, false) => Ok(Action::ReturnNext(Some(self.expression(&[";"])?))),
                (_, true) if self.word() == ";" => Ok(Action::ReturnNext(None)),
                (_, true) => Err(mismatch(
                    "RETURN NEXT cannot have a parameter in function with OUT parameters",
                )),
            };
        }
        let refusal = if signature.returns_set {
            mismatch("RETURN cannot have a parameter in function returning set")
                .with_hint("Use RETURN NEXT or RETURN QUERY.")
        } else if has_outputs {
            mismatch("RETURN cannot have a parameter in function with OUT parameters")
        } else if signature.kind == Kind::Procedure {
            syntax("RETURN cannot have a parameter in a procedure")
        } else if signature.returns.ty == SqlType::Void {
            mismatch("RETURN cannot have a parameter in function returning void")
        } else {
            return Ok(Action::Return(Some(self.expression(&[";"])?)));
        };
        if word == ";" { Ok(Action::Return(None)) } else { Err(refusal) }
    }

    fn raise(&mut self) -> SqlResult<Raise> {
        let severity = self.accept_from(&LEVELS).map_or(Severity::Error, |(_, level)| level);
        let (mut condition, mut format, mut arguments) = (None, Vec::new(), Vec::new());
        if let Tok::Str(text) = self.peek() {
            self.advance();
            format = split_format(text);
            while let Some(argument) = self.expression_after(",", &[";", ",", "using"])? {
                arguments.push(argument);
            }
            if arguments.len() + 1 != format.len() {
                let how = if arguments.len() < format.len() { "few" } else { "many" };
                return Err(syntax(format!("too {how} parameters specified for RAISE")));
            }
        } else if self.accept("sqlstate") {
            condition = Some(self.sqlstate()?);
        } else if self.word() != "using" {
            sqlstates_named(condition.insert(self.name()?))?;
        }
        let mut options = Vec::new();
        while self.accept(if options.is_empty() { "using" } else { "," }) {
            let (keyword, field) = self
                .accept_from(&RAISE_OPTIONS)
                .ok_or_else(|| self.error_here("unrecognized RAISE statement option"))?;
            self.expect_assignment()?;
            options.push((keyword, field, self.expression(&[";", ","])?));
        }
        Ok(Raise { severity, condition, format, arguments, options })
    }

    fn diagnostics(&mut self) -> SqlResult<Action> {
        let is_stacked = !self.accept("current") && self.accept("stacked");
        self.expect("diagnostics")?;
        let items = self.separated(",", |p| {
            let name = p.target_name()?;
            let target = p.scalar_target(&name)?;
            p.expect_assignment()?;
            let (keyword, item) = p
                .accept_from(&DIAGNOSTICS)
                .ok_or_else(|| p.error_here("unrecognized GET DIAGNOSTICS item"))?;
            let area = match item {
                Diagnostic::RowCount | Diagnostic::RoutineOid if is_stacked => "STACKED",
                Diagnostic::Error(_) if !is_stacked => "CURRENT",
                _ => return Ok((target, item)),
            };
            let item = keyword.to_uppercase();
            Err(syntax(format!("diagnostics item {item} is not allowed in GET {area} DIAGNOSTICS")))
        })?;
        Ok(Action::Diagnostics { is_stacked, items })
    }

    fn end_transaction(&mut self, is_commit: bool) -> SqlResult<Action> {
        let mut chain = false;
        if self.accept("and") {
            chain = !self.accept("no");
            self.expect("chain")?;
        }
        Ok(Action::EndTransaction { is_commit, chain })
    }
}

/// The text around the placeholders of a RAISE format. `%%` is a percent sign.
fn split_format(format: &str) -> Vec<String> {
    let (mut pieces, mut piece) = (Vec::new(), String::new());
    let mut chars = format.chars().peekable();
    while let Some(c) = chars.next() {
        if c == '%' && chars.next_if_eq(&'%').is_none() {
            pieces.push(std::mem::take(&mut piece));
        } else {
            piece.push(c);
        }
    }
    pieces.push(piece);
    pieces
}
