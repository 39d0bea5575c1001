//! Functions in FROM. A result of a composite type becomes one column for each of its fields.

use super::{Source, aliased, lateral_apply, named_source, virtual_scan};
use crate::query::scalar::call::{self, Bound};
use crate::query::scalar::collation::{collated, field_collation};
use crate::query::scalar::domains::as_domain;
use crate::query::scalar::inline::inline_set;
use crate::query::scalar::sql_json::json_form;
use crate::query::scalar::sql_json::table::{json_table, misplaced_json_table};
use crate::query::scalar::subquery::place_subqueries;
use crate::query::scalar::{refuse, typed_expr};
use crate::scope::{Clause, Scope};
use crate::state::Binder;
use crate::types::bind_type;
use catalog::builtin::virtual_tables;
use datum::{ColumnType, SqlType};
use expr::{BoundFunction, Expr, ResolvedCall};
use plan::{
    ApplyKind, Field, Rel, RelNode, SetCall, TableFunctionCall, TableFunctionSource, one_row,
};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{Call, ColumnDefItem, Expr as Ast, ExprKind, Ident, JsonKind, Pos, TableAlias};

/// A column that a function yields.
struct Output {
    field: Field,
    /// The fields of a row, which are shown in its place.
    parts: Option<Vec<Field>>,
}

pub(super) fn bind_function(
    binder: &mut Binder<'_>,
    calls: &[(Ast, Vec<ColumnDefItem>)],
    ordinality: bool,
    alias: Option<&TableAlias>,
    definitions: &[ColumnDefItem],
    pos: Pos,
) -> Result<Source> {
    if let ([(Ast { kind: ExprKind::Call(call), .. }, _)], false) = (calls, ordinality)
        && call.args.is_empty()
        && let Some(table) =
            virtual_tables::function(call.name.schema().unwrap_or("pg_catalog"), call.name.name())
        && (table.schema != catalog::SystemSchema::PgCatalog
            || !call::is_syntax_shadowed(binder, call)?)
    {
        return named_source(binder, virtual_scan(table), &call.name, alias);
    }
    binder.push_level(Scope::default(), Clause::From);
    let result = function_rel(binder, calls, ordinality, definitions, pos);
    binder.pop_level();
    let (rel, names_alone) = result?;
    let scalar = names_alone && !ordinality;
    let own_name = calls.first().map(|(call, _)| call::column_name(call));
    let own = own_name.map(|name| TableAlias { name: Ident { name, pos }, columns: Vec::new() });
    // `jsonb_array_elements` has named its column: value, whatever the alias.
    let unnamed = match (&own, rel.fields.first()) {
        (Some(own), Some(field)) => field.name == own.name.name,
        _ => true,
    };
    let alias = alias.or(own.as_ref());
    let mut renamed = alias.cloned();
    if let Some(renamed) = &mut renamed
        && names_alone
        && unnamed
        && renamed.columns.is_empty()
    {
        // `generate_series(1, 3) g`: the column is called g too.
        renamed.columns.push(renamed.name.clone());
    }
    let mut source = aliased(binder, rel, renamed.as_ref(), pos)?;
    if let Some(table) = source.scope.tables.first_mut() {
        table.scalar = scalar;
        table.rowless = Some("a function");
    }
    binder.note(|notes| notes.add_function_names(pos, &source.scope));
    Ok(source)
}

fn function_rel(
    binder: &mut Binder<'_>,
    calls: &[(Ast, Vec<ColumnDefItem>)],
    ordinality: bool,
    definitions: &[ColumnDefItem],
    pos: Pos,
) -> Result<(Rel, bool)> {
    if let [(Ast { kind: ExprKind::Call(call), .. }, own)] = calls
        && let Some(json) = call.json.as_deref()
        && matches!(json.kind, JsonKind::Table(_))
    {
        if ordinality || !own.is_empty() || !definitions.is_empty() {
            return Err(misplaced_json_table(binder, pos));
        }
        return Ok((json_table(binder, call, json, pos)?, false));
    }
    let mut functions = Vec::new();
    let mut outputs = Vec::new();
    let mut names_alone = false;
    for (ast, own) in calls {
        let own = if own.is_empty() { definitions } else { own };
        for ast in split_unnest(ast) {
            let ((call, mut columns, scalar), collation) =
                collated(binder, |b| table_function(b, &ast, own))?;
            if let [Output { field, parts }] = columns.as_mut_slice() {
                field.collation = collation.of_result(&field.ty);
                for (at, part) in parts.iter_mut().flatten().enumerate() {
                    part.collation =
                        field_collation(binder, &field.collation, at).of_result(&part.ty);
                }
            }
            functions.push(call);
            outputs.extend(columns);
            names_alone = scalar;
        }
    }
    names_alone &= functions.len() == 1;
    if ordinality {
        let field = Field::new("ordinality", ColumnType::plain(SqlType::Int8));
        outputs.push(Output { field, parts: None });
    }
    binder.note(|notes| {
        let width = |own: &Output| own.parts.as_ref().map_or(1, Vec::len);
        notes.add_function_results(pos, outputs.iter().map(|own| (&own.field.ty.ty, width(own))));
    });
    if let ([TableFunctionCall { source: TableFunctionSource::Set(call), .. }], false) =
        (&functions[..], ordinality)
    {
        let shown = |own: &Output| own.parts.clone().unwrap_or_else(|| vec![own.field.clone()]);
        if let Some(rel) =
            inline_set(binder, call, &Vec::from_iter(outputs.iter().flat_map(shown)))?
        {
            return Ok((rel, names_alone));
        }
    }
    let fields = outputs.iter().map(|output| output.field.clone()).collect();
    let makers =
        functions.iter().flat_map(|call| std::iter::repeat_n(function_of(call), call.width));
    let outputs = outputs.into_iter().zip(makers.chain([None])).collect();
    let rel = Rel::new(RelNode::TableFunction { functions, ordinality }, fields);
    let rel = with_argument_subqueries(binder, rel)?;
    Ok((expand_rows(binder, rel, outputs)?, names_alone))
}

/// One function, its columns, and whether its result is one unnamed scalar.
fn table_function(
    binder: &mut Binder<'_>,
    ast: &Ast,
    definitions: &[ColumnDefItem],
) -> Result<(TableFunctionCall, Vec<Output>, bool)> {
    let name = call::column_name(ast);
    let ExprKind::Call(call) = &ast.kind else {
        let expr = typed_expr(binder, ast)?;
        return Ok(scalar_source(expr, name));
    };
    if let Some(json) = json_form(binder, call)? {
        // Its stored form would be read as a subquery in FROM.
        if matches!(json.kind, JsonKind::ArrayOfQuery) {
            return Err(SqlError::unsupported("JSON_ARRAY of a query as an item of FROM"));
        }
        let expr = typed_expr(binder, ast)?;
        return match definitions {
            [] => Ok(scalar_source(expr, name)),
            _ => record_source(binder, expr, name, definitions, ast.pos),
        };
    }
    let at = binder.at(ast.pos);
    let function = call.name.name().to_string();
    let (bound, output_name) = match call::resolve_call(binder, call, &function, ast.pos)? {
        Bound::Resolved(call, name) => (call, name),
        Bound::Expr(expr) => (ResolvedCall::Scalar(expr), None),
    };
    let name = output_name.clone().unwrap_or(name);
    if let ResolvedCall::Scalar(Expr::Call { func, .. })
    | ResolvedCall::Set(expr::SetCall { bound: func, .. }) = &bound
        && let Some(problem) = func.routine.as_ref().and_then(|own| list_problem(own, definitions))
    {
        return Err(binder.error(
            sqlstate::SYNTAX_ERROR,
            format!("a column definition list is {problem}"),
            ast.pos,
        ));
    }
    let set = match bound {
        ResolvedCall::Scalar(expr) => {
            let expr = binder.resolver.default_unknown(expr)?;
            if definitions.is_empty() {
                return Ok(scalar_source(expr, name));
            }
            return record_source(binder, expr, name, definitions, ast.pos);
        }
        ResolvedCall::Set(set) => set,
        ResolvedCall::Aggregate(_) => {
            return Err(refuse(
                binder,
                "aggregate functions",
                sqlstate::GROUPING_ERROR,
                Clause::From,
                ast.pos,
            ));
        }
        ResolvedCall::Window(_) => {
            return Err(refuse(
                binder,
                "window functions",
                sqlstate::WINDOWING_ERROR,
                Clause::From,
                ast.pos,
            ));
        }
    };
    let set = if set.needs_column_list() {
        if definitions.is_empty() {
            let message = "a column definition list is required for functions returning \"record\"";
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message).at(at));
        }
        if function == "unnest" {
            return Err(SqlError::unsupported("a column definition list for unnest").at(at));
        }
        set.with_columns(defined_columns(binder, definitions)?)
    } else {
        set
    };
    let is_one_value = set.bound.columns.len() == 1 && set.bound.ty.ty != SqlType::Record;
    let output = |(name, ty): &(Arc<str>, ColumnType)| Output {
        field: Field::new(output_name.as_deref().unwrap_or(name), ty.clone()),
        parts: fields_of(&ty.ty).filter(|_| is_one_value),
    };
    let columns: Vec<Output> = set.bound.columns.iter().map(output).collect();
    let scalar = matches!(columns[..], [Output { parts: None, .. }]) && definitions.is_empty();
    let width = columns.len();
    let ty = call::set_type(&set);
    let source = TableFunctionSource::Set(SetCall { function: set.bound, args: set.args, ty });
    Ok((TableFunctionCall { source, width }, columns, scalar))
}

/// A scalar function with a column definition list, which tells `json_populate_record` its fields.
fn record_source(
    binder: &Binder<'_>,
    mut expr: Expr,
    name: String,
    definitions: &[ColumnDefItem],
    pos: Pos,
) -> Result<(TableFunctionCall, Vec<Output>, bool)> {
    if *expr.sql_type() != SqlType::Record {
        let message = "a column definition list is only allowed for functions returning \"record\"";
        return Err(binder.error(sqlstate::SYNTAX_ERROR, message, pos));
    }
    let columns = defined_columns(binder, definitions)?;
    let parts = columns.iter().map(|(name, ty)| Field::new(&**name, ty.clone())).collect();
    match &mut expr {
        Expr::Call { func, .. }
            if func.routine.is_some() || func.def.name.ends_with("_populate_record") =>
        {
            Arc::make_mut(func).set_columns(columns)
        }
        _ => {
            return Err(SqlError::unsupported("a column definition list for this function")
                .at(binder.at(pos)));
        }
    }
    let output = Output { field: Field::new(name, expr.ty().clone()), parts: Some(parts) };
    Ok((
        TableFunctionCall { source: TableFunctionSource::Scalar(expr), width: 1 },
        vec![output],
        false,
    ))
}

fn defined_columns(
    binder: &Binder<'_>,
    definitions: &[ColumnDefItem],
) -> Result<Vec<(Arc<str>, ColumnType)>> {
    definitions
        .iter()
        .map(|d| Ok((Arc::from(d.name.name.as_str()), bind_type(binder, &d.ty)?)))
        .collect()
}

/// Replaces each column that is a row by its fields. `outputs` has each column with the function that yields it.
fn expand_rows(
    binder: &mut Binder<'_>,
    input: Rel,
    outputs: Vec<(Output, Option<Arc<BoundFunction>>)>,
) -> Result<Rel> {
    let (mut exprs, mut fields) = (Vec::new(), Vec::new());
    for (at, (Output { field, parts }, function)) in outputs.into_iter().enumerate() {
        let mut checked = |value| match &function {
            Some(function) => check_row_from_json(binder, value, function),
            None => Ok(value),
        };
        let column = checked(Expr::column(at, field.ty.clone()))?;
        let Some(parts) = parts else {
            exprs.push(column);
            fields.push(field);
            continue;
        };
        for (index, part) in parts.into_iter().enumerate() {
            exprs.push(checked(Expr::Field {
                record: Box::new(column.clone()),
                index,
                ty: part.ty.clone(),
            })?);
            fields.push(part);
        }
    }
    if exprs.len() == input.width() && exprs.iter().all(|expr| matches!(expr, Expr::Column { .. }))
    {
        return Ok(input);
    }
    Ok(Rel::new(RelNode::Project { input: Box::new(input), exprs }, fields))
}

/// Adds the checks of domains to a value that `function` yields, if it is one that fills rows from JSON or hstore.
pub(crate) fn check_row_from_json(
    binder: &mut Binder<'_>,
    value: Expr,
    function: &BoundFunction,
) -> Result<Expr> {
    let name = function.def.name;
    let reads_json = name.starts_with("json") && name.trim_end_matches("set").ends_with("_record");
    if !reads_json && !matches!(name, "populate_record" | "#=") {
        return Ok(value);
    }
    // The result of `json_populate_record` is of its first argument's domain.
    let base = function
        .arg_types
        .first()
        .filter(|base| base.ty == function.ty.ty && base.ty == value.ty().ty);
    let ty = base.unwrap_or(value.ty()).clone();
    as_domain(binder, value, &ty)
}

/// Subqueries among a function's arguments: computed first, then read as outer columns.
pub(crate) fn with_argument_subqueries(binder: &mut Binder<'_>, mut rel: Rel) -> Result<Rel> {
    if binder.level().subqueries.is_empty() {
        return Ok(rel);
    }
    rel.shift_outer(1);
    let mut left = one_row();
    {
        let mut exprs = rel.exprs_mut();
        left = place_subqueries(binder, left, &mut exprs, &|e| Some(e.clone()))?;
    }
    for expr in rel.exprs_mut() {
        expr.transform(&mut |part| {
            if let Expr::Column { index, ty } = part {
                *part = Expr::OuterColumn { depth: 0, index: *index, ty: ty.clone() };
            }
        });
    }
    let fields = rel.fields.clone();
    let start = left.width();
    let exprs =
        fields.iter().enumerate().map(|(i, f)| Expr::column(start + i, f.ty.clone())).collect();
    let input = Box::new(lateral_apply(ApplyKind::Lateral, left, rel));
    Ok(Rel::new(RelNode::Project { input, exprs }, fields))
}

fn scalar_source(expr: Expr, name: String) -> (TableFunctionCall, Vec<Output>, bool) {
    let parts = match &expr {
        Expr::Call { func, .. } if func.routine.is_some() && func.ty.ty == SqlType::Record => {
            Some(func.columns.iter().map(|(name, ty)| Field::new(&**name, ty.clone())).collect())
        }
        _ => fields_of(expr.sql_type()),
    };
    let output = Output { field: Field::new(name, expr.ty().clone()), parts };
    let is_scalar = output.parts.is_none();
    (
        TableFunctionCall { source: TableFunctionSource::Scalar(expr), width: 1 },
        vec![output],
        is_scalar,
    )
}

/// What is wrong with the column definition list of a routine, or with its absence.
fn list_problem(
    routine: &expr::BoundRoutine,
    definitions: &[ColumnDefItem],
) -> Option<&'static str> {
    let ty = &routine.result.ty;
    match (*ty == SqlType::Record && routine.columns.is_empty(), definitions.is_empty()) {
        (true, true) => Some("required for functions returning \"record\""),
        (true, false) | (false, true) => None,
        _ if *ty == SqlType::Record => Some("redundant for a function with OUT parameters"),
        _ if ty.composite().is_some() => {
            Some("redundant for a function returning a named composite type")
        }
        _ => Some("only allowed for functions returning \"record\""),
    }
}

fn fields_of(ty: &SqlType) -> Option<Vec<Field>> {
    let composite = ty.composite()?;
    let fields = composite.names.iter().zip(&composite.fields);
    Some(fields.map(|(name, ty)| Field::new(&**name, ty.clone())).collect())
}

fn function_of(call: &TableFunctionCall) -> Option<Arc<BoundFunction>> {
    match &call.source {
        TableFunctionSource::Set(SetCall { function, .. })
        | TableFunctionSource::Scalar(Expr::Call { func: function, .. }) => Some(function.clone()),
        _ => None,
    }
}

/// `unnest(a, b)` in FROM is `ROWS FROM (unnest(a), unnest(b))`.
fn split_unnest(ast: &Ast) -> Vec<Ast> {
    let ExprKind::Call(call) = &ast.kind else { return vec![ast.clone()] };
    if call.name.name() != "unnest" || call.args.len() < 2 {
        return vec![ast.clone()];
    }
    let alone = |arg: &syntax::ast::Arg| {
        let call = Call { args: vec![arg.clone()], ..(**call).clone() };
        Ast { kind: ExprKind::Call(Box::new(call)), pos: ast.pos }
    };
    call.args.iter().map(alone).collect()
}
