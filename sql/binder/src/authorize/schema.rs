//! Privilege checks for creating, altering and dropping databases, schemas and relations.

use super::{Authorizer, denied};
use catalog::text_search::SearchDescriptor;
use catalog::{Oid, Privileges, Rights, Securable};
use plan::{
    AlterDatabase, AlterRelation, AlterSchema, AlterTable, CommentTarget, DdlPlan, NewConstraint,
};
use schema_changes::text_search::{AlterSearch, SearchChange};
use schema_changes::{
    AutoIncrement, NewColumn, NewForeignKey, NewRange, NewTable, NewTypeKind, TypeChange,
};
use std::collections::HashSet;
use syntax::Result;
use syntax::options::ObjectKind;
use syntax::schema::TriggerSelector;

impl Authorizer<'_> {
    pub(super) fn schema_change(&self, plan: &DdlPlan) -> Result<()> {
        match plan {
            DdlPlan::CreateDatabase { owner, template, .. } => {
                self.require_create_db("create")?;
                template.map_or(Ok(()), |template| self.copy_database(template))?;
                owner.map_or(Ok(()), |owner| self.require_member(owner))
            }
            // They bring back the objects, privileges and rows of other roles too.
            DdlPlan::Undrop(_) => {
                Ok(self.rights.require_superuser("bring back dropped objects")?)
            }
            DdlPlan::Untruncate(_) => Ok(self.rights.require_superuser("take back a TRUNCATE")?),
            DdlPlan::DropDatabase { name, .. } => match self.catalog.database_named(name) {
                Some(database) => self.require_owner(Securable::Database(database.oid)),
                None => Ok(()),
            },
            DdlPlan::AlterDatabase { database, action } => self.alter_database(*database, action),
            DdlPlan::CreateSchema { owner, .. } => {
                self.require(Privileges::CREATE, Securable::Database(self.database))?;
                owner.map_or(Ok(()), |owner| self.require_member(owner))
            }
            DdlPlan::AlterSchema { schema, action } => self.alter_schema(*schema, action),
            DdlPlan::CreateTable { table, partition_of, .. } => {
                self.create_table(table)?;
                let parents = partition_of.iter().map(|(parent, _)| parent);
                let mut parents = parents.chain(&table.inherits.parents);
                parents.try_for_each(|parent| self.require_owner(Securable::Relation(*parent)))
            }
            DdlPlan::Routine(change) => self.change_routine(change),
            DdlPlan::Trigger(relation, change) => self.change_trigger(*relation, change),
            DdlPlan::Policy(table, _) => self.require_owner(Securable::Relation(*table)),
            DdlPlan::Statistics(change) => self.change_statistics(change),
            DdlPlan::Publication(change) => self.change_publication(change),
            DdlPlan::EventTrigger(change) => {
                self.rights.require_superuser("change an event trigger")?;
                let schema_changes::event_trigger::EventTriggerChange::Alter(own) = change else {
                    return Ok(());
                };
                let is_new_owner = self
                    .catalog
                    .event_triggers_of(self.database)
                    .iter()
                    .any(|was| was.oid == own.oid && was.owner != own.owner);
                if is_new_owner && !self.catalog.role(own.owner).is_some_and(|role| role.superuser)
                {
                    return Err(super::denied(
                        "the owner of an event trigger must be a superuser".to_owned(),
                    ));
                }
                Ok(())
            }
            DdlPlan::AttachIndex { parent, index } => [parent, index]
                .into_iter()
                .try_for_each(|own| self.require_owner(Securable::Relation(*own))),
            DdlPlan::CreateTableAs { table, with_data, .. } => {
                self.create_table(table)?;
                if *with_data { self.rows() } else { Ok(()) }
            }
            DdlPlan::AlterTable { table, actions, only } => {
                self.require_owner(Securable::Relation(*table))?;
                if !only && actions.iter().any(AlterTable::reaches_descendants) {
                    self.own_descendants(*table)?;
                }
                actions.iter().try_for_each(|action| self.alter_table(*table, action))
            }
            DdlPlan::CreateIndex { index, .. } => {
                self.require_owner(Securable::Relation(index.table))?;
                self.create_in(self.schema_of(index.table))
            }
            DdlPlan::CreateSequence { sequence, .. } => {
                self.create_in(sequence.schema)?;
                self.attach_sequence(sequence.owned_by.as_ref())
            }
            DdlPlan::AlterSequence { sequence, change } => {
                self.require_owner(Securable::Relation(*sequence))?;
                self.attach_sequence(change.owned_by.as_ref().and_then(Option::as_ref))
            }
            // What it reads is checked whenever the view is read.
            DdlPlan::CreateView { view, .. } => {
                self.create_in(view.schema)?;
                match self.catalog.relation(view.schema, &view.name).filter(|_| view.or_replace) {
                    Some(old) => self.require_owner(Securable::Relation(old.oid())),
                    None => Ok(()),
                }
            }
            DdlPlan::Reindex { object, .. } => self.require_maintainer(*object),
            DdlPlan::Refresh { table, query, .. } => {
                self.require_maintainer(Securable::Relation(*table))?;
                if query.is_some() { self.rows() } else { Ok(()) }
            }
            DdlPlan::CreateType(new) => match &new.kind {
                NewTypeKind::Range(NewRange { multirange: Some((other, _)), .. }) => {
                    self.create_in(new.schema).and_then(|()| self.create_in(*other))
                }
                _ => self.create_in(new.schema),
            },
            DdlPlan::AlterType { ty, changes, .. } => self.alter_type(*ty, changes),
            DdlPlan::DropTypes { types, .. } => types.iter().try_for_each(|ty| {
                let schema = self.catalog.defined_type(*ty).map_or(0, |ty| ty.schema);
                if self.rights.owns(Securable::Schema(schema), self.catalog) {
                    Ok(())
                } else {
                    self.require_type_owner(*ty)
                }
            }),
            DdlPlan::Collation(change) => self.change_collation(change),
            DdlPlan::TextSearch(change) => self.change_text_search(change),
            DdlPlan::CreateExtension { .. } => {
                self.require(Privileges::CREATE, Securable::Database(self.database))
            }
            DdlPlan::MoveExtension { extension, schema } => {
                self.require_extension_owner(*extension)?;
                self.require(Privileges::CREATE, Securable::Schema(*schema))
            }
            DdlPlan::DropExtensions { extensions, .. } => {
                extensions.iter().try_for_each(|extension| self.require_extension_owner(*extension))
            }
            DdlPlan::AlterRelation { relation, action } => self.alter_relation(*relation, action),
            DdlPlan::Drop { kind, objects, .. } => objects.iter().try_for_each(|oid| match kind {
                ObjectKind::Schema => self.require_owner(Securable::Schema(*oid)),
                _ if self.rights.owns(Securable::Schema(self.schema_of(*oid)), self.catalog) => {
                    Ok(())
                }
                _ => self.require_owner(Securable::Relation(*oid)),
            }),
            DdlPlan::Truncate { tables, descendants, restart_identity, cascade } => {
                self.truncate(tables, descendants, *restart_identity, *cascade)
            }
            DdlPlan::InvalidateConstraints { .. } => match self.rights.is_unrestricted() {
                true => Ok(()),
                false => Err(denied("permission denied for table pg_constraint")),
            },
            DdlPlan::Comment { target, .. } => self.comment(target),
            DdlPlan::CreateRole { options, member_of, .. } => self.create_role(options, member_of),
            DdlPlan::AlterRole { role, options } => self.alter_role(*role, options),
            DdlPlan::RenameRole { role, .. } => self.manage_role(*role, "rename"),
            DdlPlan::DropRoles { roles, .. } => {
                self.require_create_role("drop")?;
                roles.iter().try_for_each(|role| self.manage_role(*role, "drop"))
            }
            DdlPlan::GrantRole { roles, grantor, .. } => {
                grantor.map_or(Ok(()), |grantor| self.require_privileges_of(grantor))?;
                roles.iter().try_for_each(|role| self.grant_role(*role))
            }
            DdlPlan::AlterSettings { role, database, .. } => self.alter_settings(*role, *database),
            DdlPlan::DefaultPrivileges { roles, .. } => {
                roles.iter().try_for_each(|role| self.require_privileges_of(*role))
            }
            DdlPlan::ReassignOwned { roles, to } => {
                self.act_for(roles.iter().chain([to]), "reassign")?;
                self.require_member(*to)
            }
            DdlPlan::DropOwned { roles, .. } => self.act_for(roles.iter(), "drop"),
            DdlPlan::Grant { .. } | DdlPlan::LargeObjects(..) | DdlPlan::Skip { .. } => Ok(()),
        }
    }

    fn require_create_db(&self, action: &str) -> Result<()> {
        match self.rights.has_attribute(|role| role.create_db, self.catalog) {
            true => Ok(()),
            false => Err(denied(format!("permission denied to {action} database"))),
        }
    }

    fn copy_database(&self, oid: Oid) -> Result<()> {
        let is_owner = self.require_owner(Securable::Database(oid)).is_ok();
        match self.catalog.database(oid).filter(|own| !own.is_template && !is_owner) {
            Some(own) => {
                Err(denied(format!("permission denied to copy database \"{}\"", own.name)))
            }
            None => Ok(()),
        }
    }

    /// For a change that reaches the descendants of `table`.
    fn own_descendants(&self, table: Oid) -> Result<()> {
        let mut all = self.catalog.descendants(table).into_iter();
        all.try_for_each(|own| self.require_owner(Securable::Relation(own)))
    }

    fn alter_database(&self, oid: Oid, action: &AlterDatabase) -> Result<()> {
        let database = Securable::Database(oid);
        if matches!(action, AlterDatabase::Owner(role) if *role == self.catalog.owner(database)) {
            return Ok(());
        }
        self.require_owner(database)?;
        match action {
            AlterDatabase::Rename(_) => self.require_create_db("rename"),
            AlterDatabase::Owner(role) => {
                self.require_member(*role)?;
                self.require_create_db("change owner of")
            }
            AlterDatabase::ConnectionLimit(_)
            | AlterDatabase::IsTemplate(_)
            | AlterDatabase::AllowConnections(_) => Ok(()),
        }
    }

    fn alter_schema(&self, oid: Oid, action: &AlterSchema) -> Result<()> {
        let schema = Securable::Schema(oid);
        match action {
            AlterSchema::Owner(role) if *role == self.catalog.owner(schema) => return Ok(()),
            AlterSchema::Owner(role) => {
                self.require_owner(schema).and_then(|()| self.require_member(*role))?
            }
            AlterSchema::Rename(_) => self.require_owner(schema)?,
        }
        self.require(Privileges::CREATE, Securable::Database(self.database))
    }

    fn create_table(&self, table: &NewTable) -> Result<()> {
        self.create_in(table.schema)?;
        table
            .columns
            .iter()
            .try_for_each(|column| self.create_sequence_for(column, table.schema))?;
        table.foreign_keys.iter().try_for_each(|key| self.reference(key))
    }

    fn alter_table(&self, table: Oid, action: &AlterTable) -> Result<()> {
        let schema = self.schema_of(table);
        let constraint = |constraint: &NewConstraint| match constraint {
            NewConstraint::PrimaryKey(_)
            | NewConstraint::Unique(_)
            | NewConstraint::Exclusion(_) => self.create_in(schema),
            NewConstraint::ForeignKey(key) => self.reference(key),
            NewConstraint::UsingIndex { index, .. } => {
                self.require_owner(Securable::Relation(*index))
            }
            NewConstraint::Check(_) | NewConstraint::NotNull(_) => Ok(()),
        };
        match action {
            AlterTable::AddColumn { column, constraints, .. } => {
                self.create_sequence_for(column, schema)?;
                constraints.iter().try_for_each(constraint)
            }
            AlterTable::AddConstraint(new) => constraint(new),
            AlterTable::AddIdentity { auto, .. } => {
                self.create_in(sequence_schema(auto).unwrap_or(schema))
            }
            AlterTable::AttachPartition(other, _) | AlterTable::Inherit(other) => {
                self.require_owner(Securable::Relation(*other))
            }
            AlterTable::EnableTriggers(TriggerSelector::All, _) => self.switch_all_triggers(table),
            AlterTable::Owner(role) => self.give_away(table, *role),
            _ => Ok(()),
        }
    }

    fn alter_relation(&self, relation: Oid, action: &AlterRelation) -> Result<()> {
        self.require_owner(Securable::Relation(relation))?;
        match action {
            AlterRelation::Rename(_) => self.create_in(self.schema_of(relation)),
            AlterRelation::RenameColumn { .. } => self.own_descendants(relation),
            AlterRelation::ViewOptions(_)
            | AlterRelation::ViewDefault(..)
            | AlterRelation::IndexOptions(_) => Ok(()),
            AlterRelation::SetSchema(schema) => self.create_in(*schema),
            AlterRelation::Owner(role) => self.give_away(relation, *role),
        }
    }

    /// The new owner must be a role that could have created the relation.
    fn give_away(&self, relation: Oid, to: Oid) -> Result<()> {
        if self.rights.is_unrestricted() || to == self.catalog.owner(Securable::Relation(relation))
        {
            return Ok(());
        }
        self.may_own_in(to, self.schema_of(relation))
    }

    fn alter_type(&self, oid: Oid, changes: &[TypeChange]) -> Result<()> {
        self.require_type_owner(oid)?;
        let Some(ty) = self.catalog.defined_type(oid) else { return Ok(()) };
        changes.iter().try_for_each(|change| match change {
            TypeChange::SetSchema(schema) => self.create_in(*schema),
            TypeChange::Owner(to) if !self.rights.is_unrestricted() && *to != ty.owner => {
                self.may_own_in(*to, ty.schema)
            }
            _ => Ok(()),
        })
    }

    fn require_type_owner(&self, oid: Oid) -> Result<()> {
        match self.catalog.defined_type(oid) {
            Some(ty) if !self.rights.inherits(ty.owner) => {
                Err(denied(format!("must be owner of type {}", ty.name)))
            }
            _ => Ok(()),
        }
    }

    fn change_collation(&self, change: &schema_changes::CollationChange) -> Result<()> {
        use schema_changes::CollationChange as C;
        let schema_of = |oid: Oid| self.catalog.collation(oid).map_or(0, |own| own.schema);
        match change {
            C::Create { schema, .. } => self.create_in(*schema),
            C::RefreshVersion(oid) => self.require_collation_owner(*oid),
            C::Rename(oid, _) => {
                self.require_collation_owner(*oid).and_then(|()| self.create_in(schema_of(*oid)))
            }
            C::SetSchema(oid, to) => {
                self.require_collation_owner(*oid).and_then(|()| self.create_in(*to))
            }
            C::Owner(oid, to) => {
                self.require_collation_owner(*oid)?;
                let stays = self.catalog.collation(*oid).is_some_and(|own| own.owner == *to);
                if stays || self.rights.is_unrestricted() {
                    Ok(())
                } else {
                    self.may_own_in(*to, schema_of(*oid))
                }
            }
            C::Drop { collations, .. } => {
                let owns_schema =
                    |oid: Oid| self.rights.owns(Securable::Schema(schema_of(oid)), self.catalog);
                collations
                    .iter()
                    .filter(|oid| !owns_schema(**oid))
                    .try_for_each(|oid| self.require_collation_owner(*oid))
            }
        }
    }

    fn change_text_search(&self, change: &SearchChange) -> Result<()> {
        match change {
            SearchChange::Create { schema, .. } => self.create_in(*schema),
            SearchChange::Alter(oid, action) => {
                let Some(own) = self.require_search_owner(*oid)? else { return Ok(()) };
                match action {
                    AlterSearch::Rename(_) => self.create_in(own.schema),
                    AlterSearch::SetSchema(to) => self.create_in(*to),
                    AlterSearch::Owner(to)
                        if *to != own.owner && !self.rights.is_unrestricted() =>
                    {
                        self.may_own_in(*to, own.schema)
                    }
                    AlterSearch::Owner(_) | AlterSearch::Redefine { .. } => Ok(()),
                }
            }
            SearchChange::Drop { objects, .. } => {
                let all = objects.iter().filter_map(|oid| self.catalog.search_object(*oid));
                all.filter(|own| !self.rights.owns(Securable::Schema(own.schema), self.catalog))
                    .try_for_each(|own| self.require_search_owner(own.oid).map(drop))
            }
        }
    }

    fn require_search_owner(&self, oid: Oid) -> Result<Option<&SearchDescriptor>> {
        match self.catalog.search_object(oid) {
            Some(own) if !self.rights.inherits(own.owner) => {
                Err(denied(format!("must be owner of {} {}", own.kind.class().word(), own.name)))
            }
            found => Ok(found),
        }
    }

    fn require_collation_owner(&self, oid: Oid) -> Result<()> {
        match self.catalog.collation(oid) {
            Some(own) if !self.rights.inherits(own.owner) => {
                Err(denied(format!("must be owner of collation {}", own.name)))
            }
            _ => Ok(()),
        }
    }

    fn require_extension_owner(&self, oid: Oid) -> Result<()> {
        match self.catalog.extension(oid) {
            Some(own) if !self.rights.inherits(own.owner) => {
                Err(denied(format!("must be owner of extension {}", own.name)))
            }
            Some(_) => Ok(()),
            None => Ok(self.rights.require_superuser("change a built-in extension")?),
        }
    }

    pub(super) fn may_own_in(&self, to: Oid, schema: Oid) -> Result<()> {
        self.require_member(to)?;
        let schema = Securable::Schema(schema);
        Rights::of(to, self.database, self.catalog).require(
            Privileges::CREATE,
            schema,
            self.catalog,
        )
    }

    fn reference(&self, key: &NewForeignKey) -> Result<()> {
        // A new table that references itself is not in the catalog yet.
        let Some(table) = self.catalog.table(key.referenced_table) else { return Ok(()) };
        let ordinals = match key.referenced_columns.as_slice() {
            [] => table.primary_key_ordinals(),
            names => names.iter().filter_map(|name| Some(table.column_named(name)?.0)).collect(),
        };
        let columns: Vec<_> =
            ordinals.into_iter().map(|ordinal| table.columns[ordinal].id).collect();
        match self.rights.has_on_columns(Privileges::REFERENCES, table.oid, &columns, self.catalog)
        {
            true => Ok(()),
            false => Err(catalog::permission_denied(Securable::Relation(table.oid), self.catalog)),
        }
    }

    fn truncate(
        &self,
        tables: &[Oid],
        descendants: &[Oid],
        restart_identity: bool,
        cascade: bool,
    ) -> Result<()> {
        let (mut pending, mut seen) = ([tables, descendants].concat(), HashSet::new());
        let mut covered: HashSet<&Oid> = descendants.iter().collect();
        covered.retain(|own| !tables.contains(own));
        while let Some(table) = pending.pop() {
            if !seen.insert(table) {
                continue;
            }
            if !covered.contains(&table) {
                self.require(Privileges::TRUNCATE, Securable::Relation(table))?;
            }
            if restart_identity {
                let mut sequences = self.catalog.sequences_owned_by(table);
                sequences.try_for_each(|sequence| {
                    self.require_owner(Securable::Relation(sequence.oid))
                })?;
            }
            if cascade {
                let related = self
                    .catalog
                    .partition_tree(table)
                    .into_iter()
                    .chain(self.catalog.ancestors(table));
                let keys = related.flat_map(|own| self.catalog.referenced_by(own.oid));
                pending.extend(keys.map(|(holder, ..)| holder.oid));
            }
        }
        Ok(())
    }

    fn comment(&self, target: &CommentTarget) -> Result<()> {
        self.require_owner(match *target {
            CommentTarget::Type(ty) | CommentTarget::Column { relation: ty, .. }
                if self.catalog.defined_type(ty).is_some() =>
            {
                return self.require_type_owner(ty);
            }
            CommentTarget::Constraint(oid)
                if let Some((ty, _)) = self.catalog.domain_check(oid) =>
            {
                return self.require_type_owner(ty.oid);
            }
            CommentTarget::TextSearch { oid, .. } => {
                return self.require_search_owner(oid).map(drop);
            }
            CommentTarget::Collation(oid) => return self.require_collation_owner(oid),
            CommentTarget::Publication(oid) => return self.require_publication_owner(oid),
            CommentTarget::EventTrigger(_) => {
                return self.rights.require_superuser("comment on an event trigger");
            }
            CommentTarget::Extension(oid) => return self.require_extension_owner(oid),
            CommentTarget::Database(oid) => Securable::Database(oid),
            CommentTarget::Schema(oid) => Securable::Schema(oid),
            CommentTarget::Routine(oid) => return self.require_routine_owner(oid),
            CommentTarget::Relation(relation)
            | CommentTarget::Trigger { relation, .. }
            | CommentTarget::Policy { table: relation, .. }
            | CommentTarget::NotNull { table: relation, .. }
            | CommentTarget::Type(relation)
            | CommentTarget::Column { relation, .. } => Securable::Relation(relation),
            CommentTarget::Constraint(oid) => Securable::Relation(
                self.catalog.constraint(oid).map_or(oid, |(table, _)| table.oid),
            ),
            CommentTarget::Role(role) => return self.manage_role(role, "comment on"),
        })
    }

    pub(super) fn create_in(&self, schema: Oid) -> Result<()> {
        if !catalog::temporary::is_temporary(schema) {
            return self.require(Privileges::CREATE, Securable::Schema(schema));
        }
        if self.rights.has(Privileges::TEMPORARY, Securable::Database(self.database), self.catalog)
        {
            return Ok(());
        }
        let (_, name) = self.catalog.describe(Securable::Database(self.database));
        Err(denied(format!("permission denied to create temporary tables in database \"{name}\"")))
    }

    fn create_sequence_for(&self, column: &NewColumn, schema: Oid) -> Result<()> {
        column
            .auto
            .as_ref()
            .map_or(Ok(()), |auto| self.create_in(sequence_schema(auto).unwrap_or(schema)))
    }

    /// OWNED BY.
    fn attach_sequence(&self, column: Option<&(Oid, String)>) -> Result<()> {
        column.map_or(Ok(()), |(table, _)| self.require_owner(Securable::Relation(*table)))
    }

    fn schema_of(&self, relation: Oid) -> Oid {
        self.catalog.relation_by_oid(relation).map_or(0, |relation| relation.schema())
    }
}

/// That of SEQUENCE NAME.
fn sequence_schema(auto: &AutoIncrement) -> Option<Oid> {
    match auto {
        AutoIncrement::Identity { options, .. } => options.name.as_ref().map(|(schema, _)| *schema),
        AutoIncrement::Serial => None,
    }
}
