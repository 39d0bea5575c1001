//! One immutable version of everything the cluster knows about its tables.
//!
//! ```text
//! databases, schemas, roles            by OID; few
//! tables, views, sequences             by OID
//! names: schema OID -> name -> entry   tables, views, sequences and indexes in one namespace
//! ```
//!
//! A snapshot is shared as `Arc<Catalog>`. Its maps are persistent: a change copies only the
//! paths to the entries that it touches, and shares everything else with the version before.
//!
//! Names and OIDs in `pg_catalog`, `information_schema` and `shanghai` are not stored: they are the
//! same in every database and come from `builtin`.

pub mod acls;
mod collations;
pub mod extensions;
mod inheritance;
pub mod link;
mod maps;
pub mod partitions;
pub mod references;
pub mod role_graph;
pub mod routines;
pub mod search_guard;
pub mod session_layer;
mod text_search;
pub mod types;

use crate::builtin::{class, virtual_tables};
use crate::descriptor::acl::{Acl, DefaultAcl};
use crate::descriptor::collation::CollationDescriptor;
use crate::descriptor::database::{self, SettingScope};
use crate::descriptor::definitions::Definition;
use crate::descriptor::extension::ExtensionDescriptor;
use crate::descriptor::policy::PolicyDescriptor;
use crate::descriptor::publication::Publication;
use crate::descriptor::trigger::TriggerDescriptor;
use crate::descriptor::types::TypeDescriptor;
use crate::temporary::{Layer, TEMPORARY_SCHEMA};
use crate::{
    CommentKey, ConstraintDescriptor, ConstraintKind, DatabaseDescriptor, ForeignKey,
    IndexDescriptor, Oid, Relation, Result, RoleDescriptor, RoleMembership, SchemaDescriptor,
    Securable, SequenceDescriptor, SystemSchema, TableDescriptor, ViewColumn, ViewDescriptor,
    placement,
};
use core_domain::TableId;
use imbl::OrdMap;
use maps::{Multimap, Names};
use partitions::{Partitions, children};
use references::{Reference, References};
use routines::Routines;
use search_guard::SearchGuard;
use sql_error::SqlError;
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::schema::{TEMPORARY_SCHEMA_NAME, names_temporary_schema};

/// The scope of the names of roles.
const CLUSTER: Oid = 0;

/// A schema change edits its own copy. It writes the public fields directly. Look-ups are derived from the other maps, which
/// change only through the `put_` and `remove_` methods.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Catalog {
    /// Counts DDL transactions; a plan is valid for one version.
    pub version: u64,
    /// The next OID to hand out; persisted, so never reused.
    pub next_oid: Oid,
    /// Whether the cluster is a standby or fenced. `None` if it has never been either. Restores and standbys do not copy it.
    pub is_read_only: Option<bool>,
    pub databases: OrdMap<Oid, Arc<DatabaseDescriptor>>,
    pub(crate) schemas: OrdMap<Oid, Arc<SchemaDescriptor>>,
    pub(crate) roles: OrdMap<Oid, Arc<RoleDescriptor>>,
    pub(crate) tables: OrdMap<Oid, Arc<TableDescriptor>>,
    pub(crate) views: OrdMap<Oid, Arc<ViewDescriptor>>,
    pub(crate) sequences: OrdMap<Oid, Arc<SequenceDescriptor>>,
    pub comments: OrdMap<CommentKey, String>,
    pub settings: OrdMap<SettingScope, Vec<(String, String)>>,
    pub acls: OrdMap<Securable, Acl>,
    pub default_acls: OrdMap<Oid, DefaultAcl>,
    pub(crate) types: OrdMap<Oid, Arc<TypeDescriptor>>,
    pub extensions: OrdMap<Oid, Arc<ExtensionDescriptor>>,
    /// Present if the maps above have a session's temporary objects.
    pub layer: Option<Layer>,
    pub collations: OrdMap<Oid, Arc<CollationDescriptor>>,
    pub(crate) search_objects: OrdMap<Oid, Arc<crate::text_search::SearchDescriptor>>,
    pub(crate) routines: Arc<Routines>,
    // Everything below follows from the above.
    /// Over all schemas.
    pub(crate) routine_names: OrdMap<String, BTreeSet<Oid>>,
    /// By the OID of the partitioned table.
    pub(crate) partitions: OrdMap<Oid, Partitions>,
    names: Names<Entry>,
    /// By database.
    schema_names: Names<Oid>,
    role_names: Names<Oid>,
    pub(crate) type_names: Names<Oid>,
    /// Index OID to table OID.
    index_tables: OrdMap<Oid, Oid>,
    /// Referenced table to the (table, constraint) pairs that point at it.
    referencing: Multimap<Oid, (Oid, Oid)>,
    storage: OrdMap<TableId, Oid>,
    pub(crate) references: References,
}

datum::thread_safe!(Catalog);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Entry {
    Table(Oid),
    View(Oid),
    Sequence(Oid),
    Index { table: Oid, index: Oid },
}

impl Catalog {
    pub fn version(&self) -> u64 {
        self.version
    }

    // ---- databases, schemas, roles ----

    pub fn database(&self, oid: Oid) -> Option<&Arc<DatabaseDescriptor>> {
        self.databases.get(&oid)
    }

    pub fn database_named(&self, name: &str) -> Option<&Arc<DatabaseDescriptor>> {
        self.databases.values().find(|d| d.name == name)
    }

    pub fn databases(&self) -> impl Iterator<Item = &Arc<DatabaseDescriptor>> {
        self.databases.values()
    }

    /// A stored schema. System schemas: [`SystemSchema`].
    pub fn schema(&self, oid: Oid) -> Option<&Arc<SchemaDescriptor>> {
        self.schemas.get(&oid)
    }

    pub fn schema_named(&self, database: Oid, name: &str) -> Option<&Arc<SchemaDescriptor>> {
        self.schema(self.schema_names.get(database, name)?)
    }

    /// The OID of a schema by name, system schemas included.
    pub fn schema_oid(&self, database: Oid, name: &str) -> Option<Oid> {
        match SystemSchema::named(name) {
            Some(system) => Some(system.oid()),
            None if names_temporary_schema(name) => Some(TEMPORARY_SCHEMA),
            None => self.schema_named(database, name).map(|s| s.oid),
        }
    }

    /// The name of a schema by OID, system schemas included.
    pub fn schema_name(&self, oid: Oid) -> Option<&str> {
        match SystemSchema::by_oid(oid) {
            Some(system) => Some(system.name()),
            None if oid == TEMPORARY_SCHEMA => Some(TEMPORARY_SCHEMA_NAME),
            None => self.schema(oid).map(|s| s.name.as_str()),
        }
    }

    pub fn schemas(&self) -> impl Iterator<Item = &Arc<SchemaDescriptor>> {
        self.schemas.values()
    }

    pub fn schemas_of(&self, database: Oid) -> impl Iterator<Item = &Arc<SchemaDescriptor>> {
        self.schemas.values().filter(move |s| s.database == database)
    }

    pub fn role(&self, oid: Oid) -> Option<&Arc<RoleDescriptor>> {
        self.roles.get(&oid)
    }

    pub fn role_named(&self, name: &str) -> Option<&Arc<RoleDescriptor>> {
        self.role(self.role_names.get(CLUSTER, name)?)
    }

    pub fn roles(&self) -> impl Iterator<Item = &Arc<RoleDescriptor>> {
        self.roles.values()
    }

    pub fn memberships(&self, role: Oid) -> &[RoleMembership] {
        self.roles.get(&role).map_or(&[], |r| r.member_of.as_slice())
    }

    /// The name that pg_get_userbyid shows.
    pub fn role_name(&self, oid: Oid) -> String {
        self.role(oid).map_or_else(|| format!("unknown (OID={oid})"), |r| r.name.clone())
    }

    // ---- relations ----

    pub fn table(&self, oid: Oid) -> Option<&Arc<TableDescriptor>> {
        self.tables.get(&oid)
    }

    pub fn view(&self, oid: Oid) -> Option<&Arc<ViewDescriptor>> {
        self.views.get(&oid)
    }

    pub fn sequence(&self, oid: Oid) -> Option<&Arc<SequenceDescriptor>> {
        self.sequences.get(&oid)
    }

    /// The table that an index belongs to, and the index.
    pub fn index(&self, oid: Oid) -> Option<(&Arc<TableDescriptor>, &IndexDescriptor)> {
        let table = self.tables.get(self.index_tables.get(&oid)?)?;
        Some((table, table.index(oid)?))
    }

    pub fn constraint(&self, oid: Oid) -> Option<(&Arc<TableDescriptor>, &ConstraintDescriptor)> {
        references::holders_of(self, Reference::Part(oid))
            .tables()
            .find_map(|t| Some((t, t.constraint(oid)?)))
    }

    /// The table whose rows are under `/table/<id>`.
    pub fn table_by_storage(&self, id: TableId) -> Option<&Arc<TableDescriptor>> {
        self.tables.get(self.storage.get(&id)?)
    }

    /// A copy for planning at an older snapshot. The `reduced` descriptors differ only in what the planner may rely on.
    pub fn with_reduced_tables(&self, reduced: Vec<TableDescriptor>) -> Self {
        let mut tables = self.tables.clone();
        tables.extend(reduced.into_iter().map(|table| (table.oid, Arc::new(table))));
        Self { tables, ..self.clone() }
    }

    pub fn tables(&self) -> impl Iterator<Item = &Arc<TableDescriptor>> {
        self.tables.values()
    }

    pub fn tables_of(&self, database: Oid) -> impl Iterator<Item = &Arc<TableDescriptor>> {
        self.tables.values().filter(move |t| t.database == database)
    }

    pub fn views(&self) -> impl Iterator<Item = &Arc<ViewDescriptor>> {
        self.views.values()
    }

    pub fn views_of(&self, database: Oid) -> impl Iterator<Item = &Arc<ViewDescriptor>> {
        self.views.values().filter(move |v| v.database == database)
    }

    pub fn sequences(&self) -> impl Iterator<Item = &Arc<SequenceDescriptor>> {
        self.sequences.values()
    }

    pub fn sequences_of(&self, database: Oid) -> impl Iterator<Item = &Arc<SequenceDescriptor>> {
        self.sequences.values().filter(move |s| s.database == database)
    }

    /// Sequences owned by a table's columns.
    pub fn sequences_owned_by(&self, table: Oid) -> impl Iterator<Item = &Arc<SequenceDescriptor>> {
        references::referrers(self, Reference::Owner(table)).filter_map(|oid| self.sequence(oid))
    }

    /// Foreign keys that point at `table`, with the tables that hold them.
    pub fn referenced_by(
        &self,
        table: Oid,
    ) -> impl Iterator<Item = (&Arc<TableDescriptor>, &ConstraintDescriptor, &ForeignKey)> {
        self.referencing.get(&table).filter_map(|(holder, constraint)| {
            let holder = self.tables.get(&holder)?;
            let constraint = holder.constraint(constraint)?;
            match &constraint.kind {
                ConstraintKind::ForeignKey(key) => Some((holder, constraint, key)),
                ConstraintKind::PrimaryKey { .. }
                | ConstraintKind::Unique { .. }
                | ConstraintKind::Exclusion { .. }
                | ConstraintKind::Check(_) => None,
            }
        })
    }

    /// A relation by OID, system relations included.
    pub fn relation_by_oid(&self, oid: Oid) -> Option<Relation<'_>> {
        if let Some(table) = self.tables.get(&oid) {
            return Some(Relation::Table(table));
        }
        if let Some(view) = self.views.get(&oid) {
            return Some(Relation::View(view));
        }
        if let Some(sequence) = self.sequences.get(&oid) {
            return Some(Relation::Sequence(sequence));
        }
        if let Some((table, index)) = self.index(oid) {
            return Some(Relation::Index(table, index));
        }
        virtual_tables::by_oid(oid).map(Relation::Virtual)
    }

    /// A relation by schema OID and name, system relations included.
    pub fn relation(&self, schema: Oid, name: &str) -> Option<Relation<'_>> {
        if let Some(system) = SystemSchema::by_oid(schema) {
            return virtual_tables::lookup(system.name(), name).map(Relation::Virtual);
        }
        self.relation_of(self.names.get(schema, name)?)
    }

    fn relation_of(&self, entry: Entry) -> Option<Relation<'_>> {
        match entry {
            Entry::Table(oid) => self.tables.get(&oid).map(Relation::Table),
            Entry::View(oid) => self.views.get(&oid).map(Relation::View),
            Entry::Sequence(oid) => self.sequences.get(&oid).map(Relation::Sequence),
            Entry::Index { table, index } => {
                let table = self.tables.get(&table)?;
                Some(Relation::Index(table, table.index(index)?))
            }
        }
    }

    /// Everything in a stored schema, in order of name.
    pub fn relations_in(&self, schema: Oid) -> impl Iterator<Item = Relation<'_>> {
        self.names.values_in(schema).filter_map(|entry| self.relation_of(entry))
    }

    /// The schemas that `search_path` stands for, in order: the temporary schema and pg_catalog first unless they are
    /// named, then those of the path that exist. `"$user"` must be replaced by the caller.
    pub fn search_schemas(&self, database: Oid, search_path: &[String]) -> Vec<Oid> {
        let mut schemas = Vec::with_capacity(search_path.len() + 1);
        if self.layer.is_some() && !search_path.iter().any(|name| names_temporary_schema(name)) {
            schemas.push(TEMPORARY_SCHEMA);
        }
        let pg_catalog = SystemSchema::PgCatalog;
        if !search_path.iter().any(|s| s == pg_catalog.name()) {
            schemas.push(pg_catalog.oid());
        }
        schemas.extend(search_path.iter().filter_map(|name| self.schema_oid(database, name)));
        schemas
    }

    /// What `name` or `schema.name` means in a session.
    pub fn resolve(
        &self,
        database: Oid,
        search_path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Option<Relation<'_>> {
        match schema {
            Some(schema) => self.relation(self.schema_oid(database, schema)?, name),
            None => {
                let guard = SearchGuard::in_path(search_path, database, self);
                let mut schemas = self.search_schemas(database, search_path);
                schemas.retain(|schema| guard.is_none_or(|own| own.admits_relation(*schema, name)));
                schemas.into_iter().find_map(|schema| self.relation(schema, name))
            }
        }
    }

    /// [`Catalog::resolve`], with PostgreSQL's error (42P01).
    pub fn expect_relation(
        &self,
        database: Oid,
        search_path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Result<Relation<'_>> {
        self.resolve(database, search_path, schema, name).ok_or_else(|| match schema {
            Some(schema) => SqlError::no_relation(&format!("{schema}.{name}")),
            None => SqlError::no_relation(name),
        })
    }

    /// Where CREATE without a schema puts things: the first stored schema of the path.
    ///
    /// # Errors
    /// 3F000 if there is none.
    pub fn creation_schema(&self, database: Oid, search_path: &[String]) -> Result<Oid> {
        search_path
            .iter()
            .find_map(|name| {
                self.schema_oid(database, name).filter(|oid| SystemSchema::by_oid(*oid).is_none())
            })
            .ok_or_else(|| SqlError::new("3F000", "no schema has been selected to create in"))
    }

    /// Whether the unqualified name finds exactly this relation: pg_table_is_visible.
    pub fn is_visible(&self, database: Oid, search_path: &[String], oid: Oid) -> bool {
        let Some(relation) = self.relation_by_oid(oid) else { return false };
        self.resolve(database, search_path, None, relation.name()).is_some_and(|r| r.oid() == oid)
    }

    // ---- the rest ----

    /// The comment that PostgreSQL gives a new database's first schema, unless the schema has another.
    pub fn initial_comment(&self, database: Oid) -> Option<(CommentKey, &'static str)> {
        let schema = self.schemas_of(database).find(|schema| acls::is_initial_schema(schema))?;
        let key = CommentKey { class: class::NAMESPACE, object: schema.oid, sub: 0 };
        self.comment(key).is_none().then_some((key, "standard public schema"))
    }

    pub fn comment(&self, key: CommentKey) -> Option<&str> {
        self.comments.get(&key).map(String::as_str)
    }

    pub fn comments(&self) -> impl Iterator<Item = (&CommentKey, &str)> {
        self.comments.iter().map(|(key, text)| (key, text.as_str()))
    }

    /// The comments on one object and on its columns.
    pub fn comments_on(
        &self,
        class: Oid,
        object: Oid,
    ) -> impl Iterator<Item = (&CommentKey, &str)> {
        let key = |sub| CommentKey { class, object, sub };
        self.comments.range(key(i32::MIN)..=key(i32::MAX)).map(|(key, text)| (key, text.as_str()))
    }

    /// Settings for a session of `role` in `database`, weakest first.
    pub fn settings_for(&self, database: Oid, role: Oid) -> Vec<(&str, &str)> {
        let scopes = [(database, 0), (0, role), (database, role)];
        let lists = scopes.iter().filter_map(|scope| self.settings.get(scope));
        let of_sessions = lists
            .flatten()
            .filter(|(name, _)| !placement::is_placement(name) && name != database::TRUSTED_OWNER);
        of_sessions.map(|(name, value)| (name.as_str(), value.as_str())).collect()
    }

    pub fn settings(&self) -> impl Iterator<Item = (&SettingScope, &[(String, String)])> {
        self.settings.iter().map(|(scope, list)| (scope, list.as_slice()))
    }

    /// The query of a view or a materialized view.
    pub fn query_of(&self, relation: Oid) -> Option<Definition<'_>> {
        match self.view(relation) {
            Some(view) => Some(view.query()),
            None => self.table(relation)?.query(),
        }
    }

    /// A view, or a materialized view as if it were one.
    pub fn as_view(&self, relation: Oid) -> Option<Arc<ViewDescriptor>> {
        let Some(table) = self.table(relation) else { return self.view(relation).cloned() };
        let view = table.materialized.as_ref()?;
        let columns = table.columns.iter().map(|c| ViewColumn {
            name: c.name.clone(),
            ty: c.ty.clone(),
            collation: c.collation,
        });
        Some(Arc::new(ViewDescriptor {
            oid: table.oid,
            database: table.database,
            schema: table.schema,
            name: table.name.clone(),
            owner: table.owner,
            columns: columns.collect(),
            definition: view.definition.clone(),
            search_path: view.search_path.clone(),
            dependencies: view.dependencies.clone(),
            version: table.version,
            options: Default::default(),
            triggers: Vec::new(),
            defaults: Vec::new(),
        }))
    }

    /// The name of a table's or view's column.
    pub fn column_name(&self, relation: Oid, ordinal: usize) -> Option<&str> {
        match self.table(relation) {
            Some(table) => Some(&table.columns.get(ordinal)?.name),
            None => Some(&self.view(relation)?.columns.get(ordinal)?.name),
        }
    }

    /// Every policy of every database, with its table.
    pub fn policies(&self) -> impl Iterator<Item = (&TableDescriptor, &PolicyDescriptor)> {
        self.tables()
            .flat_map(|table| table.row_security.policies.iter().map(move |own| (&**table, own)))
    }

    /// The triggers of a table or view, in the order of their names.
    pub fn triggers_on(&self, relation: Oid) -> &[TriggerDescriptor] {
        match self.table(relation) {
            Some(table) => &table.triggers,
            None => self.view(relation).map_or(&[], |view| &view.triggers),
        }
    }

    /// A trigger, with the OID of its relation.
    pub fn trigger(&self, oid: Oid) -> Option<(Oid, &TriggerDescriptor)> {
        references::holders_of(self, Reference::Part(oid))
            .triggers()
            .find(|(_, trigger)| trigger.oid == oid)
    }

    /// The lowest OID that no object has, nor any node has leased.
    pub fn next_oid(&self) -> Oid {
        self.next_oid
    }

    /// A copy whose changes number new objects from `first` on.
    #[must_use]
    pub fn numbering_from(&self, first: Oid) -> Self {
        let mut copy = self.clone();
        copy.next_oid = first;
        copy
    }

    pub fn publications_of(&self, database: Oid) -> &[Publication] {
        self.database(database).map_or(&[], |own| &own.publications)
    }

    pub fn event_triggers_of(&self, database: Oid) -> &[crate::event_trigger::EventTrigger] {
        self.database(database).map_or(&[], |own| &own.event_triggers)
    }

    /// # Errors
    /// 42704.
    pub fn publication_named(&self, database: Oid, name: &str) -> Result<&Publication> {
        let found = self.publications_of(database).iter().find(|own| own.name == name);
        found
            .ok_or_else(|| SqlError::new("42704", format!("publication \"{name}\" does not exist")))
    }

    // ---- for `bootstrap`, `schema_changes` and `persistence` ----

    pub fn empty(version: u64, next_oid: Oid) -> Self {
        Self { version, next_oid, ..Self::default() }
    }

    pub fn put_schema(&mut self, schema: impl Into<Arc<SchemaDescriptor>>) {
        let schema = schema.into();
        self.remove_schema(schema.oid);
        self.schema_names.insert(schema.database, &schema.name, schema.oid);
        self.schemas.insert(schema.oid, schema);
    }

    pub fn remove_schema(&mut self, oid: Oid) {
        let Some(schema) = self.schemas.remove(&oid) else { return };
        self.schema_names.remove(schema.database, &schema.name, oid);
    }

    pub fn put_role(&mut self, role: impl Into<Arc<RoleDescriptor>>) {
        let role = role.into();
        self.remove_role(role.oid);
        self.role_names.insert(CLUSTER, &role.name, role.oid);
        self.roles.insert(role.oid, role);
    }

    pub fn remove_role(&mut self, oid: Oid) {
        let Some(role) = self.roles.remove(&oid) else { return };
        self.role_names.remove(CLUSTER, &role.name, oid);
    }

    pub fn put_table(&mut self, table: impl Into<Arc<TableDescriptor>>) {
        let table = table.into();
        let old = self.tables.insert(table.oid, table.clone());
        old.iter().for_each(|old| self.forget_table(old));
        children::track_partitions(self, old.as_deref(), Some(&table));
        self.references.update(table.oid, old.as_deref(), Some(&table));
        self.names.insert(table.schema, &table.name, Entry::Table(table.oid));
        for index in &table.indexes {
            let entry = Entry::Index { table: table.oid, index: index.oid };
            self.names.insert(table.schema, &index.name, entry);
            self.index_tables.insert(index.oid, table.oid);
        }
        for (constraint, key) in table.foreign_keys() {
            self.referencing.set(key.referenced_table, (table.oid, constraint.oid), true);
        }
        self.storage.insert(table.id, table.oid);
    }

    pub fn remove_table(&mut self, oid: Oid) -> Option<Arc<TableDescriptor>> {
        self.tables.get(&oid)?;
        let table = self.tables.remove(&oid)?;
        self.forget_table(&table);
        children::track_partitions(self, Some(&table), None);
        self.references.update(oid, Some(&*table), None);
        Some(table)
    }

    /// Takes a descriptor out of the look-ups by name, index, foreign key and storage.
    fn forget_table(&mut self, table: &TableDescriptor) {
        let oid = table.oid;
        self.names.remove(table.schema, &table.name, Entry::Table(oid));
        for index in &table.indexes {
            let entry = Entry::Index { table: oid, index: index.oid };
            self.names.remove(table.schema, &index.name, entry);
            self.index_tables.remove(&index.oid);
        }
        for (constraint, key) in table.foreign_keys() {
            self.referencing.set(key.referenced_table, (oid, constraint.oid), false);
        }
        self.storage.remove(&table.id);
    }

    pub fn put_view(&mut self, view: impl Into<Arc<ViewDescriptor>>) {
        let view = view.into();
        self.remove_view(view.oid);
        self.names.insert(view.schema, &view.name, Entry::View(view.oid));
        self.references.update(view.oid, None, Some(&*view));
        self.views.insert(view.oid, view);
    }

    pub fn remove_view(&mut self, oid: Oid) -> Option<Arc<ViewDescriptor>> {
        self.views.get(&oid)?;
        let view = self.views.remove(&oid)?;
        self.names.remove(view.schema, &view.name, Entry::View(oid));
        self.references.update(oid, Some(&*view), None);
        Some(view)
    }

    pub fn put_sequence(&mut self, sequence: impl Into<Arc<SequenceDescriptor>>) {
        let sequence = sequence.into();
        self.remove_sequence(sequence.oid);
        self.names.insert(sequence.schema, &sequence.name, Entry::Sequence(sequence.oid));
        self.references.update(sequence.oid, None, Some(&*sequence));
        self.sequences.insert(sequence.oid, sequence);
    }

    pub fn remove_sequence(&mut self, oid: Oid) -> Option<Arc<SequenceDescriptor>> {
        self.sequences.get(&oid)?;
        let sequence = self.sequences.remove(&oid)?;
        self.names.remove(sequence.schema, &sequence.name, Entry::Sequence(oid));
        self.references.update(oid, Some(&*sequence), None);
        Some(sequence)
    }
}
