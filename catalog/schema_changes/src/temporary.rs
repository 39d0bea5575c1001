//! Changes of temporary objects, and the rules that keep shared objects from depending on them.

use super::dependency::Object;
use super::{CatalogChange, DropBehavior};
use crate::bootstrap::BOOTSTRAP_ROLE;
use crate::conflict::RESOLUTION;
use crate::persistence::ObjectKey;
use crate::temporary::{
    Layer, OnCommit, TEMPORARY_SCHEMA, TEMPORARY_SCHEMA_NAME, TemporaryIds, is_temporary,
    is_temporary_object, is_temporary_storage,
};
use crate::{CatalogError, Dependency, Oid, Result, SchemaDescriptor, TableDescriptor};
use core_domain::TableId;
use datum::ColumnType;
use std::collections::BTreeMap;
use std::sync::Arc;

impl CatalogChange {
    /// Makes this a change of temporary objects alone, which needs no lock and writes nothing. Without `ids` it can
    /// create objects only if there are some already.
    pub fn keep_in_session(&mut self, ids: Option<Arc<TemporaryIds>>) {
        self.is_local = true;
        let (None, Some(ids)) = (&self.catalog.layer, ids) else { return };
        self.catalog.layer = Some(Layer { ids, version: 0, on_commit: BTreeMap::new() });
        let name = TEMPORARY_SCHEMA_NAME.to_owned();
        let schema = SchemaDescriptor {
            oid: TEMPORARY_SCHEMA,
            database: self.database,
            name,
            owner: BOOTSTRAP_ROLE,
        };
        self.catalog.put_schema(schema);
    }

    /// Drops the tables with ON COMMIT DROP. Empties those with ON COMMIT DELETE ROWS if `is_written` holds for one.
    ///
    /// # Errors
    /// 0A000 if a table that keeps its rows refers to one that does not.
    pub fn run_on_commit(&mut self, is_written: impl Fn(TableId) -> bool) -> Result<()> {
        self.drop_relations(&self.catalog.tables_with(OnCommit::Drop), DropBehavior::Cascade)?;
        let emptied = self.catalog.tables_with(OnCommit::DeleteRows);
        if !emptied
            .iter()
            .filter_map(|oid| self.catalog.table(*oid))
            .any(|table| is_written(table.id))
        {
            return Ok(());
        }
        self.truncate(&emptied, false, false).map_err(|error| CatalogError {
            message: "unsupported ON COMMIT and foreign key combination".to_owned(),
            hint: None,
            ..error
        })
    }

    /// Drops the temporary triggers and routines whose functions or types another session has dropped.
    pub(crate) fn drop_temporary_orphans(&mut self) -> Result<()> {
        let catalog = &self.catalog;
        let is_gone = |oid| catalog.routine(oid).is_none() && catalog.type_place(0, oid).is_none();
        let routines = catalog.temporary_routines().filter(|own| {
            own.types().filter_map(ColumnType::defined_oid).chain(own.routines_used()).any(is_gone)
        });
        let mut orphans: Vec<_> = routines.map(|own| Object::Routine(own.oid)).collect();
        for relation in catalog.temporary_relations() {
            let triggers = catalog
                .triggers_on(relation)
                .iter()
                .filter(|own| own.function.routine().is_some_and(is_gone));
            orphans.extend(triggers.map(|own| Object::Trigger(relation, own.oid)));
        }
        self.drop_objects(&orphans, DropBehavior::Cascade)
    }

    /// Call it last, before [`finish`](Self::finish).
    ///
    /// # Errors
    /// 42P16 or 0A000 if a changed object would tie the shared catalog to this session.
    pub fn check_persistence(&self) -> Result<()> {
        for key in &self.touched {
            match *key {
                ObjectKey::Table(oid) => {
                    let Some(table) = self.catalog.table(oid) else { continue };
                    check_table(table)?;
                    self.check_inherited_columns(table)?;
                }
                ObjectKey::View(oid) => {
                    let Some(view) = self.catalog.view(oid) else { continue };
                    check_place(oid, view.schema)?;
                    check_types(oid, view.columns.iter().map(|column| &column.ty))?;
                    if !is_temporary(oid) && uses_temporary(&view.dependencies) {
                        return Err(CatalogError::unsupported(
                            "a permanent view of temporary relations",
                        ));
                    }
                }
                ObjectKey::Sequence(oid) => {
                    let Some(sequence) = self.catalog.sequence(oid) else { continue };
                    check_place(oid, sequence.schema)?;
                    sequence.owned_by.map_or(Ok(()), |(table, _)| check_place(oid, table))?;
                }
                ObjectKey::Routine(oid) => {
                    let Some(routine) = self.catalog.routine(oid) else { continue };
                    check_place(oid, routine.schema)?;
                    check_types(oid, routine.types())?;
                }
                ObjectKey::Type(oid) => self
                    .catalog
                    .defined_type(oid)
                    .map_or(Ok(()), |ty| check_types(oid, ty.parts()))?,
                _ => {}
            }
            if self.catalog.layer.is_some()
                && !key.is_temporary()
                && self.named_by(*key).into_iter().any(is_temporary)
            {
                return Err(CatalogError::unsupported(
                    "a temporary function or relation in the definition of a permanent object",
                ));
            }
            if self.is_local && !key.is_temporary() {
                return Err(CatalogError::unsupported(
                    "changing temporary and permanent objects in this statement",
                ));
            }
        }
        Ok(())
    }

    /// The routines that an object calls, and the relations that its triggers, policies or body name.
    fn named_by(&self, key: ObjectKey) -> Vec<Oid> {
        let (ObjectKey::Table(oid)
        | ObjectKey::View(oid)
        | ObjectKey::Type(oid)
        | ObjectKey::Routine(oid)) = key
        else {
            return Vec::new();
        };
        let (catalog, mut named, mut texts) = (&self.catalog, Vec::new(), Vec::new());
        texts.extend(catalog.view(oid).into_iter().flat_map(|own| own.definitions()));
        texts.extend(catalog.defined_type(oid).into_iter().flat_map(|own| own.definitions()));
        if let Some(table) = catalog.table(oid) {
            texts.extend(table.definitions());
            let read = table.row_security.policies.iter().flat_map(|own| own.dependencies());
            named.extend(read.map(|used| used.relation));
        }
        if let Some(routine) = catalog.routine(oid) {
            texts.extend(routine.definitions());
            let read = routine.standard_body.iter().flat_map(|body| &body.dependencies);
            named.extend(read.map(|used| used.relation).chain(routine.routines_used()));
        }
        for trigger in catalog.triggers_on(oid) {
            named.extend(trigger.function.routine());
            named.extend(trigger.constraint.and_then(|own| own.referenced_table));
        }
        for (_, text) in texts {
            named.extend(catalog.routines_called(self.database, text, None));
        }
        named
    }

    /// # Errors
    /// 0A000 for the temporary schema, which holds relations and routines only.
    pub(super) fn expect_permanent_schema(&self, schema: Oid, name: &str) -> Result<()> {
        if schema == TEMPORARY_SCHEMA {
            return Err(CatalogError::unsupported(
                "an object other than a table, view, sequence or function in the temporary schema",
            ));
        }
        self.expect_schema(schema, name)
    }

    /// `None` unless the change is kept in the session.
    pub(super) fn temporary_oid(&self) -> Option<Oid> {
        let ids = &self.catalog.layer.as_ref().filter(|_| self.is_local)?.ids;
        let tables = || self.catalog.tables.range(TEMPORARY_SCHEMA..);
        let is_used = |oid: Oid| {
            self.catalog.relation_by_oid(oid).is_some()
                || self.catalog.routine(oid).is_some()
                || self.catalog.statistics_object(oid).is_some()
                || tables().any(|(_, table)| table.constraint(oid).is_some())
        };
        std::iter::repeat_with(|| ids.oid()).find(|oid| !is_used(*oid))
    }

    /// `None` unless `relation` is temporary.
    pub(super) fn temporary_storage(&self, relation: Oid) -> Result<Option<TableId>> {
        let layer = self.catalog.layer.as_ref().filter(|_| is_temporary(relation));
        layer.map(|layer| layer.ids.storage()).transpose()
    }

    pub(super) fn set_on_commit(&mut self, table: Oid, action: OnCommit) -> Result<()> {
        match self.catalog.layer.as_mut().filter(|_| is_temporary(table)) {
            _ if action == OnCommit::PreserveRows => {}
            Some(layer) => _ = layer.on_commit.insert(table, action),
            None => {
                return Err(CatalogError::new(
                    "42P16",
                    "ON COMMIT can only be used on temporary tables",
                ));
            }
        }
        Ok(())
    }

    /// Takes temporary objects out of what is to be written. The session frees their storage after its transaction.
    pub(super) fn finish_temporary(&mut self) {
        let Some(mut layer) = self.catalog.layer.take() else { return };
        if self.touched.iter().any(|key| key.is_temporary()) {
            layer.version = layer.ids.version();
        }
        self.touched.retain(|key| !key.is_temporary());
        self.update.dropped_sequences.retain(|oid| !is_temporary(*oid));
        self.update.dropped_spans.retain(|span| {
            span.start.index().is_some() || !span.start.table().is_some_and(is_temporary_storage)
        });
        layer.on_commit.retain(|oid, _| self.catalog.table(*oid).is_some());
        if self.catalog.temporary_relations().next().is_some()
            || self.catalog.temporary_routines().next().is_some()
        {
            self.catalog.layer = Some(layer);
        } else {
            self.catalog.remove_temporary_schema();
        }
    }
}

impl ObjectKey {
    fn is_temporary(self) -> bool {
        match self {
            Self::Schema(oid)
            | Self::Table(oid)
            | Self::View(oid)
            | Self::Sequence(oid)
            | Self::Routine(oid) => is_temporary(oid),
            Self::Comment(key) => is_temporary(key.object),
            Self::Acl(object) => is_temporary_object(object),
            _ => false,
        }
    }
}

fn check_table(table: &TableDescriptor) -> Result<()> {
    let is_own = is_temporary(table.oid);
    check_place(table.oid, table.schema)?;
    check_types(table.oid, table.types())?;
    crate::options::check_combinations(table)?;
    if table.foreign_keys().any(|(_, key)| is_temporary(key.referenced_table) != is_own) {
        let kind = if is_own { "temporary" } else { "permanent" };
        return Err(CatalogError::new(
            "42P16",
            format!("constraints on {kind} tables may reference only {kind} tables"),
        ));
    }
    if table.materialized.as_ref().is_some_and(|view| is_own || uses_temporary(&view.dependencies))
    {
        return Err(CatalogError::new(
            "0A000",
            "materialized views must not use temporary tables or views",
        ));
    }
    if is_own && table.options.iter().any(|(name, _)| name == RESOLUTION) {
        return Err(CatalogError::unsupported("conflict_resolution on a temporary table"));
    }
    if is_own && table.options.iter().any(|(name, _)| crate::placement::is_placement(name)) {
        return Err(CatalogError::unsupported("a placement rule on a temporary table"));
    }
    if !is_own
        && table
            .columns
            .iter()
            .flat_map(|column| &column.default_sequences)
            .any(|oid| is_temporary(*oid))
    {
        return Err(CatalogError::unsupported(
            "a temporary sequence in the default of a permanent table",
        ));
    }
    Ok(())
}

/// `container` is the relation's schema or owning table.
fn check_place(relation: Oid, container: Oid) -> Result<()> {
    match is_temporary(relation) == is_temporary(container) {
        true => Ok(()),
        false => {
            Err(CatalogError::new("0A000", "cannot move objects into or out of temporary schemas"))
        }
    }
}

fn check_types<'a>(user: Oid, mut types: impl Iterator<Item = &'a ColumnType>) -> Result<()> {
    match !is_temporary(user) && types.any(|ty| ty.defined_oid().is_some_and(is_temporary)) {
        true => Err(CatalogError::unsupported(
            "the row type of a temporary relation in a permanent object",
        )),
        false => Ok(()),
    }
}

fn uses_temporary(dependencies: &[Dependency]) -> bool {
    dependencies.iter().any(|used| is_temporary(used.relation))
}
