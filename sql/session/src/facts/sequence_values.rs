//! `nextval` and `setval` in a session. `transaction/sequence_checks.rs` proves at commit that no sequence has restarted.
//!
//! A strong session takes the values of a CACHE 1 sequence from the oracle, and others from their node's block.
//!
//! A block of values is good up to a schema epoch (`sql/executor/src/sequence.rs`). Most statements learn the current epoch with their
//! snapshot. A query that keeps an earlier snapshot, or reads at a replica, allocates a timestamp before its first value.
//! A write under a kept snapshot leaves that to its commit, which then fails after another session's `setval` too.
//!
//! In PostgreSQL a restart waits for the transactions that have taken a value. Here it does not, and their commits fail.
//! A prepared transaction can no longer fail, so the restart does.

use super::Facts;
use crate::session_core::sequences::Reserving;
use catalog::keys::SequenceState;
use catalog::{Privileges, Securable, SequenceDescriptor};
use core_domain::ConsistencyLevel;
use executor::sequence::resets::{self, Reset};
use executor::sequence::{self, Source, Taken};
use expr::session_facts::SequenceAccess;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Facts {
    pub(crate) fn next_value(&self, sequence: &Arc<SequenceDescriptor>) -> SqlResult<i64> {
        let sequences = &self.server.sequences;
        let value = if self.changed_sequences.contains(&sequence.oid) {
            self.wait_for_values(sequences.next_within(&*self.txn, sequence))?
        } else if let Some(replayed) = self.core.replay_value(sequence.oid) {
            self.core.note_origin(sequence.oid, replayed.origin);
            replayed.value
        } else if let Some(taken) = self.take_committed(sequence)? {
            self.core.note_taken(sequence.oid, taken);
            taken.value
        } else {
            self.wait_for_values(sequences.next_within(&*self.txn, sequence))?
        };
        self.core.note_nextval(sequence.oid, value);
        Ok(value)
    }

    pub(super) fn source_of(&self, sequence: &SequenceDescriptor) -> Source {
        self.core.source_of(sequence, self.sequence_order, &*self.server.kv, &*self.txn)
    }

    /// `None` if the sequence exists only in this transaction.
    fn take_committed(&self, sequence: &Arc<SequenceDescriptor>) -> SqlResult<Option<Taken>> {
        match self.source_of(sequence) {
            Source::Node => self.take_from_block(sequence),
            Source::Oracle { by_quorum } => self.take_from_oracle(sequence, by_quorum),
        }
    }

    fn take_from_oracle(
        &self,
        sequence: &Arc<SequenceDescriptor>,
        by_quorum: bool,
    ) -> SqlResult<Option<Taken>> {
        let (sequences, source) = (&self.server.sequences, Source::Oracle { by_quorum });
        if let Some(taken) = self.core.take_value(sequences, sequence, source, &*self.txn) {
            return Ok(Some(taken));
        }
        let reserves = self.runs_at_once && (by_quorum || self.server.kv.are_counters_remote());
        let size = if reserves { self.core.reservation_size(sequence.oid) } else { 1 };
        let reserved =
            self.wait_for_values(sequences.reserve(&*self.txn, sequence, size, by_quorum))?;
        let Some(mut reservation) = reserved else { return Ok(None) };
        let taken = reservation.take();
        if reserves {
            let reserving = self.seen.reserving.get_or_init(|| Reserving(self.core.clone()));
            self.core.keep_reservation(reservation, reserving);
        }
        Ok(taken)
    }

    fn take_from_block(&self, sequence: &Arc<SequenceDescriptor>) -> SqlResult<Option<Taken>> {
        let is_provisional = self.core.sequence_use.lock().is_provisional;
        // Many programs select a key before they insert its row, and on an edge node that must work without the link.
        let is_provisional = is_provisional
            || self.server.sequences.prefers_reserve(sequence)
                && self.txn.statement().guarantee.served == ConsistencyLevel::Eventual;
        let is_proved_at_commit = self.core.statement_writes.load(Ordering::Acquire)
            && self.txn.options().isolation.keeps_snapshot();
        if !is_provisional && !is_proved_at_commit && sequence.storage.is_none() {
            self.learn_epoch()?;
        }
        let (sequences, version) = (&self.server.sequences, self.scope.catalog.version());
        if is_provisional && sequences.needs_reserve_check(sequence, version) {
            self.wait_for_values(async {
                sequences.check_reserve(sequence.oid, version).await;
                Ok(())
            })?;
        }
        match self.core.take_value(sequences, sequence, Source::Node, &*self.txn) {
            Some(taken) => Ok(Some(taken)),
            None => self.wait_for_values(sequences.next(&*self.txn, sequence, is_provisional)),
        }
    }

    /// Makes sure that this node has got a timestamp since the client's statement began.
    fn learn_epoch(&self) -> SqlResult<()> {
        if self.core.knows_epoch.load(Ordering::Acquire) {
            return Ok(());
        }
        let has_new_snapshot = self.snapshot.is_some()
            && !(self.in_block && self.txn.options().isolation.keeps_snapshot())
            && self.txn.statement().guarantee.served == ConsistencyLevel::Strong;
        if !has_new_snapshot {
            self.wait_for_values(async { Ok(self.server.kv.now().await?) })?;
        }
        self.core.knows_epoch.store(true, Ordering::Release);
        Ok(())
    }

    /// A read-only transaction may change a temporary sequence, unless it reads the past.
    pub(crate) fn refuse_if_read_only_for(
        &self,
        sequence: u32,
        function: &str,
    ) -> expr::Result<()> {
        match catalog::temporary::is_temporary(sequence) && self.txn.options().as_of.is_none() {
            true => Ok(()),
            false => self.refuse_if_read_only(function),
        }
    }

    pub(crate) fn set_value(
        &self,
        sequence: &Arc<SequenceDescriptor>,
        state: SequenceState,
    ) -> SqlResult<()> {
        let is_own = self.changed_sequences.contains(&sequence.oid);
        let reset = if is_own { Reset::Restart } else { Reset::Setval };
        self.wait_for(async {
            if !is_own {
                self.core.permit_effect().await?;
            }
            let stored =
                self.server.sequences.set(&*self.txn, sequence, state, is_own, reset).await?;
            if let Some(warning) = resets::warning(sequence, state, stored) {
                self.core.warn_once(&warning);
            }
            if !is_own {
                self.core.note_own_setval(sequence.oid);
                self.server.forget_numbers(&[sequence.oid]).await;
            }
            Ok(())
        })
    }
}

impl SequenceAccess for Facts {
    fn currval(&self, sequence: u32) -> expr::Result<i64> {
        let descriptor = sequence::expect(&self.scope.catalog, sequence)?;
        self.scope
            .require(Privileges::USAGE | Privileges::SELECT, Securable::Relation(sequence))?;
        self.core.sequences.lock().current.get(&sequence).copied().ok_or_else(|| {
            SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!(
                    "currval of sequence \"{}\" is not yet defined in this session",
                    descriptor.name
                ),
            )
        })
    }

    fn setval(&self, sequence: u32, value: i64, is_called: bool) -> expr::Result<i64> {
        self.refuse_if_read_only_for(sequence, "setval()")?;
        let descriptor = sequence::expect(&self.scope.catalog, sequence)?;
        self.scope.require(Privileges::UPDATE, Securable::Relation(sequence))?;
        self.set_value(descriptor, SequenceState { last_value: value, is_called })?;
        if is_called {
            self.core.sequences.lock().current.insert(sequence, value);
        }
        Ok(value)
    }

    fn lastval(&self) -> expr::Result<i64> {
        let memory = self.core.sequences.lock();
        let last = memory.last.filter(|oid| self.scope.catalog.sequence(*oid).is_some());
        if let Some(last) = last {
            self.scope
                .require(Privileges::USAGE | Privileges::SELECT, Securable::Relation(last))?;
        }
        last.and_then(|last| memory.current.get(&last).copied()).ok_or_else(|| {
            SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "lastval is not yet defined in this session",
            )
        })
    }

    fn sequence_data(&self, sequence: u32) -> expr::Result<(i64, bool)> {
        let descriptor = sequence::expect(&self.scope.catalog, sequence)?;
        self.scope.require(Privileges::SELECT, Securable::Relation(sequence))?;
        let is_own = self.changed_sequences.contains(&sequence);
        let (sequences, source) = (&self.server.sequences, self.source_of(descriptor));
        let state = self.wait_for(sequences.state(&*self.txn, descriptor, is_own, source))?;
        Ok((state.last_value, state.is_called))
    }

    fn sequence_last_value(&self, sequence: u32) -> expr::Result<Option<i64>> {
        let descriptor = sequence::expect(&self.scope.catalog, sequence)?;
        self.scope
            .require(Privileges::USAGE | Privileges::SELECT, Securable::Relation(sequence))?;
        let is_own = self.changed_sequences.contains(&sequence);
        let (sequences, source) = (&self.server.sequences, self.source_of(descriptor));
        self.wait_for(sequences.last_value(&*self.txn, descriptor, is_own, source))
    }
}
