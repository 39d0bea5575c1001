//! Reads and writes of single descriptors. Each write marks its record to be stored.

use crate::CatalogChange;
use catalog::collation::CollationDescriptor;
use catalog::extension::ExtensionDescriptor;
use catalog::inheritance::Inheritance;
use catalog::routine::RoutineDescriptor;
use catalog::snapshot::link;
use catalog::trigger::TriggerDescriptor;
use catalog::types::TypeDescriptor;
use catalog::{
    CommentKey, DatabaseDescriptor, ObjectKey, Oid, Result, RoleDescriptor, SchemaDescriptor,
    SequenceDescriptor, TableDescriptor, ViewDescriptor,
};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;

impl CatalogChange {
    pub(crate) fn put_table(&mut self, table: TableDescriptor) {
        self.touched.insert(ObjectKey::Table(table.oid));
        self.catalog.put_table(table);
    }

    pub(crate) fn put_view(&mut self, view: ViewDescriptor) {
        self.touched.insert(ObjectKey::View(view.oid));
        self.catalog.put_view(view);
    }

    pub(crate) fn put_sequence(&mut self, sequence: SequenceDescriptor) {
        self.touched.insert(ObjectKey::Sequence(sequence.oid));
        self.catalog.put_sequence(sequence);
    }

    pub(crate) fn table(&self, oid: Oid) -> Result<Arc<TableDescriptor>> {
        self.catalog.table(oid).cloned().ok_or_else(|| SqlError::no_relation(&oid.to_string()))
    }

    /// A copy to edit and `put_table` back; its version is already counted up.
    pub(crate) fn edit_table(&self, oid: Oid) -> Result<TableDescriptor> {
        let mut table = Arc::unwrap_or_clone(self.table(oid)?);
        table.version += 1;
        Ok(table)
    }

    pub(crate) fn edit_sequence(&self, oid: Oid) -> Result<SequenceDescriptor> {
        let sequence = self.catalog.sequence(oid);
        let sequence = sequence.ok_or_else(|| SqlError::no_relation(&oid.to_string()))?;
        Ok(SequenceDescriptor::clone(sequence))
    }

    pub(crate) fn edit_view(&self, oid: Oid) -> Result<ViewDescriptor> {
        let view = self.catalog.view(oid);
        let view = view.ok_or_else(|| SqlError::no_relation(&oid.to_string()))?;
        let mut view = ViewDescriptor::clone(view);
        view.version += 1;
        Ok(view)
    }

    pub(crate) fn edit_table_of(&self, index: Oid) -> Result<TableDescriptor> {
        let found = self.catalog.index(index);
        let (table, _) = found.ok_or_else(|| SqlError::no_relation(&index.to_string()))?;
        self.edit_table(table.oid)
    }

    pub(crate) fn put_database(&mut self, database: DatabaseDescriptor) {
        self.touched.insert(ObjectKey::Database(database.oid));
        let databases = &mut self.catalog.databases;
        databases.insert(database.oid, Arc::new(database));
    }

    pub(crate) fn put_schema(&mut self, schema: SchemaDescriptor) {
        self.touched.insert(ObjectKey::Schema(schema.oid));
        self.catalog.put_schema(schema);
    }

    pub(crate) fn put_role(&mut self, role: RoleDescriptor) {
        self.touched.insert(ObjectKey::Role(role.oid));
        self.catalog.put_role(role);
    }

    pub(crate) fn edit_type(&self, oid: Oid) -> Result<TypeDescriptor> {
        let missing = || {
            SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("type with OID {oid} does not exist"))
        };
        Ok(TypeDescriptor::clone(self.catalog.defined_type(oid).ok_or_else(missing)?))
    }

    pub(crate) fn put_type(&mut self, ty: TypeDescriptor) {
        self.touched.insert(ObjectKey::Type(ty.oid));
        self.catalog.put_type(ty);
    }

    pub(crate) fn put_routine(&mut self, routine: RoutineDescriptor) {
        self.touched.insert(ObjectKey::Routine(routine.oid));
        self.catalog.put_routine(routine);
    }

    pub(crate) fn put_extension(&mut self, extension: ExtensionDescriptor) {
        self.touched.insert(ObjectKey::Extension(extension.oid));
        self.catalog.extensions.insert(extension.oid, Arc::new(extension));
    }

    pub(crate) fn edit_collation(&self, oid: Oid) -> Result<CollationDescriptor> {
        let found = self.catalog.collations.get(&oid).map(|own| CollationDescriptor::clone(own));
        found.ok_or_else(|| SqlError::unsupported("changing or dropping a predefined collation"))
    }

    pub(crate) fn put_collation(&mut self, collation: CollationDescriptor) {
        self.touched.insert(ObjectKey::Collation(collation.oid));
        self.catalog.collations.insert(collation.oid, Arc::new(collation));
    }

    pub(crate) fn put_search_object(&mut self, object: catalog::text_search::SearchDescriptor) {
        self.touched.insert(ObjectKey::TextSearch(object.oid));
        self.catalog.put_search_object(object);
    }

    pub(crate) fn remove_search_object(&mut self, oid: Oid) {
        let Some(class) = self.catalog.search_object(oid).map(|own| own.catalog_oid()) else {
            return;
        };
        self.touched.insert(ObjectKey::TextSearch(oid));
        self.catalog.remove_search_object(oid);
        self.drop_comments(class, oid, None);
    }

    /// Sets or removes (`None`) a comment.
    pub fn set_comment(&mut self, key: CommentKey, text: Option<String>) {
        let comments = &mut self.catalog.comments;
        match text {
            Some(text) => comments.insert(key, text),
            None => comments.remove(&key),
        };
        self.touched.insert(ObjectKey::Comment(key));
    }

    /// Forgets the comments of an object; of one of its columns if `sub` is given.
    pub(crate) fn drop_comments(&mut self, class: Oid, object: Oid, sub: Option<i32>) {
        let all = self.catalog.comments_on(class, object).map(|(key, _)| *key);
        let keys: Vec<_> = all.filter(|key| sub.is_none_or(|sub| key.sub == sub)).collect();
        for key in keys {
            self.set_comment(key, None);
        }
    }

    /// Gives columns the new definitions of the types that this change has touched. Call it before `finish`.
    ///
    /// # Errors
    /// 42P16 for a type that contains itself, 54001 for one that is too complex.
    pub fn link_types(&mut self) -> Result<()> {
        let changed = self.touched.iter().filter_map(|key| key.holder());
        // TRUNCATE or a new index leaves the row type as it is. Its users keep their records, so they need no lock.
        let changes_type = self.touched.iter().any(|key| match *key {
            ObjectKey::Table(oid) | ObjectKey::View(oid) => {
                self.before.row_columns(oid) != self.catalog.row_columns(oid)
            }
            other => matches!(other, ObjectKey::Type(_)),
        });
        let replaced =
            link::link_types(&mut self.catalog, &changed.collect(), u64::from(changes_type))?;
        self.touched.extend(replaced);
        Ok(())
    }

    pub(crate) fn edit_triggers(
        &mut self,
        relation: Oid,
        edit: impl FnOnce(&mut Vec<TriggerDescriptor>),
    ) -> Result<()> {
        let mut triggers = self.catalog.triggers_on(relation).to_vec();
        edit(&mut triggers);
        triggers.sort_by(|a, b| a.name.cmp(&b.name));
        match self.edit_view(relation) {
            Ok(view) => self.put_view(ViewDescriptor { triggers, ..view }),
            Err(_) => self.put_table(TableDescriptor { triggers, ..self.edit_table(relation)? }),
        }
        Ok(())
    }

    pub(crate) fn edit_links(
        &mut self,
        table: Oid,
        edit: impl FnOnce(&mut Inheritance),
    ) -> Result<()> {
        let mut edited = self.edit_table(table)?;
        edit(&mut edited.inheritance);
        self.put_table(edited);
        Ok(())
    }

    pub(crate) fn tree_oids(&self, table: Oid) -> Vec<Oid> {
        self.catalog.partition_tree(table).iter().map(|own| own.oid).collect()
    }
}
