//! DDL as pure functions: a catalog goes in; a new catalog, the writes that make it durable, and
//! the work on data that remains come out.
//!
//! ```text
//! let mut change = catalog.change(database, role, search_path);
//! let table = change.create_table(NewTable { ... })?;
//! let update = change.finish();
//! for (key, value) in update.writes { txn.put / txn.delete }   // locks persistence::version_key() first
//! session.catalog = update.catalog;                            // everyone's, once committed
//! ```
//!
//! Methods that fail leave the change half done: drop it. Several statements of one transaction
//! chain changes, each on the catalog that the one before gave. A transaction that has changed the
//! catalog must not use a shared plan cache: its versions are not yet anybody else's.
//!
//! What a change never does: touch rows. `CatalogUpdate` says which indexes to fill, which tables
//! to copy, which constraints to check, and which spans nobody can reach any more.

mod collation;
mod column;
mod constants;
mod constraint;
mod definition;
mod definitions;
mod dependency;
mod dependents;
mod extension;
mod foreign_key;
mod grant;
mod index_state;
mod inheritance;
mod key_equality;
mod membership;
pub(crate) mod name;
mod namespace;
mod not_null;
mod owned;
mod partition;
mod policy;
mod publication;
mod range_types;
pub mod restore;
mod role;
mod routine;
mod sequence;
mod statistics;
mod table;
mod template;
mod temporary;
mod trigger;
mod type_users;
mod types;
mod view;

pub use collation::CollationChange;
pub use constraint::PrimaryKeyPlacement;
pub use definition::{
    AutoIncrement, NewCheck, NewColumn, NewExclusion, NewForeignKey, NewIndex, NewIndexColumn,
    NewInheritance, NewKeyConstraint, NewPartitionKey, NewSequence, NewTable, NewView,
    SequenceOptions,
};
pub use dependency::{DropBehavior, DropKind, relation_comment};
pub use grant::Grant;
pub use membership::{MembershipRules, RoleGrant};
pub use publication::{
    ListEdit, NewListing, PublicationChange, PublicationObjects, boolean_option,
};
pub use range_types::NewRange;
pub use statistics::{AlterStatistics, NewStatistics, StatisticsChange};
pub use template::DatabaseCopy;
pub use trigger::TriggerSelector;
pub use types::{NewType, NewTypeKind, TypeChange};

use crate::conflict::RESOLUTION;
use crate::database::CommentKey;
use crate::persistence::{self, ObjectKey};
use crate::relation::{SequenceDescriptor, ViewDescriptor};
use crate::snapshot::Catalog;
use crate::table::{ColumnDescriptor, ColumnId, IndexId, RowKey, TableDescriptor};
use crate::{CatalogError, Oid, Result};
use core_domain::{Key, Span, TableId, Value};
use std::collections::BTreeSet;
use std::sync::Arc;

/// A DDL statement in the making.
#[derive(Clone)]
pub struct CatalogChange {
    catalog: Catalog,
    /// What it began with.
    before: Catalog,
    /// The database of the session; relations are created in it.
    database: Oid,
    /// Owner of what is created.
    role: Oid,
    search_path: Vec<String>,
    touched: BTreeSet<ObjectKey>,
    /// It changes temporary objects only.
    is_local: bool,
    /// The statement says ONLY.
    is_only: bool,
    /// RESTRICT is ignored.
    always_cascades: bool,
    /// A change of a table is being repeated on its partitions or descendants.
    is_recursing: bool,
    /// Nodes of the previous release may read the descriptors.
    has_older_nodes: bool,
    call_finder: Option<crate::definitions::CallFinder>,
    /// For [`Rewrite::added`], with their tables.
    added_columns: Vec<(Oid, ColumnDescriptor)>,
    update: CatalogUpdate,
}

/// What a change amounts to.
#[derive(Clone, Debug, Default)]
pub struct CatalogUpdate {
    pub catalog: Arc<Catalog>,
    /// `None` deletes the key.
    pub writes: Vec<(Key, Option<Value>)>,
    pub notices: Vec<CatalogNotice>,
    /// Give these their first value (`keys::SequenceState::initial`).
    pub new_sequences: Vec<Oid>,
    /// Put these back to their start: TRUNCATE ... RESTART IDENTITY.
    pub restarted_sequences: Vec<Oid>,
    /// Delete these sequences' values.
    pub dropped_sequences: Vec<Oid>,
    /// Fill these indexes from the rows.
    pub new_indexes: Vec<(Oid, IndexId)>,
    /// Copy rows and rebuild all indexes; takes the place of `new_indexes` for these tables.
    pub rewrites: Vec<Rewrite>,
    /// Check existing rows.
    pub validations: Vec<Validation>,
    /// Nothing reaches these keys once the transaction has committed: `KvWrites::drop_span`.
    pub dropped_spans: Vec<Span>,
    /// Table groups that want a range of their own: `RangeAdmin::split_at(Key::group_start(group))`.
    pub new_groups: Vec<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CatalogNotice {
    pub sqlstate: &'static str,
    pub message: String,
    pub detail: Option<String>,
}

/// Rows of `table` must move from one key layout to another: the old catalog's descriptor reads
/// them, the new one's writes them.
#[derive(Clone, Debug)]
pub struct Rewrite {
    pub table: Oid,
    pub from: TableId,
    pub to: TableId,
    /// The new columns as ADD COLUMN declared them. Old rows get these defaults, whatever later actions set.
    pub added: Vec<ColumnDescriptor>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Validation {
    NotNull {
        table: Oid,
        column: ColumnId,
    },
    /// CHECK or FOREIGN KEY.
    Constraint {
        table: Oid,
        constraint: Oid,
    },
    /// A column's values against one check of their domain, or else against its NOT NULL.
    Domain {
        table: Oid,
        column: ColumnId,
        domain: Oid,
        check: Option<Oid>,
    },
    /// The rows of a leaf partition against its bound and those of its ancestors. `is_default`: it is, or is part of,
    /// a default partition that has got a new sibling.
    Partition {
        table: Oid,
        is_default: bool,
    },
}

impl Catalog {
    /// Starts a change by `role` in a session of `database`.
    pub fn change(&self, database: Oid, role: Oid, search_path: &[String]) -> CatalogChange {
        CatalogChange {
            catalog: self.clone(),
            before: self.clone(),
            database,
            role,
            search_path: search_path.to_vec(),
            touched: BTreeSet::new(),
            is_local: false,
            is_only: false,
            always_cascades: false,
            is_recursing: false,
            has_older_nodes: false,
            call_finder: None,
            added_columns: Vec::new(),
            update: CatalogUpdate::default(),
        }
    }
}

impl CatalogChange {
    /// The catalog as changed so far.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    /// Stores nothing that the previous release would misread.
    pub fn suit_older_nodes(&mut self) {
        self.has_older_nodes = true;
    }

    /// Adds a notice of the caller's, in order with ours.
    pub fn notice(&mut self, message: impl Into<String>) {
        self.notices_push("00000", message.into(), None);
    }

    pub fn finish(mut self) -> CatalogUpdate {
        self.finish_temporary();
        let mut writes: Vec<(Key, Option<Value>)> = Vec::new();
        if !self.is_local {
            self.catalog.version += 1;
            writes.extend(
                persistence::counters(&self.catalog).map(|(key, value)| (key, Some(value))),
            );
            writes.extend(self.touched.iter().map(|o| (o.key(), o.value(&self.catalog))));
        }
        let mut update = self.update;
        for (table, column) in self.added_columns {
            if let Some(rewrite) = update.rewrites.iter_mut().find(|own| own.table == table) {
                rewrite.added.push(column);
            }
        }
        // A rewritten table's indexes are rebuilt with it.
        let rewritten: BTreeSet<Oid> = update.rewrites.iter().map(|r| r.table).collect();
        let has_rows =
            |oid: &Oid| !self.catalog.table(*oid).is_some_and(|own| own.is_partitioned());
        update.new_indexes.retain(|(table, _)| has_rows(table) && !rewritten.contains(table));
        update.validations.retain(|validation| match validation {
            Validation::NotNull { table, .. }
            | Validation::Constraint { table, .. }
            | Validation::Domain { table, .. }
            | Validation::Partition { table, .. } => has_rows(table),
        });
        update.writes = writes;
        update.catalog = Arc::new(self.catalog);
        update
    }

    fn notices_push(&mut self, sqlstate: &'static str, message: String, detail: Option<String>) {
        self.update.notices.push(CatalogNotice { sqlstate, message, detail });
    }

    fn allocate_oid(&mut self) -> Oid {
        if let Some(oid) = self.temporary_oid() {
            return oid;
        }
        let oid = self.catalog.next_oid;
        self.catalog.next_oid += 1;
        oid
    }

    /// A storage id in this database's group; numbers come from the OID counter, so never repeat.
    fn allocate_storage(&mut self, database: Oid, table: Oid) -> Result<TableId> {
        if let Some(id) = self.temporary_storage(table)? {
            return Ok(id);
        }
        let group = self.catalog.database(database).map(|d| d.group);
        let group = group.ok_or_else(|| CatalogError::no_database(&database.to_string()))?;
        Ok(TableId::new(group, self.allocate_oid()))
    }

    fn put_table(&mut self, table: TableDescriptor) {
        self.touched.insert(ObjectKey::Table(table.oid));
        self.catalog.put_table(table);
    }

    fn put_view(&mut self, view: ViewDescriptor) {
        self.touched.insert(ObjectKey::View(view.oid));
        self.catalog.put_view(view);
    }

    fn put_sequence(&mut self, sequence: SequenceDescriptor) {
        self.touched.insert(ObjectKey::Sequence(sequence.oid));
        self.catalog.put_sequence(sequence);
    }

    fn table(&self, oid: Oid) -> Result<Arc<TableDescriptor>> {
        self.catalog.table(oid).cloned().ok_or_else(|| CatalogError::no_relation(&oid.to_string()))
    }

    /// A copy to edit and `put_table` back; its version is already counted up.
    fn edit_table(&self, oid: Oid) -> Result<TableDescriptor> {
        let mut table = Arc::unwrap_or_clone(self.table(oid)?);
        table.version += 1;
        Ok(table)
    }

    fn edit_sequence(&self, oid: Oid) -> Result<SequenceDescriptor> {
        let sequence = self.catalog.sequence(oid);
        let sequence = sequence.ok_or_else(|| CatalogError::no_relation(&oid.to_string()))?;
        Ok(SequenceDescriptor::clone(sequence))
    }

    fn edit_view(&self, oid: Oid) -> Result<ViewDescriptor> {
        let view = self.catalog.view(oid);
        let view = view.ok_or_else(|| CatalogError::no_relation(&oid.to_string()))?;
        let mut view = ViewDescriptor::clone(view);
        view.version += 1;
        Ok(view)
    }

    /// Gives the table new storage and asks for its rows to be copied there.
    fn rewrite(&mut self, table: &mut TableDescriptor) -> Result<()> {
        if table.is_partitioned() {
            return Ok(());
        }
        let was_keyed =
            self.catalog.table(table.oid).is_some_and(|old| old.row_key() != RowKey::Hidden);
        if was_keyed && table.options.iter().any(|(name, _)| name == RESOLUTION) {
            // Provisional writes on their way have rows of the present form.
            let what = "rewriting a table with conflict_resolution (RESET it first)";
            return Err(CatalogError::unsupported(what));
        }
        let from = table.id;
        table.id = self.allocate_storage(table.database, table.oid)?;
        match self.update.rewrites.iter_mut().find(|r| r.table == table.oid) {
            Some(earlier) => earlier.to = table.id,
            None => {
                let added = Vec::new();
                self.update.rewrites.push(Rewrite { table: table.oid, from, to: table.id, added });
                self.update.dropped_spans.push(Span::prefix(Key::table_prefix(from)));
            }
        }
        Ok(())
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
    fn drop_comments(&mut self, class: Oid, object: Oid, sub: Option<i32>) {
        let all = self.catalog.comments_on(class, object).map(|(key, _)| *key);
        let keys: Vec<_> = all.filter(|key| sub.is_none_or(|sub| key.sub == sub)).collect();
        for key in keys {
            self.set_comment(key, None);
        }
    }

    /// Refuses a name that is taken in the schema.
    fn expect_free_name(&self, schema: Oid, name: &str) -> Result<()> {
        match self.catalog.relation(schema, name) {
            Some(_) => Err(CatalogError::duplicate_relation(name)),
            None => Ok(()),
        }
    }

    /// Refuses a schema that is not this database's, or a system schema.
    fn expect_schema(&self, schema: Oid, name: &str) -> Result<()> {
        if let Some(system) = crate::virtual_tables::SystemSchema::by_oid(schema) {
            let what = format!("permission denied to create \"{}.{name}\"", system.name());
            return Err(CatalogError::new("42501", what)
                .detail("System catalog modifications are currently disallowed."));
        }
        match self.catalog.schema(schema) {
            Some(_) => Ok(()),
            None if schema == crate::temporary::TEMPORARY_SCHEMA => Err(CatalogError::new(
                "0A000",
                "cannot move objects into or out of temporary schemas",
            )),
            None => Err(CatalogError::no_schema(&schema.to_string())),
        }
    }
}
