//! Names in the statements of a routine that stand for its arguments and variables.

use super::Binder;
use super::cte::CteBinding;
use super::facts::BindFacts;
use crate::context::BindContext;
use catalog::routine::RoutineDescriptor;
use datum::{ColumnType, SqlType};
use expr::{BoundCast, CoercionContext, EvalContext, Expr, ParamTypes, Position, Resolver};
use plan::{Collation, Field};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use syntax::ast::{Expr as Ast, ExprKind, Ident, Pos, Stmt};
use syntax::{
    PlanError, Result, RoutineScope, VariableConflict, VariableName, VariableType, Variables,
};

/// The type that `text` names in a cast.
///
/// # Errors
/// 42601, 42704.
pub fn column_type(text: &str, context: &BindContext<'_>) -> Result<ColumnType> {
    let name = syntax::parse_type_name(text)
        .ok_or_else(|| PlanError::syntax(format!("invalid type name \"{text}\"")))?;
    standalone(context, |binder| binder.ty(&name))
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
        let mut value = binder.with_assignment_cast(Expr::column(0, from.clone()), to, None)?;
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
        Ok((binder.as_domain(value, to)?, binder.calls_routines))
    })
}

/// A binder outside any statement.
pub(super) fn standalone<T>(
    context: &BindContext<'_>,
    bind: impl FnOnce(&mut Binder<'_>) -> Result<T>,
) -> Result<T> {
    let facts = BindFacts { context, is_stored_text: AtomicBool::default() };
    let (eval, params) = (EvalContext::new(context.types, &facts), ParamTypes::default());
    let mut binder = Binder::new(&facts, "", Resolver::new(&eval, &params));
    binder.text = None;
    bind(&mut binder)
}

impl Binder<'_> {
    pub(super) fn enter_routine(&mut self, scope: &RoutineScope, stmt: &Stmt) {
        if let Some(path) = &scope.search_path {
            self.search_path.clone_from(path);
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
            self.variables = Some(Arc::default());
            return;
        }
        for (position, (name, relation)) in scope.variables.tables.iter().enumerate() {
            let columns = self.context.catalog.table(*relation).map(|table| &table.columns);
            let catalog = self.context.catalog;
            let fields = columns.into_iter().flatten().map(|own| {
                let mut field = Field::new(&own.name, own.ty.clone());
                if catalog.column_equality(own).is_some() {
                    field.collation = Collation::of_column(&own.ty, own.collation);
                }
                field
            });
            self.ctes.push(CteBinding {
                unexpanded: 0,
                name: name.clone(),
                id: plan::CteId::of_transition_table(position),
                fields: Some(fields.collect()),
                references: 0,
                defined: true,
            });
        }
        self.variables = Some(scope.variables.clone());
    }

    /// Binds a body in the SQL standard's form, whose parameters are not polymorphic.
    pub(crate) fn with_parameters<T>(
        &mut self,
        routine: &RoutineDescriptor,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let types = routine.parameters.iter().filter_map(|own| own.ty.concrete().cloned());
        self.with_variables(routine_variables(routine, &Vec::from_iter(types)), bind)
    }

    /// Binds a body within another statement, whose parameters are not the body's.
    pub(super) fn with_variables<T>(
        &mut self,
        variables: Variables,
        bind: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let around = self.variables.replace(Arc::new(variables));
        let (read, free_param) = (std::mem::take(&mut self.variables_read), self.free_param.take());
        let bound = bind(self);
        (self.variables, self.variables_read, self.free_param) = (around, read, free_param);
        bound
    }

    /// `$number`.
    pub(super) fn parameter(&mut self, number: usize, pos: Pos) -> Result<Expr> {
        match self.variables.clone() {
            None => Ok(self.resolver.params.reference(number, self.at(pos))?),
            Some(all) if (1..=all.numbered).contains(&number) => {
                let value = self.read_variable(&all, number - 1, pos)?;
                Ok(self.with_current_fields(value))
            }
            Some(_) => Err(self.error("42P02", format!("there is no parameter ${number}"), pos)),
        }
    }

    pub(super) fn column_or_variable(&mut self, parts: &[Ident], pos: Pos) -> Result<Expr> {
        let Some(variable) = self.variable(parts).transpose() else {
            return self.column(parts).or_else(|error| match error.sqlstate {
                "42703" if matches!(parts, [only] if only.name == "system_user") => {
                    self.system_user(pos)
                }
                "42703" => self.computed_column(parts, pos).ok_or(error),
                _ => Err(error),
            });
        };
        let conflict = self.variables.as_ref().map(|all| all.conflict).unwrap_or_default();
        if conflict == VariableConflict::UseVariable && variable.is_ok() {
            return variable;
        }
        match self.column(parts) {
            Err(error) if matches!(error.sqlstate, "42703" | "42P01") => variable,
            Ok(_) if conflict == VariableConflict::Error && variable.is_ok() => {
                let name = Vec::from_iter(parts.iter().map(|part| part.name.as_str())).join(".");
                Err(self
                    .error("42702", format!("column reference \"{name}\" is ambiguous"), pos)
                    .detail("It could refer to either a PL/pgSQL variable or a table column."))
            }
            column => column,
        }
    }

    /// `name`, `label.name`, or a field of either.
    pub(super) fn variable(&mut self, parts: &[Ident]) -> Result<Option<Expr>> {
        let Some(all) = self.variables.clone() else { return Ok(None) };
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
        self.note(|notes| {
            notes.add_variable(parts[0].pos, variable, &all.types[variable].ty, field)
        });
        let value = self.read_variable(&all, variable, name.pos)?;
        let Some(field) = field else {
            self.add_collation(self.nondeterministic_fields(&all.types[variable]));
            return Ok(Some(self.with_current_fields(value)));
        };
        if *value.sql_type() == SqlType::Record && value.shape().is_none() {
            return Err(not_assigned(name));
        }
        // As in PostgreSQL, `r.name` reads the fields that the row had when it was assigned.
        let assigned = value.sql_type().composite();
        let is_added = assigned.is_some_and(|row| row.names.iter().all(|own| **own != *field.name));
        let value = if is_added { self.with_current_fields(value) } else { value };
        let Ok(mut value) = self.resolver.field(value, &field.name, None) else {
            let message = format!("record \"{}\" has no field \"{}\"", name.name, field.name);
            return Err(PlanError::new("42703", message));
        };
        if let Expr::Field { record, index, .. } = &mut value {
            let of_row = Collation::of_column(record.ty(), None);
            self.add_collation(match all.types[variable].collations.get(*index) {
                Some(Some(oid))
                    if self.context.catalog.nondeterministic_collator(*oid).is_some() =>
                {
                    Collation::Implicit(*oid)
                }
                _ => self.field_collation(&of_row, *index),
            });
            // The call that carries the record's shape has served its purpose.
            if !is_added {
                **record = Expr::param(variable, all.types[variable].ty.clone(), None);
            }
        }
        Ok(Some(self.with_current_fields(value)))
    }

    /// The nondeterministic collations among the fields of a variable that holds a row.
    fn nondeterministic_fields(&self, row: &VariableType) -> Collation {
        let catalog = self.context.catalog;
        let of_row = Collation::of_column(&row.ty, None);
        let oids: Vec<_> = match row.ty.ty.composite() {
            Some(own) => {
                (0..own.fields.len()).map(|at| self.field_collation(&of_row, at).oid()).collect()
            }
            None if row.ty.ty == SqlType::Record => row.collations.clone(),
            None => Vec::new(),
        };
        let kept = |oid: Option<catalog::Oid>| match oid {
            Some(oid) if catalog.nondeterministic_collator(oid).is_some() => {
                Collation::Implicit(oid)
            }
            _ => Collation::Default,
        };
        Collation::record(oids.into_iter().map(kept).collect())
    }

    /// Converts the rows in `value` if their type has been altered since they were assigned. The
    /// variable itself stays as it is, because a rollback can bring a dropped column back.
    fn with_current_fields(&self, value: Expr) -> Expr {
        let current = self.context.catalog.current_type(value.sql_type());
        if !current.is_altered_from(value.sql_type()) {
            return value;
        }
        let cast = Arc::new(BoundCast::redefinition(value.ty(), current));
        let position = Position(value.position());
        Expr::Cast { cast, arg: Box::new(value), position }
    }

    fn read_variable(&mut self, all: &Variables, variable: usize, pos: Pos) -> Result<Expr> {
        self.variables_read.insert(variable);
        let declared = &all.types[variable];
        if declared.ty.ty.is_collatable() {
            let own = declared.collations.first().copied().flatten();
            let own =
                own.filter(|oid| self.context.catalog.nondeterministic_collator(*oid).is_some());
            self.add_collation(Collation::of_column(&declared.ty, all.collation.or(own)));
        }
        let value = Expr::param(variable, declared.ty.clone(), self.at(pos));
        Ok(match &declared.fields {
            Some(shape) if declared.ty.ty == SqlType::Record => {
                self.resolver.with_shape(value, shape.clone())?
            }
            _ => value,
        })
    }

    /// The names and values of `variable.*`.
    pub(crate) fn variable_fields(
        &mut self,
        parts: &[Ident],
    ) -> Result<Option<Vec<(String, Expr)>>> {
        let (Some(row), Some(name)) = (self.variable(parts)?, parts.last()) else {
            return Ok(None);
        };
        match self.fields_of_row(&row)? {
            None if *row.sql_type() == SqlType::Record => Err(not_assigned(name)),
            fields => Ok(fields),
        }
    }

    /// The values of `x.*` or `(x).*` in a list; `None` for any other expression.
    pub(crate) fn expand_star(&mut self, ast: &Ast) -> Result<Option<Vec<Expr>>> {
        let fields = match &ast.kind {
            ExprKind::Star(parts) => match self.table_fields(parts) {
                Some((fields, level, table)) => {
                    self.note_star(ast.pos, level, &table.columns);
                    return Ok(Some(fields));
                }
                None => Some(self.variable_fields(parts)?.ok_or_else(|| self.no_table(parts))?),
            },
            ExprKind::FieldStar(row) => {
                let row = self.expr(row)?;
                self.fields_of_row(&row)?
            }
            _ => None,
        };
        Ok(fields.map(|fields| fields.into_iter().map(|(_, value)| value).collect()))
    }

    fn fields_of_row(&self, row: &Expr) -> Result<Option<Vec<(String, Expr)>>> {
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
            Ok((name, Expr::Field { record: Box::new(self.resolver.repeat(row)?), index, ty }))
        };
        fields.into_iter().enumerate().map(field).collect::<Result<_>>().map(Some)
    }
}

fn not_assigned(record: &Ident) -> PlanError {
    PlanError::new("55000", format!("record \"{}\" is not assigned yet", record.name))
        .detail("The tuple structure of a not-yet-assigned record is indeterminate.")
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
