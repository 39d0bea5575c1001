//! Triggers. A table or view keeps its own, sorted by name, which is the order in which they fire.

use super::routine::FunctionRef;
use crate::{BoundSql, ColumnId, Oid};
use serde::{Deserialize, Serialize};
use syntax::schema::{TriggerConstraint, TriggerEnabled, TriggerEvent, TriggerTiming};

/// The built-in trigger functions, with their OIDs in `pg_proc`.
pub const BUILT_IN_FUNCTIONS: [(&str, Oid); 3] = [
    ("suppress_redundant_updates_trigger", 1291),
    ("tsvector_update_trigger", 3752),
    ("tsvector_update_trigger_column", 3753),
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TriggerDescriptor {
    pub oid: Oid,
    pub name: String,
    pub timing: TriggerTiming,
    pub events: Vec<TriggerEvent>,
    /// UPDATE OF. Empty: any column.
    pub update_columns: Vec<ColumnId>,
    pub for_each_row: bool,
    /// SQL text over `old` and `new`.
    pub when: Option<BoundSql>,
    pub function: FunctionRef,
    pub arguments: Vec<String>,
    /// REFERENCING OLD TABLE AS.
    pub old_table: Option<String>,
    pub new_table: Option<String>,
    pub constraint: Option<TriggerConstraint>,
    pub enabled: TriggerEnabled,
    /// The trigger of the partitioned table that this one is cloned from.
    pub parent: Option<Oid>,
    /// The role that has created it, if that could not become the relation's owner. Recorded from format 9 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attached_by: Option<Oid>,
}
