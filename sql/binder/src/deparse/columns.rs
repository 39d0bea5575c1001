//! The names of columns after their relation has changed.
//!
//! A column follows a rename, unless the old or the new name would change what USING joins. Then the item of FROM gets a list
//! of column aliases that keeps the old name. The same list gives another name to an added column that is in the way:
//!
//! ```text
//! a JOIN b USING (id)      ALTER TABLE b RENAME id TO key      a JOIN b b(id) USING (id)
//! ```

use super::{Printer, Style};
use crate::notes::{ColumnSource, RowPart};
use catalog::{Catalog, Oid};
use datum::keywords::quote_identifier;
use std::collections::{HashMap, HashSet};
use syntax::ast::{Ident, Pos};

/// Leaves room for a number within the length of an identifier.
const STEM_BYTES_MAX: usize = 48;

/// What the first pass of the printer finds out about the items of FROM.
#[derive(Default)]
pub(super) struct ColumnNames {
    /// By item and by the name that a column was bound with: its name now, or `None` if it has been dropped.
    by_item: HashMap<Pos, HashMap<String, Option<String>>>,
    /// The names that added and renamed columns have taken.
    pub new: HashSet<String>,
    /// Counts the items whose columns have changed.
    pub changed_items: usize,
}

/// A column that an item of FROM has in the catalog that is printed.
struct ItemColumn {
    /// Without a list of aliases.
    own_name: String,
    /// Its position among the columns that were bound. `None` if it has been added since.
    bound_at: Option<usize>,
    /// It was bound by the name that the catalog had for it.
    follows_catalog: bool,
}

/// The columns of a relation or composite type. Only those of a relation have an identity.
fn columns_in(catalog: &Catalog, oid: Oid) -> Vec<(Option<u16>, String)> {
    if let Some(relation) = catalog.relation_by_oid(oid) {
        let columns = relation.columns().into_iter();
        return columns.map(|(id, name)| (Some(id.0), name.to_owned())).collect();
    }
    let ty = catalog.column_type(oid);
    let names = ty.iter().filter_map(|ty| ty.ty.composite()).flat_map(|own| own.names.iter());
    names.map(|name| (None, name.to_string())).collect()
}

/// `name` with a number that makes it free.
pub(super) fn numbered(name: &str, number: usize, is_taken: impl Fn(&str) -> bool) -> String {
    let mut free = format!("{}_{number}", &name[..name.floor_char_boundary(STEM_BYTES_MAX)]);
    while is_taken(&free) {
        free.push('_');
    }
    free
}

impl Printer<'_> {
    /// The names of a row's columns as they were bound.
    pub(super) fn bound_columns(&self, oid: Oid) -> Vec<String> {
        columns_in(self.bound_in, oid).into_iter().map(|(_, name)| name).collect()
    }

    /// The columns that a row has now, each with the position that it was bound at.
    pub(super) fn present_columns(&self, oid: Oid) -> Vec<(String, Option<usize>)> {
        let (old, new) = (columns_in(self.bound_in, oid), columns_in(self.catalog, oid));
        let is_same_width = old.len() == new.len();
        let with_position = |(at, (id, name)): (usize, (Option<u16>, String))| {
            let bound_at = match id {
                Some(_) => old.binary_search_by_key(&id, |(own, _)| *own).ok(),
                None if is_same_width => Some(at),
                None => old.iter().position(|(_, own)| *own == name),
            };
            (name, bound_at)
        };
        new.into_iter().enumerate().map(with_position).collect()
    }

    /// The present name of a row's column. A column that has been dropped keeps its name.
    pub(super) fn renamed(&self, oid: Oid, name: &str) -> String {
        let renamed = || {
            let at = self.bound_columns(oid).iter().position(|own| own == name)?;
            Some(self.present_columns(oid).into_iter().find(|(_, own)| *own == Some(at))?.0)
        };
        let may_differ = !std::ptr::eq(self.bound_in, self.catalog);
        may_differ.then(renamed).flatten().unwrap_or_else(|| name.to_owned())
    }

    /// What a column is called now.
    pub(super) fn column_name(&self, column: &ColumnSource) -> String {
        match (self.entry_of(column), column.relation) {
            (Some(Some(name)), _) => name.clone(),
            (None, Some(relation)) => self.renamed(relation, &column.name),
            (Some(None), _) | (None, None) => column.name.clone(),
        }
    }

    pub(super) fn is_dropped(&self, column: &ColumnSource) -> bool {
        self.entry_of(column).is_some_and(Option::is_none)
    }

    /// False if an alias has given the column another name.
    pub(super) fn is_column(&self, column: &ColumnSource) -> bool {
        let item = column.qualifier.as_ref().and_then(|own| self.columns.by_item.get(&own.item()?));
        item.is_none_or(|names| names.contains_key(&column.name))
    }

    fn entry_of(&self, column: &ColumnSource) -> Option<&Option<String>> {
        self.columns.by_item.get(&column.qualifier.as_ref()?.item()?)?.get(&column.name)
    }

    /// Records the new names in the target of a write, which cannot have column aliases.
    pub(super) fn note_target_columns(&mut self, oid: Oid) {
        let bound = self.bound_columns(oid);
        let present = self.present_columns(oid).into_iter();
        let changed = present.filter(|(name, at)| at.is_none_or(|at| bound[at] != *name));
        self.columns.new.extend(changed.map(|(name, _)| name));
    }

    /// The column aliases of a relation in FROM; none if it needs none.
    pub(super) fn relation_aliases(&mut self, item: Pos, oid: Oid, given: &[Ident]) -> Vec<String> {
        let mut bound = self.bound_columns(oid);
        bound.iter_mut().zip(given).for_each(|(name, given)| name.clone_from(&given.name));
        let parts = [RowPart { row_type: Some(oid), width: bound.len() }];
        let (names, needed) = self.name_columns(item, &parts, &bound, given.len());
        self.aliases_of(names, needed)
    }

    /// The same for functions in FROM. The first `given` columns keep their aliases.
    pub(super) fn function_aliases(&mut self, item: Pos, given: usize) -> Vec<String> {
        let Some(function) = self.notes.functions.get(&item) else { return Vec::new() };
        let (names, needed) = self.name_columns(item, &function.parts, &function.names, given);
        // PostgreSQL always lists the columns of a function.
        self.aliases_of(names, if self.style == Style::Stored { needed } else { usize::MAX })
    }

    fn aliases_of(&self, names: Vec<String>, needed: usize) -> Vec<String> {
        let shown = if self.style == Style::Stored || needed == 0 { needed } else { names.len() };
        names.iter().take(shown).map(|name| quote_identifier(name).into_owned()).collect()
    }

    /// The names of an item's columns, and how many of the first ones need an alias.
    fn name_columns(
        &mut self,
        item: Pos,
        parts: &[RowPart],
        bound: &[String],
        given: usize,
    ) -> (Vec<String>, usize) {
        let columns = self.item_columns(parts, bound);
        let joined = self.notes.joined_by.get(&item);
        let is_joined = |name: &str| joined.is_some_and(|joined| joined.contains(name));
        let kept: HashSet<&str> =
            columns.iter().filter_map(|own| Some(bound[own.bound_at?].as_str())).collect();
        let is_taken = |name: &str| is_joined(name) || kept.contains(name);
        let mut present: HashMap<_, _> = bound.iter().map(|name| (name.clone(), None)).collect();
        let (mut names, mut needed) = (Vec::new(), 0);
        let mut has_changed = columns.len() != bound.len();
        for ItemColumn { own_name, bound_at, follows_catalog } in &columns {
            let old = bound_at.map(|at| &bound[at]);
            let name = match old {
                Some(old) if !follows_catalog || is_joined(old) || is_taken(own_name) => {
                    old.clone()
                }
                None if is_taken(own_name) => numbered(own_name, 1, |name| {
                    is_taken(name) || columns.iter().any(|own| own.own_name == name)
                }),
                _ => own_name.clone(),
            };
            if old != Some(&name) {
                has_changed = true;
                self.columns.new.insert(name.clone());
            }
            if name != *own_name || bound_at.is_some_and(|at| at < given) {
                needed = names.len() + 1;
            }
            if let Some(entry) = old.and_then(|old| present.get_mut(old)) {
                entry.get_or_insert_with(|| name.clone());
            }
            names.push(name);
        }
        self.columns.changed_items += usize::from(has_changed);
        self.columns.by_item.insert(item, present);
        (names, needed)
    }

    fn item_columns(&self, parts: &[RowPart], bound: &[String]) -> Vec<ItemColumn> {
        let (mut columns, mut start) = (Vec::new(), 0);
        for part in parts {
            if let Some(oid) = part.row_type {
                let own_names = self.bound_columns(oid);
                columns.extend(self.present_columns(oid).into_iter().map(|(own_name, at)| {
                    let follows_catalog = at.is_some_and(|at| own_names[at] == bound[start + at]);
                    ItemColumn { own_name, bound_at: at.map(|at| start + at), follows_catalog }
                }));
            } else {
                columns.extend((start..start + part.width).map(|at| ItemColumn {
                    own_name: bound[at].clone(),
                    bound_at: Some(at),
                    follows_catalog: false,
                }));
            }
            start += part.width;
        }
        columns
    }
}
