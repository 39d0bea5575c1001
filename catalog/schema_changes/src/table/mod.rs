//! Whole tables: CREATE TABLE, CREATE INDEX, TRUNCATE, RENAME, SET SCHEMA, OWNER.

use super::definition::{AutoIncrement, NewColumn, NewIndex, NewSequence, NewTable};
use super::name::{bind_sequences, free_name, joined};
use super::{CatalogChange, PrimaryKeyPlacement};
use crate::BoundSql;
use crate::collation::KeyCollation;
use crate::conflict::RESOLUTION;
use crate::error::CatalogError;
use crate::options;
use crate::table::{
    ColumnDescriptor, ColumnId, Generated, Identity, IndexDescriptor, IndexExpression, IndexId,
    IndexState, ROWS_INDEX, RowKey, TableDescriptor,
};
use crate::{Oid, Relation, Result, Securable};
use core_domain::{Key, Span};
use datum::{ColumnType, SqlType};

const COLUMNS_MAX: usize = 1600;
const INDEX_COLUMNS_MAX: usize = 32;
const SYSTEM_COLUMNS: [&str; 6] = ["tableoid", "cmax", "xmax", "cmin", "xmin", "ctid"];

impl CatalogChange {
    /// CREATE TABLE, with its sequences, constraints and indexes. Nothing needs filling or
    /// checking afterwards, since the table is empty.
    ///
    /// # Errors
    /// 42P07, 42701, 42P16, 42830, ... as PostgreSQL.
    pub fn create_table(&mut self, mut new: NewTable) -> Result<Oid> {
        self.expect_schema(new.schema, &new.name)?;
        self.expect_free_name(new.schema, &new.name)?;
        self.expect_free_type_name(new.schema, &new.name)?;
        let undeclared = self.merge_inherited_columns(&mut new)?;
        let before = (self.update.new_indexes.len(), self.update.validations.len());
        let oid = self.allocate_oid();
        let id = self.allocate_storage(self.database, oid)?;
        self.set_on_commit(oid, new.on_commit)?;
        self.put_table(TableDescriptor {
            oid,
            database: self.database,
            schema: new.schema,
            name: new.name,
            owner: self.role,
            id,
            columns: Vec::new(),
            next_column: ColumnId(1),
            next_index: ROWS_INDEX + 1,
            indexes: Vec::new(),
            constraints: Vec::new(),
            options: crate::TableOptions { plain: new.options, expiration: new.expiration },
            version: 0,
            row_id_min: 0,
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
        self.apply_default_acl(Securable::Relation(oid), new.schema);
        let mut names = std::collections::HashSet::new();
        for column in &new.columns {
            if !names.insert(column.name.clone()) {
                let what = format!("column \"{}\" specified more than once", column.name);
                return Err(CatalogError::new("42701", what));
            }
        }
        self.append_columns(oid, new.columns)?;
        if let Some(key) = &new.partition_key {
            self.set_partition_key(oid, key)?;
        }
        if new.is_unlogged {
            self.set_unlogged(oid, true)?;
        }
        self.link_new_child(oid, &new.inherits.parents, &undeclared)?;
        if let Some((parent, bound)) = new.partition_of {
            self.link_partition(parent, oid, bound, PrimaryKeyPlacement::Empty)?;
        }
        for (column, name) in &new.not_nulls {
            self.add_not_null(oid, column, name.as_deref())?;
        }
        if let Some(key) = new.primary_key {
            self.attach_primary_key(oid, key, PrimaryKeyPlacement::Empty)?;
        }
        for key in new.uniques {
            self.add_unique(oid, key)?;
        }
        for exclusion in new.exclusions {
            self.add_exclusion(oid, exclusion)?;
        }
        for index in new.indexes {
            self.create_index(NewIndex { table: oid, ..index })?;
        }
        for check in new.checks {
            self.add_check(oid, check)?;
        }
        for mut key in new.foreign_keys {
            if key.referenced_table == 0 {
                key.referenced_table = oid;
            }
            self.add_foreign_key(oid, key)?;
        }
        self.update.new_indexes.truncate(before.0);
        self.update.validations.truncate(before.1);
        self.validate_default_partition(oid)?;
        self.check_options(&self.edit_table(oid)?)?;
        Ok(oid)
    }

    /// For a new table, in which a generated column may use columns that follow it.
    fn append_columns(&mut self, table: Oid, columns: Vec<NewColumn>) -> Result<()> {
        let mut generated = Vec::new();
        for mut column in columns {
            generated.push((column.generated.take(), column.is_virtual));
            self.append_column(table, column)?;
        }
        let mut edited = self.edit_table(table)?;
        for (at, (own, is_virtual)) in generated.into_iter().enumerate() {
            let Some((sql, names)) = own else { continue };
            let uses = column_ids(&edited, &names)?;
            edited.columns[at].generated = Some(Generated { sql, uses, is_virtual });
        }
        self.put_table(edited);
        Ok(())
    }

    /// Adds a column at the end, with the sequence that SERIAL or IDENTITY asks for.
    pub(super) fn append_column(&mut self, table: Oid, new: NewColumn) -> Result<ColumnId> {
        let mut edited = self.edit_table(table)?;
        if edited.columns.len() >= COLUMNS_MAX {
            let what = format!("tables can have at most {COLUMNS_MAX} columns");
            return Err(CatalogError::new("54011", what));
        }
        if edited.column_named(&new.name).is_some() {
            let what =
                format!("column \"{}\" of relation \"{}\" already exists", new.name, edited.name);
            return Err(CatalogError::new("42701", what));
        }
        if SYSTEM_COLUMNS.contains(&new.name.as_str()) {
            let what = format!("column name \"{}\" conflicts with a system column name", new.name);
            return Err(CatalogError::new("42701", what));
        }
        if matches!(new.ty.ty, SqlType::Void | SqlType::Unknown | SqlType::Record) {
            let what = format!("column \"{}\" has pseudo-type {}", new.name, new.ty.ty.name());
            return Err(CatalogError::new("42P16", what));
        }
        if new.is_virtual {
            check_virtual_type(&new.name, &new.ty)?;
        }
        let id = edited.next_column;
        edited.next_column = ColumnId(id.0 + 1);
        let generated = match new.generated {
            Some((sql, uses)) => Some(Generated {
                sql,
                uses: column_ids(&edited, &uses)?,
                is_virtual: new.is_virtual,
            }),
            None => None,
        };
        let (default, default_sequences) = match new.default {
            Some(sql) => self.bind_default(&sql),
            None => (None, Vec::new()),
        };
        let name = new.name.clone();
        let ty = new.ty.ty.clone();
        edited.columns.push(ColumnDescriptor {
            id,
            name: new.name,
            not_null: new.not_null || new.auto.is_some(),
            default,
            missing: new.missing.as_ref().map(|d| crate::rows::encode_missing(d, &new.ty)),
            generated,
            identity: None,
            default_sequences,
            collation: new.collation,
            not_null_name: new.not_null_name,
            ty: new.ty,
        });
        self.put_table(edited);
        match new.auto {
            None => {}
            Some(AutoIncrement::Serial) => {
                let sequence = self.owned_sequence(table, &name, ty, Default::default())?;
                let mut edited = self.edit_table(table)?;
                let at = edited.ordinal(id).expect("just added");
                edited.columns[at].default = Some(BoundSql::next_value(&self.catalog, sequence));
                edited.columns[at].default_sequences = vec![sequence];
                self.put_table(edited);
            }
            Some(AutoIncrement::Identity { always, options }) => {
                let sequence = self.owned_sequence(table, &name, ty, options)?;
                let mut edited = self.edit_table(table)?;
                let at = edited.ordinal(id).expect("just added");
                edited.columns[at].identity = Some(Identity { always, sequence });
                self.put_table(edited);
            }
        }
        Ok(id)
    }

    /// A stored form of a DEFAULT that does not depend on the search path, and its sequences.
    pub(super) fn bind_default(&self, sql: &BoundSql) -> (Option<BoundSql>, Vec<Oid>) {
        let (qualified, sequences) =
            bind_sequences(sql, &self.catalog, self.database, &self.search_path);
        (Some(sql.renamed(|_| qualified)), sequences)
    }

    /// The sequence behind SERIAL or IDENTITY: `table_column_seq`, owned by the column.
    pub(super) fn owned_sequence(
        &mut self,
        table: Oid,
        column: &str,
        ty: SqlType,
        options: super::SequenceOptions,
    ) -> Result<Oid> {
        if !ty.is_integer() {
            let what = "identity column type must be smallint, integer, or bigint";
            return Err(CatalogError::new("22023", what));
        }
        let owner = self.edit_table(table)?;
        let (schema, name) = options.name.clone().unwrap_or_else(|| {
            let name = self.free_relation_name(owner.schema, &owner.name, column, "seq");
            (owner.schema, name)
        });
        self.create_sequence(NewSequence {
            schema,
            name,
            ty,
            options,
            owned_by: Some((table, column.to_owned())),
        })
    }

    pub(super) fn free_relation_name(
        &self,
        schema: Oid,
        name1: &str,
        name2: &str,
        label: &str,
    ) -> String {
        free_name(name1, name2, label, |name| self.catalog.relation(schema, name).is_some())
    }

    /// CREATE INDEX. The index is public at once; `CatalogUpdate::new_indexes` asks to fill it.
    pub fn create_index(&mut self, new: NewIndex) -> Result<Oid> {
        let (oid, _) = self.attach_index(new.table, self.index_descriptor(new, "idx")?)?;
        self.index_partitions(oid, PrimaryKeyPlacement::Beside)?;
        Ok(oid)
    }

    /// `label` ends the name of an index that has none.
    pub(super) fn index_descriptor(&self, new: NewIndex, label: &str) -> Result<IndexDescriptor> {
        let table = self.edit_table(new.table)?;
        let method = if new.method.is_empty() { "btree" } else { new.method.as_str() };
        let (mut columns, mut expressions, mut operator_classes) =
            (Vec::new(), Vec::new(), Vec::new());
        for (at, column) in new.columns.iter().enumerate() {
            operator_classes.extend(column.operator_class.clone().map(|class| (at, class)));
            if let Some((sql, ty, uses)) = &column.expression {
                let (sql, ty, name) = (sql.clone(), ty.clone(), column.name.clone());
                expressions.push(IndexExpression {
                    sql,
                    ty,
                    name,
                    columns: column_ids(&table, uses)?,
                });
                columns.push(column.place(ColumnId::EXPRESSION));
                continue;
            }
            let found = table.column_named(&column.name);
            let (_, found) = found.ok_or_else(|| {
                CatalogError::new("42703", format!("column \"{}\" does not exist", column.name))
            })?;
            columns.push(column.place(found.id));
        }
        let mut include = Vec::new();
        for name in &new.include {
            let (_, column) = table.column_named(name).ok_or_else(|| {
                CatalogError::new("42703", format!("column \"{name}\" does not exist"))
            })?;
            include.push(column.id);
        }
        let name = match new.name {
            Some(name) => {
                self.expect_free_name(table.schema, &name)?;
                name
            }
            None => {
                let parts = new.columns.iter().map(|c| &c.name).chain(&new.include);
                let parts = joined(parts.map(String::as_str));
                self.free_relation_name(table.schema, &table.name, &parts, label)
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
    pub(super) fn attach_index(
        &mut self,
        table: Oid,
        mut index: IndexDescriptor,
    ) -> Result<(Oid, IndexId)> {
        let mut table = self.edit_table(table)?;
        if index.columns.len() > INDEX_COLUMNS_MAX {
            let what = format!("cannot use more than {INDEX_COLUMNS_MAX} columns in an index");
            return Err(CatalogError::new("54011", what));
        }
        let is_virtual = |id: ColumnId| table.column(id).is_some_and(ColumnDescriptor::is_virtual);
        if index.key_columns().chain(index.include.iter().copied()).any(is_virtual) {
            let what = if index.primary { "primary keys" } else { "indexes" };
            let what = format!("{what} on virtual generated columns are not supported");
            return Err(CatalogError::new("0A000", what));
        }
        self.settle_method(&table, &mut index)?;
        self.settle_collations(&table, &mut index);
        self.check_key_equality(&table, &index)?;
        index.oid = self.allocate_oid();
        if index.id == 0 {
            index.id = table.next_index;
            table.next_index += 1;
            self.update.new_indexes.push((table.oid, index.id));
        }
        let ids = (index.oid, index.id);
        table.indexes.push(index);
        self.put_table(table);
        Ok(ids)
    }

    /// Checks that the index's access method takes the types of its keys, and chooses how it is stored.
    pub(super) fn settle_method(
        &mut self,
        table: &TableDescriptor,
        index: &mut IndexDescriptor,
    ) -> Result<()> {
        if index.method == "btree" {
            table.index_keys(index).into_iter().try_for_each(|(_, ty)| check_indexable(ty))?;
        }
        if let Some(warning) = crate::index_method::settle_index(&self.catalog, table, index)? {
            self.notices_push("01000", warning, None);
        }
        Ok(())
    }

    /// TRUNCATE: new storage for each table. With `cascade`, tables that refer to them too.
    pub fn truncate(
        &mut self,
        tables: &[Oid],
        restart_identity: bool,
        cascade: bool,
    ) -> Result<()> {
        let mut all: Vec<Oid> = Vec::new();
        for table in tables {
            if self.table(*table)?.is_partitioned() && self.is_only {
                return Err(CatalogError::new("42809", "cannot truncate only a partitioned table"));
            }
            for table in self.tree_oids(*table) {
                if !all.contains(&table) {
                    all.push(table);
                }
            }
        }
        let mut at = 0;
        while at < all.len() {
            let referenced = self.catalog.ancestors(all[at]).map(|own| own.oid).chain([all[at]]);
            let holders = referenced
                .flat_map(|oid| self.catalog.referenced_by(oid))
                .filter(|(_, _, key)| cascade || !key.not_enforced)
                .map(|(holder, ..)| holder.oid);
            let holders: Vec<Oid> = holders.filter(|h| !all.contains(h)).collect();
            for holder in holders {
                let name = |oid| self.catalog.table(oid).map(|t| t.name.clone());
                let holder_name = name(holder).unwrap_or_default();
                if !cascade {
                    let what = "cannot truncate a table referenced in a foreign key constraint";
                    let target = name(all[at]).unwrap_or_default();
                    let detail = format!("Table \"{holder_name}\" references \"{target}\".");
                    let hint = format!(
                        "Truncate table \"{holder_name}\" at the same time, or use TRUNCATE ... \
                         CASCADE."
                    );
                    return Err(CatalogError::new("0A000", what).detail(detail).hint(hint));
                }
                if !all.contains(&holder) {
                    self.notice(format!("truncate cascades to table \"{holder_name}\""));
                    all.push(holder);
                }
            }
            at += 1;
        }
        for oid in all {
            let mut table = self.edit_table(oid)?;
            self.update.dropped_spans.push(Span::prefix(Key::table_prefix(table.id)));
            table.id = self.allocate_storage(table.database, table.oid)?;
            self.put_table(table);
            if restart_identity {
                let owned = self.catalog.sequences_owned_by(oid).map(|s| s.oid);
                let owned: Vec<Oid> = owned.collect();
                self.update.restarted_sequences.extend(owned);
            }
        }
        Ok(())
    }

    /// RENAME TO, for tables, views, sequences and indexes.
    pub fn rename_relation(&mut self, oid: Oid, to: &str) -> Result<()> {
        let relation = self.catalog.relation_by_oid(oid);
        let relation = relation.ok_or_else(|| CatalogError::no_relation(&oid.to_string()))?;
        self.expect_schema(relation.schema(), to)?;
        self.expect_free_name(relation.schema(), to)?;
        if matches!(relation, Relation::Table(_) | Relation::View(_)) {
            self.expect_free_type_name(relation.schema(), to)?;
        }
        match relation {
            Relation::Table(_) => {
                let mut table = self.edit_table(oid)?;
                super::name::rename_table(&mut table, to);
                self.put_table(table);
            }
            Relation::View(_) => {
                let mut view = self.edit_view(oid)?;
                self.catalog.remove_view(oid);
                view.name = to.to_owned();
                self.put_view(view);
            }
            Relation::Sequence(_) => {
                let mut sequence = self.edit_sequence(oid)?;
                sequence.name = to.to_owned();
                self.replace_sequence(sequence);
            }
            Relation::Index(table, _) => {
                let mut table = self.edit_table(table.oid)?;
                if let Some(index) = table.indexes.iter_mut().find(|i| i.oid == oid) {
                    index.name = to.to_owned();
                }
                // The constraint behind an index is renamed with it.
                if let Some(constraint) =
                    table.constraints.iter_mut().find(|c| c.index() == Some(oid))
                {
                    constraint.name = to.to_owned();
                }
                self.put_table(table);
            }
            Relation::Virtual(_) => unreachable_system()?,
        }
        Ok(())
    }

    /// ALTER ... SET SCHEMA, for tables (with their indexes and sequences), views and sequences.
    pub fn set_schema(&mut self, oid: Oid, schema: Oid) -> Result<()> {
        let relation = self.catalog.relation_by_oid(oid);
        let relation = relation.ok_or_else(|| CatalogError::no_relation(&oid.to_string()))?;
        let name = relation.name().to_owned();
        self.expect_schema(schema, &name)?;
        if relation.schema() == schema {
            return Ok(());
        }
        if self.catalog.relation(schema, &name).is_some() {
            let schema = self.catalog.schema_name(schema).unwrap_or_default();
            let what = format!("relation \"{name}\" already exists in schema \"{schema}\"");
            return Err(CatalogError::new("42P07", what));
        }
        match relation {
            Relation::Table(_) => {
                self.expect_free_type_name(schema, &name)?;
                let mut table = self.edit_table(oid)?;
                for index in &table.indexes {
                    self.expect_free_name(schema, &index.name)?;
                }
                table.schema = schema;
                self.put_table(table);
                let owned: Vec<Oid> = self.catalog.sequences_owned_by(oid).map(|s| s.oid).collect();
                for sequence in owned {
                    self.set_schema(sequence, schema)?;
                }
            }
            Relation::View(_) => {
                self.expect_free_type_name(schema, &name)?;
                let mut view = self.edit_view(oid)?;
                view.schema = schema;
                self.put_view(view);
            }
            Relation::Sequence(_) => {
                let mut sequence = self.edit_sequence(oid)?;
                sequence.schema = schema;
                self.replace_sequence(sequence);
            }
            Relation::Index(..) => {
                let what = format!("\"{name}\" is an index");
                return Err(CatalogError::new("42809", what));
            }
            Relation::Virtual(_) => unreachable_system()?,
        }
        Ok(())
    }

    /// ALTER ... OWNER TO, for tables (with their sequences), views and sequences.
    pub fn set_owner(&mut self, oid: Oid, role: Oid) -> Result<()> {
        self.transfer_acls(Securable::Relation(oid), role);
        match self.catalog.relation_by_oid(oid) {
            Some(Relation::Table(_)) => {
                let mut table = self.edit_table(oid)?;
                // The job would run the old owner's triggers with the new owner's rights.
                if table.expires_rows()
                    && table.owner != role
                    && !self.catalog.role(table.owner).is_some_and(|old| old.superuser)
                {
                    table.pause_expiry();
                    self.notices_push("01000", format!("table \"{}\" keeps its expired rows until its new owner resets the option ttl_pause", table.name), None);
                }
                table.owner = role;
                self.put_table(table);
                let owned: Vec<Oid> = self.catalog.sequences_owned_by(oid).map(|s| s.oid).collect();
                for sequence in owned {
                    self.set_owner(sequence, role)?;
                }
            }
            Some(Relation::View(_)) => {
                let mut view = self.edit_view(oid)?;
                view.owner = role;
                self.put_view(view);
            }
            Some(Relation::Sequence(_)) => {
                let mut sequence = self.edit_sequence(oid)?;
                sequence.owner = role;
                self.put_sequence(sequence);
            }
            Some(Relation::Index(..) | Relation::Virtual(_)) | None => {
                return Err(CatalogError::no_relation(&oid.to_string()));
            }
        }
        Ok(())
    }

    /// Sets (`Some`) or resets (`None`) `WITH (...)` options.
    pub fn set_options(&mut self, oid: Oid, options: &[(String, Option<String>)]) -> Result<()> {
        let mut table = self.edit_table(oid)?;
        change_options(&mut table.options.plain, options);
        self.check_options(&table)?;
        self.put_table(table);
        Ok(())
    }

    /// Sets or resets the expression by which rows expire.
    pub fn set_expiration(&mut self, oid: Oid, expiration: Option<BoundSql>) -> Result<()> {
        let mut table = self.edit_table(oid)?;
        table.options.expiration = expiration;
        self.put_table(table);
        Ok(())
    }

    /// Sets or resets the options of an index.
    pub fn set_index_options(
        &mut self,
        oid: Oid,
        options: &[(String, Option<String>)],
    ) -> Result<()> {
        let mut table = self.edit_table_of(oid)?;
        for index in table.indexes.iter_mut().filter(|own| own.oid == oid) {
            change_options(&mut index.options, options);
            crate::index_method::check_vector_options(index)?;
        }
        self.put_table(table);
        Ok(())
    }

    fn check_options(&mut self, table: &TableDescriptor) -> Result<()> {
        options::check(table)?;
        if table.expiration().is_some() && table.primary_key_ordinals().is_empty() {
            self.notices_push(
                "01000",
                format!("no row of table \"{}\" expires until it has a primary key", table.name),
                None,
            );
        }
        if table.row_key() == RowKey::Hidden
            && table.options.iter().any(|(name, _)| name == RESOLUTION)
        {
            let message = format!(
                "{RESOLUTION} has no effect until table \"{}\" has a primary key",
                table.name
            );
            self.notices_push("01000", message, None);
        }
        Ok(())
    }

    /// REFRESH MATERIALIZED VIEW: new storage, which the caller fills if `is_populated`.
    pub fn refresh(&mut self, view: Oid, is_populated: bool) -> Result<()> {
        self.truncate(&[view], false, false)?;
        let mut table = self.edit_table(view)?;
        table.materialized.iter_mut().for_each(|view| view.is_populated = is_populated);
        self.put_table(table);
        Ok(())
    }
}

fn change_options(options: &mut Vec<(String, String)>, changes: &[(String, Option<String>)]) {
    for (name, value) in changes {
        options.retain(|(existing, _)| existing != name);
        options.extend(value.iter().map(|value| (name.clone(), value.clone())));
    }
}

pub(super) fn unreachable_system() -> Result<()> {
    let what = "permission denied: system catalogs cannot be changed";
    Err(CatalogError::new("42501", what))
}

pub(super) fn column_ids(table: &TableDescriptor, names: &[String]) -> Result<Vec<ColumnId>> {
    let find = |name: &String| {
        let found = table.column_named(name).map(|(_, c)| c.id);
        found.ok_or_else(|| CatalogError::no_column(name, &table.name))
    };
    names.iter().map(find).collect()
}

/// PostgreSQL refuses these types, so a dump with them would not restore there.
pub(super) fn check_virtual_type(column: &str, ty: &ColumnType) -> Result<()> {
    if ty.domain.is_none() && ty.oid() < crate::FIRST_NORMAL_OID {
        return Ok(());
    }
    let kind = if ty.domain.is_some() { "domain" } else { "user-defined" };
    let what = format!("virtual generated column \"{column}\" cannot have a {kind} type");
    Err(CatalogError::new("0A000", what))
}

pub(super) fn check_indexable(ty: &ColumnType) -> Result<()> {
    let base = ty.ty.element_type().unwrap_or_else(|| ty.ty.clone());
    if !base.has_equality() || base == SqlType::Xid {
        let what = format!(
            "data type {} has no default operator class for access method \"btree\"",
            ty.ty.name()
        );
        let hint = "You must specify an operator class for the index or define a default operator \
                    class for the data type.";
        return Err(CatalogError::new("42704", what).hint(hint));
    }
    if !datum::memcmp::is_indexable(&ty.ty) {
        let what = format_args!("an index on a column of type {}", ty.ty.name());
        return Err(CatalogError::unsupported(what));
    }
    Ok(())
}
