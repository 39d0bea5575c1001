//! Which sequences each node keeps a reserve of, for provisional writes while it is cut off, and how large that is.

use crate::conflict::RESOLUTION;
use crate::keys::SequenceState;
use crate::{
    Catalog, Oid, Privileges, Result, Rights, RowKey, Securable, SequenceDescriptor,
    TableDescriptor,
};
use core_domain::edge::Cut;
use core_domain::{Key, Span};
use datum::SqlType;
use sql_error::SqlError;
use std::collections::BTreeMap;

/// The table option that sets the number of values for each node. Reserves leave gaps and limit `setval`, so a table must ask for them.
/// Only an edge node keeps reserves without it.
pub const OPTION: &str = "sequence_reserve";

/// Without the option, an edge node keeps so many values, or one of so many parts of those that are left if that is less. A thousand
/// such nodes then hold an eighth of an `integer` sequence at most.
const EDGE_VALUES: u64 = 50_000_000;
const EDGE_PARTS: u64 = 8192;

/// By sequence.
pub type Wanted = BTreeMap<Oid, Demand>;

/// What the tables that use a sequence require of its reserves.
#[derive(Clone, Copy)]
pub struct Demand {
    /// The largest size that one of them asks for.
    pub asked: u64,
    /// One of them lacks the option, and gets an edge node's default size.
    pub wants_default: bool,
    /// The largest value that fits all their integer columns, which may be narrower than the sequence.
    pub value_max: i64,
}

impl Default for Demand {
    fn default() -> Self {
        Self { asked: 0, wants_default: false, value_max: i64::MAX }
    }
}

/// The sequences in the defaults and identities of the tables that ask for reserves, and of their partitions. On an edge node,
/// which passes its `copy`, those are the tables that it has, unless their option is 0.
pub fn wanted(catalog: &Catalog, are_privileges_enforced: bool, copy: Option<&Cut>) -> Wanted {
    let is_here = |table: &TableDescriptor| {
        copy.is_none_or(|cut| cut.has_some_of(&Span::prefix(Key::table_prefix(table.id))))
    };
    // Otherwise any role could use up the sequence of another, or shrink its reserves, by naming it in a default.
    let may_use = |table: &TableDescriptor, sequence: Oid| {
        let (needed, object) =
            (Privileges::USAGE | Privileges::UPDATE, Securable::Relation(sequence));
        !are_privileges_enforced
            || Rights::of(table.owner, table.database, catalog).has(needed, object, catalog)
    };
    let mut wanted = Wanted::new();
    for root in catalog.tables().filter(|table| has_strategy(table)) {
        let asked = asked_size(root);
        if asked.map_or(copy.is_none(), |size| size == 0) {
            continue;
        }
        let tree = catalog.partition_tree(root.oid);
        // A dump adds the primary key after its `setval`, so a load meets no reserves.
        let has_key = tree.iter().any(|table| table.row_key() != RowKey::Hidden);
        if !has_key || catalog.ancestors(root.oid).any(|up| has_strategy(up)) {
            continue;
        }
        for table in tree.into_iter().filter(|table| is_here(table)) {
            for column in &table.columns {
                let identity = column.identity.map(|identity| identity.sequence);
                let defaults = column.default_sequences.iter().copied();
                for sequence in defaults.filter(|oid| may_use(table, *oid)).chain(identity) {
                    let demand = wanted.entry(sequence).or_default();
                    demand.asked = asked.unwrap_or(0).max(demand.asked);
                    demand.wants_default |= asked.is_none();
                }
            }
        }
    }
    // The gap that reserves leave must not push the sequence beyond what a column can hold.
    for table in catalog.tables() {
        for column in &table.columns {
            for &sequence in &column.default_sequences {
                let demand = wanted.get_mut(&sequence).filter(|_| may_use(table, sequence));
                if let Some((demand, max)) = demand.zip(integer_max(&column.ty.ty)) {
                    demand.value_max = demand.value_max.min(max);
                }
            }
        }
    }
    wanted
}

/// How many values one of `nodes` nodes should hold. All nodes together get at most half of those that are left.
pub fn size(
    sequence: &SequenceDescriptor,
    state: SequenceState,
    demand: Demand,
    nodes: u64,
) -> u64 {
    let (min, max) = (sequence.min.max(-demand.value_max - 1), sequence.max.min(demand.value_max));
    let (start, end) = if sequence.increment > 0 { (min, max) } else { (max, min) };
    let from = if sequence.cycle { start } else { state.last_value };
    let left = (i128::from(end) - i128::from(from)) / i128::from(sequence.increment);
    let left = u64::try_from(left).unwrap_or(0);
    let default = if demand.wants_default { EDGE_VALUES.min(left / EDGE_PARTS) } else { 0 };
    demand.asked.max(default).min(left / (2 * nodes.max(1)))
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

fn integer_max(ty: &SqlType) -> Option<i64> {
    match ty {
        SqlType::Int2 => Some(i64::from(i16::MAX)),
        SqlType::Int4 => Some(i64::from(i32::MAX)),
        SqlType::Int8 => Some(i64::MAX),
        _ => None,
    }
}

fn has_strategy(table: &TableDescriptor) -> bool {
    table.options.iter().any(|(name, _)| name == RESOLUTION)
}

fn asked_size(table: &TableDescriptor) -> Option<u64> {
    table.options.iter().find(|(name, _)| name == OPTION).and_then(|(_, value)| parse(value))
}
