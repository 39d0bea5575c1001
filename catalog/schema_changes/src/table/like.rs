//! LIKE ... INCLUDING COMMENTS and INCLUDING STATISTICS.

use crate::statistics::{NewStatistics, StatisticsChange, change_statistics};
use crate::{CatalogChange, Like};
use catalog::builtin::class;
use catalog::derived_oids::not_null_comment;
use catalog::{ColumnId, CommentKey, IndexDescriptor, Oid, Result, TableDescriptor};

pub(super) fn complete(change: &mut CatalogChange, table: Oid, like: &Like) -> Result<()> {
    let (new, source) = (change.table(table)?, change.catalog.table(like.source).cloned());
    if like.has_comments {
        let mut pairs = column_keys(change, like.source, &new);
        pairs.extend(source.iter().flat_map(|source| part_keys(source, &new)));
        for [from, to] in pairs {
            if let Some(text) = change.catalog.comment(from).map(str::to_owned) {
                change.set_comment(to, Some(text));
            }
        }
    }
    let Some(source) = source.filter(|_| like.has_statistics && !new.is_partitioned()) else {
        return Ok(());
    };
    for object in &source.statistics {
        let statistics = NewStatistics {
            table,
            schema: new.schema,
            name: None,
            if_not_exists: false,
            columns: object
                .columns
                .iter()
                .filter_map(|id| Some(source.column(*id)?.name.clone()))
                .collect(),
            kinds: object.kinds.iter().map(|kind| kind.word().to_owned()).collect(),
        };
        change_statistics(change, &StatisticsChange::Create(statistics))?;
    }
    Ok(())
}

/// The keys of the comments on each column of `source` and on its NOT NULL, with those in `new`.
fn column_keys(change: &CatalogChange, source: Oid, new: &TableDescriptor) -> Vec<[CommentKey; 2]> {
    let columns: Vec<(ColumnId, &str)> = match change.catalog.defined_type(source) {
        Some(ty) => (1..).map(ColumnId).zip(ty.attributes().iter().map(|own| &*own.name)).collect(),
        None => Vec::new(),
    };
    let relation = change.catalog.relation_by_oid(source);
    let columns = relation.as_ref().map_or(columns, |own| own.columns());
    let of_column = |table, id| crate::removal::relation_comment(table, Some(id));
    let mut pairs = Vec::new();
    for (id, name) in columns {
        if let Some((_, copy)) = new.column_named(name) {
            pairs.push([of_column(source, id), of_column(new.oid, copy.id)]);
            pairs.push([not_null_comment(source, id), not_null_comment(new.oid, copy.id)]);
        }
    }
    pairs
}

/// The same for checks, which keep their names, and for indexes, which get others.
fn part_keys(source: &TableDescriptor, new: &TableDescriptor) -> Vec<[CommentKey; 2]> {
    let keys = |class, oids: [Oid; 2]| oids.map(|object| CommentKey { class, object, sub: 0 });
    let mut pairs = Vec::new();
    for (check, _) in source.checks() {
        pairs.extend(
            new.constraint_named(&check.name)
                .map(|copy| keys(class::CONSTRAINT, [check.oid, copy.oid])),
        );
    }
    let mut copies: Vec<&IndexDescriptor> = new.indexes.iter().collect();
    for index in source.valid_indexes() {
        let is_copy = |own: &&IndexDescriptor| {
            (own.unique, own.primary, &own.method, &own.predicate)
                == (index.unique, index.primary, &index.method, &index.predicate)
                && own
                    .expressions
                    .iter()
                    .map(|key| &key.sql)
                    .eq(index.expressions.iter().map(|key| &key.sql))
                && new.index_keys(own) == source.index_keys(index)
        };
        if let Some(at) = copies.iter().position(is_copy) {
            pairs.push(keys(class::RELATION, [index.oid, copies.remove(at).oid]));
        }
    }
    pairs
}
