//! SQL/JSON syntax. As in PostgreSQL, the result type is spelled out and clauses that repeat a default are left out.

use super::literal::quoted;
use super::{Printer, Style};
use datum::keywords::quote_identifier;
use datum::{ColumnType, SqlType, TypeContext};
use expr::sql_json::{Behavior, ItemType, PathFunction, Wrapper};
use std::collections::HashSet;
use syntax::Result;
use syntax::ast::{
    Call, Expr as Ast, ExprKind, JsonCall, JsonClauses, JsonColumn, JsonFormat, JsonKind, JsonRows,
};

/// Names for the paths of a JSON_TABLE that have none.
struct PathNames {
    next: usize,
    taken: HashSet<String>,
}

impl PathNames {
    fn reserve(&mut self, rows: &JsonRows) {
        let names = rows.name.iter().chain(rows.columns.iter().map(|column| &column.name));
        self.taken.extend(names.map(|name| name.name.clone()));
        rows.nested.iter().for_each(|nested| self.reserve(nested));
    }

    fn of(&mut self, rows: &JsonRows) -> String {
        if let Some(name) = &rows.name {
            return quote_identifier(&name.name).into_owned();
        }
        loop {
            let name = format!("json_table_path_{}", self.next);
            self.next += 1;
            if !self.taken.contains(&name) {
                return name;
            }
        }
    }
}

impl Printer<'_> {
    pub(super) fn json_call(&mut self, ast: &Ast, call: &Call, json: &JsonCall) -> Result<String> {
        let unique = if json.has_unique_keys { " WITH UNIQUE KEYS" } else { "" };
        let inside = match &json.kind {
            JsonKind::IsJson(item) => {
                let item = match item {
                    ItemType::Any => "",
                    ItemType::Scalar => " SCALAR",
                    ItemType::Array => " ARRAY",
                    ItemType::Object => " OBJECT",
                };
                let value = &call.args[0].value;
                let is_kept =
                    matches!(self.type_of(value), SqlType::Json | SqlType::Jsonb | SqlType::Bytea);
                let value = self.operand(value, (!is_kept).then_some(&SqlType::Text))?;
                return Ok(format!("({value} IS JSON{item}{unique})"));
            }
            JsonKind::ArrayOfQuery => return Ok(self.expr(&call.args[0].value)?.sql),
            // Without a clause it would be read as a cast.
            JsonKind::Parse if unique.is_empty() && self.style == Style::Stored => {
                self.json_operand(call, json, 0)? + " WITHOUT UNIQUE KEYS"
            }
            JsonKind::Parse | JsonKind::Scalar => self.json_operand(call, json, 0)? + unique,
            JsonKind::Serialize => self.json_operand(call, json, 0)? + &self.returned(ast, json)?,
            JsonKind::Object | JsonKind::ObjectAgg => {
                let pairs = self.list((0..call.args.len()).step_by(2), |p, at| {
                    let key = p.expr(&call.args[at].value)?.sql;
                    Ok(format!("{key} : {}", p.json_operand(call, json, at + 1)?))
                })?;
                let nulls = if json.skips_nulls { " ABSENT ON NULL" } else { "" };
                format!("{pairs}{nulls}{unique}{}", self.returned(ast, json)?)
            }
            JsonKind::Array | JsonKind::ArrayAgg { .. } => {
                let mut sql =
                    self.list(0..call.args.len(), |p, at| p.json_operand(call, json, at))?;
                if !call.order.is_empty() {
                    sql += &format!(" {}", self.order_by(&call.order)?);
                }
                let nulls = if json.skips_nulls { "" } else { " NULL ON NULL" };
                format!("{sql}{nulls}{}", self.returned(ast, json)?)
            }
            JsonKind::Path(function) => self.path_call(ast, call, json, *function)?,
            JsonKind::Table(root) => match root {
                Some(root) => self.json_table(call, json, root)?,
                None => String::new(),
            },
        };
        let name = call.name.name().to_ascii_uppercase();
        Ok(format!("{name}({inside}){}", self.filter_and_over(call)?))
    }

    fn json_operand(&mut self, call: &Call, json: &JsonCall, at: usize) -> Result<String> {
        let sql = self.literal_as(&call.args[at].value, &SqlType::Text)?;
        Ok(sql + format_clause(json.format(at)))
    }

    /// An operand of any type. A bare literal is of type `ty`.
    fn literal_as(&mut self, ast: &Ast, ty: &SqlType) -> Result<String> {
        let is_bare = matches!(ast.kind, ExprKind::Str(_) | ExprKind::Null);
        Ok(self.converted(ast, is_bare.then_some(ty))?.sql)
    }

    fn returned(&self, ast: &Ast, json: &JsonCall) -> Result<String> {
        let ty = match &json.returning {
            Some((name, _)) => self.type_named(name)?,
            None => ColumnType::plain(self.type_of(ast)),
        };
        Ok(format!(" RETURNING {}", self.type_name(&ty)))
    }

    fn path_call(
        &mut self,
        ast: &Ast,
        call: &Call,
        json: &JsonCall,
        function: PathFunction,
    ) -> Result<String> {
        let path = match &call.args[1].value.kind {
            ExprKind::Str(text) => self.path_constant(text),
            _ => self.converted(&call.args[1].value, Some(&SqlType::Jsonpath))?.sql,
        };
        let mut sql = format!("{}, {path}", self.json_operand(call, json, 0)?);
        if !json.variables.is_empty() {
            sql += &format!(" PASSING {}", self.json_variables(call, json)?.join(", "));
        }
        if function != PathFunction::Exists {
            sql += &self.returned(ast, json)?;
        }
        let ty = self.type_of(ast);
        Ok(sql + &self.path_clauses(call, json.clauses, function, &ty)?)
    }

    fn path_constant(&self, text: &str) -> String {
        let ty = ColumnType::plain(SqlType::Jsonpath);
        match ::expr::cast::parse_input(&ty, text, self.resolver.ctx) {
            Ok(path) if self.style != Style::Stored => {
                quoted(&datum::text::to_string(&path, &ty.ty, &TypeContext::default()))
            }
            _ => quoted(text),
        }
    }

    fn json_variables(&mut self, call: &Call, json: &JsonCall) -> Result<Vec<String>> {
        let mut variables = Vec::new();
        for (name, at) in json.variables.iter().zip(2..) {
            let value = self.json_operand(call, json, at)?;
            variables.push(format!("{value} AS {}", quote_identifier(&name.name)));
        }
        Ok(variables)
    }

    fn path_clauses(
        &mut self,
        call: &Call,
        clauses: JsonClauses,
        function: PathFunction,
        ty: &SqlType,
    ) -> Result<String> {
        let mut sql = String::new();
        if function == PathFunction::Query {
            sql += match clauses.wrapper {
                None | Some(Wrapper::Without) => " WITHOUT WRAPPER",
                Some(Wrapper::Conditional) => " WITH CONDITIONAL WRAPPER",
                Some(Wrapper::Unconditional) => " WITH UNCONDITIONAL WRAPPER",
            };
            sql += if clauses.omits_quotes == Some(true) { " OMIT QUOTES" } else { " KEEP QUOTES" };
        }
        for (fallback, event) in [(clauses.on_empty, "EMPTY"), (clauses.on_error, "ERROR")] {
            let Some(fallback) = fallback else { continue };
            sql += match fallback.behavior {
                Behavior::Null | Behavior::False => continue,
                Behavior::Error => " ERROR",
                Behavior::True => " TRUE",
                Behavior::Unknown => " UNKNOWN",
                Behavior::EmptyArray => " EMPTY ARRAY",
                Behavior::EmptyObject => " EMPTY OBJECT",
                Behavior::Default => " DEFAULT ",
            };
            if let Some(at) = fallback.default {
                sql += &self.literal_as(&call.args[at].value, ty)?;
            }
            sql += &format!(" ON {event}");
        }
        Ok(sql)
    }

    fn json_table(&mut self, call: &Call, json: &JsonCall, root: &JsonRows) -> Result<String> {
        let mut names = PathNames { next: 0, taken: HashSet::new() };
        names.reserve(root);
        let mut sql = self.indented(4, |p| {
            let (document, path) = (p.json_operand(call, json, 0)?, p.path_constant(&root.path.0));
            let mut sql = format!("{}{document}, {path} AS {}", p.line(0), names.of(root));
            if !json.variables.is_empty() {
                let variables = p.json_variables(call, json)?.join(&format!(",{}", p.line(4)));
                sql += &format!("{}PASSING{}{variables}", p.line(0), p.line(4));
            }
            Ok(sql + &p.json_columns(call, root, &mut names)?)
        })?;
        if json.clauses.on_error.is_some_and(|own| own.behavior == Behavior::Error) {
            sql += " ERROR ON ERROR";
        }
        Ok(sql + &self.line(0))
    }

    fn json_columns(
        &mut self,
        call: &Call,
        rows: &JsonRows,
        names: &mut PathNames,
    ) -> Result<String> {
        let items = self.indented(4, |p| {
            let mut items = Vec::new();
            for column in &rows.columns {
                items.push(p.line(0) + &p.json_column(call, column)?);
            }
            for nested in &rows.nested {
                let (path, name) = (p.path_constant(&nested.path.0), names.of(nested));
                let columns = p.json_columns(call, nested, names)?;
                items.push(format!("{}NESTED PATH {path} AS {name}{columns}", p.line(0)));
            }
            Ok(items.join(","))
        })?;
        Ok(format!("{0}COLUMNS ({items}{0})", self.line(0)))
    }

    fn json_column(&mut self, call: &Call, column: &JsonColumn) -> Result<String> {
        // Before the type `path`, the bare word would begin NESTED PATH.
        let name = match column.name.name.as_str() {
            "nested" => "\"nested\"".to_owned(),
            name => quote_identifier(name).into_owned(),
        };
        let Some(value) = &column.value else { return Ok(format!("{name} FOR ORDINALITY")) };
        let ty = self.type_named(&value.ty)?;
        let function = value.function(&ty.ty);
        let words = match function {
            PathFunction::Exists => " EXISTS",
            PathFunction::Query if ty.ty.category() == datum::Category::String => " FORMAT JSON",
            PathFunction::Query | PathFunction::Value => "",
        };
        let clauses = self.path_clauses(call, value.clauses, function, &ty.ty)?;
        let (ty, path) = (self.type_name(&ty), self.path_constant(&value.path.0));
        Ok(format!("{name} {ty}{words} PATH {path}{clauses}"))
    }
}

fn format_clause(format: JsonFormat) -> &'static str {
    match format {
        JsonFormat::Unspecified => "",
        JsonFormat::Json => " FORMAT JSON",
        JsonFormat::Utf8 => " FORMAT JSON ENCODING UTF8",
    }
}
