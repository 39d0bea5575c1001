//! Values of `regclass` and the other `reg*` types are OIDs, which a copied database or table does not keep.
//!
//! The rows of a table with such columns are therefore converted. It gets new storage for that, since its keys and index
//! entries may change too. Columns of the plain type `oid` are numbers, and stay as they are.

use super::counterparts::{Counterparts, Kind, Place};
use crate::CatalogChange;
use catalog::partition::KeyPart;
use catalog::{Catalog, IndexDescriptor, Oid, Result, TableDescriptor};
use core_domain::{Key, Span, TableId};
use datum::{Datum, SqlType, codec};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use syntax::schema::{PartitionBound, PartitionStrategy};

/// No object has an OID with this bit.
const NAMES_NOTHING: Oid = 1 << 31;
/// A warning names so many objects.
const NAMED_MAX: usize = 20;
/// The types whose constants may have put an OID into an index entry.
const OID_TYPES: [&str; 8] = [
    "regclass",
    "regtype",
    "regproc",
    "regprocedure",
    "regoper",
    "regoperator",
    "regnamespace",
    "regrole",
];

/// A restored table whose rows must be converted.
#[derive(Clone, Debug)]
pub struct Conversion {
    pub table: Oid,
    /// Where the job has loaded them.
    pub from: TableId,
    /// The columns to pass through [`Identifiers::convert`].
    pub ordinals: Vec<usize>,
}

/// Turns the OIDs of a backup into those of the same objects here.
#[derive(Default)]
pub struct Identifiers {
    source: Catalog,
    target: Catalog,
    database: Oid,
    is_same_cluster: bool,
    copies: BTreeMap<Oid, Oid>,
    converted: HashMap<(Kind, Oid), Oid>,
    /// The names of the objects that were asked for and do not exist here.
    missing: BTreeSet<String>,
}

impl Identifiers {
    pub(super) fn new(counterparts: &Counterparts<'_>) -> Self {
        Self {
            source: counterparts.source.clone(),
            target: counterparts.target.clone(),
            database: counterparts.database,
            is_same_cluster: counterparts.is_same_cluster,
            copies: counterparts.copies.clone(),
            ..Self::default()
        }
    }

    /// Also within arrays and composite values.
    pub fn convert(&mut self, ty: &SqlType, value: &mut Datum) {
        match value {
            Datum::Oid(oid) => *oid = kind_of(ty).map_or(*oid, |kind| self.oid(kind, *oid)),
            Datum::Array(array) => {
                let array = Arc::make_mut(array);
                array.items.iter_mut().for_each(|item| self.convert(&array.element, item));
            }
            Datum::Record(record) => {
                let record = Arc::make_mut(record);
                let fields = record.types.iter().zip(&mut record.fields);
                fields.for_each(|(ty, field)| self.convert(ty, field));
            }
            _ => {}
        }
    }

    /// Names the objects for which [`convert`](Self::convert) has found no counterpart.
    pub fn warning(&self) -> Option<String> {
        let mut names: Vec<String> = self.missing.iter().take(NAMED_MAX).cloned().collect();
        let more = self.missing.len() - names.len();
        names.extend((more > 0).then(|| format!("and {more} more")));
        let names = (!names.is_empty()).then(|| names.join(", "))?;
        Some(format!(
            "some restored values are now numbers that name nothing, because their objects do not exist here: {names}"
        ))
    }

    fn oid(&mut self, kind: Kind, old: Oid) -> Oid {
        if let Some(new) = self.converted.get(&(kind, old)) {
            return *new;
        }
        let Self { source, target, database, is_same_cluster, copies, .. } = &*self;
        let (database, is_same_cluster) = (*database, *is_same_cluster);
        let counterparts = Counterparts { source, target, database, is_same_cluster, copies };
        let new = counterparts.find(kind, old).unwrap_or_else(|| self.note_missing(kind, old));
        self.converted.insert((kind, old), new);
        new
    }

    /// Returns a number that names no other object. A cluster never gives out an OID twice, but another one has its own.
    fn note_missing(&mut self, kind: Kind, old: Oid) -> Oid {
        let place = Place::of(&self.source, kind, old);
        let may_mislead = place.is_some() || Place::of(&self.target, kind, old).is_some();
        let new = if may_mislead && !self.is_same_cluster { old | NAMES_NOTHING } else { old };
        if let Some(Place { schema, name, .. }) = place {
            let word = match kind {
                Kind::Relation => "regclass",
                Kind::Type => "regtype",
                Kind::Routine => "regproc",
                Kind::Schema => "regnamespace",
                Kind::Role => "regrole",
                Kind::TextSearch => "text search object",
            };
            let schema = schema.map(|schema| format!("{schema}.")).unwrap_or_default();
            self.missing.insert(format!("{word} {schema}{name} ({new})"));
        }
        new
    }
}

/// Converts the bound of a restored table, and moves it to new storage if its rows or index entries must change.
pub(super) fn convert_table(
    change: &mut CatalogChange,
    oid: Oid,
    identifiers: &mut Identifiers,
) -> Result<Option<Conversion>> {
    let mut table = change.edit_table(oid)?;
    let mut ordinals: Vec<usize> =
        (0..table.columns.len()).filter(|at| has_oids(&table.columns[*at].ty.ty)).collect();
    if ordinals.is_empty() && !table.indexes.iter().any(has_oid_constant) {
        return Ok(None);
    }
    let pinned = pinned_columns(&change.catalog, oid);
    for at in std::mem::take(&mut ordinals) {
        let (column, name) = (&table.columns[at].name, &table.name);
        if !pinned.contains(column) {
            ordinals.push(at);
        } else if table.parent().is_none() {
            change.notice(format!(
                "column \"{column}\" of table \"{name}\" keeps the OIDs of the backup, which may name other objects here, because they select its partitions"
            ));
        }
    }
    convert_bound(change, &mut table, &pinned, identifiers)?;
    let conversion =
        (!table.is_partitioned()).then_some(Conversion { table: oid, from: table.id, ordinals });
    if conversion.is_some() {
        change.update.dropped_spans.push(Span::prefix(Key::table_prefix(table.id)));
        table.id = change.allocate_storage(table.database, oid)?;
    }
    change.put_table(table);
    Ok(conversion)
}

fn convert_bound(
    change: &CatalogChange,
    table: &mut TableDescriptor,
    pinned: &BTreeSet<String>,
    identifiers: &mut Identifiers,
) -> Result<()> {
    let Some(parent) = table.parent().and_then(|oid| change.catalog.table(oid)) else {
        return Ok(());
    };
    let [part] = parent.partition_key_parts() else { return Ok(()) };
    let ty = &part.ty(parent).ty;
    if !has_oids(ty) || names(parent, part).any(|name| pinned.contains(name)) {
        return Ok(());
    }
    let PartitionBound::List(values) = change.catalog.partition_bound(table)? else {
        return Ok(());
    };
    let converted = values.into_iter().map(|mut value| {
        identifiers.convert(ty, &mut value);
        (!value.is_null()).then(|| {
            let mut bytes = Vec::new();
            codec::write_datum(&value, &mut bytes);
            bytes
        })
    });
    if let Some(link) = &mut table.partition_of {
        link.bound = PartitionBound::List(converted.collect());
    }
    Ok(())
}

/// The columns in the partition tree of `table` whose rows would belong to other partitions with other OIDs.
fn pinned_columns(catalog: &Catalog, table: Oid) -> BTreeSet<String> {
    let root = catalog.ancestors(table).last().map_or(table, |root| root.oid);
    let mut pinned = BTreeSet::new();
    for table in catalog.partition_tree(root) {
        let Some(key) = &table.partition_key else { continue };
        for part in &key.parts {
            if key.strategy != PartitionStrategy::List || part.expression().is_some() {
                pinned.extend(names(table, part).cloned());
            }
        }
    }
    pinned
}

fn names<'t>(table: &'t TableDescriptor, part: &'t KeyPart) -> impl Iterator<Item = &'t String> {
    part.columns().iter().filter_map(|id| Some(&table.column(*id)?.name))
}

/// A constant such as `'t'::regclass` has decided which entries the index has.
fn has_oid_constant(index: &IndexDescriptor) -> bool {
    let mut texts = index.expressions.iter().map(|key| &key.sql).chain(&index.predicate);
    texts.any(|sql| casts_to_oid(sql))
}

fn casts_to_oid(sql: &str) -> bool {
    sql.split("::").skip(1).any(|rest| {
        let rest = rest.strip_prefix("pg_catalog.").unwrap_or(rest);
        let mut words = rest.split(|c: char| !c.is_alphanumeric() && c != '_' && c != '$');
        words.next().is_some_and(|word| OID_TYPES.contains(&word))
    })
}

fn has_oids(ty: &SqlType) -> bool {
    match ty.composite() {
        Some(composite) => composite.fields.iter().any(|field| has_oids(&field.ty)),
        None => ty.is_reg() || ty.element_type().is_some_and(|element| has_oids(&element)),
    }
}

fn kind_of(ty: &SqlType) -> Option<Kind> {
    match ty {
        SqlType::Regclass => Some(Kind::Relation),
        SqlType::Regtype => Some(Kind::Type),
        SqlType::Regproc | SqlType::Regprocedure => Some(Kind::Routine),
        SqlType::Regoper | SqlType::Regoperator => Some(Kind::Routine),
        SqlType::Regnamespace => Some(Kind::Schema),
        SqlType::Regrole => Some(Kind::Role),
        SqlType::Regconfig | SqlType::Regdictionary => Some(Kind::TextSearch),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::casts_to_oid;

    #[test]
    fn only_casts_to_types_whose_values_change_rebuild_an_index() {
        for sql in ["r = 'a'::regclass", "(t = ANY ('{a}'::regtype[]))", "'f()'::regprocedure"] {
            assert!(casts_to_oid(sql), "{sql}");
        }
        for sql in ["to_tsvector('simple'::regconfig, t)", "'eu'::region", "a::regclass_name"] {
            assert!(!casts_to_oid(sql), "{sql}");
        }
    }
}
