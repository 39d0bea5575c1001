//! What hints call the leaves of a tree.

use super::{Rel, RelNode};
use catalog::TableDescriptor;
use std::sync::Arc;

/// A label remembers so many of the views and subqueries around it, the outermost ones.
const ENCLOSING_MAX: usize = 16;

/// The names of a table, a function, a VALUES list or a reference to a WITH query.
#[derive(Clone, Debug, Default)]
pub struct Label {
    pub alias: String,
    /// No other leaf of the statement has it: `alias`, or `alias#2` for the second with that alias. It is empty until the whole
    /// statement is bound.
    pub name: String,
    /// The aliases of the views and subqueries around it.
    pub within: Vec<String>,
    /// The table that the query names, if this is one of the scans that cover it and its descendants.
    pub parent: Option<Arc<TableDescriptor>>,
    /// It is such a scan, and not the first. It has the name of the one before it.
    pub is_continuation: bool,
}

impl Label {
    pub fn new(alias: impl Into<String>) -> Self {
        Self { alias: alias.into(), ..Self::default() }
    }

    /// Notes one more view or subquery around it.
    pub fn enclose(&mut self, alias: &str) {
        if self.within.len() == ENCLOSING_MAX {
            self.within.remove(0);
        }
        self.within.push(alias.to_owned());
    }
}

impl Rel {
    /// Gives a leaf its alias. Any other tree is a view or a subquery, whose leaves are then within that alias.
    pub fn set_alias(&mut self, alias: &str) {
        if self.label.is_none() && self.inputs_mut().is_empty() {
            self.label = Some(Arc::new(Label::new(alias)));
        } else {
            self.each_label(|label| label.enclose(alias));
        }
    }

    /// Visits the label of each leaf, from left to right. A leaf that has none gets one.
    pub fn each_label(&mut self, mut visit: impl FnMut(&mut Label)) {
        let mut open = vec![self];
        while let Some(rel) = open.pop() {
            let alias = match &rel.node {
                RelNode::Scan { table, .. } => table.name.as_str(),
                RelNode::VirtualScan { table, .. } => table.0.name,
                RelNode::CteRef { name, .. } => name.as_str(),
                RelNode::Values { .. } => "*VALUES*",
                RelNode::TableFunction { .. } => "*FUNCTION*",
                _ => {
                    open.extend(rel.inputs_mut().into_iter().rev().map(|(input, _)| input));
                    continue;
                }
            };
            visit(Arc::make_mut(rel.label.get_or_insert_with(|| Arc::new(Label::new(alias)))));
        }
    }
}
