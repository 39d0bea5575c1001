//! Gives every column the current definition of its type.

use super::types::composite;
use super::{references, session_layer};
use crate::descriptor::routine::RoutineDescriptor;
use crate::descriptor::types::{
    Label, TypeDescriptor, TypeKind, contains_any_type, defined, is_linked,
};
use crate::{Catalog, ObjectKey, Oid, Result, TableDescriptor, ViewDescriptor};
use datum::defined::{DefinedKind, EnumLabel};
use datum::{ColumnType, DefinedRange, Domain, RangeType, SqlType};
use sql_error::{SqlError, sqlstate};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

/// Types within types. Values are read and written by recursion.
const DEPTH_MAX: usize = 32;
/// The fields of a type with all of its composite fields spelled out.
const FIELDS_MAX: usize = 100_000;

/// Renews the tables, views, types and routines in `changed`, and those that are made of them. Returns the tables,
/// views and routines that it replaced, with their versions raised by `version_step`.
///
/// # Errors
/// 42P16 for a type that contains itself, 54001 for one that is too complex, XX001 for one that is missing.
pub fn link_types(
    catalog: &mut Catalog,
    changed: &BTreeSet<Oid>,
    version_step: u64,
) -> Result<Vec<ObjectKey>> {
    let mut replaced = link_relations(catalog, changed, version_step)?;
    replaced
        .extend(link_routines(catalog, changed, version_step).into_iter().map(ObjectKey::Routine));
    Ok(replaced)
}

/// For a catalog that has just been loaded. It fails as [`link_types`] does.
pub(crate) fn link_all_types(catalog: &mut Catalog) -> Result<()> {
    let relations = catalog.tables.keys().chain(catalog.views.keys());
    let all = relations.chain(catalog.types.keys()).chain(catalog.routines.keys());
    link_types(catalog, &all.copied().collect(), 0).map(drop)
}

fn link_relations(
    catalog: &mut Catalog,
    changed: &BTreeSet<Oid>,
    version_step: u64,
) -> Result<Vec<ObjectKey>> {
    let before = catalog.clone();
    let (reached, is_changed) =
        (references::containing(&before, changed.iter().copied()), &|oid| changed.contains(&oid));
    let mut linker =
        Linker { catalog: &before, is_changed, done: HashMap::new(), open: Vec::new() };
    let mut replaced = Vec::new();
    for old in reached.types() {
        let own = linker.by_oid(old.oid)?;
        if own.is_new {
            let mut ty = TypeDescriptor { linked: Some(own.ty), ..TypeDescriptor::clone(old) };
            linker.renew(ty.parts_mut())?;
            catalog.put_type(ty);
        }
    }
    for old in reached.tables() {
        if linker.any_new(old.types())? {
            // A table must not contain its own rows.
            linker.by_oid(old.oid)?;
            let mut table = TableDescriptor::clone(old);
            linker.renew(table.types_mut())?;
            table.version += version_step;
            replaced.push(ObjectKey::Table(table.oid));
            catalog.put_table(table);
        }
    }
    for old in reached.views() {
        if linker.any_new(old.columns.iter().map(|column| &column.ty))? {
            let mut view = ViewDescriptor::clone(old);
            linker.renew(view.columns.iter_mut().map(|column| &mut column.ty))?;
            view.version += version_step;
            replaced.push(ObjectKey::View(view.oid));
            catalog.put_view(view);
        }
    }
    Ok(replaced)
}

/// Gives temporary relations the types of the shared catalog below them. Returns those whose values no longer fit.
pub(super) fn relink_temporary(catalog: &mut Catalog, old_catalog: &Catalog) -> Vec<Oid> {
    let before = catalog.clone();
    let mut linker =
        Linker { catalog: &before, is_changed: &|_| false, done: HashMap::new(), open: Vec::new() };
    let keeps_positions = |oid: Oid| match (before.table(oid), old_catalog.table(oid)) {
        (Some(new), Some(old)) => {
            new.columns.iter().zip(&old.columns).all(|(new, old)| new.id == old.id)
        }
        _ => {
            before.defined_type(oid).map(|ty| ty.layout)
                == old_catalog.defined_type(oid).map(|ty| ty.layout)
        }
    };
    let mut broken = Vec::new();
    for oid in session_layer::temporary_relations(&before) {
        let mut renew = |ty: &mut ColumnType| {
            linker.open.clear();
            let current = linker
                .current(ty)
                .ok()
                .filter(|current| reads_values_of(&current.ty, ty, &keeps_positions));
            current.map(|current| *ty = current.ty).is_some()
        };
        let mut fits = true;
        if let Some(old) =
            before.table(oid).filter(|old| old.types().any(|ty| ty.defined_oid().is_some()))
        {
            let mut table = TableDescriptor::clone(old);
            fits = table.types_mut().into_iter().all(&mut renew);
            catalog.put_table(table);
        } else if let Some(old) = before.view(oid) {
            let mut view = ViewDescriptor::clone(old);
            fits = view.columns.iter_mut().all(|column| renew(&mut column.ty));
            catalog.put_view(view);
        }
        if !fits {
            broken.push(oid);
        }
    }
    broken
}

/// Composite values are stored by position, so fields may only have been added.
fn reads_values_of(
    new: &ColumnType,
    old: &ColumnType,
    keeps_positions: &dyn Fn(Oid) -> bool,
) -> bool {
    if let (Some(new), Some(old)) = (new.element(), old.element()) {
        return reads_values_of(&new, &old, keeps_positions);
    }
    let oid = new.ty.oid();
    oid == old.ty.oid()
        && new.ty.composite().zip(old.ty.composite()).is_none_or(|(new, old)| {
            let mut fields = new.fields.iter().zip(&old.fields);
            keeps_positions(oid)
                && new.fields.len() >= old.fields.len()
                && fields.all(|(new, old)| reads_values_of(new, old, keeps_positions))
        })
}

struct Linker<'a> {
    catalog: &'a Catalog,
    is_changed: &'a dyn Fn(Oid) -> bool,
    done: HashMap<Oid, Linked>,
    /// The types that are being built, outermost first.
    open: Vec<Oid>,
}

#[derive(Clone)]
struct Linked {
    ty: ColumnType,
    /// It, or a part of it, has changed.
    is_new: bool,
    depth: usize,
    fields: usize,
}

impl Linker<'_> {
    fn any_new<'t>(&mut self, types: impl Iterator<Item = &'t ColumnType>) -> Result<bool> {
        for ty in types {
            let Some(oid) = ty.defined_oid() else { continue };
            if self.by_oid(oid)?.is_new || !is_linked(ty) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn renew<'t>(&mut self, types: impl IntoIterator<Item = &'t mut ColumnType>) -> Result<()> {
        types.into_iter().try_for_each(|ty| self.current(ty).map(|linked| *ty = linked.ty))
    }

    fn current(&mut self, ty: &ColumnType) -> Result<Linked> {
        let Some(oid) = ty.defined_oid() else {
            return Ok(Linked { ty: ty.clone(), is_new: false, depth: 0, fields: 1 });
        };
        let own = self.by_oid(oid)?;
        Ok(if ty.oid() == oid { own } else { Linked { ty: own.ty.array(), ..own } })
    }

    fn by_oid(&mut self, oid: Oid) -> Result<Linked> {
        if let Some(done) = self.done.get(&oid) {
            return Ok(done.clone());
        }
        let catalog = self.catalog;
        let stored = catalog.defined_type(oid);
        let (name, parts): (&str, Vec<(&str, &ColumnType)>) = match stored {
            Some(ty) => {
                let names = ty.attributes().iter().map(|attribute| attribute.name.as_str());
                (&ty.name, names.chain([""]).zip(ty.parts()).collect())
            }
            None => catalog
                .row_columns(oid)
                .ok_or_else(|| SqlError::corrupt_catalog(format_args!("type {oid} is missing")))?,
        };
        let too_complex = || {
            SqlError::new(sqlstate::STATEMENT_TOO_COMPLEX, format!("type {name} is too complex"))
        };
        if self.open.contains(&oid) {
            let message = format!("composite type {name} cannot be made a member of itself");
            return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
        }
        if self.open.len() > DEPTH_MAX {
            return Err(too_complex());
        }
        self.open.push(oid);
        let inner = parts.iter().map(|(_, ty)| self.current(ty)).collect::<Result<Vec<_>>>()?;
        self.open.pop();
        let depth = 1 + inner.iter().map(|part| part.depth).max().unwrap_or(0);
        let fields = 1 + inner.iter().map(|part| part.fields).sum::<usize>();
        if depth > DEPTH_MAX || fields > FIELDS_MAX {
            return Err(too_complex());
        }
        let is_new = (self.is_changed)(oid) || inner.iter().any(|part| part.is_new);
        let ty = match stored.map(|ty| (&ty.kind, &ty.linked)) {
            Some((_, Some(linked))) if !is_new => linked.clone(),
            Some((TypeKind::Enum(labels), _)) => {
                let label = |l: &Label| EnumLabel { name: (*l.name).into(), key: l.key.clone() };
                defined(oid, name, DefinedKind::Enum(labels.iter().map(label).collect()))
            }
            Some((TypeKind::Domain(domain), _)) => {
                let (name, base) = (name.to_owned(), inner[0].ty.clone());
                ColumnType::of_domain(Arc::new(Domain {
                    oid,
                    name,
                    base,
                    collation: domain.collation,
                }))
            }
            Some((TypeKind::Range(range), _)) => {
                let multirange_oid = range.multirange;
                let missing =
                    || SqlError::corrupt_catalog(format_args!("type {multirange_oid} is missing"));
                let multirange_name =
                    catalog.defined_type(multirange_oid).ok_or_else(missing)?.name.clone();
                let (name, element) = (name.to_owned(), inner[0].ty.ty.clone());
                let own = DefinedRange { oid, name, multirange_oid, multirange_name, element };
                SqlType::Range(RangeType::Defined(Arc::new(own))).into()
            }
            Some((TypeKind::Multirange(_), _)) => match &inner[0].ty.ty {
                SqlType::Range(range) => SqlType::Multirange(range.clone()).into(),
                other => {
                    return Err(SqlError::corrupt_catalog(format_args!(
                        "{other} is no range type"
                    )));
                }
            },
            Some((TypeKind::Composite(_), _)) | None => {
                let fields = parts.iter().zip(inner).map(|(part, own)| (part.0, own.ty));
                composite(catalog, oid, name, fields)
            }
        };
        let linked = Linked { ty, is_new, depth, fields };
        self.done.insert(oid, linked.clone());
        Ok(linked)
    }
}

/// Gives routines the current definitions of their types, after relations and types are linked. `changed` has
/// routines and types. Returns the routines that it replaced, their versions raised by `version_step`.
pub(super) fn link_routines(
    catalog: &mut Catalog,
    changed: &BTreeSet<Oid>,
    version_step: u64,
) -> Vec<Oid> {
    let mut replaced = Vec::new();
    let is_changed = |oid| changed.contains(&oid);
    let reached: Vec<_> =
        references::containing(catalog, changed.iter().copied()).routines().cloned().collect();
    for old in &reached {
        if !old
            .types()
            .any(|ty| contains_any_type(ty, &|oid| is_changed(oid) || is_changed(old.oid)))
        {
            continue;
        }
        let mut routine = RoutineDescriptor::clone(old);
        for ty in routine.types_mut() {
            if let Some(own) = ty.defined_oid().and_then(|oid| catalog.column_type(oid)) {
                *ty = if own.oid() == ty.oid() { own } else { own.array() };
            }
        }
        routine.version += version_step;
        replaced.push(routine.oid);
        catalog.put_routine(routine);
    }
    replaced
}
