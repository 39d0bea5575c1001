//! Copies a database or some tables from the catalog of a backup, under new OIDs. Roles are matched by name.

use super::counterparts::Counterparts;
use super::{Identifiers, NumberedColumn, Restored, Selection, Source, TableName};
use crate::dependency::Object;
use crate::{CatalogChange, grant, namespace, types};
use catalog::acl::{DefaultAcl, PUBLIC};
use catalog::builtin::class;
use catalog::builtin::roles::DATABASE_OWNER;
use catalog::inheritance::Inheritance;
use catalog::naming::free_name;
use catalog::publication::Publishing;
use catalog::snapshot::acls::is_initial_schema;
use catalog::sql_text::{rename_table, requalified};
use catalog::{
    Catalog, CommentKey, ConstraintKind, DatabaseDescriptor, Oid, Result, RoleDescriptor,
    SchemaDescriptor, Securable, SequenceDescriptor, TableDescriptor, ViewDescriptor, statistics,
};
use sql_error::SqlError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use syntax::schema::ReplicaIdentity;

/// As for every identifier.
const NAME_BYTES_MAX: usize = 63;

pub(super) struct Copier<'a> {
    pub(super) change: &'a mut CatalogChange,
    pub(super) source: &'a Catalog,
    pub(super) is_same_cluster: bool,
    /// The OID of each copy, by that of its original.
    pub(super) copies: BTreeMap<Oid, Oid>,
    /// Objects of the backup whose place an existing one takes.
    pub(super) substitutes: BTreeMap<Oid, Oid>,
    /// The schemas and names of the relations that are being copied.
    pub(super) taken: BTreeSet<(Oid, String)>,
    pub(super) wanted_sequences: Vec<Oid>,
    pub(super) numbered: BTreeSet<NumberedColumn>,
    /// Objects of the backup that are restored after the tables.
    pub(super) postponed: Vec<Object>,
    /// Those are being restored.
    pub(super) restores_dependents: bool,
    /// The statement has `AS`, so the original table may still be in use.
    pub(super) has_new_name: bool,
    missing_roles: BTreeSet<String>,
    /// Objects of a missing role then go to a role without privileges, and not to the restoring one.
    pub(super) are_privileges_enforced: bool,
}

impl<'a> Copier<'a> {
    pub fn new(
        change: &'a mut CatalogChange,
        source: &'a Source<'a>,
        are_privileges_enforced: bool,
    ) -> Self {
        Self {
            change,
            source: source.catalog,
            is_same_cluster: source.is_same_cluster,
            copies: BTreeMap::new(),
            substitutes: BTreeMap::new(),
            taken: BTreeSet::new(),
            wanted_sequences: Vec::new(),
            numbered: BTreeSet::new(),
            postponed: Vec::new(),
            restores_dependents: false,
            has_new_name: false,
            missing_roles: BTreeSet::new(),
            are_privileges_enforced,
        }
    }

    /// The arguments still have the OIDs of the backup.
    pub fn database(
        mut self,
        database: DatabaseDescriptor,
        tables: Vec<TableDescriptor>,
    ) -> Result<Restored> {
        let (source, old) = (self.source, database.oid);
        namespace::expect_free_database(self.change, &database.name)
            .map_err(|error| error.with_hint("Add AS and another name."))?;
        // This may allocate an OID too.
        let owner = self.owner(database.owner);
        let oid = self.allocate(old);
        self.change.put_database(DatabaseDescriptor { oid, owner, ..database });
        // The OID after a database's marks its first schema.
        let initial = self.change.allocate_oid();
        self.copies.extend(
            source
                .schemas_of(old)
                .filter(|schema| is_initial_schema(schema))
                .map(|schema| (schema.oid, initial)),
        );
        for schema in source.schemas_of(old) {
            let copy = SchemaDescriptor {
                oid: self.allocate(schema.oid),
                database: oid,
                name: schema.name.clone(),
                owner: self.owner(schema.owner),
            };
            self.change.put_schema(copy);
        }
        self.publications(old, oid)?;
        self.allocate_tables(&tables);
        for view in source.views_of(old) {
            self.allocate(view.oid);
        }
        self.all_collations(old);
        self.all_search_objects(old);
        self.all_types(old);
        for sequence in source.sequences_of(old) {
            self.sequence(sequence, self.copies[&sequence.schema], sequence.name.clone());
        }
        self.all_routines(old, oid)?;
        self.event_triggers(old, oid)?;
        for table in tables {
            let schema = self.copies[&table.schema];
            self.table(TableDescriptor { database: oid, schema, ..table })?;
        }
        source.views_of(old).try_for_each(|view| self.view(view, self.current(view.schema)))?;
        self.database_settings(old, oid);
        self.default_acls(oid, |default| default.database == old);
        Ok(self.finish(oid))
    }

    /// Into the database of the change, with what the tables need, and with their dependents if `source` cascades.
    pub fn tables(mut self, source: &Source<'_>, tables: Vec<TableDescriptor>) -> Result<Restored> {
        let new_name = match source.selection {
            Selection::Tables { new_name, .. } => new_name.as_ref(),
            _ => None,
        };
        self.has_new_name = new_name.is_some();
        let (materialized, mut tables): (Vec<_>, Vec<_>) =
            tables.into_iter().partition(|table| table.materialized.is_some());
        if source.selection.cascades() {
            self.postponed.clone_from(&source.dependents);
            tables.iter_mut().for_each(|table| self.postpone_policies(table));
        }
        self.place_tables(tables, new_name)?;
        self.dependents(source, &materialized)?;
        if !source.selection.cascades() && new_name.is_none() {
            self.mention_dependents(source);
        }
        let database = self.change.database;
        if let [Object::Schema(old)] = source.named[..]
            && self.copies.contains_key(&old)
        {
            self.default_acls(database, |default| default.schema == old);
        }
        Ok(self.finish(database))
    }

    /// With the sequences that the tables own or that their defaults would lack.
    pub(super) fn place_tables(
        &mut self,
        mut tables: Vec<TableDescriptor>,
        new_name: Option<&TableName>,
    ) -> Result<()> {
        let database = super::own_database(self.change)?.oid;
        self.allocate_tables(&tables);
        for table in &mut tables {
            self.collations_for(table)?;
            self.types_for(table)?;
            self.routines_for(table)?;
            table.schema = match new_name.and_then(|name| name.schema.as_ref()) {
                Some(name) => self
                    .change
                    .catalog
                    .schema_oid(database, name)
                    .ok_or_else(|| SqlError::no_schema(name))?,
                None => self.schema_like(table.schema)?,
            };
            table.database = database;
            new_name.iter().for_each(|name| self.rename(table, &name.name));
            self.change.expect_schema(table.schema, &table.name)?;
            self.change
                .expect_free_name(table.schema, &table.name)
                .map_err(|error| error.with_hint("Add AS and another name."))?;
            types::expect_free_type_name(self.change, table.schema, &table.name)?;
            if !self.taken.insert((table.schema, table.name.clone())) {
                return Err(SqlError::duplicate_relation(&table.name));
            }
        }
        for table in &mut tables {
            self.name_dependents(table);
            let used = table.columns.iter().flat_map(|column| &column.default_sequences);
            self.wanted_sequences.extend(used);
        }
        self.provide_sequences()?;
        let mut columns = Vec::new();
        for mut table in tables {
            self.postpone_foreign_keys(&mut table);
            let numbered = table
                .columns
                .iter()
                .filter(|column| column.default.is_some() || column.identity.is_some());
            columns.extend(numbered.map(|column| (self.current(table.oid), column.name.clone())));
            self.table(table)?;
        }
        self.change.link_types()?;
        columns.iter().for_each(|(table, name)| self.note_numbered(*table, name));
        Ok(())
    }

    pub(super) fn counterparts(&self) -> Counterparts<'_> {
        Counterparts {
            source: self.source,
            target: &self.change.catalog,
            database: self.change.database,
            is_same_cluster: self.is_same_cluster,
            copies: &self.copies,
        }
    }

    /// Applies `AS name`. If `events` becomes `old`, its partition `events_1` becomes `old_1`, and `rest` `old_rest`.
    fn rename(&self, table: &mut TableDescriptor, to: &str) {
        let restored =
            self.source.ancestors(table.oid).filter(|own| self.copies.contains_key(&own.oid));
        let name = match restored.last() {
            None => to.to_owned(),
            Some(root) => {
                let own =
                    table.name.strip_prefix(&format!("{}_", root.name)).unwrap_or(&table.name);
                free_name(to, own, "", |name| {
                    self.change.catalog.relation(table.schema, name).is_some()
                })
            }
        };
        for policy in &mut table.row_security.policies {
            for own in policy.using.iter_mut().chain(&mut policy.with_check) {
                own.sql = own.sql.renamed(|sql| requalified(sql, &table.name, &name));
            }
        }
        rename_table(table, &name);
    }

    /// Names the indexes after the table, and copies the sequences that it owns.
    fn name_dependents(&mut self, table: &mut TableDescriptor) {
        let source = self.source;
        let old_name = source.table(table.oid).map_or("", |old| &old.name);
        let (schema, new_name) = (table.schema, table.name.clone());
        let follow = |name: &str| {
            name.strip_prefix(old_name)
                .map_or_else(|| name.to_owned(), |rest| format!("{new_name}{rest}"))
        };
        for index in &mut table.indexes {
            index.name = self.take_name(schema, &follow(&index.name));
            let constraint = table
                .constraints
                .iter_mut()
                .find(|constraint| constraint.index() == Some(index.oid));
            constraint.into_iter().for_each(|constraint| constraint.name.clone_from(&index.name));
        }
        for sequence in source.sequences_owned_by(table.oid) {
            let name = self.take_name(schema, &follow(&sequence.name));
            self.sequence(sequence, schema, name);
        }
    }

    pub(super) fn take_name(&mut self, schema: Oid, wanted: &str) -> String {
        let is_taken = |name: &str| {
            self.change.catalog.relation(schema, name).is_some()
                || self.taken.contains(&(schema, name.to_owned()))
        };
        let name = free_name(wanted, "", "", is_taken);
        self.taken.insert((schema, name.clone()));
        name
    }

    /// The schema with the name that `old` has in the backup. It is created if need be.
    ///
    /// # Errors
    /// 42501 if another role's schema has the name. That role could drop and replace the restored objects.
    pub(super) fn schema_like(&mut self, old: Oid) -> Result<Oid> {
        let schema =
            self.source.schema(old).ok_or_else(|| SqlError::no_schema(&old.to_string()))?;
        if let Some(existing) = self.change.catalog.schema_named(self.change.database, &schema.name)
        {
            // The database's owner has `public`, and can drop the whole database anyway.
            if existing.owner != DATABASE_OWNER {
                self.check_owner(
                    [old, existing.oid],
                    [schema.owner, existing.owner],
                    &schema.name,
                )?;
            }
            return Ok(existing.oid);
        }
        let owner = self.owner(schema.owner);
        let oid = namespace::create_schema(self.change, &schema.name, owner)?;
        self.copies.insert(old, oid);
        Ok(oid)
    }

    pub(super) fn allocate(&mut self, old: Oid) -> Oid {
        *self.copies.entry(old).or_insert_with(|| self.change.allocate_oid())
    }

    /// Before any table is copied, since foreign keys and sequences refer to them.
    fn allocate_tables(&mut self, tables: &[TableDescriptor]) {
        for table in tables {
            for old in std::iter::once(table.oid).chain(table.indexes.iter().map(|index| index.oid))
            {
                self.allocate(old);
            }
        }
    }

    /// System relations keep their OIDs.
    pub(super) fn current(&self, old: Oid) -> Oid {
        self.copies.get(&old).or(self.substitutes.get(&old)).copied().unwrap_or(old)
    }

    pub(super) fn role(&mut self, old: Oid) -> Option<Oid> {
        if old == PUBLIC {
            return Some(PUBLIC);
        }
        let name = self.source.role_name(old);
        let found = self.change.catalog.role_named(&name).map(|role| role.oid);
        self.missing_roles.extend(found.is_none().then_some(name));
        found
    }

    pub(super) fn owner(&mut self, old: Oid) -> Oid {
        self.role(old).unwrap_or_else(|| {
            let name = self.heir(&self.source.role_name(old));
            self.change.catalog.role_named(&name).map(|role| role.oid).unwrap_or_else(|| {
                let oid = self.change.allocate_oid();
                self.change.put_role(RoleDescriptor { oid, ..RoleDescriptor::named(name) });
                oid
            })
        })
    }

    /// The role that owns the objects of a `missing` one. Views, cascades and index builds use their owner's privileges.
    pub(super) fn heir(&self, missing: &str) -> String {
        if !self.are_privileges_enforced {
            return self.change.catalog.role_name(self.change.role);
        }
        let mut name = format!("restored_{missing}");
        name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
        name
    }

    pub(super) fn sequence(&mut self, old: &Arc<SequenceDescriptor>, schema: Oid, name: String) {
        let database = self
            .change
            .catalog
            .schema(schema)
            .map_or(self.change.database, |schema| schema.database);
        let owned_by =
            old.owned_by.and_then(|(table, column)| Some((*self.copies.get(&table)?, column)));
        let (oid, owner) = (self.allocate(old.oid), self.owner(old.owner));
        self.change.put_sequence(SequenceDescriptor {
            oid,
            database,
            schema,
            name,
            owner,
            owned_by,
            ..SequenceDescriptor::clone(old)
        });
    }

    /// `table` has its new place and names. Its sequences exist.
    fn table(&mut self, mut table: TableDescriptor) -> Result<()> {
        self.partition_links(&mut table);
        self.inheritance_links(&mut table);
        self.triggers(&mut table.triggers, table.partition_of.is_some());
        self.policies(&mut table.row_security.policies)?;
        self.statistics_objects(&mut table);
        self.publishing(&mut table.publishing);
        (table.oid, table.owner) = (self.current(table.oid), self.owner(table.owner));
        table.indexes.iter_mut().for_each(|index| index.oid = self.current(index.oid));
        table.types_mut().for_each(|ty| *ty = self.retyped(ty));
        table.columns.iter_mut().for_each(|column| self.recollate(&mut column.collation));
        let keys = table.indexes.iter_mut().flat_map(|index| &mut index.collations);
        keys.for_each(|key| self.recollate(&mut key.collation));
        for dependency in table.materialized.iter_mut().flat_map(|view| &mut view.dependencies) {
            self.relocate(dependency)?;
        }
        for column in &mut table.columns {
            column
                .identity
                .iter_mut()
                .for_each(|identity| identity.sequence = self.current(identity.sequence));
            self.redirect_default(column);
        }
        for constraint in &mut table.constraints {
            match &mut constraint.kind {
                ConstraintKind::PrimaryKey { index }
                | ConstraintKind::Unique { index }
                | ConstraintKind::Exclusion { index } => *index = self.current(*index),
                ConstraintKind::Check(_) => {}
                ConstraintKind::ForeignKey(key) => {
                    key.referenced_table = self.current(key.referenced_table);
                    key.referenced_index = self.current(key.referenced_index);
                }
            }
            constraint.oid = self.allocate(constraint.oid);
        }
        self.change.put_table(table);
        Ok(())
    }

    /// An object follows its table, unless it was in another schema and one of that name exists here. It gets another name
    /// if its own is taken.
    fn statistics_objects(&mut self, table: &mut TableDescriptor) {
        let old_schema = self.source.table(table.oid).map(|old| old.schema);
        for mut own in std::mem::take(&mut table.statistics) {
            let catalog = &self.change.catalog;
            let other = self.source.schema(own.schema).filter(|it| Some(it.oid) != old_schema);
            let other = other.and_then(|it| catalog.schema_named(table.database, &it.name));
            let schema = other.map_or(table.schema, |it| it.oid);
            own.name = free_name(&own.name, "", "", |name| {
                statistics::statistics_named(catalog, schema, name).is_some()
                    || table.statistics.iter().any(|it| it.schema == schema && it.name == name)
            });
            (own.oid, own.schema) = (self.allocate(own.oid), schema);
            table.statistics.push(own);
        }
    }

    /// Those of the database `old`, whose schemas have their copies in `new`.
    fn publications(&mut self, old: Oid, new: Oid) -> Result<()> {
        let mut publications = self.source.publications_of(old).to_vec();
        for own in &mut publications {
            (own.oid, own.owner) = (self.allocate(own.oid), self.owner(own.owner));
            for listed in &mut own.schemas {
                (listed.oid, listed.schema) =
                    (self.allocate(listed.oid), self.current(listed.schema));
            }
        }
        namespace::alter_database(self.change, new, |database| {
            (database.publications, database.change_log) = (publications, None)
        })
    }

    /// Those of the database `old`, whose routines have their copies in `new`.
    fn event_triggers(&mut self, old: Oid, new: Oid) -> Result<()> {
        let mut triggers = self.source.event_triggers_of(old).to_vec();
        for own in &mut triggers {
            (own.oid, own.owner) = (self.allocate(own.oid), self.owner(own.owner));
            own.function = self.current(own.function);
        }
        namespace::alter_database(self.change, new, |database| database.event_triggers = triggers)
    }

    /// A table stays only in the publications that are restored with it.
    fn publishing(&mut self, publishing: &mut Publishing) {
        if let ReplicaIdentity::Index(index) = &mut publishing.identity {
            *index = self.copies.get(index).copied().unwrap_or_default();
        }
        publishing.listings.retain(|own| self.copies.contains_key(&own.publication));
        for own in &mut publishing.listings {
            (own.oid, own.publication) = (self.allocate(own.oid), self.current(own.publication));
        }
    }

    /// A partition that is restored without its parent becomes a table of its own.
    fn partition_links(&mut self, table: &mut TableDescriptor) {
        table.partition_of.take_if(|link| !self.copies.contains_key(&link.parent));
        table.partition_of.iter_mut().for_each(|link| link.parent = self.current(link.parent));
        let of_indexes = table.indexes.iter_mut().map(|own| &mut own.parent);
        for parent in of_indexes.chain(table.constraints.iter_mut().map(|own| &mut own.parent)) {
            *parent = parent.filter(|_| table.partition_of.is_some()).map(|old| self.allocate(old));
        }
        for part in table.partition_key.iter_mut().flat_map(|key| &mut key.parts) {
            self.recollate(&mut part.collation);
        }
    }

    /// Only the links between tables that are restored together remain.
    fn inheritance_links(&mut self, table: &mut TableDescriptor) {
        let source = self.source;
        table.inheritance.parents.retain(|parent| self.copies.contains_key(parent));
        source.forget_stale_members(table);
        let Inheritance { parents, children, checks, .. } = &mut table.inheritance;
        children.retain(|child| self.copies.contains_key(child));
        for oid in parents.iter_mut().chain(children).chain(checks) {
            *oid = self.allocate(*oid);
        }
    }

    pub(super) fn view(&mut self, old: &ViewDescriptor, schema: Oid) -> Result<()> {
        let (oid, database) = (self.allocate(old.oid), self.database_of(schema));
        let owner = self.owner(old.owner);
        let mut view = ViewDescriptor { oid, database, schema, owner, ..old.clone() };
        view.columns.iter_mut().for_each(|column| column.ty = self.retyped(&column.ty));
        view.columns.iter_mut().for_each(|column| self.recollate(&mut column.collation));
        view.dependencies.iter_mut().try_for_each(|used| self.relocate(used))?;
        self.triggers(&mut view.triggers, false);
        self.change.put_view(view);
        Ok(())
    }

    /// What ALTER DATABASE ... SET has stored.
    fn database_settings(&mut self, old: Oid, database: Oid) {
        let source = self.source;
        for ((_, role), settings) in source.settings().filter(|(scope, _)| scope.0 == old) {
            let Some(role) = self.role(*role) else { continue };
            settings.iter().for_each(|(name, value)| {
                namespace::set_setting(self.change, database, role, name, Some(value.clone()))
            });
        }
    }

    /// What ALTER DEFAULT PRIVILEGES has stored.
    fn default_acls(&mut self, database: Oid, is_meant: impl Fn(&DefaultAcl) -> bool) {
        let source = self.source;
        for default in source.default_acls().filter(|default| is_meant(default)) {
            let Some(role) = self.role(default.role) else { continue };
            let acl = default.acl.with_roles(role, |old| self.role(old));
            let (oid, schema) = (self.change.allocate_oid(), self.current(default.schema));
            grant::store_default_acl(
                self.change,
                DefaultAcl { oid, database, role, schema, kind: default.kind, acl },
            );
        }
    }

    /// Adds privileges and comments to the copies, which are in `database`.
    fn finish(mut self, database: Oid) -> Restored {
        let source = self.source;
        for (old, acl) in source.acls.iter() {
            let (class, oid, column) = old.address();
            let Some(copy) =
                self.copies.get(&oid).and_then(|oid| Securable::at((class, *oid, column)))
            else {
                continue;
            };
            let (old_owner, owner) = (source.owner(*old), self.change.catalog.owner(copy));
            let acl = acl.with_roles(owner, |role| {
                if role == old_owner { Some(owner) } else { self.role(role) }
            });
            grant::set_acl(self.change, copy, Some(acl));
        }
        for (key, text) in source.comments().filter(|(key, _)| key.class != class::AUTHID) {
            if let Some(object) = self.copies.get(&key.object) {
                self.change
                    .set_comment(CommentKey { object: *object, ..*key }, Some(text.to_owned()));
            }
        }
        for role in std::mem::take(&mut self.missing_roles) {
            let heir = self.heir(&role);
            self.change.notice(format!("role \"{role}\" does not exist here: its privileges are left out, and \"{heir}\" owns its objects"));
        }
        let sequences = |all: &BTreeMap<Oid, Oid>| {
            let pairs = all.iter().map(|(old, new)| (*old, *new));
            pairs.filter(|(old, _)| source.sequence(*old).is_some()).collect()
        };
        let (numbered, numbered_without_advance) =
            self.numbered.iter().copied().partition(|column| self.may_advance(column));
        Restored {
            database,
            has_new_name: self.has_new_name,
            sequences: sequences(&self.copies),
            substituted_sequences: sequences(&self.substitutes),
            numbered,
            numbered_without_advance,
            identifiers: Identifiers::new(&Counterparts { database, ..self.counterparts() }),
            ..Restored::default()
        }
    }
}
