//! Features that any workload's table may have. The table's own workload must notice none of them.
//!
//! Each has a checker, which is a workload that runs whenever some table has the feature:
//!
//! | Checker | Promise |
//! |---|---|
//! | `respelled.rs` | A key that changes to an equal value still names one row. |
//! | `expiring.rs` | Expired rows go. The table's workload misses no other. |
//! | `vector_indexed.rs` | A search for all rows gives those of its snapshot. |
//! | `large.rs` | A value outside its row, and a large object, are read whole. `inspect` finds no chunk missing or left over. |
//! | `sharded.rs` | Hash-sharded keys give rows in order, also while their number of shards changes. |
//! | `cloned.rs` | A copy of the database has the table's rows and indexes, and its rows expire. |
//! | `copied.rs` | An edge node reads its copy without its link, and the copy comes to equal the table. The seed's [plan](crate::edges::EdgePlan) names those tables. |
//! | `published.rs` | Each change of a stream applies to the rows before it, and all add up to the table. |
//! | `subscribed.rs` | A subscriber comes to have the same rows. |
//!
//! Prepared transactions need none: the session commits through them, and the table's workload checks the outcome.

mod cloned;
pub(super) mod copied;
mod expiring;
pub(super) mod large;
pub(super) mod published;
mod respelled;
mod sharded;
mod subscribed;
pub(super) mod vector_indexed;

use super::keys::Key;
use super::{Kind, Table};
use crate::dice::Dice;
use crate::session::Session;
use serde::{Deserialize, Serialize};

type Has = fn(&Table) -> bool;

/// In the order in which they wind down: those that change rows come before those that follow the changes.
pub(super) const CHECKERS: &[(Has, Kind)] = &[
    (IS_TAGGED, Kind::of::<respelled::Respelled>()),
    (IS_LARGE, Kind::of::<large::Large>()),
    (IS_EXPIRING, Kind::of::<expiring::Expiring>()),
    (IS_VECTOR_INDEXED, Kind::of::<vector_indexed::VectorIndexed>()),
    (IS_SHARDED, Kind::of::<sharded::Sharded>()),
    (IS_CLONED, Kind::of::<cloned::Cloned>()),
    (IS_PUBLISHED, Kind::of::<published::Published>()),
    (IS_SUBSCRIBED, Kind::of::<subscribed::Subscribed>()),
];

const IS_TAGGED: Has = |table| matches!(table.layout.key, Key::Tagged(_));
const IS_EXPIRING: Has = |table| table.layout.features.expiring;
const IS_VECTOR_INDEXED: Has = |table| table.layout.features.vector_indexed;
const IS_LARGE: Has = |table| table.layout.features.large;
const IS_SHARDED: Has = |table| table.layout.features.sharded;
const IS_CLONED: Has = |table| table.layout.features.cloned;
const IS_PUBLISHED: Has = |table| table.layout.features.published;
const IS_SUBSCRIBED: Has = |table| table.layout.features.subscribed;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Features {
    pub published: bool,
    pub subscribed: bool,
    pub expiring: bool,
    pub vector_indexed: bool,
    pub cloned: bool,
    /// Half of its workload's writing transactions are prepared first.
    pub prepared: bool,
    /// Its rows have a value that is stored outside them.
    pub large: bool,
    /// Its primary key and its first index are hash-sharded, if the cluster version allows that.
    pub sharded: bool,
    /// No checker may update its rows.
    pub untouched: bool,
}

impl Features {
    pub fn choose(dice: &mut Dice, percent: u64) -> Self {
        let [published, subscribed, expiring, vector_indexed, cloned, prepared, large] =
            [(); 7].map(|()| dice.chance(percent));
        Self {
            published,
            subscribed,
            expiring,
            vector_indexed,
            cloned,
            prepared,
            large,
            sharded: dice.fork("sharded").chance(percent),
            untouched: false,
        }
    }

    /// Whether a table made with LIKE would have them too.
    pub fn survive_like(self) -> bool {
        !(self.published || self.subscribed || self.expiring)
    }
}

fn tables_with(session: &Session, has: Has) -> Vec<Table> {
    session.tables.iter().filter(|table| has(table)).cloned().collect()
}

/// Counted round and round.
fn nth_with(session: &Session, has: Has, nth: usize) -> Option<Table> {
    tables_with(session, has).into_iter().cycle().nth(nth)
}
