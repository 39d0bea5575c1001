//! One session's temporary objects within a snapshot.

use super::link::{self, relink_temporary};
use crate::descriptor::acl::Acl;
use crate::descriptor::routine::RoutineDescriptor;
use crate::temporary::TEMPORARY_SCHEMA;
use crate::{Catalog, ColumnId, CommentKey, Oid, Securable, TableDescriptor};
use core_domain::TableId;
use datum::defined::ARRAY_OID_OFFSET;
use std::sync::Arc;
use syntax::schema::OnCommit;

impl Catalog {
    /// Identifies the state of the temporary objects; zero if there are none.
    pub fn temporary_version(&self) -> u64 {
        self.layer.as_ref().map_or(0, |layer| layer.version)
    }

    /// The catalog as other sessions see it.
    pub fn without_temporary(self: &Arc<Self>) -> Arc<Self> {
        if self.layer.is_none() {
            return self.clone();
        }
        let mut shared = Self::clone(self);
        shared.layer = None;
        for oid in temporary_relations(self) {
            shared.remove_table(oid);
            shared.remove_view(oid);
            shared.remove_sequence(oid);
        }
        temporary_routines(self).for_each(|routine| shared.remove_routine(routine.oid));
        remove_temporary_schema(&mut shared);
        Arc::new(shared)
    }
}

pub fn temporary_relations(catalog: &Catalog) -> impl Iterator<Item = Oid> {
    let tables = catalog.tables.range(TEMPORARY_SCHEMA..).map(|(oid, _)| *oid);
    let views = catalog.views.range(TEMPORARY_SCHEMA..).map(|(oid, _)| *oid);
    tables.chain(views).chain(catalog.sequences.range(TEMPORARY_SCHEMA..).map(|(oid, _)| *oid))
}

pub fn temporary_tables(catalog: &Catalog) -> impl Iterator<Item = &Arc<TableDescriptor>> {
    catalog.tables.range(TEMPORARY_SCHEMA..).map(|(_, table)| table)
}

pub fn temporary_routines(catalog: &Catalog) -> impl Iterator<Item = &Arc<RoutineDescriptor>> {
    catalog.routines.range(TEMPORARY_SCHEMA..).map(|(_, routine)| routine)
}

/// Where the rows of temporary tables and the values of temporary sequences are.
pub fn temporary_storage(catalog: &Catalog) -> impl Iterator<Item = TableId> {
    let tables = catalog.tables.range(TEMPORARY_SCHEMA..).map(|(_, table)| table.id);
    tables.chain(
        catalog.sequences.range(TEMPORARY_SCHEMA..).filter_map(|(_, sequence)| sequence.storage),
    )
}

/// The temporary tables that were created with this ON COMMIT, other than the default.
pub fn tables_with(catalog: &Catalog, action: OnCommit) -> Vec<Oid> {
    let all = catalog.layer.iter().flat_map(|layer| &layer.on_commit);
    all.filter(|(_, own)| **own == action).map(|(oid, _)| *oid).collect()
}

/// Removes the schema, and the comments and ACLs of temporary objects.
pub fn remove_temporary_schema(catalog: &mut Catalog) {
    let before = catalog.clone();
    catalog.remove_schema(TEMPORARY_SCHEMA);
    temporary_comments(&before).for_each(|(key, _)| _ = catalog.comments.remove(key));
    temporary_acls(&before).for_each(|(object, _)| _ = catalog.acls.remove(object));
}

/// Adds the temporary objects of `other`. Returns the relations among them whose types are gone or have changed; the caller
/// must drop those.
pub fn adopt_temporary(catalog: &mut Catalog, other: &Catalog) -> Vec<Oid> {
    let Some(schema) = other.schema(TEMPORARY_SCHEMA) else { return Vec::new() };
    catalog.layer.clone_from(&other.layer);
    catalog.put_schema(schema.clone());
    for oid in temporary_relations(other) {
        other.table(oid).into_iter().for_each(|table| catalog.put_table(table.clone()));
        other.view(oid).into_iter().for_each(|view| catalog.put_view(view.clone()));
        other.sequence(oid).into_iter().for_each(|sequence| catalog.put_sequence(sequence.clone()));
    }
    for (key, text) in temporary_comments(other) {
        catalog.comments.insert(*key, text.clone());
    }
    for (object, acl) in temporary_acls(other) {
        catalog.acls.insert(*object, acl.clone());
    }
    temporary_routines(other).for_each(|routine| catalog.put_routine(routine.clone()));
    let broken = relink_temporary(catalog, other);
    link::link_routines(catalog, &temporary_routines(other).map(|own| own.oid).collect(), 1);
    broken
}

fn temporary_comments(catalog: &Catalog) -> impl Iterator<Item = (&CommentKey, &String)> {
    let first = |class, object| CommentKey { class, object, sub: i32::MIN };
    let class_from = move |class| Some(catalog.comments.get_next(&first(class, 0))?.0.class);
    let classes = std::iter::successors(class_from(0), move |class| class_from(class + 1));
    classes.flat_map(move |class| {
        catalog.comments.range(first(class, TEMPORARY_SCHEMA)..first(class, ARRAY_OID_OFFSET))
    })
}

fn temporary_acls(catalog: &Catalog) -> impl Iterator<Item = (&Securable, &Acl)> {
    let kinds: [fn(Oid) -> Securable; 5] = [
        Securable::Schema,
        Securable::Relation,
        |oid| Securable::Column(oid, ColumnId(0)),
        Securable::Routine,
        Securable::Type,
    ];
    kinds
        .into_iter()
        .flat_map(|kind| catalog.acls.range(kind(TEMPORARY_SCHEMA)..kind(ARRAY_OID_OFFSET)))
}
