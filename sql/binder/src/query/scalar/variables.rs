//! Names in the statements of a routine that stand for its arguments and variables.

use super::bind_expr;
use super::collation::field_collation;
use super::column::{bind_column, no_table, table_fields};
use super::defined_casts::with_assignment_cast;
use super::domains::as_domain;
use super::routine_call::computed_column;
use crate::context::BindContext;
use crate::facts::BindFacts;
use crate::noting::note_star;
use crate::state::{Binder, CteBinding};
use crate::types::bind_type;
use catalog::routine::RoutineDescriptor;
use datum::{ColumnType, SqlType};
use expr::{BoundCast, CoercionContext, EvalContext, Expr, ParamTypes, Position, Resolver};
use plan::{Collation, Field};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use syntax::ast::{Expr as Ast, ExprKind, Ident, Pos, Stmt};
use syntax::{Result, RoutineScope, VariableConflict, VariableName, VariableType, Variables};

/// The type that `text` names in a cast.
///
/// # Errors
/// 42601, 42704.
pub fn column_type(text: &str, context: &BindContext<'_>) -> Result<ColumnType> {
    let name = syntax::parse_type_name(text)
        .ok_or_else(|| SqlError::syntax(format!("invalid type name \"{text}\"")))?;
    standalone(context, |binder| bind_type(binder, &name))
}

/// Converts column zero by an assignment cast, or else through text, as PL/pgSQL does. Also returns whether the
/// constraints of a domain in it call a routine.
///
/// # Errors
/// 42846 if a type has no text form.
pub fn conversion(
    from: &ColumnType,
    to: &ColumnType,
    context: &BindContext<'_>,
) -> Result<(Expr, bool)> {
    standalone(context, |binder| {
        let mut value = with_assignment_cast(binder, Expr::column(0, from.clone()), to, None)?;
        let resolver = &binder.resolver;
        if !resolver.can_coerce(value.sql_type(), &to.ty, CoercionContext::Assignment) {
            // The cast from boolean to text does not print what the output function prints.
            let text = resolver.resolve_scalar("concat", vec![value.clone()], None)?;
            let nulls = resolver.resolve_scalar("num_nulls", vec![value], None)?;
            let is_there = resolver.resolve_operator("=", Some(nulls), Expr::int4(0), None)?;
            let parsed = resolver.coerce(text, &to.ty.clone().into(), CoercionContext::Explicit)?;
            value = resolver.case(None, vec![(is_there, parsed)], None, None)?;
        }
        let value = resolver.coerce(value, to, CoercionContext::Assignment)?;
        Ok((as_domain(binder, value, to)?, binder.found.calls_routines))
    })
}

/// A binder outside any statement.
pub(crate) fn standalone<T>(
    context: &BindContext<'_>,
    bind: impl FnOnce(&mut Binder<'_>) -> Result<T>,
) -> Result<T> {
    let facts = BindFacts { context, is_stored_text: AtomicBool::default() };
    let (eval, params) = (EvalContext::new(context.types, &facts), ParamTypes::default());
    let mut binder = Binder::new(&facts, "", Resolver::new(&eval, &params));
    binder.text = None;
    bind(&mut binder)
}

pub(crate) fn enter_routine(binder: &mut Binder<'_>, scope: &RoutineScope, stmt: &Stmt) {
    if let Some(path) = &scope.search_path {
        binder.search_path.clone_from(path);
    }
    // Other statements store their expressions, or have none.
    if !matches!(
        stmt,
        Stmt::Query(_)
            | Stmt::Insert(_)
            | Stmt::Update(_)
            | Stmt::Delete(_)
            | Stmt::Merge(_)
            | Stmt::Call(_)
            | Stmt::CreateTableAs(_)
            | Stmt::Explain { .. }
            | Stmt::DeclareCursor { .. }
    ) {
        binder.variables = Some(Arc::default());
        return;
    }
    for (position, (name, relation)) in scope.variables.tables.iter().enumerate() {
        let columns = binder.context.catalog.table(*relation).map(|table| &table.columns);
        let catalog = binder.context.catalog;
        let fields = columns.into_iter().flatten().map(|own| {
            let mut field = Field::new(&own.name, own.ty.clone());
            if catalog.column_equality(own).is_some() {
                field.collation = Collation::of_column(&own.ty, own.collation);
            }
            field
        });
        let id = plan::CteId::of_transition_table(position);
        binder.ctes.push(CteBinding::new(name.clone(), id, Some(fields.collect())));
    }
    binder.variables = Some(scope.variables.clone());
}

/// Binds a body in the SQL standard's form, whose parameters are not polymorphic.
pub(crate) fn with_parameters<'a, T>(
    binder: &mut Binder<'a>,
    routine: &RoutineDescriptor,
    bind: impl FnOnce(&mut Binder<'a>) -> Result<T>,
) -> Result<T> {
    let types = routine.parameters.iter().filter_map(|own| own.ty.concrete().cloned());
    with_variables(binder, routine_variables(routine, &Vec::from_iter(types)), bind)
}

/// Binds a body within another statement, whose parameters are not the body's.
pub(super) fn with_variables<'a, T>(
    binder: &mut Binder<'a>,
    variables: Variables,
    bind: impl FnOnce(&mut Binder<'a>) -> Result<T>,
) -> Result<T> {
    let around = binder.variables.replace(Arc::new(variables));
    let (read, free_param) =
        (std::mem::take(&mut binder.found.variables_read), binder.free_param.take());
    let bound = bind(binder);
    (binder.variables, binder.found.variables_read, binder.free_param) = (around, read, free_param);
    bound
}

/// `$number`.
pub(super) fn bind_parameter(binder: &mut Binder<'_>, number: usize, pos: Pos) -> Result<Expr> {
    match binder.variables.clone() {
        None => Ok(binder.resolver.params.reference(number, binder.at(pos))?),
        Some(all) if (1..=all.numbered).contains(&number) => {
            let value = read_variable(binder, &all, number - 1, pos)?;
            Ok(with_current_fields(binder, value))
        }
        Some(_) => Err(binder.error(
            sqlstate::UNDEFINED_PARAMETER,
            format!("there is no parameter ${number}"),
            pos,
        )),
    }
}

pub(super) fn column_or_variable(
    binder: &mut Binder<'_>,
    parts: &[Ident],
    pos: Pos,
) -> Result<Expr> {
    let Some(variable) = bind_variable(binder, parts).transpose() else {
        return bind_column(binder, parts).or_else(|error| match error.sqlstate.as_str() {
            sqlstate::UNDEFINED_COLUMN if matches!(parts, [only] if only.name == "system_user") => {
                system_user(binder, pos)
            }
            sqlstate::UNDEFINED_COLUMN => computed_column(binder, parts, pos).ok_or(error),
            _ => Err(error),
        });
    };
    let conflict = binder.variables.as_ref().map(|all| all.conflict).unwrap_or_default();
    if conflict == VariableConflict::UseVariable && variable.is_ok() {
        return variable;
    }
    match bind_column(binder, parts) {
        Err(error)
            if matches!(
                error.sqlstate.as_str(),
                sqlstate::UNDEFINED_COLUMN | sqlstate::UNDEFINED_TABLE
            ) =>
        {
            variable
        }
        Ok(_) if conflict == VariableConflict::Error && variable.is_ok() => {
            let name = Vec::from_iter(parts.iter().map(|part| part.name.as_str())).join(".");
            Err(binder
                .error(
                    sqlstate::AMBIGUOUS_COLUMN,
                    format!("column reference \"{name}\" is ambiguous"),
                    pos,
                )
                .with_detail("It could refer to either a PL/pgSQL variable or a table column."))
        }
        column => column,
    }
}

/// `name`, `label.name`, or a field of either.
pub(super) fn bind_variable(binder: &mut Binder<'_>, parts: &[Ident]) -> Result<Option<Expr>> {
    let Some(all) = binder.variables.clone() else { return Ok(None) };
    let named = |own: &VariableName| {
        let ty = &all.types[own.variable].ty.ty;
        let is_row = *ty == SqlType::Record || ty.composite().is_some();
        let is_labelled =
            parts.first().is_some_and(|first| own.label.as_deref() == Some(&first.name));
        (0..=usize::from(is_labelled)).find_map(|skipped| match &parts[skipped..] {
            [name] if name.name == *own.name => Some((own.variable, name, None)),
            [name, field] if name.name == *own.name && is_row => {
                Some((own.variable, name, Some(field)))
            }
            _ => None,
        })
    };
    let Some((variable, name, field)) = all.names.iter().rev().find_map(named) else {
        return Ok(None);
    };
    binder.note(|notes| notes.add_variable(parts[0].pos, variable, &all.types[variable].ty, field));
    let value = read_variable(binder, &all, variable, name.pos)?;
    let Some(field) = field else {
        binder.add_collation(nondeterministic_fields(binder, &all.types[variable]));
        return Ok(Some(with_current_fields(binder, value)));
    };
    if *value.sql_type() == SqlType::Record && value.shape().is_none() {
        return Err(not_assigned(name));
    }
    // As in PostgreSQL, `r.name` reads the fields that the row had when it was assigned.
    let assigned = value.sql_type().composite();
    let is_added = assigned.is_some_and(|row| row.names.iter().all(|own| **own != *field.name));
    let value = if is_added { with_current_fields(binder, value) } else { value };
    let Ok(mut value) = binder.resolver.field(value, &field.name, None) else {
        let system = format!("{}.{}", name.name, field.name);
        if let Some(own) = all.names.iter().find(|own| *own.name == *system) {
            return read_variable(binder, &all, own.variable, name.pos).map(Some);
        }
        let message = format!("record \"{}\" has no field \"{}\"", name.name, field.name);
        return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
    };
    if let Expr::Field { record, index, .. } = &mut value {
        let of_row = Collation::of_column(record.ty(), None);
        binder.add_collation(match all.types[variable].collations.get(*index) {
            Some(Some(oid)) if binder.context.catalog.nondeterministic_collator(*oid).is_some() => {
                Collation::Implicit(*oid)
            }
            _ => field_collation(binder, &of_row, *index),
        });
        // The call that carries the record's shape has served its purpose.
        if !is_added {
            **record = Expr::param(variable, all.types[variable].ty.clone(), None);
        }
    }
    Ok(Some(with_current_fields(binder, value)))
}

/// The nondeterministic collations among the fields of a variable that holds a row.
fn nondeterministic_fields(binder: &Binder<'_>, row: &VariableType) -> Collation {
    let catalog = binder.context.catalog;
    let of_row = Collation::of_column(&row.ty, None);
    let oids: Vec<_> = match row.ty.ty.composite() {
        Some(own) => {
            (0..own.fields.len()).map(|at| field_collation(binder, &of_row, at).oid()).collect()
        }
        None if row.ty.ty == SqlType::Record => row.collations.clone(),
        None => Vec::new(),
    };
    let kept = |oid: Option<catalog::Oid>| match oid {
        Some(oid) if catalog.nondeterministic_collator(oid).is_some() => Collation::Implicit(oid),
        _ => Collation::Default,
    };
    Collation::record(oids.into_iter().map(kept).collect())
}

/// Converts the rows in `value` if their type has been altered since they were assigned. The
/// variable itself stays as it is, because a rollback can bring a dropped column back.
fn with_current_fields(binder: &Binder<'_>, value: Expr) -> Expr {
    let current = binder.context.catalog.current_type(value.sql_type());
    if !current.is_altered_from(value.sql_type()) {
        return value;
    }
    let cast = Arc::new(BoundCast::redefinition(value.ty(), current));
    let position = Position(value.position());
    Expr::Cast { cast, arg: Box::new(value), position }
}

fn read_variable(
    binder: &mut Binder<'_>,
    all: &Variables,
    variable: usize,
    pos: Pos,
) -> Result<Expr> {
    binder.found.variables_read.insert(variable);
    let declared = &all.types[variable];
    if declared.ty.ty.is_collatable() {
        let own = declared.collations.first().copied().flatten();
        let own =
            own.filter(|oid| binder.context.catalog.nondeterministic_collator(*oid).is_some());
        binder.add_collation(Collation::of_column(&declared.ty, all.collation.or(own)));
    }
    let value = Expr::param(variable, declared.ty.clone(), binder.at(pos));
    Ok(match &declared.fields {
        Some(shape) if declared.ty.ty == SqlType::Record => {
            binder.resolver.with_shape(value, shape.clone())?
        }
        _ => value,
    })
}

/// The names and values of `variable.*`.
pub(crate) fn variable_fields(
    binder: &mut Binder<'_>,
    parts: &[Ident],
) -> Result<Option<Vec<(String, Expr)>>> {
    let (Some(row), Some(name)) = (bind_variable(binder, parts)?, parts.last()) else {
        return Ok(None);
    };
    match fields_of_row(binder, &row)? {
        None if *row.sql_type() == SqlType::Record => Err(not_assigned(name)),
        fields => Ok(fields),
    }
}

/// The values of `x.*` or `(x).*` in a list; `None` for any other expression.
pub(crate) fn expand_star(binder: &mut Binder<'_>, ast: &Ast) -> Result<Option<Vec<Expr>>> {
    let fields = match &ast.kind {
        ExprKind::Star(parts) => match table_fields(binder, parts) {
            Some((fields, level, table)) => {
                note_star(binder, ast.pos, level, &table.columns);
                return Ok(Some(fields));
            }
            None => Some(variable_fields(binder, parts)?.ok_or_else(|| no_table(binder, parts))?),
        },
        ExprKind::FieldStar(row) => {
            let row = bind_expr(binder, row)?;
            fields_of_row(binder, &row)?
        }
        _ => None,
    };
    Ok(fields.map(|fields| fields.into_iter().map(|(_, value)| value).collect()))
}

fn fields_of_row(binder: &Binder<'_>, row: &Expr) -> Result<Option<Vec<(String, Expr)>>> {
    let fields: Vec<(String, ColumnType)> = match (row.sql_type().composite(), row.shape()) {
        (Some(own), _) => {
            own.names.iter().map(ToString::to_string).zip(own.fields.clone()).collect()
        }
        (None, Some(own)) => own
            .types
            .iter()
            .enumerate()
            .map(|(at, ty)| (own.name(at).into(), ty.clone().into()))
            .collect(),
        (None, None) => return Ok(None),
    };
    let field = |(index, (name, ty))| {
        Ok((name, Expr::Field { record: Box::new(binder.resolver.repeat(row)?), index, ty }))
    };
    fields.into_iter().enumerate().map(field).collect::<Result<_>>().map(Some)
}

fn not_assigned(record: &Ident) -> SqlError {
    SqlError::new(
        sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
        format!("record \"{}\" is not assigned yet", record.name),
    )
    .with_detail("The tuple structure of a not-yet-assigned record is indeterminate.")
}

/// The input parameters of a function in language SQL. `types` has those of all its parameters.
pub fn routine_variables(routine: &RoutineDescriptor, types: &[ColumnType]) -> Variables {
    let mut all = Variables { conflict: VariableConflict::UseColumn, ..Variables::default() };
    all.is_standard_body = routine.standard_body.is_some();
    let label = Some(Arc::from(routine.name.as_str()));
    for (parameter, ty) in
        routine.parameters.iter().zip(types).filter(|(own, _)| own.mode.is_input())
    {
        let (label, variable) = (label.clone(), all.numbered);
        all.names.extend(parameter.name.as_deref().map(|name| VariableName {
            label,
            name: name.into(),
            variable,
        }));
        all.types.push(ty.clone().into());
        all.numbered += 1;
    }
    all
}

/// SYSTEM_USER, where no column or variable has that name.
fn system_user(binder: &Binder<'_>, pos: Pos) -> Result<Expr> {
    // A column that is added later would take over the name in stored text.
    if binder.notes.borrow().is_some() {
        return Err(SqlError::unsupported("SYSTEM_USER in a stored definition")
            .with_hint("Write pg_catalog.system_user() instead."));
    }
    binder.resolver.resolve_scalar("system_user", Vec::new(), binder.at(pos))
}
