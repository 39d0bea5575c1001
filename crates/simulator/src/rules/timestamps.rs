//! Timestamps follow real time (rule 12), and no schema change goes unnoticed below one (rule 22).

use super::model::{Checked, Rising, rule};
use core_domain::facts::Moment;
use core_domain::{Timestamp, TxnId};
use std::collections::BTreeSet;

#[derive(Default)]
pub struct Timestamps {
    /// The highest one, whether or not it has left its oracle.
    pub allocated: Timestamp,
    pub issued: Rising<Timestamp>,
    /// Of the commits that SQL was told of.
    pub acknowledged: Rising<Timestamp>,
    /// Of the commits that advance the schema epoch.
    epochs: BTreeSet<Timestamp>,
    /// The end and the start of each open interval that must have none of those, and what relies on that.
    quiet: BTreeSet<(Timestamp, Timestamp, &'static str)>,
}

impl Timestamps {
    /// `at` is supposed to be allocated after `asked`.
    pub fn check_fresh(&self, what: &str, at: Timestamp, asked: Moment) -> Checked {
        let (issued, acknowledged) = (self.issued.before(asked), self.acknowledged.before(asked));
        rule!(12, at > issued, "{what} is {at}, but {issued} was issued before it was asked for");
        rule!(
            12,
            at >= acknowledged,
            "{what} is {at}, below the acknowledged commit at {acknowledged}"
        );
        Ok(())
    }

    pub fn check_commit(&self, txn: TxnId, commit: Timestamp, began: Moment) -> Checked {
        let (issued, allocated) = (self.issued.before(began), self.allocated);
        rule!(
            1,
            commit > issued,
            "{txn} commits at {commit}, but {issued} was issued before its COMMIT"
        );
        rule!(
            1,
            commit <= allocated.next(),
            "{txn} commits at {commit}, ahead of the oracle at {allocated}"
        );
        Ok(())
    }

    /// `what`, at `at`, knows the schema changes up to `known`.
    pub fn rely_on_epoch(
        &mut self,
        what: &'static str,
        known: Timestamp,
        at: Timestamp,
    ) -> Checked {
        if let Some(&epoch) = self.epochs.range(..at).next_back() {
            rule!(
                22,
                epoch <= known,
                "{what} at {at} knows the schema of {known}, which changed at {epoch}"
            );
        }
        self.quiet.insert((at, known, what));
        Ok(())
    }

    pub fn advance_epoch(&mut self, epoch: Timestamp) -> Checked {
        for &(at, known, what) in self.quiet.range((epoch.next(), Timestamp::ZERO, "")..) {
            rule!(
                22,
                epoch <= known,
                "the schema changes at {epoch}, but {what} at {at} relies on that of {known}"
            );
        }
        self.epochs.insert(epoch);
        Ok(())
    }
}
