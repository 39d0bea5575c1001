//! SQL/JSON syntax: IS JSON, the constructors, the query functions and JSON_TABLE.
//!
//! None of its words is reserved. A call such as `json_value(a, b)`, which has no clause of this syntax, may also be a
//! call of a user's function: the binder decides. With a clause, as in `json_value(a, b RETURNING int)`, it never is.

use super::cursor::Parser;
use super::expr::node;
use crate::ast::{
    Arg, Call, Expr, ExprKind, FromItem, Ident, JsonCall, JsonClauses, JsonColumn, JsonColumnValue,
    JsonFallback, JsonFormat, JsonKind, JsonRows, Pos, SetExpr, TableAlias,
};
use crate::error::Result;
use crate::lexer::Tok;
use datum::json_options::{Behavior, ItemType, PathFunction, Wrapper};
use sql_error::sqlstate;

/// The deepest nesting of NESTED PATH. Everything that reads the columns recurses.
const NESTED_PATHS_MAX: usize = 64;

/// The syntax that a call of this unquoted, unqualified name may have.
pub(super) fn json_kind(name: &str) -> Option<JsonKind> {
    Some(match name {
        "json" => JsonKind::Parse,
        "json_scalar" => JsonKind::Scalar,
        "json_serialize" => JsonKind::Serialize,
        "json_object" => JsonKind::Object,
        "json_array" => JsonKind::Array,
        "json_objectagg" => JsonKind::ObjectAgg,
        "json_arrayagg" => JsonKind::ArrayAgg { is_of_query: false },
        "json_exists" => JsonKind::Path(PathFunction::Exists),
        "json_value" => JsonKind::Path(PathFunction::Value),
        "json_query" => JsonKind::Path(PathFunction::Query),
        "json_table" => JsonKind::Table(None),
        _ => return None,
    })
}

impl Parser<'_> {
    /// `JSON [VALUE | SCALAR | ARRAY | OBJECT] [WITH UNIQUE KEYS]`, after `value IS [NOT]`.
    pub(super) fn json_predicate(&mut self, value: Expr, negated: bool) -> Result<Expr> {
        let pos = self.pos();
        self.expect_word("json")?;
        let item = match self.accept_one_of(&["scalar", "array", "object", "value"]) {
            Some(0) => ItemType::Scalar,
            Some(1) => ItemType::Array,
            Some(2) => ItemType::Object,
            _ => ItemType::Any,
        };
        let mut json = JsonCall::new(JsonKind::IsJson(item));
        json.has_unique_keys = self.unique_keys();
        let test = self.json_node("?column?", value, json, pos);
        Ok(if negated { node(ExprKind::Not(Box::new(test)), pos) } else { test })
    }

    fn json_node(&self, name: &str, arg: Expr, json: JsonCall, pos: Pos) -> Expr {
        let mut expr = self.special_call(name, vec![arg], pos);
        if let ExprKind::Call(call) = &mut expr.kind {
            call.json = Some(Box::new(json));
        }
        expr
    }

    /// What stands between the parentheses of a call that may be of this `kind`.
    pub(super) fn json_arguments(&mut self, call: &mut Call, kind: JsonKind) -> Result<()> {
        if self.at_op("*") || self.at_one_of(&["distinct", "all"]) {
            return self.arguments(call);
        }
        let mut json = JsonCall::new(kind);
        let is_query = self.at_one_of(&["select", "with", "table"])
            || (self.at_word("values") && self.peek_at(1) == &Tok::LParen);
        if is_query && matches!(json.kind, JsonKind::Array) {
            return self.array_of_query(call);
        }
        let has_pairs = self.json_operands(call, &mut json)?;
        if self.at_word("order") {
            call.order = self.order_by()?;
        }
        let count = call.args.len();
        let fits = !call.variadic
            && call.args.iter().all(|arg| arg.name.is_none())
            && (call.order.is_empty() || matches!(json.kind, JsonKind::ArrayAgg { .. }))
            && match json.kind {
                JsonKind::Object => has_pairs || count == 0,
                JsonKind::ObjectAgg => has_pairs && count == 2,
                JsonKind::Array => true,
                JsonKind::Path(_) | JsonKind::Table(_) => count == 2,
                _ => count == 1,
            };
        call.special = has_pairs
            || json.formats.iter().any(|format| *format != JsonFormat::Unspecified)
            || self.peek() != &Tok::RParen;
        let is_stray_format = match json.kind {
            JsonKind::Scalar => json.format(0) != JsonFormat::Unspecified,
            JsonKind::Path(_) | JsonKind::Table(_) => json.format(1) != JsonFormat::Unspecified,
            _ => false,
        };
        if call.special && (!fits || is_stray_format) {
            return Err(self.unexpected());
        }
        // Without a clause, `json(x)` is a cast and `json_table(a, b)` is a user's function.
        if fits && (call.special || !matches!(json.kind, JsonKind::Parse | JsonKind::Table(_))) {
            self.json_clauses(call, &mut json)?;
            call.json = Some(Box::new(json));
        }
        Ok(())
    }

    /// The list of values or of `key : value` pairs. Returns whether they are pairs.
    fn json_operands(&mut self, call: &mut Call, json: &mut JsonCall) -> Result<bool> {
        if self.peek() == &Tok::RParen || self.at_word("returning") {
            return Ok(false);
        }
        let takes_pairs = matches!(json.kind, JsonKind::Object | JsonKind::ObjectAgg);
        let mut has_pairs = false;
        self.list(|p| {
            call.variadic |= p.accept_word("variadic");
            call.args.push(p.argument()?);
            let at_value = p.peek() == &Tok::Colon || p.at_word("value");
            has_pairs |= takes_pairs && at_value && call.args.len() == 1;
            if has_pairs {
                if !at_value {
                    return Err(p.unexpected());
                }
                p.advance();
                json.formats.push(JsonFormat::Unspecified);
                call.args.push(Arg { name: None, value: p.expr()? });
            }
            json.formats.push(p.json_format()?);
            Ok(())
        })?;
        Ok(has_pairs)
    }

    fn json_clauses(&mut self, call: &mut Call, json: &mut JsonCall) -> Result<()> {
        match json.kind {
            JsonKind::Parse => json.has_unique_keys = self.unique_keys(),
            JsonKind::Serialize => self.json_returning(json)?,
            JsonKind::Object | JsonKind::ObjectAgg => {
                self.on_null(json);
                json.has_unique_keys = self.unique_keys();
                self.json_returning(json)?;
            }
            JsonKind::Array | JsonKind::ArrayAgg { .. } => {
                self.on_null(json);
                self.json_returning(json)?;
            }
            JsonKind::Path(function) => {
                self.passing(call, json)?;
                if function != PathFunction::Exists {
                    self.json_returning(json)?;
                }
                json.clauses = self.path_clauses(call, function)?;
            }
            JsonKind::Table(_) => self.json_table(call, json)?,
            JsonKind::IsJson(_) | JsonKind::Scalar | JsonKind::ArrayOfQuery => {}
        }
        Ok(())
    }

    fn array_of_query(&mut self, call: &mut Call) -> Result<()> {
        // The nodes that stand for no text get a position inside the function's name, which no other node has.
        let pos = call.name.pos() + 1;
        let query = Box::new(self.nested(|p| p.query())?);
        let mut aggregate = JsonCall::new(JsonKind::ArrayAgg { is_of_query: true });
        aggregate.formats.push(self.json_format()?);
        self.json_returning(&mut aggregate)?;
        let ident = |name: &str| Ident { name: name.to_owned(), pos };
        let column = node(ExprKind::Column(vec![ident("q"), ident("a")]), pos);
        let aggregate = self.json_node("json_arrayagg", column, aggregate, pos);
        let mut outer = super::query::select_of(aggregate);
        if let SetExpr::Select(select) = &mut outer.body {
            let alias = Some(TableAlias { name: ident("q"), columns: vec![ident("a")] });
            select.from.push(FromItem::Query { lateral: false, query, alias, pos });
        }
        call.args.push(Arg { name: None, value: node(ExprKind::Scalar(Box::new(outer)), pos) });
        call.special = true;
        call.json = Some(Box::new(JsonCall::new(JsonKind::ArrayOfQuery)));
        Ok(())
    }

    fn json_format(&mut self) -> Result<JsonFormat> {
        if !self.accept_words(&["format", "json"]) {
            return Ok(JsonFormat::Unspecified);
        }
        if !self.accept_word("encoding") {
            return Ok(JsonFormat::Json);
        }
        let Ident { name, pos } = self.name()?;
        match name.to_ascii_lowercase().as_str() {
            "utf8" => Ok(JsonFormat::Utf8),
            "utf16" | "utf32" => Err(self
                .error_at(sqlstate::FEATURE_NOT_SUPPORTED, "unsupported JSON encoding", pos)
                .with_hint("Only UTF8 JSON encoding is supported.")),
            _ => Err(self.error_at(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("unrecognized JSON encoding: {name}"),
                pos,
            )),
        }
    }

    fn json_returning(&mut self, json: &mut JsonCall) -> Result<()> {
        if self.accept_word("returning") {
            json.returning = Some((self.type_name()?, self.json_format()?));
        }
        Ok(())
    }

    fn on_null(&mut self, json: &mut JsonCall) {
        if self.accept_words(&["null", "on", "null"]) {
            json.skips_nulls = false;
        } else if self.accept_words(&["absent", "on", "null"]) {
            json.skips_nulls = true;
        }
    }

    fn unique_keys(&mut self) -> bool {
        let is_unique = self.accept_words(&["with", "unique"]);
        if is_unique || self.accept_words(&["without", "unique"]) {
            self.accept_word("keys");
        }
        is_unique
    }

    fn passing(&mut self, call: &mut Call, json: &mut JsonCall) -> Result<()> {
        if self.accept_word("passing") {
            json.variables = self.column_list("PASSING lists", |p| {
                call.args.push(Arg { name: None, value: p.expr()? });
                json.formats.push(p.json_format()?);
                p.expect_word("as")?;
                p.label()
            })?;
        }
        Ok(())
    }

    /// Those of the wrapper, the quotes, ON EMPTY and ON ERROR that `function` has.
    fn path_clauses(&mut self, call: &mut Call, function: PathFunction) -> Result<JsonClauses> {
        let mut clauses = JsonClauses::default();
        if function == PathFunction::Query {
            clauses.wrapper = self.wrapper()?;
            clauses.omits_quotes = self.accept_one_of(&["keep", "omit"]).map(|which| which == 1);
            if clauses.omits_quotes.is_some() {
                self.expect_word("quotes")?;
                self.accept_words(&["on", "scalar", "string"]);
            }
        }
        let mut fallback = self.fallback(call)?;
        if fallback.is_some()
            && function != PathFunction::Exists
            && self.accept_words(&["on", "empty"])
        {
            clauses.on_empty = fallback;
            fallback = self.fallback(call)?;
        }
        if fallback.is_some() {
            self.expect_words(&["on", "error"])?;
        }
        clauses.on_error = fallback;
        Ok(clauses)
    }

    fn wrapper(&mut self) -> Result<Option<Wrapper>> {
        let wrapper = match self.accept_one_of(&["without", "with"]) {
            None => return Ok(None),
            Some(0) => Wrapper::Without,
            Some(_) => match self.accept_one_of(&["conditional", "unconditional"]) {
                Some(0) => Wrapper::Conditional,
                _ => Wrapper::Unconditional,
            },
        };
        self.accept_word("array");
        self.expect_word("wrapper")?;
        Ok(Some(wrapper))
    }

    /// What stands before ON EMPTY or ON ERROR.
    fn fallback(&mut self, call: &mut Call) -> Result<Option<JsonFallback>> {
        let (pos, mut default) = (self.pos(), None);
        let words = ["error", "null", "true", "false", "unknown", "empty", "default"];
        let behavior = match self.accept_one_of(&words) {
            None => return Ok(None),
            Some(0) => Behavior::Error,
            Some(1) => Behavior::Null,
            Some(2) => Behavior::True,
            Some(3) => Behavior::False,
            Some(4) => Behavior::Unknown,
            Some(5) => match self.accept_one_of(&["object", "array"]) {
                Some(0) => Behavior::EmptyObject,
                _ => Behavior::EmptyArray,
            },
            Some(_) => {
                default = Some(call.args.len());
                call.args.push(Arg { name: None, value: self.expr()? });
                Behavior::Default
            }
        };
        Ok(Some(JsonFallback { behavior, default, pos }))
    }

    /// What follows the document and the path of JSON_TABLE.
    fn json_table(&mut self, call: &mut Call, json: &mut JsonCall) -> Result<()> {
        let Expr { kind, pos } = &call.args[1].value;
        let ExprKind::Str(text) = kind else {
            let message = "only string constants are supported in JSON_TABLE path specification";
            return Err(self.error_at(sqlstate::FEATURE_NOT_SUPPORTED, message, *pos));
        };
        let path = (text.clone(), *pos);
        let name = self.accept_word("as").then(|| self.name()).transpose()?;
        self.passing(call, json)?;
        json.kind = JsonKind::Table(Some(self.json_rows(call, path, name, 0)?));
        json.clauses = self.path_clauses(call, PathFunction::Exists)?;
        Ok(())
    }

    /// `COLUMNS (...)`
    fn json_rows(
        &mut self,
        call: &mut Call,
        path: (String, Pos),
        name: Option<Ident>,
        depth: usize,
    ) -> Result<JsonRows> {
        if depth > NESTED_PATHS_MAX {
            return Err(super::cursor::too_deep());
        }
        let mut rows = JsonRows { path, name, columns: Vec::new(), nested: Vec::new() };
        self.expect_word("columns")?;
        self.expect(&Tok::LParen)?;
        self.column_list("COLUMNS lists", |p| {
            let is_nested = p.at_word("nested")
                && (p.word_at(1, "path") || matches!(p.peek_at(1), Tok::Str(_)));
            if !is_nested {
                rows.columns.push(p.json_column(call)?);
                return Ok(());
            }
            p.advance();
            p.accept_word("path");
            let path = p.path_constant()?;
            let name = p.accept_word("as").then(|| p.name()).transpose()?;
            rows.nested.push(p.nested(|p| p.json_rows(call, path, name, depth + 1))?);
            Ok(())
        })?;
        self.expect(&Tok::RParen)?;
        Ok(rows)
    }

    fn json_column(&mut self, call: &mut Call) -> Result<JsonColumn> {
        let name = self.name()?;
        if self.accept_words(&["for", "ordinality"]) {
            return Ok(JsonColumn { name, value: None });
        }
        let ty = self.type_name()?;
        let is_exists = self.accept_word("exists");
        let format = if is_exists { JsonFormat::Unspecified } else { self.json_format()? };
        let path = if self.accept_word("path") {
            self.path_constant()?
        } else {
            let mut member = String::from("$.");
            datum::json::escape(&name.name, &mut member);
            (member, name.pos)
        };
        let function = if is_exists { PathFunction::Exists } else { PathFunction::Query };
        let clauses = self.path_clauses(call, function)?;
        let value = Some(JsonColumnValue { ty, format, is_exists, path, clauses });
        Ok(JsonColumn { name, value })
    }

    fn path_constant(&mut self) -> Result<(String, Pos)> {
        let pos = self.pos();
        Ok((self.string()?, pos))
    }
}
