//! What a schema change does to the stored states of sequences.

use crate::change::More;
use catalog::keys::{SequenceState, sequence_key};
use catalog::{Catalog, Oid, SequenceDescriptor};
use executor::execution::ExecContext;
use executor::sequence::ordered;
use executor::sequence::resets::{self, LockedSequence, Reset};
use schema_changes::CatalogUpdate;
use sql_error::SqlResult;
use std::sync::Arc;

/// It locks the sequences, so writers that need their numbers wait for the transaction from then on.
pub(crate) struct SequenceWork {
    /// The oracle must stop serving these.
    altered: Vec<Arc<SequenceDescriptor>>,
    /// `None` removes the state.
    states: Vec<(Oid, Option<SequenceState>)>,
}

impl SequenceWork {
    pub fn of(update: &CatalogUpdate, more: &More, old: &Catalog) -> Self {
        // A restart voids the counter's values when it commits, and so leaves no gap if it does not.
        let goes_on = |oid: &&Oid| more.sequence_values.iter().all(|(own, _)| own != *oid);
        let altered = more.altered_sequences.iter().filter(goes_on);
        let restarted = update.restarted_sequences.iter().filter_map(|oid| {
            Some((*oid, Some(SequenceState::initial(update.catalog.sequence(*oid)?))))
        });
        let set = more.sequence_values.iter().map(|(oid, state)| (*oid, Some(*state)));
        let dropped = update.dropped_sequences.iter().map(|oid| (*oid, None));
        Self {
            altered: altered.filter_map(|oid| old.sequence(*oid).cloned()).collect(),
            states: restarted.chain(set).chain(dropped).collect(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.altered.is_empty() && self.states.is_empty()
    }

    /// The sequences whose states it replaces or removes.
    pub fn written(&self) -> impl Iterator<Item = Oid> {
        self.states.iter().map(|(oid, _)| *oid)
    }

    /// `ctx` has the catalog after the change.
    pub async fn carry_out(&self, ctx: &ExecContext) -> SqlResult<()> {
        let kv = &*ctx.host.shared().kv;
        for sequence in self.altered.iter().filter(|own| ordered::can_order(kv, own)) {
            let locked = LockedSequence::lock(&*ctx.txn, sequence.oid, sequence.key(), ctx.wait());
            ordered::close(kv, sequence, locked.await?).await?;
        }
        for &(oid, state) in &self.states {
            let key = ctx.catalog.sequence(oid).map_or_else(|| sequence_key(oid), |own| own.key());
            let locked = LockedSequence::lock(&*ctx.txn, oid, key, ctx.wait()).await?;
            let Some((sequence, state)) = ctx.catalog.sequence(oid).zip(state) else {
                locked.remove()?;
                continue;
            };
            let stored = locked.reset(sequence, state, Reset::Restart)?;
            if let Some(warning) = resets::warning(sequence, state, stored) {
                ctx.host.warn_once(&warning);
            }
        }
        Ok(())
    }
}
