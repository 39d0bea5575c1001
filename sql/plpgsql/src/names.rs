//! Which variable a name refers to at each point of a function.
//!
//! All labels and variable names of a function form a tree, in which each entry points to the one declared before it.
//! A [`Scope`] is one entry, and sees everything on the way to the root. Embedded SQL keeps its scope, because it is
//! bound only when it first runs.

use crate::ast::{Scope, Variable, VariableId};
use std::sync::Arc;
use syntax::VariableName;

#[derive(Default)]
pub(super) struct Names {
    entries: Vec<(Entry, Scope)>,
}

pub(super) enum Entry {
    /// Begins a block or a loop.
    Level {
        label: Option<String>,
        is_loop: bool,
    },
    Variable {
        name: String,
        id: VariableId,
    },
}

impl Names {
    pub fn add(&mut self, scope: Scope, entry: Entry) -> Scope {
        self.entries.push((entry, scope));
        Scope(Some(self.entries.len() - 1))
    }

    /// The variable that a dotted name begins with, and how many parts name it: two if the first is a label.
    /// Only a row variable can be followed by more parts.
    pub fn resolve(
        &self,
        scope: Scope,
        parts: &[&str],
        variables: &[Variable],
    ) -> Option<(VariableId, usize)> {
        let mut qualified = None;
        for (_, entry) in self.visible(scope) {
            match entry {
                Entry::Variable { name, id } => {
                    let is_at = |at: usize| {
                        parts.get(at) == Some(&name.as_str())
                            && (parts.len() == at + 1 || variables[*id].is_row())
                    };
                    if is_at(0) {
                        return Some((*id, 1));
                    }
                    if is_at(1) {
                        qualified.get_or_insert(*id);
                    }
                }
                Entry::Level { label, .. } => {
                    if let Some(id) = qualified.take()
                        && label.as_deref() == parts.first().copied()
                    {
                        return Some((id, 2));
                    }
                }
            }
        }
        None
    }

    /// Whether the innermost block declares this name.
    pub fn is_local(&self, scope: Scope, wanted: &str) -> bool {
        let mut local = self.visible(scope).map_while(|(_, entry)| match entry {
            Entry::Variable { name, .. } => Some(name),
            Entry::Level { .. } => None,
        });
        local.any(|name| name == wanted)
    }

    /// The block or loop with this label, or without one the innermost loop; and whether it is a loop.
    pub fn level(&self, scope: Scope, wanted: Option<&str>) -> Option<(Scope, bool)> {
        self.visible(scope).find_map(|(level, entry)| {
            let Entry::Level { label, is_loop } = entry else { return None };
            let is_wanted = if wanted.is_some() { label.as_deref() == wanted } else { *is_loop };
            is_wanted.then_some((level, *is_loop))
        })
    }

    /// The names that the binder may resolve, outermost first.
    pub fn in_scope(&self, scope: Scope) -> Vec<VariableName> {
        let (mut names, mut label) = (Vec::new(), None);
        for (_, entry) in Vec::from_iter(self.visible(scope)).into_iter().rev() {
            match entry {
                Entry::Level { label: own, .. } => label = own.as_deref().map(Arc::from),
                Entry::Variable { name, id } => {
                    let name = name.as_str().into();
                    names.push(VariableName { label: label.clone(), name, variable: *id });
                }
            }
        }
        names
    }

    fn visible(&self, scope: Scope) -> impl Iterator<Item = (Scope, &Entry)> {
        std::iter::successors(scope.0, |at| self.entries[*at].1.0)
            .map(|at| (Scope(Some(at)), &self.entries[at].0))
    }
}
