//! The values of sequences after a restore.
//!
//! A copy starts where its original stood. An existing sequence that takes the place of another goes on after that one.
//! Either then skips the numbers that the unique columns it fills already have, if the catalog lets those columns move
//! it. No sequence ever moves back.

use super::snapshot::Snapshot;
use catalog::keys::{SequenceState, sequence_key};
use catalog::{Oid, RowKey, SequenceDescriptor};
use core_domain::{ReadAt, ScanOptions};
use datum::{Datum, SqlType};
use executor::execution::ExecContext;
use executor::sequence::resets::{LockedSequence, Reset};
use schema_changes::restore::{NumberedColumn, Restored};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeSet;

/// Numbers in the last of so many parts of a sequence's range are taken for placeholders.
const RANGE_PARTS: i128 = 100;

/// What [`restore`] has done.
#[derive(Default)]
pub(super) struct Advanced {
    /// The existing sequences whose blocks of values are void.
    pub reset: Vec<Oid>,
    pub warnings: Vec<String>,
}

pub(super) fn state_in(snapshot: &Snapshot, sequence: Oid) -> SqlResult<SequenceState> {
    let state = snapshot.rows.get(&sequence_key(sequence)).ok_or_else(|| {
        SqlError::new(
            sqlstate::DATA_CORRUPTED,
            format!("the backup has no value for sequence {sequence}"),
        )
    })?;
    SequenceState::decode(state)
}

/// Writes the values in the transaction of `ctx`, whose catalog has the restored objects.
pub(super) async fn restore(
    snapshot: &Snapshot,
    restored: &Restored,
    ctx: &ExecContext,
) -> SqlResult<Advanced> {
    let mut advanced = Advanced::default();
    let pairs = restored.sequences.iter().chain(&restored.substituted_sequences);
    let all: BTreeSet<Oid> = pairs.map(|(_, new)| *new).collect();
    let mut wanted = Vec::new();
    for sequence in all.iter().filter_map(|oid| ctx.catalog.sequence(*oid)) {
        let used = last_numbers(&restored.numbered, sequence, ctx).await?;
        let unskipped = last_numbers(&restored.numbered_without_advance, sequence, ctx).await?;
        wanted.push((sequence, used, unskipped));
    }
    // After all scans, because `nextval` waits for these locks.
    for (sequence, mut used, unskipped) in wanted {
        let original = |pairs: &[(Oid, Oid)]| {
            pairs.iter().find(|(_, new)| *new == sequence.oid).map(|(old, _)| *old)
        };
        if let Some(old) = original(&restored.sequences) {
            let state = advanced.after(state_in(snapshot, old)?, &used, sequence);
            advanced.warn_if_behind(state, &unskipped, sequence);
            ctx.txn.put(sequence.key(), state.encode())?;
        } else if let Some(old) = original(&restored.substituted_sequences) {
            let then = state_in(snapshot, old)?;
            let ascended = snapshot.catalog.sequence(old).is_some_and(|old| old.increment > 0);
            if then.is_called && ascended == (sequence.increment > 0) {
                used.push(then.last_value);
            }
            let locked =
                LockedSequence::lock(&*ctx.txn, sequence.oid, sequence.key(), ctx.wait()).await?;
            let Some(state) = locked.state else { continue };
            let new = advanced.after(state, &used, sequence);
            advanced.warn_if_behind(new, &unskipped, sequence);
            // A copy beside the live table does not disturb the transactions that use their sequence.
            let has_moved = (new.last_value, new.is_called) != (state.last_value, state.is_called);
            if restored.has_new_name && old == sequence.oid && !has_moved {
                continue;
            }
            // Even if the stored value is ahead, a node may hold a block of lower ones.
            locked.reset(sequence, new, Reset::Setval)?;
            advanced.reset.push(sequence.oid);
        }
    }
    Ok(advanced)
}

/// The last value given out in `state`, and how many steps from there the last of the `used` numbers is.
fn distance(state: SequenceState, used: &[i64], sequence: &SequenceDescriptor) -> (i128, i128) {
    let (step, value) = (i128::from(sequence.increment), i128::from(state.last_value));
    let given = if state.is_called { value } else { value - step };
    (given, used.iter().map(|used| (i128::from(*used) - given) / step).max().unwrap_or(0))
}

impl Advanced {
    fn warn_if_behind(
        &mut self,
        state: SequenceState,
        used: &[i64],
        sequence: &SequenceDescriptor,
    ) {
        let (given, steps) = distance(state, used, sequence);
        if steps > 0 && !sequence.cycle {
            let (last, name) = (given + steps * i128::from(sequence.increment), &sequence.name);
            self.warnings.push(format!(
                "sequence \"{name}\" may repeat restored numbers up to {last}: call setval to skip them"
            ));
        }
    }

    /// The state from which `sequence` gives out none of the `used` numbers, nor any before them.
    fn after(
        &mut self,
        state: SequenceState,
        used: &[i64],
        sequence: &SequenceDescriptor,
    ) -> SequenceState {
        let (step, (given, steps)) =
            (i128::from(sequence.increment), distance(state, used, sequence));
        if steps <= 0 || sequence.cycle {
            return state;
        }
        let (last, name) = (given + steps * step, &sequence.name);
        let bounds = i128::from(sequence.min)..=i128::from(sequence.max);
        match i64::try_from(last) {
            Ok(last_value) if bounds.contains(&(last + step)) => {
                self.warnings.push(format!(
                    "sequence \"{name}\" is advanced to {last}, because the numbers up to there are in use"
                ));
                SequenceState { last_value, is_called: true }
            }
            _ => {
                self.warnings.push(format!(
                    "sequence \"{name}\" may repeat restored numbers, because its limit keeps it from going on after {last}"
                ));
                state
            }
        }
    }
}

/// The last number of each of the `columns` that `sequence` fills.
async fn last_numbers(
    columns: &[NumberedColumn],
    sequence: &SequenceDescriptor,
    ctx: &ExecContext,
) -> SqlResult<Vec<i64>> {
    let mut numbers = Vec::new();
    for column in columns {
        if column.sequence == sequence.oid {
            numbers.extend(last_number(column, sequence, ctx).await?);
        }
    }
    Ok(numbers)
}

/// Where the placeholders begin in a column of type `ty`. Skipping one would leave `sequence` almost no numbers.
fn first_placeholder(sequence: &SequenceDescriptor, ty: &SqlType) -> i128 {
    let type_max = match ty {
        SqlType::Int2 => i64::from(i16::MAX),
        SqlType::Int4 => i64::from(i32::MAX),
        _ => i64::MAX,
    };
    let min = i128::from(sequence.min.max(-type_max - 1));
    let max = i128::from(sequence.max.min(type_max));
    let margin = (max - min).max(0) / RANGE_PARTS;
    if sequence.increment > 0 { max - margin } else { min + margin }
}

/// The number in `column` that `sequence` would give out last. Placeholders are ignored.
async fn last_number(
    column: &NumberedColumn,
    sequence: &SequenceDescriptor,
    ctx: &ExecContext,
) -> SqlResult<Option<i64>> {
    let Some(table) = ctx.catalog.table(column.table) else { return Ok(None) };
    let (code, ordinal) = (ctx.code(table)?, table.ordinals([column.column])[0]);
    let ascends = sequence.increment > 0;
    let limit = first_placeholder(sequence, &table.columns[ordinal].ty.ty);
    let order = match table.row_key() {
        RowKey::PrimaryKey(index) => index
            .columns
            .first()
            .filter(|key| key.column == column.column && index.shards.is_none()),
        RowKey::Hidden => None,
    };
    let options = ScanOptions {
        read_at: ReadAt::Latest,
        reverse: order.is_some_and(|key| key.descending != ascends),
        rows_max: if order.is_some() { 64 } else { usize::MAX },
        ..ScanOptions::default()
    };
    let (mut last, mut rest) = (None, Some(code.row_keys.span()));
    while let Some(span) = rest.filter(|_| order.is_none() || last.is_none()) {
        let page = ctx.txn.scan(&span, options).await?;
        for (_, row) in &page.rows {
            let number = match code.column(&code.view(row)?, ordinal)? {
                Datum::Int2(number) => i64::from(number),
                Datum::Int4(number) => i64::from(number),
                Datum::Int8(number) => number,
                _ => continue,
            };
            let is_later = match ascends {
                true => i128::from(number) < limit && last.is_none_or(|last| number > last),
                false => i128::from(number) > limit && last.is_none_or(|last| number < last),
            };
            if is_later {
                last = Some(number);
            }
        }
        rest = page.rest;
    }
    Ok(last)
}
