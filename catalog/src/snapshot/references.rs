//! The reverse index of the catalog: which descriptors refer to an object, or have a word in their SQL text.
//!
//! A schema change must find what depends on the objects that it changes, without a pass over all descriptors. Each
//! table, view, sequence, type and routine is a *holder* of references. The catalog updates the index whenever it stores
//! or removes a holder, and never writes the index to disk.
//!
//! ```text
//! CREATE TABLE t (m mood, n int CHECK (public.f(n)))
//!     Type(mood) -> t      Part(the check) -> t      "public", "f", "n" -> t's check
//! ```
//!
//! A look-up gives candidates. The caller examines their descriptors to see how, and whether, each uses the object.

use crate::descriptor::definitions::{Definition, Place};
use crate::descriptor::routine::RoutineDescriptor;
use crate::descriptor::trigger::TriggerDescriptor;
use crate::descriptor::types::TypeDescriptor;
use crate::placement::is_placement;
use crate::{Catalog, Oid, SequenceDescriptor, TableDescriptor, ViewDescriptor};
use datum::ColumnType;
use imbl::OrdSet;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reference {
    /// The holder has values of this defined type or row type, or arrays of them.
    Type(Oid),
    /// It reads this relation, calls this routine, or takes defaults from this sequence.
    Use(Oid),
    /// This constraint, trigger, policy or statistics object is a part of it.
    Part(Oid),
    /// It is a sequence that this table owns, or a type or routine in this schema.
    Owner(Oid),
    /// It is a table with a statistics object in this schema.
    StatisticsIn(Oid),
    /// It is a table with placement options.
    Placement,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct References {
    objects: OrdSet<(Reference, Oid)>,
    /// A word, and the holder and place of a definition that has it. `None` only bounds ranges.
    words: OrdSet<(Word, Oid, Option<Place>)>,
}

/// A database, and the hash of a word in lower case.
type Word = (Oid, u64);

/// A descriptor that has references.
pub(crate) trait Holder {
    fn references(&self) -> BTreeSet<Reference>;

    /// Its definitions, each with the OID of its database.
    fn texts(&self) -> BTreeSet<(Oid, Place, &str)>;
}

/// Some holders of one catalog. Each list is in order of OID, and leaves out holders that the catalog does not have.
pub struct Holders<'a> {
    catalog: &'a Catalog,
    pub oids: BTreeSet<Oid>,
}

pub fn holders(catalog: &Catalog, oids: impl IntoIterator<Item = Oid>) -> Holders<'_> {
    Holders { catalog, oids: oids.into_iter().collect() }
}

/// The tables, views, types and routines of a database. It visits those of all databases.
pub fn all_holders(catalog: &Catalog, database: Oid) -> Holders<'_> {
    let tables = catalog.tables_of(database).map(|own| own.oid);
    let views = catalog.views_of(database).map(|own| own.oid);
    let types = catalog.types_of(database).map(|own| own.oid);
    let routines = catalog.routines_of(database).map(|own| own.oid);
    holders(catalog, tables.chain(views).chain(types).chain(routines))
}

/// In order of OID.
pub fn referrers(catalog: &Catalog, reference: Reference) -> impl Iterator<Item = Oid> {
    let all = catalog.references.objects.range((reference, Oid::MIN)..=(reference, Oid::MAX));
    all.map(|(_, holder)| *holder)
}

pub fn holders_of(catalog: &Catalog, reference: Reference) -> Holders<'_> {
    holders(catalog, referrers(catalog, reference))
}

/// `types` themselves, and the holders that have values of them at any depth.
pub fn containing(catalog: &Catalog, types: impl IntoIterator<Item = Oid>) -> Holders<'_> {
    let (mut found, mut open) = (BTreeSet::new(), Vec::from_iter(types));
    while let Some(oid) = open.pop() {
        if found.insert(oid) {
            open.extend(referrers(catalog, Reference::Type(oid)));
        }
    }
    Holders { catalog, oids: found }
}

/// The holders with a definition that may have one of `names`, as an identifier or inside a string.
pub fn mentioning<'c, 'n>(
    catalog: &'c Catalog,
    database: Oid,
    names: impl IntoIterator<Item = &'n str>,
) -> Holders<'c> {
    let mut found = BTreeSet::new();
    for name in names {
        let Some(longest) = words(name).max_by_key(|word| word.len()) else {
            return all_holders(catalog, database);
        };
        let word = (database, hash(longest));
        let from = catalog.references.words.range((word, Oid::MIN, None)..);
        found.extend(from.take_while(|(own, ..)| *own == word).map(|(_, holder, _)| *holder));
    }
    Holders { catalog, oids: found }
}

impl<'a> Holders<'a> {
    pub fn tables(&self) -> impl Iterator<Item = &'a Arc<TableDescriptor>> {
        self.oids.iter().filter_map(|oid| self.catalog.table(*oid))
    }

    pub fn views(&self) -> impl Iterator<Item = &'a Arc<ViewDescriptor>> {
        self.oids.iter().filter_map(|oid| self.catalog.view(*oid))
    }

    pub fn types(&self) -> impl Iterator<Item = &'a Arc<TypeDescriptor>> {
        self.oids.iter().filter_map(|oid| self.catalog.defined_type(*oid))
    }

    pub fn routines(&self) -> impl Iterator<Item = &'a Arc<RoutineDescriptor>> {
        self.oids.iter().filter_map(|oid| self.catalog.routine(*oid))
    }

    /// Each with the OID of its table or view.
    pub fn triggers(&self) -> impl Iterator<Item = (Oid, &'a TriggerDescriptor)> {
        let tables = self.tables().map(|table| (table.oid, &table.triggers));
        let views = self.views().map(|view| (view.oid, &view.triggers));
        tables.chain(views).flat_map(|(oid, all)| all.iter().map(move |trigger| (oid, trigger)))
    }

    /// Each with the OID of its table, view, domain or routine.
    pub fn definitions(&self) -> Vec<(Oid, Place, Definition<'a>)> {
        let tables = self.tables().map(|table| (table.oid, table.definitions()));
        let views = self.views().map(|view| (view.oid, view.definitions()));
        let types = self.types().map(|ty| (ty.oid, ty.definitions()));
        let routines = self.routines().map(|own| (own.oid, own.definitions()));
        let all = tables.chain(views).chain(types).chain(routines);
        all.flat_map(|(oid, own)| own.into_iter().map(move |(place, text)| (oid, place, text)))
            .collect()
    }
}

impl References {
    /// Records that the descriptor of the holder `oid` is added, replaced or removed.
    pub fn update<H: Holder>(&mut self, oid: Oid, old: Option<&H>, new: Option<&H>) {
        let [was, is] = [old, new].map(|own| own.map(H::references).unwrap_or_default());
        was.difference(&is).for_each(|own| _ = self.objects.remove(&(*own, oid)));
        self.objects.extend(is.difference(&was).map(|own| (*own, oid)));
        let entries = |&(database, place, sql): &(Oid, Place, &str)| -> BTreeSet<_> {
            words(sql).map(|word| ((database, hash(word)), oid, Some(place))).collect()
        };
        let [was, is] = [old, new].map(|own| own.map(H::texts).unwrap_or_default());
        was.difference(&is).flat_map(entries).for_each(|own| _ = self.words.remove(&own));
        self.words.extend(is.difference(&was).flat_map(entries));
    }
}

impl Holder for TableDescriptor {
    fn references(&self) -> BTreeSet<Reference> {
        let policies = &self.row_security.policies;
        let read = (self.materialized.iter().flat_map(|view| &view.dependencies))
            .chain(policies.iter().flat_map(|policy| policy.dependencies()));
        let sequences = self.columns.iter().flat_map(|column| &column.default_sequences);
        let used = read.map(|used| used.relation).chain(sequences.copied());
        let parts = self.constraints.iter().map(|own| own.oid);
        let parts = parts.chain(policies.iter().map(|own| own.oid));
        let parts = parts.chain(self.statistics.iter().map(|own| own.oid));
        let is_placed = self.options.iter().any(|(name, _)| is_placement(name));
        of_types(self.types())
            .chain(used.map(Reference::Use))
            .chain(parts.map(Reference::Part))
            .chain(of_triggers(&self.triggers))
            .chain(self.statistics.iter().map(|own| Reference::StatisticsIn(own.schema)))
            .chain(is_placed.then_some(Reference::Placement))
            .collect()
    }

    fn texts(&self) -> BTreeSet<(Oid, Place, &str)> {
        texts(self.database, self.definitions())
    }
}

impl Holder for ViewDescriptor {
    fn references(&self) -> BTreeSet<Reference> {
        of_types(self.columns.iter().map(|column| &column.ty))
            .chain(self.dependencies.iter().map(|used| Reference::Use(used.relation)))
            .chain(of_triggers(&self.triggers))
            .collect()
    }

    fn texts(&self) -> BTreeSet<(Oid, Place, &str)> {
        texts(self.database, self.definitions())
    }
}

impl Holder for SequenceDescriptor {
    fn references(&self) -> BTreeSet<Reference> {
        self.owned_by.iter().map(|(table, _)| Reference::Owner(*table)).collect()
    }

    fn texts(&self) -> BTreeSet<(Oid, Place, &str)> {
        BTreeSet::new()
    }
}

impl Holder for TypeDescriptor {
    fn references(&self) -> BTreeSet<Reference> {
        let checks = self.domain().into_iter().flat_map(|domain| &domain.checks);
        of_types(self.parts())
            .chain(checks.map(|check| Reference::Part(check.oid)))
            .chain([Reference::Owner(self.schema)])
            .collect()
    }

    fn texts(&self) -> BTreeSet<(Oid, Place, &str)> {
        texts(self.database, self.definitions())
    }
}

impl Holder for RoutineDescriptor {
    fn references(&self) -> BTreeSet<Reference> {
        let read = self.standard_body.iter().flat_map(|body| &body.dependencies);
        let used = read.map(|used| used.relation).chain(self.routines_used());
        of_types(self.types())
            .chain(used.map(Reference::Use))
            .chain([Reference::Owner(self.schema)])
            .collect()
    }

    fn texts(&self) -> BTreeSet<(Oid, Place, &str)> {
        texts(self.database, self.definitions())
    }
}

fn of_types<'a>(types: impl Iterator<Item = &'a ColumnType>) -> impl Iterator<Item = Reference> {
    types.filter_map(ColumnType::defined_oid).map(Reference::Type)
}

fn of_triggers(triggers: &[TriggerDescriptor]) -> impl Iterator<Item = Reference> {
    triggers.iter().flat_map(|trigger| {
        let parts = trigger.constraint.map(|own| own.oid).into_iter().chain([trigger.oid]);
        let referenced = trigger.constraint.and_then(|own| own.referenced_table);
        let used = trigger.function.routine().into_iter().chain(referenced);
        parts.map(Reference::Part).chain(used.map(Reference::Use))
    })
}

fn texts(database: Oid, all: Vec<(Place, Definition<'_>)>) -> BTreeSet<(Oid, Place, &str)> {
    all.into_iter().map(|(place, definition)| (database, place, definition.sql)).collect()
}

/// Quoting a name, or putting it in a string, changes none of its words.
fn words(text: &str) -> impl Iterator<Item = &[u8]> {
    let is_gap = |byte: &u8| byte.is_ascii() && !byte.is_ascii_alphanumeric() && *byte != b'_';
    text.as_bytes().split(is_gap).filter(|word| !word.is_empty())
}

/// FNV-1a. A collision only adds candidates.
fn hash(word: &[u8]) -> u64 {
    word.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte.to_ascii_lowercase())).wrapping_mul(0x0100_0000_01b3)
    })
}

/// The column, attribute or parameter types of the relation, type or routine `oid`.
pub fn declared_types(catalog: &Catalog, oid: Oid) -> impl Iterator<Item = &datum::ColumnType> {
    let of_view = catalog.view(oid).into_iter().flat_map(|own| &own.columns).map(|own| &own.ty);
    of_view
        .chain(catalog.table(oid).into_iter().flat_map(|own| own.types()))
        .chain(catalog.defined_type(oid).into_iter().flat_map(|own| own.parts()))
        .chain(catalog.routine(oid).into_iter().flat_map(|own| own.types()))
}
