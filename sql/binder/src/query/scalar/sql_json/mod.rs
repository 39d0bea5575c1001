//! SQL/JSON syntax, lowered to casts, aggregates and the functions of `expr::sql_json`.
//!
//! This file has IS JSON and the constructors. `path.rs` has the query functions and `table.rs` has JSON_TABLE.

mod path;
mod table;

use super::Binder;
use super::call::Bound;
use datum::{Category, ColumnType, SqlType};
use expr::sql_json::{self, ItemType};
use expr::{CallOptions, CoercionContext, Expr};
use plan::Collation;
use syntax::Result;
use syntax::ast::{Call, Expr as Ast, JsonCall, JsonFormat, JsonKind, Pos};

impl Binder<'_> {
    /// The SQL/JSON form of a call, unless it has none or a user's routine of that name hides it.
    pub(super) fn json_form<'c>(&self, call: &'c Call) -> Result<Option<&'c JsonCall>> {
        let Some(json) = call.json.as_deref() else { return Ok(None) };
        Ok((!self.is_syntax_shadowed(call)?).then_some(json))
    }

    pub(super) fn json_call(&mut self, call: &Call, json: &JsonCall, pos: Pos) -> Result<Expr> {
        let is_aggregate = matches!(json.kind, JsonKind::ObjectAgg | JsonKind::ArrayAgg { .. });
        let has_clause = call.filter.is_some() || call.over.is_some();
        if !call.within_group.is_empty() || (has_clause && !is_aggregate) {
            let name = call.name.name().to_ascii_uppercase();
            return Err(self.error("42601", format!("syntax error after {name}()"), pos));
        }
        // The result does not have the collation of the arguments.
        let (expr, _) = self.collated(|b| match json.kind {
            JsonKind::IsJson(item) => b.json_predicate(&call.args[0].value, item, json),
            JsonKind::Parse => {
                let value = b.json_input(&call.args[0].value, json.format(0))?;
                let value = b.json_cast(value, SqlType::Json)?;
                Ok(if json.has_unique_keys { sql_json::with_unique_keys(value) } else { value })
            }
            JsonKind::Scalar => {
                let value = b.typed_expr(&call.args[0].value)?;
                Ok(b.resolver.resolve_scalar("to_json", vec![value], b.at(pos))?)
            }
            JsonKind::Serialize => b.json_serialize(&call.args[0].value, json, pos),
            JsonKind::Object | JsonKind::Array => b.json_constructor(call, json, pos),
            JsonKind::ArrayOfQuery => b.expr(&call.args[0].value),
            JsonKind::ObjectAgg | JsonKind::ArrayAgg { .. } => b.json_aggregate(call, json, pos),
            JsonKind::Path(function) => b.json_path_call(call, json, function, pos),
            JsonKind::Table(_) => Err(b.misplaced_json_table(pos)),
        })?;
        Ok(expr)
    }

    fn json_predicate(&mut self, ast: &Ast, item: ItemType, json: &JsonCall) -> Result<Expr> {
        let value = self.typed_expr(ast)?;
        let value = match value.sql_type().clone() {
            SqlType::Json | SqlType::Jsonb | SqlType::Bytea => value,
            ty if is_string(&ty) => self.json_cast(value, SqlType::Text)?,
            ty => {
                let message = format!("cannot use type {} in IS JSON predicate", ty.name());
                return Err(self.error("42804", message, ast.pos));
            }
        };
        Ok(sql_json::is_json(value, item, json.has_unique_keys))
    }

    fn json_serialize(&mut self, ast: &Ast, json: &JsonCall, pos: Pos) -> Result<Expr> {
        let value = self.json_input(ast, json.format(0))?;
        let to = self.json_returning(json)?.unwrap_or_else(|| SqlType::Text.into());
        if !is_string(&to.ty) && to.ty != SqlType::Bytea {
            let name = to.ty.name();
            let message = format!("cannot use type {name} in RETURNING clause of JSON_SERIALIZE()");
            let error = self.error("42804", message, pos);
            return Err(error.hint("Try returning a string type or bytea."));
        }
        self.json_output(value, Some(to), pos)
    }

    fn json_constructor(&mut self, call: &Call, json: &JsonCall, pos: Pos) -> Result<Expr> {
        let args = self.json_operands(call, json)?;
        let to = self.json_returning(json)?;
        let ty = if builds_jsonb(&args, to.as_ref()) { SqlType::Jsonb } else { SqlType::Json };
        let value = match json.kind {
            JsonKind::Object => sql_json::object(args, json.skips_nulls, json.has_unique_keys, ty),
            _ => sql_json::array(args, json.skips_nulls, ty),
        };
        self.json_output(value, to, pos)
    }

    fn json_aggregate(&mut self, call: &Call, json: &JsonCall, pos: Pos) -> Result<Expr> {
        if matches!(json.kind, JsonKind::ArrayAgg { is_of_query: true })
            && self.level().scope.columns.len() != 1
        {
            return Err(self.error("42601", "subquery must return only one column", pos));
        }
        let was = self.level().in_aggregate;
        self.level().in_aggregate |= call.over.is_none();
        let args = self.json_operands(call, json);
        self.level().in_aggregate = was;
        let (args, to) = (args?, self.json_returning(json)?);
        let name = [
            if builds_jsonb(&args, to.as_ref()) { "jsonb" } else { "json" },
            if matches!(json.kind, JsonKind::ObjectAgg) { "_object_agg" } else { "_agg" },
            if json.has_unique_keys { "_unique" } else { "" },
            if json.skips_nulls { "_strict" } else { "" },
        ];
        let options = CallOptions::at(self.at(pos));
        let resolved = self.resolver.resolve_function(&name.concat(), args, &options)?;
        let bound = Bound::Resolved(resolved, None);
        let value = self.call_with_clauses(call, bound, &Collation::Default, pos)?;
        self.json_output(value, to, pos)
    }

    fn json_operands(&mut self, call: &Call, json: &JsonCall) -> Result<Vec<Expr>> {
        let args = call.args.iter().enumerate();
        args.map(|(at, arg)| self.json_operand(&arg.value, json.format(at))).collect()
    }

    /// A value that is JSON text only if its FORMAT clause says so.
    fn json_operand(&mut self, ast: &Ast, format: JsonFormat) -> Result<Expr> {
        match format {
            JsonFormat::Unspecified => Ok(self.collated(|b| b.typed_expr(ast))?.0),
            JsonFormat::Json | JsonFormat::Utf8 => self.json_input(ast, format),
        }
    }

    /// A value that is JSON text, as json or jsonb.
    fn json_input(&mut self, ast: &Ast, format: JsonFormat) -> Result<Expr> {
        let (value, _) = self.collated(|b| b.typed_expr(ast))?;
        let text = match value.sql_type().clone() {
            SqlType::Bytea => self.utf8_conversion("convert_from", value, ast.pos)?,
            _ if format == JsonFormat::Utf8 => {
                let message = "JSON ENCODING clause is only allowed for bytea input type";
                return Err(self.error("42804", message, ast.pos));
            }
            SqlType::Json | SqlType::Jsonb => return Ok(value),
            ty if is_string(&ty) => value,
            _ => {
                let how = if format == JsonFormat::Json { "explicit" } else { "implicit" };
                let message = format!("cannot use non-string types with {how} FORMAT JSON clause");
                return Err(self.error("42804", message, ast.pos));
            }
        };
        self.json_cast(text, SqlType::Json)
    }

    fn json_cast(&self, value: Expr, to: SqlType) -> Result<Expr> {
        Ok(self.resolver.coerce(value, &to.into(), CoercionContext::Explicit)?)
    }

    fn utf8_conversion(&self, function: &str, value: Expr, pos: Pos) -> Result<Expr> {
        let args = vec![value, Expr::unknown("UTF8", None::<u32>)];
        Ok(self.resolver.resolve_scalar(function, args, self.at(pos))?)
    }

    fn json_returning(&self, json: &JsonCall) -> Result<Option<ColumnType>> {
        json.returning.as_ref().map(|(name, format)| self.json_type(name, *format)).transpose()
    }

    /// The type after RETURNING, or of a column of JSON_TABLE.
    fn json_type(&self, name: &syntax::ast::TypeName, format: JsonFormat) -> Result<ColumnType> {
        let ty = self.ty(name)?;
        let element = ty.ty.element_type().unwrap_or_else(|| ty.ty.clone());
        let holds_json =
            is_string(&ty.ty) || matches!(ty.ty, SqlType::Json | SqlType::Jsonb | SqlType::Bytea);
        let message = match format {
            _ if matches!(element.category(), Category::Pseudo | Category::Unknown) => {
                "returning pseudo-types is not supported in SQL/JSON functions"
            }
            JsonFormat::Utf8 if ty.ty != SqlType::Bytea => {
                "cannot set JSON encoding for non-bytea output types"
            }
            JsonFormat::Json if !holds_json => {
                "cannot use JSON format with non-string output types"
            }
            _ => return Ok(ty),
        };
        Err(self.error("0A000", message, name.pos))
    }

    /// Converts json or jsonb to the type after RETURNING.
    fn json_output(&mut self, value: Expr, to: Option<ColumnType>, pos: Pos) -> Result<Expr> {
        let Some(to) = to else { return Ok(value) };
        let value = if to.ty == SqlType::Bytea {
            self.utf8_conversion("convert_to", self.json_cast(value, SqlType::Text)?, pos)?
        } else {
            let (base, at) = (ColumnType::new(to.ty.clone(), to.typmod), self.at(pos));
            self.resolver.coerce(value, &base, CoercionContext::Assignment).map_err(|e| e.at(at))?
        };
        self.as_domain(value, &to)
    }
}

fn is_string(ty: &SqlType) -> bool {
    ty.category() == Category::String
}

/// Without RETURNING, one jsonb argument makes the result jsonb.
fn builds_jsonb(args: &[Expr], returning: Option<&ColumnType>) -> bool {
    match returning {
        Some(to) => to.ty == SqlType::Jsonb,
        None => args.iter().any(|arg| *arg.sql_type() == SqlType::Jsonb),
    }
}
