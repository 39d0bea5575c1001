//! DDL as pure functions: a catalog goes in; a new catalog, the writes that make it durable, and
//! the work on data that remains come out.
//!
//! ```text
//! let mut change = CatalogChange::new(&catalog, database, role, search_path);
//! let table = table::create_table(&mut change, NewTable { ... })?;
//! let update = change.finish();
//! for (key, value) in update.writes { txn.put / txn.delete }   // locks persistence::version_key() first
//! session.catalog = update.catalog;                            // everyone's, once committed
//! ```
//!
//! Functions that fail leave the change half done: drop it. Several statements of one transaction
//! chain changes, each on the catalog that the one before gave. A transaction that has changed the
//! catalog must not use a shared plan cache: its versions are not yet anybody else's.
//!
//! What a change never does: touch rows. `CatalogUpdate` says which indexes to fill, which tables
//! to copy, which constraints to check, and which spans nobody can reach any more.

mod records;
mod temporary;

use catalog::conflict::RESOLUTION;
use catalog::usage::CallFinder;
use catalog::{
    Catalog, ColumnDescriptor, ColumnId, IndexId, ObjectKey, Oid, Result, RowKey, SystemSchema,
    TableDescriptor, persistence,
};
use core_domain::{Key, Span, TableId, Value};
use sql_error::SqlError;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// A DDL statement in the making.
#[derive(Clone)]
pub struct CatalogChange {
    pub(crate) catalog: Catalog,
    /// What it began with.
    pub(crate) before: Catalog,
    /// The database of the session; relations are created in it.
    pub(crate) database: Oid,
    /// Owner of what is created.
    pub(crate) role: Oid,
    pub(crate) search_path: Vec<String>,
    pub(crate) touched: BTreeSet<ObjectKey>,
    /// It changes temporary objects only.
    pub(crate) is_local: bool,
    /// The statement says ONLY.
    pub(crate) is_only: bool,
    /// RESTRICT is ignored.
    pub(crate) always_cascades: bool,
    /// A change of a table is being repeated on its partitions or descendants.
    pub(crate) is_recursing: bool,
    /// Nodes of the previous release may read the descriptors.
    pub(crate) has_older_nodes: bool,
    /// The session's, which decides what the two versions of PostgreSQL disagree on.
    pub(crate) version: datum::PgVersion,
    pub(crate) call_finder: Option<CallFinder>,
    /// For [`Rewrite::added`], with their tables.
    pub(crate) added_columns: Vec<(Oid, ColumnDescriptor)>,
    /// By table. New indexes get these ids first.
    pub(crate) reserved_index_ids: BTreeMap<Oid, Range<IndexId>>,
    pub(crate) update: CatalogUpdate,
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
    /// What a DROP has named, and the objects that went only because of CASCADE. Event triggers tell them apart.
    pub drop_targets: Vec<crate::Address>,
    pub cascaded: Vec<crate::Address>,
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
    /// The entries of an index against the rows.
    Index {
        table: Oid,
        index: IndexId,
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

impl CatalogChange {
    /// Starts a change by `role` in a session of `database`.
    pub fn new(
        catalog: &Catalog,
        database: Oid,
        role: Oid,
        search_path: &[String],
    ) -> CatalogChange {
        CatalogChange {
            catalog: catalog.clone(),
            before: catalog.clone(),
            database,
            role,
            search_path: search_path.to_vec(),
            touched: BTreeSet::new(),
            is_local: false,
            is_only: false,
            always_cascades: false,
            is_recursing: false,
            has_older_nodes: false,
            version: datum::PgVersion::V15,
            call_finder: None,
            added_columns: Vec::new(),
            reserved_index_ids: BTreeMap::new(),
            update: CatalogUpdate::default(),
        }
    }

    /// The catalog as changed so far.
    pub fn catalog(&self) -> &Catalog {
        &self.catalog
    }

    pub fn follow_version(&mut self, version: datum::PgVersion) {
        self.version = version;
    }

    pub(crate) fn is_version_18(&self) -> bool {
        self.version == datum::PgVersion::V18
    }

    /// Gate of what nodes of the previous release would misread. `what` is in the plural.
    ///
    /// # Errors
    /// 55000 until the upgrade is complete.
    pub(crate) fn require_upgraded(&self, what: &str) -> catalog::Result<()> {
        if !self.has_older_nodes {
            return Ok(());
        }
        let message = format!("{what} need cluster version {}", core_domain::record::FORMAT);
        Err(sql_error::SqlError::new(
            sql_error::sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            message,
        ))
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
            | Validation::Index { table, .. }
            | Validation::Partition { table, .. } => has_rows(table),
        });
        debug_assert_eq!(rewritten.len(), update.rewrites.len(), "one rewrite for each table");
        update.writes = writes;
        update.catalog = Arc::new(self.catalog);
        update
    }

    /// Makes every DROP of this change cascade, which shows the objects that RESTRICT refuses to drop.
    pub fn always_cascade(&mut self) {
        self.always_cascades = true;
    }

    /// ONLY: the following changes of a partitioned table leave its partitions alone, or fail if they cannot.
    pub fn set_only(&mut self, is_only: bool) {
        self.is_only = is_only;
    }

    /// Without a finder, stored text depends on every overload of the names that it calls.
    pub fn find_calls_with(&mut self, finder: CallFinder) {
        self.call_finder = Some(finder);
    }

    /// The next `count` OIDs are never given to an object.
    pub fn skip_oids(&mut self, count: u32) {
        self.catalog.next_oid += count;
    }

    /// Makes the catalog newer than any that is up to `count` changes ahead of it.
    pub fn skip_versions(&mut self, count: u64) {
        self.catalog.version += count;
    }

    pub(crate) fn notices_push(
        &mut self,
        sqlstate: &'static str,
        message: String,
        detail: Option<String>,
    ) {
        self.update.notices.push(CatalogNotice { sqlstate, message, detail });
    }

    pub(crate) fn allocate_oid(&mut self) -> Oid {
        if let Some(oid) = self.temporary_oid() {
            return oid;
        }
        let oid = self.catalog.next_oid;
        self.catalog.next_oid += 1;
        oid
    }

    /// A storage id in this database's group; numbers come from the OID counter, so never repeat.
    pub(crate) fn allocate_storage(&mut self, database: Oid, table: Oid) -> Result<TableId> {
        if let Some(id) = self.temporary_storage(table)? {
            return Ok(id);
        }
        let group = self.catalog.database(database).map(|d| d.group);
        let group = group.ok_or_else(|| SqlError::no_database(&database.to_string()))?;
        Ok(TableId::new(group, self.allocate_oid()))
    }

    /// `next` is the counter in the descriptor of `table`.
    pub(crate) fn allocate_index_id(&mut self, table: Oid, next: &mut IndexId) -> IndexId {
        let reserved = self.reserved_index_ids.get_mut(&table).and_then(Iterator::next);
        reserved.unwrap_or_else(|| std::mem::replace(next, *next + 1))
    }

    /// Gives the table new storage and asks for its rows to be copied there.
    pub(crate) fn rewrite(&mut self, table: &mut TableDescriptor) -> Result<()> {
        if table.is_partitioned() {
            return Ok(());
        }
        let was_keyed =
            self.catalog.table(table.oid).is_some_and(|old| old.row_key() != RowKey::Hidden);
        if was_keyed && table.options.iter().any(|(name, _)| name == RESOLUTION) {
            // An older node could not convert the pending provisional writes.
            self.require_upgraded("rewrites of tables with conflict_resolution")?;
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

    /// Refuses a name that is taken in the schema.
    pub(crate) fn expect_free_name(&self, schema: Oid, name: &str) -> Result<()> {
        match self.catalog.relation(schema, name) {
            Some(_) => Err(SqlError::duplicate_relation(name)),
            None => Ok(()),
        }
    }

    /// Refuses a schema that is not this database's, or a system schema.
    pub(crate) fn expect_schema(&self, schema: Oid, name: &str) -> Result<()> {
        if let Some(system) = SystemSchema::by_oid(schema) {
            let what = format!("permission denied to create \"{}.{name}\"", system.name());
            return Err(SqlError::new("42501", what)
                .with_detail("System catalog modifications are currently disallowed."));
        }
        match self.catalog.schema(schema) {
            Some(_) => Ok(()),
            None if schema == catalog::temporary::TEMPORARY_SCHEMA => {
                Err(SqlError::new("0A000", "cannot move objects into or out of temporary schemas"))
            }
            None => Err(SqlError::no_schema(&schema.to_string())),
        }
    }
}
