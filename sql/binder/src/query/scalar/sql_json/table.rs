//! JSON_TABLE: a table function that yields the items of the row paths, under a projection that computes each column
//! from its item as JSON_VALUE, JSON_QUERY or JSON_EXISTS would.

use super::path::{PathSite, json_document, json_path_result, json_variables};
use super::{json_cast, json_type};
use crate::query::from::function::with_argument_subqueries;
use crate::state::Binder;
use datum::{ColumnType, SqlType};
use expr::Expr;
use expr::sql_json::{Behavior, table_function};
use plan::{Field, Rel, RelNode, SetCall, TableFunctionCall, TableFunctionSource};
use sql_error::{SqlError, sqlstate};
use std::collections::HashSet;
use syntax::Result;
use syntax::ast::{Call, JsonCall, JsonKind, JsonRows, Pos};

pub(crate) fn misplaced_json_table(binder: &Binder<'_>, pos: Pos) -> SqlError {
    binder.error(sqlstate::SYNTAX_ERROR, "JSON_TABLE must be an item of FROM by itself", pos)
}

pub(crate) fn json_table(
    binder: &mut Binder<'_>,
    call: &Call,
    json: &JsonCall,
    pos: Pos,
) -> Result<Rel> {
    let (JsonKind::Table(Some(root)), None, None, []) =
        (&json.kind, &call.filter, &call.over, call.within_group.as_slice())
    else {
        return Err(misplaced_json_table(binder, pos));
    };
    let raises_errors = match json.clauses.on_error {
        None => false,
        Some(own) if own.behavior == Behavior::EmptyArray => false,
        Some(own) if own.behavior == Behavior::Error => true,
        Some(own) => {
            return Err(binder
                .error(sqlstate::SYNTAX_ERROR, "invalid ON ERROR behavior", own.pos)
                .with_detail(
                    "Only EMPTY [ ARRAY ] or ERROR is allowed in the top-level ON ERROR clause.",
                ));
        }
    };
    let mut levels = Vec::new();
    flatten(root, &mut levels);
    syntax::limits::check_columns("JSON_TABLE", 2 * levels.len() + json.variables.len())?;
    check_json_names(binder, &levels)?;
    let document = json_document(binder, call, json)?;
    let variables = json_variables(binder, call, json)?;
    let (exprs, fields) = json_columns(binder, call, &levels, &variables)?;
    let paths = levels.iter().map(|(rows, below)| Ok((path_constant(binder, &rows.path)?, *below)));
    let set = table_function(document, paths.collect::<Result<_>>()?, variables, raises_errors);
    let columns = set.bound.columns.iter();
    let items = Vec::from_iter(columns.map(|(name, ty)| Field::new(&**name, ty.clone())));
    let ty = set.bound.ty.clone();
    let source = TableFunctionSource::Set(SetCall { function: set.bound, args: set.args, ty });
    let functions = vec![TableFunctionCall { source, width: items.len() }];
    let rel = Rel::new(RelNode::TableFunction { functions, ordinality: false }, items);
    let input = Box::new(with_argument_subqueries(binder, rel)?);
    Ok(Rel::new(RelNode::Project { input, exprs }, fields))
}

fn check_json_names(binder: &Binder<'_>, levels: &[(&JsonRows, usize)]) -> Result<()> {
    let mut names = HashSet::new();
    for (rows, _) in levels {
        for name in rows.name.iter().chain(rows.columns.iter().map(|column| &column.name)) {
            if !names.insert(name.name.as_str()) {
                let message = format!("duplicate JSON_TABLE column or path name: {}", name.name);
                return Err(binder.error(sqlstate::DUPLICATE_ALIAS, message, name.pos));
            }
        }
        if let Some(second) = rows.columns.iter().filter(|own| own.value.is_none()).nth(1) {
            let message = "only one FOR ORDINALITY column is allowed";
            return Err(binder.error(sqlstate::SYNTAX_ERROR, message, second.name.pos));
        }
    }
    Ok(())
}

/// The columns, as expressions over the rows of the table function.
fn json_columns(
    binder: &mut Binder<'_>,
    call: &Call,
    levels: &[(&JsonRows, usize)],
    variables: &[Expr],
) -> Result<(Vec<Expr>, Vec<Field>)> {
    let mut passed = variables.to_vec();
    for (value, at) in passed.iter_mut().skip(1).step_by(2).zip(2 * levels.len()..) {
        *value = Expr::column(at, value.ty().clone());
    }
    let (mut exprs, mut fields) = (Vec::new(), Vec::new());
    for (level, (rows, _)) in levels.iter().enumerate() {
        for column in &rows.columns {
            syntax::limits::check_columns("JSON_TABLE", exprs.len() + 1)?;
            let expr = match &column.value {
                None => Expr::column(2 * level + 1, ColumnType::plain(SqlType::Int4)),
                Some(value) => {
                    binder.resolver.grow(passed.len())?;
                    let ty = json_type(binder, &value.ty, value.format)?;
                    let site = PathSite {
                        function: value.function(&ty.ty),
                        document: Expr::column(2 * level, ColumnType::plain(SqlType::Jsonb)),
                        path: path_constant(binder, &value.path)?,
                        variables: passed.clone(),
                        ty,
                        clauses: value.clauses,
                        column: Some(column.name.name.as_str()),
                        pos: column.name.pos,
                    };
                    json_path_result(binder, call, site)?
                }
            };
            fields.push(Field::new(column.name.name.clone(), expr.ty().clone()));
            exprs.push(expr);
        }
    }
    Ok((exprs, fields))
}

fn path_constant(binder: &Binder<'_>, (text, pos): &(String, Pos)) -> Result<Expr> {
    json_cast(binder, Expr::unknown(text.as_str(), binder.at(*pos)), SqlType::Jsonpath)
}

/// Appends `rows` and the paths nested in it in preorder, each with the number of its descendants.
fn flatten<'r>(rows: &'r JsonRows, levels: &mut Vec<(&'r JsonRows, usize)>) {
    let at = levels.len();
    levels.push((rows, 0));
    for nested in &rows.nested {
        flatten(nested, levels);
    }
    levels[at].1 = levels.len() - at - 1;
}
