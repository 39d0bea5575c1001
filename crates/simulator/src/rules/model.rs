//! What has truly happened in one cluster.

use super::coordinators::Client;
use super::locks::Hold;
use super::log::RangeLog;
use super::reads::Read;
use super::timestamps::Timestamps;
use core_domain::facts::Moment;
use core_domain::{Key, LockMode, RangeId, Span, Timestamp, TxnId, Value};
use std::collections::btree_map::Range;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use transactions::{Marks, Outcome};

pub struct Broken {
    pub rule: u8,
    pub message: String,
}

pub type Checked<T = ()> = Result<T, Broken>;

/// Returns from the function with the number of a rule and a message, unless the condition holds.
macro_rules! rule {
    ($rule:expr, $holds:expr, $($message:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            return Err($crate::rules::model::Broken { rule: $rule, message: format!($($message)+) });
        }
    };
}
pub(super) use rule;

#[derive(Default)]
pub struct Model {
    /// Oldest first. A version is here from the decision of its transaction on, and is never collected.
    pub versions: BTreeMap<Key, Vec<Version>>,
    pub intents: BTreeMap<Key, Vec<Intent>>,
    pub txns: BTreeMap<TxnId, Txn>,
    /// By the virtual ids of their transactions.
    pub clients: BTreeMap<TxnId, Client>,
    pub reads: BTreeMap<Timestamp, Vec<Read>>,
    /// By the start and the end of a range.
    pub closed: BTreeMap<(Key, Key), Timestamp>,
    pub holds: BTreeMap<Key, Vec<Hold>>,
    /// The last one beside each primary key.
    pub pushes: BTreeMap<Key, Push>,
    pub logs: BTreeMap<RangeId, RangeLog>,
    pub timestamps: Timestamps,
    /// No node has higher ones.
    pub marks: Marks,
    /// Each with the timestamp from which on its contents do not matter.
    pub erased: Vec<(Span, Timestamp)>,
}

pub struct Version {
    pub commit: Timestamp,
    pub txn: TxnId,
    pub value: Option<Value>,
    pub decided: Moment,
}

#[derive(Clone, Copy)]
pub struct Intent {
    pub txn: TxnId,
    /// `None` for a write.
    pub lock: Option<LockMode>,
    pub min_commit: Timestamp,
    pub placed: Moment,
}

pub struct Push {
    pub txn: TxnId,
    pub above: Timestamp,
    /// The range and the term of the leader that has granted it.
    pub leader: (RangeId, u64),
    pub granted: Moment,
}

/// A transaction, as the ranges know it.
#[derive(Default)]
pub struct Txn {
    /// With the first witness of it.
    pub outcome: Option<(Outcome, &'static str)>,
    /// Its key in [`Model::clients`], once it commits.
    pub client: Option<TxnId>,
    /// From its intents and versions.
    pub writes: BTreeMap<Key, Option<Value>>,
    /// The keys that have had an intent before its decision, with the last `min_commit`.
    pub prewritten: BTreeMap<Key, Timestamp>,
    /// If its primary's intent is that of an asynchronous commit.
    pub secondaries: Option<Arc<[Key]>>,
    /// The keys whose versions are stored.
    pub stored: BTreeSet<Key>,
    /// The keys that have had a status record or a rollback marker.
    pub records: BTreeSet<Key>,
    pub pushed_above: Timestamp,
    /// Without a timestamp: as part of a one-phase commit.
    pub validated: Vec<(Span, Option<Timestamp>)>,
    /// Of a large transaction: the timestamp under which the last version of each key is stored.
    pub uncommitted: BTreeMap<Key, Timestamp>,
    /// Of a large transaction: the last acknowledged write of each key, with the number of its part.
    pub sent: BTreeMap<Key, (u32, Option<Value>)>,
    /// Of a large transaction: where readers wait for its decision.
    pub prepared_spans: Vec<Span>,
}

impl Model {
    pub fn txn(&mut self, id: TxnId) -> &mut Txn {
        self.txns.entry(id).or_default()
    }

    pub fn outcome(&self, id: TxnId) -> Option<Outcome> {
        Some(self.txns.get(&id)?.outcome?.0)
    }

    pub fn versions_of(&self, key: &Key) -> &[Version] {
        self.versions.get(key).map_or(&[], Vec::as_slice)
    }

    /// Whether its status records and rollback markers may have expired.
    pub fn is_forgotten(&self, id: TxnId) -> bool {
        Timestamp(id.0) < self.marks.records
    }

    pub fn is_erased(&self, key: &Key, at: Timestamp) -> bool {
        self.erased.iter().any(|(span, from)| at >= *from && span.contains(key))
    }

    /// Whether `id` has committed by PREPARE TRANSACTION.
    pub fn was_prepared(&self, id: TxnId) -> bool {
        self.versions.contains_key(&core_domain::prepared::record_key(id))
    }

    /// The same, and no second commit has finished it.
    pub fn is_prepared(&self, id: TxnId) -> bool {
        self.versions_of(&core_domain::prepared::record_key(id)).len() == 1
    }
}

pub fn within<'a, V>(map: &'a BTreeMap<Key, V>, span: &Span) -> Range<'a, Key, V> {
    let end = match span.end.is_empty() {
        true => Bound::Unbounded,
        false => Bound::Excluded((&span.end).max(&span.start)),
    };
    map.range::<Key, _>((Bound::Included(&span.start), end))
}

/// The versions at or below `at`.
pub fn up_to(versions: &[Version], at: Timestamp) -> &[Version] {
    &versions[..versions.partition_point(|version| version.commit <= at)]
}

/// A maximum, and what it has been at each moment.
#[derive(Default)]
pub struct Rising<T>(Vec<(Moment, T)>);

impl<T: Copy + Default + Ord> Rising<T> {
    pub fn raise(&mut self, value: T) {
        if self.0.last().is_none_or(|(_, last)| value > *last) {
            self.0.push((Moment::now(), value));
        }
    }

    pub fn before(&self, moment: Moment) -> T {
        let earlier = &self.0[..self.0.partition_point(|(raised, _)| *raised < moment)];
        earlier.last().map(|(_, value)| *value).unwrap_or_default()
    }
}
