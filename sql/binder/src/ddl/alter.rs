//! ALTER TABLE and the ALTERs that rename or move objects.

use super::inheritance::parent_table;
use super::partition::{is_check_without_inherit, new_bound, no_inherit_on_partitioned};
use super::role::resolve_role;
use super::table::{
    bind_generation, column_default, identity_options, new_column, new_constraint, refuse_generated,
};
use super::view::view_options;
use super::{database_oid, expect_kind, owner_column, sequence_type};
use crate::definitions::expiration::bind_expiration;
use crate::planned::{ddl, skip};
use crate::query::scalar::collation::declared_collation;
use crate::query::scalar::defined_casts::with_assignment_cast;
use crate::query::scalar::row_expr::{NamedType, row_expr, row_of};
use crate::query::write::{stored_expr, target_table};
use crate::scope::{Clause, Scope};
use crate::state::Binder;
use crate::types::bind_type;
use catalog::{Relation, TableDescriptor};
use expr::CoercionContext;
use plan::{
    AlterDatabase, AlterRelation, AlterSchema, AlterSequence, AlterTable, DdlPlan, Planned,
};
use schema_changes::AutoIncrement;
use sql_error::SqlError;
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{
    AlterDatabaseAction, AlterObjectAction, AlterTableAction, AlterTableStmt, ConstraintClauseKind,
    Ident, ObjectName, OptionValue, SequenceOption,
};
use syntax::options::ObjectKind;

/// As in PostgreSQL, the actions of one ALTER TABLE run in this order, and only within a pass as they are written.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Pass {
    Drop,
    SetType,
    AddColumn,
    SetExpression,
    SetNotNull,
    AddKeyUsingIndex,
    AddKey,
    SetDefault,
    AddConstraint,
    Other,
}

impl Pass {
    fn of(action: &AlterTableAction, table: &TableDescriptor) -> Self {
        use {AlterTableAction as A, ConstraintClauseKind as C};
        match action {
            A::DropColumn { column, if_exists: false, .. }
            | A::DropIdentity { column, .. }
            | A::DropExpression { column, .. }
            | A::SetDefault { column, default: None }
            | A::SetNotNull { column, not_null: false }
                if table.column_named(&column.name).is_none() =>
            {
                // The statement may add the column. PostgreSQL would not find it.
                Self::AddColumn
            }
            A::DropColumn { .. }
            | A::SetDefault { default: None, .. }
            | A::SetNotNull { not_null: false, .. }
            | A::DropConstraint { .. }
            | A::DropIdentity { .. }
            | A::DropExpression { .. } => Self::Drop,
            A::SetType { .. } => Self::SetType,
            A::AddColumn { .. } => Self::AddColumn,
            A::SetExpression { .. } => Self::SetExpression,
            A::SetNotNull { .. } => Self::SetNotNull,
            A::SetDefault { .. } | A::AddIdentity { .. } => Self::SetDefault,
            A::AddConstraint(clause) => match clause.kind {
                C::UsingIndex { .. } => Self::AddKeyUsingIndex,
                C::PrimaryKey { .. }
                | C::Unique { .. }
                | C::TemporalKey { .. }
                | C::Exclusion(_) => Self::AddKey,
                C::NotNull(_) => Self::SetNotNull,
                C::Check(_) | C::ForeignKey { .. } => Self::AddConstraint,
            },
            _ => Self::Other,
        }
    }
}

pub(super) fn alter_table(binder: &mut Binder<'_>, stmt: &AlterTableStmt) -> Result<Planned> {
    let table = match binder.find_relation(&stmt.name)? {
        Some(Relation::Table(view))
            if view.materialized.is_some()
                && !stmt
                    .actions
                    .iter()
                    .all(|action| matches!(action, AlterTableAction::Owner(_))) =>
        {
            return Err(SqlError::unsupported("this ALTER TABLE of a materialized view"));
        }
        Some(Relation::Table(table)) => table.clone(),
        Some(Relation::View(view))
            if let [AlterTableAction::SetDefault { column, default }] = &stmt.actions[..] =>
        {
            let action = view_default(binder, view.oid, column, default.as_ref())?;
            return Ok(ddl(DdlPlan::AlterRelation { relation: view.oid, action }, "ALTER TABLE"));
        }
        Some(Relation::View(view)) => {
            let [AlterTableAction::Owner(role)] = stmt.actions.as_slice() else {
                if stmt.actions.iter().any(needs_table) {
                    let message = format!("\"{}\" is not a table", view.name);
                    return Err(binder.error("42809", message, stmt.name.pos()));
                }
                return Err(SqlError::unsupported("this ALTER TABLE of a view"));
            };
            let action = AlterRelation::Owner(resolve_role(binder, role)?);
            return Ok(ddl(DdlPlan::AlterRelation { relation: view.oid, action }, "ALTER TABLE"));
        }
        Some(Relation::Sequence(sequence)) => {
            let [AlterTableAction::Owner(role)] = stmt.actions.as_slice() else {
                return Err(SqlError::unsupported("this ALTER TABLE of a sequence"));
            };
            let action = AlterRelation::Owner(resolve_role(binder, role)?);
            return Ok(ddl(
                DdlPlan::AlterRelation { relation: sequence.oid, action },
                "ALTER TABLE",
            ));
        }
        Some(other) if other.schema() == catalog::SystemSchema::PgCatalog.oid() => {
            let message = format!("permission denied: \"{}\" is a system catalog", other.name());
            return Err(SqlError::new("42501", message));
        }
        Some(other) => {
            let message = format!("\"{}\" is not a table", other.name());
            return Err(binder.error("42809", message, stmt.name.pos()));
        }
        None if stmt.if_exists => {
            return Ok(skip(
                format!("relation \"{}\" does not exist, skipping", stmt.name),
                "ALTER TABLE",
            ));
        }
        None => {
            let message = format!("relation \"{}\" does not exist", stmt.name);
            return Err(SqlError::new("42P01", message));
        }
    };
    // Later actions see the columns that earlier ones add.
    let mut row = row_of(&table);
    let schema = binder.context.catalog.schema_name(table.schema).unwrap_or_default();
    let part = |name: &str| Ident { name: name.to_owned(), pos: stmt.name.pos() };
    let name = ObjectName { parts: vec![part(schema), part(&table.name)] };
    let mut actions = Vec::new();
    let mut in_order: Vec<&AlterTableAction> = stmt.actions.iter().collect();
    in_order.sort_by_key(|action| Pass::of(action, &table));
    for action in in_order {
        if let Some(action) = alter_table_action(binder, action, &table, &name, &mut row)? {
            actions.push(action);
        }
    }
    Ok(ddl(DdlPlan::AlterTable { table: table.oid, actions, only: stmt.only }, "ALTER TABLE"))
}

/// Whether PostgreSQL too refuses it for a view.
fn needs_table(action: &AlterTableAction) -> bool {
    use AlterTableAction as A;
    matches!(
        action,
        A::AddColumn { .. }
            | A::DropColumn { .. }
            | A::AddConstraint(_)
            | A::DropConstraint { .. }
            | A::SetNotNull { .. }
            | A::SetType { .. }
    )
}

fn alter_table_action(
    binder: &mut Binder<'_>,
    action: &AlterTableAction,
    table: &Arc<TableDescriptor>,
    name: &ObjectName,
    row: &mut Vec<NamedType>,
) -> Result<Option<AlterTable>> {
    use AlterTableAction as A;
    Ok(Some(match action {
        A::AddColumn { column, if_not_exists } => {
            if *if_not_exists && row.iter().any(|c| c.name == column.name.name) {
                return Ok(None);
            }
            let mut wider = row.clone();
            let placeholder = datum::ColumnType::plain(datum::SqlType::Unknown);
            wider.push(NamedType::new(&column.name.name, &placeholder, None));
            let (mut new, _) = {
                // First for its type alone: its own checks may read it.
                let bare = syntax::ast::ColumnClause { constraints: Vec::new(), ..column.clone() };
                new_column(binder, &bare, name, &wider)?
            };
            if let Some(last) = wider.last_mut() {
                *last = NamedType::new(&new.name, &new.ty, new.collation);
            }
            let constraints;
            (new, constraints) = new_column(binder, column, name, &wider)?;
            let generated = table.columns.iter().filter(|c| c.generated.is_some());
            let generated = generated.map(|c| c.name.as_str()).chain([column.name.name.as_str()]);
            refuse_generated(&new, generated)?;
            new.missing = missing_value(binder, &new)?;
            *row = wider;
            AlterTable::AddColumn { column: new, constraints, if_not_exists: *if_not_exists }
        }
        A::DropColumn { column, if_exists, cascade } => {
            if !*if_exists {
                refuse_system_column(row, column, "drop")?;
            }
            row.retain(|c| c.name != column.name);
            AlterTable::DropColumn {
                column: column.name.clone(),
                if_exists: *if_exists,
                cascade: *cascade,
            }
        }
        A::AddConstraint(clause) if is_check_without_inherit(clause) && table.is_partitioned() => {
            return Err(no_inherit_on_partitioned(&table.name));
        }
        A::AddConstraint(clause) => {
            AlterTable::AddConstraint(new_constraint(binder, clause, name, &table.name, row)?)
        }
        A::DropConstraint { name, if_exists, cascade } => AlterTable::DropConstraint {
            name: name.name.clone(),
            if_exists: *if_exists,
            cascade: *cascade,
        },
        A::ValidateConstraint(name) => AlterTable::ValidateConstraint(name.name.clone()),
        A::InheritConstraint(name, inherits) => {
            AlterTable::InheritConstraint(name.name.clone(), *inherits)
        }
        A::Of(None) => AlterTable::Of(None),
        A::Of(Some(name)) => AlterTable::Of(Some(super::types::type_of_table(binder, name)?.0)),
        A::AlterConstraint { name, deferral, enforced } => AlterTable::AlterConstraint {
            name: name.name.clone(),
            deferral: *deferral,
            enforced: *enforced,
        },
        A::RenameConstraint { from, to } => {
            AlterTable::RenameConstraint { from: from.name.clone(), to: to.name.clone() }
        }
        A::SetDefault { column, default } => {
            let ty = row_column(row, column, table)?.ty.clone();
            let default =
                default.as_ref().map(|text| column_default(binder, text, &column.name, &ty));
            let default = default.transpose()?.flatten();
            AlterTable::SetDefault { column: column.name.clone(), default }
        }
        A::SetNotNull { column, not_null } => {
            row_column(row, column, table)?;
            AlterTable::SetNotNull { column: column.name.clone(), not_null: *not_null }
        }
        A::SetType { column, ty, collation, using } => {
            row_column(row, column, table)?;
            // Over the rows as they are stored, whatever else the statement does.
            let stored = row_of(table);
            let old = row_column(&stored, column, table)?;
            let at = stored.iter().position(|c| c.name == column.name);
            if using.is_some() && table.of_type.is_some() {
                return Err(SqlError::new("42809", "cannot alter column type of typed table"));
            }
            // The values would be computed again, and USING would be lost.
            if using.is_some() && at.is_some_and(|at| table.columns[at].generated.is_some()) {
                let message = "cannot specify USING when altering type of generated column";
                return Err(SqlError::new("42611", message));
            }
            let ty = bind_type(binder, ty)?;
            let collation = declared_collation(binder, collation.as_ref(), &ty)?;
            let value = match using {
                Some(ast) => row_expr(binder, ast, &table.name, &stored, Clause::AlterType)?,
                None => expr::Expr::column(at.unwrap_or(0), old.ty.clone()),
            };
            let value = with_assignment_cast(binder, value, &ty, None)?;
            let from = value.sql_type().clone();
            if !binder.resolver.can_coerce(&from, &ty.ty, CoercionContext::Assignment) {
                let message = format!(
                    "column \"{}\" cannot be cast automatically to type {}",
                    column.name,
                    ty.ty.name()
                );
                let hint = format!(
                    "You might need to specify \"USING {}::{}\".",
                    column.name,
                    ty.ty.name()
                );
                let is_generated = table
                    .column_named(&column.name)
                    .is_some_and(|(_, own)| own.generated.is_some());
                let error = SqlError::new("42804", message);
                return Err(if is_generated { error } else { error.with_hint(hint) });
            }
            let value = binder.resolver.coerce(value, &ty, CoercionContext::Assignment)?;
            for known in row.iter_mut().filter(|known| known.name == column.name) {
                *known = NamedType::new(&column.name, &ty, collation);
            }
            // Django and Rails write `USING a::bigint` for a plain change of the type.
            let source = match &value {
                expr::Expr::Cast { cast, arg, .. } if cast.to == ty => &**arg,
                other => other,
            };
            let is_plain = matches!(source, expr::Expr::Column { index, .. } if Some(*index) == at);
            AlterTable::SetType {
                column: column.name.clone(),
                ty,
                collation,
                using: value,
                explicit_using: using.is_some() && !is_plain,
            }
        }
        A::AddIdentity { column, always, options } => {
            row_column(row, column, table)?;
            let options = identity_options(binder, options)?;
            let auto = AutoIncrement::Identity { always: *always, options };
            AlterTable::AddIdentity { column: column.name.clone(), auto }
        }
        A::AlterIdentity { column, always, options } => AlterTable::AlterIdentity {
            column: column.name.clone(),
            always: *always,
            change: (!options.is_empty()).then(|| sequence_change(binder, options)).transpose()?,
        },
        A::DropIdentity { column, if_exists } => {
            AlterTable::DropIdentity { column: column.name.clone(), if_exists: *if_exists }
        }
        A::SetExpression { column, text } => {
            row_column(row, column, table)?;
            let is_virtual =
                table.column_named(&column.name).is_some_and(|(_, own)| own.is_virtual());
            let (sql, uses) = bind_generation(binder, text, &table.name, row, is_virtual)?;
            AlterTable::SetExpression { column: column.name.clone(), sql, uses }
        }
        A::DropExpression { column, if_exists } => {
            let found = table.column_named(&column.name);
            if *if_exists && found.is_some_and(|(_, found)| found.generated.is_none()) {
                return Ok(None);
            }
            AlterTable::DropExpression { column: column.name.clone() }
        }
        A::SetOptions(options) => {
            let (mut typed, plain): (Vec<_>, Vec<_>) =
                options.iter().cloned().partition(|(name, _)| name == catalog::expiry::EXPRESSION);
            let bind = |sql: String| bind_expiration(binder, &sql, &table.name, row);
            let expiration = typed.pop().map(|(_, sql)| sql.map(bind).transpose()).transpose()?;
            AlterTable::SetOptions { plain, expiration }
        }
        A::SetColumnOptions { column, options } => {
            row_column(row, column, table)?;
            if options.is_empty() {
                return Ok(None);
            }
            AlterTable::SetOptions { plain: options.clone(), expiration: None }
        }
        A::Owner(role) => AlterTable::Owner(resolve_role(binder, role)?),
        A::EnableTriggers(selector, enabled) => {
            AlterTable::EnableTriggers(selector.clone(), *enabled)
        }
        A::EnableRowSecurity(on) => AlterTable::EnableRowSecurity(*on),
        A::SetUnlogged(is) => AlterTable::SetUnlogged(*is),
        A::ReplicaIdentity(identity) => AlterTable::ReplicaIdentity(identity.clone()),
        A::ForceRowSecurity(on) => AlterTable::ForceRowSecurity(*on),
        A::AttachPartition(..) | A::DetachPartition { .. } if !table.is_partitioned() => {
            let message = format!("table \"{}\" is not partitioned", table.name);
            let is_18 = binder.context.types.version == datum::PgVersion::V18;
            return Err(SqlError::new(if is_18 { "42809" } else { "42P17" }, message));
        }
        A::AttachPartition(partition, bound) => {
            let bound = new_bound(binder, bound, table)?;
            AlterTable::AttachPartition(target_table(binder, partition)?.oid, bound)
        }
        A::DetachPartition { partition, concurrently } => {
            if *concurrently {
                binder.found.ignore(
                    "CONCURRENTLY",
                    "queries of the table wait until the partition is detached",
                );
            }
            AlterTable::DetachPartition(target_table(binder, partition)?.oid)
        }
        A::Inherit(parent) => AlterTable::Inherit(parent_table(binder, parent)?.oid),
        A::NoInherit(parent) => AlterTable::NoInherit(parent_table(binder, parent)?.oid),
        A::Nothing => return Ok(None),
        A::Unsupported(feature) => return Err(SqlError::unsupported(feature)),
    }))
}

/// What existing rows read as in a new column, if that is the same for all.
fn missing_value(
    binder: &mut Binder<'_>,
    column: &schema_changes::NewColumn,
) -> Result<Option<datum::Datum>> {
    let Some(sql) = &column.default else { return Ok(None) };
    let expr = stored_expr(binder, sql, Scope::default(), Clause::Default)?;
    let expr = binder.resolver.coerce(expr, &column.ty, CoercionContext::Assignment)?;
    // What only the session knows is computed by the executor, for each row.
    if expr.is_volatile()
        || expr.reads_session()
        || expr.calls_routine()
        || !expr.is_row_independent()
    {
        return Ok(None);
    }
    Ok(Some(expr.eval(&[], binder.resolver.ctx)?))
}

fn refuse_system_column(row: &[NamedType], column: &Ident, verb: &str) -> Result<()> {
    let name = column.name.as_str();
    match catalog::SYSTEM_COLUMNS.contains(&name) && row.iter().all(|own| own.name != name) {
        true => Err(SqlError::new("0A000", format!("cannot {verb} system column \"{name}\""))),
        false => Ok(()),
    }
}

fn row_column<'r>(
    row: &'r [NamedType],
    column: &Ident,
    table: &TableDescriptor,
) -> Result<&'r NamedType> {
    refuse_system_column(row, column, "alter")?;
    row.iter().find(|c| c.name == column.name).ok_or_else(|| {
        let message =
            format!("column \"{}\" of relation \"{}\" does not exist", column.name, table.name);
        SqlError::new("42703", message)
    })
}

// ---- renaming and moving ----

pub(super) fn alter_object(
    binder: &mut Binder<'_>,
    kind: ObjectKind,
    name: &ObjectName,
    if_exists: bool,
    action: &AlterObjectAction,
) -> Result<Planned> {
    let tag = match kind {
        ObjectKind::Table => "ALTER TABLE",
        ObjectKind::View => "ALTER VIEW",
        ObjectKind::MaterializedView => "ALTER MATERIALIZED VIEW",
        ObjectKind::Index => "ALTER INDEX",
        ObjectKind::Sequence => "ALTER SEQUENCE",
        ObjectKind::Schema => "ALTER SCHEMA",
    };
    let Some(relation) = binder.find_relation(name)? else {
        if if_exists {
            return Ok(skip(format!("relation \"{name}\" does not exist, skipping"), tag));
        }
        return Err(SqlError::new("42P01", format!("relation \"{name}\" does not exist")));
    };
    // ALTER TABLE renames anything, as in PostgreSQL, and so does ALTER INDEX.
    let renames = kind == ObjectKind::Index && matches!(action, AlterObjectAction::Rename(_));
    if kind != ObjectKind::Table && !renames {
        expect_kind(&relation, kind)?;
    }
    let relation = relation.oid();
    let action = match action {
        AlterObjectAction::Rename(to) => AlterRelation::Rename(to.name.clone()),
        AlterObjectAction::RenameColumn { from, to, only } => AlterRelation::RenameColumn {
            from: from.name.clone(),
            to: to.name.clone(),
            only: *only,
        },
        AlterObjectAction::Options(changes) if kind == ObjectKind::Index => {
            AlterRelation::IndexOptions(changes.clone())
        }
        AlterObjectAction::Options(changes) => {
            AlterRelation::ViewOptions(view_options(binder, relation, changes)?)
        }
        AlterObjectAction::SetDefault { column, default } => {
            view_default(binder, relation, column, default.as_ref())?
        }
        // An edit that changes nothing, so that the privileges and locks are those of any other.
        AlterObjectAction::Nothing if kind == ObjectKind::Index => {
            AlterRelation::IndexOptions(Vec::new())
        }
        AlterObjectAction::Nothing => AlterRelation::Owner(
            binder.context.catalog.owner(catalog::Securable::Relation(relation)),
        ),
        AlterObjectAction::SetSchema(schema) => {
            AlterRelation::SetSchema(binder.schema(&schema.name, schema.pos)?)
        }
        AlterObjectAction::Owner(role) => AlterRelation::Owner(resolve_role(binder, role)?),
    };
    Ok(ddl(DdlPlan::AlterRelation { relation, action }, tag))
}

pub(super) fn alter_schema(
    binder: &mut Binder<'_>,
    name: &Ident,
    action: &AlterObjectAction,
) -> Result<Planned> {
    let schema = binder.schema(&name.name, name.pos)?;
    let action = match action {
        AlterObjectAction::Rename(to) => AlterSchema::Rename(to.name.clone()),
        AlterObjectAction::Owner(role) => AlterSchema::Owner(resolve_role(binder, role)?),
        AlterObjectAction::RenameColumn { .. }
        | AlterObjectAction::SetSchema(_)
        | AlterObjectAction::Options(_)
        | AlterObjectAction::SetDefault { .. }
        | AlterObjectAction::Nothing => {
            return Err(SqlError::unsupported("this ALTER SCHEMA"));
        }
    };
    Ok(ddl(DdlPlan::AlterSchema { schema, action }, "ALTER SCHEMA"))
}

pub(super) fn alter_database(
    binder: &mut Binder<'_>,
    name: &Ident,
    action: &AlterDatabaseAction,
) -> Result<Planned> {
    let database = database_oid(binder, name)?;
    let tag = "ALTER DATABASE";
    let action = match action {
        AlterDatabaseAction::Rename(to) => AlterDatabase::Rename(to.name.clone()),
        AlterDatabaseAction::Owner(role) => AlterDatabase::Owner(resolve_role(binder, role)?),
        AlterDatabaseAction::Set { setting, value } => {
            let plan = DdlPlan::AlterSettings {
                role: 0,
                database,
                setting: setting.clone(),
                value: value.clone(),
            };
            return Ok(ddl(plan, tag));
        }
        AlterDatabaseAction::Options(options) => {
            let [(name, value)] = options.as_slice() else {
                return Err(SqlError::unsupported("several options in ALTER DATABASE"));
            };
            database_option(binder, name, value)?
        }
    };
    Ok(ddl(DdlPlan::AlterDatabase { database, action }, tag))
}

fn database_option(
    binder: &Binder<'_>,
    name: &Ident,
    value: &OptionValue,
) -> Result<AlterDatabase> {
    let on = syntax::option_is_on(value);
    Ok(match name.name.as_str() {
        "connection_limit" => {
            AlterDatabase::ConnectionLimit(value.text().and_then(|t| t.parse().ok()).unwrap_or(-1))
        }
        "is_template" => AlterDatabase::IsTemplate(on),
        "allow_connections" => AlterDatabase::AllowConnections(on),
        other => {
            let message = format!("option \"{other}\" not recognized");
            return Err(binder.error("42601", message, name.pos));
        }
    })
}

fn view_default(
    binder: &mut Binder<'_>,
    view: catalog::Oid,
    column: &Ident,
    default: Option<&syntax::ast::StoredText>,
) -> Result<AlterRelation> {
    let view =
        binder.context.catalog.view(view).ok_or_else(|| SqlError::internal("the view is gone"))?;
    let found = (1..).zip(&view.columns).find(|(_, own)| own.name == column.name);
    let (id, own) = found.ok_or_else(|| SqlError::no_column(&column.name, &view.name))?;
    let sql = default
        .map(|text| super::table::column_default(binder, text, &own.name, &own.ty))
        .transpose()?;
    Ok(AlterRelation::ViewDefault(catalog::ColumnId(id), sql.flatten()))
}

pub(super) fn alter_sequence(
    binder: &mut Binder<'_>,
    name: &ObjectName,
    if_exists: bool,
    options: &[SequenceOption],
) -> Result<Planned> {
    let sequence = match binder.find_relation(name)? {
        Some(Relation::Sequence(sequence)) => sequence.oid,
        Some(_) => {
            return Err(SqlError::new("42809", format!("\"{name}\" is not a sequence")));
        }
        None if if_exists => {
            let notice = format!("relation \"{name}\" does not exist, skipping");
            return Ok(skip(notice, "ALTER SEQUENCE"));
        }
        None => {
            return Err(SqlError::new("42P01", format!("relation \"{name}\" does not exist")));
        }
    };
    let change = sequence_change(binder, options)?;
    Ok(ddl(DdlPlan::AlterSequence { sequence, change }, "ALTER SEQUENCE"))
}

fn sequence_change(binder: &mut Binder<'_>, options: &[SequenceOption]) -> Result<AlterSequence> {
    let mut change = AlterSequence::default();
    for option in options {
        match option {
            SequenceOption::As(ty) => change.ty = Some(sequence_type(binder, ty)?),
            SequenceOption::Start(n) => change.options.start = Some(*n),
            SequenceOption::Increment(n) => change.options.increment = Some(*n),
            SequenceOption::Min(Some(n)) => change.options.min = Some(*n),
            SequenceOption::Min(None) => change.options.resets_min = true,
            SequenceOption::Max(Some(n)) => change.options.max = Some(*n),
            SequenceOption::Max(None) => change.options.resets_max = true,
            SequenceOption::Cache(n) => change.options.cache = Some(*n),
            SequenceOption::Cycle(on) => change.options.cycle = Some(*on),
            SequenceOption::OwnedBy(None) => change.owned_by = Some(None),
            SequenceOption::OwnedBy(Some(column)) => {
                change.owned_by = Some(Some(owner_column(binder, column)?));
            }
            SequenceOption::Restart(at) => change.restart = Some(*at),
            SequenceOption::Name(_) => {
                return Err(SqlError::new("42601", "SEQUENCE NAME is not allowed here"));
            }
        }
    }
    Ok(change)
}
