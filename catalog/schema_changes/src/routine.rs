//! CREATE, ALTER and DROP of routines. The binder has checked signatures and bodies.

use crate::{CatalogChange, describe, grant};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::routine::{Parameter, RoutineDescriptor, RoutineKind};
use catalog::temporary::is_temporary;
use catalog::{ObjectKey, Oid, Result, Securable};
use sql_error::{SqlError, sqlstate};

/// # Errors
/// 42723 if the signature is taken; 42809 or 42P13 for a replacement that would break existing calls.
pub fn create_routine(
    change: &mut CatalogChange,
    mut new: RoutineDescriptor,
    or_replace: bool,
) -> Result<Oid> {
    if new.cast().is_none() {
        change.expect_schema(new.schema, &new.name)?;
    }
    if new.aliased_built_in().is_some() {
        change.require_upgraded("functions in LANGUAGE internal")?;
    }
    new.database = change.database;
    let Some(old) = with_same_signature(change, &new) else {
        let (oid, schema) = (change.allocate_oid(), new.schema);
        let owner = if new.cast().is_some() { BOOTSTRAP_ROLE } else { change.role };
        let has_acl = !new.is_syntax();
        change.put_routine(RoutineDescriptor { oid, owner, ..new });
        if has_acl {
            grant::apply_default_acl(change, Securable::Routine(oid), schema);
        }
        return Ok(oid);
    };
    if old.is_syntax() {
        let message = format!("{} {} already exists", old.kind.word(), old.name);
        return Err(SqlError::new(sqlstate::DUPLICATE_FUNCTION, message));
    }
    if !or_replace {
        let message = format!("function \"{}\" already exists with same argument types", new.name);
        return Err(SqlError::new(sqlstate::DUPLICATE_FUNCTION, message));
    }
    check_same_kind(old, &new)?;
    check_replacement(old, &new).map_err(|error| {
        let kind = old.kind.word().to_uppercase();
        error.with_hint(format!(
            "Use DROP {kind} {} first.",
            old.signature(&change.catalog, describe::names(change))
        ))
    })?;
    let (oid, owner, version) = (old.oid, old.owner, old.version + 1);
    change.put_routine(RoutineDescriptor { oid, owner, version, ..new });
    Ok(oid)
}

/// Changes the options, name, schema or owner of a routine.
///
/// # Errors
/// 42723 if the new signature is taken.
pub fn alter_routine(
    change: &mut CatalogChange,
    oid: Oid,
    alter: impl FnOnce(&mut RoutineDescriptor),
) -> Result<()> {
    let missing = || {
        SqlError::new(
            sqlstate::UNDEFINED_FUNCTION,
            format!("function with OID {oid} does not exist"),
        )
    };
    let mut routine = RoutineDescriptor::clone(change.catalog.routine(oid).ok_or_else(missing)?);
    let (owner, schema) = (routine.owner, routine.schema);
    alter(&mut routine);
    if is_temporary(schema) != is_temporary(routine.schema) {
        let message = "cannot move objects into or out of temporary schemas";
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
    }
    routine.version += 1;
    change.expect_schema(routine.schema, &routine.name)?;
    if with_same_signature(change, &routine).is_some_and(|other| other.oid != oid) {
        let types: Vec<_> = routine
            .inputs()
            .map(|own| own.ty.name(&change.catalog, describe::names(change)))
            .collect();
        let (name, types) = (&routine.name, types.join(", "));
        let schema = change.catalog.schema_name(routine.schema).unwrap_or_default();
        let message = format!("function {name}({types}) already exists in schema \"{schema}\"");
        return Err(SqlError::new(sqlstate::DUPLICATE_FUNCTION, message));
    }
    if routine.owner != owner {
        grant::transfer_acls(change, Securable::Routine(oid), routine.owner);
    }
    change.put_routine(routine);
    Ok(())
}

pub(crate) fn remove_routine(change: &mut CatalogChange, oid: Oid) {
    if let Some(class) = change.catalog.routine(oid).map(|own| own.class()) {
        change.drop_comments(class, oid, None);
    }
    change.catalog.remove_routine(oid);
    change.touched.insert(ObjectKey::Routine(oid));
    grant::drop_acls(change, Securable::Routine(oid));
}

pub(crate) fn with_same_signature<'c>(
    change: &'c CatalogChange,
    routine: &RoutineDescriptor,
) -> Option<&'c RoutineDescriptor> {
    let overloads = change.catalog.routines_named(routine.schema, &routine.name);
    let mut overloads =
        overloads.filter(|other| other.cast().is_none() || other.database == routine.database);
    overloads.find(|other| other.input_oids() == routine.input_oids()).map(|other| &**other)
}

fn check_same_kind(old: &RoutineDescriptor, new: &RoutineDescriptor) -> Result<()> {
    let kind = match old.kind {
        _ if old.kind.word() == new.kind.word() => return Ok(()),
        RoutineKind::Function => "a function",
        RoutineKind::Procedure => "a procedure",
        RoutineKind::Aggregate(_) => "an aggregate function",
        RoutineKind::Operator(_) => "an operator",
        RoutineKind::Cast(_) => "a cast",
    };
    Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, "cannot change routine kind")
        .with_detail(format!("\"{}\" is {kind}.", old.name)))
}

fn check_replacement(old: &RoutineDescriptor, new: &RoutineDescriptor) -> Result<()> {
    const RETURN_TYPE: &str = "cannot change return type of existing function";
    let invalid = |message: &str| SqlError::new(sqlstate::INVALID_FUNCTION_DEFINITION, message);
    if (old.returns.oid(), old.returns_set) != (new.returns.oid(), new.returns_set) {
        return Err(invalid(match old.is_procedure() {
            true => "cannot change whether a procedure has output parameters",
            false => RETURN_TYPE,
        }));
    }
    let column = |output: &Parameter| (output.name.clone(), output.ty.oid());
    if old.returns.oid() == datum::SqlType::Record.oid()
        && old.outputs().map(column).ne(new.outputs().map(column))
    {
        return Err(
            invalid(RETURN_TYPE).with_detail("Row type defined by OUT parameters is different.")
        );
    }
    for (was, is) in old.inputs().zip(new.inputs()) {
        if let Some(name) = was.name.as_ref().filter(|_| was.name != is.name) {
            return Err(invalid(&format!("cannot change name of input parameter \"{name}\"")));
        }
        if was.default.is_some() && is.default.is_none() {
            return Err(invalid("cannot remove parameter defaults from existing function"));
        }
    }
    Ok(())
}
