//! The sequences that restored tables use without owning them, and the unique columns that sequences fill.

use super::copy::Copier;
use catalog::sql_text::{bind_sequences, quoted_qualified};
use catalog::{
    Catalog, ColumnDescriptor, ColumnId, Oid, Privileges, Relation, Result, Rights, Securable,
};
use datum::SqlType;

/// A column of a unique index that gets the values of a sequence. Its table holds rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NumberedColumn {
    pub sequence: Oid,
    pub table: Oid,
    pub column: ColumnId,
}

impl Copier<'_> {
    /// Notes the sequences that `sql` names in calls of `nextval`. It may be the body of a function, in any language.
    pub(super) fn want_sequences_of(&mut self, database: Oid, sql: &str) {
        let (_, used) = bind_sequences(sql, self.source, database, &self.change.search_path);
        self.wanted_sequences.extend(used);
    }

    /// Existing sequences of the same name are used, missing ones are copied. Call it after the owned ones are copied.
    pub(super) fn provide_sequences(&mut self) -> Result<()> {
        let source = self.source;
        for old in std::mem::take(&mut self.wanted_sequences) {
            let Some(sequence) = source.sequence(old).filter(|_| !self.copies.contains_key(&old))
            else {
                continue;
            };
            let schema = self.schema_like(sequence.schema)?;
            if let Some(Relation::Sequence(existing)) =
                self.change.catalog.relation(schema, &sequence.name)
            {
                let owners = [sequence.owner, existing.owner];
                self.check_owner([old, existing.oid], owners, &sequence.name)?;
                self.substitutes.insert(old, existing.oid);
                continue;
            }
            let name = self.take_name(schema, &sequence.name);
            self.sequence(sequence, schema, name);
        }
        Ok(())
    }

    /// Points the default of a column of the backup at the sequences that stand for its own.
    pub(super) fn redirect_default(&self, column: &mut ColumnDescriptor) {
        for sequence in &mut column.default_sequences {
            let spelled = quoted_qualified(self.source, *sequence);
            *sequence = self.current(*sequence);
            let respelled = quoted_qualified(&self.change.catalog, *sequence);
            column.default = column
                .default
                .as_ref()
                .map(|default| default.renamed(|sql| sql.replace(&spelled, &respelled)));
        }
    }

    /// Whether the rows of `column` may move its sequence. Call it when the copies have their privileges.
    pub(super) fn may_advance(&self, column: &NumberedColumn) -> bool {
        let catalog = &self.change.catalog;
        if self.has_new_name && !self.copies.values().any(|copy| *copy == column.sequence) {
            return false;
        }
        // The table's owner has chosen the rows, and `setval` needs this privilege.
        !self.are_privileges_enforced
            || catalog.table(column.table).is_some_and(|table| {
                let rights = Rights::of(table.owner, table.database, catalog);
                rights.has(Privileges::UPDATE, Securable::Relation(column.sequence), catalog)
            })
    }

    /// Call it for a column of the changed catalog that has got its default or identity.
    pub(super) fn note_numbered(&mut self, table: Oid, name: &str) {
        let catalog = &self.change.catalog;
        let column = catalog.table(table).and_then(|table| table.column_named(name));
        let Some(sequence) = column.and_then(|(_, column)| sequence_of(catalog, column)) else {
            return;
        };
        for leaf in catalog.leaf_partitions(table) {
            let Some((_, column)) = leaf.column_named(name) else { continue };
            if leaf.unique_indexes().any(|index| index.key_columns().any(|id| id == column.id)) {
                self.numbered.insert(NumberedColumn {
                    sequence,
                    table: leaf.oid,
                    column: column.id,
                });
            }
        }
    }
}

/// The sequence whose values an integer column gets unchanged.
fn sequence_of(catalog: &Catalog, column: &ColumnDescriptor) -> Option<Oid> {
    if !matches!(column.ty.ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8) {
        return None;
    }
    if let Some(identity) = column.identity {
        return Some(identity.sequence);
    }
    let sequence = *column.default_sequences.first()?;
    let call = format!("nextval({}::regclass)", quoted_qualified(catalog, sequence));
    (column.default.as_ref()?.replace("pg_catalog.", "") == call).then_some(sequence)
}
