//! Function calls, with the syntax that some have of their own, and windows.

use super::xml::xml_syntax;
use super::{Printer, Style};
use crate::built_in_names::StoredName;
use crate::query::scalar::routine_call::{choose, overload_mark};
use catalog::definitions::BUILT_IN_MARK;
use datum::SqlType;
use datum::keywords::quote_identifier;
use expr::{CallOptions, Expr, ResolvedCall};
use syntax::Result;
use syntax::ast::{Call, Expr as Ast, ExprKind, FrameEdge, OrderItem, Over, WindowSpec};
use syntax::options::{FrameExclude, FrameMode};
use syntax::schema::ParameterMode;

impl Printer<'_> {
    pub(super) fn call(&mut self, ast: &Ast, call: &Call) -> Result<String> {
        if let Some(json) = call.json.as_deref()
            && !self.notes.routines.contains_key(&call.name.pos())
        {
            return self.json_call(ast, call, json);
        }
        let name = call.name.name();
        let values: Vec<&Ast> = call.args.iter().map(|arg| &arg.value).collect();
        if call.name.parts.len() == 1
            && let Some(sql) = self.construct(ast, name, &values)?
        {
            return Ok(sql);
        }
        let types = self.argument_types(call);
        // AT TIME ZONE is an operator in all but name.
        let is_infix = call.special && name == "timezone";
        // With the exact types, no later overload of the routine can capture a stored call.
        let spells_types =
            self.style == Style::Stored && self.notes.routines.contains_key(&call.name.pos());
        let args = values.iter().enumerate().map(|(at, arg)| match is_infix {
            false if spells_types && types[at] != self.type_of(arg) => {
                let inner = self.converted(arg, types.get(at))?;
                Ok(self.cast_of(inner, &types[at].clone().into()).sql)
            }
            true => self.operand(arg, types.get(at)),
            false => Ok(self.converted(arg, types.get(at))?.sql),
        });
        let mut args = args.collect::<Result<Vec<String>>>()?;
        if let Some(sql) = special_syntax(name, &values, &args).filter(|_| call.special) {
            return Ok(sql);
        }
        for (text, arg) in args.iter_mut().zip(&call.args) {
            if let Some(name) = &arg.name {
                *text = format!("{} => {text}", quote_identifier(&name.name));
            }
        }
        if let Some(first) = self.first_collected(call) {
            let elements = args.split_off(first).join(", ");
            args.push(format!("VARIADIC ARRAY[{elements}]"));
        } else if let Some(last) = args.last_mut().filter(|_| call.variadic) {
            last.insert_str(0, "VARIADIC ");
        }
        let distinct = if call.distinct { "DISTINCT " } else { "" };
        let args = if call.star { "*".to_owned() } else { args.join(", ") };
        let order = if call.order.is_empty() {
            String::new()
        } else {
            format!(" {}", self.order_by(&call.order)?)
        };
        let mark = self.overload_mark(call, &types).map(|mark| format!("/*{mark:020}*/"));
        let (name, mark) = (self.function_name(call), mark.unwrap_or_default());
        let mut sql = format!("{name}({mark}{distinct}{args}{order})");
        if !call.within_group.is_empty() {
            sql += &format!(" WITHIN GROUP ({})", self.order_by(&call.within_group)?);
        }
        Ok(sql + &self.filter_and_over(call)?)
    }

    pub(super) fn filter_and_over(&mut self, call: &Call) -> Result<String> {
        let mut sql = String::new();
        if let Some(filter) = &call.filter {
            sql += &format!(" FILTER (WHERE {})", self.expr(filter)?.sql);
        }
        match &call.over {
            Some(Over::Named(name)) => sql += &format!(" OVER {}", quote_identifier(&name.name)),
            Some(Over::Spec(window)) => sql += &format!(" OVER {}", self.window(window)?),
            None => {}
        }
        Ok(sql)
    }

    /// The first of the arguments that a variadic routine collects. PostgreSQL shows them as an array.
    fn first_collected(&self, call: &Call) -> Option<usize> {
        let routine = self.catalog.routine(self.notes.routines.get(&call.name.pos())?.0)?;
        let first = routine.inputs().position(|own| own.mode == ParameterMode::Variadic)?;
        let is_positional = !call.variadic && call.args.iter().all(|arg| arg.name.is_none());
        (self.style != Style::Stored && is_positional && first < call.args.len()).then_some(first)
    }

    /// Which overload a stored call means, if its name and the `types` of its arguments no longer tell.
    fn overload_mark(&self, call: &Call, types: &[SqlType]) -> Option<u64> {
        if self.style != Style::Stored {
            return None;
        }
        if self.notes.log_positions.contains(&call.name.pos()) {
            return Some(BUILT_IN_MARK);
        }
        let (catalog, database) = (self.catalog, self.names.database);
        let noted = self.notes.routines.get(&call.name.pos());
        let routine = noted.and_then(|(oid, _)| catalog.routine(*oid));
        let constructed = self.notes.types.get(&call.name.pos());
        let range = constructed.and_then(|ty| catalog.defined_type(ty.defined_oid()?));
        let defined = routine
            .map(|own| (own.schema, &*own.name))
            .or(range.map(|own| (own.schema, &*own.name)));
        let name = defined.map_or(call.name.name(), |(_, name)| name);
        let extension = catalog.extension_schema_of(database, name);
        let schema = defined.map(|(schema, _)| schema).or(extension)?;
        let overloads = catalog.resolve_routines(database, &[], catalog.schema_name(schema), name);
        let Some(routine) = routine else {
            return (!overloads.is_empty()).then_some(BUILT_IN_MARK);
        };
        let with_built_ins = extension == Some(schema);
        if overloads.len() == 1 && !with_built_ins {
            return None;
        }
        let args = Vec::from_iter(types.iter().map(|ty| Expr::column(0, catalog.current_type(ty))));
        let mut names =
            Vec::from_iter(call.args.iter().map(|arg| Some(arg.name.as_ref()?.name.clone())));
        if names.iter().all(Option::is_none) {
            names.clear();
        }
        let options = CallOptions { names, variadic: call.variadic, ..CallOptions::default() };
        let built_ins = with_built_ins.then_some(&StoredName as _);
        let chosen = choose(name, &overloads, built_ins, &args, &options).ok().flatten();
        let is_chosen = chosen.is_some_and(|own| overloads[own.overload].oid == routine.oid);
        (!is_chosen).then(|| overload_mark(routine, catalog))
    }

    fn construct(&mut self, ast: &Ast, name: &str, args: &[&Ast]) -> Result<Option<String>> {
        let args = match (name, args) {
            ("nullif", [left, right]) => {
                self.operands("=", left, right)?.map(|text| text.sql).join(", ")
            }
            ("coalesce" | "greatest" | "least" | "grouping", _) => {
                let to = (name != "grouping").then(|| self.type_of(ast));
                self.list(args, |p, arg| Ok(p.converted(arg, to.as_ref())?.sql))?
            }
            _ => return Ok(None),
        };
        Ok(Some(format!("{}({args})", name.to_ascii_uppercase())))
    }

    fn function_name(&self, call: &Call) -> String {
        let (name, database) = (call.name.name(), self.names.database);
        let routine = self.notes.routines.get(&call.name.pos());
        if let Some(routine) = routine.and_then(|(oid, _)| self.catalog.routine(*oid)) {
            return match self.catalog.is_routine_visible(self.names.search_path, routine) {
                true => quote_identifier(&routine.name).into_owned(),
                false => catalog::deparse::qualified(self.catalog, routine.schema, &routine.name),
            };
        }
        // The constructor of a range type.
        if let Some(ty) = self.notes.types.get(&call.name.pos()) {
            return self.type_name(ty);
        }
        let given = call.name.schema().filter(|schema| *schema != "pg_catalog");
        // PostgreSQL's own function comes first in every search path.
        let is_built_in = name == "gen_random_uuid" && given.is_none();
        let provider = self.catalog.extension_schema_of(database, name).filter(|_| !is_built_in);
        let is_visible = |schema: &u32| {
            name != "gen_random_uuid"
                && self.catalog.search_schemas(database, self.names.search_path).contains(schema)
        };
        let schema = match provider {
            Some(schema) => self.catalog.schema_name(schema).filter(|_| !is_visible(&schema)),
            None => given.or_else(|| self.is_contested(call).then_some("pg_catalog")),
        };
        let schema =
            schema.map_or_else(String::new, |schema| format!("{}.", quote_identifier(schema)));
        format!("{schema}{}", quote_identifier(name))
    }

    /// Whether the bare name of a built-in function may mean a routine of the catalog.
    fn is_contested(&self, call: &Call) -> bool {
        let (catalog, database, path) = (self.catalog, self.names.database, self.names.search_path);
        let routines = catalog.resolve_routines(database, path, None, call.name.name());
        let overloads = expr::registry::functions(call.name.name());
        let may_win = path.iter().skip(1).any(|schema| schema == "pg_catalog")
            || overloads.iter().any(|own| own.since.is_late());
        may_win
            && routines.iter().any(|own| {
                own.input_oids().into_iter().eq(self.argument_types(call).iter().map(SqlType::oid))
            })
    }

    /// What the function takes; nothing if the arguments are not in its order.
    fn argument_types(&self, call: &Call) -> Vec<SqlType> {
        if let Some((_, types)) = self.notes.routines.get(&call.name.pos()) {
            return types.clone();
        }
        if call.args.iter().any(|arg| arg.name.is_some()) {
            return Vec::new();
        }
        let given = call
            .args
            .iter()
            .map(|arg| &arg.value)
            .chain(call.within_group.iter().map(|item| &item.expr));
        let stand_in = |ast: &Ast| match self.type_of(ast) {
            SqlType::Unknown => Expr::unknown_null(None),
            ty => Expr::column(0, ty),
        };
        let options = CallOptions {
            variadic: call.variadic,
            within_group: call.within_group.len(),
            ..CallOptions::default()
        };
        let bound = match self.resolver.resolve_function(
            call.name.name(),
            given.map(stand_in).collect(),
            &options,
        ) {
            Ok(ResolvedCall::Scalar(Expr::Call { func, .. }))
                if func.def.name == call.name.name() =>
            {
                func
            }
            Ok(ResolvedCall::Aggregate(call)) => call.bound,
            Ok(ResolvedCall::Window(call)) => call.bound,
            Ok(ResolvedCall::Set(call)) => call.bound,
            Ok(ResolvedCall::Scalar(_)) | Err(_) => return Vec::new(),
        };
        bound.arg_types.iter().map(|ty| ty.ty.clone()).collect()
    }

    pub(super) fn order_by(&mut self, items: &[OrderItem]) -> Result<String> {
        let keys = self.list(items, |p, item| Ok(p.expr(&item.expr)?.sql + direction(item)))?;
        Ok(format!("ORDER BY {keys}"))
    }

    pub(super) fn window(&mut self, window: &WindowSpec) -> Result<String> {
        let mut parts = Vec::from_iter(
            window.base.iter().map(|base| quote_identifier(&base.name).into_owned()),
        );
        if !window.partition.is_empty() {
            parts.push(format!("PARTITION BY {}", self.exprs(&window.partition, None)?));
        }
        if !window.order.is_empty() {
            parts.push(self.order_by(&window.order)?);
        }
        if let Some(frame) = &window.frame {
            let mode = match frame.mode {
                FrameMode::Rows => "ROWS",
                FrameMode::Range => "RANGE",
                FrameMode::Groups => "GROUPS",
            };
            let exclude = match frame.exclude {
                FrameExclude::NoOthers => "",
                FrameExclude::CurrentRow => " EXCLUDE CURRENT ROW",
                FrameExclude::Group => " EXCLUDE GROUP",
                FrameExclude::Ties => " EXCLUDE TIES",
            };
            let (start, end) = (self.frame_edge(&frame.start)?, self.frame_edge(&frame.end)?);
            parts.push(format!("{mode} BETWEEN {start} AND {end}{exclude}"));
        }
        Ok(format!("({})", parts.join(" ")))
    }

    fn frame_edge(&mut self, edge: &FrameEdge) -> Result<String> {
        Ok(match edge {
            FrameEdge::UnboundedPreceding => "UNBOUNDED PRECEDING".to_owned(),
            FrameEdge::Preceding(offset) => format!("{} PRECEDING", self.expr(offset)?.sql),
            FrameEdge::CurrentRow => "CURRENT ROW".to_owned(),
            FrameEdge::Following(offset) => format!("{} FOLLOWING", self.expr(offset)?.sql),
            FrameEdge::UnboundedFollowing => "UNBOUNDED FOLLOWING".to_owned(),
        })
    }
}

pub(super) fn direction(item: &OrderItem) -> &'static str {
    match (item.descending, item.nulls_first.unwrap_or(item.descending)) {
        (false, false) if item.is_by_bytes => " USING ~<~ NULLS LAST",
        (false, true) if item.is_by_bytes => " USING ~<~ NULLS FIRST",
        (true, true) if item.is_by_bytes => " USING ~>~ NULLS FIRST",
        (true, false) if item.is_by_bytes => " USING ~>~ NULLS LAST",
        (false, false) => "",
        (false, true) => " NULLS FIRST",
        (true, true) => " DESC",
        (true, false) => " DESC NULLS LAST",
    }
}

/// `None` for the calls that read the same as those of any function.
fn special_syntax(name: &str, values: &[&Ast], args: &[String]) -> Option<String> {
    let upper = name.to_ascii_uppercase();
    Some(match (name, args) {
        (_, []) => upper,
        ("current_time" | "current_timestamp" | "localtime" | "localtimestamp", [digits]) => {
            format!("{upper}({digits})")
        }
        ("extract", [_, source]) => match &values[0].kind {
            ExprKind::Str(field) if field.chars().all(|c| c.is_ascii_lowercase()) => {
                format!("EXTRACT({field} FROM {source})")
            }
            _ => return None,
        },
        ("xml_is_document", [value]) => format!("({value} IS DOCUMENT)"),
        ("xmlparse", [text, _]) => {
            let is_document = matches!(values[1].kind, ExprKind::Bool(true));
            format!(
                "XMLPARSE({} {text} STRIP WHITESPACE)",
                if is_document { "DOCUMENT" } else { "CONTENT" }
            )
        }
        ("xmlconcat", _) => format!("XMLCONCAT({})", args.join(", ")),
        ("timezone", [zone, time]) => format!("({time} AT TIME ZONE {zone})"),
        ("timezone", [time]) => format!("({time} AT LOCAL)"),
        ("overlaps", [a, b, c, d]) => format!("(({a}, {b}) OVERLAPS ({c}, {d}))"),
        ("position", [text, part]) => format!("POSITION(({part}) IN ({text}))"),
        ("substring", [text, from]) => format!("SUBSTRING({text} FROM {from})"),
        ("substring", [text, from, length]) => {
            format!("SUBSTRING({text} FROM {from} FOR {length})")
        }
        ("overlay", [text, new, from]) => format!("OVERLAY({text} PLACING {new} FROM {from})"),
        ("overlay", [text, new, from, length]) => {
            format!("OVERLAY({text} PLACING {new} FROM {from} FOR {length})")
        }
        ("btrim" | "ltrim" | "rtrim", [text, characters @ ..]) => {
            let side = match name {
                "ltrim" => "LEADING",
                "rtrim" => "TRAILING",
                _ => "BOTH",
            };
            format!(
                "TRIM({side} {}FROM {text})",
                characters.first().map_or_else(String::new, |set| format!("{set} "))
            )
        }
        _ => return xml_syntax(name, values, args),
    })
}
