//! CREATE, ALTER and DROP of routines. The binder has checked signatures and bodies.

use super::dependency::{Edge, Object};
use super::name::mentions;
use super::type_users::definition_owner;
use super::{CatalogChange, DropBehavior};
use crate::bootstrap::BOOTSTRAP_ROLE;
use crate::definitions::CallFinder;
use crate::deparse::Names;
use crate::persistence::ObjectKey;
use crate::routine::{Parameter, RoutineDescriptor, RoutineKind};
use crate::{Catalog, CatalogError, Oid, Result, Securable};

impl CatalogChange {
    /// Without a finder, stored text depends on every overload of the names that it calls.
    pub fn find_calls_with(&mut self, finder: CallFinder) {
        self.call_finder = Some(finder);
    }

    /// # Errors
    /// 42723 if the signature is taken; 42809 or 42P13 for a replacement that would break existing calls.
    pub fn create_routine(&mut self, mut new: RoutineDescriptor, or_replace: bool) -> Result<Oid> {
        if new.cast().is_none() {
            self.expect_schema(new.schema, &new.name)?;
        }
        new.database = self.database;
        let Some(old) = self.with_same_signature(&new) else {
            let (oid, schema) = (self.allocate_oid(), new.schema);
            let owner = if new.cast().is_some() { BOOTSTRAP_ROLE } else { self.role };
            let has_acl = !new.is_syntax();
            self.put_routine(RoutineDescriptor { oid, owner, ..new });
            if has_acl {
                self.apply_default_acl(Securable::Routine(oid), schema);
            }
            return Ok(oid);
        };
        if old.is_syntax() {
            let message = format!("{} {} already exists", old.kind.word(), old.name);
            return Err(CatalogError::new("42723", message));
        }
        if !or_replace {
            let message =
                format!("function \"{}\" already exists with same argument types", new.name);
            return Err(CatalogError::new("42723", message));
        }
        check_same_kind(old, &new)?;
        check_replacement(old, &new).map_err(|error| {
            let kind = old.kind.word().to_uppercase();
            error.hint(format!(
                "Use DROP {kind} {} first.",
                old.signature(&self.catalog, self.names())
            ))
        })?;
        let (oid, owner, version) = (old.oid, old.owner, old.version + 1);
        self.put_routine(RoutineDescriptor { oid, owner, version, ..new });
        Ok(oid)
    }

    /// Changes the options, name, schema or owner of a routine.
    ///
    /// # Errors
    /// 42723 if the new signature is taken.
    pub fn alter_routine(
        &mut self,
        oid: Oid,
        alter: impl FnOnce(&mut RoutineDescriptor),
    ) -> Result<()> {
        let missing =
            || CatalogError::new("42883", format!("function with OID {oid} does not exist"));
        let mut routine = RoutineDescriptor::clone(self.catalog.routine(oid).ok_or_else(missing)?);
        let owner = routine.owner;
        alter(&mut routine);
        routine.version += 1;
        self.expect_schema(routine.schema, &routine.name)?;
        if self.with_same_signature(&routine).is_some_and(|other| other.oid != oid) {
            let types: Vec<_> =
                routine.inputs().map(|own| own.ty.name(&self.catalog, self.names())).collect();
            let (name, types) = (&routine.name, types.join(", "));
            let schema = self.catalog.schema_name(routine.schema).unwrap_or_default();
            let message = format!("function {name}({types}) already exists in schema \"{schema}\"");
            return Err(CatalogError::new("42723", message));
        }
        if routine.owner != owner {
            self.transfer_acls(Securable::Routine(oid), routine.owner);
        }
        self.put_routine(routine);
        Ok(())
    }

    /// # Errors
    /// 2BP01 if other objects depend on them.
    pub fn drop_routines(&mut self, oids: &[Oid], behavior: DropBehavior) -> Result<()> {
        let targets: Vec<_> = oids.iter().copied().map(Object::Routine).collect();
        self.drop_objects(&targets, behavior)
    }

    pub(super) fn put_routine(&mut self, routine: RoutineDescriptor) {
        self.touched.insert(ObjectKey::Routine(routine.oid));
        self.catalog.put_routine(routine);
    }

    pub(super) fn remove_routine(&mut self, oid: Oid) {
        if let Some(class) = self.catalog.routine(oid).map(|own| own.class()) {
            self.drop_comments(class, oid, None);
        }
        self.catalog.remove_routine(oid);
        self.touched.insert(ObjectKey::Routine(oid));
        self.drop_acls(Securable::Routine(oid));
    }

    pub(super) fn shown_routine(&self, oid: Oid) -> String {
        let routine = self.catalog.routine(oid);
        routine.map(|own| own.description(&self.catalog, self.names())).unwrap_or_default()
    }

    pub(super) fn with_same_signature(
        &self,
        routine: &RoutineDescriptor,
    ) -> Option<&RoutineDescriptor> {
        let overloads = self.catalog.routines_named(routine.schema, &routine.name);
        let mut overloads =
            overloads.filter(|other| other.cast().is_none() || other.database == routine.database);
        overloads.find(|other| other.input_oids() == routine.input_oids()).map(|other| &**other)
    }

    fn names(&self) -> Names<'_> {
        Names::new(self.database, &self.search_path)
    }
}

pub(super) fn routine_users(
    catalog: &Catalog,
    oid: Oid,
    finder: Option<CallFinder>,
    add: &mut impl FnMut(Object, Edge),
) {
    let Some(routine) = catalog.routine(oid) else { return };
    let schema = catalog.schema_name(routine.schema).unwrap_or_default();
    for (owner, place, definition) in
        catalog.mentioning(routine.database, [&*routine.name]).definitions()
    {
        if mentions(definition.sql, schema, &routine.name)
            && catalog.routines_called(routine.database, definition, finder).contains(&oid)
        {
            add(definition_owner(catalog, owner, place), Edge::Normal);
        }
    }
    let users = catalog.holders_of(crate::snapshot::references::Reference::Use(oid));
    for (relation, trigger) in users.triggers() {
        if trigger.function.routine() == Some(oid) {
            add(Object::Trigger(relation, trigger.oid), Edge::Normal);
        }
    }
    for user in users.routines() {
        if user.routines_used().any(|used| used == oid) {
            add(Object::Routine(user.oid), Edge::Normal);
        }
    }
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
    Err(CatalogError::new("42809", "cannot change routine kind")
        .detail(format!("\"{}\" is {kind}.", old.name)))
}

fn check_replacement(old: &RoutineDescriptor, new: &RoutineDescriptor) -> Result<()> {
    const RETURN_TYPE: &str = "cannot change return type of existing function";
    let invalid = |message: &str| CatalogError::new("42P13", message);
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
        return Err(invalid(RETURN_TYPE).detail("Row type defined by OUT parameters is different."));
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
