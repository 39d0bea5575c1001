//! Which sequences each node keeps a reserve of, for provisional writes while it is cut off, and how large that is.

use crate::conflict::RESOLUTION;
use crate::keys::SequenceState;
use crate::{
    Catalog, Oid, Privileges, Result, Rights, RowKey, Securable, SequenceDescriptor,
    TableDescriptor,
};
use sql_error::SqlError;
use std::collections::BTreeMap;

/// The table option that sets the number of values for each node. Zero turns reserves off.
pub const OPTION: &str = "sequence_reserve";

const DEFAULT_SIZE_MAX: u64 = 10_000_000;
/// By default one node gets at most one of so many parts of the values that are left.
const DEFAULT_PARTS: u64 = 1024;
/// The same for all nodes together.
const DEFAULT_CLUSTER_PARTS: u64 = 16;
/// The same if the option is set.
const CLUSTER_PARTS_MIN: u64 = 2;

/// By sequence: the largest size that one of its tables asks for, or `None` for the default.
pub type Wanted = BTreeMap<Oid, Option<u64>>;

/// The sequences in the defaults and identities of the tables that take provisional writes, and of their partitions.
pub fn wanted(catalog: &Catalog, are_privileges_enforced: bool) -> Wanted {
    let mut wanted = Wanted::new();
    for root in catalog.tables().filter(|table| has_strategy(table)) {
        let (asked, tree) = (asked_size(root), catalog.partition_tree(root.oid));
        // A dump adds the primary key after its `setval`, so a load meets no reserves.
        let has_key = tree.iter().any(|table| table.row_key() != RowKey::Hidden);
        if asked == Some(0) || !has_key || catalog.ancestors(root.oid).any(|up| has_strategy(up)) {
            continue;
        }
        for table in tree {
            // Otherwise any role could use up the sequence of another by naming it in a default.
            let rights = Rights::of(table.owner, table.database, catalog);
            let may_use = |sequence: &Oid| {
                let needed = Privileges::USAGE | Privileges::UPDATE;
                !are_privileges_enforced
                    || rights.has(needed, Securable::Relation(*sequence), catalog)
            };
            for column in &table.columns {
                let identity = column.identity.map(|identity| identity.sequence);
                let defaults = column.default_sequences.iter().copied().filter(may_use);
                for sequence in defaults.chain(identity) {
                    let size = wanted.entry(sequence).or_default();
                    *size = asked.max(*size);
                }
            }
        }
    }
    wanted
}

/// How many values one of `nodes` nodes should hold. Zero if the sequence has too few left.
pub fn size(
    sequence: &SequenceDescriptor,
    state: SequenceState,
    asked: Option<u64>,
    nodes: u64,
) -> u64 {
    let (start, end) = match sequence.increment.signum() {
        1 => (sequence.min, sequence.max),
        _ => (sequence.max, sequence.min),
    };
    let from = if sequence.cycle { start } else { state.last_value };
    let left = (i128::from(end) - i128::from(from)) / i128::from(sequence.increment);
    let left = u64::try_from(left).unwrap_or(0);
    match asked {
        Some(asked) => asked.min(left / (CLUSTER_PARTS_MIN * nodes.max(1))),
        None => DEFAULT_SIZE_MAX.min(left / DEFAULT_PARTS.max(DEFAULT_CLUSTER_PARTS * nodes)),
    }
}

/// # Errors
/// 22023 unless `value` is a `bigint` that is not negative.
pub(crate) fn check(value: &str) -> Result<()> {
    parse(value).map(drop).ok_or_else(|| {
        SqlError::invalid_parameter(format!("invalid value for option \"{OPTION}\": \"{value}\""))
            .with_hint("Give the number of values that each node keeps, or 0 for none.")
    })
}

fn parse(value: &str) -> Option<u64> {
    u64::try_from(value.parse::<i64>().ok()?).ok()
}

fn has_strategy(table: &TableDescriptor) -> bool {
    table.options.iter().any(|(name, _)| name == RESOLUTION)
}

fn asked_size(table: &TableDescriptor) -> Option<u64> {
    table.options.iter().find(|(name, _)| name == OPTION).and_then(|(_, value)| parse(value))
}
