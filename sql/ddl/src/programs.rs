//! Changes of routines, triggers and policies in the words of `schema_changes`.

use catalog::Oid;
use catalog::routine::RoutineDescriptor;
use executor::execution::ExecContext;
use plan::{AlterRoutine, PolicyChange, RoutineChange, TriggerChange};
use schema_changes::DropBehavior;
use schema_changes::table::trigger;
use schema_changes::{CatalogChange, policy, removal, routine};
use settings::Settings;
use sql_error::{SqlError, SqlResult, sqlstate};
use syntax::options::RoutineOption;
use syntax::options::SettingValue;

/// Returns the routine that was created or replaced, unless it is an operator or a cast.
pub(super) fn change_routine(
    plan: &RoutineChange,
    change: &mut CatalogChange,
    ctx: &ExecContext,
) -> SqlResult<Option<Oid>> {
    match plan {
        RoutineChange::Create { routine, options, or_replace } => {
            let mut routine = RoutineDescriptor::clone(routine);
            apply_options(options, &mut routine, ctx)?;
            let has_body = !routine.is_syntax();
            let oid = routine::create_routine(change, routine, *or_replace)?;
            return Ok(has_body.then_some(oid));
        }
        RoutineChange::Alter(oid, action) => {
            let old = ctx
                .catalog
                .routine(*oid)
                .ok_or_else(|| SqlError::internal("the routine is gone"))?;
            let mut new = RoutineDescriptor::clone(old);
            match action {
                AlterRoutine::Rename(name) => new.name.clone_from(name),
                AlterRoutine::SetSchema(schema) => new.schema = *schema,
                AlterRoutine::Owner(role) => new.owner = *role,
                AlterRoutine::Options(options) => apply_options(options, &mut new, ctx)?,
            }
            routine::alter_routine(change, *oid, |own| *own = new)?;
        }
        RoutineChange::Drop { routines, missing, cascade } => {
            missing.iter().for_each(|message| change.notice(format!("{message}, skipping")));
            removal::drop_routines(change, routines, behavior(*cascade))?;
        }
    }
    Ok(None)
}

pub(super) fn change_trigger(
    relation: Oid,
    plan: &TriggerChange,
    change: &mut CatalogChange,
) -> catalog::Result<()> {
    match plan {
        TriggerChange::Create { trigger, or_replace } => {
            trigger::create_trigger(change, relation, *trigger.clone(), *or_replace).map(drop)
        }
        TriggerChange::Rename { from, to } => trigger::rename_trigger(change, relation, from, to),
        TriggerChange::Drop(name) => trigger::drop_trigger(change, relation, name, false),
    }
}

pub(super) fn change_policy(
    table: Oid,
    plan: &PolicyChange,
    change: &mut CatalogChange,
) -> catalog::Result<()> {
    match plan.clone() {
        PolicyChange::Create(policy) => policy::create_policy(change, table, policy).map(drop),
        PolicyChange::Alter { name, roles, using, with_check } => {
            policy::alter_policy(change, table, &name, |own| {
                if let Some(roles) = roles {
                    own.roles = roles;
                }
                own.using = using.or(own.using.take());
                own.with_check = with_check.or(own.with_check.take());
            })
        }
        PolicyChange::Rename { from, to } => {
            policy::alter_policy(change, table, &from, |own| own.name = to)
        }
        PolicyChange::Drop(name) => policy::drop_policy(change, table, &name, false),
    }
}

fn apply_options(
    options: &[RoutineOption],
    routine: &mut RoutineDescriptor,
    ctx: &ExecContext,
) -> SqlResult<()> {
    for option in options {
        match option {
            RoutineOption::Volatility(volatility) => routine.volatility = *volatility,
            RoutineOption::Strict(is) => routine.strict = *is,
            RoutineOption::SecurityDefiner(is) => routine.security_definer = *is,
            RoutineOption::Leakproof(is) => routine.leakproof = *is,
            RoutineOption::Parallel(parallel) => routine.parallel = *parallel,
            RoutineOption::Cost(cost) => routine.cost = *cost,
            RoutineOption::Rows(rows) => routine.rows = *rows,
            RoutineOption::Set(name, value) => {
                set(routine, name, stored_value(name, value, ctx)?, ctx)?
            }
            RoutineOption::SetFromCurrent(name) => {
                let value = ctx.host.settings().lock().show(name)?;
                set(routine, name, Some(value), ctx)?;
            }
            RoutineOption::ResetAll => routine.settings.clear(),
        }
    }
    Ok(())
}

/// Adds, replaces or removes a SET clause.
fn set(
    routine: &mut RoutineDescriptor,
    name: &str,
    value: Option<String>,
    ctx: &ExecContext,
) -> SqlResult<()> {
    ctx.host.authorize_stored_setting(name)?;
    let name = Settings::canonical_name(name);
    if settings::registry::limit_position(&name).is_some() {
        return Err(settings::registry::not_changeable(&name));
    }
    match (routine.settings.iter_mut().find(|(own, _)| *own == name), value) {
        (Some((_, old)), Some(value)) => *old = value,
        (None, Some(value)) => routine.settings.push((name, value)),
        (_, None) => routine.settings.retain(|(own, _)| *own != name),
    }
    Ok(())
}

pub(super) fn behavior(cascade: bool) -> DropBehavior {
    if cascade { DropBehavior::Cascade } else { DropBehavior::Restrict }
}

/// The checked value of a setting for a role, a database or a routine. `None` for DEFAULT.
pub(super) fn stored_value(
    name: &str,
    value: &SettingValue,
    ctx: &ExecContext,
) -> SqlResult<Option<String>> {
    let SettingValue::Values(values) = value else { return Ok(None) };
    if settings::is_causal_token(name) {
        return Err(SqlError::new(
            sqlstate::CANT_CHANGE_RUNTIME_PARAM,
            "parameter \"causal_token\" cannot be stored",
        ));
    }
    let text = settings::join_values(name, values);
    let (_, value) = ctx.host.settings().lock().check(name, &text)?;
    let setting = settings::registry::position(name);
    if let Some(warning) = setting.and_then(|at| settings::ignored(at, &value)) {
        ctx.host.warn_once(&warning);
    }
    Ok(Some(value))
}
