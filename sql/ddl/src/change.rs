//! A DDL plan in the words of `schema_changes`.

use super::programs::{self, behavior, stored_value};
use super::role;
use crate::undo::Past;
use catalog::database::TRUSTED_OWNER;
use catalog::keys::SequenceState;
use catalog::shadowing::trust_mark;
use catalog::temporary::TEMPORARY_SCHEMA;
use catalog::{Catalog, CommentKey, DatabaseDescriptor, VirtualTable, placement};
use executor::execution::ExecContext;
use executor::large_objects;
use expr::Expr;
use plan::{
    AlterDatabase, AlterRelation, AlterSchema, AlterSequence, AlterTable, CommentTarget, DdlPlan,
    LargeObjectChange, NewConstraint,
};
use schema_changes::restore::Selection;
use schema_changes::role::owned;
use schema_changes::table::index_state;
use schema_changes::table::partition::{self, clones};
use schema_changes::table::{
    self, column, constraint, foreign_key, inheritance, not_null, trigger,
};
use schema_changes::undo;
use schema_changes::{
    CatalogChange, DatabaseCopy, PrimaryKeyPlacement, TypeChange, collation, extension, grant,
    namespace, policy, publication, removal, sequence, statistics, template, types, view,
};
use sql_error::{SqlError, SqlResult};
use std::collections::{HashMap, HashSet};
use syntax::options::{ObjectKind, SettingValue};
use syntax::schema::PartitionBound;
use system_tables::constraint_row;

/// What the executor must know besides the catalog's own update.
#[derive(Default)]
pub(super) struct More {
    pub created_table: Option<u32>,
    pub created_routine: Option<u32>,
    pub created_index: Option<u32>,
    pub altered_sequences: Vec<u32>,
    /// RESTART: values to store.
    pub sequence_values: Vec<(u32, SequenceState)>,
    /// Sent when the change is carried out: it may be worked out several times.
    pub warnings: Vec<SqlError>,
    /// ALTER COLUMN TYPE: table to (column name, value over the old row).
    pub conversions: HashMap<u32, Vec<(String, Expr)>>,
    /// UNDROP, and CREATE DATABASE of a template with contents.
    pub copy: Option<DatabaseCopy>,
    /// UNTRUNCATE.
    pub refills: Vec<undo::Refill>,
    /// The OIDs that the objects had which UNDROP or UNTRUNCATE brings back.
    pub recovered: HashSet<u32>,
    /// The rows of `pg_constraint` that an UPDATE has matched.
    pub updated_rows: usize,
    pub large_objects: Option<large_objects::Change>,
}

pub(super) fn apply(
    plan: &DdlPlan,
    past: Option<&Past>,
    change: &mut CatalogChange,
    ctx: &ExecContext,
) -> SqlResult<More> {
    let mut more = More { large_objects: large_objects::Change::of(plan, ctx), ..More::default() };
    match plan {
        DdlPlan::Skip { notice } => change.notice(notice.clone()),
        DdlPlan::CreateDatabase {
            name,
            owner,
            connection_limit,
            is_template,
            allow_connections,
            locale,
            template,
            ..
        } => {
            let owner = owner.unwrap_or(owner_of(ctx));
            let oid = match template {
                Some(template) => {
                    let copy = template::copy_database(
                        change,
                        (*template, past.map(|own| &own.catalog)),
                        (name, owner),
                        binder::objects_used,
                    )?;
                    more.copy.insert(copy).restored.database
                }
                None => namespace::create_database(change, name, owner)?,
            };
            namespace::alter_database(change, oid, |database| {
                database.connection_limit = connection_limit.unwrap_or(-1);
                database.is_template = is_template.unwrap_or(false);
                database.locale.clone_from(locale);
                database.allow_connections = allow_connections.unwrap_or(true);
            })?;
        }
        DdlPlan::Undrop(_) | DdlPlan::Untruncate(_) => {
            let past = past.ok_or_else(|| SqlError::internal("nothing to bring back from"))?;
            recover(plan, past, change, &mut more, ctx)?;
        }
        DdlPlan::DropDatabase { name, if_exists, force } => {
            drop_database(name, *if_exists, *force, change, ctx)?;
        }
        DdlPlan::AlterDatabase { database, action } => match action {
            AlterDatabase::Rename(to) => namespace::rename_database(change, *database, to)?,
            AlterDatabase::Owner(role) => namespace::set_database_owner(change, *database, *role)?,
            AlterDatabase::ConnectionLimit(limit) => {
                namespace::alter_database(change, *database, |d| d.connection_limit = *limit)?;
            }
            AlterDatabase::IsTemplate(is) => {
                namespace::alter_database(change, *database, |d| d.is_template = *is)?;
            }
            AlterDatabase::AllowConnections(allow) => {
                namespace::alter_database(change, *database, |d| d.allow_connections = *allow)?;
            }
        },
        DdlPlan::CreateSchema { name, if_not_exists, owner, .. } => {
            if ctx.catalog.schema_oid(ctx.database, name).is_some() && *if_not_exists {
                let message = format!("schema \"{name}\" already exists, skipping");
                change.notice(message);
            } else {
                namespace::create_schema(change, name, owner.unwrap_or(owner_of(ctx)))?;
            }
        }
        DdlPlan::AlterSchema { schema: TEMPORARY_SCHEMA, .. } => {
            return Err(changed_temporary_schema());
        }
        DdlPlan::AlterSchema { schema, action } => match action {
            AlterSchema::Rename(to) => namespace::rename_schema(change, *schema, to)?,
            AlterSchema::Owner(role) => namespace::set_schema_owner(change, *schema, *role)?,
        },
        DdlPlan::CreateTable { table, if_not_exists, partition_of, .. } => {
            if !skip_existing(table.schema, &table.name, *if_not_exists, change) {
                let mut table = table.clone();
                if let Some((parent, bound)) = partition_of {
                    table.partition_of = Some((*parent, evaluated(bound, ctx)?));
                }
                more.created_table = Some(table::create_table(change, table)?);
            }
        }
        DdlPlan::CreateTableAs { table, if_not_exists, .. } => {
            if !skip_existing(table.schema, &table.name, *if_not_exists, change) {
                more.created_table = Some(table::create_table(change, table.clone())?);
            }
        }
        DdlPlan::AlterTable { table, actions, only } => {
            change.set_only(*only);
            for action in actions {
                alter_table(*table, action, change, &mut more, ctx)?;
            }
            convert_partitions(*table, &ctx.catalog, &mut more);
        }
        DdlPlan::Routine(own) => more.created_routine = programs::change_routine(own, change, ctx)?,
        DdlPlan::Trigger(relation, own) => programs::change_trigger(*relation, own, change)?,
        DdlPlan::Policy(table, own) => programs::change_policy(*table, own, change)?,
        DdlPlan::Publication(own) => {
            publication::change_publication(change, own)?;
        }
        DdlPlan::EventTrigger(own) => {
            schema_changes::event_trigger::change_event_trigger(change, own)?
        }
        DdlPlan::Statistics(own) => {
            statistics::change_statistics(change, own)?;
        }
        DdlPlan::AttachIndex { parent, index } => {
            clones::attach_partition_index(change, *parent, *index)?
        }
        DdlPlan::CreateIndex { index, if_not_exists, only, .. } => {
            change.set_only(*only);
            let schema = ctx.catalog.table(index.table).map_or(0, |table| table.schema);
            let name = index.name.as_deref().unwrap_or_default();
            if name.is_empty() || !skip_existing(schema, name, *if_not_exists, change) {
                more.created_index = Some(table::create_index(change, index.clone())?);
            }
        }
        DdlPlan::CreateSequence { sequence, if_not_exists } => {
            if !skip_existing(sequence.schema, &sequence.name, *if_not_exists, change) {
                sequence::create_sequence(change, sequence.clone())?;
            }
        }
        DdlPlan::AlterSequence { sequence, change: alter } => {
            alter_sequence(*sequence, alter, change, &mut more)?;
        }
        DdlPlan::CreateView { view, becomes_temporary } => {
            if *becomes_temporary {
                change.notice(format!("view \"{}\" will be a temporary view", view.name));
            }
            view::create_view(change, view.clone())?;
        }
        DdlPlan::Reindex { indexes, only_checks, .. } => {
            let action =
                if *only_checks { index_state::check_index } else { index_state::rebuild_index };
            indexes.iter().try_for_each(|index| action(change, *index))?;
        }
        DdlPlan::Refresh { table, query, .. } => table::refresh(change, *table, query.is_some())?,
        DdlPlan::CreateType(new) => _ = types::create_type(change, new.clone())?,
        DdlPlan::AlterType { ty, changes, .. } => alter_type(*ty, changes, change, ctx)?,
        DdlPlan::DropTypes { types, missing, cascade } => {
            missing.iter().for_each(|message| change.notice(format!("{message}, skipping")));
            removal::drop_types(change, types, behavior(*cascade))?;
        }
        DdlPlan::Collation(own) => collation::change_collation(change, own)?,
        DdlPlan::TextSearch(own) => schema_changes::text_search::change_text_search(change, own)?,
        DdlPlan::CreateExtension { extension, schema, views } => {
            extension::create_extension(change, extension, *schema)?;
            views
                .iter()
                .try_for_each(|view| extension::create_member_view(change, view.clone()))?;
        }
        DdlPlan::MoveExtension { extension, schema } => {
            extension::move_extension(change, *extension, *schema)?
        }
        DdlPlan::DropExtensions { extensions, missing, cascade } => {
            missing.iter().for_each(|message| change.notice(format!("{message}, skipping")));
            removal::drop_extensions(change, extensions, behavior(*cascade))?;
        }
        DdlPlan::AlterRelation { relation, action } => match action {
            AlterRelation::Rename(to) => {
                extension::refuse_member(change, *relation, "rename")?;
                table::rename_relation(change, *relation, to)?;
            }
            AlterRelation::RenameColumn { from, to, only } => {
                change.set_only(*only);
                column::rename_column(change, *relation, from, to)?;
            }
            AlterRelation::ViewOptions(options) => {
                view::set_view_options(change, *relation, *options)?
            }
            AlterRelation::ViewDefault(column, default) => {
                view::set_view_default(change, *relation, *column, default.as_ref())?
            }
            AlterRelation::IndexOptions(options) => {
                table::set_index_options(change, *relation, options)?
            }
            AlterRelation::SetSchema(schema) => {
                extension::refuse_member(change, *relation, "move")?;
                table::set_schema(change, *relation, *schema)?;
            }
            AlterRelation::Owner(role) => table::set_owner(change, *relation, *role)?,
        },
        DdlPlan::CreateRole { .. }
        | DdlPlan::AlterRole { .. }
        | DdlPlan::RenameRole { .. }
        | DdlPlan::DropRoles { .. }
        | DdlPlan::GrantRole { .. } => role::apply(plan, change, ctx)?,
        DdlPlan::AlterSettings { role, database, setting, value } => {
            alter_settings(*role, *database, setting.as_deref(), value, change, ctx)?;
        }
        DdlPlan::Grant { grant, targets } => {
            for (object, privileges) in targets {
                grant::grant(change, grant, *object, *privileges, ctx.host.rights())?;
            }
            warn_if_open("privileges are stored", &mut more, ctx);
        }
        DdlPlan::DefaultPrivileges { grant, kind, privileges, roles, schemas } => {
            let or = |given: &[u32], default| {
                if given.is_empty() { vec![default] } else { given.to_vec() }
            };
            for role in or(roles, owner_of(ctx)) {
                for schema in or(schemas, 0) {
                    grant::grant_by_default(change, grant, (role, schema, *kind), *privileges)?;
                }
            }
            warn_if_open("privileges are stored", &mut more, ctx);
        }
        DdlPlan::LargeObjects(_, LargeObjectChange::Comment(Some(_))) => {
            if ctx.catalog.database(ctx.database).is_some_and(|own| !own.large_objects.has_comments)
            {
                let note = |own: &mut DatabaseDescriptor| own.large_objects.has_comments = true;
                namespace::alter_database(change, ctx.database, note)?;
            }
        }
        DdlPlan::LargeObjects(_, LargeObjectChange::Grant(..)) => {
            warn_if_open("privileges are stored", &mut more, ctx);
        }
        DdlPlan::LargeObjects(..) => {}
        DdlPlan::ReassignOwned { roles, to } => {
            roles.iter().try_for_each(|role| owned::reassign_owned(change, *role, *to))?;
        }
        DdlPlan::DropOwned { roles, cascade } => owned::drop_owned(
            change,
            roles,
            behavior(*cascade),
            ctx.host.rights(),
            ctx.host.membership_rules(),
        )?,
        DdlPlan::Drop { kind, objects, missing, cascade, .. } => {
            for name in missing {
                let word = kind.word();
                change.notice(format!("{word} \"{name}\" does not exist, skipping"));
            }
            let behavior = behavior(*cascade);
            match kind {
                ObjectKind::Schema if objects.contains(&TEMPORARY_SCHEMA) => {
                    return Err(changed_temporary_schema());
                }
                ObjectKind::Schema => removal::drop_schemas(change, objects, behavior)?,
                _ => removal::drop_relations(change, objects, behavior)?,
            }
        }
        DdlPlan::Truncate { tables, descendants, restart_identity, cascade } => {
            table::truncate(
                change,
                &[&tables[..], descendants].concat(),
                *restart_identity,
                *cascade,
            )?;
        }
        DdlPlan::InvalidateConstraints { catalog, filter } => {
            more.updated_rows = invalidate_constraints(catalog.0, filter.as_ref(), change, ctx)?;
        }
        DdlPlan::Comment { target, text } => {
            let mut key = comment_key(target);
            if let CommentTarget::Routine(oid) = target
                && let Some(routine) = change.catalog().routine(*oid)
            {
                key.class = routine.class();
            }
            change.set_comment(key, text.clone());
        }
    }
    Ok(more)
}

fn recover(
    plan: &DdlPlan,
    past: &Past,
    change: &mut CatalogChange,
    more: &mut More,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let then = &*past.catalog;
    let DdlPlan::Undrop(selection) = plan else {
        for table in past.tables().filter(|oid| ctx.catalog.table(*oid).is_some()) {
            more.refills.extend(undo::untruncate(change, then, table)?);
            more.recovered.insert(table);
        }
        return Ok(());
    };
    let (selection, is_enforced) =
        (past.qualified(selection, ctx)?, ctx.host.rights().is_enforced());
    let copy = undo::undrop(change, (then, &selection), is_enforced, binder::objects_used)?;
    let container = match &selection {
        Selection::Database { name, .. } => then.database_named(name).map(|own| own.oid),
        Selection::Schema { name, .. } => then.schema_oid(ctx.database, name),
        Selection::Tables { .. } | Selection::Cluster => None,
    };
    // A copy under another name leaves the original recoverable.
    if !matches!(
        selection,
        Selection::Tables { new_name: Some(_), .. } | Selection::Database { new_name: Some(_), .. }
    ) {
        let tables = copy.originals.values().filter_map(|id| then.table_by_storage(*id));
        more.recovered.extend(tables.map(|own| own.oid).chain(container));
    }
    more.copy = Some(copy);
    Ok(())
}

/// The owner of what the statement creates.
pub(super) fn owner_of(ctx: &ExecContext) -> u32 {
    match ctx.host.rights().role() {
        0 => catalog::builtin::BOOTSTRAP_ROLE,
        role => role,
    }
}

fn warn_if_open(what: &str, more: &mut More, ctx: &ExecContext) {
    if !ctx.host.rights().is_enforced() {
        let message =
            format!("{what} but not enforced, because the setting \"privileges\" is 'open'");
        more.warnings.push(
            SqlError::warning("01000", message)
                .with_hint("Use ALTER SYSTEM SET privileges = 'enforced'."),
        );
    }
}

fn evaluated(bound: &PartitionBound<Expr>, ctx: &ExecContext) -> SqlResult<PartitionBound> {
    let eval = ctx.eval();
    bound.try_map(|_, value| value.eval(&[], &eval))
}

/// Returns the number of constraints whose rows in `pg_constraint` pass `filter`.
fn invalidate_constraints(
    pg_constraint: &VirtualTable,
    filter: Option<&Expr>,
    change: &mut CatalogChange,
    ctx: &ExecContext,
) -> SqlResult<usize> {
    let (mut count, eval) = (0, ctx.eval());
    for table in ctx.catalog.tables_of(ctx.database) {
        for constraint in &table.constraints {
            let row = constraint_row(pg_constraint, &ctx.catalog, table, constraint);
            if executor::projection::passes(filter, &row, &eval)? {
                constraint::invalidate_constraint(change, table.oid, constraint.oid)?;
                count += 1;
            }
        }
    }
    Ok(count)
}

/// Gives each partition or descendant the conversions of `table`, over its own order of columns.
fn convert_partitions(table: u32, catalog: &Catalog, more: &mut More) {
    let (Some(parent), Some(conversions)) = (catalog.table(table), more.conversions.remove(&table))
    else {
        return;
    };
    for leaf in catalog.table_tree(table).into_iter().filter(|own| !own.is_partitioned()) {
        let (ordinals, mut own) = (parent.ordinals_in(leaf), conversions.clone());
        own.iter_mut().for_each(|(_, value)| value.map_columns(&|at| ordinals[at]));
        more.conversions.insert(leaf.oid, own);
    }
}

fn changed_temporary_schema() -> SqlError {
    SqlError::unsupported("altering or dropping the temporary schema")
        .with_hint("DISCARD TEMP drops all temporary relations.")
}

/// IF NOT EXISTS: whether the name is taken, with the notice.
fn skip_existing(schema: u32, name: &str, if_not_exists: bool, change: &mut CatalogChange) -> bool {
    let exists = if_not_exists && change.catalog().relation(schema, name).is_some();
    if exists {
        change.notice(format!("relation \"{name}\" already exists, skipping"));
    }
    exists
}

fn drop_database(
    name: &str,
    if_exists: bool,
    force: bool,
    change: &mut CatalogChange,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let Some(database) = ctx.catalog.database_named(name) else {
        if if_exists {
            change.notice(format!("database \"{name}\" does not exist, skipping"));
            return Ok(());
        }
        return Err(SqlError::new("3D000", format!("database \"{name}\" does not exist")));
    };
    if database.oid == ctx.database {
        return Err(SqlError::new("55006", "cannot drop the currently open database"));
    }
    let count = ctx.host.sessions_in(name);
    if count > 0 && !force {
        let detail = match count {
            1 => "There is 1 other session using the database.".to_owned(),
            _ => format!("There are {count} other sessions using the database."),
        };
        return Err(SqlError::new(
            "55006",
            format!("database \"{name}\" is being accessed by other users"),
        )
        .with_detail(detail));
    }
    ctx.host.terminate_sessions_in(name)?;
    removal::drop_database(change, database.oid)
}

/// Definitions follow each dropped attribute at once, so that one which is added next cannot take its place.
fn alter_type(
    ty: u32,
    steps: &[TypeChange],
    change: &mut CatalogChange,
    ctx: &ExecContext,
) -> SqlResult<()> {
    if steps.iter().any(|step| matches!(step, TypeChange::Rename(_) | TypeChange::SetSchema(_))) {
        extension::refuse_member(change, ty, "rename or move")?;
    }
    let drops = |step: &TypeChange| matches!(step, TypeChange::DropAttribute { .. });
    for steps in steps.chunk_by(|step, next| !drops(step) && !drops(next)) {
        change.link_types()?;
        let before = change.catalog().clone();
        steps.iter().try_for_each(|own| types::alter_type(change, ty, own))?;
        crate::definitions::respell(
            change,
            &before,
            ctx.database,
            steps.iter().any(TypeChange::affects_definitions),
        )?;
    }
    Ok(())
}

fn alter_sequence(
    sequence: u32,
    alter: &AlterSequence,
    change: &mut CatalogChange,
    more: &mut More,
) -> SqlResult<()> {
    sequence::alter_sequence(change, sequence, alter.ty.clone(), &alter.options)?;
    match &alter.owned_by {
        None => {}
        Some(None) => sequence::set_sequence_owner(change, sequence, None)?,
        Some(Some((table, column))) => {
            sequence::set_sequence_owner(change, sequence, Some((*table, column)))?;
        }
    }
    if let Some(restart) = alter.restart
        && let Some(altered) = change.catalog().sequence(sequence)
    {
        let last_value = restart.unwrap_or(altered.start);
        altered.check_bounds("RESTART", last_value)?;
        let state = SequenceState { last_value, is_called: false };
        more.sequence_values.push((sequence, state));
    }
    more.altered_sequences.push(sequence);
    Ok(())
}

fn alter_table(
    table: u32,
    action: &AlterTable,
    change: &mut CatalogChange,
    more: &mut More,
    ctx: &ExecContext,
) -> SqlResult<()> {
    match action {
        AlterTable::AddColumn { column, constraints, if_not_exists } => {
            let existing = change.catalog().table(table);
            if *if_not_exists
                && let Some(existing) = existing
                && existing.column_named(&column.name).is_some()
            {
                let message = format!(
                    "column \"{}\" of relation \"{}\" already exists, skipping",
                    column.name, existing.name
                );
                change.notice(message);
                return Ok(());
            }
            column::add_column(change, table, column.clone())?;
            for constraint in constraints {
                add_constraint(table, constraint, change)?;
            }
        }
        AlterTable::DropColumn { column, if_exists, cascade } => {
            column::drop_column(change, table, column, *if_exists, behavior(*cascade))?;
        }
        AlterTable::AddConstraint(constraint) => add_constraint(table, constraint, change)?,
        AlterTable::DropConstraint { name, if_exists, cascade } => {
            constraint::drop_constraint(change, table, name, *if_exists, behavior(*cascade))?;
        }
        AlterTable::ValidateConstraint(name) => {
            constraint::validate_constraint(change, table, name)?
        }
        AlterTable::InheritConstraint(name, inherits) => {
            not_null::set_inherit(change, table, name, *inherits)?;
        }
        AlterTable::Of(ty) => table::typed::set_type(change, table, ty.clone())?,
        AlterTable::AlterConstraint { name, deferral, enforced } => {
            if let Some((deferrable, initially_deferred)) = *deferral {
                constraint::set_deferral(change, table, name, deferrable, initially_deferred)?;
            }
            if let Some(is_enforced) = *enforced {
                foreign_key::set_enforced(change, table, name, is_enforced)?;
            }
        }
        AlterTable::RenameConstraint { from, to } => {
            constraint::rename_constraint(change, table, from, to)?;
        }
        AlterTable::SetDefault { column, default } => {
            column::set_default(change, table, column, default.as_ref())?;
        }
        AlterTable::SetNotNull { column, not_null: true } => {
            not_null::set_not_null(change, table, column)?;
        }
        AlterTable::SetNotNull { column, not_null: false } => {
            not_null::drop_not_null(change, table, column)?;
        }
        AlterTable::SetType { column, ty, collation, using, explicit_using } => {
            let found = change.catalog().table(table);
            let default = found
                .and_then(|table| table.column_named(column))
                .and_then(|(_, column)| column.default.clone());
            column::set_type(change, table, column, ty.clone(), default, *explicit_using)?;
            schema_changes::table::collation::set_collation(change, table, column, *collation)?;
            let conversions = more.conversions.entry(table).or_default();
            conversions.push((column.clone(), using.clone()));
        }
        AlterTable::AddIdentity { column, auto } => {
            column::add_identity(change, table, column, auto.clone())?;
        }
        AlterTable::AlterIdentity { column, always, change: alter } => {
            if let Some(always) = always {
                column::set_identity_always(change, table, column, *always)?;
            }
            if let Some(alter) = alter {
                alter_sequence(
                    column::identity_sequence(change, table, column)?,
                    alter,
                    change,
                    more,
                )?;
            }
        }
        AlterTable::DropIdentity { column, if_exists } => {
            column::drop_identity(change, table, column, *if_exists)?;
        }
        AlterTable::SetExpression { column, sql, uses } => {
            column::set_expression(change, table, column, sql, uses)?;
        }
        AlterTable::DropExpression { column } => column::drop_expression(change, table, column)?,
        AlterTable::SetOptions { plain, expiration } => {
            if let Some(expiration) = expiration {
                table::set_expiration(change, table, expiration.clone())?;
            }
            table::set_options(change, table, plain)?;
        }
        AlterTable::EnableTriggers(selector, enabled) => {
            trigger::enable_triggers(change, table, selector, *enabled)?
        }
        AlterTable::EnableRowSecurity(on) => {
            policy::set_row_security(change, table, Some(*on), None)?;
            if *on {
                warn_if_open("row-level security is enabled", more, ctx);
            }
        }
        AlterTable::SetUnlogged(is) => publication::set_unlogged(change, table, *is)?,
        AlterTable::ReplicaIdentity(identity) => {
            publication::set_replica_identity(change, table, identity)?
        }
        AlterTable::ForceRowSecurity(on) => {
            policy::set_row_security(change, table, None, Some(*on))?
        }
        AlterTable::AttachPartition(partition, bound) => {
            partition::attach_partition(change, table, *partition, evaluated(bound, ctx)?)?
        }
        AlterTable::DetachPartition(partition) => {
            partition::detach_partition(change, table, *partition)?
        }
        AlterTable::Inherit(parent) => inheritance::inherit(change, table, *parent)?,
        AlterTable::NoInherit(parent) => inheritance::disinherit(change, table, *parent)?,
        AlterTable::Owner(role) => table::set_owner(change, table, *role)?,
    }
    Ok(())
}

fn add_constraint(
    table: u32,
    constraint: &NewConstraint,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    match constraint {
        NewConstraint::PrimaryKey(key) => {
            constraint::add_primary_key(change, table, key.clone(), PrimaryKeyPlacement::Rewrite)?;
        }
        NewConstraint::Unique(key) => {
            constraint::add_unique(change, table, key.clone())?;
        }
        NewConstraint::UsingIndex { key, index, primary } => {
            constraint::add_unique_using_index(change, *index, key, *primary)?;
        }
        NewConstraint::Exclusion(exclusion) => {
            constraint::add_exclusion(change, table, exclusion.clone())?;
        }
        NewConstraint::NotNull(new) => not_null::add_not_null(change, table, new)?,
        NewConstraint::Check(check) => {
            constraint::add_check(change, table, check.clone())?;
        }
        NewConstraint::ForeignKey(key) => {
            foreign_key::add_foreign_key(change, table, key.clone())?;
        }
    }
    Ok(())
}

fn alter_settings(
    role: u32,
    database: u32,
    setting: Option<&str>,
    value: &SettingValue,
    change: &mut CatalogChange,
    ctx: &ExecContext,
) -> SqlResult<()> {
    let Some(name) = setting else {
        // As in PostgreSQL, those that the role may not change stay.
        let stored = ctx.catalog.settings().filter(|(scope, _)| **scope == (database, role));
        for (name, _) in stored.flat_map(|(_, list)| list) {
            if ctx.host.authorize_stored_setting(name).is_ok() {
                namespace::set_setting(change, database, role, name, None);
            }
        }
        return Ok(());
    };
    ctx.host.authorize_stored_setting(name)?;
    if role != 0 && name.eq_ignore_ascii_case(TRUSTED_OWNER) {
        let mark = match value {
            SettingValue::Default => None,
            SettingValue::Values(values) => Some(trust_mark(&values.join(","))?),
        };
        namespace::set_setting(change, database, role, TRUSTED_OWNER, mark);
        return Ok(());
    }
    if placement::is_placement(&name.to_ascii_lowercase()) {
        return alter_placement(role, database, &name.to_ascii_lowercase(), value, change);
    }
    let value = match settings::registry::limit_position(name) {
        Some(setting) => limit_value(setting, (database, role), value, ctx)?,
        None => stored_value(name, value, ctx)?,
    };
    let name = settings::Settings::canonical_name(name);
    namespace::set_setting(change, database, role, &name, value);
    Ok(())
}

/// The checked value of a resource limit. `None` for DEFAULT.
fn limit_value(
    setting: usize,
    (database, role): (u32, u32),
    value: &SettingValue,
    ctx: &ExecContext,
) -> SqlResult<Option<String>> {
    let SettingValue::Values(values) = value else { return Ok(None) };
    let name = settings::registry::SPECS[setting].name;
    if database != 0 && role != 0 {
        return Err(SqlError::unsupported(format!("{name} for a role in one database"))
            .with_hint("Limit the role, the database, or both."));
    }
    let feature = core_domain::Feature::ResourceLimits;
    if !ctx.host.has_feature(feature) {
        let message = format!("{feature} need cluster version {}", core_domain::record::FORMAT);
        return Err(SqlError::new("55000", message));
    }
    settings::system::normalise(setting, &values.join(", ")).map(Some)
}

fn alter_placement(
    role: u32,
    database: u32,
    name: &str,
    value: &SettingValue,
    change: &mut CatalogChange,
) -> SqlResult<()> {
    if role != 0 || database == 0 {
        let error =
            SqlError::new("55P02", format!("parameter \"{name}\" cannot be set for a role"));
        return Err(error.with_hint("Use ALTER DATABASE ... SET, or ALTER TABLE ... SET."));
    }
    let value = match value {
        SettingValue::Default => None,
        // Each value of a list is one choice of locality.
        SettingValue::Values(values) => Some(values.join("; ")),
    };
    if let Some(value) = &value {
        placement::check(name, value)?;
        namespace::check_rule_version(change, name)?;
    }
    namespace::set_setting(change, database, 0, name, value);
    Ok(())
}

/// Class OIDs of PostgreSQL's catalogs.
pub(super) fn comment_key(target: &CommentTarget) -> CommentKey {
    let (class, object, sub) = match target {
        CommentTarget::NotNull { table, column } => {
            return catalog::derived_oids::not_null_comment(*table, *column);
        }
        CommentTarget::Relation(oid) => (1259, *oid, 0),
        CommentTarget::Column { relation, attnum } => (1259, *relation, i32::from(*attnum)),
        CommentTarget::Database(oid) => (1262, *oid, 0),
        CommentTarget::Schema(oid) => (2615, *oid, 0),
        CommentTarget::Constraint(oid) => (2606, *oid, 0),
        CommentTarget::Role(oid) => (1260, *oid, 0),
        CommentTarget::Type(oid) => (1247, *oid, 0),
        CommentTarget::Publication(oid) => (catalog::builtin::class::PUBLICATION, *oid, 0),
        CommentTarget::EventTrigger(oid) => (catalog::builtin::class::EVENT_TRIGGER, *oid, 0),
        CommentTarget::Extension(oid) => (3079, *oid, 0),
        CommentTarget::Collation(oid) => (3456, *oid, 0),
        CommentTarget::TextSearch { class, oid } => (*class, *oid, 0),
        CommentTarget::Routine(oid) => (1255, *oid, 0),
        CommentTarget::Trigger { trigger, .. } => (2620, *trigger, 0),
        CommentTarget::Policy { policy, .. } => (3256, *policy, 0),
    };
    CommentKey { class, object, sub }
}
