//! Iterates over only the objects that a read by key can return.

use crate::VirtualContext;
use catalog::builtin::virtual_tables;
use catalog::snapshot::references::{self, Holders};
use catalog::types::TypeDescriptor;
use catalog::{
    Catalog, CommentKey, Oid, Relation, SequenceDescriptor, TableDescriptor, ViewDescriptor,
    VirtualTable,
};
use datum::Datum;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The values that one key of a system relation may have.
#[derive(Clone, Debug, Default)]
pub struct Sought {
    pub(crate) ordinal: usize,
    pub(crate) oids: BTreeSet<Oid>,
    pub(crate) names: BTreeSet<Arc<str>>,
    /// The tables, views, sequences and types that may have such rows.
    pub(crate) holders: BTreeSet<Oid>,
}

impl Sought {
    pub fn oids(&self) -> &BTreeSet<Oid> {
        &self.oids
    }

    pub(crate) fn has_key_of(&self, row: &[Datum]) -> bool {
        match &row[self.ordinal] {
            Datum::Oid(oid) => self.oids.contains(oid),
            Datum::Text(name) => self.names.contains(name),
            _ => false,
        }
    }
}

impl VirtualContext {
    /// Whether an object that has one row may be sought.
    pub(crate) fn seeks(&self, oid: Oid, name: &str) -> bool {
        self.sought.as_ref().is_none_or(|own| own.oids.contains(&oid) || own.names.contains(name))
    }

    pub fn tables<'c>(
        &self,
        catalog: &'c Catalog,
    ) -> impl Iterator<Item = &'c Arc<TableDescriptor>> + use<'c> {
        self.narrowed(catalog.tables_of(self.database), |oid| {
            catalog.table(oid).filter(|own| own.database == self.database)
        })
    }

    pub(crate) fn views<'c>(
        &self,
        catalog: &'c Catalog,
    ) -> impl Iterator<Item = &'c Arc<ViewDescriptor>> + use<'c> {
        self.narrowed(catalog.views_of(self.database), |oid| {
            catalog.view(oid).filter(|own| own.database == self.database)
        })
    }

    pub(crate) fn sequences_in<'c>(
        &self,
        catalog: &'c Catalog,
    ) -> impl Iterator<Item = &'c Arc<SequenceDescriptor>> + use<'c> {
        self.narrowed(catalog.sequences_of(self.database), |oid| {
            catalog.sequence(oid).filter(|own| own.database == self.database)
        })
    }

    pub(crate) fn defined_types<'c>(
        &self,
        catalog: &'c Catalog,
    ) -> impl Iterator<Item = &'c Arc<TypeDescriptor>> + use<'c> {
        self.narrowed(catalog.types_of(self.database), |oid| {
            catalog.defined_type(oid).filter(|own| own.database == self.database)
        })
    }

    /// The tables, views, types and routines.
    pub(crate) fn holders<'c>(&self, catalog: &'c Catalog) -> Holders<'c> {
        let routines = self.narrowed(catalog.routines_of(self.database), |oid| {
            catalog.routine(oid).filter(|own| own.database == self.database)
        });
        let relations =
            self.tables(catalog).map(|own| own.oid).chain(self.views(catalog).map(|own| own.oid));
        let types = self.defined_types(catalog).map(|own| own.oid);
        references::holders(catalog, relations.chain(types).chain(routines.map(|own| own.oid)))
    }

    pub(crate) fn comments<'c>(&self, catalog: &'c Catalog) -> Vec<(&'c CommentKey, &'c str)> {
        let Some(sought) = &self.sought else { return catalog.comments().collect() };
        let key = |class, object, sub| CommentKey { class, object, sub };
        let class_from =
            |class| Some(catalog.comments.range(key(class, 0, i32::MIN)..).next()?.0.class);
        let mut found = Vec::new();
        for class in std::iter::successors(class_from(0), |class| class_from(class + 1)) {
            for &oid in &sought.oids {
                let own =
                    catalog.comments.range(key(class, oid, i32::MIN)..=key(class, oid, i32::MAX));
                found.extend(own.map(|(key, text)| (key, text.as_str())));
            }
        }
        found.extend(
            sought
                .oids
                .iter()
                .filter_map(|oid| catalog::derived_oids::comment_on_not_null(catalog, *oid)),
        );
        found
    }

    pub(crate) fn system_relations(&self) -> impl Iterator<Item = &'static VirtualTable> {
        virtual_tables::listed()
            .filter(|own| self.seeks(own.oid, own.name))
            .map(|own| own.at(self.types.version))
    }

    fn narrowed<T>(
        &self,
        all: impl Iterator<Item = T>,
        by_oid: impl Fn(Oid) -> Option<T>,
    ) -> std::vec::IntoIter<T> {
        match &self.sought {
            Some(sought) => {
                Vec::from_iter(sought.holders.iter().copied().filter_map(by_oid)).into_iter()
            }
            None => Vec::from_iter(all).into_iter(),
        }
    }
}

/// A database's relations: tables with their indexes, views, sequences.
pub(crate) fn stored<'a>(
    catalog: &'a Catalog,
    context: &VirtualContext,
) -> impl Iterator<Item = Relation<'a>> + use<'a> {
    let tables = context.tables(catalog).flat_map(|table| {
        let indexes = table.indexes.iter().map(move |index| Relation::Index(table, index));
        std::iter::once(Relation::Table(table)).chain(indexes)
    });
    let views = context.views(catalog).map(Relation::View);
    tables.chain(views).chain(context.sequences_in(catalog).map(Relation::Sequence))
}
