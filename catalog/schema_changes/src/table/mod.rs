//! Whole tables: CREATE TABLE, CREATE INDEX, TRUNCATE, RENAME, SET SCHEMA, OWNER.
//!
//! The submodules change the parts of a table. They call each other, because a change of one part implies others: a key
//! needs an index, and a partition repeats what its parent gets.

pub mod collation;
pub mod column;
pub mod constraint;
pub mod foreign_key;
pub mod index_state;
pub mod inheritance;
mod key_equality;
mod like;
pub mod not_null;
pub mod partition;
mod shards;
pub mod trigger;
pub mod typed;

use crate::{
    AutoIncrement, CatalogChange, NewColumn, NewIndex, NewSequence, NewTable, PrimaryKeyPlacement,
    SequenceOptions, grant, namespace, publication, sequence, types,
};
use catalog::collation::KeyCollation;
use catalog::conflict::RESOLUTION;
use catalog::index_checks::{self, check_indexable};
use catalog::naming::{free_name, joined};
use catalog::sql_text::{self, bind_sequences};
use catalog::table::ROWS_INDEX;
use catalog::{
    BoundSql, ColumnDescriptor, ColumnId, FIRST_NORMAL_OID, Generated, Identity, IndexDescriptor,
    IndexExpression, IndexId, IndexState, NotNullScope, Oid, Relation, Result, RowKey, Securable,
    TableDescriptor, TableOptions, index_method, options, rows,
};
use core_domain::{Key, Span};
use datum::{ColumnType, SqlType};
use partition::clones;
use sql_error::SqlError;

const COLUMNS_MAX: usize = 1600;
const INDEX_COLUMNS_MAX: usize = 32;

/// CREATE TABLE, with its sequences, constraints and indexes. Nothing needs filling or
/// checking afterwards, since the table is empty.
///
/// # Errors
/// 42P07, 42701, 42P16, 42830, ... as PostgreSQL.
pub fn create_table(change: &mut CatalogChange, mut new: NewTable) -> Result<Oid> {
    change.expect_schema(new.schema, &new.name)?;
    change.expect_free_name(new.schema, &new.name)?;
    types::expect_free_type_name(change, new.schema, &new.name)?;
    let undeclared = inheritance::merge_inherited_columns(change, &mut new)?;
    not_null::declare_in_new(&mut new)?;
    let has_no_inherit =
        new.columns.iter().any(|own| own.not_null_scope == NotNullScope::NoInherit);
    not_null::refuse_no_inherit_if(has_no_inherit && new.partition_key.is_some())?;
    let before = (change.update.new_indexes.len(), change.update.validations.len());
    let oid = change.allocate_oid();
    let id = change.allocate_storage(change.database, oid)?;
    change.set_on_commit(oid, new.on_commit)?;
    change.put_table(TableDescriptor {
        oid,
        database: change.database,
        schema: new.schema,
        name: new.name,
        owner: change.role,
        id,
        columns: Vec::new(),
        next_column: ColumnId(1),
        next_index: ROWS_INDEX + 1,
        indexes: Vec::new(),
        constraints: Vec::new(),
        options: TableOptions { plain: new.options, expiration: new.expiration },
        version: 0,
        row_id_min: 0,
        of_type: None,
        materialized: new.materialized,
        triggers: Vec::new(),
        foreign_keys_disabled: false,
        row_security: Default::default(),
        publishing: Default::default(),
        statistics: Vec::new(),
        partition_key: None,
        partition_of: None,
        inheritance: Default::default(),
    });
    grant::apply_default_acl(change, Securable::Relation(oid), new.schema);
    let mut names = std::collections::HashSet::new();
    for column in &new.columns {
        if !names.insert(column.name.clone()) {
            let what = format!("column \"{}\" specified more than once", column.name);
            return Err(SqlError::new("42701", what));
        }
    }
    append_columns(change, oid, new.columns)?;
    if let Some(key) = &new.partition_key {
        partition::set_partition_key(change, oid, key)?;
    }
    if new.is_unlogged {
        publication::set_unlogged(change, oid, true)?;
    }
    inheritance::link_new_child(change, oid, &new.inherits.parents, &undeclared)?;
    if let Some((parent, bound)) = new.partition_of {
        partition::link_partition(change, parent, oid, bound, PrimaryKeyPlacement::Empty)?;
    }
    if new.of_type.is_some() {
        typed::set_type(change, oid, new.of_type)?;
    }
    // Their names are taken before a key chooses one.
    let (named, checks): (Vec<_>, _) = new.checks.into_iter().partition(|own| own.name.is_some());
    for check in named {
        constraint::add_check(change, oid, check)?;
    }
    if let Some(key) = new.primary_key {
        constraint::attach_primary_key(change, oid, key, PrimaryKeyPlacement::Empty)?;
    }
    for key in new.uniques {
        constraint::add_unique(change, oid, key)?;
    }
    for exclusion in new.exclusions {
        constraint::add_exclusion(change, oid, exclusion)?;
    }
    for index in new.indexes {
        create_index(change, NewIndex { table: oid, ..index })?;
    }
    for check in checks {
        constraint::add_check(change, oid, check)?;
    }
    for mut key in new.foreign_keys {
        if key.referenced_table == 0 {
            key.referenced_table = oid;
        }
        foreign_key::add_foreign_key(change, oid, key)?;
    }
    new.likes.iter().try_for_each(|own| like::complete(change, oid, own))?;
    change.update.new_indexes.truncate(before.0);
    change.update.validations.truncate(before.1);
    partition::validate_default_partition(change, oid)?;
    check_options(change, &change.edit_table(oid)?)?;
    Ok(oid)
}

/// For a new table, in which a generated column may use columns that follow it.
fn append_columns(change: &mut CatalogChange, table: Oid, columns: Vec<NewColumn>) -> Result<()> {
    let mut generated = Vec::new();
    for mut column in columns {
        generated.push((column.generated.take(), column.is_virtual));
        append_column(change, table, column)?;
    }
    let mut edited = change.edit_table(table)?;
    for (at, (own, is_virtual)) in generated.into_iter().enumerate() {
        let Some((sql, names)) = own else { continue };
        let uses = column_ids(&edited, &names)?;
        edited.columns[at].generated = Some(Generated { sql, uses, is_virtual });
    }
    change.put_table(edited);
    Ok(())
}

/// Adds a column at the end, with the sequence that SERIAL or IDENTITY asks for.
fn append_column(change: &mut CatalogChange, table: Oid, new: NewColumn) -> Result<ColumnId> {
    let mut edited = change.edit_table(table)?;
    if edited.columns.len() >= COLUMNS_MAX {
        let what = format!("tables can have at most {COLUMNS_MAX} columns");
        return Err(SqlError::new("54011", what));
    }
    if edited.column_named(&new.name).is_some() {
        let what =
            format!("column \"{}\" of relation \"{}\" already exists", new.name, edited.name);
        return Err(SqlError::new("42701", what));
    }
    if catalog::SYSTEM_COLUMNS.contains(&new.name.as_str()) {
        let what = format!("column name \"{}\" conflicts with a system column name", new.name);
        return Err(SqlError::new("42701", what));
    }
    if new.ty.ty.is_pseudo() {
        let what = format!("column \"{}\" has pseudo-type {}", new.name, new.ty.ty.name());
        return Err(SqlError::new("42P16", what));
    }
    datum::aclitem::check_column_type(&new.ty.ty)?;
    if new.is_virtual {
        check_virtual_type(&new.name, &new.ty)?;
    }
    let id = edited.next_column;
    edited.next_column = ColumnId(id.0 + 1);
    let generated = match new.generated {
        Some((sql, uses)) => {
            Some(Generated { sql, uses: column_ids(&edited, &uses)?, is_virtual: new.is_virtual })
        }
        None => None,
    };
    let (default, default_sequences) = match new.default {
        Some(sql) => bind_default(change, &sql),
        None => (None, Vec::new()),
    };
    let not_null_scope = not_null::stored_scope(change, &edited, new.not_null_scope)?;
    let name = new.name.clone();
    let ty = new.ty.ty.clone();
    edited.columns.push(ColumnDescriptor {
        id,
        name: new.name,
        not_null: new.not_null || new.auto.is_some(),
        default,
        missing: new.missing.as_ref().map(|d| rows::encode_missing(d, &new.ty)),
        generated,
        identity: None,
        default_sequences,
        collation: new.collation,
        not_null_name: new.not_null_name,
        not_null_scope,
        ty: new.ty,
    });
    change.put_table(edited);
    match new.auto {
        None => {}
        Some(AutoIncrement::Serial) => {
            let sequence = owned_sequence(change, table, &name, ty, Default::default())?;
            let mut edited = change.edit_table(table)?;
            let at = edited.ordinal(id).expect("just added");
            edited.columns[at].default = Some(BoundSql::next_value(&change.catalog, sequence));
            edited.columns[at].default_sequences = vec![sequence];
            change.put_table(edited);
        }
        Some(AutoIncrement::Identity { always, options }) => {
            let sequence = owned_sequence(change, table, &name, ty, options)?;
            let mut edited = change.edit_table(table)?;
            let at = edited.ordinal(id).expect("just added");
            edited.columns[at].identity = Some(Identity { always, sequence });
            change.put_table(edited);
        }
    }
    Ok(id)
}

/// A stored form of a DEFAULT that does not depend on the search path, and its sequences.
fn bind_default(change: &CatalogChange, sql: &BoundSql) -> (Option<BoundSql>, Vec<Oid>) {
    let (qualified, sequences) =
        bind_sequences(sql, &change.catalog, change.database, &change.search_path);
    (Some(sql.renamed(|_| qualified)), sequences)
}

/// The sequence behind SERIAL or IDENTITY: `table_column_seq`, owned by the column.
fn owned_sequence(
    change: &mut CatalogChange,
    table: Oid,
    column: &str,
    ty: SqlType,
    options: SequenceOptions,
) -> Result<Oid> {
    if !ty.is_integer() {
        let what = "identity column type must be smallint, integer, or bigint";
        return Err(SqlError::new("22023", what));
    }
    let owner = change.edit_table(table)?;
    let (schema, name) = options.name.clone().unwrap_or_else(|| {
        let name = free_relation_name(change, owner.schema, &owner.name, column, "seq");
        (owner.schema, name)
    });
    sequence::create_sequence(
        change,
        NewSequence { schema, name, ty, options, owned_by: Some((table, column.to_owned())) },
    )
}

fn free_relation_name(
    change: &CatalogChange,
    schema: Oid,
    name1: &str,
    name2: &str,
    label: &str,
) -> String {
    free_name(name1, name2, label, |name| change.catalog.relation(schema, name).is_some())
}

/// CREATE INDEX. The index is public at once; `CatalogUpdate::new_indexes` asks to fill it.
pub fn create_index(change: &mut CatalogChange, new: NewIndex) -> Result<Oid> {
    let (oid, _) = attach_index(change, new.table, index_descriptor(change, new, "idx")?)?;
    clones::index_partitions(change, oid, PrimaryKeyPlacement::Beside)?;
    Ok(oid)
}

/// `label` ends the name of an index that has none.
fn index_descriptor(change: &CatalogChange, new: NewIndex, label: &str) -> Result<IndexDescriptor> {
    let table = change.edit_table(new.table)?;
    let method = if new.method.is_empty() { "btree" } else { new.method.as_str() };
    let (mut columns, mut expressions, mut operator_classes) = (Vec::new(), Vec::new(), Vec::new());
    for (at, column) in new.columns.iter().enumerate() {
        operator_classes.extend(column.operator_class.clone().map(|class| (at, class)));
        if let Some((sql, ty, uses)) = &column.expression {
            let (sql, ty, name) = (sql.clone(), ty.clone(), column.name.clone());
            expressions.push(IndexExpression { sql, ty, name, columns: column_ids(&table, uses)? });
            columns.push(column.place(ColumnId::EXPRESSION));
            continue;
        }
        let found = table.column_named(&column.name);
        let (_, found) = found.ok_or_else(|| {
            SqlError::new("42703", format!("column \"{}\" does not exist", column.name))
        })?;
        columns.push(column.place(found.id));
    }
    let mut include = Vec::new();
    for name in &new.include {
        let (_, column) = table
            .column_named(name)
            .ok_or_else(|| SqlError::new("42703", format!("column \"{name}\" does not exist")))?;
        include.push(column.id);
    }
    let name = match new.name {
        Some(name) => {
            change.expect_free_name(table.schema, &name)?;
            name
        }
        None => {
            let parts = new.columns.iter().map(|c| &c.name).chain(&new.include);
            let parts = joined(parts.map(String::as_str));
            free_relation_name(change, table.schema, &table.name, &parts, label)
        }
    };
    let collations = new.columns.iter().enumerate().filter_map(|(at, key)| {
        key.collation.map(|(oid, is_declared)| KeyCollation::new(at, Some(oid), is_declared))
    });
    Ok(IndexDescriptor {
        oid: 0,
        collations: collations.collect(),
        id: 0,
        name,
        unique: new.unique,
        primary: false,
        nulls_not_distinct: new.nulls_not_distinct,
        columns,
        include,
        predicate: new.predicate,
        method: method.to_owned(),
        state: IndexState::Public,
        expressions,
        operator_classes,
        options: new.options,
        ..IndexDescriptor::default()
    })
}

/// Gives an index its OID and number and puts it into its table.
fn attach_index(
    change: &mut CatalogChange,
    table: Oid,
    mut index: IndexDescriptor,
) -> Result<(Oid, IndexId)> {
    let mut table = change.edit_table(table)?;
    if index.columns.len() > INDEX_COLUMNS_MAX {
        let what = format!("cannot use more than {INDEX_COLUMNS_MAX} columns in an index");
        return Err(SqlError::new("54011", what));
    }
    let is_virtual = |id: ColumnId| table.column(id).is_some_and(ColumnDescriptor::is_virtual);
    if index.key_columns().chain(index.include.iter().copied()).any(is_virtual) {
        let what = if index.primary { "primary keys" } else { "indexes" };
        let what = format!("{what} on virtual generated columns are not supported");
        return Err(SqlError::new("0A000", what));
    }
    settle_method(change, &table, &mut index)?;
    index.shards = shards::requested(change, &index)?;
    collation::settle_collations(change, &table, &mut index);
    key_equality::check_key_equality(change, &table, &index)?;
    index.oid = change.allocate_oid();
    if index.id == 0 {
        index.id = change.allocate_index_id(table.oid, &mut table.next_index);
        index.stores_include = can_store_include(change, &table, &index);
        change.update.new_indexes.push((table.oid, index.id));
    }
    let ids = (index.oid, index.id);
    table.indexes.push(index);
    change.put_table(table);
    Ok(ids)
}

/// For an index that is about to be built. The stored form of a composite value changes with its type's attributes, so its entry
/// could not be computed again.
fn can_store_include(
    change: &CatalogChange,
    table: &TableDescriptor,
    index: &IndexDescriptor,
) -> bool {
    let is_plain = |column: &ColumnDescriptor| {
        column.ty.ty.element_type().as_ref().unwrap_or(&column.ty.ty).composite().is_none()
    };
    !change.has_older_nodes
        && !index.include.is_empty()
        && index.is_ordered()
        && index.exclusion.is_empty()
        && index.include.iter().all(|id| table.column(*id).is_some_and(is_plain))
}

/// Checks that the index's access method takes the types of its keys, and chooses how it is stored.
fn settle_method(
    change: &mut CatalogChange,
    table: &TableDescriptor,
    index: &mut IndexDescriptor,
) -> Result<()> {
    if index.method == "btree" {
        table.index_keys(index).into_iter().try_for_each(|(_, ty)| check_indexable(ty))?;
    }
    let mut keys = table.index_keys(index).into_iter();
    if !index.exclusion.is_empty() && keys.any(|(_, ty)| matches!(ty.ty, datum::SqlType::Figure(_)))
    {
        change.require_upgraded("exclusion constraints on geometric types")?;
    }
    if let Some(warning) = index_checks::settle_index(&change.catalog, table, index)? {
        change.notices_push("01000", warning, None);
    }
    Ok(())
}

/// TRUNCATE: new storage for each table. With `cascade`, tables that refer to them too.
pub fn truncate(
    change: &mut CatalogChange,
    tables: &[Oid],
    restart_identity: bool,
    cascade: bool,
) -> Result<()> {
    let mut all: Vec<Oid> = Vec::new();
    for table in tables {
        if change.table(*table)?.is_partitioned() && change.is_only {
            return Err(SqlError::new("42809", "cannot truncate only a partitioned table"));
        }
        for table in change.tree_oids(*table) {
            if !all.contains(&table) {
                all.push(table);
            }
        }
    }
    let mut at = 0;
    while at < all.len() {
        let referenced = change.catalog.ancestors(all[at]).map(|own| own.oid).chain([all[at]]);
        let holders = referenced
            .flat_map(|oid| change.catalog.referenced_by(oid))
            .filter(|(_, _, key)| cascade || !key.not_enforced)
            .map(|(holder, ..)| holder.oid);
        let holders: Vec<Oid> = holders.filter(|h| !all.contains(h)).collect();
        for holder in holders {
            let name = |oid| change.catalog.table(oid).map(|t| t.name.clone());
            let holder_name = name(holder).unwrap_or_default();
            if !cascade {
                let what = "cannot truncate a table referenced in a foreign key constraint";
                let target = name(all[at]).unwrap_or_default();
                let detail = format!("Table \"{holder_name}\" references \"{target}\".");
                let hint = format!(
                    "Truncate table \"{holder_name}\" at the same time, or use TRUNCATE ... \
                     CASCADE."
                );
                return Err(SqlError::new("0A000", what).with_detail(detail).with_hint(hint));
            }
            if !all.contains(&holder) {
                change.notice(format!("truncate cascades to table \"{holder_name}\""));
                all.push(holder);
            }
        }
        at += 1;
    }
    for oid in all {
        let mut table = change.edit_table(oid)?;
        change.update.dropped_spans.push(Span::prefix(Key::table_prefix(table.id)));
        table.id = change.allocate_storage(table.database, table.oid)?;
        change.put_table(table);
        if restart_identity {
            let owned = change.catalog.sequences_owned_by(oid).map(|s| s.oid);
            let owned: Vec<Oid> = owned.collect();
            change.update.restarted_sequences.extend(owned);
        }
    }
    Ok(())
}

/// RENAME TO, for tables, views, sequences and indexes.
pub fn rename_relation(change: &mut CatalogChange, oid: Oid, to: &str) -> Result<()> {
    let relation = change.catalog.relation_by_oid(oid);
    let relation = relation.ok_or_else(|| SqlError::no_relation(&oid.to_string()))?;
    change.expect_schema(relation.schema(), to)?;
    change.expect_free_name(relation.schema(), to)?;
    if matches!(relation, Relation::Table(_) | Relation::View(_)) {
        types::expect_free_type_name(change, relation.schema(), to)?;
    }
    match relation {
        Relation::Table(_) => {
            let mut table = change.edit_table(oid)?;
            sql_text::rename_table(&mut table, to);
            change.put_table(table);
        }
        Relation::View(_) => {
            let mut view = change.edit_view(oid)?;
            change.catalog.remove_view(oid);
            view.name = to.to_owned();
            change.put_view(view);
        }
        Relation::Sequence(_) => {
            let mut sequence = change.edit_sequence(oid)?;
            sequence.name = to.to_owned();
            sequence::replace_sequence(change, sequence);
        }
        Relation::Index(table, _) => {
            let mut table = change.edit_table(table.oid)?;
            if let Some(index) = table.indexes.iter_mut().find(|i| i.oid == oid) {
                index.name = to.to_owned();
            }
            // The constraint behind an index is renamed with it.
            if let Some(constraint) = table.constraints.iter_mut().find(|c| c.index() == Some(oid))
            {
                constraint.name = to.to_owned();
            }
            change.put_table(table);
        }
        Relation::Virtual(_) => unreachable_system()?,
    }
    Ok(())
}

/// ALTER ... SET SCHEMA, for tables (with their indexes and sequences), views and sequences.
pub fn set_schema(change: &mut CatalogChange, oid: Oid, schema: Oid) -> Result<()> {
    let relation = change.catalog.relation_by_oid(oid);
    let relation = relation.ok_or_else(|| SqlError::no_relation(&oid.to_string()))?;
    let name = relation.name().to_owned();
    change.expect_schema(schema, &name)?;
    if relation.schema() == schema {
        return Ok(());
    }
    if change.catalog.relation(schema, &name).is_some() {
        let schema = change.catalog.schema_name(schema).unwrap_or_default();
        let what = format!("relation \"{name}\" already exists in schema \"{schema}\"");
        return Err(SqlError::new("42P07", what));
    }
    match relation {
        Relation::Table(_) => {
            types::expect_free_type_name(change, schema, &name)?;
            let mut table = change.edit_table(oid)?;
            for index in &table.indexes {
                change.expect_free_name(schema, &index.name)?;
            }
            table.schema = schema;
            change.put_table(table);
            let owned: Vec<Oid> = change.catalog.sequences_owned_by(oid).map(|s| s.oid).collect();
            for sequence in owned {
                set_schema(change, sequence, schema)?;
            }
        }
        Relation::View(_) => {
            types::expect_free_type_name(change, schema, &name)?;
            let mut view = change.edit_view(oid)?;
            view.schema = schema;
            change.put_view(view);
        }
        Relation::Sequence(_) => {
            let mut sequence = change.edit_sequence(oid)?;
            sequence.schema = schema;
            sequence::replace_sequence(change, sequence);
        }
        Relation::Index(..) => {
            let what = format!("\"{name}\" is an index");
            return Err(SqlError::new("42809", what));
        }
        Relation::Virtual(_) => unreachable_system()?,
    }
    Ok(())
}

/// ALTER ... OWNER TO, for tables (with their sequences), views and sequences.
pub fn set_owner(change: &mut CatalogChange, oid: Oid, role: Oid) -> Result<()> {
    grant::transfer_acls(change, Securable::Relation(oid), role);
    match change.catalog.relation_by_oid(oid) {
        Some(Relation::Table(_)) => {
            let mut table = change.edit_table(oid)?;
            // The job would run the old owner's triggers with the new owner's rights.
            if table.expires_rows()
                && table.owner != role
                && !change.catalog.role(table.owner).is_some_and(|old| old.superuser)
            {
                table.pause_expiry();
                change.notices_push("01000", format!("table \"{}\" keeps its expired rows until its new owner resets the option ttl_pause", table.name), None);
            }
            table.owner = role;
            change.put_table(table);
            let owned: Vec<Oid> = change.catalog.sequences_owned_by(oid).map(|s| s.oid).collect();
            for sequence in owned {
                set_owner(change, sequence, role)?;
            }
        }
        Some(Relation::View(_)) => {
            let mut view = change.edit_view(oid)?;
            view.owner = role;
            change.put_view(view);
        }
        Some(Relation::Sequence(_)) => {
            let mut sequence = change.edit_sequence(oid)?;
            sequence.owner = role;
            change.put_sequence(sequence);
        }
        Some(Relation::Index(..) | Relation::Virtual(_)) | None => {
            return Err(SqlError::no_relation(&oid.to_string()));
        }
    }
    Ok(())
}

/// Sets (`Some`) or resets (`None`) `WITH (...)` options.
pub fn set_options(
    change: &mut CatalogChange,
    oid: Oid,
    options: &[(String, Option<String>)],
) -> Result<()> {
    let mut table = change.edit_table(oid)?;
    change_options(&mut table.options.plain, options);
    check_options(change, &table)?;
    change.put_table(table);
    Ok(())
}

/// Sets or resets the expression by which rows expire.
pub fn set_expiration(
    change: &mut CatalogChange,
    oid: Oid,
    expiration: Option<BoundSql>,
) -> Result<()> {
    let mut table = change.edit_table(oid)?;
    table.options.expiration = expiration;
    change.put_table(table);
    Ok(())
}

/// Sets or resets the options of an index.
pub fn set_index_options(
    change: &mut CatalogChange,
    oid: Oid,
    options: &[(String, Option<String>)],
) -> Result<()> {
    let mut table = change.edit_table_of(oid)?;
    for index in table.indexes.iter_mut().filter(|own| own.oid == oid) {
        change_options(&mut index.options, options);
        index_method::check_vector_options(index)?;
    }
    change.put_table(table);
    let mut of_shards = options.to_vec();
    of_shards.retain(|(name, _)| name == catalog::shards::OPTION);
    if of_shards.is_empty() { Ok(()) } else { shards::reshard(change, oid, &of_shards) }
}

fn check_options(change: &mut CatalogChange, table: &TableDescriptor) -> Result<()> {
    options::check(table)?;
    if table.options.iter().any(|(name, _)| name == catalog::sequence_reserves::OPTION) {
        change.require_upgraded("reserves of sequences")?;
    }
    for (name, _) in &table.options.plain {
        namespace::check_rule_version(change, name)?;
    }
    if table.expiration().is_some() && table.primary_key_ordinals().is_empty() {
        change.notices_push(
            "01000",
            format!("no row of table \"{}\" expires until it has a primary key", table.name),
            None,
        );
    }
    if table.row_key() == RowKey::Hidden && table.options.iter().any(|(name, _)| name == RESOLUTION)
    {
        let message =
            format!("{RESOLUTION} has no effect until table \"{}\" has a primary key", table.name);
        change.notices_push("01000", message, None);
    }
    Ok(())
}

/// REFRESH MATERIALIZED VIEW: new storage, which the caller fills if `is_populated`.
pub fn refresh(change: &mut CatalogChange, view: Oid, is_populated: bool) -> Result<()> {
    truncate(change, &[view], false, false)?;
    let mut table = change.edit_table(view)?;
    table.materialized.iter_mut().for_each(|view| view.is_populated = is_populated);
    change.put_table(table);
    Ok(())
}

fn change_options(options: &mut Vec<(String, String)>, changes: &[(String, Option<String>)]) {
    for (name, value) in changes {
        options.retain(|(existing, _)| existing != name);
        options.extend(value.iter().map(|value| (name.clone(), value.clone())));
    }
}

fn unreachable_system() -> Result<()> {
    let what = "permission denied: system catalogs cannot be changed";
    Err(SqlError::new("42501", what))
}

pub(crate) fn column_ids(table: &TableDescriptor, names: &[String]) -> Result<Vec<ColumnId>> {
    let find = |name: &String| {
        let found = table.column_named(name).map(|(_, c)| c.id);
        found.ok_or_else(|| SqlError::no_column(name, &table.name))
    };
    names.iter().map(find).collect()
}

/// PostgreSQL refuses these types, so a dump with them would not restore there.
fn check_virtual_type(column: &str, ty: &ColumnType) -> Result<()> {
    if ty.domain.is_none() && ty.oid() < FIRST_NORMAL_OID {
        return Ok(());
    }
    let kind = if ty.domain.is_some() { "domain" } else { "user-defined" };
    let what = format!("virtual generated column \"{column}\" cannot have a {kind} type");
    Err(SqlError::new("0A000", what))
}
