//! One node of EXPLAIN's output, before it is formatted. Names of node types and properties are
//! PostgreSQL's, so that tools that read its plans can read ours.

use crate::profile::Actual;
use plan::physical::Estimate;
use std::sync::Arc;

/// The SQL text of each column of a row.
pub(super) type Columns = Vec<Arc<str>>;

pub(super) struct Entry {
    /// `Index Scan`.
    pub node_type: &'static str,
    /// The first line of the TEXT format: `Index Scan using t_pkey on t`.
    pub title: String,
    /// What the title says, as properties of the JSON format.
    pub identity: Vec<(&'static str, String)>,
    /// Properties of both formats.
    pub details: Vec<(&'static str, Value)>,
    /// The conditions that a row must pass to be returned.
    pub filters: Vec<String>,
    /// The rows that `filters` removed, in all loops, if they were counted.
    pub removed: Option<u64>,
    /// Empty without VERBOSE.
    pub output: Columns,
    pub estimate: Option<Estimate>,
    /// Estimated bytes of a row.
    pub width: usize,
    pub run: Run,
    /// What a read of a table asked of the store.
    pub reads: Option<Actual>,
    pub children: Vec<Child>,
}

pub(super) enum Value {
    Text(String),
    List(Vec<String>),
}

#[derive(Clone, Copy)]
pub(super) enum Run {
    /// The statement did not run, or the executor has no counters for this node.
    Unmeasured,
    Never,
    Measured(Actual),
}

pub(super) struct Child {
    pub relationship: Relationship,
    /// `SubPlan 1`, `CTE w`.
    pub name: Option<String>,
    pub entry: Entry,
}

/// In the order in which children are printed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Relationship {
    InitPlan,
    Outer,
    Inner,
    Member,
    SubPlan,
}

impl Entry {
    pub fn new(node_type: &'static str) -> Self {
        Self::titled(node_type, node_type)
    }

    pub fn titled(node_type: &'static str, title: impl Into<String>) -> Self {
        Self {
            node_type,
            title: title.into(),
            identity: Vec::new(),
            details: Vec::new(),
            filters: Vec::new(),
            removed: None,
            output: Vec::new(),
            estimate: None,
            width: 0,
            run: Run::Unmeasured,
            reads: None,
            children: Vec::new(),
        }
    }

    /// A node that returns the rows of `input`, and so starts with its figures.
    pub fn above(node_type: &'static str, input: Entry) -> Self {
        let mut entry = Self::new(node_type);
        entry.output.clone_from(&input.output);
        entry.estimate = input.estimate;
        entry.width = input.width;
        entry.run = input.run;
        entry.child(Relationship::Outer, input)
    }

    pub fn identified(mut self, property: &'static str, value: impl Into<String>) -> Self {
        self.identity.push((property, value.into()));
        self
    }

    pub fn detail(mut self, property: &'static str, text: impl Into<String>) -> Self {
        self.details.push((property, Value::Text(text.into())));
        self
    }

    /// Adds nothing for an empty list.
    pub fn list(mut self, property: &'static str, items: Vec<String>) -> Self {
        if !items.is_empty() {
            self.details.push((property, Value::List(items)));
        }
        self
    }

    /// Adds the AND of `terms`, or nothing if there are none.
    pub fn condition(self, property: &'static str, terms: &[String]) -> Self {
        match conjunction(terms) {
            Some(text) => self.detail(property, text),
            None => self,
        }
    }

    pub fn child(mut self, relationship: Relationship, entry: Entry) -> Self {
        self.children.push(Child { relationship, name: None, entry });
        self
    }

    pub fn subplan(mut self, relationship: Relationship, name: String, entry: Entry) -> Self {
        self.children.push(Child { relationship, name: Some(name), entry });
        self
    }

    /// A node that can show conditions and subqueries over this one's rows. A Filter line on a
    /// Limit, for example, would read as if it applied before the limit.
    pub fn able_to_filter(self) -> Self {
        let is_able = matches!(
            self.node_type,
            "Aggregate" | "Hash Join" | "Nested Loop" | "Result" | "WindowAgg"
        ) || (self.node_type.ends_with(" Scan") && self.node_type != "Custom Scan");
        if is_able { self } else { Self::above("Subquery Scan", self) }
    }

    /// Gives the statement's own figures to a root that has no counters.
    pub fn measure_as_statement(&mut self, whole: Actual) {
        if !matches!(self.run, Run::Measured(_)) {
            self.run = Run::Measured(whole);
        }
    }
}

/// A plan may be too deep to be dropped by recursion.
impl Drop for Entry {
    fn drop(&mut self) {
        let mut pending = std::mem::take(&mut self.children);
        while let Some(mut child) = pending.pop() {
            pending.append(&mut child.entry.children);
        }
    }
}

pub(super) fn conjunction(terms: &[String]) -> Option<String> {
    match terms {
        [] => None,
        [term] => Some(term.clone()),
        _ => Some(format!("({})", terms.join(" AND "))),
    }
}

/// Runs one level of a recursion over a plan, on a new stack segment if this one is nearly full.
pub(super) fn with_stack<T>(level: impl FnOnce() -> T) -> T {
    plan::stack::with_stack(level)
}
