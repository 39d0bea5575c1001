//! What a statement turns out to use and to need while it is bound.

use catalog::{Oid, Privileges};
use plan::{Planned, RelationUse};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Findings {
    pub uses: BTreeMap<Oid, BTreeSet<usize>>,
    pub needed: BTreeSet<Requirement>,
    /// A call was bound that makes the plan's flags of these names true.
    pub notifies: bool,
    pub acts_until_end: bool,
    pub calls_sequences: bool,
    pub is_late: Cell<bool>,
    pub depends_on_literals: bool,
    /// For [`Planned::failure`].
    pub failure: Option<sql_error::SqlError>,
    /// For `Planned::ignored`.
    pub ignored: Vec<String>,
    /// The routines that the text names.
    pub routines: BTreeSet<Oid>,
    /// The same with those that inlined bodies and aggregates name.
    pub all_routines: BTreeSet<Oid>,
    /// For `Planned::types`.
    pub types: RefCell<BTreeSet<Oid>>,
    /// Some call of a routine has not been inlined.
    pub calls_routines: bool,
    pub variables_read: BTreeSet<usize>,
}

impl Findings {
    /// Has the client warned that a part of the statement has no effect.
    pub(crate) fn ignore(&mut self, what: impl std::fmt::Display, why: &str) {
        self.ignored.push(syntax::ignored_text(what, why));
    }

    /// For [`Planned::is_late`].
    pub(crate) fn note_since(&self, since: datum::Since) {
        self.is_late.set(self.is_late.get() || since.0 > core_domain::version::PREVIOUS);
    }

    pub(crate) fn note_use(&mut self, relation: Oid, column: Option<usize>) {
        let columns = self.uses.entry(relation).or_default();
        columns.extend(column);
    }

    pub(crate) fn uses(&self) -> Vec<RelationUse> {
        let list = self.uses.iter();
        list.map(|(relation, columns)| RelationUse {
            relation: *relation,
            columns: columns.iter().copied().collect(),
        })
        .collect()
    }

    /// `planned` must have its parameters and its cursor variable.
    pub(crate) fn complete(self, planned: &mut Planned) {
        planned.params.iter().for_each(|ty| self.note_since(ty.since()));
        planned.is_late = self.is_late.get();
        planned.uses = self.uses();
        planned.routines = self.all_routines.into_iter().collect();
        planned.types = self.types.into_inner().into_iter().collect();
        planned.variables =
            self.variables_read.into_iter().chain(planned.cursor_variable).collect();
        planned.calls_routines = self.calls_routines;
        planned.depends_on_literals = self.depends_on_literals;
        planned.failure = self.failure;
        planned.notifies = self.notifies;
        planned.acts_until_end = self.acts_until_end;
        planned.calls_sequences = self.calls_sequences;
        planned.ignored = self.ignored;
    }
}

/// One privilege that a statement needs on a relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Requirement {
    /// The owner of the view that reads the relation. `None`: the role that runs the statement.
    pub definer: Option<Oid>,
    pub relation: Oid,
    pub privilege: Privileges,
    /// An ordinal. `None`: the privilege on any column will do.
    pub column: Option<usize>,
}
