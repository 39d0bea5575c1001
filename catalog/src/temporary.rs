//! Temporary tables, views, sequences and routines: a layer that one session lays over the shared catalog.
//!
//! The layer is never stored. Its objects are told from shared ones by their OIDs, and their rows by their table group,
//! which belongs to one run of one node.

use crate::change::DropBehavior;
use crate::privileges::{Acl, Securable};
use crate::types::link::relink_temporary;
use crate::{Catalog, CatalogError, CommentKey, Oid, Result, SchemaDescriptor};
use core_domain::TableId;
use datum::defined::ARRAY_OID_OFFSET;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
pub use syntax::schema::{
    OnCommit, TEMPORARY_ALIAS, TEMPORARY_SCHEMA_NAME, names_temporary_schema,
};

/// Every session's temporary schema has this OID. Those of its objects follow.
pub const TEMPORARY_SCHEMA: Oid = 1 << 29;
/// Table groups from here on hold temporary rows.
pub const FIRST_TEMPORARY_GROUP: u32 = 1 << 31;

pub fn is_temporary(oid: Oid) -> bool {
    (TEMPORARY_SCHEMA..ARRAY_OID_OFFSET).contains(&oid)
}

pub fn is_temporary_storage(id: TableId) -> bool {
    id.group >= FIRST_TEMPORARY_GROUP
}

/// Numbers for the temporary objects of all sessions of a node.
#[derive(Debug)]
pub struct TemporaryIds {
    group: u32,
    oids: AtomicU64,
    tables: AtomicU64,
    versions: AtomicU64,
}

impl TemporaryIds {
    /// No other node, and no other run of this one, may have `group`.
    pub fn new(group: u32) -> Self {
        Self { group, oids: 0.into(), tables: 1.into(), versions: 1.into() }
    }

    /// OIDs wrap around, so the caller skips those that it still uses.
    pub(crate) fn oid(&self) -> Oid {
        let count = u64::from(ARRAY_OID_OFFSET - TEMPORARY_SCHEMA - 1);
        TEMPORARY_SCHEMA + 1 + (self.oids.fetch_add(1, Ordering::Relaxed) % count) as Oid
    }

    pub(crate) fn storage(&self) -> Result<TableId> {
        let number = self.tables.fetch_add(1, Ordering::Relaxed).try_into().map_err(|_| {
            CatalogError::new("54000", "this node has used up its numbers for temporary tables")
                .hint("Restart the node.")
        })?;
        Ok(TableId::new(self.group, number))
    }

    pub(crate) fn version(&self) -> u64 {
        self.versions.fetch_add(1, Ordering::Relaxed)
    }
}

/// What a catalog knows of its temporary objects besides their descriptors.
#[derive(Clone, Debug)]
pub(crate) struct Layer {
    pub ids: Arc<TemporaryIds>,
    /// No other state of any session's layer on this node has it.
    pub version: u64,
    /// Of the tables that do not preserve their rows.
    pub on_commit: BTreeMap<Oid, OnCommit>,
}

impl PartialEq for Layer {
    fn eq(&self, other: &Self) -> bool {
        self.version == other.version
    }
}

impl Catalog {
    /// Identifies the state of the temporary objects; zero if there are none.
    pub fn temporary_version(&self) -> u64 {
        self.layer.as_ref().map_or(0, |layer| layer.version)
    }

    pub fn temporary_relations(&self) -> impl Iterator<Item = Oid> {
        let tables = self.tables.range(TEMPORARY_SCHEMA..).map(|(oid, _)| *oid);
        let views = self.views.range(TEMPORARY_SCHEMA..).map(|(oid, _)| *oid);
        tables.chain(views).chain(self.sequences.range(TEMPORARY_SCHEMA..).map(|(oid, _)| *oid))
    }

    pub fn temporary_routines(
        &self,
    ) -> impl Iterator<Item = &Arc<crate::routine::RoutineDescriptor>> {
        self.routines.range(TEMPORARY_SCHEMA..).map(|(_, routine)| routine)
    }

    /// Where the rows of temporary tables and the values of temporary sequences are.
    pub fn temporary_storage(&self) -> impl Iterator<Item = TableId> {
        let tables = self.tables.range(TEMPORARY_SCHEMA..).map(|(_, table)| table.id);
        tables.chain(
            self.sequences.range(TEMPORARY_SCHEMA..).filter_map(|(_, sequence)| sequence.storage),
        )
    }

    /// The temporary tables that were created with this ON COMMIT, other than the default.
    pub fn tables_with(&self, action: OnCommit) -> Vec<Oid> {
        let all = self.layer.iter().flat_map(|layer| &layer.on_commit);
        all.filter(|(_, own)| **own == action).map(|(oid, _)| *oid).collect()
    }

    /// The catalog as other sessions see it.
    pub fn without_temporary(self: &Arc<Self>) -> Arc<Self> {
        if self.layer.is_none() {
            return self.clone();
        }
        let mut shared = Self::clone(self);
        shared.layer = None;
        for oid in self.temporary_relations() {
            shared.remove_table(oid);
            shared.remove_view(oid);
            shared.remove_sequence(oid);
        }
        self.temporary_routines().for_each(|routine| shared.remove_routine(routine.oid));
        shared.remove_temporary_schema();
        Arc::new(shared)
    }

    /// Removes the schema, and the comments and ACLs of temporary objects.
    pub(crate) fn remove_temporary_schema(&mut self) {
        let before = self.clone();
        self.remove_schema(TEMPORARY_SCHEMA);
        before.temporary_comments().for_each(|(key, _)| _ = self.comments.remove(key));
        before.temporary_acls().for_each(|(object, _)| _ = self.acls.remove(object));
    }

    fn temporary_comments(&self) -> impl Iterator<Item = (&CommentKey, &String)> {
        let first = |class, object| CommentKey { class, object, sub: i32::MIN };
        let class_from = move |class| Some(self.comments.get_next(&first(class, 0))?.0.class);
        let classes = std::iter::successors(class_from(0), move |class| class_from(class + 1));
        classes.flat_map(move |class| {
            self.comments.range(first(class, TEMPORARY_SCHEMA)..first(class, ARRAY_OID_OFFSET))
        })
    }

    fn temporary_acls(&self) -> impl Iterator<Item = (&Securable, &Acl)> {
        let kinds: [fn(Oid) -> Securable; 4] = [
            Securable::Schema,
            Securable::Relation,
            |oid| Securable::Column(oid, crate::ColumnId(0)),
            Securable::Routine,
        ];
        kinds
            .into_iter()
            .flat_map(|kind| self.acls.range(kind(TEMPORARY_SCHEMA)..kind(ARRAY_OID_OFFSET)))
    }

    /// This shared catalog with the temporary objects of `other`. Another session may have dropped or reshaped a type
    /// since: the relations that used it are left out, and their names returned.
    ///
    /// # Errors
    /// XX001 if `other` is not consistent.
    pub fn with_temporary_of(&self, other: &Self) -> Result<(Arc<Self>, Vec<String>)> {
        let mut merged = self.clone();
        let Some(schema) = other.schema(TEMPORARY_SCHEMA) else {
            return Ok((Arc::new(merged), Vec::new()));
        };
        merged.layer.clone_from(&other.layer);
        merged.put_schema(schema.clone());
        for oid in other.temporary_relations() {
            other.table(oid).into_iter().for_each(|table| merged.put_table(table.clone()));
            other.view(oid).into_iter().for_each(|view| merged.put_view(view.clone()));
            other
                .sequence(oid)
                .into_iter()
                .for_each(|sequence| merged.put_sequence(sequence.clone()));
        }
        for (key, text) in other.temporary_comments() {
            merged.comments.insert(*key, text.clone());
        }
        for (object, acl) in other.temporary_acls() {
            merged.acls.insert(*object, acl.clone());
        }
        other.temporary_routines().for_each(|routine| merged.put_routine(routine.clone()));
        let broken = relink_temporary(&mut merged, other);
        merged.link_routines(&other.temporary_routines().map(|own| own.oid).collect(), 1);
        let names = broken.iter().filter_map(|oid| merged.relation_by_oid(*oid));
        let names = names.map(|relation| relation.name().to_owned()).collect();
        let SchemaDescriptor { database, owner, .. } = **schema;
        let mut change = merged.change(database, owner, &[]);
        change.keep_in_session(None);
        change.drop_relations(&broken, DropBehavior::Cascade)?;
        change.drop_temporary_orphans()?;
        Ok((change.finish().catalog, names))
    }
}

pub(crate) fn is_temporary_object(object: Securable) -> bool {
    is_temporary(object.address().1)
}
