//! A parsed body, with the plans of its embedded SQL.

use crate::ast::{Block, Variable, VariableId};
use crate::names::Names;
use crate::signature::Signature;
use crate::trigger;
use executor::nested::NestedPlan;
use parking_lot::Mutex;
use syntax::{VariableConflict, VariableType};

/// A routine's body, parsed for one session and one set of argument types. Recursive calls share it.
pub struct Program {
    pub(crate) signature: Signature,
    /// The parameters come first.
    pub(crate) variables: Vec<Variable>,
    pub(crate) found: VariableId,
    pub(crate) trigger_variables: Vec<(VariableId, trigger::Initializer)>,
    pub(crate) names: Names,
    pub(crate) options: Options,
    pub(crate) body: Block,
    pub(crate) plans: PlanCache,
}

/// What the `#` lines at the top of a body choose, or else the settings of the same names.
pub(crate) struct Options {
    pub variable_conflict: VariableConflict,
    pub print_strict_params: bool,
}

/// By [`Sql::id`].
pub(crate) struct PlanCache(pub Vec<Mutex<Option<PlanEntry>>>);

pub(crate) struct PlanEntry {
    pub plan: NestedPlan,
    /// The types that it assumes for the variables whose types can change.
    pub assumed: Vec<(VariableId, VariableType)>,
}

impl PlanCache {
    pub fn new(count: usize) -> Self {
        Self((0..count).map(|_| Mutex::default()).collect())
    }
}
