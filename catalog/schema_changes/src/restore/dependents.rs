//! Brings back what DROP ... CASCADE has taken: the backup's dependency graph says what that was.
//!
//! A dependent that exists is left alone. Each other one is tried on its own, and taken back if it fails; it is tried again
//! as long as others succeed, since it may need them. What remains is left out with a warning.
//!
//! Dependents find the objects that are not restored by name. Any role may have taken such a name since, so an object with
//! another owner than in the backup is not used.

use super::Source;
use super::copy::Copier;
use super::counterparts::Kind;
use crate::dependency::{Object, dependents};
use crate::describe::describe;
use crate::table::{self, column, trigger};
use crate::{CatalogChange, policy, types};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::definitions::{Context, Definition};
use catalog::snapshot::references;
use catalog::usage::{self, CallFinder};
use catalog::{Catalog, ColumnId, Oid, Result, TableDescriptor, ViewDescriptor};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;

/// A warning names so many objects.
const NAMED_MAX: usize = 10;

/// `roots`, which each come with their database, and all that dropping them would drop.
pub(super) fn closure(
    catalog: &Catalog,
    roots: impl Iterator<Item = (Oid, Object)>,
    finder: CallFinder,
) -> Vec<Object> {
    let (mut found, mut open) = (BTreeSet::new(), Vec::from_iter(roots));
    while let Some((database, object)) = open.pop() {
        if found.insert(object) {
            let all = dependents(catalog, database, object, Some(finder));
            open.extend(all.into_iter().map(|(own, _)| (database, own)));
        }
    }
    found.into_iter().collect()
}

pub(super) fn exists_without_it() -> SqlError {
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "RESTORE cannot add it to an object that exists")
}

impl Copier<'_> {
    /// Removes the policies that read a view which is still to be restored.
    pub(super) fn postpone_policies(&self, table: &mut TableDescriptor) {
        let comes_later = |relation: Oid| {
            self.source.query_of(relation).is_some()
                && self.postponed.contains(&Object::Relation(relation))
        };
        let policies = &mut table.row_security.policies;
        policies.retain(|policy| !policy.dependencies().any(|used| comes_later(used.relation)));
    }

    /// Restores the postponed objects. `materialized` has the materialized views among them, with their new storage.
    ///
    /// # Errors
    /// Those of an object that the statement names, or of a restored table's policy.
    pub(super) fn dependents(
        &mut self,
        source: &Source<'_>,
        materialized: &[TableDescriptor],
    ) -> Result<()> {
        self.restores_dependents = true;
        self.change.link_types()?;
        let mut pending = std::mem::take(&mut self.postponed);
        let failures = loop {
            let attempt =
                |object: &Object| Some((*object, self.attempt(*object, materialized).err()?));
            let failures: Vec<(Object, SqlError)> = pending.iter().filter_map(attempt).collect();
            if failures.is_empty() || failures.len() == pending.len() {
                break failures;
            }
            pending = failures.into_iter().map(|(object, _)| object).collect();
        };
        let names = self.describer(source);
        for (object, error) in failures {
            let name = describe(&names, object);
            // Without a policy, a table may show more rows.
            let guards_copy =
                matches!(object, Object::Policy(table, _) if self.copies.contains_key(&table));
            if guards_copy || source.named.contains(&object) {
                return Err(error.with_detail(format!("The restore needs {name}.")));
            }
            self.change.notice(format!("{name} is left out: {}", error.message));
        }
        Ok(())
    }

    /// For a statement without CASCADE: names the views and constraints that would come back with it.
    pub(super) fn mention_dependents(&mut self, source: &Source<'_>) {
        let (counterparts, catalog) = (self.counterparts(), &self.change.catalog);
        let find = |oid| counterparts.find(Kind::Relation, oid);
        let is_missing = |object: &&Object| match **object {
            Object::Relation(oid) => self.source.query_of(oid).is_some() && find(oid).is_none(),
            Object::Constraint(table, oid) if !self.copies.contains_key(&table) => {
                let holder = find(table).and_then(|table| catalog.table(table));
                let both = holder.zip(self.source.constraint(oid));
                both.is_some_and(|(holder, (_, old))| {
                    old.parent.is_none() && holder.constraint_named(&old.name).is_none()
                })
            }
            _ => false,
        };
        let missing: Vec<&Object> = source.dependents.iter().filter(is_missing).collect();
        let names = self.describer(source);
        let mut list: Vec<String> =
            missing.iter().take(NAMED_MAX).map(|object| describe(&names, **object)).collect();
        let more = missing.len() - list.len();
        list.extend((more > 0).then(|| format!("and {more} more")));
        if !list.is_empty() {
            let list = list.join(", ");
            self.change.notice(format!("only RESTORE ... CASCADE also brings back {list}"));
        }
    }

    /// Names objects as the backup has them.
    fn describer(&self, source: &Source<'_>) -> CatalogChange {
        let database = source.databases.first().map_or(0, |database| database.oid);
        CatalogChange::new(self.source, database, BOOTSTRAP_ROLE, &self.change.search_path)
    }

    /// Changes nothing if it fails.
    fn attempt(&mut self, object: Object, materialized: &[TableDescriptor]) -> Result<()> {
        let change = self.change.clone();
        let saved = (self.copies.clone(), self.substitutes.clone(), self.numbered.clone());
        let taken = self.taken.clone();
        let outcome = self.dependent(object, materialized).and_then(|()| {
            self.provide_sequences()?;
            self.change.link_types()
        });
        if outcome.is_err() {
            (*self.change, self.taken) = (change, taken);
            (self.copies, self.substitutes, self.numbered) = saved;
            self.wanted_sequences.clear();
        }
        outcome
    }

    fn dependent(&mut self, object: Object, materialized: &[TableDescriptor]) -> Result<()> {
        let source = self.source;
        let table =
            |oid: Oid| source.table(oid).ok_or_else(|| SqlError::no_table(&oid.to_string()));
        match object {
            Object::Schema(oid) => self.schema_like(oid).map(drop),
            Object::Type(oid) => {
                self.provide_type(oid).and_then(|()| self.provide_routines(Vec::new()))
            }
            Object::Routine(oid) => self.provide_routines(vec![oid]),
            Object::Extension(oid) => {
                source.extension(oid).map_or(Ok(()), |old| self.provide_extension(old))
            }
            Object::Collation(oid) => source
                .collations
                .get(&oid)
                .map_or(Ok(()), |old| self.provide_collations(old.database, &[Some(oid)], &[])),
            Object::TextSearch(oid) => self.provide_search_object(oid),
            Object::Relation(oid) => self.dependent_relation(oid, materialized),
            Object::Constraint(holder, oid) => self.dependent_constraint(table(holder)?, oid),
            Object::Policy(holder, oid) => self.dependent_policy(table(holder)?, oid),
            Object::Trigger(holder, oid) => self.dependent_trigger(holder, oid),
            // It comes with its view.
            Object::Default(holder, _) if source.view(holder).is_some() => Ok(()),
            Object::Default(holder, column) => self.dependent_default(table(holder)?, column),
            // It comes with its table.
            Object::Statistics(holder, _) if self.copies.contains_key(&holder) => Ok(()),
            Object::Statistics(..) => Err(exists_without_it()),
            // A consumer would get the changes of restored rows, and not the rows.
            Object::Listing(..) => Ok(()),
            // A restore must not start to delete the rows of a table that it leaves in place.
            Object::Expiration(_) | Object::EventTrigger(_) => Ok(()),
            Object::Index(_)
            | Object::Column(..)
            | Object::Attribute(..)
            | Object::DomainCheck(..) => {
                if self.has_part(object) == Some(true) {
                    Ok(())
                } else {
                    Err(exists_without_it())
                }
            }
        }
    }

    /// Whether the table or type that an index, column, attribute or domain check belongs to has it here.
    fn has_part(&self, object: Object) -> Option<bool> {
        let (source, catalog, counterparts) =
            (self.source, &self.change.catalog, self.counterparts());
        let ty = |oid| catalog.defined_type(counterparts.find(Kind::Type, oid)?);
        Some(match object {
            Object::Index(oid) => counterparts.find(Kind::Relation, oid).is_some(),
            Object::Column(oid, id) => {
                let new = counterparts.find(Kind::Relation, oid)?;
                let name = self.column_names(source.table(oid)?, new, &[id]).pop()?;
                catalog.table(new)?.column_named(&name).is_some()
            }
            Object::Attribute(oid, at) => {
                let name = &source.defined_type(oid)?.attributes().get(at)?.name;
                ty(oid)?.attributes().iter().any(|own| own.name == *name)
            }
            Object::DomainCheck(oid, check) => {
                let name = &source.domain_check(check)?.1.name;
                ty(oid)?.domain()?.checks.iter().any(|own| own.name == *name)
            }
            _ => false,
        })
    }

    fn dependent_relation(&mut self, oid: Oid, materialized: &[TableDescriptor]) -> Result<()> {
        let source = self.source;
        if self.copies.contains_key(&oid) {
            return Ok(());
        }
        let Some(old) = source.as_view(oid) else {
            self.wanted_sequences.push(oid);
            return Ok(());
        };
        let catalog = &self.change.catalog;
        let existing = self.counterparts().find(Kind::Relation, oid);
        if existing.is_some_and(|own| catalog.query_of(own).is_some()) {
            return Ok(());
        }
        match materialized.iter().find(|table| table.oid == oid) {
            Some(table) => self.place_tables(vec![table.clone()], None)?,
            None => self.dependent_view(&old)?,
        }
        self.check_definitions(self.current(oid))
    }

    fn dependent_view(&mut self, old: &ViewDescriptor) -> Result<()> {
        let types: Vec<_> = old.columns.iter().map(|column| &column.ty).collect();
        let collations: Vec<_> = old.columns.iter().map(|column| column.collation).collect();
        self.provide(old.database, &types, &[])?;
        self.provide_collations(old.database, &collations, &[])?;
        let texts: Vec<_> = old.definitions().into_iter().map(|(_, text)| text).collect();
        let functions = old.triggers.iter().filter_map(|trigger| trigger.function.routine());
        self.provide_for(old.database, &texts, functions.collect())?;
        let schema = self.schema_like(old.schema)?;
        self.change.expect_free_name(schema, &old.name)?;
        types::expect_free_type_name(self.change, schema, &old.name)?;
        self.view(old, schema)
    }

    fn dependent_policy(&mut self, old: &TableDescriptor, oid: Oid) -> Result<()> {
        let holder = self.holder(old.oid)?;
        let Some(policy) = old.row_security.policies.iter().find(|own| own.oid == oid) else {
            return Ok(());
        };
        let present = self.change.table(holder)?;
        let is_it =
            |name: &str, own: Oid| name == policy.name || self.is_same_cluster && own == oid;
        if present.row_security.policies.iter().any(|own| is_it(&own.name, own.oid)) {
            return Ok(());
        }
        let texts = policy.using.iter().chain(&policy.with_check);
        let texts = texts.map(|own| Definition { sql: &own.sql, context: Context::Policy(old) });
        self.provide_for(old.database, &texts.collect::<Vec<_>>(), Vec::new())?;
        let mut policies = vec![policy.clone()];
        self.policies(&mut policies)?;
        for policy in policies {
            let new = policy::create_policy(self.change, holder, policy)?;
            self.copies.insert(oid, new);
        }
        self.check_definitions(holder)
    }

    fn dependent_trigger(&mut self, relation: Oid, oid: Oid) -> Result<()> {
        let source = self.source;
        let Some((_, old)) = source.trigger(oid).filter(|(_, own)| own.parent.is_none()) else {
            return Ok(());
        };
        let holder = self.holder(relation)?;
        let mut present = self.change.catalog.triggers_on(holder).iter();
        if present.any(|own| own.name == old.name || self.is_same_cluster && own.oid == oid) {
            return Ok(());
        }
        let (table, mut trigger) = (source.table(relation), old.clone());
        let context = table.map_or(Context::Row(None), |table| Context::Trigger(table));
        let texts: Vec<_> = old.when.iter().map(|sql| Definition { sql, context }).collect();
        let database =
            table.map(|own| own.database).or(source.view(relation).map(|own| own.database));
        let functions = old.function.routine().into_iter().collect();
        self.provide_for(database.unwrap_or_default(), &texts, functions)?;
        if let Some(table) = table {
            let names = self.column_names(table, holder, &old.update_columns);
            trigger.update_columns = table::column_ids(&*self.change.table(holder)?, &names)?;
        }
        self.triggers(std::slice::from_mut(&mut trigger), false);
        let new = trigger::create_trigger(self.change, holder, trigger, false)?;
        self.copies.insert(oid, new);
        self.check_definitions(holder)
    }

    fn dependent_default(&mut self, old: &TableDescriptor, id: ColumnId) -> Result<()> {
        let holder = self.holder(old.oid)?;
        let present = self.change.table(holder)?;
        let (Some(column), Some(name)) =
            (old.column(id), self.column_names(old, holder, &[id]).pop())
        else {
            return Ok(());
        };
        let found = present.column_named(&name);
        let (_, found) = found.ok_or_else(|| SqlError::no_column(&name, &present.name))?;
        let Some(sql) = column.default.as_ref().filter(|_| found.default.is_none()) else {
            return Ok(());
        };
        self.wanted_sequences.extend(&column.default_sequences);
        let text = Definition { sql, context: Context::Default(&column.ty) };
        self.provide_for(old.database, &[text], Vec::new())?;
        let mut column = column.clone();
        self.redirect_default(&mut column);
        column::set_default(self.change, holder, &name, column.default.as_ref())?;
        self.note_numbered(holder, &name);
        self.check_definitions(holder)
    }

    /// Provides the collations, types, routines and sequences that `texts` name, and these `routines`.
    pub(super) fn provide_for(
        &mut self,
        database: Oid,
        texts: &[Definition<'_>],
        mut routines: Vec<Oid>,
    ) -> Result<()> {
        let sql: Vec<&str> = texts.iter().map(|text| text.sql).collect();
        self.provide_collations(database, &[], &sql)?;
        self.provide(database, &[], &sql)?;
        routines.extend(
            texts.iter().flat_map(|own| usage::routines_called(self.source, database, *own, None)),
        );
        self.provide_routines(routines)?;
        self.provide_sequences()
    }

    /// The table or view here that gets a constraint, trigger, policy or default of `old`.
    pub(super) fn holder(&self, old: Oid) -> Result<Oid> {
        if let Some(copy) = self.copies.get(&old) {
            return Ok(*copy);
        }
        let found = self.counterparts().find(Kind::Relation, old);
        let new = found.and_then(|oid| self.change.catalog.relation_by_oid(oid));
        match self.source.relation_by_oid(old).zip(new) {
            Some((was, is)) if self.is_trusted([old, is.oid()], [was.owner(), is.owner()]) => {
                Ok(is.oid())
            }
            Some((_, is)) => Err(self.another_owner(is.name(), is.owner())),
            None => Err(SqlError::new(sqlstate::UNDEFINED_TABLE, "its table does not exist")),
        }
    }

    /// Whether the object `new` here may be treated like `old` of the backup.
    pub(super) fn is_trusted(&self, [old, new]: [Oid; 2], [old_owner, owner]: [Oid; 2]) -> bool {
        let (was, is) = (self.source.role_name(old_owner), self.change.catalog.role_name(owner));
        !self.are_privileges_enforced
            || self.copies.get(&old) == Some(&new)
            || self.is_same_cluster && (old == new || old_owner == owner)
            || [self.heir(&was), was].contains(&is)
    }

    /// For an existing object that the restored ones are to use in the place of one of the backup.
    ///
    /// # Errors
    /// 42501 if it belongs to another role, which is no superuser.
    pub(super) fn check_owner(
        &self,
        objects: [Oid; 2],
        owners: [Oid; 2],
        name: &str,
    ) -> Result<()> {
        if self.is_trusted(objects, owners) || self.is_superuser(owners[1]) {
            return Ok(());
        }
        Err(self
            .another_owner(name, owners[1])
            .with_hint("Drop or rename it, or change its owner."))
    }

    pub(super) fn is_superuser(&self, role: Oid) -> bool {
        self.change.catalog.role(role).is_some_and(|role| role.superuser)
    }

    pub(super) fn another_owner(&self, name: &str, owner: Oid) -> SqlError {
        let owner = self.change.catalog.role_name(owner);
        let message =
            format!("\"{name}\" is now another object, which belongs to role \"{owner}\"");
        SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message)
    }

    /// # Errors
    /// 42P17 if a definition of the table or view `oid` does not bind.
    pub(super) fn check_definitions(&mut self, oid: Oid) -> Result<()> {
        self.change.link_types()?;
        let change = &*self.change;
        let Some(bind) = change.call_finder else { return Ok(()) };
        let texts = references::holders(&change.catalog, [oid]).definitions();
        match texts
            .iter()
            .find(|(.., text)| bind(&change.catalog, change.database, *text).is_none())
        {
            Some(_) => Err(SqlError::new(
                sqlstate::INVALID_OBJECT_DEFINITION,
                "the objects that it uses have changed",
            )),
            None => Ok(()),
        }
    }
}
