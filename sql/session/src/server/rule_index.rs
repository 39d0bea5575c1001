//! The pins and blocks that this node obeys, as statements look them up.

use catalog::Oid;
use core_domain::hash::HashMap;
use parking_lot::RwLock;
use plan::hints::Hints;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use system_tables::{RuleAction, StatementRule};

#[derive(Default)]
pub(crate) struct RuleIndex {
    pins: ByStatement<Pin>,
    /// Their reasons.
    blocks: ByStatement<Arc<str>>,
}

#[derive(Clone)]
pub(crate) struct Pin {
    pub made_at: i64,
    pub hints: Arc<Hints>,
}

impl RuleIndex {
    pub(super) fn replace(&self, rules: &[StatementRule]) {
        let (mut pins, mut blocks) = (HashMap::default(), HashMap::default());
        for rule in rules {
            let key = (rule.database, rule.id);
            match &rule.action {
                RuleAction::Pin { hints, .. } => {
                    let hints = Arc::new(Hints::parse(hints));
                    pins.insert(key, Pin { made_at: rule.made_at, hints });
                }
                RuleAction::Block { reason } => drop(blocks.insert(key, reason.as_str().into())),
            }
        }
        self.pins.replace(pins);
        self.blocks.replace(blocks);
    }

    #[inline]
    pub(crate) fn pin(&self, database: Oid, id: i64) -> Option<Pin> {
        self.pins.get(database, id)
    }

    /// # Errors
    /// 53400 if the statement is blocked.
    #[inline]
    pub(crate) fn refuse_if_blocked(&self, database: Oid, id: i64) -> SqlResult<()> {
        self.blocks.get(database, id).map_or(Ok(()), |reason| Err(blocked(id, &reason)))
    }
}

#[cold]
fn blocked(id: i64, reason: &str) -> SqlError {
    let message = format!("statement with query id {id} is blocked");
    let mut error = SqlError::new(sqlstate::CONFIGURATION_LIMIT_EXCEEDED, message)
        .with_hint(format!("A superuser can allow it with shanghai.unblock_statement({id})."));
    error.detail = (!reason.is_empty()).then(|| reason.to_owned());
    error
}

/// While it is empty, a look-up takes no lock.
struct ByStatement<T> {
    has_any: AtomicBool,
    values: RwLock<HashMap<(Oid, i64), T>>,
}

impl<T> Default for ByStatement<T> {
    fn default() -> Self {
        Self { has_any: AtomicBool::new(false), values: RwLock::default() }
    }
}

impl<T: Clone> ByStatement<T> {
    fn replace(&self, new: HashMap<(Oid, i64), T>) {
        let mut values = self.values.write();
        self.has_any.store(!new.is_empty(), Ordering::Release);
        *values = new;
    }

    #[inline]
    fn get(&self, database: Oid, id: i64) -> Option<T> {
        if !self.has_any.load(Ordering::Acquire) {
            return None;
        }
        self.values.read().get(&(database, id)).cloned()
    }
}
